//! Reads old records past the page cache and ahead of their readers, into buffers that the shard reuses. Through the
//! page cache, each 4 KiB would cost a fresh page, and push out one that readers of new records need.
//!
//! [`Sys::read_ahead`](crate::sys::Sys::read_ahead) announces a range. The part that the page cache lacks is loaded in
//! *chunks*. Reads and sends of that open file on this shard use a chunk if there is one, and otherwise the page cache.
//! So a chunk may be dropped at any time. If its read fails, the page cache repeats the read and reports the error.
//!
//! | step | in a chunk | in the page cache | on the device | told |
//! | --- | --- | --- | --- | --- |
//! | a chunk is queued | nothing | any part | any part | readers of its range wait |
//! | it is read | any part | the same; Linux first writes dirty pages back | all | the same |
//! | it is loaded | whole blocks below the reader's final end | the same | all | readers get copies |
//! | the log is truncated | unreachable, as the log opens its files anew | the good part | the good part | readers plan again |
//! | it was sent, or is unused for [`CHUNK_UNUSED_MS_MAX`] | other bytes, or freed with the last chunk | the same | all | nobody |
//!
//! A socket gets a copy, because `sendfile` would leave it with pages that we reuse. No reader holds a chunk while it
//! waits for its client. The page cache takes over where it does better: for a slow [`device`], for a file with several
//! [`readers`], and while all chunks are in use. It also serves a file that is being written: a direct read holds the
//! inode's lock, for which an append would make its whole shard wait.

mod buffers;
mod device;
mod readers;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::task::{Poll, Waker};

use bytes::BytesMut;
use corelane_core::base::Monotonic;
use corelane_core::limits::{
    BLOCK_BYTES, CHUNK_UNUSED_MS_MAX, DIRECT_READ_CHUNK_BYTES, DIRECT_READ_QUIET_MS_MIN, SEND_FILE_BYTES_MIN,
};

use self::buffers::{Buffer, Buffers};
use self::device::Device;
use self::readers::Access;
pub(super) use self::readers::Readers;
use super::file::{File, WeakFile, modified_at};
use super::page_cache::is_resident;
use super::workers::Lane;
use super::{Host, clock};

const BLOCK: u64 = BLOCK_BYTES as u64;
const CHUNK: u64 = DIRECT_READ_CHUNK_BYTES as u64;

/// The chunks of a shard.
pub(in crate::sys) struct DirectReads {
    chunks_max: usize,
    state: RefCell<State>,
}

struct State {
    /// Those of one file do not overlap.
    chunks: BTreeMap<ChunkKey, Chunk>,
    buffers: Buffers,
    devices: BTreeMap<DeviceNumber, Device>,
    /// The readers that wait for a chunk.
    waiting: Vec<Waker>,
}

/// The `st_dev` of a file system.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::sys) struct DeviceNumber(u64);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ChunkKey {
    /// See [`File::identity`].
    file: usize,
    end: u64,
}

struct Chunk {
    /// No other file gets its identity while this exists.
    file: WeakFile,
    start: u64,
    content: Content,
    used_at: Monotonic,
    /// A reader has reached its last block. It stays for other readers until its buffer is needed.
    is_sent: bool,
    /// Keeps the descriptor for direct reads open for the file's next chunks.
    _direct: Option<File>,
}

enum Content {
    /// In that device's queue, and no reader needs it yet.
    Ahead(DeviceNumber),
    /// In the queue that goes first.
    Needed,
    /// Only its [`load`] task may remove such a chunk.
    Loading,
    Loaded(BytesMut),
}

impl DirectReads {
    pub(super) fn new(bytes_max: usize) -> Self {
        let chunks_max = bytes_max / DIRECT_READ_CHUNK_BYTES;
        let buffers = Buffers::new(chunks_max);
        let state = State { chunks: BTreeMap::new(), buffers, devices: BTreeMap::new(), waiting: Vec::new() };
        Self { chunks_max, state: RefCell::new(state) }
    }

    /// Queues chunks for `range`, and for the reader's next ones. Returns a device for each [`load`] task that the
    /// caller must start.
    pub(in crate::sys) fn announce(&self, file: &File, range: Range<u64>, final_end: u64) -> Vec<DeviceNumber> {
        let len = range.end - range.start;
        // A reader that has caught up finds its records in the page cache.
        if self.chunks_max == 0 || len < SEND_FILE_BYTES_MIN || range.end >= final_end {
            return Vec::new();
        }
        let state = &mut *self.state.borrow_mut();
        let is_held = state.chunk_at(file, range.start).is_some();
        if !is_held && is_resident(file, range.start, len as usize) {
            return Vec::new();
        }
        let now = clock::now();
        let access = file.readers().note(&range, is_held, now);
        let Some(number) = device_if_quiet(file) else { return Vec::new() };
        if access == Access::PageCache || !state.devices.entry(number).or_default().is_fast(now) {
            return Vec::new();
        }
        // The search for the end of the next range reads a little further, so that range alone is not enough.
        let wanted_end = match access {
            Access::Ahead => (range.end + 2 * len).next_multiple_of(CHUNK),
            _ => range.end.next_multiple_of(BLOCK),
        };
        // Appends still change the block that has the final end.
        let blocks = range.start / BLOCK * BLOCK..wanted_end.min(final_end / BLOCK * BLOCK);
        let keys = state.add_chunks(file, number, blocks, range.end, self.chunks_max, now);
        let (needed, ahead) = keys.split_at(keys.partition_point(|key| state.chunks[key].start < range.end));
        vec![number; state.devices.entry(number).or_default().enqueue(needed, ahead, now)]
    }

