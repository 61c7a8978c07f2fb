//! Performs a fetcher's steps on the logs of this shard: appends, truncations and offset updates.
//!
//! Most steps end at once. One that waits for a sync, a truncation or the remote store continues beside the fetch loop.
//! Its partition is left out of the requests until then, so the follower acknowledges only stored records, and other
//! partitions are not delayed.

use std::cell::Cell;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Waker};

use corelane_core::base::{LeaderEpoch, Offset};
use corelane_core::limits::{LIGHT_BYTES_MAX, REPLICA_STEP_WAIT_MS_MAX};
use corelane_core::log::epochs::EpochEnd;
use corelane_core::partition::Leadership;
use corelane_core::protocol::ErrorCode;
use corelane_core::record::AppendError;
use corelane_core::replication::{
    Checksums, FollowerLog, FollowerStep, FollowerTask, LeaderOffsets, RecordsFault, split_records, truncation_point,
};

use super::compaction::may_miss_tombstones;
use super::log_starts;
use super::roles::Leader;
use super::strict_transactions::needs_sync;
use super::throttling::count_received;
use crate::inter_node::access::RIGHTS;
use crate::inter_node::access::lacks_right;
use crate::shard::{Shard, ShardSys};
use crate::storage::{InstallError, PartitionLog, State, retention, tiered, truncation};
use crate::sys::Class;
use crate::task_sync::first_of;

/// The reason why a follower's step failed.
#[derive(Debug, thiserror::Error)]
enum StepError {
    #[error("fetched records could not be stored: {0}")]
    Store(#[from] StoreError),
    #[error("the log could not begin anew at offset {offset}: {source}")]
    Reset { offset: Offset, source: io::Error },
    #[error("the log could not be truncated at offset {offset}: {source}")]
    Truncate { offset: Offset, source: io::Error },
    #[error("the log cannot begin behind its remote records: {0}")]
    Install(#[from] InstallError),
    #[error(
        "the leader asks for a truncation that changes nothing: its epoch {} ends at offset {}, and this log ends \
         at offset {} in epoch {}",
        leader_end.epoch, leader_end.end_offset, log.end, log.last_epoch
    )]
    NothingToTruncate { leader_end: EpochEnd, log: FollowerLog },
}

