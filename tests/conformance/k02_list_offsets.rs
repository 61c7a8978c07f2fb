//! ListOffsets in each version.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{ListOffsetsRequest, list_offsets_request};
use corelane_simulation::client::Link;

use crate::{WALL_MS, append, create, text};

pub(crate) async fn list_offsets(version: i16, link: &mut Link) {
    let topic = create(link, format!("list-{version}"), 1).await;
    append(link, &topic, 0, "first").await;
    append(link, &topic, 0, "second").await;
    let epoch = if version >= 4 { 0 } else { -1 };
    let unsupported = (ErrorCode::UNSUPPORTED_VERSION, -1, -1, -1);
    let since = |first: i16, found| if version >= first { found } else { unsupported };
    // Two batches of the same three timestamps: the first record at or after a time is in the first one.
    for (timestamp, expected) in [
        (-1, (ErrorCode::NONE, -1, 6, epoch)),
        (-2, (ErrorCode::NONE, -1, 0, epoch)),
        (-3, since(7, (ErrorCode::NONE, WALL_MS + 2_000, 2, epoch))),
        (-4, since(8, (ErrorCode::NONE, -1, 0, epoch))),
        (-5, since(9, (ErrorCode::NONE, -1, -1, -1))),
        (-6, since(11, (ErrorCode::NONE, -1, -1, -1))),
        (-7, unsupported),
        (WALL_MS - 5, (ErrorCode::NONE, WALL_MS, 0, epoch)),
        (WALL_MS + 1, (ErrorCode::NONE, WALL_MS + 1_000, 1, epoch)),
        (WALL_MS + 2_001, (ErrorCode::NONE, -1, -1, -1)),
    ] {
        let request = list_offsets_request(&topic.name, &[0], timestamp);
        let answer = link.call(version, &request).await.expect("is answered");
        assert_eq!(*answer.topics[0].name, *topic.name);
        let part = &answer.topics[0].partitions[0];
        let found = (part.error_code, part.timestamp.0, part.offset.0, part.leader_epoch.0);
        assert_eq!(found, expected, "ListOffsets {version} for {timestamp}");
    }
    for (name, partitions, code) in [
        ("nowhere", vec![0], ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        (&*topic.name, vec![1], ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        (&*topic.name, vec![0, 0], ErrorCode::INVALID_REQUEST),
    ] {
        let answer = link.call(version, &list_offsets_request(name, &partitions, -1)).await.expect("is answered");
        assert_eq!(answer.topics[0].partitions[0].error_code, code, "{name} {partitions:?}");
    }
}

fn list_offsets_request(topic: &str, partitions: &[i32], timestamp: i64) -> ListOffsetsRequest {
    let partitions = partitions.iter().map(|index| list_offsets_request::ListOffsetsPartition {
        partition_index: *index,
        timestamp,
        ..Default::default()
    });
    ListOffsetsRequest {
        replica_id: -1,
        topics: vec![list_offsets_request::ListOffsetsTopic { name: text(topic), partitions: partitions.collect() }],
        ..Default::default()
    }
}

/// Version 0 returns the log end and the base offsets of the segments last modified before the timestamp.
pub(crate) async fn list_segments(link: &mut Link) {
    let topic = create(link, "list-0".into(), 1).await;
    let wanted = |timestamp, max_num_offsets| {
        let mut request = list_offsets_request(&topic.name, &[0], timestamp);
        request.topics[0].partitions[0].max_num_offsets = max_num_offsets;
        request
    };
    for (filled, timestamp, count_max, expected) in [
        (false, -1, 5, &[0][..]),
        (true, -1, 1, &[3]),
        (true, -1, 5, &[3, 0]),
        (true, -2, 5, &[0]),
        (true, i64::MAX, 5, &[3, 0]),
        (true, i64::MAX, 1, &[3]),
        (true, i64::MAX, 0, &[]),
        (true, 1_000, 5, &[]),
    ] {
        if filled && expected == [3] && timestamp == -1 {
            append(link, &topic, 0, "first").await;
        }
        let answer = link.call(0, &wanted(timestamp, count_max)).await.expect("is answered");
        let part = &answer.topics[0].partitions[0];
        let offsets: Vec<i64> = part.old_style_offsets.iter().map(|offset| offset.0).collect();
        assert_eq!((part.error_code, &offsets[..]), (ErrorCode::NONE, expected), "{timestamp}, at most {count_max}");
    }
    let answer = link.call(0, &wanted(-3, 1)).await.expect("is answered");
    assert_eq!(answer.topics[0].partitions[0].error_code, ErrorCode::UNSUPPORTED_VERSION);
    let answer = link.call(0, &list_offsets_request("nowhere", &[0], -1)).await.expect("is answered");
    assert_eq!(answer.topics[0].partitions[0].error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
}
