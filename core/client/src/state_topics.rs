//! The topics in which a cluster keeps its own state. The protocol deletes and grows them like any other.

use corelane_core::metadata::SHARE_STATE_TOPIC_NAME;
use corelane_core::remote::METADATA_TOPIC;

/// The topic of a schema registry, unless it is given another.
pub const DEFAULT_REGISTRY_TOPIC: &str = "_schemas";

/// Describes the state that a topic holds, if the cluster depends on it.
#[must_use]
pub fn state_in_topic(name: &str) -> Option<&'static str> {
    Some(match name {
        "__consumer_offsets" => "the committed offsets of all groups",
        "__transaction_state" => "the state of all transactions",
        SHARE_STATE_TOPIC_NAME => "the progress of all share groups",
        METADATA_TOPIC => "the list of all segments in tiered storage",
        DEFAULT_REGISTRY_TOPIC => "the schemas of the registry, and their ids",
        _ => return None,
    })
}
