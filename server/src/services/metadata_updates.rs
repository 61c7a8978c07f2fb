//! Keeps the logs of a shard in step with the metadata: opens those that are new, removes those that are gone.

use std::rc::Rc;
use std::sync::Arc;

use corelane_coordinators::group::OFFSETS_TOPIC_NAME;
use corelane_coordinators::transaction::TRANSACTION_TOPIC_NAME;
use corelane_core::config::queues;
use corelane_core::limits::LOGS_AT_ONCE_MAX;
use corelane_core::log::journal;
use corelane_core::metadata::{MetadataDelta, Partition, healing};

use super::Services;
use super::slow_logs::while_progressing;
use crate::catalog::{Catalog, Topic};
use crate::cluster::log_reports;
use crate::controller::pacing::extract_if;
use crate::logging::loggers;
use crate::metadata::publication;
use crate::replication::throttling::is_copy;
use crate::request::wide::{LIGHT_LOOKUPS_MAX, drop_on_helper};
use crate::shard::ShardSys;
use crate::shard::errors::CloseError;
use crate::shard::partitions::OpenFailure;
use crate::storage::{CheckpointOffsets, CheckpointScope, PartitionKey, PartitionLog, unusable};
use crate::subscription::state::Fetcher;
use crate::task_sync::{all_of, collect_paced, for_each_at_most};
use crate::tiering::ending;

impl<S: ShardSys> Services<S> {
    /// Deletes the logs that are gone in a new state of the metadata, ahead of [`apply`](Self::apply).
    pub(crate) async fn delete_ahead(self: &Rc<Self>, catalog: &Catalog, delta: &MetadataDelta) {
        self.await_folders(catalog, delta).await;
        let _guard = self.publishing.lock().await;
        self.shard.partitions.newest_image.replace(Arc::clone(&catalog.image));
        let (gone, _) = self.gone_and_new(catalog, delta).await;
        self.delete_logs(&self.shard.catalog(), gone).await;
    }

