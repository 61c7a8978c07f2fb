//! DeleteRecords in each version.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    DeleteRecordsRequest, ListOffsetsRequest, delete_records_request, list_offsets_request,
};
use corelane_simulation::client::Link;

use crate::{Topic, append, create, text};

async fn first_offset(link: &mut Link, topic: &Topic) -> i64 {
    let requested = list_offsets_request::ListOffsetsTopic {
        name: text(&topic.name),
        partitions: vec![list_offsets_request::ListOffsetsPartition { timestamp: -2, ..Default::default() }],
    };
    let request = ListOffsetsRequest { replica_id: -1, topics: vec![requested], ..Default::default() };
    link.call(7, &request).await.expect("is answered").topics[0].partitions[0].offset.0
}

pub(crate) async fn delete_records(version: i16, link: &mut Link) {
    let topic = create(link, format!("truncate-{version}"), 1).await;
    append(link, &topic, 0, "old").await;
    append(link, &topic, 0, "new").await;
    for (name, offset, low_watermark, code) in [
        (&*topic.name, 4, 4, ErrorCode::NONE),
        // Deleting records that are already gone is no error.
        (&*topic.name, 2, 4, ErrorCode::NONE),
        (&*topic.name, 7, -1, ErrorCode::OFFSET_OUT_OF_RANGE),
        (&*topic.name, -2, -1, ErrorCode::OFFSET_OUT_OF_RANGE),
        ("nowhere", 0, -1, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        (&*topic.name, -1, 6, ErrorCode::NONE),
    ] {
        let partitions = vec![delete_records_request::DeleteRecordsPartition { partition_index: 0, offset }];
        let topics = vec![delete_records_request::DeleteRecordsTopic { name: text(name), partitions }];
        let request = DeleteRecordsRequest { topics, timeout_ms: 1_000 };
        let answer = link.call(version, &request).await.expect("is answered");
        let found = &answer.topics[0].partitions[0];
        assert_eq!((found.error_code, found.low_watermark.0), (code, low_watermark), "{name} {offset}");
    }
    assert_eq!(first_offset(link, &topic).await, 6);
    assert_eq!(append(link, &topic, 0, "goes on").await, 6);
}
