//! The streams of one shard, and the order in which their downloads get memory.
//!
//! A download that a reader waits for queues up, and may evict. One that only reads ahead takes only free memory. A
//! stream holds no memory while it waits for some, so all readers advance however small the cache is.

use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use corelane_core::base::Monotonic;
use corelane_core::limits::HOUSEKEEPING_INTERVAL_MS;
use corelane_core::remote::read_ahead::{CacheSize, ReadAhead};

use super::RemoteTier;
use super::memory::{Memory, NodeDownloads, Reservation};
use super::reader::RemoteReader;
use super::stream::Stream;
use crate::sys::Sys;
use crate::task_sync::{Mutex, Permit, Semaphore, Signal};

/// A stream, and the reader of its log.
struct Listed<S: Sys> {
    stream: Rc<Stream>,
    reader: Weak<RemoteReader<S>>,
}

pub(in crate::storage) struct RemoteCache<S: Sys> {
    pub(super) memory: Rc<Memory>,
    streams: RefCell<Vec<Listed<S>>>,
    /// The logs that lack an object.
    pub(super) lacking: RefCell<Vec<Weak<RemoteReader<S>>>>,
    memory_queue: Mutex,
    quota_queue: Mutex,
    small_downloads: Rc<Semaphore>,
    tended: Signal,
}

impl<S: Sys> RemoteCache<S> {
    pub(in crate::storage) fn new(size: CacheSize) -> Self {
        Self {
            memory: Memory::new(size),
            streams: RefCell::default(),
            lacking: RefCell::default(),
            memory_queue: Mutex::default(),
            quota_queue: Mutex::default(),
            small_downloads: Rc::default(),
            tended: Signal::default(),
        }
    }

    pub(in crate::storage) fn add(&self, stream: &Rc<Stream>, reader: &Rc<RemoteReader<S>>) {
        self.streams.borrow_mut().push(Listed { stream: Rc::clone(stream), reader: Rc::downgrade(reader) });
    }

    pub(in crate::storage) fn node(&self) -> Arc<NodeDownloads> {
        Arc::clone(&self.memory.node.borrow())
    }

    /// The read-ahead sizes of a stream within this shard's part of the cache.
    pub(super) fn read_ahead(&self, stream: &Stream, now: Monotonic) -> ReadAhead {
        self.share_of(self.memory.size, stream, now)
    }

    /// The read-ahead sizes of a stream if it also borrows memory from the node.
    pub(super) fn read_far_ahead(&self, stream: &Stream, now: Monotonic) -> ReadAhead {
        self.share_of(self.memory.size.with_loans(), stream, now)
    }

    fn share_of(&self, size: CacheSize, stream: &Stream, now: Monotonic) -> ReadAhead {
        let readers = self.streams.borrow().iter().filter(|other| other.stream.is_active(now)).count();
        ReadAhead::new(size, readers, stream.passed_bytes.get(), self.node().quota())
    }

    pub(super) async fn permit_small_download(&self) -> Permit {
        self.small_downloads.acquire(self.memory.size.small_downloads).await
    }

    /// Waits for the quota, in order of arrival.
    pub(super) async fn await_quota(&self, sys: &S) {
        let _guard = self.quota_queue.lock().await;
        while !self.node().is_within_quota(sys.now()) {
            self.tended.next().await;
        }
    }

    /// Reserves memory for reading ahead, if that delays no reader that waits.
    pub(in crate::storage) fn reserve_ahead(
        &self,
        bytes: u64,
        may_borrow: bool,
        now: Monotonic,
    ) -> Option<Reservation> {
        if self.quota_queue.is_locked() || self.memory_queue.is_locked() || !self.node().is_within_quota(now) {
            return None;
        }
        let own = self.reserve_over_passed(bytes, self.memory.size.ahead_bytes());
        own.or_else(|| may_borrow.then(|| self.memory.borrow_ahead(bytes))?)
    }

    /// Reserves memory that only saves work, if that delays no reader that waits.
    pub(super) fn reserve_spare(&self, bytes: u64) -> Option<Reservation> {
        (!self.memory_queue.is_locked()).then(|| self.reserve_over_passed(bytes, self.memory.size.ahead_bytes()))?
    }

    /// Reserves memory for a reader that waits, if it is there now.
    pub(super) fn reserve_at_once(&self, bytes: u64) -> Option<Reservation> {
        (!self.memory_queue.is_locked()).then(|| self.reserve_over_passed(bytes, self.memory.size.bytes))?
    }

    fn reserve_over_passed(&self, bytes: u64, bytes_max: u64) -> Option<Reservation> {
        for Listed { stream, .. } in self.streams.borrow().iter() {
            if self.memory.used_bytes() + bytes <= bytes_max {
                break;
            }
            stream.drop_passed(Monotonic(u64::MAX));
        }
        self.memory.reserve(bytes, bytes_max)
    }

    /// Waits for memory, in order of arrival.
    pub(in crate::storage) async fn reserve(&self, sys: &S, bytes: u64) -> Reservation {
        let _guard = self.memory_queue.lock().await;
        let patient_until = sys.now().plus_ms(HOUSEKEEPING_INTERVAL_MS);
        loop {
            if let Some(reservation) = self.reserve_over_passed(bytes, self.memory.size.bytes) {
                return reservation;
            }
            let now = sys.now();
            if close_stalled(self.streams.borrow().iter().map(|it| &it.stream), now) {
                sys.pace().await;
            } else if let Some(reservation) = self.memory.borrow(bytes, patient_until <= now) {
                return reservation;
            } else {
                self.memory.changed.next().await;
            }
        }
    }
}

/// Closes the stream whose reader has stood still the longest. False if none has for long.
pub(super) fn close_stalled<'a>(streams: impl Iterator<Item = &'a Rc<Stream>>, now: Monotonic) -> bool {
    let stalled = streams.filter_map(|stream| Some((stream.stalled_since(now)?, stream)));
    stalled.min_by_key(|(since, _)| *since).inspect(|(_, stream)| stream.close()).is_some()
}

impl<S: Sys> RemoteTier<S> {
    /// Connects the cache to the limits that all shards share, and applies the fetch quota. Called for each new
    /// catalog.
    pub(crate) fn configure_reads(&self, node: &Arc<NodeDownloads>, bytes_per_second: Option<u64>) {
        self.cache.memory.node.replace(Arc::clone(node));
        // Shards adopt a catalog at different times, and must not undo a change.
        if self.sys.shard().0 == 0 {
            node.set_quota(bytes_per_second);
        }
    }

    /// Frees unused records, and wakes the downloads that wait for a time. Called several times a second.
    pub(crate) fn tend_reads(&self, now: Monotonic) {
        let cache = &self.cache;
        cache.streams.borrow_mut().retain(|Listed { stream, reader }| {
            if reader.upgrade().is_none_or(|reader| reader.is_closed()) {
                stream.close();
            }
            stream.expire(now);
            !stream.is_closed()
        });
        cache.lacking.borrow_mut().retain(|reader| reader.upgrade().is_some_and(|reader| reader.still_lacks_object()));
        cache.memory.changed.raise();
        cache.tended.raise();
    }
}
