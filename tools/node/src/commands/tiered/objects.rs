//! Compares the objects of the store with their manifests, and with the records of their segments.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelane_core::base::Offset;
use corelane_core::compact::CompactCollect;
use corelane_core::config::StoreConfig;
use corelane_core::limits::REMOTE_MANIFEST_BYTES_MAX;
use corelane_core::record::Batch;
use corelane_core::remote::manifest::{InvalidObject, Manifest};
use corelane_core::remote::objects::{ObjectKeys, SUFFIXES, marker_key};
use corelane_core::remote::segment::RemoteSegment;
use corelane_core::remote::store::{StoreCall, StoreError, StoreFault};
use corelane_core::replication::PartitionKey;
use corelane_store::BlockingStore;
use corelane_tools::cluster::tiered::{RemoteSegments, TieredLog};
use corelane_tools::support::failure::Failure;

use super::records::{Flaw, Records};
use super::report::{Finding, Kind};

/// Segments whose objects are downloaded at once.
const DOWNLOADS_MAX: usize = 16;

/// A segment, and the faults of its objects.
pub(super) struct Inspected {
    pub(super) segment: Arc<RemoteSegment>,
    pub(super) flaws: Vec<Flaw>,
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
        logs.iter().try_for_each(|log| self.list_once(self.folder(log)))
    }

    fn folder(&self, log: &TieredLog) -> String {
        format!("{}{}-{}/", self.prefix, log.topic, log.key.topic)
    }

    fn list_once(&mut self, prefix: String) -> Result<(), Failure> {
        if !self.listed.iter().any(|listed| prefix.starts_with(listed.as_str())) {
            self.sizes.extend(self.store.list(&prefix).map_err(failed)?);
            self.listed.push(prefix);
        }
        Ok(())
    }

    /// Whether the store has neither the cluster's marker nor, among the listed objects, one of these logs.
    pub(super) fn is_foreign(&self, cluster_id: &str, logs: &[TieredLog]) -> Result<bool, Failure> {
        let key = marker_key(&self.prefix, cluster_id);
        let has_objects =
            |folder: String| self.sizes.range(folder.clone()..).next().is_some_and(|(key, _)| key.starts_with(&folder));
        match self.store.call(StoreCall::Get { key, range: None, bytes_max: REMOTE_MANIFEST_BYTES_MAX }) {
            Ok(_) => Ok(false),
            Err(error) if error.fault == StoreFault::NotFound => {
                Ok(!logs.iter().map(|log| self.folder(log)).any(has_objects))
            }
            Err(error) => Err(failed(error)),
        }
    }

    pub(super) fn keys(&self, log: &TieredLog, segment: &RemoteSegment) -> ObjectKeys {
        ObjectKeys::of(&self.prefix, &log.topic, log.key, segment)
    }

    /// With `reads_records`, it downloads the segments too.
    pub(super) fn inspect(
        &mut self,
        logs: &[(&TieredLog, Vec<Arc<RemoteSegment>>)],
        reads_records: bool,
    ) -> Result<BTreeMap<PartitionKey, Vec<Inspected>>, Failure> {
        let mut jobs = Vec::new();
        for (log, segments) in logs {
            for segment in segments {
                let keys = self.keys(log, segment);
                // Custom metadata can name a place outside the key prefix.
                self.list_once(keys.log.trim_end_matches(|character| character != '/').to_owned())?;
                jobs.push((log.key, segment, keys));
            }
        }
        let flaws = in_parallel(&jobs, |(_, segment, keys)| self.inspect_one(segment, keys, reads_records));
        let mut inspected: BTreeMap<PartitionKey, Vec<Inspected>> = BTreeMap::new();
        for ((partition, segment, _), flaws) in jobs.into_iter().zip(flaws) {
            inspected.entry(partition).or_default().push(Inspected { segment: Arc::clone(segment), flaws });
        }
        Ok(inspected)
    }

    fn inspect_one(&self, segment: &Arc<RemoteSegment>, keys: &ObjectKeys, reads_records: bool) -> Vec<Flaw> {
        let mut flaws = Vec::new();
        let manifest = self.manifest(&keys.manifest).map_err(|flaw| flaws.push(flaw)).ok().map(|(it, _)| it);
        if let Some(stated) = manifest.as_ref().map(Manifest::log_bytes).filter(|stated| *stated != segment.bytes) {
            let message = format!("the manifest describes {stated} bytes instead of {}", segment.bytes);
            flaws.push(Flaw::unreadable(&keys.manifest, InvalidObject(message)));
        }
        flaws.extend(self.wrong_sizes(keys, manifest.as_ref()));
        if let Some(manifest) = manifest.as_ref().filter(|_| reads_records && flaws.is_empty()) {
            flaws.extend(Records { store: &self.store, keys, manifest, segment }.audit().err());
        }
        flaws
    }

    /// The manifest, and the segment that it describes.
    fn manifest(&self, key: &str) -> Result<(Manifest, Result<RemoteSegment, InvalidObject>), Flaw> {
        let get = StoreCall::Get { key: key.to_owned(), range: None, bytes_max: REMOTE_MANIFEST_BYTES_MAX };
        let json = self.store.call(get).map_err(|error| Flaw::of_store(key, error))?;
        let manifest = Manifest::parse(&json).map_err(|error| Flaw::unreadable(key, error))?;
        let segment = manifest.segment(&json);
        Ok((manifest, segment))
    }

    fn wrong_sizes(&self, keys: &ObjectKeys, manifest: Option<&Manifest>) -> Vec<Flaw> {
        let mut flaws = Vec::new();
        for (key, expected) in [
            (&keys.log, manifest.map(Manifest::stored_log_bytes)),
            (&keys.indexes, manifest.map(Manifest::indexes_bytes)),
        ] {
            match (self.sizes.get(key), expected) {
                (None, _) => flaws.push(Flaw::missing(key)),
                (Some(size), Some(expected)) if *size != expected => {
                    let message = format!("an object has {size} bytes instead of {expected}");
                    flaws.push(Flaw { kind: Kind::WrongSize, key: key.clone(), message });
                }
                _ => {}
            }
        }
        flaws
    }

    /// The copies in the log's folder, except the `listed` ones.
    pub(super) fn unlisted(
        &self,
        log: &TieredLog,
        listed: &[Arc<RemoteSegment>],
    ) -> Vec<Result<Arc<RemoteSegment>, Flaw>> {
        let [.., suffix] = SUFFIXES;
        let known = listed.iter().map(|segment| self.keys(log, segment).manifest).collect_set();
        let folder = format!("{}{}/", self.folder(log), log.key.index);
        let within = self.sizes.range(folder.clone()..).map(|(key, _)| key).take_while(|key| key.starts_with(&folder));
        let unknown = Vec::from_iter(within.filter(|key| key.ends_with(suffix) && !known.contains(*key)));
        let mut copies = in_parallel(&unknown, |key| self.whole_copy(log, key));
        // Retention may have deleted a manifest since the listing.
        copies.retain(|copy| !matches!(copy, Err(flaw) if flaw.kind == Kind::Missing && flaw.key.ends_with(suffix)));
        copies
    }

    fn whole_copy(&self, log: &TieredLog, key: &str) -> Result<Arc<RemoteSegment>, Flaw> {
        let (manifest, segment) = self.manifest(key)?;
        let segment = segment.map_err(|error| Flaw::unreadable(key, error))?;
        let keys = self.keys(log, &segment);
        if keys.manifest != key {
            return Err(Flaw::unreadable(key, InvalidObject("the manifest describes another segment".to_owned())));
        }
        self.wrong_sizes(&keys, Some(&manifest)).pop().map_or_else(|| Ok(Arc::new(segment)), Err)
    }

    /// The batch of a copy that ends with `offset`.
    pub(super) fn batch_to(
        &self,
        log: &TieredLog,
        segment: &Arc<RemoteSegment>,
        offset: Offset,
    ) -> Result<Option<Batch>, Flaw> {
        let keys = &self.keys(log, segment);
        let (manifest, _) = self.manifest(&keys.manifest)?;
        Records { store: &self.store, keys, manifest: &manifest, segment }.batch_to(offset)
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

/// The results are in the order of the jobs.
fn in_parallel<J: Sync, R: Send>(jobs: &[J], work: impl Fn(&J) -> R + Sync) -> Vec<R> {
    let work = &work;
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for share in jobs.chunks(jobs.len().div_ceil(DOWNLOADS_MAX).max(1)) {
            threads.push(scope.spawn(move || Vec::from_iter(share.iter().map(work))));
        }
        threads.into_iter().flat_map(|it| it.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
    })
}

fn failed(error: StoreError) -> Failure {
    Failure::new(error.message).remedy("`corelane check FILE` tests the store of a settings file.")
}