    /// Applies new metadata: opens or creates new partitions, deletes removed ones, and only then publishes the catalog
    /// to requests. Handles only the changes in `delta`. A log on a slow disk is opened or deleted afterwards.
    /// So is a replica that a reassignment adds or removes: no client needs it, but they all need the new leaders.
    ///
    /// The control thread has no partitions, and takes the catalog without a wait.
    pub(crate) async fn apply(self: &Rc<Self>, catalog: Arc<Catalog>, delta: &Arc<MetadataDelta>) {
        if let Some(control) = &self.control {
            self.quotas.set(!catalog.image.quotas.is_empty());
            control.connection_quotas.limits_changed(&catalog);
            control.cluster.apply_cordons(&self.shard, &catalog);
            log_reports::metadata_changed(&control.cluster, delta, self.shard.settings.config.node_id);
            warn_of_ignored_queues(&self.shard.catalog(), &catalog);
            if catalog.image.ignores_healing() && !self.shard.catalog().image.ignores_healing() {
                tracing::warn!(target: loggers::OPERATIONS, "self-healing is blocked: {}", healing::IGNORED);
            }
            return self.shard.set_catalog(catalog);
        }
        self.await_folders(&catalog, delta).await;
        let _guard = self.publishing.lock().await;
        self.shard.partitions.newest_image.replace(Arc::clone(&catalog.image));
        let before = self.shard.catalog();
        let sys = &self.shard.sys;
        // Delete first, so that a recreated topic finds its name free.
        let (mut gone, mut new) = self.gone_and_new(&catalog, delta).await;
        let moved = extract_if(sys, &mut gone, |key| catalog.topic_by_id(key.topic).is_some()).await;
        self.delete_in_background(&before, moved).await;
        self.delete_logs(&before, gone).await;
        self.apply_settings(&before, &catalog, delta).await;
        if !publication::is_first(&self.shard) {
            let copies =
                extract_if(sys, &mut new, |(key, _)| is_copy(&catalog, *key, self.shard.settings.config.node_id));
            self.open_in_background(&catalog, copies.await).await;
        }
        self.open_logs(&catalog, new).await;
        let changed_roles = self.changed_roles(&before, &catalog, delta).await;
        let mut has_topic_settings = false;
        let mut has_coordinator_settings = false;
        let mut topics_gone = Vec::new();
        for change in &delta.topics {
            sys.pace_small_step().await;
            if before.image.topic_config(&change.name) != catalog.image.topic_config(&change.name) {
                has_topic_settings = true;
                has_coordinator_settings |= matches!(&*change.name, OFFSETS_TOPIC_NAME | TRANSACTION_TOPIC_NAME);
            }
            if change.after.is_none() {
                topics_gone.push(change.id);
            }
        }
        let may_have_settings =
            !Arc::ptr_eq(&before.broker, &catalog.broker) || before.image.features != catalog.image.features;
        self.quotas.set(!catalog.image.quotas.is_empty());
        let metadata = Arc::clone(&catalog.image);
        self.shard.set_catalog(Arc::clone(&catalog));
        if may_have_settings || !delta.topics.is_empty() || !Arc::ptr_eq(&before.image.acls, &catalog.image.acls) {
            self.fetches.subscriptions.reroute();
        }
        if may_have_settings || !delta.topics.is_empty() {
            self.following.settings_changed();
        }
        self.shares.note_brokers(&before.image);
        if may_have_settings || has_topic_settings || !delta.configs.is_empty() {
            self.shares.metadata_changed(&before.image);
        }
        if let Some(node) = &self.node {
            node.connection_quotas.limits_changed(&catalog);
            node.remote_metadata.metadata_changed(&before, &catalog, delta);
        }
        self.coordination.marker_peers.metadata_changed(&metadata);
        self.leading.confirmations.peers.metadata_changed(&metadata);
        self.coordination.offset_peers.metadata_changed(&metadata);
        self.coordination.verification_peers.metadata_changed(&metadata);
        self.coordination.share_state.metadata_changed(&metadata);
        self.dead_letters.metadata_changed(&metadata);
        if !self.shard.decides_alone()
            && catalog.is_registered()
            && metadata.broker(self.shard.settings.config.node_id).is_some_and(|it| !it.fenced)
        {
            // New producers then get their ids even if the controllers go away.
            self.coordination.producer_ids.fetch_ahead();
        }
        // Order: nothing has waited since requests can see the new leaders, so they find the logs in their roles.
        let due = self.make_roles_due(changed_roles);
        for coordinator in self.coordination.groups.all() {
            coordinator.metadata_changed(&metadata, delta);
        }
        self.coordination.update_share_coordinators(&metadata);
        if may_have_settings || has_coordinator_settings {
            self.coordination.transactions.refresh();
            self.coordination.groups.refresh();
        }
        topics_gone.iter().for_each(|id| self.shard.counters.traffic.forget(*id));
        self.take_due_roles(due).await;
        if self.failover.metadata_changed(&before.image, &metadata, delta) {
            self.fetches.subscriptions.shorten_polls(Fetcher::Consumer, sys.now());
        }
        if self.gains_followers(delta).await {
            self.fetches.subscriptions.shorten_polls(Fetcher::Follower, sys.now());
        }
        self.apply_min_isr(&before, &catalog, delta).await;
        // A topic may have come and gone since this shard's last catalog, and have offsets all the same.
        if !topics_gone.is_empty() || !delta.removed.is_empty() {
            for coordinator in self.coordination.groups.all() {
                coordinator.forget_deleted_topics().await;
            }
            self.coordination.delete_share_state_of_deleted_topics().await;
        }
        if !catalog.has_defaults_of(&before) || delta.topics.len() > LIGHT_LOOKUPS_MAX {
            // The two catalogs share few topics, and the last shard frees the old ones.
            drop_on_helper(sys, Box::new(Rc::unwrap_or_clone(before)));
        }
    }

