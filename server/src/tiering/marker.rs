//! Tells this cluster's store from a missing mount or another bucket. Those would accept uploads and deletions too, and
//! make intact objects look lost.

use std::rc::{Rc, Weak};

use corelane_core::limits::{REMOTE_MANIFEST_BYTES_MAX, REMOTE_STORE_CHECK_MS_MAX};
use corelane_core::remote::METADATA_TOPIC;
use corelane_core::remote::objects::marker_key;
use corelane_core::remote::store::{StoreCall, StoreError, StoreFault};

use super::{StepError, Tiering};
use crate::shard::ShardSys;
use crate::shard::calls::SampleRemoteSegments;
use crate::shard::topology::FIRST_SHARD;
use crate::storage::{CheckStore, SampledSegment};

impl<S: ShardSys> Tiering<S> {
    /// The check that a read makes before it calls an object absent.
    pub(super) fn store_check(tiering: Weak<Self>) -> CheckStore {
        let unavailable = |why: String| StoreError::new(StoreFault::Unavailable, why);
        Box::new(move || {
            let tiering = tiering.upgrade();
            Box::pin(async move {
                let tiering = tiering.ok_or_else(|| unavailable("the broker has stopped".to_owned()))?;
                tiering.recognize_store().await.map(drop).map_err(|error| match error {
                    StepError::Store(error) => error,
                    other => unavailable(other.to_string()),
                })
            })
        })
    }

    /// The first shard checks the store until that succeeds, so that wrong settings are reported before a topic needs
    /// them. Each shard does so while its store is not the cluster's.
    pub(super) async fn watch_store(self: Rc<Self>) {
        let sys = &self.shard.sys;
        let counters = &self.tier.counters;
        let mut is_due = sys.shard() == FIRST_SHARD;
        while !self.shard.stopping.get() {
            let has_list = self.shard.catalog().topic_by_name(METADATA_TOPIC).is_some();
            let is_foreign = counters.foreign.borrow().is_some();
            let has_answered = counters.first_check.borrow().as_ref().is_some_and(Result::is_ok);
            if is_foreign || (is_due && (has_list || !has_answered)) {
                // A sample would create the metadata topic.
                let is_marked =
                    if has_list { self.recognize_store().await } else { self.has_marker().await.map_err(Into::into) };
                let is_known = is_marked.map(|found| found || has_list).map_err(|error| error.to_string());
                is_due = is_known != Ok(true);
                counters.first_check.replace(Some(is_known));
            }
            sys.sleep_until(sys.now().plus_ms(self.interval_ms().min(REMOTE_STORE_CHECK_MS_MAX))).await;
        }
    }

    /// Precedes each upload and deletion. It writes the marker into a store that has the cluster's segments, as after a
    /// migration from Kafka, or if no topic has any.
    pub(super) async fn check_marker(&self) -> Result<(), StepError> {
        if !self.recognize_store().await? {
            self.tier.put_marker(self.marker_key(), self.shard.history_id().as_deref()).await?;
        }
        Ok(())
    }

    /// Whether the cluster's store has a small object.
    pub(super) async fn exists(&self, key: &str) -> Result<bool, StoreError> {
        let get = StoreCall::Get { key: key.to_owned(), range: None, bytes_max: REMOTE_MANIFEST_BYTES_MAX };
        match self.tier.call(get).await {
            Err(error) if error.fault == StoreFault::NotFound => Ok(false),
            result => result.map(|_| true),
        }
    }

    /// Fails unless the store may be the cluster's. Returns whether it has the marker.
    async fn recognize_store(&self) -> Result<bool, StepError> {
        if self.has_marker().await? {
            return Ok(true);
        }
        let sample = self.shard.call(FIRST_SHARD, SampleRemoteSegments).await?;
        let mut is_ours = sample.is_empty();
        for SampledSegment { topic, partition, segment } in &sample {
            is_ours = is_ours || self.tier.has(self.tier.keys(topic, *partition, segment).manifest).await?;
        }
        if !is_ours {
            let error = StoreError::foreign(&self.tier.store, &self.marker_key());
            self.tier.note_foreign(Some(&error));
            return Err(error.into());
        }
        self.tier.note_foreign(None);
        Ok(false)
    }

    async fn has_marker(&self) -> Result<bool, StoreError> {
        let is_there = self.tier.has_marker(self.marker_key(), self.shard.history_id().as_deref()).await?;
        if is_there {
            self.tier.note_foreign(None);
        }
        Ok(is_there)
    }

    fn marker_key(&self) -> String {
        marker_key(&self.tier.store.key_prefix, &self.shard.cluster_id())
    }
}
