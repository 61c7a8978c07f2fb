//! The cluster's metadata: its records, and the image that they build.
//!
//! The records and files are Kafka's own (KRaft), so its tools read our log and its brokers start on it. State moves in
//! one direction: the controller reads an image and returns records, the quorum commits them, and applying them
//! gives the next image. There is no I/O here; the quorum orders the appends, and the server does them.
//!
//! An image is made by applying records, and in no other way.

mod acl_mistake;
mod apply;
mod batches;
mod broker;
mod control;
mod delta;
mod features;
pub mod healing;
mod history;
mod image;
pub mod keys;
pub mod operations;
mod quotas;
mod record_codec;
mod records;
mod replay;
mod scram;
mod snapshot;
mod snapshot_rules;
mod tokens;
mod topic_name;
mod totals;
mod usable_replicas;

pub use acl_mistake::AclMistake;
pub use apply::{ApplyError, apply};
pub use batches::EncodeBatchError;
pub use batches::{control_batch, data_batch};
pub use broker::{METADATA_VERSION, METADATA_VERSION_LEVEL, ProducerIdBlock, bootstrap_records};
pub use broker::{METADATA_VERSION_LEVEL_MAX, METADATA_VERSION_WITH_ADDRESS_RANGES};
pub use control::{ControlRecord, ControlRecordError, KRAFT_VERSION_DYNAMIC, Voter, VoterEndpoint};
pub use delta::{MetadataDelta, TopicChange, Touched};
pub use features::{
    ELR_VERSION, GROUP_VERSION, GROUP_VERSION_LEVEL, KRAFT_VERSION, METADATA_VERSIONS, SHARE_VERSION,
    SHARE_VERSION_LEVEL_MAX, STREAMS_VERSION, TRANSACTION_VERSION, TRANSACTION_VERSION_LEVEL, cluster_features,
};
pub use image::{
    BrokerEpoch, BrokerRegistration, ConfigOverrides, ConfigResource, ConfigResourceKind, Endpoint, MetadataImage,
    MetadataPosition, Partition, PartitionEpoch, SupportedFeature, Topic, directory,
};
pub use quotas::named_address;
pub use quotas::quota_record;
pub use record_codec::{MetadataRecordError, decode_record, encode_record};
pub use records::{BrokerId, MetadataRecord};
pub use replay::voters_in;
pub use replay::{RecoveredMetadata, Replay, ReplayError, ReplayFault, ReplayedSegment};
pub use scram::scram_record;
pub use snapshot::{bootstrap_checkpoint, encode_snapshot, image_records, last_contained_timestamp, voters_snapshot};
pub use snapshot_rules::{SinceSnapshot, SnapshotFile, SnapshotRules, SnapshottedSegment};
pub use tokens::may_renew;
pub use topic_name::{
    METADATA_TOPIC_NAME, SHARE_STATE_TOPIC_NAME, TopicNameError, check_topic_name, is_internal_topic, quoted,
};
pub use totals::MetadataKind;
pub use totals::token_bytes;