    /// Waits while the chunk that has `position` is not loaded yet.
    pub(super) fn wait(&self, file: &File, position: u64) -> impl Future<Output = ()> {
        poll_fn(move |context| {
            let state = &mut *self.state.borrow_mut();
            let Some((end, chunk)) = state.chunk_from(file, position).filter(|(_, chunk)| chunk.start <= position)
            else {
                return Poll::Ready(());
            };
            match chunk.content {
                Content::Loaded(_) => return Poll::Ready(()),
                Content::Ahead(number) => {
                    chunk.content = Content::Needed;
                    state.devices.entry(number).or_default().promote(ChunkKey { file: file.identity(), end });
                }
                Content::Needed | Content::Loading => {}
            }
            state.waiting.push(context.waker().clone());
            Poll::Pending
        })
    }

    /// Gives `take` up to `len` bytes from `position`, if a chunk has any. It returns how many it took.
    pub(super) fn read(
        &self,
        file: &File,
        position: u64,
        len: usize,
        take: impl FnOnce(&[u8]) -> io::Result<usize>,
    ) -> Option<io::Result<usize>> {
        let state = &mut *self.state.borrow_mut();
        let chunk = state.chunk_at(file, position)?;
        let Content::Loaded(buffer) = &chunk.content else { return None };
        let rest = &buffer[(position - chunk.start) as usize..];
        let taken = take(&rest[..len.min(rest.len())]);
        chunk.is_sent |= taken.as_ref().is_ok_and(|taken| rest.len() - taken < BLOCK_BYTES);
        chunk.used_at = clock::recent();
        Some(taken)
    }

    /// Drops the chunks of readers that have gone or stopped. The memory is freed with the last one.
    pub(in crate::sys) fn drop_unused(&self) {
        let now = clock::recent();
        let is_kept = |chunk: &Chunk| now < chunk.used_at.plus_ms(CHUNK_UNUSED_MS_MAX) && chunk.file.is_open();
        let mut state = self.state.borrow_mut();
        let State { chunks, buffers, devices, .. } = &mut *state;
        let is_unused = |chunk: &Chunk| !is_kept(chunk) && !matches!(chunk.content, Content::Loading);
        for (_, chunk) in chunks.extract_if(.., |_, chunk| is_unused(chunk)) {
            if let Content::Loaded(buffer) = chunk.content {
                buffers.give_back(buffer);
            }
        }
        if chunks.is_empty() {
            buffers.free();
        }
        devices.values_mut().for_each(|device| device.retain_queued(|key| chunks.contains_key(key)));
        drop(state);
        self.wake_readers();
    }

    /// Drops the wakers when the shard ends.
    pub(in crate::sys) fn dismiss(&self) {
        drop(self.take_waiting());
    }

    fn wake_readers(&self) {
        self.take_waiting().into_iter().for_each(Waker::wake);
    }

    fn take_waiting(&self) -> Vec<Waker> {
        std::mem::take(&mut self.state.borrow_mut().waiting)
    }
}

impl State {
    fn chunk_at(&mut self, file: &File, position: u64) -> Option<&mut Chunk> {
        self.chunk_from(file, position).map(|(_, chunk)| chunk).filter(|chunk| chunk.start <= position)
    }

    /// The file's first chunk that ends behind `position`, with that end.
    fn chunk_from(&mut self, file: &File, position: u64) -> Option<(u64, &mut Chunk)> {
        let file = file.identity();
        let (key, chunk) = self.chunks.range_mut(ChunkKey { file, end: position + 1 }..).next()?;
        (key.file == file).then_some((key.end, chunk))
    }

