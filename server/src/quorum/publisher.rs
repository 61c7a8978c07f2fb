//! The task that hands committed images to the shards. Changes that are committed while it waits for a shard go into
//! the next delta together.

use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::Offset;
use corelane_core::metadata::{MetadataDelta, MetadataImage};

use super::{Quorum, Role};
use crate::error_hints::StartError;
use crate::metadata::first_publication::forget_clean_stop;
use crate::metadata::publication;
use crate::shard::ShardSys;
use crate::shard::calls::Publish;

impl<S: ShardSys> Quorum<S> {
    /// Publishes from now on, until the node stops or fails. An observer first catches up with the state of the cluster
    /// at this node's start.
    pub(crate) fn start_publishing(self: &Rc<Self>) {
        let this = Rc::clone(self);
        self.shard.sys.spawn("metadata publisher", async move {
            loop {
                let advanced = this.advanced.next();
                let guard = this.publishing.lock().await;
                if this.shard.stopping.get() || this.fault.borrow().is_some() {
                    return;
                }
                if let Err(StartError(why)) = this.publish_committed().await {
                    return this.fail(why);
                }
                drop(guard);
                advanced.await;
            }
        });
    }

    /// First offset of the metadata log that not every shard has applied.
    pub(crate) fn published_end(&self) -> Offset {
        self.published_end.get()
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

    async fn publish_committed(&self) -> Result<(), StartError> {
        if !self.role.borrow().is_caught_up() {
            return Ok(());
        }
        let (end, news) = match &mut *self.role.borrow_mut() {
            Role::Unopened => return Ok(()),
            Role::Leader(leader) => (leader.committed().position.end_offset, leader.publish()),
            Role::Observer(observer) => (observer.applied_end(), observer.publish()),
        };
        if let Some((image, delta)) = news {
            self.publish(image, Arc::new(delta)).await?;
        }
        if self.published_end.replace(end) != end {
            self.published.raise();
        }
        Ok(())
    }

    async fn publish(&self, image: Arc<MetadataImage>, delta: Arc<MetadataDelta>) -> Result<(), StartError> {
        let shard = &self.shard;
        if publication::is_first(shard) {
            forget_clean_stop(shard).await?;
        }
        let catalog = publication::next_catalog(shard, image, &delta).await;
        self.access.replace(catalog.access.controllers.clone());
        // Order: the controller listeners need the users and the ACLs while the shards still open their logs.
        shard.call(shard.sys.control(), Publish(Arc::clone(&catalog), Arc::clone(&delta))).await;
        publication::publish(shard, catalog, delta).await;
        Ok(())
    }
}
