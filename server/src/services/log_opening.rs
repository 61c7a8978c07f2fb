//! Opens or creates the logs that a shard gets.
//!
//! The start waits for every log. Any later publication of metadata waits only [a while](super::slow_logs). A log that
//! takes longer is opened late, in the background. So is every new replica of a reassignment:
//!
//! | the log is | on disk | requests for it | newer metadata |
//! | --- | --- | --- | --- |
//! | being opened | any part of a new directory, which a start completes | get NOT_LEADER_OR_FOLLOWER | passes it by |
//! | deleted meanwhile | the same | do not find it | opens no other log of its name |
//! | open | its directory | are served once it has the settings and the role of the newest metadata | |
//! | open, and deleted meanwhile | its directory, until that is renamed | do not find it | gets the name after the rename |

use std::cell::{Cell, RefCell};
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use corelane_core::limits::LOGS_AT_ONCE_MAX;
use corelane_core::protocol::ErrorCode;

use super::Services;
use super::lost_logs::{self, is_unreported_loss};
use super::slow_logs::{class_for, in_paced_task, while_progressing};
use crate::catalog::{Catalog, Topic};
use crate::error_hints::{WithRemedy, lacks_descriptors, lacks_space};
use crate::metadata::publication;
use crate::shard::ShardSys;
use crate::shard::calls::LowerCheckpoints;
use crate::shard::partitions::{OpenFailure, UnopenedLog};
use crate::shard::topology::FIRST_SHARD;
use crate::storage::unusable::{self, is_unusable_log, report_unusable_log, unusable_log};
use crate::storage::{
    DiskId, Location, LogHooks, OpenOptions, PartitionKey, PartitionLog, VerifyWithCoordinator, has_log,
    has_lost_journal, unless_stalled,
};
use crate::sys::Class;
use crate::task_sync::{all_of, for_each_at_most};

/// The result of an attempt to open a log.
pub(super) type Opened<S> = Result<Rc<PartitionLog<S>>, OpenError>;

pub(super) struct OpenError {
    /// The data directory in which the log was to be opened.
    pub(super) disk: DiskId,
    pub(super) error: io::Error,
}

/// The partitions to open, each with its topic.
type Wanted = Vec<(PartitionKey, Arc<Topic>)>;

/// The logs that one publication of metadata adds.
struct NewLogs<S: ShardSys> {
    catalog: Arc<Catalog>,
    /// Attempts that have ended. They are completed together, because each may have to rewrite the checkpoint files.
    ended: RefCell<Vec<Attempt<S>>>,
    /// The publication no longer waits.
    is_late: Cell<bool>,
}

struct Attempt<S: ShardSys> {
    key: PartitionKey,
    topic: Arc<Topic>,
    opened: Opened<S>,
}

impl<S: ShardSys> Services<S> {
    /// Opens or creates the logs of partitions, and serves them. Requests for a log that cannot be opened are refused,
    /// and the broker logs the cause. The caller holds the mutex of publications, and gives the logs their roles.
    pub(super) async fn open_logs(self: &Rc<Self>, catalog: &Arc<Catalog>, wanted: Wanted) {
        let wanted = self.begin_openings(wanted).await;
        if !wanted.is_empty() {
            Rc::clone(self).open_all(Arc::clone(catalog), wanted, false).await;
        }
    }

    /// Opens logs without making the publication wait for any of them. The caller holds the mutex of publications.
    pub(super) async fn open_in_background(self: &Rc<Self>, catalog: &Arc<Catalog>, wanted: Wanted) {
        let wanted = self.begin_openings(wanted).await;
        if !wanted.is_empty() {
            let openings = Rc::clone(self).open_all(Arc::clone(catalog), wanted, true);
            // This task takes the mutex of publications, and gives the logs their roles.
            self.shard.sys.spawn_as(Class::Light, "openings", openings);
        }
    }

