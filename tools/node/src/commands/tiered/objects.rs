//! Compares the objects of the store with their manifests, and with the records of their segments.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelane_core::config::StoreConfig;
use corelane_core::limits::REMOTE_MANIFEST_BYTES_MAX;
use corelane_core::remote::manifest::Manifest;
use corelane_core::remote::objects::{ObjectKeys, SUFFIXES};
use corelane_core::remote::segment::RemoteSegment;
use corelane_core::remote::store::{StoreCall, StoreError, StoreFault};
use corelane_core::replication::PartitionKey;
use corelane_store::BlockingStore;
use corelane_tools::cluster::tiered::{RemoteSegments, TieredLog};
use corelane_tools::support::failure::Failure;

use super::report::{Finding, Kind};

/// Manifests that are downloaded at once.
const DOWNLOADS_MAX: usize = 16;

/// A segment, and the kind, key and description of each of its faults.
pub(super) struct Inspected {
    pub(super) segment: Arc<RemoteSegment>,
    pub(super) faults: Vec<(Kind, String, String)>,
}

pub(super) struct Objects {
    store: BlockingStore,
    prefix: String,
    /// The beginnings of keys that were listed.
    listed: Vec<String>,
    sizes: BTreeMap<String, u64>,
}

impl Objects {
    pub(super) fn open(config: &StoreConfig) -> Result<Self, Failure> {
        let store = BlockingStore::open(config).map_err(failed)?;
        Ok(Self { store, prefix: config.key_prefix.clone(), listed: Vec::new(), sizes: BTreeMap::new() })
    }

    /// Lists the folders of these logs' topics, or everything under the key prefix.
    pub(super) fn list(&mut self, only: Option<&[TieredLog]>) -> Result<(), Failure> {
        let Some(logs) = only else { return self.list_once(self.prefix.clone()) };
        logs.iter().try_for_each(|log| self.list_once(format!("{}{}-{}/", self.prefix, log.topic, log.key.topic)))
    }

    fn list_once(&mut self, prefix: String) -> Result<(), Failure> {
        if !self.listed.iter().any(|listed| prefix.starts_with(listed.as_str())) {
            self.sizes.extend(self.store.list(&prefix).map_err(failed)?);
            self.listed.push(prefix);
        }
        Ok(())
    }

    pub(super) fn inspect(
        &mut self,
        logs: &[(&TieredLog, Vec<Arc<RemoteSegment>>)],
    ) -> Result<BTreeMap<PartitionKey, Vec<Inspected>>, Failure> {
        let mut jobs = Vec::new();
        for (log, segments) in logs {
            for segment in segments {
                let keys = ObjectKeys::of(&self.prefix, &log.topic, log.key, segment);
                // Custom metadata can name a place outside the key prefix.
                self.list_once(keys.log.trim_end_matches(|character| character != '/').to_owned())?;
                jobs.push((log.key, segment, keys));
            }
        }
        let this = &*self;
        let shares = std::thread::scope(|scope| {
            let mut threads = Vec::new();
            for share in jobs.chunks(jobs.len().div_ceil(DOWNLOADS_MAX).max(1)) {
                threads.push(scope.spawn(move || -> Result<Vec<Inspected>, Failure> {
                    share.iter().map(|(_, segment, keys)| this.inspect_one(segment, keys)).collect()
                }));
            }
            let joined =
                threads.into_iter().map(|it| it.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
            joined.collect::<Result<Vec<_>, Failure>>()
        })?;
        let mut inspected: BTreeMap<PartitionKey, Vec<Inspected>> = BTreeMap::new();
        for ((partition, ..), result) in jobs.iter().zip(shares.into_iter().flatten()) {
            inspected.entry(*partition).or_default().push(result);
        }
        Ok(inspected)
    }

    fn inspect_one(&self, segment: &Arc<RemoteSegment>, keys: &ObjectKeys) -> Result<Inspected, Failure> {
        let mut faults = Vec::new();
        let missing = |key: &str| (Kind::Missing, key.to_owned(), "the store lacks an object".to_owned());
        let get = StoreCall::Get { key: keys.manifest.clone(), range: None, bytes_max: REMOTE_MANIFEST_BYTES_MAX };
        let parsed = match self.store.call(get) {
            Ok(json) => Some(Manifest::parse(&json).map_err(|error| error.0)),
            Err(error) if error.fault == StoreFault::Damaged => Some(Err(error.message)),
            Err(error) if error.fault == StoreFault::NotFound => None,
            Err(error) => return Err(failed(error)),
        };
        let unreadable = |message: String| (Kind::Unreadable, keys.manifest.clone(), message);
        match &parsed {
            None => faults.push(missing(&keys.manifest)),
            Some(Err(message)) => faults.push(unreadable(message.clone())),
            Some(Ok(manifest)) if manifest.log_bytes() != segment.bytes => {
                let stated = manifest.log_bytes();
                faults.push(unreadable(format!("the manifest describes {stated} bytes instead of {}", segment.bytes)));
            }
            Some(Ok(_)) => {}
        }
        let manifest = parsed.and_then(Result::ok);
        for (key, expected) in [
            (&keys.log, manifest.as_ref().map(Manifest::stored_log_bytes)),
            (&keys.indexes, manifest.as_ref().map(Manifest::indexes_bytes)),
        ] {
            match (self.sizes.get(key), expected) {
                (None, _) => faults.push(missing(key)),
                (Some(size), Some(expected)) if *size != expected => {
                    let message = format!("an object has {size} bytes instead of {expected}");
                    faults.push((Kind::WrongSize, key.clone(), message));
                }
                _ => {}
            }
        }
        Ok(Inspected { segment: Arc::clone(segment), faults })
    }

    /// The listed objects that are named like those of a segment, and belong to none.
    pub(super) fn orphans(mut self, segments: &RemoteSegments) -> Vec<Finding> {
        for (partition, known) in &segments.partitions {
            for segment in known.history.segments() {
                let keys = ObjectKeys::of(&self.prefix, &known.topic, *partition, segment);
                for key in [keys.log, keys.indexes, keys.manifest] {
                    self.sizes.remove(&key);
                }
            }
        }
        let orphans = self.sizes.into_iter().filter(|(key, _)| SUFFIXES.iter().any(|suffix| key.ends_with(suffix)));
        orphans.map(|(key, size)| Finding::of_orphan(key, size)).collect()
    }
}

fn failed(error: StoreError) -> Failure {
    Failure::new(error.message).remedy("`corelane check FILE` tests the store of a settings file.")
}
