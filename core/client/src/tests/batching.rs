//! When batches leave and which share a request. Workloads rely on this being as in Kafka's Java client.

use super::fake_broker::{FakeBroker, Fault, TOPIC};
use super::world::{Random, World, options};
use crate::*;
use corelane_core::base::Timestamp;
use corelane_core::protocol::ApiKey;

/// A value that fills a batch of [`options`].
const FILLING: &[u8] = &[0; 300];

fn connected(partitions: usize) -> World {
    let mut world = World::new(FakeBroker::new(partitions));
    world.connect();
    world
}

fn ends(world: &World) -> Vec<i64> {
    world.broker.partitions.iter().map(|partition| partition.end).collect()
}

fn requests(world: &World) -> usize {
    world.broker.seen.iter().filter(|(api, _)| *api == ApiKey::Produce).count()
}

#[test]
fn lingering_batches_go_along_with_one_that_is_due() {
    let mut world = connected(3);
    let mut producer = Producer::new(ProducerOptions { linger_ms: 50, ..options() });
    let start = world.now;
    for (partition, after_ms) in [(1, 0), (0, 20), (2, 49)] {
        world.now = start.plus_ms(after_ms);
        world.append(&mut producer, Some(partition), b"a").unwrap();
        while world.drive(&mut producer) {}
    }
    assert_eq!(requests(&world), 0);
    world.settle(&mut producer);
    assert_eq!((ends(&world), requests(&world), world.now), (vec![1, 1, 1], 1, start.plus_ms(50)));
}

#[test]
fn a_full_batch_does_not_linger() {
    let mut world = connected(1);
    let mut producer = Producer::new(ProducerOptions { linger_ms: 50, ..options() });
    world.append(&mut producer, Some(0), FILLING).unwrap();
    while world.drive(&mut producer) {}
    assert_eq!(ends(&world), [1]);
}

#[test]
fn no_partition_starves_when_requests_are_full() {
    let mut world = connected(6);
    let mut producer = Producer::new(ProducerOptions { request_bytes_max: 1_400, in_flight_max: 1, ..options() });
    // Each round adds six batches, and one request takes three.
    for _ in 0..30 {
        world.now = world.now.plus_ms(1);
        for partition in 0..6 {
            world.append(&mut producer, Some(partition), FILLING).unwrap();
        }
        world.drive(&mut producer);
    }
    let ends = ends(&world);
    assert_eq!(usize::try_from(ends.iter().sum::<i64>()), Ok(3 * requests(&world)));
    assert!(ends.iter().all(|end| (14..=15).contains(end)), "{ends:?}");
}

#[test]
fn a_slow_producer_without_keys_reaches_all_partitions() {
    let mut world = connected(4);
    let mut producer = Producer::new(options());
    let mut random = Random(1);
    let record = RecordToSend { timestamp: Timestamp(5), key: None, value: Some(b"value"), headers: &[] };
    let mut partitions = Vec::new();
    for _ in 0..500 {
        let bits = u32::try_from(random.below(1 << 31)).unwrap();
        producer.append(world.now, &world.client, TOPIC, None, &record, bits).unwrap();
        partitions.extend(world.settle(&mut producer).iter().map(|delivery| delivery.partition));
    }
    assert!(ends(&world).iter().all(|end| *end > 0), "{:?}", ends(&world));
    partitions.dedup();
    assert!(partitions.len() < 150, "a partition gets a batch's worth of records in a row");
}

#[test]
fn a_batch_does_not_linger_once_records_go_to_another_partition() {
    let mut world = connected(2);
    let mut producer = Producer::new(ProducerOptions { linger_ms: 50, batch_bytes_max: 500, ..options() });
    let record = RecordToSend { timestamp: Timestamp(5), key: None, value: Some(FILLING), headers: &[] };
    for (random, expected) in [(0, [0, 0]), (1, [1, 1])] {
        producer.append(world.now, &world.client, TOPIC, None, &record, random).unwrap();
        while world.drive(&mut producer) {}
        assert_eq!(ends(&world), expected);
    }
}

#[test]
fn a_full_buffer_ends_the_linger_time() {
    let mut world = connected(1);
    let mut producer = Producer::new(ProducerOptions { linger_ms: 50, buffer_bytes_max: 50, ..options() });
    world.append(&mut producer, Some(0), b"a").unwrap();
    assert_eq!(world.append(&mut producer, Some(0), b"b"), Err(AppendError::BufferFull));
    while world.drive(&mut producer) {}
    assert_eq!(ends(&world), [1]);
}

#[test]
fn the_first_batch_of_a_partition_goes_alone() {
    let mut world = connected(1);
    world.broker.faults.push((ApiKey::Produce, Fault::Refuse(ErrorCode::NOT_LEADER_OR_FOLLOWER)));
    let mut producer = Producer::new(options());
    for _ in 0..4 {
        world.append(&mut producer, Some(0), FILLING).unwrap();
    }
    while requests(&world) == 0 {
        world.drive(&mut producer);
    }
    assert_eq!(requests(&world), 1);
    let deliveries = world.settle(&mut producer);
    assert!(deliveries.iter().all(|delivery| delivery.result.is_ok()), "{deliveries:?}");
    for _ in 0..4 {
        world.append(&mut producer, Some(0), FILLING).unwrap();
    }
    world.drive(&mut producer);
    assert_eq!(ends(&world), [8], "later batches do not wait for each other");
}
