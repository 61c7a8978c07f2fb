//! A shard's own io_uring, for sockets, signals, wake-ups, cold reads, syncs and direct writes.
//!
//! The kernel may write to an operation's memory long after the operation was submitted. So a slab owns that memory
//! (the [`IoRequest`]) until the completion arrives, even if the future was dropped. No code outside this file can
//! submit an operation.
//!
//! The ring is made and used by one thread only (SINGLE_ISSUER), and completions run only when that thread enters
//! the kernel for them (DEFER_TASKRUN).

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::rc::Rc;
use std::sync::Arc;
use std::task::Waker;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use corelane_core::log::blocks::bytes_of;
use io_uring::types::{Fd, FsyncFlags, SubmitArgs, Timespec};
use io_uring::{EnterFlags, IoUring, Submitter, cqueue, opcode, squeue};

use super::buffers::ProvidedBuffers;
use super::net::Endpoint;
use super::registration::REGISTERED_BUFFERS_MAX;
use super::zero_copy::Message;
use crate::sys::BlockBuffer;
use crate::sys::linux::address::PeerAddress;
use crate::sys::linux::device::Resize;
use crate::sys::linux::file::File;
use crate::sys::linux::socket::SEND_FLAGS;
use crate::sys::linux::thread_limit;

/// How long dropping a ring waits for the kernel to release its buffers.
const QUIESCE_MAX: Duration = Duration::from_secs(2);

/// User data of the poll on the shard's own eventfd.
const WAKE: u64 = u64::MAX;
/// User data of cancellations. Their completions are ignored, because the cancelled operation has its own.
const CANCEL: u64 = u64::MAX - 1;

/// `IORING_RECVSEND_POLL_FIRST`: wait for data before trying to receive.
const POLL_FIRST: u16 = 1;

/// The sizes of a ring's queues and buffers. The queues count as locked memory.
#[derive(Clone, Copy)]
pub(super) struct RingSize {
    submissions: u32,
    /// The kernel buffers any overflow and loses no completion (NODROP).
    completions: u32,
    /// Provided buffers. The kernel requires a power of two.
    buffers: u16,
}

impl RingSize {
    pub(super) const SHARD: Self = Self { submissions: 256, completions: 4096, buffers: 128 };
    /// Enough for the control thread, which has a few connections for each broker.
    pub(super) const SMALL: Self = Self { submissions: 64, completions: 512, buffers: 8 };
}

/// An operation, with all memory and descriptors that the kernel uses for it.
pub(super) enum IoRequest {
    /// Receive into a provided buffer, from which the bytes are appended to `buffer`.
    Receive { endpoint: Rc<Endpoint>, buffer: BytesMut },
    /// Receive at most `missing` bytes straight into the spare capacity of `buffer`.
    ReceiveExact { endpoint: Rc<Endpoint>, buffer: BytesMut, missing: usize },
    /// Send as many bytes as the socket takes at once. The kernel does that within the call that submits it.
    Send { endpoint: Rc<Endpoint>, bytes: Bytes },
    /// As `Send`, but the kernel reads the message's memory until it posts a notification.
    SendZeroCopy { endpoint: Rc<Endpoint>, message: Rc<Message> },
    /// Wait until the socket takes bytes again.
    Writable { endpoint: Rc<Endpoint> },
    /// Take the next connection of a listening socket.
    Accept { listener: Rc<OwnedFd>, peer: Box<PeerAddress> },
    /// Connect the socket.
    Connect { endpoint: Rc<Endpoint>, address: Box<PeerAddress> },
    /// Wait until the descriptor can be read.
    Readable { descriptor: Arc<OwnedFd> },
    /// Read at most `len` bytes into the spare capacity of `buffer`.
    Read { file: File, position: u64, buffer: BytesMut, len: usize },
    /// Sync a file: fsync if `is_whole`, else fdatasync.
    Sync { file: File, is_whole: bool },
    /// Write a range of the buffer durably. `position` is that of the buffer's first byte.
    WriteBlocks { file: File, position: u64, buffer: BlockBuffer, range: Range<usize> },
    /// Reserve blocks, or truncate.
    Resize { file: File, change: Resize },
    /// Write the slices, to which the vectors point, without a sync.
    WriteSlices { file: File, position: u64, slices: Vec<Bytes>, vectors: Vec<libc::iovec> },
}

