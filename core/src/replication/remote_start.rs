//! The state with which a replica goes on behind remote records that it has never stored.
//!
//! It needs the leader epochs and the producers as of its first local offset. Each remote segment has both as of its
//! end. If an unclean election has outdated that end, the producers are rebuilt from an earlier snapshot and the remote
//! batches after it.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use crate::base::{LeaderEpoch, Offset, Timestamp};
use crate::log::epochs::LeaderEpochs;
use crate::log::producers::ProducerStates;
use crate::record::{Batch, BatchError, EndMarker};
use crate::remote::history::{Lineage, Readable, RemoteHistory};
use crate::remote::manifest::InvalidObject;
use crate::remote::segment::{RemoteSegment, SegmentState};

/// The part of the leader's log that a follower must fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderTail {
    pub log_start: Offset,
    /// The records before it have a remote copy.
    pub start: Offset,
    /// The leader's epochs, from the record before `start` on.
    pub epochs: LeaderEpochs,
}

impl LeaderTail {
    /// The copy behind which the follower goes on.
    #[must_use]
    pub fn last_copy(&self, history: &RemoteHistory) -> Option<Readable> {
        let lineage = Lineage { epochs: &self.epochs, end: Offset(i64::MAX) };
        let around = finished(history).filter(|it| (it.start..=it.end).contains(&self.start));
        match around.filter(|it| lineage.shared_end(it) == it.end).min_by_key(|it| it.end) {
            Some(segment) => Some(whole(segment)),
            // The leader may upload nothing more until this follower is in sync, so there is no point in waiting.
            None => history.find(self.start.plus(-1), lineage).map(|copy| Readable { end: self.start, ..copy }),
        }
    }
}

fn finished(history: &RemoteHistory) -> impl Iterator<Item = &Arc<RemoteSegment>> {
    history.segments().filter(|segment| segment.state == SegmentState::CopyFinished)
}

fn whole(segment: &Arc<RemoteSegment>) -> Readable {
    Readable { segment: Arc::clone(segment), end: segment.end }
}

/// The epoch of the last record of a copy.
#[must_use]
pub fn last_epoch_of(copy: &Readable) -> LeaderEpoch {
    copy.segment.epochs.iter().rfind(|entry| entry.start_offset < copy.end).map_or(LeaderEpoch::NONE, |it| it.epoch)
}

/// The copy behind which a leader without a log goes on. As in the election of the best copy, a later epoch beats a
/// higher offset.
#[must_use]
pub fn newest_copy(history: &RemoteHistory) -> Option<Readable> {
    finished(history).map(whole).max_by_key(|copy| (last_epoch_of(copy), copy.end))
}

/// The leader epochs of a log that has the records from `log_start` to the end of `copy`. `file` is the copy's
/// checkpoint of epochs.
///
/// # Errors
/// The file is malformed, or contradicts the segment's record.
pub fn epochs_up_to(copy: &Readable, file: &[u8], log_start: Offset) -> Result<LeaderEpochs, InvalidObject> {
    let parsed = LeaderEpochs::parse(&String::from_utf8_lossy(file));
    let mut epochs = parsed.map_err(|error| InvalidObject(format!("its leader epochs cannot be read: {error}")))?;
    epochs.truncate_to(copy.end);
    if epochs.latest().map(|last| last.epoch) != Some(last_epoch_of(copy)) {
        return Err(InvalidObject("its leader epochs are not those of its segment".to_owned()));
    }
    epochs.advance_to(log_start);
    Ok(epochs)
}

/// The way to the producers as of the end of a log that is all remote.
#[derive(Debug)]
pub struct ReplayPlan {
    /// The last copy whose snapshot belongs to the log. Retention may have left none.
    pub snapshot: Option<Readable>,
    /// The copies with the batches after that snapshot.
    pub copies: Vec<Readable>,
}

impl ReplayPlan {
    /// `None` if the copies have a gap.
    #[must_use]
    pub fn new(history: &RemoteHistory, lineage: Lineage<'_>) -> Option<Self> {
        let log_start = lineage.epochs.entries().first()?.start_offset;
        let fitting = finished(history).filter(|it| it.end > log_start && lineage.shared_end(it) == it.end);
        let snapshot = fitting.max_by_key(|it| it.end).map(whole);
        let from = snapshot.as_ref().map(|it| it.end).or_else(|| history.first_copied(log_start, lineage))?;
        let copies: Vec<Readable> = history.chain(from, lineage).collect();
        (copies.last().map_or(from, |last| last.end) == lineage.end).then_some(Self { snapshot, copies })
    }
}

/// Replays the batches of remote segments, which arrive in pieces.
#[derive(Debug, Default)]
pub struct ProducerReplay {
    producers: ProducerStates,
    /// Segments may overlap, so batches below it are skipped.
    next: Offset,
    /// The beginning of a batch whose rest is in the next piece.
    incomplete: Bytes,
}

impl ProducerReplay {
    /// Begins with a snapshot as of `end`.
    ///
    /// # Errors
    /// The snapshot is corrupt.
    pub fn after(snapshot: &[u8], end: Offset) -> Result<Self, InvalidObject> {
        let producers = ProducerStates::from_snapshot(snapshot, end)
            .map_err(|error| InvalidObject(format!("its producer snapshot cannot be read: {error}")))?;
        Ok(Self { producers, next: end, incomplete: Bytes::new() })
    }

    /// Bounds the producers that a long replay collects: see [`ProducerStates::expect_history`].
    pub fn limit_producers(&mut self, producers_max: usize, wall: Timestamp) {
        self.producers.set_limit(producers_max);
        self.producers.expect_history(Offset(i64::MAX), wall);
    }

    /// Takes the next bytes of a segment, of which the batches below `end` count. `is_last` says that the segment ends
    /// with them. Returns true once it needs no more of this segment.
    ///
    /// # Errors
    /// A batch is corrupt.
    pub fn feed(&mut self, piece: &[u8], is_last: bool, end: Offset) -> Result<bool, InvalidObject> {
        let mut run = BytesMut::from(&std::mem::take(&mut self.incomplete)[..]);
        run.extend_from_slice(piece);
        let mut run = run.freeze();
        while self.next < end && !run.is_empty() {
            let batch = match Batch::split_stored(&mut run) {
                Ok(batch) if batch.is_crc_valid() => batch,
                Err(BatchError::Incomplete { .. }) if !is_last => {
                    self.incomplete = run;
                    return Ok(false);
                }
                _ => return Err(InvalidObject(format!("a batch from offset {} on is damaged", self.next))),
            };
            let header = batch.header();
            if header.base_offset() >= end {
                return Ok(true);
            }
            if header.last_offset() >= self.next {
                let marker = if header.attributes().is_control() { EndMarker::parse(&batch.payload()) } else { None };
                self.producers.replay(header, marker);
                self.next = header.last_offset().plus(1);
            }
        }
        Ok(is_last || self.next >= end)
    }

    /// The contents of a snapshot file.
    #[must_use]
    pub fn to_snapshot(&self) -> Bytes {
        self.producers.to_snapshot()
    }
}
