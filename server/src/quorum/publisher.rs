//! The tasks that turn committed images into catalogs, and hand those to the shards.
//!
//! The control thread takes each catalog at once, because its listeners and connections need it whatever a shard does.
//! Catalogs that are made while a shard is busy reach the shards as one.

use std::rc::Rc;
use std::sync::Arc;

use corelane_control::quorum::{MergedDeltas, QuorumFault, Replica};
use corelane_core::base::Offset;
use corelane_core::metadata::{MetadataDelta, MetadataImage};

use super::Quorum;
use crate::catalog::Catalog;
use crate::error_hints::StartError;
use crate::metadata::first_publication::forget_clean_stop;
use crate::metadata::publication;
use crate::shard::ShardSys;
use crate::shard::calls::Publish;

/// The state that the control thread has, and the shards lack.
#[derive(Default)]
pub(super) struct Publication {
    /// `None` if only the position has changed.
    catalog: Option<Arc<Catalog>>,
    deltas: MergedDeltas,
    end: Offset,
}

impl<S: ShardSys> Quorum<S> {
    /// Publishes from now on, until the node stops or fails. A follower first catches up with the state of the cluster
    /// at this node's start.
    pub(crate) fn start_publishing(self: &Rc<Self>) {
        if self.is_publishing.replace(true) {
            return;
        }
        let this = Rc::clone(self);
        self.shard.sys.spawn("metadata catalog", async move {
            while this.may_publish() {
                let advanced = this.advanced.next();
                if let Err(StartError(why)) = this.take_committed().await {
                    return this.fail(why);
                }
                this.publish();
                advanced.await;
            }
        });
    }

    /// First offset of the metadata log that not every shard has applied.
    pub(crate) fn published_end(&self) -> Offset {
        self.published_end.get()
    }

    /// The image that every shard has applied.
    pub(crate) fn published_image(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.published_image.borrow())
    }

    /// Resolves when every shard knows the record at that offset, or when the node stops and publishes no more.
    pub(crate) async fn published_beyond(&self, offset: Offset) {
        loop {
            let published = self.published.next();
            if self.published_end.get() > offset || self.shard.stopping.get() {
                return;
            }
            published.await;
        }
    }

    /// Resolves when the node's newest catalog has all records below `end`.
    pub(crate) async fn installed_up_to(&self, end: Offset) {
        while self.installed_end.get() < end {
            self.installed.next().await;
        }
    }

    fn may_publish(&self) -> bool {
        !self.shard.stopping.get() && self.fault.borrow().is_none()
    }

    /// Gives the control thread the catalog of the committed image, and adds it to the next publication.
    async fn take_committed(&self) -> Result<(), StartError> {
        if !self.replica().is_caught_up() {
            return Ok(());
        }
        // A controller would register a broker that has its id. The voters count only before the first publication.
        let node = self.shard.settings.config.node_id;
        let is_first_of_broker = !self.shard.has_controller() && publication::is_first(&self.shard);
        if is_first_of_broker && self.replica().voters().iter().any(|voter| voter.id == node) {
            return Err(StartError(QuorumFault::IdOfController(node).to_string()));
        }
        // The first publication would take the logs of a removed node for strays.
        if publication::is_first(&self.shard) && self.shard.is_removed_in(&self.committed()) {
            return Err(StartError::of_removed_node(node));
        }
        let (end, news) = (self.committed().position.end_offset, self.without_effects(Replica::publish));
        if let Some((image, delta)) = news {
            let delta = Arc::new(delta);
            let catalog = self.install_catalog(image, &delta).await?;
            let mut next = self.next_publication.borrow_mut();
            let next = next.get_or_insert_default();
            next.deltas.add(&delta);
            (next.catalog, next.end) = (Some(catalog), end);
        } else if end != self.published_end.get() {
            self.next_publication.borrow_mut().get_or_insert_default().end = end;
        }
        self.installed_end.set(end);
        self.installed.raise();
        Ok(())
    }

    async fn install_catalog(
        &self,
        image: Arc<MetadataImage>,
        delta: &Arc<MetadataDelta>,
    ) -> Result<Arc<Catalog>, StartError> {
        let shard = &self.shard;
        if publication::is_first(shard) {
            forget_clean_stop(shard).await?;
        }
        let catalog = publication::next_catalog(shard, image, delta).await;
        shard.node().control.newest_catalog.set(&catalog);
        shard.call(shard.sys.control(), Publish(Arc::clone(&catalog), Arc::clone(delta))).await;
        Ok(catalog)
    }

    /// Starts the task that waits for the shards, unless it runs.
    fn publish(self: &Rc<Self>) {
        if self.publishing.is_locked() {
            return;
        }
        // Order: the directories were prepared for the first catalog, so no later one may join it.
        let Some(first) = self.next_publication.take() else { return };
        let (this, locked) = (Rc::clone(self), self.publishing.lock());
        self.shard.sys.spawn("metadata publisher", async move {
            let (_guard, mut next) = (locked.await, Some(first));
            while let Some(Publication { catalog, deltas, end }) = next.filter(|_| this.may_publish()) {
                if let Some(catalog) = catalog {
                    let image = Arc::clone(&catalog.image);
                    publication::publish(&this.shard, catalog, Arc::new(deltas.into_delta())).await;
                    this.published_image.replace(image);
                }
                this.published_end.set(end);
                this.published.raise();
                next = this.next_publication.take();
            }
        });
    }
}