impl IoRequest {
    /// Whether the operation changes a file or the device. Such operations are never cancelled.
    fn is_write(&self) -> bool {
        matches!(self, Self::WriteBlocks { .. } | Self::WriteSlices { .. } | Self::Resize { .. } | Self::Sync { .. })
    }

    fn waits_for_device(&self) -> bool {
        self.is_write() || matches!(self, Self::Read { .. })
    }

    fn is_resubmitted(&self, error: &io::Error, is_abandoned: bool) -> bool {
        if matches!(self, Self::Send { .. } | Self::SendZeroCopy { .. }) || (is_abandoned && !self.is_write()) {
            return false;
        }
        match error.raw_os_error() {
            Some(libc::EINTR) => true,
            // A sync gets these only from its file system. A second one could succeed without the pages.
            Some(libc::ENOBUFS | libc::EAGAIN) => !matches!(self, Self::Sync { .. }),
            // The kernel could start no worker. The caller of a file operation then turns to a helper thread.
            Some(libc::ECANCELED) => is_abandoned || !self.waits_for_device(),
            _ => false,
        }
    }
}

/// Identifies an operation in flight. It is not reused while its holder can still poll it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Key {
    index: u32,
    generation: u32,
}

enum State {
    Free,
    InFlight {
        request: IoRequest,
        waker: Option<Waker>,
        abandoned: bool,
    },
    /// The result has not been taken yet.
    Completed {
        request: IoRequest,
        result: io::Result<u32>,
    },
}

struct Slot {
    generation: u32,
    state: State,
    /// The message of a zero-copy send, from its result to its notification. The slot is not reused meanwhile.
    lent: Option<Rc<Message>>,
}

/// The work that a completion leaves for the caller. It is done after the ring's borrow has ended, because waking or
/// dropping a value may run code that uses the ring.
#[derive(Default)]
pub(super) struct CompletionEffects {
    pub(super) waker: Option<Waker>,
    /// A waker to drop without waking it.
    pub(super) unneeded: Option<Waker>,
    /// The request of an abandoned operation, to be dropped.
    pub(super) abandoned: Option<IoRequest>,
    /// A message that the kernel no longer reads, to be dropped.
    pub(super) returned: Option<Rc<Message>>,
}

pub(super) struct Ring {
    uring: IoUring,
    slots: Vec<Slot>,
    free: Vec<u32>,
    buffers: Option<ProvidedBuffers>,
    /// Operations to submit next: the provided buffers had run out, a signal came, or it is a sync's turn.
    again: Vec<Key>,
    /// Written by other threads to wake this one.
    wake: Arc<OwnedFd>,
    wake_armed: bool,
    no_iowait: EnterFlags,
    received: Received,
    /// Operations in flight that may hold one of the kernel's worker threads.
    device_operations: u32,
    /// Syncs that have not completed. Those beyond `syncs_max` are in `waiting_syncs`.
    syncs: u32,
    /// The kernel's workers have a single queue, where more syncs would delay the write of a journal.
    syncs_max: u32,
    waiting_syncs: VecDeque<Key>,
    pub(super) uncopied: Uncopied,
}

/// Bytes of a ring's zero-copy sends, and of its writes from registered buffers.
#[derive(Clone, Copy, Default)]
pub(super) struct Uncopied {
    pub(super) sent_bytes: u64,
    pub(super) written_bytes: u64,
}

/// Bytes that a ring has received.
#[derive(Clone, Copy, Default)]
pub(super) struct Received {
    pub(super) bytes: u64,
    /// The part of `bytes` that was copied out of provided buffers.
    pub(super) copied_bytes: u64,
}

