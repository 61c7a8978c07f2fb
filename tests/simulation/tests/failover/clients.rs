//! The answers with which the survivors lead clients to the new leaders.

use corelane_core::base::{NodeId, ProducerEpoch, ProducerId, Sequence};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    ApiVersionsRequest, EndTxnRequest, FindCoordinatorRequest, MetadataRequest, ProduceRequest,
};
use corelane_core::record::BatchOptions;
use corelane_simulation::client::Link;
use corelane_simulation::cluster::faults::Fault;
use corelane_simulation::cluster::transactions::{TRANSACTION_TOPIC, Transaction};
use corelane_simulation::disk::Crash;
use corelane_simulation::reading;

use super::{KEPT, MOVED, Role, Trial, for_each_role, node_id};

/// Time in which the end of a connection reaches all shards of another node.
const NOTICE_MS: u64 = 2;
/// An error code, and the leader that the answer hints at.
type Answer = (ErrorCode, NodeId);
const SERVED: Answer = (ErrorCode::NONE, NodeId(-1));
const REFRESH: Answer = (ErrorCode::NOT_LEADER_OR_FOLLOWER, NodeId(-1));

/// Crashes the victim, and waits until the survivors know its successor.
async fn lose_victim(trial: &Trial, crash: Crash) {
    trial.cluster.crash(trial.victim, crash);
    trial.cluster.until("a survivor leads", || trial.cluster.leader(MOVED) != Some(trial.victim)).await;
    trial.sleep_ms(50).await;
}

