//! Authorizes the partitions of a Fetch, and finds the shard that owns each.

use corelane_core::base::{ShardId, TopicId};
use corelane_core::protocol::ErrorCode;
use corelane_core::record::{Codec, CompressionRule};
use corelane_core::security::acl::Operation;

use crate::request::Request;
use crate::request::handover::SessionKey;
use crate::security::Access;
use crate::services::Services;
use crate::shard::listener_view::ListenerView;
use crate::shard::{ShardCatalog, ShardSys};
use crate::storage::{PartitionKey, ReadResult};
use crate::subscription::table::Router;

/// First version whose clients know zstd (KIP-110).
const VERSION_WITH_ZSTD: i16 = 10;

/// Routes the partitions of one request by the current metadata and ACLs.
pub(super) struct FetchRouter<'a, S: ShardSys> {
    catalog: ShardCatalog,
    view: ListenerView<'a, S>,
    access: Access<'a>,
    version: i16,
    /// For a follower, whether it may read. It needs ClusterAction on the cluster, and no topic ACLs.
    may_follow: Option<bool>,
}

impl<'a, S: ShardSys> FetchRouter<'a, S> {
    pub(super) fn new(services: &'a Services<S>, request: &Request, is_of_follower: bool) -> Self {
        let access = services.security.access(request);
        let may_follow = is_of_follower.then(|| access.cluster(Operation::CLUSTER_ACTION).is_ok());
        Self {
            catalog: services.shard.catalog(),
            view: services.shard.view(request.origin),
            access,
            version: request.version,
            may_follow,
        }
    }
}

impl<S: ShardSys> Router<S::File> for FetchRouter<'_, S> {
    fn topic(&self, (name, key): &SessionKey, count: usize) -> Result<TopicId, ErrorCode> {
        let topic = match name {
            Some(name) => self.catalog.topic_by_name(name).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            None => self.catalog.topic_by_id(key.topic).ok_or(ErrorCode::UNKNOWN_TOPIC_ID),
        };
        // A topic with an unknown id has an error of its own.
        match (self.may_follow, name.as_ref().or(topic.ok().map(|topic| &topic.image.name))) {
            (Some(false), _) => return Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
            (None, Some(name)) => self.access.topic_times(Operation::READ, name, count)?,
            (Some(true), _) | (None, None) => {}
        }
        let topic = topic?;
        if let CompressionRule::Topic(target) = topic.settings.append.compression
            && target.codec == Codec::Zstd
            && self.version < VERSION_WITH_ZSTD
        {
            return Err(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE);
        }
        Ok(topic.image.id)
    }

    fn owner(&self, partition: PartitionKey) -> Result<ShardId, Box<ReadResult<S::File>>> {
        if !self.catalog.has_partition(partition) {
            return Err(Box::new(ReadResult::failed(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)));
        }
        let failed = |code| Box::new(ReadResult { leader: self.view.leader(partition), ..ReadResult::failed(code) });
        self.view.route(partition).map_err(failed)
    }
}