impl Ring {
    /// Makes the ring of the calling thread, which also wakes up when `wake`, an eventfd, is written.
    pub(super) fn new(wake: Arc<OwnedFd>, size: RingSize, kernel_threads: usize) -> io::Result<Self> {
        let uring = IoUring::builder()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_taskrun_flag()
            .setup_submit_all()
            .setup_clamp()
            .setup_cqsize(size.completions)
            .dontfork()
            .build(size.submissions)?;
        // Let all due syncs begin at once: a file system serves concurrent syncs with one commit of its journal.
        uring.submitter().register_iowq_max_workers(&mut [kernel_threads as u32, 0])?;
        let buffers = ProvidedBuffers::register(&uring.submitter(), size.buffers)?;
        uring.submitter().register_buffers_sparse(REGISTERED_BUFFERS_MAX)?;
        let no_iowait = if uring.params().is_feature_no_iowait() { EnterFlags::NO_IOWAIT } else { EnterFlags::empty() };
        Ok(Self {
            uring,
            slots: Vec::new(),
            free: Vec::new(),
            buffers: Some(buffers),
            again: Vec::new(),
            received: Received::default(),
            device_operations: 0,
            syncs: 0,
            syncs_max: thread_limit::for_syncs(kernel_threads) as u32,
            waiting_syncs: VecDeque::new(),
            uncopied: Uncopied::default(),
            wake,
            wake_armed: false,
            no_iowait,
        })
    }