/// Whether a survivor's Metadata lists the victim for this client.
async fn lists_victim(trial: &Trial, software: &'static str) -> bool {
    let mut link = trial.cluster.connect(trial.survivors[0]);
    let request = ApiVersionsRequest { client_software_name: software.into(), client_software_version: "1".into() };
    link.call(3, &request).await.expect("the broker answers");
    let metadata = link.call(12, &MetadataRequest { topics: None, ..Default::default() }).await;
    metadata.expect("the broker answers").brokers.iter().any(|broker| broker.node_id == node_id(trial.victim))
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn answers_right_after_a_kill_name_the_new_leaders() {
    for_each_role(async |trial: &Trial| {
        let (cluster, victim) = (&trial.cluster, node_id(trial.victim));
        trial.create("__consumer_offsets", 1).await;
        // The failover must take longer than the way of the requests.
        (0..3).map(|it| cluster.machine(it)).chain([cluster.controller().machine()]).for_each(|it| it.delay_syncs(5));
        cluster.crash(trial.victim, Crash::Kill);
        trial.sleep_ms(NOTICE_MS).await;
        assert_eq!(cluster.leader(MOVED), Some(trial.victim));
        let mut link = cluster.connect(trial.survivors[1]);
        link.send(3, &FindCoordinatorRequest { key: "group".into(), ..Default::default() }).await.expect("it is open");
        let partitions = trial.metadata().await.topics.into_iter().flat_map(|topic| topic.partitions);
        let stale = partitions.filter(|it| it.leader_id == victim || !it.error_code.is_none()).count();
        trial.expect("partitions without a live leader", stale as u64, 0..=0);
        let found = link.answer::<FindCoordinatorRequest>().await.expect("the broker answers");
        assert_eq!(found.node_id, node_id(trial.survivors[0]), "the coordinator");
    });
}

/// A client sees the end of its connection before the survivor does.
#[test]
#[ignore = "slow: tests/run --wide"]
fn metadata_that_overtakes_the_close_names_the_new_leaders() {
    for_each_role(async |trial: &Trial| {
        trial.cluster.strike(Fault::Delay { brokers: (trial.victim, trial.survivors[0]), delay_ms: 20, ms: 1000 });
        trial.cluster.crash(trial.victim, Crash::Kill);
        let partitions = trial.metadata().await.topics.into_iter().flat_map(|topic| topic.partitions);
        let stale = partitions.filter(|it| it.leader_id == node_id(trial.victim)).count();
        trial.expect("partitions with the killed leader", stale as u64, 0..=0);
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn the_hold_ends_without_a_quorum() {
    for_each_role(async |trial: &Trial| {
        match trial.role {
            Role::Broker => trial.cluster.controller().restart(Some(Crash::Kill), 1000),
            _ => trial.cluster.crash(trial.survivors[1], Crash::Kill),
        }
        trial.cluster.crash(trial.victim, Crash::Kill);
        trial.sleep_ms(NOTICE_MS).await;
        for (what, range) in [("ms of the hold", 490..=505), ("ms of the next answer", 0..=5)] {
            let asked = trial.now();
            trial.metadata().await;
            trial.expect(what, trial.ms_since(asked), range);
        }
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn only_a_killed_broker_stays_listed_and_only_for_librdkafka() {
    for (crash, software, ms_min, ms_max) in [
        (Crash::Kill, "librdkafka", 2900, 3000),
        (Crash::Kill, "apache-kafka-java", 0, 5),
        (Crash::PowerLoss, "librdkafka", 0, 5),
    ] {
        for_each_role(async move |trial: &Trial| {
            lose_victim(trial, crash).await;
            let fenced = trial.now();
            while lists_victim(trial, software).await {
                trial.sleep_ms(25).await;
            }
            trial.expect(&format!("ms listed for {software} after {crash:?}"), trial.ms_since(fenced), ms_min..=ms_max);
        });
    }
}

/// Its clean stop can look like a kill, and tools would then try to reach it.
#[test]
#[ignore = "slow: tests/run --wide"]
fn a_broker_that_led_nothing_does_not_stay_listed() {
    for_each_role(async |trial: &Trial| {
        let cluster = &trial.cluster;
        cluster.elect(MOVED, trial.survivors[0]).await;
        cluster.crash(trial.victim, Crash::Kill);
        cluster.until("it is fenced", || !cluster.in_sync(MOVED).contains(&trial.victim)).await;
        cluster.settle().await;
        trial.expect("listed victims", lists_victim(trial, "librdkafka").await.into(), 0..=0);
    });
}

/// The old coordinator does not know the producer's new epoch. PRODUCER_FENCED would end the application.
#[test]
#[ignore = "slow: tests/run --wide"]
fn a_replaced_coordinator_sends_the_producer_away() {
    const CUT_MS: u64 = 4000;
    for_each_role(async |trial: &Trial| {
        let (cluster, broker, coordinator) = (&trial.cluster, trial.victim, (TRANSACTION_TOPIC, 0));
        let end = async |at, transaction: &Transaction| {
            let Transaction { name, producer_id, producer_epoch, .. } = *transaction;
            let request = EndTxnRequest { transactional_id: name.into(), producer_id, producer_epoch, committed: true };
            cluster.call(at, 4, &request).await.error_code
        };
        trial.create(TRANSACTION_TOPIC, 1).await;
        let old = cluster.begin("a", coordinator).await;
        cluster.strike(Fault::CutFromBrokers { broker, ms: CUT_MS });
        cluster.strike(Fault::CutFromController { broker, ms: CUT_MS });
        cluster.until("a survivor coordinates", || cluster.leader(coordinator) != Some(broker)).await;
        trial.sleep_ms(200).await;
        let new = cluster.begin("a", coordinator).await;
        assert_eq!(end(broker, &new).await, ErrorCode::NOT_COORDINATOR);
        assert_eq!(end(trial.survivors[0], &old).await, ErrorCode::PRODUCER_FENCED);
    });
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Consumer,
    Producer { acks: i16 },
    IdempotentProducer { id: i64, sequence: i32 },
}

fn idempotent_batch(id: i64, sequence: i32) -> BatchOptions {
    let (producer_id, producer_epoch, base_sequence) = (ProducerId(id), ProducerEpoch(0), Sequence(sequence));
    BatchOptions { producer_id, producer_epoch, base_sequence, ..BatchOptions::default() }
}

/// A connection to the leader of [`KEPT`].
struct Client {
    link: Link,
    kind: Kind,
    version: i16,
    /// The name and version that it sends before its first request.
    software: Option<(&'static str, &'static str)>,
}

impl Client {
    /// Its requests have a version with hints.
    fn connect(trial: &Trial, kind: Kind) -> Self {
        let version = if matches!(kind, Kind::Consumer) { 13 } else { 11 };
        Self {
            link: trial.cluster.connect(trial.survivors[0]),
            kind,
            version,
            software: Some(("librdkafka", "2.16.0")),
        }
    }

    fn named(self, name: &'static str, version: &'static str) -> Self {
        Self { software: Some((name, version)), ..self }
    }

    /// Sends one request.
    async fn call(&mut self, trial: &Trial) -> Answer {
        if let Some((name, version)) = self.software.take() {
            let request =
                ApiVersionsRequest { client_software_name: name.into(), client_software_version: version.into() };
            self.link.call(3, &request).await.expect("the broker answers");
        }
        let (acks, options) = match self.kind {
            Kind::Consumer => {
                let mut request = reading::request(KEPT, 0, 0);
                request.topics[0].topic_id = trial.metadata().await.topics[0].topic_id;
                let response = self.link.call(self.version, &request).await.expect("the broker answers");
                let part = &response.responses[0].partitions[0];
                return (part.error_code, part.current_leader.leader_id);
            }
            Kind::Producer { acks } => (acks, BatchOptions::default()),
            Kind::IdempotentProducer { id, sequence } => (-1, idempotent_batch(id, sequence)),
        };
        let stored = || trial.cluster.stored(trial.survivors[0], KEPT).len();
        let (before, request) = (stored(), trial.cluster.produce_request(KEPT, acks, options));
        let response = self.link.call(self.version, &request).await.expect("the broker answers");
        let part = &response.responses[0].partition_responses[0];
        assert_eq!(stored() - before, usize::from(part.error_code.is_none()), "records appended for {part:?}");
        if let Kind::IdempotentProducer { sequence, .. } = &mut self.kind {
            *sequence += i32::from(part.error_code.is_none());
        }
        (part.error_code, part.current_leader.leader_id)
    }

    /// Checks the next answer, and that the two after it are normal.
    async fn expect(mut self, trial: &Trial, first: Answer) {
        let answers = [self.call(trial).await, self.call(trial).await, self.call(trial).await];
        if answers != [first, SERVED, SERVED] {
            trial.cluster.violation(format!("{:?} gets {answers:?}, and must first get {first:?}", self.kind));
        }
    }
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn only_a_silent_loss_refreshes_old_connections_once() {
    for (crash, forced_refresh) in [(Crash::PowerLoss, REFRESH), (Crash::Kill, SERVED)] {
        for_each_role(async move |trial: &Trial| {
            let idempotent = |id, sequence| Kind::IdempotentProducer { id, sequence };
            let refreshed =
                [Kind::Consumer, Kind::Consumer, idempotent(1, 0), idempotent(2, 0)].map(|it| (it, forced_refresh));
            let plain = [1, -1].map(|acks| (Kind::Producer { acks }, SERVED));
            let mut clients = Vec::new();
            for (kind, first) in refreshed.into_iter().chain(plain) {
                let mut client = Client::connect(trial, kind);
                assert_eq!(client.call(trial).await, SERVED);
                clients.push((client, first));
            }
            // The partition does not know these producers, so it could not keep their batches in order.
            let unknown = [idempotent(3, 0), idempotent(4, 7)].map(|kind| Client::connect(trial, kind));
            lose_victim(trial, crash).await;
            for mut client in unknown {
                assert_eq!(client.call(trial).await, SERVED, "{:?}", client.kind);
            }
            clients.push((Client::connect(trial, Kind::Consumer), SERVED));
            for (client, first) in clients {
                client.expect(trial, first).await;
            }
        });
    }
}

/// These are the Java producer, old requests, and unknown software.
#[test]
#[ignore = "slow: tests/run --wide"]
fn clients_that_a_forced_refresh_would_harm_get_none() {
    for_each_role(async |trial: &Trial| {
        let producer = |id| Client::connect(trial, Kind::IdempotentProducer { id, sequence: 0 });
        let java = producer(1).named("apache-kafka-java", "4.3.1");
        let consumer = Client::connect(trial, Kind::Consumer);
        let mut clients = [
            java,
            Client { version: 7, ..producer(2) },
            Client { version: 12, ..consumer },
            producer(3).named("other", "1"),
            Client::connect(trial, Kind::Consumer).named("other", "1"),
        ];
        for client in &mut clients {
            assert_eq!(client.call(trial).await, SERVED);
        }
        lose_victim(trial, Crash::PowerLoss).await;
        for client in clients {
            client.expect(trial, SERVED).await;
        }
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn only_a_recent_franz_go_gets_a_hint_in_its_forced_refresh() {
    for_each_role(async |trial: &Trial| {
        let hinted = (ErrorCode::NOT_LEADER_OR_FOLLOWER, node_id(trial.survivors[0]));
        let mut clients = Vec::new();
        for (id, version, first) in [(1, "v1.22.2", hinted), (2, "v1.9.1", REFRESH), (3, "unknown", REFRESH)] {
            let client = Client::connect(trial, Kind::IdempotentProducer { id, sequence: 0 });
            let mut client = client.named("kgo", version);
            assert_eq!(client.call(trial).await, SERVED);
            clients.push((client, first));
        }
        lose_victim(trial, Crash::PowerLoss).await;
        for (client, first) in clients {
            client.expect(trial, first).await;
        }
    });
}

/// A producer takes the forced refresh to mean that its batch is not stored.
#[test]
#[ignore = "slow: tests/run --wide"]
fn a_duplicate_gets_no_forced_refresh() {
    for_each_role(async |trial: &Trial| {
        let mut client = Client::connect(trial, Kind::IdempotentProducer { id: 1, sequence: 0 });
        assert_eq!(client.call(trial).await, SERVED);
        let request = trial.cluster.produce_request(KEPT, -1, idempotent_batch(1, 1));
        let first = client.link.call(11, &request).await.expect("the broker answers");
        lose_victim(trial, Crash::PowerLoss).await;
        let second = client.link.call(11, &request).await.expect("the broker answers");
        for response in [first, second] {
            assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
        }
    });
}

/// OUT_OF_ORDER_SEQUENCE_NUMBER would make librdkafka renumber the batches that the lost leader has not answered.
#[test]
#[ignore = "slow: tests/run --wide"]
fn batches_behind_a_forced_refresh_get_a_retriable_error() {
    for_each_role(async |trial: &Trial| {
        let mut client = Client::connect(trial, Kind::IdempotentProducer { id: 1, sequence: 0 });
        assert_eq!(client.call(trial).await, SERVED);
        lose_victim(trial, Crash::PowerLoss).await;
        for expected in [REFRESH, SERVED] {
            for sequence in 1..=5 {
                let request = trial.cluster.produce_request(KEPT, -1, idempotent_batch(1, sequence));
                client.link.send(11, &request).await.expect("it is open");
            }
            for sequence in 1..=5 {
                let response = client.link.answer::<ProduceRequest>().await.expect("the broker answers");
                let part = &response.responses[0].partition_responses[0];
                assert_eq!((part.error_code, part.current_leader.leader_id), expected, "sequence {sequence}");
            }
        }
    });
}