    async fn open_all(self: Rc<Self>, catalog: Arc<Catalog>, wanted: Wanted, is_late: bool) {
        let new = Rc::new(NewLogs { catalog, ended: RefCell::default(), is_late: Cell::new(is_late) });
        let sys = &self.shard.sys;
        let items = wanted.clone();
        let this = Rc::clone(&self);
        let shared = Rc::clone(&new);
        let are_awaited = Rc::new(Cell::new(true));
        let gathers = Rc::clone(&are_awaited);
        // No clients are served during the start, so there is nobody to yield to.
        let class = if publication::is_first(&self.shard) { Class::Light } else { class_for(wanted.len()) };
        let open = move |(key, topic): (PartitionKey, Arc<Topic>)| {
            let this = Rc::clone(&this);
            let new = Rc::clone(&shared);
            let gathers = Rc::clone(&gathers);
            async move {
                let attempt = Box::pin(Rc::clone(&this).attempt(Arc::clone(&new.catalog), key, topic));
                let attempt = in_paced_task(&this.shard.sys, class, "openings", attempt).await;
                new.ended.borrow_mut().push(attempt);
                if !gathers.get() || new.ended.borrow().len() >= LOGS_AT_ONCE_MAX {
                    this.complete(new).await;
                }
            }
        };
        if publication::is_first(&self.shard) {
            for_each_at_most(LOGS_AT_ONCE_MAX, items, open).await;
            return self.complete(new).await;
        }
        while_progressing(sys, "openings", items, open).await;
        are_awaited.set(false);
        let this = Rc::clone(&self);
        while_progressing(sys, "openings", vec![Rc::clone(&new)], move |new| Rc::clone(&this).complete(new)).await;
        new.is_late.set(true);
        let mut late = wanted.iter().filter(|(key, _)| self.shard.partitions.is_being_opened(*key));
        if let Some((key, topic)) = late.next() {
            let partition = topic.partition_name(key.index);
            let others = late.count();
            tracing::warn!(%partition, others, "log is slow to open; it is served once it is open");
        }
    }

    async fn attempt(self: Rc<Self>, catalog: Arc<Catalog>, key: PartitionKey, topic: Arc<Topic>) -> Attempt<S> {
        let opened = self.open_log(&catalog, key, &topic).await;
        opened.iter().for_each(|log| self.shard.partitions.note_unserved(log));
        Attempt { key, topic, opened }
    }

    async fn begin_openings(&self, wanted: Wanted) -> Wanted {
        let mut begun = Vec::with_capacity(wanted.len());
        for (key, topic) in wanted {
            self.shard.sys.pace_small_step().await;
            begun.extend(self.begin_opening(key, &topic).then_some((key, topic)));
        }
        begun
    }

    /// Returns false if the log of a deleted topic still has the name.
    fn begin_opening(&self, key: PartitionKey, topic: &Topic) -> bool {
        let name = topic.partition_name(key.index);
        if self.shard.node().logs.names_in_deletion.contains(&name) {
            let message = "the log of a deleted topic still has this name; the broker tries again each second";
            self.log_not_opened(key, &name, DiskId::METADATA, &io::Error::new(io::ErrorKind::ResourceBusy, message));
            return false;
        }
        self.shard.partitions.begin_opening(key);
        true
    }

    /// Serves the logs whose attempts have ended.
    async fn complete(self: Rc<Self>, new: Rc<NewLogs<S>>) {
        let attempts = new.ended.take();
        let directories = self.shard.directories();
        for (disk, _) in directories.of_partitions() {
            let logs = attempts.iter().filter_map(|attempt| attempt.opened.as_ref().ok());
            self.lower_checkpoints(disk, logs.filter(|log| log.disk() == disk).collect()).await;
        }
        if !new.is_late.get() {
            return attempts.iter().for_each(|attempt| self.note_attempt(attempt));
        }
        let guard = self.publishing.lock().await;
        let catalog = self.shard.catalog();
        let mut kept = Vec::new();
        for attempt in attempts {
            let key = attempt.key;
            match catalog.topic_by_id(key.topic).filter(|_| self.shard.partitions.is_being_opened(key)) {
                Some(topic) => {
                    self.note_attempt(&attempt);
                    attempt.opened.iter().for_each(|log| self.apply_topic_settings(topic, log));
                    kept.push((key, Arc::clone(topic)));
                }
                None => self.delete_late(key, &attempt.topic, attempt.opened),
            }
        }
        drop(guard);
        self.take_first_roles(&kept).await;
    }

    async fn lower_checkpoints(&self, disk: DiskId, logs: Vec<&Rc<PartitionLog<S>>>) {
        let end_of = |log: &PartitionLog<S>| log.machine().log_end();
        let ends = logs.iter().map(|log| ((log.topic.clone(), log.key.index), end_of(log))).collect();
        // One call for all of them is enough, unless it fails.
        if !logs.is_empty() && self.shard.call(FIRST_SHARD, LowerCheckpoints(disk, ends)).await.is_err() {
            all_of(logs.into_iter().map(PartitionLog::lower_checkpoints_or_pause).collect()).await;
        }
    }

