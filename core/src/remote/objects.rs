//! The keys of the objects in the store, as Aiven's plugin names them.

use bytes::Bytes;

use super::segment::RemoteSegment;
use crate::base::Uuid;
use crate::partition_key::PartitionKey;
use crate::protocol::wire::{DecodeError, KafkaString, Reader};

/// The ends of the keys of a segment's objects.
pub const SUFFIXES: [&str; 3] = [".log", ".indexes", ".rsm-manifest"];

/// Tags in the plugin's custom metadata. Tag 0 has the stored size, which we do not need.
const PREFIX_TAG: u32 = 1;
const NAME_TAG: u32 = 2;

/// The three objects of a segment, in the order in which they are written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectKeys {
    pub log: String,
    pub indexes: String,
    pub manifest: String,
}

impl ObjectKeys {
    /// `prefix` is `rsm.config.key.prefix`. The segment's custom metadata may override it, or the whole key.
    #[must_use]
    pub fn of(prefix: &str, topic: &str, partition: PartitionKey, segment: &RemoteSegment) -> Self {
        // Custom metadata that is not the plugin's overrides nothing. A read then reports the objects as missing.
        let overrides = segment.custom_metadata.as_ref().and_then(|it| Overrides::read(it).ok()).unwrap_or_default();
        let prefix = overrides.prefix.as_deref().unwrap_or(prefix);
        let stem = match &overrides.name {
            Some(name) => format!("{prefix}{name}"),
            None => {
                let PartitionKey { topic: topic_id, index } = partition;
                format!("{prefix}{topic}-{topic_id}/{index}/{:020}-{}", segment.start.0, segment.id)
            }
        };
        let [log, indexes, manifest] = SUFFIXES.map(|suffix| format!("{stem}{suffix}"));
        Self { log, indexes, manifest }
    }
}

/// Whether a part of a key ends with a topic id, as the folder of a topic's objects does.
#[must_use]
pub fn is_topic_folder(name: &str) -> bool {
    // An id may have dashes too.
    name.match_indices('-').any(|(dash, _)| Uuid::parse(&name[dash + 1..]).is_some())
}

/// The plugin records these with `rsm.config.custom.metadata.fields.include`.
#[derive(Default)]
struct Overrides {
    prefix: Option<KafkaString>,
    /// The key without prefix and suffix.
    name: Option<KafkaString>,
}

impl Overrides {
    fn read(custom_metadata: &Bytes) -> Result<Self, DecodeError> {
        let mut overrides = Self::default();
        Reader::new(custom_metadata.clone()).tagged_fields(&mut |tag, reader| {
            match tag {
                PREFIX_TAG => overrides.prefix = Some(reader.string(true)?),
                NAME_TAG => overrides.name = Some(reader.string(true)?),
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(overrides)
    }
}

/// The object that shows that a store is this cluster's, and not an empty mount point or another bucket.
#[must_use]
pub fn marker_key(prefix: &str, cluster_id: &str) -> String {
    format!("{prefix}corelane-cluster-{cluster_id}")
}
