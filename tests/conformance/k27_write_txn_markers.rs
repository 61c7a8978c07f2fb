//! WriteTxnMarkers in each version.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{WriteTxnMarkersRequest, write_txn_markers_request};
use corelane_simulation::client::Link;

use crate::transactions::{PRODUCE_ADDING, aborted, producer, read_committed, write};
use crate::{create, text};

pub(crate) async fn write_txn_markers(version: i16, link: &mut Link) {
    let topic = create(link, format!("markers-{version}"), 1).await;
    let producer = producer(link, format!("markers-{version}")).await;
    assert_eq!(write(link, PRODUCE_ADDING, &producer, &topic, 0).await, ErrorCode::NONE);
    let mark = |epoch, coordinator_epoch, index| WriteTxnMarkersRequest {
        markers: vec![write_txn_markers_request::WritableTxnMarker {
            producer_id: producer.id,
            producer_epoch: epoch,
            transaction_result: false,
            topics: vec![write_txn_markers_request::WritableTxnMarkerTopic {
                name: text(&topic.name),
                partition_indexes: vec![index],
            }],
            coordinator_epoch,
            transaction_version: 0,
        }],
    };
    for (epoch, coordinator_epoch, index, code) in [
        (producer.epoch - 1, 5, 0, ErrorCode::INVALID_PRODUCER_EPOCH),
        (producer.epoch, 5, 1, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        (producer.epoch, 5, 0, ErrorCode::NONE),
        (producer.epoch, 4, 0, ErrorCode::TRANSACTION_COORDINATOR_FENCED),
    ] {
        let answer = link.call(version, &mark(epoch, coordinator_epoch, index)).await.expect("is answered");
        let marked = &answer.markers[0];
        assert_eq!(marked.producer_id, producer.id);
        let part = &marked.topics[0].partitions[0];
        assert_eq!((part.partition_index, part.error_code), (index, code), "{epoch} {coordinator_epoch}");
    }
    let part = read_committed(link, &topic).await;
    assert_eq!((part.high_watermark.0, aborted(&part)), (2, vec![(producer.id, 0)]));
}
