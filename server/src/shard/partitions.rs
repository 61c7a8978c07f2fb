//! The partitions that a shard owns: their logs, and appends to them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use corelane_coordinators::group::OFFSETS_TOPIC_NAME;
use corelane_core::compact::CompactCollect;
use corelane_core::id_map::{IdMap, IdSet};
use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::ErrorCode;
use corelane_core::shared_map::SharedMap;

use super::ShardSys;
use crate::catalog::Catalog;
use crate::storage::{
    AppendError, AppendItem, AppendResult, AppendResults, Availability, CheckpointOffsets, CheckpointScope, DiskId,
    Incoming, NodeStorage, PartitionKey, PartitionLog,
};
use crate::task_sync::{InProgress, Signal, first_of};

/// The message for a batch that is refused only to make its producer ask for metadata.
pub(crate) const FORCED_REFRESH: &str = "another broker is lost; refresh the metadata, and send the batch again";

/// A log that could not be opened.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UnopenedLog {
    pub(crate) disk: DiskId,
    pub(crate) cause: OpenFailure,
    /// The error was that of a full disk.
    pub(crate) lacks_space: bool,
}

/// Why a log could not be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpenFailure {
    /// An error of the device, which fails the data directory.
    Device,
    /// The process has too many open files, or a log that is being deleted has the same name.
    Busy,
    /// The log is [refused](crate::storage::unusable). It is not tried again.
    Content,
    /// The log has [lost records](crate::services::lost_logs), and the controllers do not know that yet.
    Lost,
}

/// The logs that have yet to start the role change that the shard's catalog requires.
pub(crate) struct DueRoles<S: ShardSys> {
    pub(crate) keys: IdSet<PartitionKey>,
    pub(crate) take: Rc<dyn Fn(Rc<PartitionLog<S>>)>,
}

/// The partitions of one shard.
pub(crate) struct Partitions<S: ShardSys> {
    logs: RefCell<SharedMap<PartitionKey, Rc<PartitionLog<S>>>>,
    /// The same logs, for quick look-ups.
    index: RefCell<IdMap<PartitionKey, Rc<PartitionLog<S>>>>,
    /// Partitions whose logs could not be opened.
    unopened: RefCell<BTreeMap<PartitionKey, UnopenedLog>>,
    /// Logs that are changing their role in the cluster.
    pub(crate) role_changes: InProgress<PartitionKey>,
    pub(crate) due_roles: RefCell<Option<DueRoles<S>>>,
    /// Deleted logs whose directories are not renamed yet.
    pub(crate) deletions: InProgress<PartitionKey>,
    /// Logs that have a folder in a second data directory.
    pub(crate) moves: InProgress<PartitionKey>,
    /// Partitions whose logs are being opened, and are still wanted. The value is the log once it is open.
    openings: RefCell<BTreeMap<PartitionKey, Option<Rc<PartitionLog<S>>>>>,
    opening_ended: Signal,
    /// The metadata that the logs follow. Requests get it later, and each shard at its own time.
    pub(crate) newest_image: RefCell<Arc<MetadataImage>>,
}

impl<S: ShardSys> Default for Partitions<S> {
    fn default() -> Self {
        Self {
            logs: RefCell::default(),
            index: RefCell::default(),
            unopened: RefCell::default(),
            role_changes: InProgress::default(),
            due_roles: RefCell::default(),
            deletions: InProgress::default(),
            moves: InProgress::default(),
            openings: RefCell::default(),
            opening_ended: Signal::default(),
            newest_image: RefCell::default(),
        }
    }
}

impl<S: ShardSys> Partitions<S> {
    /// The log of a partition, if it is here and open.
    pub(crate) fn get(&self, key: PartitionKey) -> Option<Rc<PartitionLog<S>>> {
        self.index.borrow().get(&key).cloned()
    }

    /// The log of a partition, or the error that requests for it are answered with.
    pub(crate) fn served(&self, key: PartitionKey) -> Result<Rc<PartitionLog<S>>, ErrorCode> {
        self.get(key).ok_or_else(|| match self.unopened.borrow().contains_key(&key) {
            true => ErrorCode::KAFKA_STORAGE_ERROR,
            false if self.is_being_opened(key) => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            false => self.error_for_absent(key),
        })
    }

    /// Whether the log of a partition could not be opened, or is refused.
    pub(crate) fn is_offline(&self, key: PartitionKey) -> bool {
        self.served(key).map_or_else(|error| error == ErrorCode::KAFKA_STORAGE_ERROR, |log| log.is_refused())
    }

    /// Returns the [served](Self::served) log after [applying a pending role change](Self::take_due_role), for a
    /// request that depends on the log's role.
    pub(crate) fn in_role(&self, key: PartitionKey) -> Result<Rc<PartitionLog<S>>, ErrorCode> {
        self.take_due_role(key);
        self.served(key)
    }

