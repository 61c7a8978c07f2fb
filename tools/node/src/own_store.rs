//! Tells whether a node's settings name the store that its cluster has used. The node may be running or stopped.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use corelane_core::base::TopicId;
use corelane_core::config::{BrokerConfig, StoreConfig};
use corelane_core::limits::{REMOTE_MANIFEST_BYTES_MAX, STORE_WITNESSES_MAX};
use corelane_core::log::names::{DirectoryStage, PartitionDirectory};
use corelane_core::log::partition_metadata::PartitionMetadata;
use corelane_core::record::header::LENGTH_PREFIX_BYTES;
use corelane_core::remote::METADATA_TOPIC;
use corelane_core::remote::objects::marker_key;
use corelane_core::remote::store::{StoreCall, StoreError, StoreFault};
use corelane_store::BlockingStore;
use corelane_tools::storage::{identity, usable};

/// The data directories of a node, which show whether its cluster has remote segments.
pub(crate) struct Evidence {
    directories: Vec<PathBuf>,
}

impl Evidence {
    pub(crate) fn of(config: &BrokerConfig) -> Self {
        Self { directories: usable(config) }
    }

    /// Fails if the store cannot be read, or if it lacks the segments that the cluster has uploaded.
    pub(crate) fn check(&self, config: &StoreConfig, store: &BlockingStore) -> Result<(), StoreError> {
        let Some(meta) = self.directories.iter().find_map(|it| identity(it).ok().flatten()) else { return Ok(()) };
        let key = marker_key(&config.key_prefix, &meta.cluster_id);
        match store.call(StoreCall::Get { key: key.clone(), range: None, bytes_max: REMOTE_MANIFEST_BYTES_MAX }) {
            Err(error) if error.fault == StoreFault::NotFound => {}
            found => return found.map(drop),
        }
        // A broker writes the marker before the first record of the metadata topic.
        let partitions = self.partitions();
        if !partitions.iter().any(|(name, path)| name.topic == METADATA_TOPIC && has_records(path)) {
            return Ok(());
        }
        // Kafka writes no marker. So the folder of each topic is looked for.
        let mut folders = BTreeMap::new();
        for (name, path) in partitions.iter().filter(|(name, _)| !name.topic.starts_with("__")) {
            folders.entry(&name.topic).or_insert(path);
        }
        for (topic, path) in folders.iter().take(STORE_WITNESSES_MAX) {
            let Some(id) = topic_id(path) else { continue };
            if store.has_any(&format!("{}{topic}-{id}/", config.key_prefix))? {
                return Ok(());
            }
        }
        if folders.len() > STORE_WITNESSES_MAX { Ok(()) } else { Err(StoreError::foreign(config, &key)) }
    }

    fn partitions(&self) -> Vec<(PartitionDirectory, PathBuf)> {
        let all = self.directories.iter().flat_map(|directory| entries(directory));
        let named = all.filter_map(|it| Some((PartitionDirectory::parse(it.file_name().to_str()?)?, it.path())));
        named.filter(|(name, _)| name.stage == DirectoryStage::Live).collect()
    }
}

fn entries(folder: &Path) -> impl Iterator<Item = fs::DirEntry> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten()
}

fn topic_id(partition: &Path) -> Option<TopicId> {
    let text = fs::read_to_string(partition.join("partition.metadata")).ok()?;
    Some(PartitionMetadata::parse(&text).ok()?.topic_id)
}

/// An empty segment may be preallocated with zeros.
fn has_records(partition: &Path) -> bool {
    entries(partition).map(|it| it.path()).filter(|path| path.extension().is_some_and(|it| it == "log")).any(|path| {
        let mut prefix = [0; LENGTH_PREFIX_BYTES];
        fs::File::open(path).and_then(|mut file| file.read_exact(&mut prefix)).is_ok()
            && prefix.iter().any(|it| *it != 0)
    })
}
