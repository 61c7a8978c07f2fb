//! Queues and runs the moves of a shard's logs between data directories.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use corelane_core::base::Monotonic;
use corelane_core::limits::{
    HOUSEKEEPING_INTERVAL_MS, LOG_MOVE_REST_BYTES, LOG_MOVE_REST_BYTES_MAX, MOVE_MARGIN_BYTES,
};

use crate::error_hints::WithRemedy;
use crate::shard::calls::{MoveLog, RunMove, WriteCheckpoints};
use crate::shard::partitions::OpenFailure;
use crate::shard::topology::FIRST_SHARD;
use crate::shard::{Shard, ShardSys};
use crate::storage::{
    CheckpointScope, DiskId, Location, LogCopy, LogDirectory, LogMove, MoveError, MoveFolder, MoveId, NodeStorage,
    PartitionLog, State, SwitchError,
};
use crate::sys::Class;
use crate::task_sync::first_of;

/// Serves [`Shard::move_log`] on the log's owner.
pub(crate) async fn request<S: ShardSys>(shard: &Rc<Shard<S>>, call: MoveLog) -> Result<(), MoveError> {
    let MoveLog(key, target, rate) = call;
    let storage = &shard.node().storage;
    let directory = storage.directories.get(target).filter(|it| it.has_partitions).ok_or(MoveError::Offline)?;
    let found = shard.partitions.get(key);
    let has_failed = shard.partitions.open_failure(key).is_some_and(|cause| cause != OpenFailure::Busy);
    if found.as_ref().map_or(has_failed, |log| log.is_refused()) {
        return Err(MoveError::Offline);
    }
    // A cancellation waits for no disk.
    let is_elsewhere = found.is_some_and(|log| log.disk() != target);
    let space = if is_elsewhere { directory.space(&shard.sys).await } else { None };
    let log = shard.partitions.get(key).filter(|_| !shard.stopping.get()).ok_or(MoveError::NotHere)?;
    let pending = storage.moves.pending(key);
    if log.disk() == target {
        if let Some((id, _)) = pending {
            storage.moves.end(id);
            log.end_listing();
            tracing::info!(partition = %log.name, "move to another data directory cancelled");
        }
        return Ok(());
    }
    if let Some((id, _)) = pending.filter(|(_, it)| it.target == target) {
        storage.moves.update(id, &|it| it.rate = rate);
        return Ok(());
    }
    check_movable(&log, &storage.directories[log.disk()], directory)?;
    let needed_bytes = size_of_log(&log).bytes + storage.moves.incoming_bytes(target) + MOVE_MARGIN_BYTES;
    if space.ok_or(MoveError::Offline)?.usable_bytes.saturating_sub(directory.floor_bytes()) < needed_bytes {
        return Err(MoveError::NoRoom);
    }
    enqueue(shard, &log, target, rate);
    Ok(())
}

/// Restarts the moves that a crash has interrupted.
pub(crate) async fn resume<S: ShardSys>(shard: &Shard<S>) {
    let catalog = shard.catalog();
    for (key, target) in shard.node().storage.moves.take_interrupted() {
        if let Err(error) = shard.move_log(key, target, None).await
            && let Some(topic) = catalog.topic_by_id(key.topic)
        {
            warn_of_failure(&topic.partition_name(key.index), &shard.directories()[target], &error);
        }
    }
}

/// Runs a move. Returns once the log is in its target, or the move has failed or was cancelled.
pub(crate) async fn run<S: ShardSys>(shard: &Rc<Shard<S>>, id: MoveId) {
    // The previous move of this log may not have deleted its source folder yet.
    shard.partitions.moves.ended(&id.key).await;
    let storage = &shard.node().storage;
    let wanted = storage.moves.pending(id.key).filter(|(current, _)| *current == id);
    let Some((log, (_, LogMove { source, target, bytes, .. }))) = shard.partitions.get(id.key).zip(wanted) else {
        return storage.moves.end(id);
    };
    shard.partitions.moves.begin(id.key);
    let running = Move { shard: Rc::clone(shard), storage: Arc::clone(storage), log, id, source, target };
    tracing::info!(partition = %running.log.name, from = %running.source().path.display(),
        to = %running.target().path.display(), bytes, "moving a log to another data directory");
    match running.copy_until_switched().await {
        Some(retired) => shard.sys.spawn_as(Class::Background, "moved log", running.delete_source(retired)),
        None => running.end(),
    }
}