    /// Starts an operation; it is handed to the kernel with the next [`enter`](Self::enter).
    pub(super) fn start(&mut self, request: IoRequest) -> Key {
        self.device_operations += u32::from(request.waits_for_device());
        let is_sync = matches!(request, IoRequest::Sync { .. });
        self.syncs += u32::from(is_sync);
        let index = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot { generation: 0, state: State::Free, lent: None });
            u32::try_from(self.slots.len() - 1).expect("fewer than 2^32 operations are in flight")
        });
        let slot = &mut self.slots[index as usize];
        let key = Key { index, generation: slot.generation };
        slot.state = State::InFlight { request, waker: None, abandoned: false };
        if is_sync && self.syncs > self.syncs_max {
            self.waiting_syncs.push_back(key);
        } else {
            self.submit(key);
        }
        key
    }

    /// Returns the result and the request of a completed operation. Otherwise registers `waker`, and returns the
    /// previous waker as the error, for the caller to drop.
    pub(super) fn poll(&mut self, key: Key, waker: &Waker) -> Result<(io::Result<u32>, IoRequest), Option<Waker>> {
        let slot = &mut self.slots[key.index as usize];
        assert_eq!(slot.generation, key.generation, "an operation is asked for once");
        match &mut slot.state {
            State::InFlight { waker: waiting, .. } => {
                let known = waiting.as_ref().is_some_and(|known| known.will_wake(waker));
                Err(if known { None } else { waiting.replace(waker.clone()) })
            }
            State::Completed { .. } => match self.release(key) {
                State::Completed { request, result } => Ok((result, request)),
                _ => unreachable!("matched above"),
            },
            State::Free => unreachable!("its generation would differ"),
        }
    }

    /// Cancels an operation whose future was dropped, unless it writes. Returns the values to drop.
    pub(super) fn abandon(&mut self, key: Key) -> CompletionEffects {
        let slot = &mut self.slots[key.index as usize];
        assert_eq!(slot.generation, key.generation, "an operation is abandoned once");
        match &mut slot.state {
            State::InFlight { waker, abandoned, .. } => {
                *abandoned = true;
                let unneeded = waker.take();
                self.cancel(key);
                CompletionEffects { unneeded, ..CompletionEffects::default() }
            }
            State::Completed { .. } => match self.release(key) {
                State::Completed { request, result } => settle(request, &result),
                _ => unreachable!("matched above"),
            },
            State::Free => unreachable!("its generation would differ"),
        }
    }

    /// Takes the wakers of all operations when the shard ends. The caller drops them.
    pub(super) fn dismiss(&mut self) -> Vec<Waker> {
        let waiting = |slot: &mut Slot| match &mut slot.state {
            State::InFlight { waker, .. } => waker.take(),
            _ => None,
        };
        self.slots.iter_mut().filter_map(waiting).collect()
    }

    /// Whether most of the kernel's worker threads are free.
    pub(super) fn has_spare_workers(&self) -> bool {
        self.device_operations < self.syncs_max / 2
    }

    pub(super) fn submitter(&self) -> Submitter<'_> {
        self.uring.submitter()
    }

    pub(super) fn received(&self) -> Received {
        self.received
    }

    /// Whether completions are due, which run when the kernel is entered.
    pub(super) fn is_due(&mut self) -> bool {
        let queue = self.uring.submission();
        queue.taskrun() || queue.cq_overflow()
    }

    /// Whether operations wait to be handed to the kernel.
    pub(super) fn has_submissions(&mut self) -> bool {
        !self.uring.submission().is_empty() || !self.again.is_empty()
    }

    /// Submits the started operations and runs the completions that are due, without waiting.
    pub(super) fn enter(&mut self) -> io::Result<()> {
        self.prepare();
        self.enter_kernel(0, None)
    }

    /// As [`enter`](Self::enter), and waits for a completion, a wake-up or the end of `timeout`.
    pub(super) fn wait(&mut self, timeout: Duration) -> io::Result<()> {
        self.prepare();
        self.enter_kernel(1, Some(timeout))
    }

    /// The next completion, if there is one.
    pub(super) fn next(&mut self) -> Option<CompletionEffects> {
        let completion = self.uring.completion().next()?;
        match completion.user_data() {
            CANCEL => Some(CompletionEffects::default()),
            WAKE => {
                self.wake_armed &= cqueue::more(completion.flags());
                Some(CompletionEffects::default())
            }
            data if cqueue::notif(completion.flags()) => Some(self.take_back(key_of(data).index)),
            data => Some(self.complete(key_of(data), &completion)),
        }
    }

    fn prepare(&mut self) {
        if !self.wake_armed {
            let fd = Fd(self.wake.as_raw_fd());
            self.push(&opcode::PollAdd::new(fd, libc::POLLIN as u32).multi(true).build().user_data(WAKE));
            self.wake_armed = true;
        }
        for key in std::mem::take(&mut self.again) {
            self.submit(key);
            if let State::InFlight { abandoned: true, .. } = self.slots[key.index as usize].state {
                // The operation was abandoned while it waited to be resubmitted.
                self.cancel(key);
            }
        }
    }

    fn enter_kernel(&mut self, want: u32, timeout: Option<Duration>) -> io::Result<()> {
        let pending = u32::try_from(self.uring.submission().len()).expect("at most the ring's size");
        let flags = EnterFlags::GETEVENTS | EnterFlags::EXT_ARG | self.no_iowait;
        let timespec = timeout.map(Timespec::from);
        let mut args = SubmitArgs::new();
        if let Some(timespec) = &timespec {
            args = args.timespec(timespec);
        }
        // SAFETY: (1) with EXT_ARG the argument is a `SubmitArgs`, which outlives the call, as does the time that it
        // points to; (2) the slots own everything that the submitted entries point to.
        let entered = unsafe { self.uring.submitter().enter(pending, want, flags.bits(), Some(&args)) };
        match entered {
            Ok(_) => Ok(()),
            Err(error) => match error.raw_os_error() {
                // A timeout, a signal, or completions that must be reaped first.
                Some(libc::ETIME | libc::EINTR | libc::EBUSY | libc::EAGAIN) => Ok(()),
                _ => Err(error),
            },
        }
    }

    fn complete(&mut self, key: Key, completion: &cqueue::Entry) -> CompletionEffects {
        let slot = &mut self.slots[key.index as usize];
        assert_eq!(slot.generation, key.generation, "an operation completes once");
        let State::InFlight { request, waker, abandoned } = &mut slot.state else {
            unreachable!("only an operation in flight completes")
        };
        let result = match completion.result() {
            errno if errno < 0 => Err(io::Error::from_raw_os_error(-errno)),
            count => Ok(count.unsigned_abs()),
        };
        // A send that has failed may get a notification too.
        if let IoRequest::SendZeroCopy { message, .. } = request
            && cqueue::more(completion.flags())
        {
            slot.lent = Some(Rc::clone(message));
        }
        if result.as_ref().is_err_and(|error| request.is_resubmitted(error, *abandoned)) {
            self.again.push(key);
            return CompletionEffects::default();
        }
        self.device_operations -= u32::from(request.waits_for_device());
        match (&*request, &result) {
            (IoRequest::Sync { .. }, _) => {
                self.syncs -= 1;
                self.again.extend(self.waiting_syncs.pop_front());
            }
            (IoRequest::SendZeroCopy { .. }, &Ok(count)) => self.uncopied.sent_bytes += u64::from(count),
            (IoRequest::WriteBlocks { buffer, .. }, &Ok(count)) if buffer.registration.is_some() => {
                self.uncopied.written_bytes += u64::from(count);
            }
            _ => {}
        }
        take_bytes(request, &result, completion, self.buffers.as_mut(), &mut self.received);
        if *abandoned {
            let State::InFlight { request, .. } = self.release(key) else { unreachable!("matched above") };
            return settle(request, &result);
        }
        let waker = waker.take();
        let State::InFlight { request, .. } = std::mem::replace(&mut slot.state, State::Free) else {
            unreachable!("matched above")
        };
        slot.state = State::Completed { request, result };
        CompletionEffects { waker, ..CompletionEffects::default() }
    }

    /// Handles the notification of a zero-copy send, which follows its result.
    fn take_back(&mut self, index: u32) -> CompletionEffects {
        let slot = &mut self.slots[index as usize];
        let returned = slot.lent.take();
        if returned.is_some() && matches!(slot.state, State::Free) {
            self.free.push(index);
        }
        CompletionEffects { returned, ..CompletionEffects::default() }
    }

    fn release(&mut self, key: Key) -> State {
        let slot = &mut self.slots[key.index as usize];
        slot.generation = slot.generation.wrapping_add(1);
        if slot.lent.is_none() {
            self.free.push(key.index);
        }
        std::mem::replace(&mut slot.state, State::Free)
    }

    fn submit(&mut self, key: Key) {
        let State::InFlight { request, .. } = &mut self.slots[key.index as usize].state else {
            unreachable!("only operations in flight are submitted")
        };
        let entry = entry(request).user_data(user_data(key));
        self.push(&entry);
    }

    /// Cancels an operation, unless it writes. Its own completion reports the outcome.
    fn cancel(&mut self, key: Key) {
        if matches!(&self.slots[key.index as usize].state, State::InFlight { request, .. } if request.is_write()) {
            return;
        }
        self.push(&opcode::AsyncCancel::new(user_data(key)).build().user_data(CANCEL));
    }

    fn push(&mut self, entry: &squeue::Entry) {
        loop {
            // SAFETY: (1) an entry refers only to memory and descriptors of its request, which stays in the slab until
            // the completion (see `entry`), or to the ring's own eventfd, which the ring keeps; (2) a request may move
            // inside the slab, but the entry points to its heap allocations, which do not.
            if unsafe { self.uring.submission().push(entry) }.is_ok() {
                return;
            }
            self.enter_kernel(0, None).expect("io_uring_enter takes submissions");
        }
    }
}