    fn note_attempt(&self, Attempt { key, topic, opened }: &Attempt<S>) {
        self.shard.partitions.end_opening(*key);
        match opened {
            Ok(log) if self.shard.partitions.opened(Rc::clone(log)) => {
                tracing::warn!(partition = %log.name, "log opened after all");
            }
            Ok(_) => {}
            Err(OpenError { disk, error }) => {
                self.log_not_opened(*key, &topic.partition_name(key.index), *disk, error);
            }
        }
    }

    /// Gives logs their roles after the publication that brought them has ended.
    async fn take_first_roles(self: &Rc<Self>, partitions: &[(PartitionKey, Arc<Topic>)]) {
        let logs = self.open_logs_of(partitions.iter().map(|(key, _)| *key));
        if !logs.is_empty() {
            self.shard.node().logs.late_openings.fetch_add(1, Ordering::Release);
        }
        self.change_roles(logs).await;
    }

    /// Retries the logs that could not be opened.
    pub(crate) async fn open_unopened(self: &Rc<Self>) {
        let partitions = &self.shard.partitions;
        if partitions.open_failures().iter().all(|log| log.cause == OpenFailure::Content) {
            return;
        }
        for key in partitions.unopened() {
            self.shard.sys.pace_small_step().await;
            // The mutex is released after each log, so that a publication waits for one slow log at most.
            let guard = self.publishing.lock().await;
            let catalog = self.shard.catalog();
            let is_due = partitions.open_failure(key).is_some_and(|cause| cause != OpenFailure::Content)
                && !partitions.is_being_opened(key)
                && !self.shard.stopping.get();
            let Some(topic) = catalog.topic_by_id(key.topic).filter(|_| is_due) else { continue };
            let one = [(key, Arc::clone(topic))];
            self.open_logs(&catalog, one.to_vec()).await;
            drop(guard);
            self.take_first_roles(&one).await;
        }
    }

    async fn open_log(self: &Rc<Self>, catalog: &Catalog, key: PartitionKey, topic: &Topic) -> Opened<S> {
        let location = self.shard.node().storage.locations.get(key);
        let node = self.shard.settings.config.node_id;
        let preferred =
            self.shard.node().storage.locations.take_preferred(&(String::from(&*topic.image.name), key.index));
        let wanted = preferred.or_else(|| topic.image.partition(key.index)?.assigned_directory(node));
        let disk = match location.directory {
            Some(disk) => disk,
            None => self.shard.storage.choose_disk(wanted).await,
        };
        if preferred.is_some_and(|id| id != self.shard.directories()[disk].id) {
            tracing::warn!(
                "{} is not in the directory that AlterReplicaLogDirs named: that is cordoned, full or has failed, or \
                 the request came too late",
                topic.partition_name(key.index)
            );
        }
        // A failed attempt may leave files, so the next one stays in this directory.
        self.shard.node().storage.locations.set(key, Location { directory: Some(disk), ..location.clone() });
        // Order: the next choice counts this log.
        self.shard.storage.disk(disk).add_log();
        let opened = match location.refusal {
            _ if self.shard.lacks_tiering_for(topic) => Err(unusable::tiered_storage()),
            Some(refusal) => Err(unusable_log(refusal)),
            None if self.shard.directories()[disk].is_offline() => {
                Err(unusable_log("all data directories are offline; repair one, and start the broker again"))
            }
            None if location.is_of_start => {
                let folder = self.shard.directories()[disk].path.join(topic.partition_name(key.index));
                self.open_unless_lost(catalog, key, topic, disk)
                    .await
                    .map_err(|error| unusable::if_of_folder(&folder, error))
            }
            None => self.watch_folder(disk, || true, self.open_in(catalog, key, topic, disk)).await,
        };
        opened.inspect_err(|_| self.shard.storage.disk(disk).remove_log()).map_err(|error| OpenError { disk, error })
    }

