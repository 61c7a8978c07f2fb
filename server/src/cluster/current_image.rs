//! Proves that this node's image of the metadata is current, for decisions that rest on the absence of a topic.

use std::sync::Arc;

use corelane_core::base::Offset;
use corelane_core::limits::CONTROLLER_TIMEOUT_MS;
use corelane_core::metadata::{METADATA_TOPIC_NAME, MetadataImage};
use corelane_core::protocol::messages::DescribeQuorumRequest;
use corelane_core::protocol::messages::describe_quorum_request::{PartitionData, TopicData};

use super::membership::Cluster;
use crate::shard::{Shard, ShardSys};
use crate::task_sync::first_of;

impl<S: ShardSys> Cluster<S> {
    /// An image with every change that the active controller had committed before the call; `None` if it does not
    /// answer, or this node lags. A deposed controller may answer until it notices, which takes seconds.
    pub(crate) async fn current_image(&self, shard: &Shard<S>) -> Option<Arc<MetadataImage>> {
        if self.quorum.active_epoch().is_some() {
            return Some(self.quorum.committed());
        }
        let partitions = vec![PartitionData { partition_index: 0 }];
        let request =
            DescribeQuorumRequest { topics: vec![TopicData { topic_name: METADATA_TOPIC_NAME.into(), partitions }] };
        let response =
            self.requests.call(&request, CONTROLLER_TIMEOUT_MS, |response| response.error_code).await.ok()?;
        let quorum = response.topics.first()?.partitions.first().filter(|it| it.error_code.is_none())?;
        let end = Some(quorum.high_watermark).filter(|end| *end > Offset(0))?;
        let timeout = shard.sys.sleep_until(shard.sys.now().plus_ms(CONTROLLER_TIMEOUT_MS));
        first_of(self.quorum.published_beyond(end.plus(-1)), timeout).await;
        Some(self.quorum.committed()).filter(|image| image.position.end_offset >= end)
    }
}
