//! The toy as a follower: one task for each partition and leader epoch.

use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use corelane_core::base::{LeaderEpoch, Offset};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{FetchRequest, fetch_request, fetch_response};
use corelane_core::record::Batches;

use super::replica::Replica;
use super::{ANSWER_MS, Mistake, Toy};
use crate::client::Link;

const RETRY_MS: u64 = 200;
const FETCH_VERSION: i16 = 17;

impl Toy {
    /// Follows the leader of an epoch until there is another epoch.
    pub(super) async fn fetch(self: Rc<Self>, replica: Rc<Replica>, epoch: i32) {
        let is_current = || !replica.leads() && replica.followed_epoch.get() == epoch;
        while is_current() {
            let leader = replica.role.borrow().partition.leader;
            let address = leader.and_then(|leader| self.address_of(leader));
            if let Some(address) = address
                && let Some(mut link) = self.connect(address).await
            {
                while is_current() && self.fetch_once(&replica, &mut link, epoch).await.is_some() {}
            }
            self.pause(RETRY_MS).await;
        }
    }

    /// `None` if the leader cannot be followed at the moment.
    async fn fetch_once(&self, replica: &Replica, link: &mut Link, epoch: i32) -> Option<()> {
        let (fetch_offset, last_fetched_epoch) = {
            let log = replica.log().await;
            (log.end_offset(), log.last_epoch())
        };
        let sends_last_epoch = self.settings.mistake != Mistake::TruncatesToHighWatermark;
        let request = FetchRequest {
            replica_state: fetch_request::ReplicaState {
                replica_id: self.id().0,
                replica_epoch: self.broker_epoch.get(),
            },
            max_wait_ms: 500,
            min_bytes: 1,
            max_bytes: 10 * 1024 * 1024,
            topics: vec![fetch_request::FetchTopic {
                topic_id: replica.topic_id,
                partitions: vec![fetch_request::FetchPartition {
                    partition: replica.index.0,
                    current_leader_epoch: epoch,
                    fetch_offset,
                    last_fetched_epoch: if sends_last_epoch { last_fetched_epoch } else { -1 },
                    log_start_offset: 0,
                    partition_max_bytes: 1024 * 1024,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let response = self.sys.executor().within(ANSWER_MS, link.call(FETCH_VERSION, &request)).await?.ok()?;
        let part = response.responses.into_iter().next()?.partitions.into_iter().next()?;
        let mut log = replica.log().await;
        if replica.leads() || replica.epoch() != epoch || log.end_offset() != fetch_offset {
            return None;
        }
        if part.error_code == ErrorCode::OFFSET_OUT_OF_RANGE {
            // The leader has nothing from before this epoch, or less than we have.
            log.truncate(part.high_watermark.0.max(0).min(fetch_offset)).await.ok()?;
            return None;
        }
        if !part.error_code.is_none() {
            return None;
        }
        if part.diverging_epoch.end_offset >= Offset(0) {
            let fetch_response::EpochEndOffset { epoch, end_offset } = part.diverging_epoch;
            let (_, own_end) = log.end_of_epoch(epoch.0);
            log.truncate(end_offset.0.min(own_end).min(fetch_offset)).await.ok()?;
            let mut role = replica.role.borrow_mut();
            role.high_watermark = role.high_watermark.min(log.end_offset());
            return Some(());
        }
        let mut records = part.records.unwrap_or_default();
        if self.settings.mistake == Mistake::StampsFetchedBatches {
            records = stamped(records, epoch);
        }
        log.append_as_is(records).await.ok()?;
        replica.role.borrow_mut().high_watermark = part.high_watermark.0.min(log.end_offset());
        Some(())
    }
}

/// The same batches, as if they had been appended in another epoch.
fn stamped(records: Bytes, epoch: i32) -> Bytes {
    let mut stamped = BytesMut::new();
    for batch in Batches::new(records).map_while(Result::ok) {
        let mut header = *batch.header();
        header.set_position(header.base_offset(), LeaderEpoch(epoch));
        stamped.extend_from_slice(header.bytes());
        stamped.extend_from_slice(&batch.payload());
    }
    stamped.freeze()
}