    /// Adds chunks for the gaps in `blocks`, as far as there is room. Those from `needed_end` on may never be used.
    fn add_chunks(
        &mut self,
        file: &File,
        device: DeviceNumber,
        blocks: Range<u64>,
        needed_end: u64,
        chunks_max: usize,
        now: Monotonic,
    ) -> Vec<ChunkKey> {
        let mut unsent = self.chunks.values().filter(|chunk| !chunk.is_sent).count();
        let mut keys = Vec::new();
        let mut start = blocks.start;
        while start < blocks.end {
            let mut end = blocks.end.min(start + CHUNK);
            match self.chunk_from(file, start) {
                Some((held_end, chunk)) if chunk.start <= start => {
                    chunk.used_at = now;
                    start = held_end;
                    continue;
                }
                Some((_, later)) => end = end.min(later.start),
                None => {}
            }
            // With many partitions, reading ahead for some must not take the chunks that the others need now.
            if unsent >= chunks_max / 4 * 3 {
                end = end.min(needed_end.next_multiple_of(BLOCK));
            }
            let is_useless = start >= end || (start >= needed_end && is_resident(file, start, (end - start) as usize));
            if is_useless || (self.chunks.len() >= chunks_max && !self.evict()) {
                break;
            }
            let key = ChunkKey { file: file.identity(), end };
            let file = file.downgrade();
            let content = if start < needed_end { Content::Needed } else { Content::Ahead(device) };
            let chunk = Chunk { file, start, content, used_at: now, is_sent: false, _direct: None };
            self.chunks.insert(key, chunk);
            keys.push(key);
            unsent += 1;
            start = end;
        }
        keys
    }

    /// Drops the sent chunk that is unused for the longest time. Returns whether there was one.
    fn evict(&mut self) -> bool {
        let sent = self.chunks.iter().filter(|(_, chunk)| chunk.is_sent);
        let Some(key) = sent.min_by_key(|(_, chunk)| chunk.used_at).map(|(key, _)| *key) else { return false };
        if let Some(Chunk { content: Content::Loaded(buffer), .. }) = self.chunks.remove(&key) {
            self.buffers.give_back(buffer);
        }
        true
    }

    /// Takes the next chunk out of a device's queue. After `None` the task must end.
    fn begin_load(&mut self, number: DeviceNumber) -> Option<Load> {
        loop {
            let key = self.devices.entry(number).or_default().next()?;
            if let Some(chunk) = self.chunks.get_mut(&key)
                && matches!(chunk.content, Content::Ahead(_) | Content::Needed)
                && let Some(file) = chunk.file.upgrade()
            {
                chunk.content = Content::Loading;
                return Some(Load { key, file, start: chunk.start, buffer: self.buffers.take() });
            }
        }
    }

    fn end_load(&mut self, number: DeviceNumber, key: ChunkKey, loaded: io::Result<Loaded>) {
        let device = self.devices.entry(number).or_default();
        match loaded {
            Ok(Loaded { buffer, direct }) => {
                device.note_read(buffer.len() as u64, clock::now());
                let chunk = self.chunks.remove(&key).expect("a chunk stays while it is loaded");
                self.chunks.insert(key, Chunk { content: Content::Loaded(buffer), _direct: Some(direct), ..chunk });
            }
            Err(error) => {
                tracing::debug!(%error, "a direct read failed, so old records go through the page cache for a while");
                device.pause(clock::now());
                self.chunks.remove(&key);
            }
        }
    }
}

/// The read of one chunk.
struct Load {
    key: ChunkKey,
    file: File,
    start: u64,
    buffer: Buffer,
}

struct Loaded {
    buffer: BytesMut,
    direct: File,
}

impl Load {
    async fn run(self, shard: &Rc<impl Host>) -> io::Result<Loaded> {
        let Self { key, file, start, buffer } = self;
        let open = file.readers().direct();
        let direct = match open {
            Some(direct) => direct,
            None => {
                let original = file.clone();
                let direct = shard.work(Lane::Quick, move || original.open_direct_now()).await?;
                file.readers().share_direct(direct)
            }
        };
        let buffer = match buffer {
            Buffer::Reused(buffer) => buffer,
            Buffer::New(buffer) => shard.work(Lane::Quick, move || buffers::touch(buffer)).await,
        };
        let len = (key.end - start) as usize;
        let buffer = shard.read_cold(direct.clone(), start, len, buffer).await?;
        if buffer.len() < len { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(Loaded { buffer, direct }) }
    }
}

/// Loads the queued chunks of a device, one at a time.
pub(in crate::sys) async fn load(shard: Rc<impl Host>, number: DeviceNumber) {
    let reads = &shard.resources().direct_reads;
    loop {
        let Some(load) = reads.state.borrow_mut().begin_load(number) else { return };
        let key = load.key;
        let loaded = load.run(&shard).await;
        reads.state.borrow_mut().end_load(number, key, loaded);
        reads.wake_readers();
    }
}

/// The file's device, unless the file is being written.
fn device_if_quiet(file: &File) -> Option<DeviceNumber> {
    let status = rustix::fs::fstat(file.as_std()).ok()?;
    let quiet_ms = clock::wall().0.saturating_sub(modified_at(&status).0);
    (quiet_ms >= DIRECT_READ_QUIET_MS_MIN).then_some(DeviceNumber(status.st_dev))
}
