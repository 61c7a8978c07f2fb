//! The counters of one shard. They are plain cells, and [`metrics`](crate::metrics) takes copies to the admin plane.

pub(crate) mod latency;
pub mod requests;
pub mod traffic;

use std::cell::Cell;
use std::rc::Rc;

use self::latency::Stages;
use self::requests::Requests;
use self::traffic::ShardTraffic;

/// The counters of one shard.
#[derive(Default)]
pub(crate) struct Counters {
    /// The time that requests spend in each stage.
    pub(crate) stages: Rc<Stages>,
    /// Requests and their durations, by API.
    pub(crate) requests: Rc<Requests>,
    pub(crate) traffic: ShardTraffic,
    /// Bytes that were copied in memory: of large frames that outgrew their buffer, and of small records in responses.
    pub(crate) copied_bytes: Cell<u64>,
}