    /// Waits a while for the background work of earlier moves on folders whose names may be needed again: a replica
    /// returns, or its topic is deleted. That work may need the mutex of publications.
    async fn await_folders(&self, catalog: &Catalog, delta: &MetadataDelta) {
        let partitions = &self.shard.partitions;
        let before = self.shard.catalog();
        let mut busy = Vec::new();
        if partitions.deletions.is_empty() && partitions.opening_count() == 0 {
            return;
        }
        let arrives = |key| partitions.is_being_opened(key) && is_copy(&before, key, catalog.broker.node_id);
        let leaves = |key| partitions.deletions.contains(&key) && !before.holds(key);
        for change in &delta.topics {
            let keys = change.partitions.iter().map(|index| PartitionKey { topic: change.id, index: *index });
            busy.extend(keys.filter(|key| match change.after {
                Some(_) => leaves(*key) && catalog.holds(*key),
                None => leaves(*key) || arrives(*key),
            }));
        }
        let shard = Rc::clone(&self.shard);
        let wait = move |key| {
            let shard = Rc::clone(&shard);
            async move {
                shard.partitions.await_opening(key).await;
                shard.partitions.deletions.ended(&key).await;
            }
        };
        while_progressing(&self.shard.sys, "deletions", busy, wait).await;
    }

    /// Whether followers are about to add a partition of this broker to their fetches, on any shard. A new leader epoch
    /// makes them do so even if the leader stays.
    async fn gains_followers(&self, delta: &MetadataDelta) -> bool {
        let node = Some(self.shard.settings.config.node_id);
        let leads = |it: &&Partition| it.leader == node && it.replicas.len() > 1;
        for change in &delta.topics {
            for index in &change.partitions {
                self.shard.sys.pace_small_step().await;
                let [before, after] =
                    [&change.before, &change.after].map(|topic| topic.as_ref()?.partition(*index).filter(leads));
                if after.is_some_and(|after| {
                    before.is_none_or(|it| it.leader_epoch != after.leader_epoch || it.replicas != after.replicas)
                }) {
                    return true;
                }
            }
        }
        false
    }

    /// Returns the removed and the added partitions of this shard. The caller holds the mutex of publications.
    async fn gone_and_new(
        &self,
        catalog: &Catalog,
        delta: &MetadataDelta,
    ) -> (Vec<PartitionKey>, Vec<(PartitionKey, Arc<Topic>)>) {
        let (mut gone, mut new) = (Vec::new(), Vec::new());
        for change in &delta.topics {
            let topic = catalog.topic_by_id(change.id);
            let keys = change.partitions.iter().map(|index| PartitionKey { topic: change.id, index: *index });
            for key in keys {
                self.shard.sys.pace_small_step().await;
                match topic.filter(|_| catalog.holds(key)) {
                    None => gone.extend((self.shard.owner_of(key) == self.shard.sys.shard()).then_some(key)),
                    Some(_) if catalog.owners.of(key) != self.shard.sys.shard() => {}
                    Some(_) if self.shard.partitions.open_failure(key) == Some(OpenFailure::Content) => {}
                    Some(_) if self.shard.partitions.is_being_opened(key) => {}
                    Some(topic) if self.shard.partitions.get(key).is_none() => new.push((key, Arc::clone(topic))),
                    Some(_) => {}
                }
            }
        }
        (gone, new)
    }

    /// Applies a changed `min.insync.replicas` at once. Batches would otherwise be stored only to time out.
    async fn apply_min_isr(&self, before: &Catalog, catalog: &Catalog, delta: &MetadataDelta) {
        let has_changed = |id| {
            before.topic_by_id(id).and(catalog.topic_by_id(id)).is_some()
                && before.min_insync_replicas(id) != catalog.min_insync_replicas(id)
        };
        let changes = delta.topics.iter().map(|change| has_changed(change.id));
        if !catalog.has_defaults_of(before) || collect_paced(&self.shard.sys, changes).await.contains(&true) {
            for (_, log) in &self.shard.partitions.all() {
                self.shard.sys.pace_small_step().await;
                if has_changed(log.key.topic) {
                    self.leading.advance(log);
                }
            }
        }
    }

