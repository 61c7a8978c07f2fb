//! The counters of one shard. They are plain cells, and [`metrics`](crate::metrics) takes copies to the admin plane.

pub mod clients;
pub(crate) mod latency;
pub mod load;
pub(crate) mod partition_rates;
pub mod recent;
pub mod remote;
pub mod requests;
pub mod share;
pub mod time_use;
pub mod traffic;

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use self::latency::Stages;
use self::requests::Requests;
use self::time_use::TimeUse;
use self::traffic::ShardTraffic;

/// Records that share groups with a dead-letter topic have given up.
#[derive(Clone, Copy, Debug, Default)]
pub struct DeadLetterCounts {
    pub written: u64,
    /// Those of `written` that lack the key and value which their group asks for.
    pub incomplete: u64,
    pub lost: u64,
    /// Share partitions whose letters cannot be written now.
    pub waiting_partitions: u64,
}

/// The work of write-behind.
#[derive(Default)]
pub(crate) struct WrittenBehind {
    /// The logs that have a tail now.
    pub(crate) logs: Cell<u64>,
    pub(crate) direct_bytes: Cell<u64>,
}

/// The counters of one shard.
#[derive(Default)]
pub(crate) struct Counters {
    /// The time that requests spend in each stage.
    pub(crate) stages: Rc<Stages>,
    /// Requests and their durations, by API.
    pub(crate) requests: Rc<Requests>,
    pub(crate) traffic: ShardTraffic,
    pub(crate) dead_letters: RefCell<DeadLetterCounts>,
    /// Bytes that were copied in memory: of large frames that outgrew their buffer, and of small records in responses.
    pub(crate) copied_bytes: Cell<u64>,
    pub(crate) remote: Rc<remote::RemoteCounters>,
    pub(crate) written_behind: Rc<WrittenBehind>,
    pub(crate) time_use: TimeUse,
    window: recent::Window,
}