fn warn_of_failure(partition: &str, target: &LogDirectory, error: &dyn std::fmt::Display) {
    tracing::warn!(%partition, to = %target.path.display(), %error,
        "move to another data directory given up; the log stays where it is");
}

fn check_movable<S: ShardSys>(
    log: &PartitionLog<S>,
    source: &LogDirectory,
    target: &LogDirectory,
) -> Result<(), MoveError> {
    match log.state() {
        State::Closed => Err(MoveError::NotHere),
        State::Fenced => Err(MoveError::Offline),
        // The source could not be retired, and its fsync would fence a log that still serves readers.
        _ if source.has_failed_probe() => Err(MoveError::Offline),
        _ if target.is_cordoned() => Err(MoveError::Cordoned),
        _ if target.pauses_copies() => Err(MoveError::NoRoom),
        _ if target.is_failing() => Err(MoveError::Offline),
        _ => Ok(()),
    }
}

struct LogSize {
    bytes: u64,
    /// The number of offsets in the local segments.
    offsets: u64,
}

fn size_of_log<S: ShardSys>(log: &PartitionLog<S>) -> LogSize {
    let machine = log.machine();
    LogSize {
        bytes: machine.segments().iter().map(|it| it.bytes).sum(),
        offsets: (machine.log_end() - machine.local_start()).unsigned_abs(),
    }
}

fn enqueue<S: ShardSys>(shard: &Rc<Shard<S>>, log: &PartitionLog<S>, target: DiskId, rate: Option<u64>) {
    let storage = &shard.node().storage;
    let LogSize { bytes, offsets } = size_of_log(log);
    let source = log.disk();
    let owner = shard.sys.shard();
    let new = LogMove { owner, source, target, rate, bytes, copied_bytes: 0, offsets, is_switched: false };
    if storage.moves.add(log.key, new) {
        run_queue(shard);
    }
}

fn run_queue<S: ShardSys>(shard: &Rc<Shard<S>>) {
    let caller = Rc::clone(shard);
    shard.sys.spawn_as(Class::Background, "log moves", async move {
        let moves = &caller.node().storage.moves;
        while let Some((id, owner)) = moves.next() {
            caller.sys.pace().await;
            first_of(caller.call(owner, RunMove(id)), watch(&caller, id)).await;
            moves.note_returned(id);
        }
    });
}

/// Lets other moves pass whenever this one hangs. Never returns.
async fn watch<S: ShardSys>(shard: &Rc<Shard<S>>, id: MoveId) {
    let storage = &shard.node().storage;
    loop {
        shard.sys.sleep_until(shard.sys.now().plus_ms(HOUSEKEEPING_INTERVAL_MS)).await;
        if let Some(target) = storage.moves.note_idle(id, HOUSEKEEPING_INTERVAL_MS) {
            tracing::warn!(to = %storage.directories[target].path.display(),
                "a move between data directories waits for a disk; moves to other directories go first");
            run_queue(shard);
        }
    }
}

struct Move<S: ShardSys> {
    shard: Rc<Shard<S>>,
    storage: Arc<NodeStorage>,
    log: Rc<PartitionLog<S>>,
    id: MoveId,
    source: DiskId,
    target: DiskId,
}

impl<S: ShardSys> Move<S> {
    fn source(&self) -> &LogDirectory {
        &self.storage.directories[self.source]
    }

    fn target(&self) -> &LogDirectory {
        &self.storage.directories[self.target]
    }