/// The reason why fetched records were not appended.
#[derive(Debug, thiserror::Error)]
enum StoreError {
    #[error("the log ends at offset {end}, and was fetched from {from}")]
    OffsetMismatch { end: Offset, from: Offset },
    #[error(transparent)]
    Records(#[from] RecordsFault),
    #[error(transparent)]
    Reset(io::Error),
    #[error("{}", .0.message)]
    Append(AppendError),
    #[error("the fsync of the log failed")]
    Sync,
}

/// The state of a log that the next fetch reports.
pub(super) fn reported_state<S: ShardSys>(log: &PartitionLog<S>) -> FollowerLog {
    FollowerLog { start: log.machine().reported_start(), ..state_of(log) }
}

fn state_of<S: ShardSys>(log: &PartitionLog<S>) -> FollowerLog {
    let machine = log.machine();
    let last_epoch = machine.epochs().latest().map_or(LeaderEpoch::NONE, |last| last.epoch);
    FollowerLog { start: machine.log_start(), end: machine.log_end(), last_epoch }
}

/// Counts the records of a response as not stored. They share one buffer, which lives until the last append has ended.
struct Unstored {
    leader: Rc<Leader>,
    bytes: usize,
}

impl Unstored {
    fn new(leader: &Rc<Leader>, tasks: &[FollowerTask]) -> Self {
        let bytes = tasks.iter().map(record_bytes).sum();
        leader.unstored.update(|(responses, all)| (responses + 1, all + bytes));
        Self { leader: Rc::clone(leader), bytes }
    }
}

impl Drop for Unstored {
    fn drop(&mut self) {
        self.leader.unstored.update(|(responses, all)| (responses - 1, all - self.bytes));
    }
}

fn record_bytes(task: &FollowerTask) -> usize {
    if let FollowerStep::Append { records, .. } = &task.step { records.len() } else { 0 }
}

/// Begins the steps of one response, and waits a moment for them, so that their partitions are in the next request.
pub(super) async fn perform_all<S: ShardSys>(shard: &Rc<Shard<S>>, leader: &Rc<Leader>, tasks: Vec<FollowerTask>) {
    let unstored = Rc::new(Unstored::new(leader, &tasks));
    let unfinished = Rc::new(Cell::new(tasks.len()));
    let this = Rc::clone(shard);
    let from = Rc::clone(leader);
    let count = Rc::clone(&unfinished);
    let is_large = unstored.bytes > LIGHT_BYTES_MAX;
    let steps = async move {
        let mut spare = None;
        let mut tasks = tasks.into_iter();
        while let Some(task) = tasks.next() {
            // Each write reads the clock too.
            this.sys.pace_small_step().await;
            // The next log's state arrives while this one is written.
            if let Some(next) = tasks.as_slice().first().and_then(|next| this.partitions.get(next.partition)) {
                next.prefetch();
            }
            // Order: this waits before `perform` checks the partition's leader and the end of its log.
            let valid_batches = verify_large(&this.sys, &task).await;
            let unstored = (record_bytes(&task) > 0).then(|| Rc::clone(&unstored));
            let shard = Rc::clone(&this);
            let leader = Rc::clone(&from);
            let count = Rc::clone(&count);
            run(&this, &from, &mut spare, async move {
                perform(&shard, &leader, task, valid_batches).await;
                drop(unstored);
                count.set(count.get() - 1);
            });
        }
    };
    // The fetch loop may be dropped, and each step must still be reported.
    let begin = || run(shard, leader, &mut None, steps);
    if is_large && shard.sys.scheduler().class() == Class::Light {
        shard.sys.with_class(Class::Heavy, begin);
    } else {
        begin();
    }
    if unfinished.get() > 0 {
        let timeout = shard.sys.sleep_until(shard.sys.now().plus_ms(REPLICA_STEP_WAIT_MS_MAX.into()));
        first_of(leader.until(|| unfinished.get() == 0), timeout).await;
    }
}

/// Verifies the checksums of a large append in turns. Returns the number of leading batches that have passed.
async fn verify_large(sys: &impl ShardSys, task: &FollowerTask) -> usize {
    let FollowerStep::Append { records, .. } = &task.step else { return 0 };
    let Some(mut checksums) = Checksums::of_large(records) else { return 0 };
    loop {
        let valid_batches = checksums.step();
        sys.pace().await;
        if let Some(valid_batches) = valid_batches {
            return valid_batches;
        }
    }
}

/// Polls `work` once. If it is pending, a task continues it and wakes the fetch loop at the end.
/// Otherwise its memory stays in `spare` for the next call.
fn run<S: ShardSys, F: Future<Output = ()> + 'static>(
    shard: &Shard<S>,
    leader: &Rc<Leader>,
    spare: &mut Option<Pin<Box<F>>>,
    work: F,
) {
    match spare {
        Some(spare) => spare.set(work),
        None => *spare = Some(Box::pin(work)),
    }
    if let Some(work) = spare.take_if(|work| work.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending()) {
        let leader = Rc::clone(leader);
        shard.sys.spawn("replica step", async move {
            work.await;
            leader.changed.raise();
        });
    }
}

