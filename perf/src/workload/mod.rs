//! Workloads in the terms of the OpenMessaging Benchmark: producers at a fixed rate, and consumer groups.
//!
//! [`file`](mod@file) reads a [`Workload`]. [`trial`] runs it once, at one rate, on topics that the caller has created.
//! [`search`] chooses the rates of further trials, and [`page`] renders their [`result`]s.

mod consumer;
pub mod file;
pub mod ledger;
pub mod limits;
pub mod outcome;
pub mod page;
mod producer;
pub mod records;
pub mod result;
mod schedule;
pub mod search;
pub mod trial;
mod worker;

use std::time::Duration;

use corelane_core::config::Setting;

use self::records::{KeyOrder, Payload};

#[derive(Clone, Debug, PartialEq)]
pub struct Workload {
    pub name: String,
    pub topics: usize,
    /// Of each topic.
    pub partitions: usize,
    /// Of each topic.
    pub producers: usize,
    /// Of each topic. Every group reads all its records.
    pub groups: usize,
    /// Of each group.
    pub consumers: usize,
    pub keys: KeyOrder,
    /// Bytes of each value.
    pub record_bytes: usize,
    pub payload: Payload,
    /// Records a second, of all producers together. Zero asks for a search.
    pub rate: u64,
    /// Consumers pause until all groups together are this far behind.
    pub backlog_bytes: u64,
    /// The share of the backlog that must be read before `duration` begins to count.
    pub drain_ratio: f64,
    pub warm_up: Duration,
    pub duration: Duration,
}

/// The settings of topics and clients, which the OpenMessaging Benchmark keeps in a driver file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DriverSettings {
    pub name: Option<String>,
    pub replication_factor: Option<i16>,
    pub topic: Vec<Setting>,
    pub common: Vec<Setting>,
    pub producer: Vec<Setting>,
    pub consumer: Vec<Setting>,
    /// The interval of the commits that the driver itself makes; 0 is after every fetch.
    pub commit_interval_ms: u64,
}

pub const BUILT_IN: [&str; 6] = ["keys", "bulk", "fan-out", "many-producers", "durable", "backlog"];

impl Workload {
    /// One of [`BUILT_IN`], with the settings in which it differs from Kafka's defaults.
    #[must_use]
    pub fn built_in(name: &str) -> Option<(Self, DriverSettings)> {
        let keys = Self {
            name: name.to_owned(),
            topics: 1,
            partitions: 100,
            producers: 4,
            groups: 1,
            consumers: 4,
            keys: KeyOrder::Random,
            record_bytes: 1_024,
            payload: Payload::incompressible(1_024),
            rate: 10_000,
            backlog_bytes: 0,
            drain_ratio: 1.0,
            warm_up: Duration::from_secs(60),
            duration: Duration::from_secs(60),
        };
        let bulk = Self { partitions: 16, keys: KeyOrder::None, rate: 50_000, ..keys.clone() };
        let defaults = DriverSettings::default();
        let large_batches = vec![Setting::built_in("batch.size", "1000000"), Setting::built_in("linger.ms", "10")];
        Some(match name {
            "keys" => (keys, defaults),
            "bulk" => (bulk, DriverSettings { producer: large_batches, ..defaults }),
            "fan-out" => (Self { groups: 5, ..keys }, defaults),
            "many-producers" => (Self { producers: 50, ..keys }, defaults),
            "durable" => (keys, DriverSettings { topic: vec![Setting::built_in("flush.messages", "1")], ..defaults }),
            "backlog" => (Self { backlog_bytes: 4 << 30, ..bulk }, defaults),
            _ => return None,
        })
    }

    #[must_use]
    pub fn producer_count(&self) -> usize {
        self.topics.saturating_mul(self.producers)
    }

    #[must_use]
    pub fn consumer_count(&self) -> usize {
        self.topics.saturating_mul(self.groups).saturating_mul(self.consumers)
    }

    #[must_use]
    pub fn client_count(&self) -> usize {
        self.producer_count().saturating_add(self.consumer_count())
    }
}

/// The topics and groups of one trial. Their names have a random part, so nobody else uses them.
#[derive(Clone, Debug)]
pub struct Names {
    pub topics: Vec<String>,
    /// The groups of the first topic, then those of the second, and so on.
    pub groups: Vec<String>,
}

impl Names {
    #[must_use]
    pub fn new(prefix: &str, workload: &Workload) -> Self {
        let random = corelane_blocking_client::secure::random_bits() as u64;
        let topics: Vec<String> = (0..workload.topics).map(|topic| format!("{prefix}-{random:016x}-{topic}")).collect();
        let groups = topics.iter().flat_map(|topic| (0..workload.groups).map(move |group| format!("{topic}-{group}")));
        Self { groups: groups.collect(), topics }
    }
}
