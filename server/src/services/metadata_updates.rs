//! Keeps the logs of a shard in step with the metadata: opens those that are new, removes those that are gone.

use std::io;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use corelane_core::limits::LOGS_AT_ONCE_MAX;
use corelane_core::log::PreviousRun;
use corelane_core::log::names::PartitionDirectory;
use corelane_core::metadata::MetadataDelta;
use corelane_core::protocol::{ErrorCode, KafkaString};

use super::Services;
use super::checkpoint_writer::lower_entries;
use crate::catalog::{Catalog, Topic};
use crate::error_hints::{WithRemedy, lacks_descriptors};
use crate::shard::ShardSys;
use crate::shard::calls::LowerCheckpoints;
use crate::shard::errors::CloseError;
use crate::shard::partitions::{OpenFailure, UnopenedLog};
use crate::shard::topology::{CONTROLLER_SHARD, owner_of};
use crate::storage::files::checkpoints::{Availability, CheckpointOffsets};
use crate::storage::recovery::open::{self, OpenOptions};
use crate::storage::recovery::refusal::{self, is_refusal, log_refusal};
use crate::storage::transactions::verification::VerifyWithCoordinator;
use crate::storage::{OnProgress, PartitionKey, PartitionLog};
use crate::task_sync::all_of;

const LOGGER: &str = "corelane_server::shard::metadata_updates";

impl<S: ShardSys> Services<S> {
    /// Deletes the logs that are gone in a new state of the metadata, ahead of [`apply`](Self::apply).
    pub(crate) async fn delete_ahead(self: &Rc<Self>, catalog: &Catalog, delta: &MetadataDelta) {
        let _guard = self.publishing.lock().await;
        self.delete_logs(&self.shard.catalog(), self.gone_and_new(catalog, delta).0).await;
    }

    /// Applies new metadata: opens or creates new partitions, deletes removed ones, and only then publishes the catalog
    /// to requests. Handles only the changes in `delta`.
    pub(crate) async fn apply(self: &Rc<Self>, catalog: Arc<Catalog>, delta: &Arc<MetadataDelta>) {
        let _guard = self.publishing.lock().await;
        let before = self.shard.catalog();
        // Delete first, so that a recreated topic finds its name free.
        let (gone, new) = self.gone_and_new(&catalog, delta);
        self.delete_logs(&before, gone).await;
        self.apply_settings(&before, &catalog, delta);
        let unopened = &self.shard.partitions.unopened_logs;
        unopened.set(new.len());
        for part in new.chunks(LOGS_AT_ONCE_MAX) {
            self.open_logs(&catalog, part).await;
            unopened.set(unopened.get() - part.len());
        }
        let roles = if self.shard.is_in_cluster() { self.changed_roles(&before, &catalog, delta) } else { Vec::new() };
        let may_have_settings =
            !Arc::ptr_eq(&before.broker, &catalog.broker) || before.image.features != catalog.image.features;
        self.quotas.set(!catalog.image.quotas.is_empty());
        let metadata = Arc::clone(&catalog.image);
        self.shard.set_catalog(Arc::clone(&catalog));
        if may_have_settings || !delta.topics.is_empty() || !Arc::ptr_eq(&before.image.acls, &catalog.image.acls) {
            self.fetches.subscriptions.reroute();
        }
        if let Some(node) = &self.node {
            node.connection_quotas.limits_changed(&catalog);
        }
        if self.shard.is_in_cluster() {
            self.coordination.marker_peers.metadata_changed(&metadata);
            self.coordination.verification_peers.metadata_changed(&metadata);
            if catalog.is_registered()
                && metadata.broker(self.shard.settings.config.node_id).is_some_and(|it| !it.fenced)
            {
                // New producers then get their ids even if the controllers go away.
                self.coordination.producer_ids.fetch_ahead();
            }
            // Requests see the new leaders first, and are refused here until the logs have changed their roles.
            self.change_roles(&roles).await;
        } else {
            new.iter().for_each(|(key, topic)| self.start_coordinator(*key, topic));
        }
        for coordinator in self.coordination.groups.all() {
            coordinator.metadata_changed(&metadata, delta);
        }
        if may_have_settings {
            self.coordination.transactions.refresh();
            self.coordination.groups.refresh();
        }
        let topics_gone = delta.topics.iter().filter(|change| change.after.is_none());
        let topics_gone = topics_gone.inspect(|gone| self.shard.counters.traffic.forget(gone.id));
        let topics_gone: Vec<_> = topics_gone.map(|gone| (KafkaString::copied(&gone.name), gone.id)).collect();
        if !topics_gone.is_empty() {
            for coordinator in self.coordination.groups.all() {
                coordinator.topics_deleted(&topics_gone);
            }
        }
    }

