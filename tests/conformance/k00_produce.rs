//! Produce in each version.

use bytes::Bytes;
use corelane_core::base::{Offset, Timestamp, Uuid};
use corelane_core::protocol::ErrorCode;
use corelane_core::record::legacy::{Format, down_convert};
use corelane_simulation::client::Link;

use crate::{Topic, batch, create, fetch_one, produce_request, read_back};

/// The test batch in the record format of a Produce version.
fn sent(version: i16, value: &str) -> Bytes {
    let format = match version {
        0 | 1 => Format::V0,
        2 => Format::V1,
        _ => return batch(value),
    };
    down_convert(&batch(value), format, Offset(0), 0).expect("can be converted").messages.into()
}

/// A batch is appended in this version, and every version of Fetch reads it back.
pub(crate) async fn produce(version: i16, link: &mut Link) {
    let topic = create(link, format!("produce-{version}"), 1).await;
    let values = ["all", "leader"];
    for (number, (value, acks)) in values.into_iter().zip([-1, 1]).enumerate() {
        let request = produce_request(version, &topic, 0, sent(version, value), acks);
        let answer = link.call(version, &request).await.expect("is answered");
        let found = &answer.responses[0];
        assert_eq!((*found.name == *topic.name, found.topic_id == topic.id), (version < 13, version >= 13));
        let part = &found.partition_responses[0];
        let base_offset = i64::try_from(number).expect("is small") * 3;
        assert_eq!(
            (part.index, part.error_code, part.base_offset.0),
            (0, ErrorCode::NONE, base_offset),
            "Produce {version}"
        );
        assert_eq!(part.log_append_time_ms, Timestamp::NONE, "the topic keeps the producer's timestamps");
        assert_eq!(part.log_start_offset, Offset(if version >= 5 { 0 } else { -1 }));
        assert!(part.record_errors.is_empty() && part.error_message.is_none());
    }
    // With acks=0 there is no response, so the next response belongs to the next request.
    link_without_answer(link, version, &topic).await;
    for fetch_version in 0..=18 {
        for (offset, value) in [(0, "all"), (3, "leader"), (6, "nobody")] {
            let part = fetch_one(link, fetch_version, &topic, 0, offset).await;
            assert_eq!(part.error_code, ErrorCode::NONE);
            let values = vec![value.to_owned(); 3];
            assert_eq!(read_back(fetch_version, part.records), (offset, values), "Fetch {fetch_version}");
        }
    }

    // An unknown topic, and records that are not a batch.
    let nowhere = Topic { name: "nowhere".into(), id: Uuid([9; 16]) };
    let unknown = if version >= 13 { ErrorCode::UNKNOWN_TOPIC_ID } else { ErrorCode::UNKNOWN_TOPIC_OR_PARTITION };
    let mut damaged = sent(version, "damaged").to_vec();
    *damaged.last_mut().expect("has bytes") ^= 1;
    let damaged = Bytes::from(damaged);
    for (topic, index, records, acks, code) in [
        (&nowhere, 0, sent(version, "lost"), -1, unknown),
        (&topic, 1, sent(version, "lost"), -1, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        (&topic, 0, sent(version, "lost"), 2, ErrorCode::INVALID_REQUIRED_ACKS),
        (&topic, 0, damaged, -1, ErrorCode::CORRUPT_MESSAGE),
    ] {
        let request = produce_request(version, topic, index, records, acks);
        let answer = link.call(version, &request).await.expect("is answered");
        let part = &answer.responses[0].partition_responses[0];
        assert_eq!((part.error_code, part.base_offset.0), (code, -1), "Produce {version}");
    }
}

/// Produces with acks=0, which gets no response.
async fn link_without_answer(link: &mut Link, version: i16, topic: &Topic) {
    let request = produce_request(version, topic, 0, sent(version, "nobody"), 0);
    link.send_unanswered(version, &request).await.expect("is sent");
    assert_eq!(link.in_flight(), 0);
}
