//! Readers at the end of a log get the bytes of its files, whatever happens to those.
//!
//! The simulation compares the tail cache with the file whenever a read is planned. Each scenario shows by the number
//! of these audits that the cache was in use before and after its event. It also replaces cached bytes by a write that
//! is not cached, because a newer write in the cache would hide the stale one.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::base::{Timestamp, Uuid};
use corelane_core::limits::{SEND_FILE_BYTES_MIN, TAIL_WRITE_BYTES_MAX};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    CreateTopicsRequest, DeleteTopicsRequest, FetchRequest, ProduceRequest, create_topics_request, produce_request,
};
use corelane_core::record::{BatchBuilder, BatchOptions, Batches};
use corelane_simulation::case::settings;
use corelane_simulation::client::Link;
use corelane_simulation::cluster::Script;
use corelane_simulation::cluster::faults::Fault;
use corelane_simulation::disk::Faults;
use corelane_simulation::machine::{Machine, Simulation};
use corelane_simulation::network::Network;
use corelane_simulation::promises::Partition;
use corelane_simulation::signal::Signal;
use corelane_simulation::{broker, reading};

use crate::chosen::seeds;
use crate::scenarios::withstands_with_sessions;

const ORDERS: Partition = ("orders", 0);
const FOLDER: &str = "/data/corelane/orders-0";
const FETCH_VERSION: i16 = 12;
const WAIT_MS: i32 = 5_000;
/// Time for a log to be opened again, or to be cleaned.
const REST_MS: u64 = 10_000;
const LIMIT_MS: u64 = 600_000;
const UNCACHED_BYTES: usize = TAIL_WRITE_BYTES_MAX + 1;

/// A consumer of one replica.
struct Reader {
    link: Link,
    machine: Machine,
    offset: i64,
}

impl Reader {
    /// Fetches once, so that the log caches its next writes.
    async fn at(offset: i64, mut link: Link, machine: &Machine) -> Self {
        link.call(FETCH_VERSION, &reading::request(ORDERS, offset, 0)).await.unwrap();
        Self { link, machine: machine.clone(), offset }
    }

    async fn begin_poll(&mut self) {
        if self.link.in_flight() == 0 {
            self.link.send(FETCH_VERSION, &reading::request(ORDERS, self.offset, WAIT_MS)).await.unwrap();
        }
    }

    /// Reads up to the offset `end`, and compares the batches with the end of the files. Returns their number.
    async fn read_to(&mut self, end: i64) -> usize {
        let mut batches = Vec::new();
        while self.offset < end {
            self.begin_poll().await;
            let response = self.link.answer::<FetchRequest>().await.unwrap();
            for batch in Batches::new(response.responses[0].partitions[0].records.clone().unwrap_or_default()) {
                let batch = batch.unwrap();
                self.offset = batch.header().last_offset().0 + 1;
                batches.push(batch.bytes().clone());
            }
        }
        let logs = self.machine.names(FOLDER).into_iter().filter(|name| name.ends_with(".log"));
        let files: Vec<Bytes> = logs.map(|name| self.machine.file(format!("{FOLDER}/{name}")).unwrap()).collect();
        assert_eq!(self.offset, end);
        assert!(files.concat().ends_with(&batches.concat()), "the batches below {end} differ from the files");
        batches.len()
    }

    /// Waits at the end for the one record that `write` appends. It must come from the cache.
    async fn follow(&mut self, write: impl Future<Output = ErrorCode>) {
        let audits = self.machine.cache_audits();
        self.begin_poll().await;
        assert_eq!(write.await, ErrorCode::NONE);
        self.read_to(self.offset + 1).await;
        assert!(self.machine.cache_audits() > audits, "offset {} was not cached", self.offset - 1);
    }
}

/// A single broker.
struct Node {
    machine: Machine,
    network: Network,
    address: SocketAddr,
}

impl Node {
    async fn connect(&self) -> Link {
        Link::connect(&self.network, self.address).await
    }

    async fn reader(&self, offset: i64) -> Reader {
        Reader::at(offset, self.connect().await, &self.machine).await
    }

    async fn rest(&self) {
        self.network.executor().sleep_ms(REST_MS).await;
    }

    async fn create(&self, configs: &[(&'static str, &'static str)]) {
        let config = |&(name, value): &(&'static str, &'static str)| create_topics_request::CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
        };
        let topic = create_topics_request::CreatableTopic {
            name: ORDERS.0.into(),
            num_partitions: 1,
            replication_factor: 1,
            configs: configs.iter().map(config).collect(),
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, validate_only: false };
        assert!(self.connect().await.call(7, &request).await.unwrap().topics[0].error_code.is_none());
    }

    /// Appends one record whose value is `len` times `byte`. All records have the same key.
    async fn produce(&self, byte: u8, len: usize) -> ErrorCode {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(Timestamp(1_750_000_000_000), Some(b"key"), Some(&vec![byte; len]), &[]);
        let records = Some(batch.build().unwrap().bytes().clone());
        let partition_data = vec![produce_request::PartitionProduceData { index: ORDERS.1, records }];
        let topic = produce_request::TopicProduceData { name: ORDERS.0.into(), partition_data, topic_id: Uuid::ZERO };
        let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 10_000, topic_data: vec![topic] };
        self.connect().await.call(9, &request).await.unwrap().responses[0].partition_responses[0].error_code
    }

    async fn fail_write(&self, len: usize) {
        self.machine.set_faults(Faults { write_errors_per_mille: 1_000, ..Faults::default() });
        assert_eq!(self.produce(u8::MAX, len).await, ErrorCode::KAFKA_STORAGE_ERROR);
        self.machine.set_faults(Faults::default());
        self.rest().await;
    }
}

