//! Metadata for decisions that last.
//!
//! Shards and nodes apply a change at different times, seconds apart if one of them opens many logs. So a topic that
//! a shard does not know may exist, and a setting may have been replaced.
//!
//! | catalog | has | costs | fit for |
//! | --- | --- | --- | --- |
//! | [`Shard::catalog`] | what the logs of this shard follow | nothing | answers that a client repeats |
//! | [`Shard::newest_catalog`] | all that any shard of this node has seen | an atomic load | judging what this node has checked |
//! | [`Shard::current_catalog`] | all that was committed before the call | a request to the active controller | judging what other nodes have checked, and stored choices |
//!
//! A topic that was known somewhere before the call, and that the current catalog lacks, is deleted. Its id never
//! returns, so any later load finds the same fact.

use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::TopicId;

use super::calls::CatchUp;
use super::{Shard, ShardCatalog, ShardSys};
use crate::catalog::Catalog;
use crate::storage::ConfirmSettings;

impl<S: ShardSys> Shard<S> {
    /// The newest catalog of this node. This shard may not have opened its logs yet.
    pub(crate) fn newest_catalog(&self) -> ShardCatalog {
        let own = self.catalog();
        self.node().control.newest_catalog.after(&own).map_or(own, Rc::new)
    }

    /// A catalog with every change that was committed before the call; `None` if no controller confirms one soon.
    pub(crate) async fn current_catalog(&self) -> Option<ShardCatalog> {
        let is_confirmed = self.call(self.sys.control(), CatchUp).await;
        // Thousands of callers may have shared the request.
        self.sys.pace().await;
        is_confirmed.then(|| self.newest_catalog())
    }

    /// Brings the newest catalog up to date, for work that goes on without a controller too.
    pub(crate) async fn try_to_catch_up(&self) {
        // The only voter confirms a change after it has published it.
        if !self.decides_alone() {
            self.current_catalog().await;
        }
    }

    /// Whether a change of a topic's settings is on its way to this shard. It may forbid a deletion that is due now.
    pub(crate) fn awaits_settings_of(&self, topic: TopicId) -> bool {
        let settings = |catalog: &Catalog| catalog.topic_by_id(topic).map(|it| Arc::clone(&it.settings));
        settings(&self.catalog())
            .zip(settings(&self.newest_catalog()))
            .is_some_and(|(own, newest)| own.log != newest.log)
    }

    /// The same check after a catch-up, for a log that applies retention by itself.
    pub(crate) fn settings_confirmation(self: &Rc<Self>) -> ConfirmSettings {
        let weak = Rc::downgrade(self);
        Rc::new(move |topic| {
            let shard = weak.upgrade();
            Box::pin(async move {
                let Some(shard) = shard else { return false };
                shard.try_to_catch_up().await;
                !shard.awaits_settings_of(topic)
            })
        })
    }
}
