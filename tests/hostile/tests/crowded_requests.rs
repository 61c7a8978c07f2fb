//! Requests of many tiny parts take far more memory than they have bytes. The broker charges that memory to its budget,
//! or refuses them (CVE-2026-111108).

use std::cell::Cell;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::limits::SERVED_BYTES_FREE;
use corelane_core::protocol::messages::metadata_request::MetadataRequestTopic;
use corelane_core::protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use corelane_core::protocol::messages::{MetadataRequest, OffsetCommitRequest};
use corelane_core::protocol::wire::Writer;
use corelane_core::protocol::{ApiKey, ErrorCode};
use corelane_hostile::allocation::Mark;
use corelane_hostile::everyday::{TOPIC, create};
use corelane_hostile::requests;
use corelane_hostile::world::{frame_of, with_broker};
use corelane_server::SERVED;

/// Bytes of each request.
const REQUEST_BYTES: usize = 60_000;
/// `socket.request.max.bytes`, which also bounds what one request may take beside its frame.
const REQUEST_BYTES_MAX: usize = 100 * 1024 * 1024;
/// The simulated network keeps what was sent, and so does the connection that receives it.
const COPIES: usize = 4;
/// Memory that any request and its response take.
const USUAL_BYTES: usize = 512 * 1024;

/// The peak memory of the broker and the network during one request.
fn cost(key: ApiKey, version: i16, body: Bytes) -> usize {
    let cost = Rc::new(Cell::new(0));
    let result = Rc::clone(&cost);
    with_broker(0, 1, move |clients| async move {
        create(&clients).await;
        let raw = clients.raw().await;
        let frame = frame_of(key as i16, version, 1, key.request_header_version(version), &body);
        let mark = Mark::here();
        raw.send(frame).await;
        let _ = clients.within_ms(5_000, raw.receive()).await;
        result.set(mark.peak_bytes());
    });
    cost.get()
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn tiny_parts_take_no_memory_beside_the_budget() {
    let mut faults = Vec::new();
    for (key, versions) in SERVED {
        let version = *versions.end();
        for list in 0.. {
            let Some(body) = requests::crowded(*key, version, list, REQUEST_BYTES) else { break };
            let served_bytes = requests::served_bytes(*key, version, &body);
            let is_refused = served_bytes + body.len() > REQUEST_BYTES_MAX;
            let granted_bytes = if is_refused { 0 } else { served_bytes.max(SERVED_BYTES_FREE) };
            let known_bytes = granted_bytes + COPIES * body.len();
            let peak_bytes = cost(*key, version, body);
            if peak_bytes > known_bytes + USUAL_BYTES {
                faults.push(format!(
                    "{} {version}, list {list}: {peak_bytes} bytes, where {known_bytes} are known",
                    key.name()
                ));
            }
        }
    }
    assert!(faults.is_empty(), "memory that the budget does not know of:\n{}", faults.join("\n"));
}

/// A request that is too large once decoded gets an error code if its API has one, and the connection stays open.
#[test]
#[ignore = "slow: tests/run --wide"]
fn a_request_that_does_not_fit_gets_an_error() {
    with_broker(0, 1, |clients| async move {
        // An empty group id, and empty members.
        let count = 2_600_000;
        let mut body = Writer::new();
        body.unsigned_varint(1);
        body.unsigned_varint(count + 1);
        let body = [&body.into_bytes()[..], &[1, 0, 0, 0].repeat(count as usize), &[0]].concat();
        let raw = clients.raw().await;
        let header_version = ApiKey::LeaveGroup.request_header_version(5);
        for number in 1..=2 {
            let mark = Mark::here();
            raw.send(frame_of(ApiKey::LeaveGroup as i16, 5, number, header_version, &body)).await;
            let mut answer = Vec::new();
            while answer.len() < 17 {
                answer.extend_from_slice(&raw.receive().await.expect("is answered"));
            }
            // Size, correlation id, tagged fields, throttle time, error code, members, tagged fields.
            assert_eq!(answer.get(4..8), Some(&number.to_be_bytes()[..]));
            assert_eq!(answer.get(13..15), Some(&ErrorCode::INVALID_REQUEST.0.to_be_bytes()[..]));
            let peak_bytes = mark.peak_bytes();
            assert!(peak_bytes <= COPIES * body.len() + USUAL_BYTES, "{peak_bytes} bytes of memory");
        }
    });
}

/// Requests of the size that large clusters send are served.
#[test]
fn large_requests_that_mean_something_are_served() {
    with_broker(0, 1, |clients| async move {
        create(&clients).await;
        let mut link = clients.honest().await;
        let topic =
            |number: i32| MetadataRequestTopic { name: Some(format!("topic-{number}").into()), ..Default::default() };
        let topics = Some((0..20_000).map(topic).collect());
        let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        assert_eq!(link.call(12, &request).await.expect("is answered").topics.len(), 20_000);

        let partition = |partition_index| OffsetCommitRequestPartition {
            partition_index,
            committed_metadata: Some("".into()),
            ..Default::default()
        };
        let topics = vec![OffsetCommitRequestTopic {
            name: TOPIC.into(),
            partitions: (0..10_000).map(partition).collect(),
            ..Default::default()
        }];
        let request = OffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() };
        assert_eq!(link.call(8, &request).await.expect("is answered").topics[0].partitions.len(), 10_000);
    });
}

