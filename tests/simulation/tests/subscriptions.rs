//! A subscription is only a cache. A reader that keeps one gets the same responses as a reader that loses it before
//! each request.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use corelane_core::base::{Timestamp, Uuid};
use corelane_core::protocol::messages::{
    CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest, FetchRequest, FetchResponse, ProduceRequest,
    create_topics_request, delete_records_request, fetch_request, produce_request,
};
use corelane_core::record::{BatchBuilder, BatchOptions, Batches};
use corelane_simulation::broker;
use corelane_simulation::case::settings;
use corelane_simulation::client::Link;
use corelane_simulation::executor::Executor;
use corelane_simulation::machine::Simulation;
use corelane_simulation::plans::draw_shards;
use corelane_simulation::random::Random;
use corelane_simulation::signal::Signal;

use crate::chosen::seeds;

const TOPICS: [&str; 2] = ["plain", "strict"];
/// Readers also fetch the next partition, which does not exist.
const PARTITIONS: i32 = 5;
const STEPS: usize = 150;
const FETCH_VERSION: i16 = 12;
/// Longer than a run may take.
const FOR_EVER_MS: i32 = 10_000_000;
const LIMIT_MS: u64 = 600_000;

/// An index into `TOPICS`, and a partition.
type PartitionKey = (usize, i32);

/// Changes the logs.
struct Writer {
    link: Link,
    ends: BTreeMap<PartitionKey, i64>,
}

impl Writer {
    async fn create(&mut self, topic: usize) {
        let config = |name: &'static str, value: &'static str| create_topics_request::CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
        };
        let strict = (topic == 1).then(|| config("flush.messages", "1"));
        let creatable = create_topics_request::CreatableTopic {
            name: TOPICS[topic].into(),
            num_partitions: PARTITIONS,
            replication_factor: 1,
            configs: strict.into_iter().chain([config("internal.segment.bytes", "1024")]).collect(),
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![creatable], timeout_ms: 10_000, validate_only: false };
        assert!(self.link.call(7, &request).await.unwrap().topics[0].error_code.is_none());
        self.ends.extend((0..PARTITIONS).map(|index| ((topic, index), 0)));
    }

    async fn produce(&mut self, key: PartitionKey, bytes: usize) {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(Timestamp(1_750_000_000_000), None, Some(&vec![7; bytes]), &[]);
        let records = Some(batch.build().unwrap().bytes().clone());
        let partition_data = vec![produce_request::PartitionProduceData { index: key.1, records }];
        let topic =
            produce_request::TopicProduceData { name: TOPICS[key.0].into(), partition_data, topic_id: Uuid::ZERO };
        let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 10_000, topic_data: vec![topic] };
        let response = self.link.call(9, &request).await.unwrap();
        assert!(response.responses[0].partition_responses[0].error_code.is_none());
        *self.ends.get_mut(&key).unwrap() += 1;
    }

    async fn change(&mut self, random: &mut Random) {
        let key = (random.index(2), random.index(PARTITIONS as usize) as i32);
        let name = TOPICS[key.0].into();
        match random.below(40) {
            0 => {
                let request = DeleteTopicsRequest { topic_names: vec![name], timeout_ms: 10_000, ..Default::default() };
                self.link.call(5, &request).await.unwrap();
                self.create(key.0).await;
            }
            1..4 => {
                let offset = random.below(self.ends[&key].unsigned_abs() + 1) as i64;
                let partitions =
                    vec![delete_records_request::DeleteRecordsPartition { partition_index: key.1, offset }];
                let topics = vec![delete_records_request::DeleteRecordsTopic { name, partitions }];
                self.link.call(2, &DeleteRecordsRequest { topics, timeout_ms: 10_000 }).await.unwrap();
            }
            _ => self.produce(key, random.index(300)).await,
        }
    }
}

/// Two connections that send the same requests. The second varies the response limit, which no response reaches, and so
/// gets a new subscription each time.
struct Twins {
    links: [Link; 2],
    /// Their ids, and the next epoch; `None` without sessions.
    sessions: Option<([i32; 2], i32)>,
    requests: i32,
    /// Offset and limit, as they are wanted and as they were last sent.
    wanted: BTreeMap<PartitionKey, (i64, i32)>,
    sent: BTreeMap<PartitionKey, (i64, i32)>,
}

impl Twins {
    fn change(&mut self, random: &mut Random, ends: &BTreeMap<PartitionKey, i64>) {
        let key = (random.index(2), random.index(PARTITIONS as usize + 1) as i32);
        let end = ends.get(&key).copied().unwrap_or(0);
        match random.below(6) {
            0 if self.wanted.len() > 1 => drop(self.wanted.remove(&key)),
            1 => drop(self.wanted.insert(key, (random.below(end.unsigned_abs() + 2) as i64, 400))),
            _ => drop(self.wanted.entry(key).or_insert((end, 100_000))),
        }
    }

