//! The checkpoint files in the data directory: offsets of all partitions, in Kafka's format.
//!
//! Everything below the recovery point of a partition is on the device. After a reboot, a start checks everything above
//! it. The recovery point may lag behind what was synced, but it never runs ahead.

use std::io;
use std::path::Path;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use corelane_core::base::{Offset, PartitionIndex};
use corelane_core::compact::CompactCollect;
use corelane_core::log::recovery::CrashScope;
use corelane_core::log::{OffsetCheckpoint, PreviousRun};

use super::directories::DiskId;
use super::reserve_file::{Priority, Reserve};
use crate::sys::Sys;

pub(crate) const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";
const LOG_STARTS: &str = "log-start-offset-checkpoint";
const HIGH_WATERMARKS: &str = "replication-offset-checkpoint";
const CLEANED: &str = "cleaner-offset-checkpoint";

/// How the checkpoint files name a partition.
pub(crate) type LogName = (String, PartitionIndex);

/// Lowers the entries of a log that lie beyond its end, on the shard that writes the files.
pub(crate) type LowerEntries = Rc<dyn Fn(LogName, Offset) -> Pin<Box<dyn Future<Output = io::Result<()>>>>>;

/// Whether a log is open, or why it is not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Availability {
    /// It was recovered and opened.
    Open,
    /// Opening it failed, and will be retried.
    Failed,
    /// Opening it failed because its disk is full, and will be retried.
    NoSpace,
    /// It was refused for its content, and stays offline until the next start.
    Refused,
    /// It has lost records, and is opened once the controllers know that.
    Lost,
}

/// The offsets of one partition, as the checkpoint files store them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckpointOffsets {
    pub topic: String,
    pub index: PartitionIndex,
    pub directory: DiskId,
    /// The data directory that it is about to move to, whose files list it too.
    pub next_directory: Option<DiskId>,
    /// All records below this offset are synced.
    pub recovery_point: Offset,
    /// First offset of the log.
    pub log_start: Offset,
    pub high_watermark: Offset,
    /// All records below this offset were compacted.
    pub cleaned_to: Option<Offset>,
    /// Bytes of its segments.
    pub bytes: u64,
    /// A log that was never opened has the offsets that the start found.
    pub availability: Availability,
}

impl CheckpointOffsets {
    /// The name of the partition and the highest of its offsets, as a map entry.
    pub(crate) fn highest(&self) -> (LogName, Offset) {
        let highest = self.recovery_point.max(self.log_start).max(self.high_watermark);
        ((self.topic.clone(), self.index), self.cleaned_to.map_or(highest, |cleaned| cleaned.max(highest)))
    }
}

/// The checkpoint files as the broker found them when it started.
#[derive(Clone, Debug)]
pub(crate) struct Checkpoints {
    /// The way in which the last run ended.
    pub(crate) previous: PreviousRun,
    /// A [sync has failed](super::failed_sync) on this boot, in the last run or in a recovery.
    has_failed_sync: Arc<AtomicBool>,
    recovery_points: OffsetCheckpoint,
    log_starts: OffsetCheckpoint,
    cleaned: OffsetCheckpoint,
    high_watermarks: OffsetCheckpoint,
}

impl Default for Checkpoints {
    /// The checkpoints of an empty directory.
    fn default() -> Self {
        Self::nothing(PreviousRun::OtherBoot)
    }
}

impl Checkpoints {
    /// Checkpoints without any partition.
    pub(in crate::storage) fn nothing(previous: PreviousRun) -> Self {
        let nothing = OffsetCheckpoint::default;
        Self {
            previous,
            has_failed_sync: Arc::default(),
            recovery_points: nothing(),
            log_starts: nothing(),
            cleaned: nothing(),
            high_watermarks: nothing(),
        }
    }

