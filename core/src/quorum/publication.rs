//! The difference between the committed image and the one that the shards have.

use std::sync::Arc;

use crate::metadata::{MetadataDelta, MetadataImage, Touched};

/// Collects committed changes until they are published, so that a slow shard gets many of them in one delta.
#[derive(Debug, Default)]
pub(super) struct Unpublished {
    published: Arc<MetadataImage>,
    touched: Touched,
}

impl Unpublished {
    pub(super) fn add(&mut self, touched: Touched) {
        self.touched.merge(touched);
    }

    /// The image to publish and its delta from the last one; `None` if only the position has changed.
    pub(super) fn take(
        &mut self,
        committed: impl FnOnce() -> Arc<MetadataImage>,
    ) -> Option<(Arc<MetadataImage>, MetadataDelta)> {
        if self.touched.is_empty() {
            return None;
        }
        let before = std::mem::replace(&mut self.published, committed());
        let delta = MetadataDelta::between(&before, &self.published, std::mem::take(&mut self.touched));
        Some((Arc::clone(&self.published), delta))
    }
}
