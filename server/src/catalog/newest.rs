//! The newest catalog of a node, which shards can read before they have applied it.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use super::Catalog;

#[derive(Debug, Default)]
pub(crate) struct NewestCatalog {
    /// Its metadata offset. A shard that is up to date reads only this, and takes no lock.
    end_offset: AtomicI64,
    /// The control thread keeps it alive, and so is the one that frees it.
    catalog: Mutex<Weak<Catalog>>,
}

impl NewestCatalog {
    pub(crate) fn set(&self, catalog: &Arc<Catalog>) {
        *self.catalog.lock().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(catalog);
        self.end_offset.store(catalog.image.position.end_offset.0, Ordering::Release);
    }

    /// The newest catalog, unless that is `known`.
    pub(crate) fn after(&self, known: &Catalog) -> Option<Arc<Catalog>> {
        let is_newer = self.end_offset.load(Ordering::Acquire) > known.image.position.end_offset.0;
        is_newer.then(|| self.catalog.lock().unwrap_or_else(PoisonError::into_inner).upgrade())?
    }
}
