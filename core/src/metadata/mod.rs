//! The cluster's metadata: its image, the log that stores it, and the decisions that change it.
//!
//! The records and files are Kafka's own (KRaft), so its tools read our log and its brokers start on it. State moves in
//! one direction: a decision reads an image and returns records, the records are appended and synced, and applying them
//! gives the next image. There is no I/O here; the server performs the appends that [`MetadataLog`] returns.

mod apply;
mod batches;
mod broker;
mod control;
mod delta;
mod features;
mod follower;
mod image;
mod kept;
mod metadata_log;
mod quorum_state;
mod quotas;
mod record_codec;
mod records;
mod replay;
mod scram;
mod shared_map;
mod snapshot;
mod snapshot_rules;
mod tokens;
mod topic_name;
mod usable_replicas;

pub use apply::{ApplyError, apply};
pub use batches::EncodeBatchError;
pub(crate) use broker::METADATA_VERSION_WITH_ADDRESS_RANGES;
pub use broker::{
    METADATA_VERSION, METADATA_VERSION_LEVEL, ProducerIdBlock, StartingBroker, allocate_producer_ids,
    bootstrap_records, formatted_records, register_broker,
};
pub use control::{ControlRecord, ControlRecordError, KRAFT_VERSION_DYNAMIC, Voter, VoterEndpoint};
pub use delta::{MetadataDelta, TopicChange, Touched};
pub use features::{
    GROUP_VERSION, GROUP_VERSION_LEVEL, KRAFT_VERSION, TRANSACTION_VERSION, TRANSACTION_VERSION_LEVEL,
    supported_features, unserved_groups,
};
pub use follower::{
    Followed, FollowerIdentity, LogChange, METADATA_VERSIONS, MetadataFollower, MetadataRequest, cluster_features,
};
pub use image::{
    BrokerEpoch, BrokerRegistration, ConfigOverrides, ConfigResource, ConfigResourceKind, Endpoint, MetadataImage,
    MetadataPosition, Partition, PartitionEpoch, SupportedFeature, Topic, directory,
};
pub use metadata_log::{Append, LeadError, MetadataLog, NodeIdentity, ProposeError};
pub use quorum_state::{QuorumState, QuorumStateError};
pub use quotas::named_address;
pub(crate) use quotas::quota_record;
pub use record_codec::{MetadataRecordError, decode_record, encode_record};
pub use records::{BrokerId, MetadataRecord};
pub use replay::{RecoveredMetadata, Replay, ReplayError, ReplayFault, ReplayedSegment};
pub use scram::scram_record;
pub use shared_map::SharedMap;
pub use snapshot::{bootstrap_checkpoint, encode_snapshot, image_records, last_contained_timestamp, voters_snapshot};
pub use snapshot_rules::{SinceSnapshot, SnapshotFile, SnapshotRules, SnapshottedSegment};
pub use tokens::may_renew;
pub use topic_name::{METADATA_TOPIC_NAME, TopicNameError, check_topic_name, is_internal_topic};
