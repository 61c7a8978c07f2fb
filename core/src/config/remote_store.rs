//! The object store of tiered storage, and the one source of its credentials.

use std::path::PathBuf;

/// Where remote segments are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreConfig {
    pub backend: StoreBackend,
    /// The beginning of every key (`rsm.config.key.prefix`).
    pub key_prefix: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreBackend {
    /// `rsm.config.storage.root`
    Directory(PathBuf),
}
