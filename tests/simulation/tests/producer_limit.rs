//! `corelane.broker.max.producers`: a full broker refuses new producers until others have been silent for 15 minutes.

use std::net::SocketAddr;
use std::sync::Arc;

use corelane_core::base::Timestamp;
use corelane_core::limits::{PRODUCER_RETRY_ROUNDS, PRODUCER_ROUND_MS};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::create_topics_request::CreatableTopic;
use corelane_core::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use corelane_core::protocol::messages::{CreateTopicsRequest, ProduceRequest};
use corelane_core::record::{BatchBuilder, BatchOptions};
use corelane_core::test_support::with_producer;
use corelane_simulation::broker;
use corelane_simulation::case::settings;
use corelane_simulation::client::Link;
use corelane_simulation::machine::Simulation;
use corelane_simulation::signal::Signal;

const TOPIC: &str = "topic";
const PRODUCERS: i64 = 1_000;
const RETRY_MS: u64 = PRODUCER_RETRY_ROUNDS as u64 * PRODUCER_ROUND_MS;

/// The answer to the first batch of a producer. Its timestamp is far older than `producer.id.expiration.ms`.
async fn produce(link: &mut Link, producer: i64) -> (ErrorCode, i64) {
    let mut batch = BatchBuilder::new(with_producer(BatchOptions::default(), producer, 0, 0));
    batch.append(Timestamp(1), None, Some(b"record"), &[]);
    let partition = PartitionProduceData { index: 0, records: Some(batch.build().expect("fits").bytes().clone()) };
    let topic = TopicProduceData { name: TOPIC.into(), partition_data: vec![partition], ..Default::default() };
    let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 10_000, topic_data: vec![topic] };
    let produced = link.call(9, &request).await.expect("the broker is there");
    let answer = &produced.responses[0].partition_responses[0];
    (answer.error_code, answer.base_offset.0)
}

#[test]
fn a_full_broker_has_room_again_only_when_its_producers_can_no_longer_retry() {
    let simulation = Simulation::new(0);
    let machine = simulation.machine("node");
    machine.make_directory("/data");
    let address = SocketAddr::from(([127, 0, 0, 1], 9092));
    let executor = simulation.executor.clone();
    let network = simulation.network.clone();
    let course = async move {
        let changed = [("corelane.broker.max.producers", "1000"), ("log.retention.ms", "-1")];
        let settings = Arc::new(settings(&machine, address, &changed));
        let _process = machine.start_node(1, move |sys| {
            let settings = Arc::clone(&settings);
            async move {
                let ended = broker::run(sys, settings, Signal::default(), Signal::default()).await;
                panic!("nobody stops it: {ended:?}");
            }
        });
        let mut link = Link::connect(&network, address).await;
        let topic =
            CreatableTopic { name: TOPIC.into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, validate_only: false };
        assert!(link.call(7, &request).await.expect("the broker is there").topics[0].error_code.is_none());

        let first_at = executor.now();
        for producer in 0..PRODUCERS {
            assert_eq!(produce(&mut link, producer).await, (ErrorCode::NONE, producer));
        }
        executor.sleep_ms(RETRY_MS - executor.now().since_ns(first_at) / 1_000_000).await;
        let mut link = Link::connect(&network, address).await;
        assert_eq!(produce(&mut link, PRODUCERS).await, (ErrorCode::NOT_ENOUGH_REPLICAS, -1));
        assert_eq!(produce(&mut link, 0).await, (ErrorCode::NONE, 0));

        executor.sleep_ms(2 * PRODUCER_ROUND_MS).await;
        assert_eq!(produce(&mut link, PRODUCERS).await, (ErrorCode::NONE, PRODUCERS));
    };
    simulation.run(2 * RETRY_MS, course).expect("it ends");
}