impl Drop for Ring {
    /// Closing a ring does not wait for its operations, so the kernel could still write into their buffers. They are
    /// all cancelled and awaited first. If that takes too long, their memory is leaked rather than freed.
    fn drop(&mut self) {
        for index in 0..self.slots.len() {
            let slot = &mut self.slots[index];
            if let State::InFlight { abandoned, .. } = &mut slot.state {
                *abandoned = true;
                let key = Key { index: index as u32, generation: slot.generation };
                self.cancel(key);
            }
        }
        let started = Instant::now();
        let in_flight = |slot: &Slot| matches!(slot.state, State::InFlight { .. });
        while self.slots.iter().any(in_flight) && started.elapsed() < QUIESCE_MAX {
            if self.wait(Duration::from_millis(10)).is_err() {
                break;
            }
            while let Some(effects) = self.next() {
                drop(effects);
            }
        }
        // A silent peer must not delay a stop, and one that reads later must get the right bytes.
        self.slots.iter_mut().for_each(|slot| std::mem::forget(slot.lent.take()));
        if self.slots.iter().any(in_flight) {
            tracing::error!("operations did not end with their ring; their buffers are leaked");
            std::mem::forget(std::mem::take(&mut self.slots));
            std::mem::forget(self.buffers.take());
        }
    }
}

