//! The client of a scenario. It notes the records that the node has promised, and compares them with those it serves.

use std::collections::{BTreeMap, BTreeSet};

use corelane_core::base::Timestamp;
use corelane_core::protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use corelane_core::protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use corelane_core::protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use corelane_core::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use corelane_core::protocol::messages::{
    CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest, IncrementalAlterConfigsRequest, ProduceRequest,
};
use corelane_core::protocol::{ErrorCode, Request};
use corelane_core::record::{BatchBuilder, BatchOptions, Batches};
use corelane_simulation::client::Link;
use corelane_simulation::promises::Partition;
use corelane_simulation::reading;

use super::node::Node;
use super::{SMALL_BYTES, STRICT, Setting};

const TIMEOUT_MS: i32 = 60_000;
const TOPIC_RESOURCE: i8 = 2;
/// A log is back in the journal after fewer small writes than this.
const WRITES_MAX: usize = 200;

/// The records of one partition. Each has a number, with which its value begins.
#[derive(Default)]
pub(super) struct Expected {
    is_strict: bool,
    is_compacted: bool,
    /// Earlier records may be deleted.
    start: i64,
    /// Earlier records must stay deleted.
    deleted_below: i64,
    sent: BTreeSet<usize>,
    /// By offset, those that were acknowledged or fetched while the topic was strict, and perhaps plain ones.
    pub(super) promised: BTreeMap<i64, usize>,
}

/// A record that waits for its response.
pub(super) struct Sent {
    link: Link,
    partition: Partition,
    number: usize,
}

/// The even records supersede each other.
fn key_of(number: usize) -> usize {
    if number.is_multiple_of(2) { 0 } else { number }
}

impl Node {
    pub(super) async fn call<R: Request>(&self, version: i16, request: &R) -> R::Response {
        self.connect().await.call(version, request).await.expect("the node answers")
    }

    fn expect<T>(&self, partition: Partition, change: impl FnOnce(&mut Expected) -> T) -> T {
        change(self.expected.borrow_mut().get_mut(&partition).expect("its topic was created"))
    }