    fn entry(&self) -> Option<LogMove> {
        self.storage.moves.update(self.id, &|_| {})
    }

    fn end(&self) {
        self.log.end_listing();
        self.storage.moves.end(self.id);
        self.shard.partitions.moves.end(self.id.key);
    }

    /// Fails if the move must not go on.
    fn check(&self) -> io::Result<LogMove> {
        if self.shard.stopping.get() {
            return Err(io::Error::other("the broker stops; ask for the move again after its start"));
        }
        check_movable(&self.log, self.source(), self.target()).map_err(io::Error::other)?;
        self.entry().ok_or_else(|| io::ErrorKind::Interrupted.into())
    }

    /// Copies the log and switches to the copy. Returns the renamed source folder, or `None` if the move did not
    /// succeed.
    async fn copy_until_switched(&self) -> Option<MoveFolder> {
        let sys = &self.shard.sys;
        let error = loop {
            if let Err(error) = self.check() {
                break error;
            }
            if let Err(error) = sys.run_as(Class::Light, LogCopy::begin_move(&self.log)).await {
                self.log.end_move();
                break error;
            }
            let mut copy = LogCopy::new(&self.log, self.shard.storage.disk(self.target));
            let outcome = self.copy_and_switch(&mut copy).await;
            self.log.end_move();
            let error = match outcome {
                Ok(()) => return Some(copy.folder.retired_in(&self.source().path)),
                Err(SwitchError::InDoubt) => return None,
                Err(SwitchError::Abandoned(error)) => error,
            };
            warn_if_left(&copy.folder, copy.folder.delete(sys).await);
            if !self.log.is_copy_outdated() {
                break error;
            }
            tracing::info!(partition = %self.log.name, "the log was truncated or reopened, so its move begins again");
        };
        if self.entry().is_some() {
            warn_of_failure(&self.log.name, self.target(), &WithRemedy(&error));
        }
        None
    }

    async fn copy_and_switch(&self, copy: &mut LogCopy<S>) -> Result<(), SwitchError> {
        copy.create_folder().await?;
        self.catch_up(copy).await?;
        self.announce().await?;
        // Appends need not wait for the copy of the records that came meanwhile.
        copy.begin_pass().await?;
        while copy.step().await?.is_some() {}
        let check = || self.check().map(drop);
        self.shard.sys.run_as(Class::Light, copy.switch(&check, &|| self.note_switched())).await
    }

    /// Gets the log into the target's checkpoints. A write lists all logs, so it serves the waiting moves too.
    async fn announce(&self) -> io::Result<()> {
        self.log.announce_directory(self.target);
        if !self.log.is_listed_in(self.target) {
            self.for_each_incoming(PartitionLog::begin_listing).await;
            let checkpoints = WriteCheckpoints(self.target, CheckpointScope::All);
            self.shard.call(FIRST_SHARD, checkpoints).await.map_err(io::Error::other)?;
            self.for_each_incoming(PartitionLog::confirm_listing).await;
        }
        Ok(())
    }

    /// Visits the logs of this shard that are to move to the same target.
    async fn for_each_incoming(&self, visit: fn(&PartitionLog<S>, DiskId)) {
        for (key, _) in self.storage.moves.list() {
            self.shard.sys.pace_small_step().await;
            if let Some(log) = self.shard.partitions.get(key)
                && self.storage.moves.pending(key).is_some_and(|(_, it)| it.target == self.target)
            {
                visit(&log, self.target);
            }
        }
    }