fn user_data(key: Key) -> u64 {
    u64::from(key.generation) << 32 | u64::from(key.index)
}

fn key_of(user_data: u64) -> Key {
    Key { index: user_data as u32, generation: (user_data >> 32) as u32 }
}

/// Builds the submission entry. Every pointer in it refers to a heap allocation that `request` owns.
fn entry(request: &mut IoRequest) -> squeue::Entry {
    match request {
        IoRequest::Receive { endpoint, .. } => opcode::Recv::new(Fd(endpoint.as_raw_fd()), std::ptr::null_mut(), 0)
            .buf_group(ProvidedBuffers::GROUP)
            .ioprio(poll_first(endpoint))
            .build()
            .flags(squeue::Flags::BUFFER_SELECT),
        IoRequest::ReceiveExact { endpoint, buffer, missing } => {
            let spare = buffer.spare_capacity_mut();
            let len = u32::try_from(spare.len().min(*missing)).unwrap_or(i32::MAX as u32);
            opcode::Recv::new(Fd(endpoint.as_raw_fd()), spare.as_mut_ptr().cast(), len)
                .ioprio(poll_first(endpoint))
                .build()
        }
        IoRequest::Send { endpoint, bytes } => {
            let len = u32::try_from(bytes.len()).unwrap_or(i32::MAX as u32);
            opcode::Send::new(Fd(endpoint.as_raw_fd()), bytes.as_ptr(), len)
                .flags(SEND_FLAGS.bits().cast_signed())
                .build()
        }
        IoRequest::SendZeroCopy { endpoint, message } => {
            opcode::SendMsgZc::new(Fd(endpoint.as_raw_fd()), &raw const message.header).flags(SEND_FLAGS.bits()).build()
        }
        IoRequest::Read { file, position, buffer, len } => {
            let spare = buffer.spare_capacity_mut();
            let len = u32::try_from(spare.len().min(*len)).unwrap_or(i32::MAX as u32);
            let read = opcode::Read::new(Fd(file.as_raw_fd()), spare.as_mut_ptr().cast(), len).offset(*position);
            // Otherwise the shard's own thread starts the read-ahead, and sleeps while the device's queue is full.
            read.build().flags(squeue::Flags::ASYNC)
        }
        IoRequest::Writable { endpoint } => {
            opcode::PollAdd::new(Fd(endpoint.as_raw_fd()), libc::POLLOUT as u32).build()
        }
        IoRequest::Accept { listener, peer } => {
            let (address, len) = peer.as_pointers();
            opcode::Accept::new(Fd(listener.as_raw_fd()), address, len).flags(libc::SOCK_CLOEXEC).build()
        }
        IoRequest::Connect { endpoint, address } => {
            let (raw, len) = address.as_raw();
            opcode::Connect::new(Fd(endpoint.as_raw_fd()), raw, len).build()
        }
        IoRequest::Readable { descriptor } => {
            opcode::PollAdd::new(Fd(descriptor.as_raw_fd()), libc::POLLIN as u32).build()
        }
        IoRequest::Sync { file, is_whole } => {
            let flags = if *is_whole { FsyncFlags::empty() } else { FsyncFlags::DATASYNC };
            opcode::Fsync::new(Fd(file.as_raw_fd())).flags(flags).build()
        }
        IoRequest::Resize { file, change: Resize::Truncate { len } } => {
            opcode::Ftruncate::new(Fd(file.as_raw_fd()), *len).build()
        }
        IoRequest::Resize { file, change: Resize::Reserve { position, len } } => {
            opcode::Fallocate::new(Fd(file.as_raw_fd()), *len)
                .offset(position.0)
                .mode(libc::FALLOC_FL_KEEP_SIZE)
                .build()
        }
        IoRequest::WriteSlices { file, position, vectors, .. } => {
            let write = opcode::Writev::new(Fd(file.as_raw_fd()), vectors.as_ptr(), vectors.len() as u32);
            // ext4 waits for a write that extends its file, so this needs a worker anyway.
            write.offset(*position).build().flags(squeue::Flags::ASYNC)
        }
        IoRequest::WriteBlocks { file, position, buffer, range } => {
            let rest = &bytes_of(buffer.first(range.end))[range.start..];
            let len = u32::try_from(rest.len()).unwrap_or(i32::MAX as u32);
            let (fd, offset) = (Fd(file.as_raw_fd()), *position + range.start as u64);
            match &buffer.registration {
                Some(registration) => opcode::WriteFixed::new(fd, rest.as_ptr(), len, registration.index)
                    .offset(offset)
                    .rw_flags(libc::RWF_DSYNC)
                    .build(),
                None => opcode::Write::new(fd, rest.as_ptr(), len).offset(offset).rw_flags(libc::RWF_DSYNC).build(),
            }
        }
    }
}