/// CVE-2026-111115: fields that the broker does not know cost no memory, and there cannot be many.
#[test]
#[ignore = "slow: tests/run --wide"]
fn unknown_tagged_fields_cost_nothing() {
    with_broker(0, 1, |clients| async move {
        create(&clients).await;
        for (count, is_served) in [(10_000_u32, true), (10_001, false), (5_000_000, false)] {
            // Client id, then the tagged fields of the header: tags from 100 on, without a value.
            let mut frame = [&(ApiKey::ApiVersions as i16).to_be_bytes()[..], &[0, 3, 0, 0, 0, 1, 0xff, 0xff]].concat();
            let mut varint = count;
            while varint >= 0x80 {
                frame.push(varint.to_le_bytes()[0] | 0x80);
                varint >>= 7;
            }
            frame.push(varint.to_le_bytes()[0]);
            frame.extend([100, 0].repeat(count as usize));
            // Name and version of the client's software.
            frame.extend([2, b'a', 2, b'a', 0]);
            let size = u32::try_from(frame.len()).expect("is small").to_be_bytes();
            let (raw, bytes) = (clients.raw().await, frame.len());
            let mark = Mark::here();
            raw.send([&size[..], &frame].concat()).await;
            let answer = clients.within_ms(5_000, raw.receive()).await.expect("is answered or closed");
            assert_eq!(answer.is_some(), is_served, "{count} fields");
            let peak_bytes = mark.peak_bytes();
            assert!(peak_bytes <= COPIES * bytes + USUAL_BYTES, "{count} fields took {peak_bytes} bytes");
        }
    });
}

/// CVE-2026-83525: empty lists do not stop the broker.
#[test]
fn empty_lists_are_answered() {
    with_broker(0, 1, |clients| async move {
        create(&clients).await;
        for (key, version) in requests::parsed() {
            let Some(body) = requests::with_empty_lists(key, version) else { continue };
            let raw = clients.raw().await;
            raw.send(frame_of(key as i16, version, 1, key.request_header_version(version), &body)).await;
            let answer = clients.within_ms(10_000, raw.receive()).await;
            // With acks=0 nothing is answered.
            let is_answered = matches!(answer, Some(Some(_))) || key == ApiKey::Produce;
            assert!(is_answered, "{} {version} is not answered: {body:?}", key.name());
        }
        let alive = clients.honest().await.call(12, &MetadataRequest::default()).await;
        assert!(alive.is_ok(), "the broker serves others as before");
    });
}