    /// Returns the removed and the added partitions of this shard.
    fn gone_and_new(
        &self,
        catalog: &Catalog,
        delta: &MetadataDelta,
    ) -> (Vec<PartitionKey>, Vec<(PartitionKey, Arc<Topic>)>) {
        let (mut gone, mut new) = (Vec::new(), Vec::new());
        for change in &delta.topics {
            let topic = catalog.topic_by_id(change.id);
            let keys = change.partitions.iter().map(|index| PartitionKey { topic: change.id, index: *index });
            for key in keys {
                match topic.filter(|_| catalog.holds(key)) {
                    None => gone.extend((self.shard.owner_of(key) == self.shard.sys.shard()).then_some(key)),
                    Some(_) if owner_of(catalog, key, self.shard.sys.shards()) != self.shard.sys.shard() => {}
                    Some(_) if self.shard.partitions.open_failure(key) == Some(OpenFailure::Content) => {}
                    Some(topic) if self.shard.partitions.get(key).is_none() => new.push((key, Arc::clone(topic))),
                    Some(_) => {}
                }
            }
        }
        (gone, new)
    }

    /// Applies changed topic settings to the logs of this shard.
    fn apply_settings(&self, before: &Catalog, catalog: &Catalog, delta: &MetadataDelta) {
        let apply = |topic: &Arc<Topic>| {
            let Some(known) = before.topic_by_id(topic.image.id) else { return };
            let is_tiered = topic.settings.is_tiered;
            if Arc::ptr_eq(&known.settings, &topic.settings) || (known.settings.log == topic.settings.log && !is_tiered)
            {
                return;
            }
            for (index, _) in topic.image.partitions() {
                if let Some(log) = self.shard.partitions.get(PartitionKey { topic: topic.image.id, index }) {
                    if is_tiered {
                        log.refuse(&refusal::tiered_storage());
                        self.give_up_roles(&log);
                        catalog.start.refused_logs.add(log.key);
                    } else {
                        log.set_settings(topic.settings.log.clone());
                    }
                }
            }
        };
        if catalog.has_defaults_of(before) {
            delta.topics.iter().filter_map(|change| catalog.topic_by_id(change.id)).for_each(apply);
        } else {
            catalog.topics().for_each(apply);
        }
    }

    /// Opens or creates the logs of partitions at the same time, and serves them. Requests for a log that cannot be
    /// opened are refused, and the broker logs the cause.
    async fn open_logs(self: &Rc<Self>, catalog: &Catalog, partitions: &[(PartitionKey, Arc<Topic>)]) {
        let opened = all_of(partitions.iter().map(|(key, topic)| self.open_log(catalog, *key, topic)).collect()).await;
        let mut logs = Vec::new();
        for ((key, topic), log) in partitions.iter().zip(opened) {
            match log {
                Ok(log) => logs.push(log),
                Err((directory_index, error)) => {
                    self.log_not_opened(*key, &topic.partition_name(key.index), directory_index, &error)
                }
            }
        }
        let end_of = |log: &PartitionLog<S>| log.machine.borrow().log_end();
        let ends = logs.iter().map(|log| ((log.topic.clone(), log.key.index), end_of(log))).collect();
        // One call for all of them is enough, unless it fails.
        if self.shard.call(CONTROLLER_SHARD, LowerCheckpoints(ends)).await.is_err() {
            all_of(logs.iter().map(PartitionLog::lower_checkpoints_or_pause).collect()).await;
        }
        for log in logs {
            let had_failed = self.shard.partitions.opened(Rc::clone(&log));
            if had_failed {
                tracing::warn!(target: LOGGER, partition = %log.name, "log opened after all");
            }
        }
    }

