//! A share group with order by key on three nodes, while workers and brokers are killed. `ledger` has its promises.
//!
//! No broker is paused or cut off, and no worker outlasts its lock: the promise of order excludes both.

mod faults;
mod handovers;
mod ledger;
mod worker;

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use corelane_core::protocol::messages::ShareGroupHeartbeatRequest;
use corelane_core::record::{BatchBuilder, BatchOptions, Codec, Compression};

use self::ledger::Ledger;
pub use self::ledger::{Event, OUT_OF_ORDER, Tally};
use self::worker::Worker;
use super::cases::cluster_case;
use super::client::{Client, Environment};
use super::share::{TOPIC, await_no_lag, configure};
use crate::cluster::{ClusterCase, Report, Script, produce_request};
use crate::plans::engine_of;
use crate::random::Random;
use crate::sys::wall_at;

const GROUP: &str = "ordered";
const PARTITIONS: i32 = 3;
const WORKERS: usize = 8;
/// Keys of a partition beside the hot one.
const KEYS: u64 = 20;
const LOCK_MS: u64 = 1_000;
const BACKOFF_MS_MAX: u64 = 700;
const RETENTION_MS: u64 = 2_500;
const COMPACTION_LAG_MS: u64 = 500;
const RUN_MS_MAX: u64 = 280_000;
const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];
const CLEANING: [(&str, &str); 4] = [
    ("log.initial.task.delay.ms", "100"),
    ("log.retention.check.interval.ms", "300"),
    ("log.cleaner.backoff.ms", "1000"),
    ("log.cleaner.dedupe.buffer.size", "1048576"),
];

/// All inputs of a run.
#[derive(Clone, Copy, Debug)]
pub struct OrderedCase {
    pub seed: u64,
    pub is_ordered: bool,
    pub takeover_ms: u64,
    pub backoff_ms: u64,
    pub delay_ms: u64,
    pub delivery_count_max: i16,
    /// Only a topic without compaction can have null keys.
    pub has_compaction: bool,
    pub has_retention: bool,
    pub broker_kills: u64,
    /// Planned changes of leader, before those kills. Eight in a row have each kind.
    pub handovers: u64,
    /// Workers lose their connections in the middle of their jobs.
    pub loses_connections: bool,
    /// The first outage of state writes lasts until a leader gives one up.
    pub has_long_outage: bool,
}

impl OrderedCase {
    /// Four consecutive seeds have each property at least once.
    #[must_use]
    pub fn drawn(seed: u64) -> Self {
        let mut random = Random::new(seed, "plan of order");
        Self {
            seed,
            is_ordered: true,
            takeover_ms: LOCK_MS,
            backoff_ms: if seed % 5 < 3 { random.between(20, 300) } else { 0 },
            delay_ms: if seed % 3 == 2 { random.between(100, 1_000) } else { 0 },
            delivery_count_max: if (seed % 7).is_multiple_of(2) { 3 } else { 25 },
            has_compaction: seed % 4 >= 2,
            has_retention: seed % 2 == 1,
            broker_kills: 5,
            handovers: 0,
            loses_connections: true,
            has_long_outage: seed % 3 == 1,
        }
    }

    #[must_use]
    pub fn run(self) -> (Report, Tally) {
        let mut random = Random::new(self.seed, "cluster of order");
        let mut cluster =
            ClusterCase { shards: [2, 3][random.index(2)], is_combined: random.chance(700), ..cluster_case(self.seed) };
        cluster.settings.extend(CLEANING);
        cluster.settings.push(engine_of(random.bits()));
        let ledger = Rc::new(RefCell::new(Ledger::new(self)));
        let shared = Rc::clone(&ledger);
        let mut report = cluster.run_script(async move |script| {
            Rc::new(Run { case: self, script, ledger: shared, phase: Cell::new(Phase::Restless) }).conduct().await;
        });
        let mut ledger = ledger.borrow_mut();
        report.violations.append(&mut ledger.violations);
        (report, std::mem::take(&mut ledger.tally))
    }

