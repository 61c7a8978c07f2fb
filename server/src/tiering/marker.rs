//! Tells this cluster's store from a missing mount or another bucket, which would accept uploads and deletions too.

use std::rc::Rc;

use bytes::Bytes;
use corelane_core::limits::REMOTE_MANIFEST_BYTES_MAX;
use corelane_core::remote::objects::{MARKER_CONTENTS, marker_key};
use corelane_core::remote::store::{StoreCall, StoreError, StoreFault};

use super::{StepError, Tiering};
use crate::shard::ShardSys;
use crate::shard::calls::SampleRemoteSegments;
use crate::shard::topology::FIRST_SHARD;

impl<S: ShardSys> Tiering<S> {
    /// Calls the store until it answers, so that wrong keys are reported before any topic needs them.
    pub(super) async fn try_store(self: Rc<Self>) {
        let sys = &self.shard.sys;
        let key = marker_key(&self.tier.store.key_prefix, &self.shard.cluster_id());
        while self.exists(&key).await.is_err() && !self.shard.stopping.get() {
            sys.sleep_until(sys.now().plus_ms(self.interval_ms())).await;
        }
    }

    /// Precedes each upload and deletion. It writes the marker into a store that has the cluster's segments, as after a
    /// migration from Kafka, or if there are none yet.
    pub(super) async fn check_marker(&self) -> Result<(), StepError> {
        let key = marker_key(&self.tier.store.key_prefix, &self.shard.cluster_id());
        if self.exists(&key).await? {
            return Ok(());
        }
        let sample = self.shard.call(FIRST_SHARD, SampleRemoteSegments).await?;
        let mut is_ours = sample.is_empty();
        for (topic, partition, segment) in &sample {
            is_ours = is_ours || self.exists(&self.tier.keys(topic, *partition, segment).manifest).await?;
        }
        if !is_ours {
            let message = format!(
                "the store has neither the object {key} nor this cluster's segments; mount the directory, or give this \
                 node the bucket and the key prefix of the others"
            );
            let error = StoreError::new(StoreFault::NoBucket, message);
            self.tier.note_store(false, Some(&error));
            return Err(error.into());
        }
        self.tier.call(StoreCall::Put { key, contents: Bytes::from_static(MARKER_CONTENTS) }).await?;
        Ok(())
    }

    /// Whether the store has a small object.
    pub(super) async fn exists(&self, key: &str) -> Result<bool, StoreError> {
        let get = StoreCall::Get { key: key.to_owned(), range: None, bytes_max: REMOTE_MANIFEST_BYTES_MAX };
        match self.tier.call(get).await {
            Err(error) if error.fault == StoreFault::NotFound => Ok(false),
            result => result.map(|_| true),
        }
    }
}