    /// Reads the files. A missing or damaged one counts as empty, which makes the start check everything.
    pub(crate) async fn read<S: Sys>(sys: &S, root: &Path, previous: PreviousRun) -> io::Result<Self> {
        Ok(Self {
            previous,
            has_failed_sync: Arc::default(),
            recovery_points: read(sys, root, RECOVERY_POINTS).await?,
            log_starts: read(sys, root, LOG_STARTS).await?,
            cleaned: read(sys, root, CLEANED).await?,
            high_watermarks: read(sys, root, HIGH_WATERMARKS).await?,
        })
    }

    /// Whether the page cache may have bytes above the recovery points that no sync would write.
    pub(in crate::storage) fn has_failed_sync(&self) -> bool {
        self.has_failed_sync.load(Ordering::Relaxed)
    }

    pub(crate) fn note_failed_sync(&self) {
        self.has_failed_sync.store(true, Ordering::Relaxed);
    }

    /// The entries of all files.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (LogName, Offset)> {
        let files = [&self.recovery_points, &self.log_starts, &self.cleaned, &self.high_watermarks];
        files.into_iter().flat_map(|file| &file.offsets).map(|(name, offset)| (name.clone(), *offset))
    }

    /// The recovery point of a partition; 0 if it has none.
    pub(crate) fn recovery_point(&self, topic: &str, index: PartitionIndex) -> Offset {
        self.recovery_points.offsets.get(&(topic.to_owned(), index)).copied().unwrap_or(Offset(0))
    }

    /// The part of a partition's log that the end of the last run can have damaged.
    pub(crate) fn scope(&self, topic: &str, index: PartitionIndex, is_replica: bool) -> CrashScope {
        let high_watermark = is_replica.then(|| self.high_watermark(topic, index));
        let scope = CrashScope::new(
            self.previous,
            self.recovery_point(topic, index),
            self.log_start(topic, index),
            high_watermark,
        );
        let scope = if is_replica && self.has(topic, index) { scope.with_checkpoint() } else { scope };
        scope.with_cleaned_to(self.cleaned_to(topic, index))
    }

    /// Whether the partition has a checkpointed recovery point.
    pub(crate) fn has(&self, topic: &str, index: PartitionIndex) -> bool {
        self.recovery_points.offsets.contains_key(&(topic.to_owned(), index))
    }

    /// The offsets of a partition whose log is not open.
    pub(crate) fn checkpoint_offsets(
        &self,
        directory: DiskId,
        topic: &str,
        index: PartitionIndex,
        availability: Availability,
    ) -> CheckpointOffsets {
        CheckpointOffsets {
            topic: topic.to_owned(),
            index,
            directory,
            next_directory: None,
            recovery_point: self.recovery_point(topic, index),
            log_start: self.log_start(topic, index),
            high_watermark: self.high_watermark(topic, index),
            cleaned_to: self.cleaned_to(topic, index),
            bytes: 0,
            availability,
        }
    }

    /// Everything below this offset was compacted, if the partition ever was.
    pub(in crate::storage) fn cleaned_to(&self, topic: &str, index: PartitionIndex) -> Option<Offset> {
        self.cleaned.offsets.get(&(topic.to_owned(), index)).copied()
    }

    /// The high watermark of a partition when the file was written; 0 if it has none. It may have risen since.
    pub(crate) fn high_watermark(&self, topic: &str, index: PartitionIndex) -> Offset {
        self.high_watermarks.offsets.get(&(topic.to_owned(), index)).copied().unwrap_or(Offset(0))
    }

    /// The start of a partition's log at a clean stop. Kafka leaves it out if it is that of the first segment.
    pub(crate) fn log_start_at_stop(&self, topic: &str, index: PartitionIndex) -> Option<Offset> {
        let entry = self.log_starts.offsets.get(&(topic.to_owned(), index));
        entry.copied().filter(|_| self.previous == PreviousRun::Stopped)
    }

    /// The start of a partition's log, if it is not that of the first segment; 0 otherwise.
    pub(crate) fn log_start(&self, topic: &str, index: PartitionIndex) -> Offset {
        self.log_starts.offsets.get(&(topic.to_owned(), index)).copied().unwrap_or(Offset(0))
    }
}