    /// Whether the role of a log may be older than the shard's catalog.
    pub(crate) fn is_role_due(&self, key: PartitionKey) -> bool {
        self.due_roles.borrow().as_ref().is_some_and(|due| due.keys.contains(&key))
    }

    /// Applies a pending change of a log's leadership at once. That may run the log's watchers, so a watcher must not
    /// call this.
    pub(crate) fn take_due_role(&self, key: PartitionKey) {
        let take =
            self.due_roles.borrow_mut().as_mut().and_then(|due| due.keys.remove(&key).then(|| Rc::clone(&due.take)));
        if let Some(take) = take
            && let Some(log) = self.get(key)
        {
            take(log);
        }
    }

    /// The error for a partition without a log on this shard. As in Kafka, it is unknown only if the cluster lacks it.
    pub(crate) fn error_for_absent(&self, key: PartitionKey) -> ErrorCode {
        match self.newest_image.borrow().topic_by_id(key.topic).and_then(|topic| topic.partition(key.index)) {
            Some(_) => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            None => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        }
    }

    /// All logs that are open now. This copies nothing, and later changes do not affect the result.
    pub(crate) fn all(&self) -> SharedMap<PartitionKey, Rc<PartitionLog<S>>> {
        self.logs.borrow().clone()
    }

    pub(crate) fn begin_opening(&self, key: PartitionKey) {
        self.openings.borrow_mut().insert(key, None);
    }

    /// Notes a log that is open and not served yet, so that checkpoints get its offsets.
    pub(crate) fn note_unserved(&self, log: &Rc<PartitionLog<S>>) {
        if let Some(opening) = self.openings.borrow_mut().get_mut(&log.key) {
            *opening = Some(Rc::clone(log));
        }
    }

    /// Returns whether the log was being opened.
    pub(crate) fn end_opening(&self, key: PartitionKey) -> bool {
        let was_begun = self.openings.borrow_mut().remove(&key).is_some();
        if was_begun {
            self.opening_ended.raise();
        }
        was_begun
    }

    pub(crate) fn is_being_opened(&self, key: PartitionKey) -> bool {
        self.openings.borrow().contains_key(&key)
    }

    pub(crate) fn opening_count(&self) -> usize {
        self.openings.borrow().len()
    }

    /// Waits until no log is being opened.
    pub(crate) async fn openings_ended(&self) {
        while self.opening_count() > 0 {
            self.opening_ended.next().await;
        }
    }

    pub(crate) async fn await_opening(&self, key: PartitionKey) {
        while self.is_being_opened(key) {
            self.opening_ended.next().await;
        }
    }

    /// Waits for those of these logs that are being opened, and counts the logs that are not open then.
    pub(crate) async fn count_failed_openings(&self, keys: &[PartitionKey]) -> usize {
        for key in keys {
            self.await_opening(*key).await;
        }
        keys.iter().filter(|key| self.get(**key).is_none()).count()
    }

    /// Adds a log that was opened. Returns whether an earlier attempt had failed.
    pub(crate) fn opened(&self, log: Rc<PartitionLog<S>>) -> bool {
        let key = log.key;
        log.begin_housekeeping();
        self.index.borrow_mut().insert(key, Rc::clone(&log));
        self.logs.borrow_mut().insert_cow(key, log);
        self.unopened.borrow_mut().remove(&key).is_some()
    }

    /// Notes that a log could not be opened. Returns whether this is the first failure.
    pub(crate) fn not_opened(&self, key: PartitionKey, log: UnopenedLog) -> bool {
        self.unopened.borrow_mut().insert(key, log).is_none()
    }

    /// Partitions whose logs could not be opened.
    pub(crate) fn unopened(&self) -> BTreeSet<PartitionKey> {
        self.unopened.borrow().keys().copied().collect_set()
    }

    /// Why the log of a partition could not be opened, if that was tried.
    pub(crate) fn open_failure(&self, key: PartitionKey) -> Option<OpenFailure> {
        self.unopened.borrow().get(&key).map(|log| log.cause)
    }

    /// All logs that could not be opened.
    pub(crate) fn open_failures(&self) -> Vec<UnopenedLog> {
        self.unopened.borrow().values().copied().collect()
    }

    /// Forgets a partition, and returns its log or why it is not open.
    pub(crate) fn remove(&self, key: PartitionKey) -> Option<Result<Rc<PartitionLog<S>>, UnopenedLog>> {
        let unopened = self.unopened.borrow_mut().remove(&key);
        self.index.borrow_mut().remove(&key);
        self.logs.borrow_mut().remove_cow(&key).map(Ok).or(unopened.map(Err))
    }

