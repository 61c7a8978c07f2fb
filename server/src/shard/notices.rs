//! The mail between a subscription and its feeds, and the counters that they share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use corelane_core::base::{BrokerEpoch, Monotonic, NodeId, Offset, ShardId};
use corelane_core::fetch_session::Wanted;
use corelane_core::protocol::KafkaString;

use crate::request::peer::SubscriptionId;
use crate::storage::{PartitionKey, ReadResult};
use crate::sys::Class;

/// The fields of a Fetch that apply to all its partitions. A request with other values gets a new subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reader {
    /// Version of Fetch.
    pub(crate) version: i16,
    pub(crate) committed_only: bool,
    /// It takes records from any replica (KIP-392).
    pub(crate) from_any_replica: bool,
    /// The follower that fetches, with its broker epoch if the request has one.
    pub(crate) replica: Option<(NodeId, Option<BrokerEpoch>)>,
    /// The consumer's rack, if it may be redirected to a replica there.
    pub(crate) rack: Option<KafkaString>,
    /// The limit on the whole response. No partition needs more, except for its first batch.
    pub(crate) bytes_max: i32,
    /// Notices bring it the records that the owner has in memory.
    pub(crate) takes_records: bool,
}

/// The state that a subscription and its feeds share. Reading it needs no message, and so no wake-up.
#[derive(Debug)]
pub(crate) struct Board {
    pub(crate) reader: Reader,
    /// For each owner, the changes that it has seen and will send notices of. Only that owner writes its counter.
    announced: Box<[AtomicU64]>,
    /// Requests that have begun, and when the last one did. Only the reader writes these.
    requests: AtomicU64,
    requested_at: AtomicU64,
    /// The class of the last request, which the feeds take over.
    is_heavy: AtomicBool,
}

impl Board {
    pub(crate) fn new(reader: Reader, shards: u16) -> Self {
        let announced = (0..shards).map(|_| AtomicU64::new(0)).collect();
        Self {
            reader,
            announced,
            requests: AtomicU64::new(0),
            requested_at: AtomicU64::new(0),
            is_heavy: AtomicBool::new(false),
        }
    }

    pub(crate) fn set_announced(&self, owner: ShardId, count: u64) {
        self.announced[usize::from(owner.0)].store(count, Ordering::Release);
    }

    /// The counters of all shards, in their order.
    pub(crate) fn announced(&self) -> impl Iterator<Item = u64> {
        self.announced.iter().map(|count| count.load(Ordering::Acquire))
    }

    pub(crate) fn begin_request(&self, now: Monotonic) {
        self.requests.store(self.requests() + 1, Ordering::Relaxed);
        self.requested_at.store(now.0, Ordering::Relaxed);
    }

    pub(crate) fn set_class(&self, class: Class) {
        self.is_heavy.store(class != Class::Light, Ordering::Relaxed);
    }

    pub(crate) fn class(&self) -> Class {
        if self.is_heavy.load(Ordering::Relaxed) { Class::Heavy } else { Class::Light }
    }

    pub(crate) fn requests(&self) -> u64 {
        self.requests.load(Ordering::Relaxed)
    }

    pub(crate) fn requested_at(&self) -> Monotonic {
        Monotonic(self.requested_at.load(Ordering::Relaxed))
    }
}

/// Identifies one use of a row in a subscription's table. A row gets a new stamp with each read request to its owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RowId {
    pub(crate) row: u32,
    pub(crate) stamp: u64,
}

/// A change of the partitions of one feed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Read this partition now, and watch it from then on.
    Read(RowId, PartitionKey, Wanted),
    /// Forget the partition of this row.
    Remove(u32),
}

/// Changes a feed, or opens it. A [`Notice`] answers it if it has a read.
pub struct Subscribe {
    pub(crate) id: SubscriptionId,
    pub(crate) board: Arc<Board>,
    pub(crate) changes: Vec<Change>,
    /// The request has just come, and has not waited yet.
    pub(crate) is_fresh: bool,
}

/// An update from a feed. The notices of one feed arrive in order.
pub struct Notice<File> {
    pub(crate) id: SubscriptionId,
    /// It covers the owner's announcements up to this count.
    pub(crate) announced: u64,
    /// The number of [`Subscribe`] messages that it answers.
    pub(crate) answers: usize,
    pub(crate) findings: Vec<Finding<File>>,
    pub(crate) wakes: Wakes,
}

/// The time at which a notice wakes its reader.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wakes {
    Now,
    /// Many other readers get the same news.
    InTurn,
    /// The notice is a part of a wide one. Only the last part has the counts.
    WithLastPart,
}

/// The update of one partition.
pub(crate) struct Finding<File> {
    pub(crate) id: RowId,
    pub(crate) found: Option<Found<File>>,
    /// The log has changed since the result, or since the last one if there is none here. The owner no longer watches
    /// it.
    pub(crate) is_stale: bool,
}

/// The result of a read.
pub(crate) struct Found<File> {
    /// The offset that was read.
    pub(crate) offset: Offset,
    pub(crate) result: ReadResult<File>,
    /// The offset for which the result, without its records, stays valid until the next notice. `None` if it is valid
    /// for only one response.
    pub(crate) lasts_at: Option<Offset>,
}
