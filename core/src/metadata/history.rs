//! The history id, which tells two clusters with the same cluster id apart (decision 0063).
//!
//! The first controller of this program that becomes active chooses it, and it never changes. It is a setting of
//! broker -1: Kafka and d5c024a7 keep that in their snapshots, and no client can read, change or delete it.

use super::image::{ConfigResource, ConfigResourceKind, MetadataImage};
use super::records::MetadataRecord;
use crate::base::Uuid;

const SETTING: &str = "corelane.history.id";

fn no_broker() -> ConfigResource {
    ConfigResource { kind: ConfigResourceKind::BROKER, name: "-1".to_owned() }
}

impl MetadataImage {
    /// `None` while only Kafka, or Corelane up to d5c024a7, has been the active controller.
    #[must_use]
    pub fn history_id(&self) -> Option<&str> {
        self.config(&no_broker())?.get(SETTING).map(String::as_str)
    }

    /// The record that makes a random id the history id, unless there is one.
    #[must_use]
    pub fn history_record(&self, random: Uuid) -> Option<MetadataRecord> {
        self.history_id().is_none().then(|| MetadataRecord::config(&no_broker(), SETTING, Some(&random.to_string())))
    }
}