fn on_node(scenario: impl AsyncFnOnce(Node) + Copy + 'static) {
    for seed in seeds(3).take(12) {
        let simulation = Simulation::new(seed);
        let machine = simulation.machine("node");
        machine.make_directory("/data");
        let address = SocketAddr::from(([127, 0, 0, 1], 9092));
        let cleaner = [("log.cleaner.backoff.ms", "500"), ("log.cleaner.dedupe.buffer.size", "1048576")];
        let settings = Arc::new(settings(&machine, address, &cleaner));
        let _process = machine.start_node(1 + (seed % 3) as u16, move |sys| {
            let run = broker::run(sys, Arc::clone(&settings), Signal::default(), Signal::default());
            async move { panic!("nobody stops it: {:?}", run.await) }
        });
        let node = Node { machine, network: simulation.network.clone(), address };
        let course = async move { scenario(node).await };
        simulation.run(LIMIT_MS, course).unwrap_or_else(|stuck| panic!("seed {seed}: {stuck:?}"));
    }
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_consumer_of_a_deposed_leader_gets_no_truncated_record() {
    for replacement_bytes in [100, UNCACHED_BYTES] {
        withstands_with_sessions(&[], async move |cluster: Script| {
            cluster.create(ORDERS.0, &[&[0, 1, 2]], &[]).await;
            cluster.settle().await;
            let mut reader = Reader::at(0, cluster.connect(0), cluster.machine(0)).await;
            reader.follow(cluster.produce(ORDERS, -1, 100)).await;
            reader.begin_poll().await;

            cluster.strike(Fault::CutFromBrokers { broker: 0, ms: 20_000 });
            for _ in 0..2 {
                assert_eq!(cluster.produce(ORDERS, 1, UNCACHED_BYTES * 2 / 3).await, ErrorCode::NONE);
            }
            assert_eq!(cluster.stored(0, ORDERS).len(), 3);
            cluster.elect(ORDERS, 1).await;
            cluster.heal();
            cluster.until("the old leader truncates", || cluster.stored(0, ORDERS).len() == 1).await;

            cluster.fill(ORDERS, 1, replacement_bytes).await;
            reader.read_to(2).await;
            reader.follow(cluster.produce(ORDERS, -1, 100)).await;
            assert_eq!(Reader::at(0, cluster.connect(0), cluster.machine(0)).await.read_to(3).await, 3);
        });
    }
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_failed_write_reaches_no_reader() {
    on_node(async |node: Node| {
        node.create(&[]).await;
        let mut reader = node.reader(0).await;
        reader.follow(node.produce(1, 100)).await;
        reader.begin_poll().await;
        node.fail_write(100).await;
        reader.follow(node.produce(2, 100)).await;
        reader.link.reset();
        node.rest().await;

        // Without a reader, the log caches only two more writes of this size.
        let len = SEND_FILE_BYTES_MIN as usize * 2 / 5;
        assert_eq!(node.produce(3, len).await, ErrorCode::NONE);
        node.fail_write(len).await;
        assert_eq!(node.produce(4, len).await, ErrorCode::NONE);
        let audits = node.machine.cache_audits();
        let mut reader = node.reader(3).await;
        reader.read_to(4).await;
        assert_eq!(node.machine.cache_audits(), audits, "the last write was cached");
        reader.follow(node.produce(5, 100)).await;
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_compacted_segment_is_read_from_its_new_file() {
    for rolling_bytes in [20_000, UNCACHED_BYTES] {
        on_node(async move |node: Node| {
            node.create(&[("cleanup.policy", "compact"), ("internal.segment.bytes", "50000")]).await;
            let mut reader = node.reader(0).await;
            for byte in 0..10 {
                reader.follow(node.produce(byte, 4_000)).await;
            }
            assert_eq!(node.produce(10, rolling_bytes).await, ErrorCode::NONE);
            reader.read_to(11).await;
            node.rest().await;
            assert_eq!(node.reader(0).await.read_to(11).await, 2, "each segment keeps one record");
            reader.follow(node.produce(11, 100)).await;
        });
    }
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_new_topic_shows_no_record_of_a_deleted_one_with_its_name() {
    on_node(async |node: Node| {
        node.create(&[]).await;
        let mut reader = node.reader(0).await;
        // This one never advances, so its subscription keeps a plan for the deleted log.
        let mut repeater = node.reader(0).await;
        reader.follow(node.produce(0, 100)).await;
        for byte in 1..4 {
            reader.follow(node.produce(byte, 100)).await;
            repeater.read_to(2).await;
            repeater.offset = 0;
            reader.begin_poll().await;
            let request =
                DeleteTopicsRequest { topic_names: vec![ORDERS.0.into()], timeout_ms: 10_000, ..Default::default() };
            assert!(node.connect().await.call(5, &request).await.unwrap().responses[0].error_code.is_none());
            reader.link.answer::<FetchRequest>().await.unwrap();
            node.create(&[]).await;
            assert_eq!(node.produce(byte, 100).await, ErrorCode::NONE);
            reader.offset = 0;
            reader.read_to(1).await;
        }
    });
}