    /// The checkpoint offsets of all logs. A log that could not be opened keeps the offsets that were read at the
    /// start, because entries that are not written again are lost.
    ///
    /// The first poll decides which logs are listed.
    pub(crate) async fn checkpoint_offsets(
        &self,
        catalog: &Catalog,
        storage: &NodeStorage,
        scope: CheckpointScope,
    ) -> Vec<CheckpointOffsets> {
        let unopened = self.offsets_of_unopened(catalog, storage);
        let open = self.all();
        let unserved = Vec::from_iter(self.openings.borrow().values().flatten().cloned());
        let mut offsets = Vec::new();
        for log in open.into_iter().map(|(_, log)| log).chain(&unserved) {
            log.sys.pace_small_step().await;
            if scope == CheckpointScope::All || log.may_store_deleted_records() {
                offsets.push(log.checkpoint_offsets());
            }
        }
        offsets.extend(unopened);
        offsets
    }

    fn offsets_of_unopened(&self, catalog: &Catalog, storage: &NodeStorage) -> Vec<CheckpointOffsets> {
        let openings = self.openings.borrow();
        let unopened = self.unopened.borrow();
        let unopened = unopened.iter().filter(|(key, _)| !matches!(openings.get(key), Some(Some(_))));
        let unopened = unopened.filter_map(|(key, log)| {
            let name = &catalog.topic_by_id(key.topic)?.image.name;
            let (directory, availability) = match log.cause {
                OpenFailure::Content => (log.disk, Availability::Refused),
                OpenFailure::Lost => (log.disk, Availability::Lost),
                OpenFailure::Device if log.lacks_space => (log.disk, Availability::NoSpace),
                OpenFailure::Device => (log.disk, Availability::Failed),
                OpenFailure::Busy => (storage.locations.get(*key).directory?, Availability::Failed),
            };
            Some(storage.directories.get(directory)?.checkpoints.checkpoint_offsets(
                directory,
                name,
                key.index,
                availability,
            ))
        });
        unopened.collect()
    }

    /// Appends batches, and returns one result for each. The first poll puts them into the queues of their partitions.
    ///
    /// A batch that is not acknowledged when `timeout` ends gets REQUEST_TIMED_OUT. As in Kafka, it may still be
    /// appended.
    pub(crate) async fn append(
        &self,
        items: Vec<AppendItem>,
        are_coordinators_relocated: bool,
        timeout: impl Future<Output = ()>,
    ) -> Vec<AppendResult> {
        let results = AppendResults::with_capacity(items.len());
        let mut first_deferred = None;
        for (number, item) in items.into_iter().enumerate() {
            match self.log_for(&item, are_coordinators_relocated) {
                Ok(log) => {
                    if number > 0 && !log.write_batcher.is_enabled() && log.sys.is_budget_spent() {
                        log.write_batcher.set_enabled(true);
                        first_deferred = Some(Rc::clone(&log));
                    }
                    log.append_verified(item.batch, item.verification, item.acks, item.follows, results.slot());
                }
                Err(error) => results.slot().fill(Err(error)),
            }
        }
        if let Some(log) = first_deferred {
            log.write_batcher.set_enabled(false);
            log.write_batcher.write_all(&log.sys);
        }
        first_of(results.complete(), timeout).await;
        let late = || Err(AppendError::new(ErrorCode::REQUEST_TIMED_OUT, "not durable within the request's timeout"));
        results.take(|results| results.map(|result| result.unwrap_or_else(late)).collect())
    }

    /// The log that takes a batch, or the reason why none does.
    fn log_for(&self, item: &AppendItem, are_coordinators_relocated: bool) -> Result<Rc<PartitionLog<S>>, AppendError> {
        let AppendItem { partition, ref batch, forces_refresh, .. } = *item;
        let log = self.in_role(partition).map_err(|code| match code {
            ErrorCode::KAFKA_STORAGE_ERROR => {
                AppendError::new(code, "the log could not be opened; the broker's log names the cause")
            }
            code => AppendError::new(code, "the partition is not here"),
        })?;
        log.prefetch();
        if !are_coordinators_relocated {
            trust_relocated(&log, batch);
        }
        if forces_refresh && batch.header().is_some_and(|it| log.machine().producers().enforces_order(&it)) {
            return Err(AppendError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, FORCED_REFRESH));
        }
        // A follower must not add the partition to a transaction.
        log.check_leads().map(|()| log)
    }
}

/// Lets an open transaction continue in the partition that its offsets are relocated to. Its coordinator would normally
/// verify the append, but does not serve yet.
fn trust_relocated<S: ShardSys>(log: &PartitionLog<S>, batch: &Incoming) {
    if log.topic == OFFSETS_TOPIC_NAME
        && let Some(header) = batch.header().filter(|header| header.attributes().is_transactional())
    {
        log.trust_transaction(header.producer_id(), header.producer_epoch());
    }
}
