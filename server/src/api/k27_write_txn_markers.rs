//! WriteTxnMarkers: ends transactions in single partitions. Coordinators on other brokers send it, and so do operators
//! for hanging transactions, which no coordinator knows any more (KIP-664).

use std::cell::Cell;

use corelane_coordinators::transaction::TransactionVersion;
use corelane_core::base::{ProducerEpoch, ProducerId};
use corelane_core::limits::{COORDINATOR_MARKER_WAIT_MS, MARKER_WAIT_MS_MAX};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::write_txn_markers_request::WritableTxnMarker;
use corelane_core::protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use corelane_core::protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use corelane_core::record::EndMarker;
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use super::by_owner::for_each_partition;
use crate::request::Request;
use crate::request::marker_requests::Watched;
use crate::request::wide::drop_in_turns;
use crate::services::Services;
use crate::shard::ShardSys;
use crate::shard::calls::{MarkerTimes, WriteMarkers};
use crate::storage::{MarkerItem, PartitionKey};
use crate::task_sync::collect_paced;

/// The prefix of a coordinator's client id, in both Apache Kafka and Corelane.
const BROKER_CLIENT_ID_PREFIX: &str = "broker-";
/// Earlier requests have nearly always posted their markers by the time that a later one has written its own.
const POSTED_CHECK_INTERVAL_MS: u64 = 1;

pub(super) fn is_of_coordinator(request: &Request) -> bool {
    request.client_id.as_deref().is_some_and(|id| id.starts_with(BROKER_CLIENT_ID_PREFIX))
}

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let shard = &services.shard;
    let access = services.security.access(request);
    let allowed = if access.has_cluster(Operation::ALTER) { Ok(()) } else { access.cluster(Operation::CLUSTER_ACTION) };
    // Order: the request takes its place before its first turn.
    let unposted = request.unposted.take().unwrap_or_default();
    let earlier = if allowed.is_ok() { shard.node().marker_requests.enter(&unposted) } else { Vec::new() };
    let own = unposted.watch();
    request.unposted.set(Some(unposted));
    let in_order = request.keep_order().await;
    shard.sys.pace_small_step().await;
    let body: WriteTxnMarkersRequest = request.decode_wide(&shard.sys).await?;
    let to_item = |key: Result<PartitionKey, ErrorCode>, marker: &WritableTxnMarker| {
        Ok(MarkerItem {
            partition: key?,
            producer: ProducerId(marker.producer_id),
            epoch: ProducerEpoch(marker.producer_epoch),
            marker: EndMarker { committed: marker.transaction_result, coordinator_epoch: marker.coordinator_epoch },
            raises_epoch: TransactionVersion::of_level(marker.transaction_version.into()).raises_epoch(),
        })
    };
    let named = body.markers.iter().flat_map(|marker| {
        let topics = marker.topics.iter();
        topics.map(move |topic| (&topic.name, topic.partition_indexes.iter().map(move |index| (*index, marker))))
    });
    // Replication may stall. A coordinator gets a short wait, because it retries and other markers share its request.
    // An operator's tool does not retry.
    let is_coordinator = is_of_coordinator(request);
    let wait_ms = if is_coordinator { COORDINATOR_MARKER_WAIT_MS } else { MARKER_WAIT_MS_MAX };
    let times = shard.settings.config.takes_members().then(|| MarkerTimes {
        deadline: shard.sys.now().plus_ms(wait_ms),
        of_coordinator: is_coordinator.then(|| request.peer.send_time()),
    });
    let in_order = Cell::new(Some(in_order));
    let call = |owner, items| {
        // All owners are called in this poll.
        in_order.set(None);
        // No call begins before all are built, so the first one keeps the place for the others.
        let unposted = request.unposted.take().or_else(|| own.unposted());
        shard.call(owner, WriteMarkers(items, times, unposted))
    };
    // The topics of all markers, one after the other.
    let mut written = for_each_partition(shard, request, |_| allowed, named, to_item, call).await.into_iter();
    // There may have been no owner to call.
    in_order.set(None);
    request.unposted.set(None);
    while !earlier.iter().all(Watched::is_posted) {
        shard.sys.sleep_until(shard.sys.now().plus_ms(POSTED_CHECK_INTERVAL_MS)).await;
    }
    let mut markers = Vec::with_capacity(body.markers.len());
    for marker in &body.markers {
        let topics = written.by_ref().take(marker.topics.len()).map(|(name, partitions)| {
            let partitions = partitions.into_iter().map(|(partition_index, result)| WritableTxnMarkerPartitionResult {
                partition_index,
                error_code: result.flatten().err().unwrap_or(ErrorCode::NONE),
            });
            WritableTxnMarkerTopicResult { name: name.clone(), partitions: partitions.collect() }
        });
        let topics = collect_paced(&shard.sys, topics).await;
        markers.push(WritableTxnMarkerResult { producer_id: marker.producer_id, topics });
    }
    drop(written);
    drop_in_turns(&shard.sys, body.markers.into_iter().flat_map(|marker| marker.topics)).await;
    request.respond_wide(&shard.sys, WriteTxnMarkersResponse { markers }).await
}