    /// Counts the directory as failing while the creation or deletion of a log hangs. That takes several syncs, so it
    /// gets two sessions. The time counts only while a new log waits.
    pub(super) async fn watch_folder<T>(
        &self,
        disk: DiskId,
        is_awaited: impl Fn() -> bool,
        work: impl Future<Output = T>,
    ) -> T {
        let mut work = pin!(work);
        let ms = self.shard.settings.session_ms().saturating_mul(2);
        let progress = || (!is_awaited()).then(|| self.shard.sys.now());
        if let Some(outcome) = unless_stalled(&self.shard.sys, ms, work.as_mut(), progress).await {
            return outcome;
        }
        let stalled = &self.shard.directories()[disk].shared.stalled_folders;
        stalled.fetch_add(1, Ordering::Relaxed);
        // The task that reports directories looks at the logs again.
        self.shard.node().logs.late_openings.fetch_add(1, Ordering::Release);
        let outcome = work.await;
        stalled.fetch_sub(1, Ordering::Relaxed);
        outcome
    }

    async fn open_unless_lost(
        self: &Rc<Self>,
        catalog: &Catalog,
        key: PartitionKey,
        topic: &Topic,
        disk: DiskId,
    ) -> io::Result<Rc<PartitionLog<S>>> {
        let folder = self.shard.directories()[disk].path.join(topic.partition_name(key.index));
        let exists = has_log(&self.shard.sys, &folder, key).await?;
        if !exists {
            // Order: a new segment would hide the loss from the next start.
            lost_logs::check(self.shard.node(), catalog, topic, key, disk, None)?;
        } else if has_lost_journal(&self.shard.sys, &folder).await? {
            // Order: the opening removes the mark.
            lost_logs::check_without_journal(self.shard.node(), catalog, topic, key)?;
        }
        let log = self.open_in(catalog, key, topic, disk).await?;
        if exists {
            // Otherwise a second restart soon after the first would forget the load.
            log.load.add(catalog.start.recorded_loads.of(key));
            lost_logs::check(self.shard.node(), catalog, topic, key, disk, Some(log.machine().log_end()))?;
            lost_logs::warn_of_missing_start(&self.shard.directories()[disk], &log);
        }
        Ok(log)
    }

    async fn open_in(
        self: &Rc<Self>,
        catalog: &Catalog,
        key: PartitionKey,
        topic: &Topic,
        disk: DiskId,
    ) -> io::Result<Rc<PartitionLog<S>>> {
        let sole_leadership = topic.image.partition(key.index).and_then(|partition| catalog.sole_leadership(partition));
        let target = self.shard.storage.disk(disk);
        // The last attempt may have failed to sync the new directory's name, and `open` assumes that an existing one is
        // durable.
        if self.shard.partitions.open_failure(key).is_some() {
            target.sync_names(&self.shard.sys).await?;
        }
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
            topic: &topic.image.name,
            key,
            settings: topic.settings.log.clone(),
            leadership: sole_leadership.unwrap_or_else(|| catalog.leadership(key)),
            checkpoints: &target.directory().checkpoints,
            is_cache: false,
            synced_to: None,
            is_sole: topic.image.partition(key.index).is_some_and(|partition| partition.replicas.len() == 1),
            may_have_followed: self.shard.settings.config.takes_members(),
        };
        let hooks = LogHooks {
            traffic: self.shard.counters.traffic.of(key.topic),
            confirm_settings: Some(self.shard.settings_confirmation()),
            verify_with_coordinator,
            on_progress: sole_leadership.is_none().then(|| self.leading.on_progress()),
        };
        self.shard.storage.open(disk, options, hooks).await
    }

    /// Records the failure and logs it once. The open is retried every second, unless the log's content is refused.
    fn log_not_opened(&self, key: PartitionKey, name: &str, disk: DiskId, error: &io::Error) {
        self.shard.storage.open_files.close_files_after(error);
        let cause = match error {
            error if is_unusable_log(error) => OpenFailure::Content,
            error if is_unreported_loss(error) => OpenFailure::Lost,
            error if lacks_descriptors(error) => OpenFailure::Busy,
            // Our own error for a name in deletion. EBUSY from the system is a failure of the device.
            error if error.kind() == io::ErrorKind::ResourceBusy && error.raw_os_error().is_none() => OpenFailure::Busy,
            _ => OpenFailure::Device,
        };
        let is_first =
            self.shard.partitions.not_opened(key, UnopenedLog { disk, cause, lacks_space: lacks_space(error) });
        if cause == OpenFailure::Content {
            report_unusable_log(name, error);
            self.shard.node().logs.refused.add(key);
        } else if cause == OpenFailure::Lost {
            // The task that reports directories looks at the logs again.
            self.shard.node().logs.late_openings.fetch_add(1, Ordering::Release);
        } else if is_first {
            let error = WithRemedy(error);
            tracing::error!(partition = %name, %error, "log could not be opened");
        }
    }
}