/// The files that one write replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckpointScope {
    All,
    /// Only `log-start-offset-checkpoint`. As with Kafka, it leaves out the logs that start with their first segment.
    LogStarts,
}

/// The new contents of the files. On a large broker, they take many milliseconds to build.
pub(crate) struct CheckpointTexts {
    files: Vec<(&'static str, Bytes)>,
    has_cleaned_logs: bool,
}

impl CheckpointTexts {
    pub(crate) fn new(logs: &[CheckpointOffsets], scope: CheckpointScope) -> Self {
        let text = |offset: fn(&CheckpointOffsets) -> Option<Offset>| {
            let offsets = logs.iter().filter_map(|log| offset(log).map(|it| ((log.topic.clone(), log.index), it)));
            Bytes::from(OffsetCheckpoint { offsets: offsets.collect_map() }.to_text())
        };
        let log_starts = (LOG_STARTS, text(|log| Some(log.log_start)));
        let files = match scope {
            CheckpointScope::LogStarts => vec![log_starts],
            CheckpointScope::All => vec![
                (RECOVERY_POINTS, text(|log| Some(log.recovery_point))),
                log_starts,
                (HIGH_WATERMARKS, text(|log| Some(log.high_watermark))),
                (CLEANED, text(|log| log.cleaned_to)),
            ],
        };
        Self { files, has_cleaned_logs: logs.iter().any(|log| log.cleaned_to.is_some()) }
    }

    pub(crate) async fn write<S: Sys>(&self, sys: &S, root: &Path) -> io::Result<()> {
        for (name, text) in &self.files {
            // Even an empty file replaces an existing one: an old entry would count for the next topic of that name.
            let is_optional = *name == CLEANED && !self.has_cleaned_logs;
            if !is_optional || sys.read_file(root.join(name)).await?.is_some_and(|bytes| !bytes.is_empty()) {
                replace(sys, &root.join(name), text.clone()).await?;
            }
        }
        Ok(())
    }
}

/// Lowers the entries that lie beyond the ends of these logs, to the values that the logs assumed when they were
/// opened.
pub(crate) async fn lower<S: Sys>(sys: &S, root: &Path, ends: &[(LogName, Offset)]) -> io::Result<()> {
    for file in [LOG_STARTS, RECOVERY_POINTS, HIGH_WATERMARKS, CLEANED] {
        let mut checkpoint = read(sys, root, file).await?;
        let mut has_changed = false;
        for (name, end) in ends {
            if checkpoint.offsets.get(name).is_some_and(|offset| offset > end) {
                has_changed = true;
                if file == CLEANED {
                    checkpoint.offsets.remove(name);
                } else {
                    checkpoint.offsets.insert(name.clone(), *end);
                }
            }
        }
        if has_changed {
            let text = sys.spawn_blocking(move || checkpoint.to_text()).await;
            replace(sys, &root.join(file), Bytes::from(text)).await?;
        }
    }
    // An earlier try may have replaced a file, and failed before its name was on the device.
    sys.sync_directory(root.to_owned()).await
}

async fn read<S: Sys>(sys: &S, root: &Path, name: &str) -> io::Result<OffsetCheckpoint> {
    let Some(bytes) = sys.read_file(root.join(name)).await? else { return Ok(OffsetCheckpoint::default()) };
    let parsed = sys.spawn_blocking(move || {
        let text = std::str::from_utf8(&bytes).map_err(|error| error.to_string())?;
        OffsetCheckpoint::parse(text).map_err(|error| error.to_string())
    });
    Ok(parsed.await.unwrap_or_else(|error| {
        tracing::warn!(file = name, %error, "checkpoint is corrupt and not used");
        OffsetCheckpoint::default()
    }))
}

async fn replace<S: Sys>(sys: &S, path: &Path, contents: Bytes) -> io::Result<()> {
    Reserve::beside(sys, path, Priority::Partition).replace_file(path, contents).await
}