/// Performs a step on the log of a partition, and reports it to the fetcher.
async fn perform<S: ShardSys>(shard: &Rc<Shard<S>>, leader: &Leader, task: FollowerTask, valid_batches: usize) {
    let FollowerTask { partition: key, leader_epoch, step } = task;
    // Order: a step begins only while the partition is followed. A leader change then sees its append or truncation.
    let is_current = |log: &Rc<PartitionLog<S>>| is_followed(log, leader_epoch) && leader.fetcher.borrow().follows(key);
    let Some(log) = shard.partitions.get(key).filter(is_current) else { return };
    let performed = match step {
        FollowerStep::Append { from, records, offsets } => {
            // A log that was opened again after a failed write may end elsewhere.
            let end = log.machine().log_end();
            let appended = if from == end {
                append(shard, &log, leader_epoch, records, valid_batches, offsets).await
            } else {
                Err(StoreError::OffsetMismatch { end, from })
            };
            appended.map_err(StepError::Store)
        }
        FollowerStep::ApplyOffsets(offsets) => {
            apply(&log, offsets);
            Ok(())
        }
        FollowerStep::Truncate(leader_end) => Box::pin(truncate(&log, leader_end)).await,
        FollowerStep::TruncateFullyAndStartAt(offset) => {
            tracing::info!(partition = %log.name, %offset, "begun anew: the leader has nothing before that any more");
            let begun = truncation::start_over_at(&log, offset).await;
            begun.map_err(|source| StepError::Reset { offset, source })
        }
        FollowerStep::InstallRemote(tail) => {
            // The store may take so long that the replica leaves and returns, even in the same epoch.
            let is_wanted =
                || is_current(&log) && log.state() != State::Closed && leader.fetcher.borrow().is_installing(key);
            let installed = tiered::follow_behind_remote(&log, &tail, &is_wanted).await;
            if !is_wanted() {
                return;
            }
            installed.map_err(StepError::Install)
        }
        FollowerStep::Refused(error) => return log_fetch_error(leader, &log, error),
    };
    log_starts::store_if_due(shard, &leader.all, &log);
    let mut fetcher = leader.fetcher.borrow_mut();
    fetcher.performed(key, leader_epoch, reported_state(&log));
    let Err(error) = performed else {
        leader.warned.borrow_mut().remove(&key);
        drop(fetcher);
        return leader.hand_over_if_caught_up(key);
    };
    if matches!(log.state(), State::Fenced | State::Closed) {
        fetcher.stop(key, leader_epoch);
    } else {
        fetcher.retry(
            key,
            leader_epoch,
            shard.sys.now().plus_ms(shard.settings.config.cluster.replica_fetch.backoff_ms),
        );
    }
    // A stop, a deletion of the topic and an election are no failures.
    let is_wanted = log.state() != State::Closed && is_followed(&log, leader_epoch) && fetcher.follows(key);
    if is_wanted && leader.warned.borrow_mut().insert(key) {
        tracing::warn!(partition = %log.name, leader = %leader.id, %error, "replica cannot follow its leader");
    }
}

/// Whether the metadata have named no other leader since the request.
fn is_followed<S: ShardSys>(log: &PartitionLog<S>, leader_epoch: LeaderEpoch) -> bool {
    log.machine().leadership() == Leadership::Theirs(leader_epoch)
}

async fn append<S: ShardSys>(
    shard: &Rc<Shard<S>>,
    log: &Rc<PartitionLog<S>>,
    leader_epoch: LeaderEpoch,
    records: bytes::Bytes,
    valid_batches: usize,
    offsets: LeaderOffsets,
) -> Result<(), StoreError> {
    let records = split_records(records, valid_batches, offsets, state_of(log), leader_epoch)?;
    if may_miss_tombstones(log, &records, offsets) {
        tracing::warn!(partition = %log.name, end = %state_of(log).end,
            "log is older than delete.retention.ms and may keep deleted records, so it is fetched again from its start");
        return truncation::start_over_at(log, offsets.log_start).await.map_err(StoreError::Reset);
    }
    if let Some(offset) = records.restart_at {
        truncation::start_over_at(log, offset).await.map_err(StoreError::Reset)?;
    } else if offsets.log_start == state_of(log).end {
        // Order: on a full disk, the append begins a new segment if it knows that all records before it are deleted.
        apply(log, offsets);
    }
    log.expect_replicated(offsets.high_watermark);
    let bytes = records.size_bytes();
    let mut must_sync = false;
    let batches = records.into_batches().inspect(|batch| must_sync = must_sync || needs_sync(shard, log, batch));
    let appended = log.append_replicated(batches).await;
    // The next fetch also acknowledges the batches before a failed write.
    let written = log.machine().written();
    if must_sync && !log.local.sync_below(written).await {
        return Err(StoreError::Sync);
    }
    appended.map_err(StoreError::Append)?;
    count_received(shard, log.key, bytes);
    log.traffic.add(|it| &it.replication_bytes_in, bytes as u64);
    if is_followed(log, leader_epoch) {
        apply(log, offsets);
    }
    Ok(())
}