    /// Makes passes until little is left to copy, and little of the source is unsynced.
    async fn catch_up(&self, copy: &mut LogCopy<S>) -> io::Result<()> {
        let mut paid_until = self.shard.sys.now();
        copy.begin_pass().await?;
        loop {
            let pass_bytes = copy.due_bytes();
            while let Some(piece_bytes) = copy.step().await? {
                let LogSize { bytes, offsets } = size_of_log(&self.log);
                let copied_bytes = copy.copied_bytes();
                self.storage.moves.update(self.id, &|it| *it = LogMove { bytes, copied_bytes, offsets, ..*it });
                paid_until = self.throttle(paid_until, piece_bytes).await?;
            }
            let written = self.log.machine().written();
            self.log.local.sync_below(written).await;
            copy.begin_pass().await?;
            let rest_bytes = copy.due_bytes();
            if rest_bytes < LOG_MOVE_REST_BYTES || (pass_bytes..LOG_MOVE_REST_BYTES_MAX).contains(&rest_bytes) {
                return Ok(());
            }
        }
    }

    /// Waits until the rate limit allows `bytes` to have been copied after `since`, and returns that time. The rate may
    /// change meanwhile.
    async fn throttle(&self, since: Monotonic, bytes: u64) -> io::Result<Monotonic> {
        loop {
            let rates = [self.check()?.rate, self.shard.catalog().broker.replication_rates.log_dirs];
            if self.log.is_copy_outdated() {
                return Err(io::ErrorKind::Interrupted.into());
            }
            let rate = rates.into_iter().flatten().min().unwrap_or(u64::MAX) / self.storage.moves.copying().max(1);
            let due = Monotonic(since.0 + bytes * 1_000_000_000 / rate.max(1));
            let now = self.shard.sys.now();
            if due <= now {
                // A long delay must not allow a burst.
                return Ok(if due.plus_ms(HOUSEKEEPING_INTERVAL_MS) < now { now } else { due });
            }
            self.shard.sys.sleep_until(due.min(now.plus_ms(HOUSEKEEPING_INTERVAL_MS))).await;
        }
    }

    fn note_switched(&self) {
        let Self { shard, storage, log, .. } = self;
        if log.state() == State::Closed {
            return;
        }
        shard.storage.disk(self.source).remove_log();
        shard.storage.disk(self.target).add_log();
        storage.locations.set(log.key, Location { directory: Some(self.target), ..Location::default() });
        // The task that reports directories looks at the logs again.
        shard.node().logs.late_openings.fetch_add(1, Ordering::Release);
        if storage.moves.update(self.id, &|it| it.is_switched = true).is_none() {
            // The move was cancelled or replaced during its commit, and that request was accepted.
            let (wanted, rate) = storage.moves.cancel(log.key).map_or((self.source, None), |it| (it.target, it.rate));
            if wanted != self.target {
                enqueue(shard, log, wanted, rate);
            }
        }
    }

    /// Whether the controllers still expect the log in its source. A single node reports no directories.
    fn awaits_assignment(&self) -> bool {
        let config = &self.shard.settings.config;
        let catalog = self.shard.catalog();
        let partition = catalog.image.topic_by_id(self.id.key.topic).and_then(|it| it.partition(self.id.key.index));
        config.takes_members()
            && partition.and_then(|it| it.assigned_directory(config.node_id)) == Some(self.source().id)
    }

    async fn delete_source(self, retired: MoveFolder) {
        let sys = &self.shard.sys;
        while self.awaits_assignment() && self.log.is_intact() && !self.shard.stopping.get() {
            sys.sleep_until(sys.now().plus_ms(HOUSEKEEPING_INTERVAL_MS)).await;
        }
        if self.log.state() == State::Fenced || self.target().is_broken() {
            // The source may be all that is left of the log.
            warn_if_left(&retired, Err(io::Error::other(MoveError::Offline)));
        } else {
            warn_if_left(&retired, retired.delete_with_mark(sys, &self.target().path.join(&self.log.name)).await);
        }
        tracing::info!(partition = %self.log.name, to = %self.target().path.display(),
            "log moved to another data directory");
        self.end();
    }
}

fn warn_if_left(folder: &MoveFolder, deleted: io::Result<()>) {
    if let Err(error) = deleted {
        tracing::warn!(folder = %folder.path().display(), %error, "this folder of a move stays until the next start");
    }
}
