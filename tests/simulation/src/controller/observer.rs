//! An observer of the metadata log whose connection has no faults.
//!
//! A sole voter shows only records that it has synced, and these are committed. With several voters, a batch waits
//! for the high watermark. Any answer that takes an applied record back is a fault of the controller.

use std::collections::VecDeque;

use corelane_core::base::{NodeId, Offset};
use corelane_core::metadata::{MetadataImage, MetadataPosition};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::fetch_request::FetchPartition;
use corelane_core::protocol::messages::fetch_response::PartitionData;
use corelane_core::record::{Batch, Batches};

use super::metadata_log::{FETCH_VERSION, Follower, apply_batch};
use super::{Controller, RETRY_MS};
use crate::client::Link;

const NODE_ID: NodeId = NodeId(4000);
const FETCH_WAIT_MS: i32 = 10_000;

pub(super) struct Observer<'a> {
    controller: &'a Controller,
    link: Option<Link>,
    leader_epoch: i32,
    image: MetadataImage,
    /// The batches after the image that have come over this link.
    uncommitted: VecDeque<Batch>,
}

impl<'a> Observer<'a> {
    pub(super) fn new(controller: &'a Controller) -> Self {
        Self { controller, link: None, leader_epoch: 0, image: MetadataImage::default(), uncommitted: VecDeque::new() }
    }

    pub(super) fn image(&self) -> &MetadataImage {
        &self.image
    }

    /// Fetches once, and calls `show` with the image after each batch or snapshot.
    pub(super) async fn advance(&mut self, show: impl Fn(&MetadataImage)) {
        let mut link = match self.link.take() {
            Some(link) => link,
            None => {
                self.uncommitted.clear();
                self.controller.connect().await
            }
        };
        match self.fetch(&mut link, show).await {
            Some(()) => self.link = Some(link),
            None => self.controller.executor().sleep_ms(RETRY_MS).await,
        }
    }

    /// `None` if the connection is of no more use.
    async fn fetch(&mut self, link: &mut Link, show: impl Fn(&MetadataImage)) -> Option<()> {
        let follower = Follower { cluster_id: &self.controller.0.cluster_id, id: NODE_ID };
        let position = self.image.position;
        let mut partition = FetchPartition {
            current_leader_epoch: self.leader_epoch,
            fetch_offset: position.end_offset.0,
            last_fetched_epoch: position.epoch.0.max(0),
            ..Default::default()
        };
        if let Some(last) = self.uncommitted.back().map(Batch::header) {
            (partition.fetch_offset, partition.last_fetched_epoch) = (last.last_offset().0 + 1, last.leader_epoch().0);
            partition.high_watermark = position.end_offset.0;
        }
        let response = link.call(FETCH_VERSION, &follower.fetch_request(partition, FETCH_WAIT_MS)).await.ok()?;
        let part = response.responses.first().and_then(|topic| topic.partitions.first());
        let Some(part) = part.filter(|part| !self.takes_back(part)) else {
            self.controller
                .fault(format!("an observer at {position:?} in epoch {} gets {response:?}", self.leader_epoch));
            return None;
        };
        if !part.error_code.is_none() {
            self.uncommitted.clear();
            self.controller.note_leader(part.current_leader.leader_epoch.0, part.current_leader.leader_id);
            let known = std::mem::replace(&mut self.leader_epoch, part.current_leader.leader_epoch.0);
            return (known < self.leader_epoch).then_some(());
        }
        if part.snapshot_id.end_offset >= Offset(0) {
            let (id, batches) =
                (&part.snapshot_id, follower.fetch_snapshot(link, self.leader_epoch, &part.snapshot_id));
            let batches = batches.await?;
            self.uncommitted.clear();
            self.image = MetadataImage::default();
            batches.iter().for_each(|batch| self.apply(batch));
            self.image.position = MetadataPosition { end_offset: id.end_offset, epoch: id.epoch, ..position };
            show(&self.image);
        }
        self.uncommitted.extend(Batches::new(part.records.clone().unwrap_or_default()).map_while(Result::ok));
        let committed_end = if self.controller.is_combined() { part.high_watermark } else { Offset(i64::MAX) };
        while self.uncommitted.front().is_some_and(|batch| batch.header().last_offset() < committed_end) {
            let batch = self.uncommitted.pop_front()?;
            let header = batch.header();
            assert_eq!(header.base_offset(), self.image.position.end_offset, "the metadata log has no gap");
            self.apply(&batch);
            let (end_offset, epoch) = (header.last_offset().plus(1), header.leader_epoch());
            self.image.position = MetadataPosition { end_offset, epoch, appended_at: header.max_timestamp() };
            show(&self.image);
        }
        Some(())
    }

    /// Whether an answer shows that the controller has lost records or an epoch.
    fn takes_back(&self, part: &PartitionData) -> bool {
        match part.error_code {
            ErrorCode::NONE => {
                let end = self.image.position.end_offset;
                part.diverging_epoch.end_offset >= Offset(0) || (Offset(0)..end).contains(&part.snapshot_id.end_offset)
            }
            // That voter does not lead, or not yet.
            _ if self.controller.is_combined() => false,
            // A leader that stops gives the second one.
            ErrorCode::FENCED_LEADER_EPOCH | ErrorCode::BROKER_NOT_AVAILABLE => {
                part.current_leader.leader_epoch.0 < self.leader_epoch
            }
            _ => true,
        }
    }

    fn apply(&mut self, batch: &Batch) {
        for (record, error) in apply_batch(&mut self.image, batch) {
            self.controller.fault(format!("the controller has written {record:?}: {error}"));
        }
    }
}