    /// Creates a topic that ends with this partition.
    pub(super) async fn create(&self, (name, last): Partition, configs: &[Setting]) {
        let config = |&(name, value): &Setting| CreatableTopicConfig { name: name.into(), value: Some(value.into()) };
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: last + 1,
            replication_factor: 1,
            configs: configs.iter().map(config).collect(),
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, validate_only: false };
        assert_eq!(self.call(7, &request).await.topics[0].error_code, ErrorCode::NONE);
        let (is_strict, is_compacted) = (configs.contains(&STRICT), configs.contains(&("cleanup.policy", "compact")));
        let empty = |index| ((name, index), Expected { is_strict, is_compacted, ..Expected::default() });
        self.expected.borrow_mut().extend((0..=last).map(empty));
    }

    /// Creates a strict topic, and [journals](Self::journal) some records in each partition.
    pub(super) async fn create_journaled(&self, (name, last): Partition, configs: &[Setting]) {
        self.create((name, last), &[configs, &[STRICT]].concat()).await;
        for index in 0..=last {
            self.journal((name, index), 3).await;
        }
    }

    pub(super) async fn delete(&self, topic: &'static str) {
        self.expected.borrow_mut().retain(|partition, _| partition.0 != topic);
        let request =
            DeleteTopicsRequest { topic_names: vec![topic.into()], timeout_ms: TIMEOUT_MS, ..Default::default() };
        assert_eq!(self.call(5, &request).await.responses[0].error_code, ErrorCode::NONE);
    }

    pub(super) async fn delete_all_but_the_last_record(&self, partition: Partition) {
        let offset = self.expect(partition, |expected| {
            expected.start = *expected.promised.keys().next_back().expect("it has a record");
            expected.start
        });
        let partitions = vec![DeleteRecordsPartition { partition_index: partition.1, offset }];
        let topics = vec![DeleteRecordsTopic { name: partition.0.into(), partitions }];
        let response = self.call(2, &DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS }).await;
        assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::NONE);
        self.expect(partition, |expected| expected.deleted_below = offset);
    }

    pub(super) async fn set_strict(&self, partition: Partition, is_strict: bool) {
        self.expect(partition, |expected| expected.is_strict = false);
        let value = Some(if is_strict { STRICT.1 } else { "1000000" }.into());
        let configs = vec![AlterableConfig { name: STRICT.0.into(), config_operation: 0, value }];
        let resource =
            AlterConfigsResource { resource_type: TOPIC_RESOURCE, resource_name: partition.0.into(), configs };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        assert_eq!(self.call(1, &request).await.responses[0].error_code, ErrorCode::NONE);
        self.expect(partition, |expected| expected.is_strict = is_strict);
    }

    /// Sends one record on a connection of its own.
    pub(super) async fn send(&self, partition: Partition, bytes: usize) -> Sent {
        let number = self.records_sent.replace(self.records_sent.get() + 1);
        self.expect(partition, |expected| expected.sent.insert(number));
        let value = number.to_be_bytes().repeat(bytes / size_of::<usize>());
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(Timestamp(1_750_000_000_000), Some(&key_of(number).to_be_bytes()), Some(&value), &[]);
        let records = Some(batch.build().unwrap().bytes().clone());
        let partition_data = vec![PartitionProduceData { index: partition.1, records }];
        let topic_data = vec![TopicProduceData { name: partition.0.into(), partition_data, ..Default::default() }];
        let request = ProduceRequest { transactional_id: None, acks: 1, timeout_ms: TIMEOUT_MS, topic_data };
        let mut link = self.connect().await;
        link.send(9, &request).await.expect("the node runs");
        Sent { link, partition, number }
    }

    pub(super) async fn answer(&self, Sent { mut link, partition, number }: Sent) -> ErrorCode {
        let response = link.answer::<ProduceRequest>().await.expect("the node answers");
        let part = &response.responses[0].partition_responses[0];
        self.expect(partition, |expected| {
            if part.error_code.is_none() && (expected.is_strict || self.promises_plain_records.get()) {
                assert_eq!(expected.promised.insert(part.base_offset.0, number), None, "an offset is used twice");
            }
        });
        part.error_code
    }

    pub(super) async fn try_produce(&self, partition: Partition, bytes: usize) -> ErrorCode {
        self.answer(self.send(partition, bytes).await).await
    }

    pub(super) async fn produce(&self, partition: Partition, records: usize, bytes: usize) {
        for _ in 0..records {
            assert_eq!(self.try_produce(partition, bytes).await, ErrorCode::NONE);
        }
    }

    /// Produces a record to each partition at once.
    pub(super) async fn produce_together(&self, partitions: &[Partition], bytes: usize) {
        let mut all = Vec::new();
        for partition in partitions {
            all.push(self.send(*partition, bytes).await);
        }
        for sent in all {
            assert_eq!(self.answer(sent).await, ErrorCode::NONE);
        }
    }

    /// Produces until so many records were acknowledged after a write to a journal, and before a sync of their segment.
    pub(super) async fn journal(&self, partition: Partition, mut records: usize) {
        for _ in 0..WRITES_MAX {
            let frames = self.machine.journal_use().frames;
            self.produce(partition, 1, SMALL_BYTES).await;
            records -= usize::from(self.machine.journal_use().frames > frames && !self.is_synced(partition));
            if records == 0 {
                return;
            }
        }
        panic!("{partition:?} does not use the journal");
    }

    /// Reads all partitions. Their records count as promised from now on.
    pub(super) async fn check(&self) {
        let partitions = Vec::from_iter(self.expected.borrow().keys().copied());
        for partition in partitions {
            let served = self.read(partition).await;
            self.expect(partition, |expected| expected.compare(partition, served));
        }
    }

    async fn read(&self, partition: Partition) -> BTreeMap<i64, usize> {
        let (mut next, may_skip) = self.expect(partition, |expected| (expected.start, expected.is_compacted));
        let mut served = BTreeMap::new();
        loop {
            let response = self.call(12, &reading::request(partition, next, 0)).await;
            let part = &response.responses[0].partitions[0];
            assert_eq!(part.error_code, ErrorCode::NONE, "{partition:?} at {next}");
            let deleted_below = self.expect(partition, |expected| expected.deleted_below);
            assert!(part.log_start_offset.0 >= deleted_below, "{partition:?} has deleted records again");
            let before = next;
            for batch in Batches::new(part.records.clone().unwrap_or_default()).map_while(Result::ok) {
                let offset = batch.header().base_offset().0;
                assert!(batch.is_crc_valid(), "{partition:?} is damaged at {offset}");
                assert!(offset == next || may_skip && offset > next, "{partition:?} has {offset} instead of {next}");
                for record in batch.records(&batch.open(usize::MAX).unwrap()) {
                    served.insert(offset, usize::from_be_bytes(*record.unwrap().value.unwrap().first_chunk().unwrap()));
                }
                next = offset + 1;
            }
            if next >= part.high_watermark.0 {
                return served;
            }
            assert!(next > before, "{partition:?} has nothing at {next}");
        }
    }
}

impl Expected {
    fn compare(&mut self, partition: Partition, served: BTreeMap<i64, usize>) {
        let mut unseen = self.sent.clone();
        for (offset, number) in &served {
            assert!(unseen.remove(number), "{partition:?} has record {number} at {offset}, where it does not belong");
        }
        for (offset, number) in self.promised.range(self.start..) {
            let is_superseded = self.is_compacted && served.range(offset..).any(|it| key_of(*it.1) == key_of(*number));
            let is_right = served.get(offset).map_or(is_superseded, |found| found == number);
            assert!(is_right, "{partition:?} has lost record {number} at {offset}");
        }
        if self.is_strict {
            self.promised.extend(served);
        }
    }
}
