//! The remote store. A [`RemoteTier`] calls it for one shard, and a [`RemoteReader`] reads the remote records of one
//! log. This layer changes no log, and knows none of its files.

mod cache;
mod download;
mod lookup;
mod memory;
mod objects;
mod offsets;
mod read_back;
mod reader;
mod state_download;
mod stream;

use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::config::StoreConfig;
use corelane_core::limits::{REMOTE_INDEXES_BYTES_MAX, REMOTE_MANIFEST_BYTES_MAX};
use corelane_core::remote::history::RemoteHistory;
use corelane_core::remote::manifest::{InvalidObject, Manifest, SegmentIndexes};
use corelane_core::remote::marker;
use corelane_core::remote::objects::ObjectKeys;
use corelane_core::remote::read_ahead::CacheSize;
use corelane_core::remote::segment::RemoteSegment;
use corelane_core::remote::store::{StoreCall, StoreError, StoreFault};
use corelane_core::replication::PartitionKey;

use self::cache::RemoteCache;
pub(crate) use self::lookup::RemoteRecords;
pub(super) use self::lookup::{Lookup, RemoteAborts, RemoteQuery};
pub(super) use self::memory::NodeDownloads;
pub(super) use self::offsets::Searched;
pub(super) use self::reader::{RemoteObserver, RemoteReader};
pub(crate) use self::state_download::InstallError;
pub(super) use self::state_download::RemoteState;
use crate::counters::remote::{RemoteCounters, note_attempt};
use crate::sys::Sys;
use crate::task_sync::{LocalBoxFuture, Semaphore};

/// How new a partition's history must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// It has every record that was acknowledged this many milliseconds before the call.
    WithinMs(u64),
    /// It has every record that was acknowledged before the call.
    Current,
    /// It may lack records, and have some that get truncated, so it only serves consumers. It is available only while
    /// the metadata topic has too few in-sync replicas for any other read.
    Uncommitted,
}

/// The reason why the metadata topic cannot be read or written now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MetadataUnavailable(pub String);

pub(crate) type HistoryResult = Result<RemoteHistory, MetadataUnavailable>;

/// A remote segment whose objects show whether a store belongs to this cluster.
#[derive(Clone, Debug)]
pub struct SampledSegment {
    pub(crate) topic: String,
    pub(crate) partition: PartitionKey,
    pub(crate) segment: Arc<RemoteSegment>,
}

/// Asks the shard that reads the metadata topic.
pub(crate) type LoadHistory = Box<dyn Fn(PartitionKey, Freshness) -> LocalBoxFuture<'static, HistoryResult>>;

/// Fails unless the store is the cluster's.
pub(crate) type CheckStore = Box<dyn Fn() -> LocalBoxFuture<'static, Result<(), StoreError>>>;

/// The object store, as the logs of one shard use it. Only a broker with tiered storage has one.
pub(crate) struct RemoteTier<S: Sys> {
    sys: S,
    pub(crate) store: Arc<StoreConfig>,
    pub(crate) counters: Rc<RemoteCounters>,
    /// The services set this and `check_store` later, because they are built after storage.
    pub(crate) load_history: OnceCell<LoadHistory>,
    pub(crate) check_store: OnceCell<CheckStore>,
    cache: RemoteCache<S>,
    pub(super) installs: Rc<Semaphore>,
}

impl<S: Sys> RemoteTier<S> {
    pub(crate) fn new(sys: &S, store: Arc<StoreConfig>, counters: Rc<RemoteCounters>, cache_bytes: u64) -> Rc<Self> {
        let cache = RemoteCache::new(CacheSize::new(cache_bytes, sys.shards()));
        Rc::new(Self {
            sys: sys.clone(),
            store,
            counters,
            load_history: OnceCell::new(),
            check_store: OnceCell::new(),
            cache,
            installs: Rc::default(),
        })
    }