    /// Applies changed topic settings to the logs of this shard.
    async fn apply_settings(&self, before: &Catalog, catalog: &Catalog, delta: &MetadataDelta) {
        let mut changed = delta.topics.iter().filter_map(|change| catalog.topic_by_id(change.id));
        let mut all = catalog.topics();
        let topics: &mut dyn Iterator<Item = _> = if catalog.has_defaults_of(before) { &mut changed } else { &mut all };
        for topic in topics {
            self.shard.sys.pace_small_step().await;
            let Some(known) = before.topic_by_id(topic.image.id) else { continue };
            if Arc::ptr_eq(&known.settings, &topic.settings) || known.settings.log == topic.settings.log {
                continue;
            }
            for (index, _) in topic.image.partitions() {
                self.shard.sys.pace_small_step().await;
                if let Some(log) = self.shard.partitions.get(PartitionKey { topic: topic.image.id, index }) {
                    self.apply_topic_settings(topic, &log);
                }
            }
        }
    }

    pub(super) fn apply_topic_settings(&self, topic: &Topic, log: &Rc<PartitionLog<S>>) {
        if self.shard.lacks_tiering_for(topic) {
            log.refuse(&unusable::tiered_storage());
            self.give_up_roles(log);
            self.shard.node().logs.refused.add(log.key);
        } else {
            let was_tiered = log.is_tiered();
            log.set_settings(topic.settings.log.clone());
            if was_tiered != log.is_tiered() {
                ending::note_switch(log, topic.image.partition(log.key.index));
            }
        }
    }

    pub(crate) async fn close_logs(&self) -> (Vec<CheckpointOffsets>, Vec<CloseError>) {
        self.shard.partitions.moves.all_ended().await;
        let _guard = loop {
            // Order: a log that is opened late needs the mutex, also if it was deleted meanwhile.
            self.shard.partitions.openings_ended().await;
            self.shard.partitions.deletions.all_ended().await;
            let guard = self.publishing.lock().await;
            if self.shard.partitions.opening_count() == 0 && self.shard.partitions.deletions.is_empty() {
                break guard;
            }
        };
        self.shard.partitions.role_changes.all_ended().await;
        let logs = Vec::from_iter(self.shard.partitions.all().into_iter().map(|(_, log)| Rc::clone(log)));
        self.shard.storage.open_files.close_unneeded();
        // A log that is fenced or refused must not keep the others from being synced.
        let mut errors = Vec::new();
        let catalog = self.shard.catalog();
        for part in logs.chunks(LOGS_AT_ONCE_MAX) {
            let closed = all_of(part.iter().map(|log| log.close()).collect()).await;
            for (log, result) in part.iter().zip(closed) {
                let disk = log.disk();
                errors.extend(result.err().map(|source| CloseError { partition: log.name.clone(), disk, source }));
            }
        }
        if errors.is_empty() && self.shard.settings.config.takes_members() {
            for_each_at_most(LOGS_AT_ONCE_MAX, logs.iter().collect(), |log| log.store_recent_batches()).await;
        }
        for disk in self.shard.storage.disks() {
            let partition = journal::file_name(self.shard.sys.shard());
            let failure = disk.close_journal().await.err();
            errors.extend(failure.map(|source| CloseError { partition, disk: disk.id, source }));
        }
        (
            self.shard.partitions.checkpoint_offsets(&catalog, &self.shard.node().storage, CheckpointScope::All).await,
            errors,
        )
    }
}

/// Kafka's controller admits brokers that ignore the settings of queues, so every other node warns of them.
fn warn_of_ignored_queues(before: &Catalog, now: &Catalog) {
    if !Arc::ptr_eq(&before.image.brokers, &now.image.brokers)
        && queues::unaware_brokers(&before.image) != queues::unaware_brokers(&now.image)
        && let Some((brokers, setting)) = queues::ignored(&now.image, now.broker.node_id)
    {
        for broker in brokers {
            tracing::warn!(%broker, "a broker runs Kafka or an older Corelane, and ignores {setting}; upgrade it");
        }
    }
}