    async fn send(&mut self, max_wait_ms: i32, random: &mut Random) {
        let is_full = self.sessions.is_none_or(|(_, epoch)| epoch == 0);
        let mut named: Vec<_> =
            self.wanted.iter().filter(|(at, it)| is_full || self.sent.get(at) != Some(it)).collect();
        if is_full {
            let first = random.index(named.len());
            named.rotate_left(first);
            named.extend(named.first().copied().filter(|_| random.chance(100)));
        }
        let topic = |(key, (offset, limit)): (&PartitionKey, &(i64, i32))| fetch_request::FetchTopic {
            topic: TOPICS[key.0].into(),
            partitions: vec![fetch_request::FetchPartition {
                partition: key.1,
                fetch_offset: *offset,
                partition_max_bytes: *limit,
                ..Default::default()
            }],
            ..Default::default()
        };
        let forgotten = self.sent.keys().filter(|key| !is_full && !self.wanted.contains_key(key));
        let forget = |key: &PartitionKey| fetch_request::ForgottenTopic {
            topic: TOPICS[key.0].into(),
            partitions: vec![key.1],
            ..Default::default()
        };
        let (topics, forgotten_topics_data) = (named.into_iter().map(topic).collect(), forgotten.map(forget).collect());
        let mut request =
            FetchRequest { max_wait_ms, min_bytes: 1, topics, forgotten_topics_data, ..Default::default() };
        self.requests += 1;
        for (twin, link) in self.links.iter_mut().enumerate() {
            request.max_bytes = 10_000_000 + self.requests * twin as i32;
            (request.session_id, request.session_epoch) =
                self.sessions.map_or((0, -1), |(ids, epoch)| (ids[twin], epoch));
            link.send(FETCH_VERSION, &request).await.unwrap();
        }
        self.sent = self.wanted.clone();
    }

    /// Compares the responses, and usually advances past their records. True if they have neither records nor an error.
    async fn receive(&mut self, random: &mut Random, context: &str) -> bool {
        let mut responses: Vec<FetchResponse> = Vec::new();
        for link in &mut self.links {
            responses.push(link.answer::<FetchRequest>().await.unwrap());
        }
        assert!(responses.iter().all(|response| response.error_code.is_none()), "{context}");
        assert_eq!(responses[0].responses, responses[1].responses, "{context}");
        if let Some((ids, epoch)) = &mut self.sessions {
            (*ids, *epoch) = ([responses[0].session_id, responses[1].session_id], *epoch + 1);
        }
        let mut is_quiet = true;
        for topic in &responses[0].responses {
            for partition in &topic.partitions {
                let key = (TOPICS.iter().position(|name| topic.topic == *name).unwrap(), partition.partition_index.0);
                let last = Batches::new(partition.records.clone().unwrap_or_default()).map_while(Result::ok).last();
                is_quiet &= last.is_none() && partition.error_code.is_none();
                match (last, self.wanted.get_mut(&key)) {
                    (Some(last), Some(wanted)) if random.chance(900) => wanted.0 = last.header().last_offset().0 + 1,
                    _ if !partition.error_code.is_none() && random.chance(700) => drop(self.wanted.remove(&key)),
                    _ => {}
                }
            }
        }
        self.wanted.entry((0, 0)).or_insert((0, 100_000));
        is_quiet
    }
}

/// Returns the number of long polls that a record has ended.
async fn compare(mut writer: Writer, mut twins: Twins, executor: Executor, mut random: Random, seed: u64) -> usize {
    writer.create(0).await;
    writer.create(1).await;
    let mut long_polls = 0;
    for step in 0..STEPS {
        let context = format!("seed {seed}, step {step}");
        for _ in 0..[0, 0, 1, 1, 2, 9][random.index(6)] {
            writer.change(&mut random).await;
        }
        twins.change(&mut random, &writer.ends);
        twins.send(0, &mut random).await;
        let is_quiet = twins.receive(&mut random, &context).await;
        let at_end = twins.wanted.iter().filter(|(key, (offset, _))| writer.ends.get(key) == Some(offset));
        let at_end: Vec<PartitionKey> = at_end.map(|(key, _)| *key).collect();
        if is_quiet && twins.wanted == twins.sent && !at_end.is_empty() {
            twins.send(FOR_EVER_MS, &mut random).await;
            executor.sleep_ms(random.below(2)).await;
            writer.produce(at_end[random.index(at_end.len())], 10).await;
            assert!(!twins.receive(&mut random, &context).await, "{context}");
            long_polls += 1;
        }
    }
    long_polls
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_reader_gets_the_same_responses_with_and_without_its_subscription() {
    for seed in seeds(6) {
        let simulation = Simulation::new(seed);
        let machine = simulation.machine("node");
        machine.make_directory("/data");
        machine.stall_mail();
        let address = SocketAddr::from(([127, 0, 0, 1], 9092));
        let mut random = Random::new(seed, "readers");
        let settings = Arc::new(settings(&machine, address, &[]));
        let _process = machine.start_node(draw_shards(&mut random), move |sys| {
            let run = broker::run(sys, Arc::clone(&settings), Signal::default(), Signal::default());
            async move { panic!("nobody stops it: {:?}", run.await) }
        });
        let (executor, network) = (simulation.executor.clone(), simulation.network.clone());
        let course = async move {
            let writer = Writer { link: Link::connect(&network, address).await, ends: BTreeMap::new() };
            let links = [Link::connect(&network, address).await, Link::connect(&network, address).await];
            let (sessions, wanted) = (seed.is_multiple_of(2).then_some(([0; 2], 0)), [((0, 0), (0, 100_000))].into());
            let twins = Twins { links, sessions, requests: 0, wanted, sent: BTreeMap::new() };
            compare(writer, twins, executor, random, seed).await
        };
        let long_polls = simulation.run(LIMIT_MS, course).unwrap_or_else(|stuck| panic!("seed {seed}: {stuck:?}"));
        assert!(long_polls > 0, "seed {seed}");
    }
}