    /// Calls the store. An object is `NotFound` only if the cluster's own store lacks it.
    pub(crate) fn call(&self, call: StoreCall<S::File>) -> LocalBoxFuture<'_, Result<Bytes, StoreError>> {
        Box::pin(async move {
            let StoreCall::Get { key, range, bytes_max } = call else { return self.send(call).await };
            let get = || self.send(StoreCall::Get { key: key.clone(), range: range.clone(), bytes_max });
            match (get().await, self.check_store.get()) {
                (Err(error), Some(check_store)) if error.fault == StoreFault::NotFound => {
                    check_store().await?;
                    // The directory may have been mounted just before the check.
                    get().await
                }
                (result, _) => result,
            }
        })
    }

    /// Whether the store has a small object. This does not check that the store belongs to the cluster.
    pub(crate) async fn has(&self, key: String) -> Result<bool, StoreError> {
        Ok(self.read_small(key).await?.is_some())
    }

    /// Whether the store has the marker of the cluster with this history id.
    pub(crate) async fn has_marker(&self, key: String, history: Option<&str>) -> Result<bool, StoreError> {
        Ok(self.read_small(key).await?.is_some_and(|contents| marker::may_be_of(&contents, history)))
    }

    /// Writes the cluster's marker object, or adds the history id to it.
    pub(crate) async fn put_marker(&self, key: String, history: Option<&str>) -> Result<(), StoreError> {
        let contents = marker::with_history(&self.read_small(key.clone()).await?.unwrap_or_default(), history);
        self.send(StoreCall::Put { key, contents }).await.map(drop)
    }

    async fn read_small(&self, key: String) -> Result<Option<Bytes>, StoreError> {
        match self.send(StoreCall::Get { key, range: None, bytes_max: REMOTE_MANIFEST_BYTES_MAX }).await {
            Err(error) if error.fault == StoreFault::NotFound => Ok(None),
            result => result.map(Some),
        }
    }

    /// Makes one call, and records whether reads, writes or deletions are failing.
    fn send(&self, call: StoreCall<S::File>) -> LocalBoxFuture<'_, Result<Bytes, StoreError>> {
        Box::pin(async move {
            let (failures, calls, key) = match &call {
                StoreCall::Get { key, .. } => (&self.counters.reads, "reads from", key.clone()),
                StoreCall::Put { key, .. } | StoreCall::Upload { key, .. } => {
                    (&self.counters.writes, "writes to", key.clone())
                }
                StoreCall::Delete { keys } => (&self.counters.deletions, "deletions from", keys.concat()),
            };
            let result = self.sys.call_store(&self.store, call).await;
            let cause = match result.as_ref().map_err(|error| (error.fault, error)) {
                Err((StoreFault::Denied | StoreFault::NoBucket | StoreFault::Unavailable, error)) => Some(error),
                Err((StoreFault::LocalFile, _)) => return result,
                _ => None,
            };
            match (failures.note(key, self.sys.now(), cause.map(ToString::to_string)), cause) {
                (true, Some(error)) => tracing::warn!(%error, "{calls} the remote store fail; they are tried again"),
                (true, None) => tracing::info!("{calls} the remote store work again"),
                (false, _) => {}
            }
            result
        })
    }

    /// Records why the store does not belong to this cluster, or with `None` that it does.
    pub(crate) fn note_foreign(&self, cause: Option<&StoreError>) {
        match (note_attempt(&self.counters.foreign, self.sys.now(), cause.map(ToString::to_string)), cause) {
            (true, Some(error)) => tracing::error!(%error, "the remote store is not this cluster's"),
            (true, None) => tracing::info!("the remote store is this cluster's again"),
            (false, _) => {}
        }
    }

    pub(crate) async fn manifest(&self, keys: &ObjectKeys) -> Result<Manifest, StoreError> {
        let call = StoreCall::Get { key: keys.manifest.clone(), range: None, bytes_max: REMOTE_MANIFEST_BYTES_MAX };
        Manifest::parse(&self.call(call).await?).map_err(|error| damaged(&keys.manifest, &error))
    }

    pub(crate) async fn indexes(&self, keys: &ObjectKeys, manifest: &Manifest) -> Result<SegmentIndexes, StoreError> {
        let call = StoreCall::Get { key: keys.indexes.clone(), range: None, bytes_max: REMOTE_INDEXES_BYTES_MAX };
        manifest.split_indexes(&self.call(call).await?).map_err(|error| damaged(&keys.indexes, &error))
    }

    pub(crate) fn keys(&self, topic: &str, partition: PartitionKey, segment: &RemoteSegment) -> ObjectKeys {
        ObjectKeys::of(&self.store.key_prefix, topic, partition, segment)
    }
}

pub(crate) fn damaged(key: &str, error: &InvalidObject) -> StoreError {
    StoreError::new(StoreFault::Damaged, format!("the object {key} is corrupt: {error}"))
}