/// Applies the leader's high watermark and log start offset.
fn apply<S: ShardSys>(log: &Rc<PartitionLog<S>>, offsets: LeaderOffsets) {
    if state_of(log).end >= offsets.high_watermark {
        log.is_first_copy.set(false);
    }
    let offsets = offsets.applied(state_of(log));
    log.set_replicated(offsets.high_watermark);
    if offsets.log_start > log.machine().log_start() {
        retention::raise_log_start(log, offsets.log_start);
    }
}

/// Truncates the log to where it agrees with the leader's. A truncation that changes nothing fails, because the next
/// fetch would get the same response at once.
async fn truncate<S: ShardSys>(log: &Rc<PartitionLog<S>>, leader_end: EpochEnd) -> Result<(), StepError> {
    let before = state_of(log);
    let to = {
        let machine = log.machine();
        truncation_point(machine.epochs(), machine.log_end(), leader_end)
    };
    tracing::info!(partition = %log.name, offset = %to, end = %before.end, "truncated to match the leader's log");
    truncation::truncate_diverged(log, to).await.map_err(|source| StepError::Truncate { offset: to, source })?;
    if state_of(log) == before {
        return Err(StepError::NothingToTruncate { leader_end, log: before });
    }
    Ok(())
}

/// Logs a leader's error for a partition. Lasting errors get one warning, and transient ones a debug message.
fn log_fetch_error<S: ShardSys>(leader: &Leader, log: &PartitionLog<S>, error: ErrorCode) {
    let (partition, name) = (&log.name, error.name());
    if lacks_right(error) {
        if !leader.is_forbidden.replace(true) {
            tracing::warn!(%partition, leader = %leader.id, error = name, "leader does not let this broker fetch; {RIGHTS}");
        }
    } else if let Some(why) = explain_fetch_error(error)
        && leader.warned.borrow_mut().insert(log.key)
    {
        tracing::warn!(%partition, leader = %leader.id, error = name, "replica cannot follow its leader: {why}");
    } else {
        tracing::debug!(%partition, %error, "leader refuses to answer");
    }
}

/// Explains a fetch error to the operator. `None` if it only means that one of the two brokers has stale metadata.
fn explain_fetch_error(error: ErrorCode) -> Option<&'static str> {
    match error {
        ErrorCode::NOT_LEADER_OR_FOLLOWER
        | ErrorCode::FENCED_LEADER_EPOCH
        | ErrorCode::UNKNOWN_LEADER_EPOCH
        | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        | ErrorCode::UNKNOWN_TOPIC_ID
        | ErrorCode::INCONSISTENT_TOPIC_ID => None,
        ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE => Some(
            "it needs records that are only in tiered storage, and the leader does not know their leader epochs; elect \
             another leader",
        ),
        _ => Some("the leader answers with an error; its log may name the cause"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lasting_errors_are_explained() {
        assert!(explain_fetch_error(ErrorCode(109)).is_some_and(|why| why.contains("tiered storage")));
        assert!(explain_fetch_error(ErrorCode::KAFKA_STORAGE_ERROR).is_some());
        assert_eq!(explain_fetch_error(ErrorCode::UNKNOWN_LEADER_EPOCH), None);
    }
}