    fn group_settings(&self) -> [(&'static str, String); 8] {
        [
            ("share.auto.offset.reset", "earliest".to_owned()),
            ("share.record.lock.duration.ms", LOCK_MS.to_string()),
            ("share.delivery.count.limit", self.delivery_count_max.to_string()),
            ("corelane.share.order", if self.is_ordered { "key" } else { "none" }.to_owned()),
            ("corelane.share.order.takeover.ms", self.takeover_ms.to_string()),
            ("corelane.share.retry.backoff.ms", self.backoff_ms.to_string()),
            ("corelane.share.retry.backoff.max.ms", BACKOFF_MS_MAX.to_string()),
            ("corelane.share.delivery.delay.ms", self.delay_ms.to_string()),
        ]
    }

    fn topic_settings(&self) -> [(&'static str, String); 6] {
        [
            ("min.insync.replicas", "2".to_owned()),
            ("segment.ms", if self.has_compaction || self.has_retention { "700" } else { "5000" }.to_owned()),
            ("cleanup.policy", if self.has_compaction { "compact,delete" } else { "delete" }.to_owned()),
            ("min.cleanable.dirty.ratio", "0.01".to_owned()),
            ("min.compaction.lag.ms", COMPACTION_LAG_MS.to_string()),
            ("retention.ms", if self.has_retention { RETENTION_MS.to_string() } else { "-1".to_owned() }),
        ]
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Restless,
    /// There are no more faults or new jobs.
    Calm,
    Over,
}

/// The state that the tasks of a run share.
struct Run {
    case: OrderedCase,
    script: Script,
    ledger: Rc<RefCell<Ledger>>,
    phase: Cell<Phase>,
}

impl Run {
    fn count(&self, event: Event) {
        self.ledger.borrow_mut().count(event);
    }

    async fn conduct(self: Rc<Self>) {
        let executor = self.script.executor();
        let environment = Environment {
            network: self.script.network().clone(),
            brokers: self.script.addresses(),
            seed: self.case.seed,
            calm_at: executor.now(),
            give_up_at: executor.now().plus_ms(RUN_MS_MAX),
        };
        let mut client = Client::new(environment, "administrator");
        configure(&mut client, &[GROUP], &self.case.group_settings()).await;
        client.create_topic_with(TOPIC, PARTITIONS, &self.case.topic_settings()).await;
        initialize_group(&mut client).await;
        self.script.settle().await;
        for number in 0..WORKERS {
            let name = format!("worker {number}");
            let worker = Worker::new(Rc::clone(&self), client.another(&name), number);
            executor.spawn_client(name, worker.keep_working());
        }
        executor.spawn_client("faults", Rc::clone(&self).strike());
        while self.phase.get() == Phase::Restless {
            self.produce(&mut client).await;
            client.pause(150).await;
        }
        // A new leader may report its lag before its high watermark has reached the last jobs.
        let is_in_sync = || (0..PARTITIONS).all(|index| self.script.in_sync((TOPIC, index)).len() == 3);
        self.script.until("all replicas are in sync", is_in_sync).await;
        await_no_lag(&mut client, GROUP, PARTITIONS).await;
        self.phase.set(Phase::Over);
        // Retention can take the lag to 0 while jobs still run.
        executor.sleep_ms(LOCK_MS).await;
        for index in 0..PARTITIONS {
            let replicas = [0, 1, 2].map(|broker| self.script.stored(broker, (TOPIC, index)));
            self.ledger.borrow_mut().check_missing(index, &replicas, executor.now());
        }
    }

    /// Sends one batch of new jobs, once.
    async fn produce(&self, client: &mut Client) -> Option<()> {
        let partition = draw_partition(&mut client.random);
        let leader = self.script.addresses()[self.script.leader((TOPIC, partition))?];
        let (random, now) = (&mut client.random, self.script.executor().now());
        let compression = Compression { codec: CODECS[random.index(CODECS.len())], level: None };
        let mut builder = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
        let mut values = Vec::new();
        for _ in 0..random.between(1, 6) {
            let key = match random.below(10) {
                0 if !self.case.has_compaction => None,
                1 | 2 => Some(0),
                _ => Some(random.between(1, KEYS)),
            };
            let value = self.ledger.borrow_mut().new_job(key, now);
            builder.append(
                wall_at(now),
                key.map(|key| key.to_string()).as_deref().map(str::as_bytes),
                Some(&value),
                &[],
            );
            values.push(value);
        }
        let request = produce_request((TOPIC, partition), builder.build().expect("is small").bytes().clone());
        let result = client.call(leader, 9, &request).await?.responses.pop()?.partition_responses.pop()?;
        for (offset, value) in (result.base_offset.0..).zip(values).filter(|_| result.error_code.is_none()) {
            self.ledger.borrow_mut().place((partition, offset), &value);
        }
        Some(())
    }
}

fn draw_partition(random: &mut Random) -> i32 {
    i32::try_from(random.below(PARTITIONS.unsigned_abs().into())).expect("partitions are few")
}

/// One member subscribes. Leaders do not know of assignments, so the workers need none, and compete for all partitions.
async fn initialize_group(client: &mut Client) {
    let mut request = ShareGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: "first".into(),
        member_epoch: 0,
        rack_id: None,
        subscribed_topic_names: Some(vec![TOPIC.into()]),
    };
    loop {
        let response = client.call_coordinator(GROUP, 1, &request).await;
        if let Some(response) = response.as_ref().filter(|it| it.error_code.is_none()) {
            request.member_epoch = response.member_epoch;
            let mut topics = response.assignment.iter().flat_map(|it| &it.topic_partitions);
            if topics.any(|topic| i32::try_from(topic.partitions.len()) == Ok(PARTITIONS)) {
                return;
            }
        }
        client.wait_for(&format!("an assignment: {response:?}")).await;
    }
}