    /// An error comes with the index of the data directory.
    async fn open_log(
        self: &Rc<Self>,
        catalog: &Catalog,
        key: PartitionKey,
        topic: &Topic,
    ) -> Result<Rc<PartitionLog<S>>, (usize, io::Error)> {
        let node = self.shard.settings.config.node_id;
        let wanted = topic.image.partition(key.index).and_then(|partition| {
            let replica = partition.replicas.iter().position(|id| *id == node)?;
            partition.directories.get(replica).copied()
        });
        let (directories, name) = (&catalog.start.directories, topic.partition_name(key.index));
        if catalog.start.names_in_deletion.contains(&name) {
            let message = "the log of a deleted topic still has this name; the broker tries again each second";
            return Err((0, io::Error::new(io::ErrorKind::ResourceBusy, message)));
        }
        let directory_index = directories.choose(&self.shard.sys, &self.shard.directories, &name, wanted).await?;
        if topic.settings.is_tiered {
            return Err((directory_index, refusal::tiered_storage()));
        }
        let (directory, of_shard) = (&directories.0[directory_index], &self.shard.directories[directory_index]);
        let (root, root_syncs) = (&directory.path, &of_shard.syncs);
        let was_tried = self.shard.partitions.open_failure(key).is_some();
        // The last attempt may have failed to sync the new directory's name, and `open` assumes that an existing one is
        // durable.
        if was_tried {
            root_syncs
                .share(|| self.shard.sys.sync_directory(root.clone()))
                .await
                .map_err(|error| (directory_index, error))?;
        }
        of_shard.add_log();
        let weak = Rc::downgrade(&self.fetches);
        let notify = Rc::new(move |watch| {
            if let Some(fetches) = weak.upgrade() {
                fetches.log_changed(watch);
            }
        });
        let weak = Rc::downgrade(&self.coordination);
        let verify_with_coordinator: VerifyWithCoordinator = Rc::new(move |verification, partition| {
            let coordination = weak.upgrade();
            Box::pin(async move {
                match coordination {
                    Some(coordination) => coordination.verify_partition(verification, partition).await,
                    None => Err(ErrorCode::NOT_COORDINATOR),
                }
            })
        });
        let options = OpenOptions {
            root,
            root_syncs,
            topic: &topic.image.name,
            key,
            settings: topic.settings.log.clone(),
            leadership: catalog.leadership(key),
            node: self.shard.settings.config.node_id,
            checkpoints: &directory.checkpoints,
            is_cache: false,
            lower_entries: lower_entries(&self.shard),
            stages: Rc::clone(&self.shard.counters.stages),
            traffic: self.shard.counters.traffic.of(key.topic),
            may_use_direct_io: self.shard.settings.config.append_engine.goes_past_the_cache(),
            write_batcher: Rc::clone(&self.shard.write_batcher),
            open_files: Rc::clone(&self.shard.open_files),
            notify,
            verify_with_coordinator,
            on_progress: self.shard.is_in_cluster().then(|| self.on_progress()),
        };
        open::open(&self.shard.sys, options)
            .await
            .inspect_err(|_| of_shard.remove_log())
            .map_err(|error| (directory_index, error))
    }