/// A socket that was emptied by the last receive is not tried again before something arrives.
fn poll_first(endpoint: &Endpoint) -> u16 {
    if endpoint.may_hold_more.get() { 0 } else { POLL_FIRST }
}

/// Adds the received bytes to the request's buffer, and returns the provided buffer to the kernel.
fn take_bytes(
    request: &mut IoRequest,
    result: &io::Result<u32>,
    completion: &cqueue::Entry,
    buffers: Option<&mut ProvidedBuffers>,
    received: &mut Received,
) {
    let count = result.as_ref().map_or(0, |&count| count as usize);
    let take_spare = |buffer: &mut BytesMut| {
        assert!(count <= buffer.capacity() - buffer.len(), "the kernel stays within the length it was given");
        // SAFETY: (1) the kernel has written `count` bytes from the start of the spare capacity, which it was given by
        // `entry`, and is done with them; (2) nobody else could touch the buffer since.
        unsafe { buffer.set_len(buffer.len() + count) };
    };
    match request {
        IoRequest::Receive { endpoint, buffer } => {
            endpoint.may_hold_more.set(cqueue::sock_nonempty(completion.flags()));
            if let (Some(id), Some(buffers)) = (cqueue::buffer_select(completion.flags()), buffers) {
                buffers.take(id, count, buffer);
                received.bytes += count as u64;
                received.copied_bytes += count as u64;
            }
        }
        IoRequest::ReceiveExact { endpoint, buffer, .. } => {
            endpoint.may_hold_more.set(cqueue::sock_nonempty(completion.flags()));
            received.bytes += count as u64;
            take_spare(buffer);
        }
        IoRequest::Read { buffer, .. } => take_spare(buffer),
        IoRequest::Send { .. }
        | IoRequest::SendZeroCopy { .. }
        | IoRequest::Writable { .. }
        | IoRequest::Accept { .. }
        | IoRequest::Connect { .. }
        | IoRequest::Readable { .. }
        | IoRequest::Sync { .. }
        | IoRequest::WriteBlocks { .. }
        | IoRequest::Resize { .. }
        | IoRequest::WriteSlices { .. } => {}
    }
}

/// Disposes of the result of an abandoned operation. Received bytes are kept for the connection's next receive, which
/// may now proceed. An accepted connection is closed.
fn settle(mut request: IoRequest, result: &io::Result<u32>) -> CompletionEffects {
    let mut waker = None;
    match (&mut request, result) {
        (IoRequest::Receive { endpoint, buffer } | IoRequest::ReceiveExact { endpoint, buffer, .. }, result) => {
            waker = endpoint.keep(buffer, result.as_ref().map_or(0, |&count| count as usize));
        }
        (IoRequest::Accept { .. }, Ok(descriptor)) => {
            // SAFETY: the kernel has just created this descriptor, and nothing else owns it.
            drop(unsafe { OwnedFd::from_raw_fd(*descriptor as i32) });
        }
        _ => {}
    }
    CompletionEffects { waker, abandoned: Some(request), ..CompletionEffects::default() }
}