    /// Records the failure and logs it once. The open is retried every second, unless the log's content is refused.
    fn log_not_opened(&self, key: PartitionKey, name: &str, directory_index: usize, error: &io::Error) {
        self.shard.open_files.close_files_after(error);
        let cause = match error {
            error if is_refusal(error) => OpenFailure::Content,
            error if lacks_descriptors(error) => OpenFailure::Busy,
            // Our own error for a name in deletion. EBUSY from the system is a failure of the device.
            error if error.kind() == io::ErrorKind::ResourceBusy && error.raw_os_error().is_none() => OpenFailure::Busy,
            _ => OpenFailure::Device,
        };
        let is_first = self.shard.partitions.not_opened(key, UnopenedLog { directory_index, cause });
        if cause == OpenFailure::Content {
            log_refusal(name, error);
            self.shard.catalog().start.refused_logs.add(key);
        } else if is_first {
            let error = WithRemedy(error);
            tracing::error!(target: LOGGER, partition = %name, %error, "log could not be opened");
        }
    }

    /// Returns the callback that a log calls when its local end advances.
    fn on_progress(self: &Rc<Self>) -> OnProgress {
        let weak: Weak<Self> = Rc::downgrade(self);
        Rc::new(move |key| {
            if let Some(this) = weak.upgrade()
                && let Some(log) = this.shard.partitions.get(key)
            {
                this.leading.advance(&log);
            }
        })
    }

    /// Retries the logs that could not be opened.
    pub(crate) async fn open_unopened(self: &Rc<Self>) {
        if self.shard.partitions.open_failures().iter().all(|log| log.cause == OpenFailure::Content) {
            return;
        }
        let _guard = self.publishing.lock().await;
        if self.shard.stopping.get() {
            return;
        }
        let catalog = self.shard.catalog();
        let unopened = self.shard.partitions.unopened().into_iter();
        let unopened = unopened.filter(|key| self.shard.partitions.open_failure(*key) != Some(OpenFailure::Content));
        let unopened = unopened.filter_map(|key| Some((key, Arc::clone(catalog.topic_by_id(key.topic)?))));
        let unopened: Vec<_> = unopened.collect();
        for one in unopened.chunks(1) {
            self.open_logs(&catalog, one).await;
        }
        if self.shard.is_in_cluster() {
            self.change_roles(&unopened.iter().map(|(key, _)| *key).collect::<Vec<_>>()).await;
        } else {
            unopened.iter().for_each(|(key, topic)| self.start_coordinator(*key, topic));
        }
    }

    pub(crate) async fn close_logs(&self) -> Result<Vec<CheckpointOffsets>, CloseError> {
        // Wait for logs that are being opened.
        let _guard = self.publishing.lock().await;
        self.shard.partitions.role_changes.all_ended().await;
        self.shard.partitions.deletions.all_ended().await;
        let logs = self.shard.partitions.all();
        self.shard.open_files.close_unneeded();
        // A log that is fenced or refused must not keep the others from being synced.
        let mut all_closed = Ok(());
        for part in logs.chunks(LOGS_AT_ONCE_MAX) {
            let closed = all_of(part.iter().map(|log| log.close()).collect()).await;
            for (log, result) in part.iter().zip(closed) {
                all_closed =
                    all_closed.and(result.map_err(|source| CloseError { partition: log.name.clone(), source }));
            }
        }
        all_closed?;
        let catalog = self.shard.catalog();
        let mut clean = Vec::new();
        for checkpoint_offsets in self.shard.partitions.checkpoint_offsets(&catalog) {
            if !self.needs_recovery(&catalog, &checkpoint_offsets).await {
                clean.push(checkpoint_offsets);
            }
        }
        Ok(clean)
    }

    /// Whether a log must be recovered by the next start, although all open logs are closed.
    async fn needs_recovery(&self, catalog: &Catalog, checkpoint_offsets: &CheckpointOffsets) -> bool {
        let directory = &catalog.start.directories.0[checkpoint_offsets.directory];
        match checkpoint_offsets.availability {
            Availability::Open => false,
            Availability::Failed => true,
            // A refused log is as the last run left it.
            Availability::Refused if directory.checkpoints.previous == PreviousRun::Stopped => false,
            // A topic that was always tiered has no files here.
            Availability::Refused => {
                let path = directory
                    .path
                    .join(PartitionDirectory::live(&checkpoint_offsets.topic, checkpoint_offsets.index).name());
                !self.shard.sys.list(path).await.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
            }
        }
    }
}
