//! The remote segments of the model's partition, and the installation of their state.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::super::{ProducerReplay, ReplayPlan, epochs_up_to};
use super::memory_log::MemoryLog;
use crate::base::{NodeId, Offset, ProducerId, Timestamp, Uuid};
use crate::log::producers::ProducerStates;
use crate::record::Batch;
use crate::remote::history::{Lineage, Readable, RemoteHistory};
use crate::remote::segment::{RemoteSegment, SegmentChange, SegmentState};

/// Smaller than a batch, so that every batch of a replay is split.
const PIECE_BYTES: usize = 50;

#[derive(Default)]
pub(super) struct Bucket {
    pub(super) history: RemoteHistory,
    objects: BTreeMap<Uuid, Objects>,
    pub(super) installs: usize,
    /// Installs within a segment whose end is outdated.
    pub(super) replays: usize,
}

struct Objects {
    batches: Vec<Batch>,
    epochs: String,
    snapshot: Bytes,
}

fn producers_after<'a>(batches: impl IntoIterator<Item = &'a Batch>) -> ProducerStates {
    let mut producers = ProducerStates::new();
    for batch in batches {
        producers.replay(batch.header(), None);
    }
    producers
}

fn last_offsets(producers: &ProducerStates) -> BTreeMap<ProducerId, Option<Offset>> {
    producers.iter().map(|(id, entry)| (id, entry.last_data_offset())).collect()
}

impl Bucket {
    pub(super) fn copied_to(&self, log: &MemoryLog) -> Offset {
        self.history.copied_to(log.start, Lineage { epochs: &log.epochs, end: log.end })
    }

    /// Uploads a segment that begins up to `overlap` batches before the first one without a copy, and has up to `new`
    /// batches from there on.
    pub(super) fn upload(&mut self, log: &MemoryLog, high_watermark: Offset, overlap: usize, new: usize) {
        let position = |offset| log.batches.partition_point(|batch| batch.header().last_offset() < offset);
        let first_new = position(self.copied_to(log));
        let last = position(high_watermark).min(first_new + new);
        if last <= first_new {
            return;
        }
        let batches = log.batches[first_new.saturating_sub(overlap)..last].to_vec();
        let end = log.batches[last - 1].header().last_offset().plus(1);
        let start = batches[0].header().base_offset();
        let mut epochs = log.epochs.clone();
        epochs.truncate_to(end);
        let mut own_epochs = epochs.clone();
        own_epochs.advance_to(start);
        let segment = RemoteSegment {
            id: Uuid((self.objects.len() as u128 + 1).to_be_bytes()),
            start,
            end,
            max_timestamp: Timestamp(0),
            broker: NodeId(0),
            event_time: Timestamp(0),
            epochs: own_epochs.entries().to_vec(),
            bytes: 0,
            custom_metadata: None,
            state: SegmentState::CopyStarted,
            has_no_aborts: true,
        };
        let snapshot = producers_after(&log.batches[..last]).to_snapshot();
        self.objects.insert(segment.id, Objects { batches, epochs: epochs.to_text(), snapshot });
        let finished = segment.update(SegmentState::CopyFinished, NodeId(0), Timestamp(0));
        assert!(self.history.apply(SegmentChange::Add(segment)) && self.history.apply(finished));
    }

    /// The log that goes on behind `copy`. It gets all remote batches that its epochs select, so that the checks of the
    /// model cover both tiers.
    pub(super) fn install(&mut self, copy: &Readable, log_start: Offset) -> MemoryLog {
        let end = copy.end;
        let epochs = epochs_up_to(copy, self.objects[&copy.segment.id].epochs.as_bytes(), log_start).unwrap();
        let start = epochs.entries()[0].start_offset;
        let lineage = Lineage { epochs: &epochs, end };
        let mut batches: Vec<Batch> = Vec::new();
        let mut next = start;
        for readable in self.history.chain(start, lineage) {
            let all = self.objects[&readable.segment.id].batches.iter();
            batches.extend(all.filter(|batch| (next..readable.end).contains(&batch.header().last_offset())).cloned());
            next = readable.end;
        }
        assert_eq!(next, end, "the installed epochs select a copy of each record");
        let replay = if end == copy.segment.end {
            ProducerReplay::after(&self.objects[&copy.segment.id].snapshot, end).unwrap()
        } else {
            self.replay(ReplayPlan::new(&self.history, lineage).unwrap())
        };
        let mut installed = last_offsets(&ProducerStates::from_snapshot(&replay.to_snapshot(), end).unwrap());
        // A snapshot may also know producers whose records are deleted.
        installed.retain(|_, last| *last >= Some(start));
        assert_eq!(installed, last_offsets(&producers_after(&batches)), "the producers are those as of {end}");
        self.installs += 1;
        self.replays += usize::from(end < copy.segment.end);
        MemoryLog { start, local_start: end, end, batches, epochs }
    }

    fn replay(&self, plan: ReplayPlan) -> ProducerReplay {
        let restore = |copy: Readable| ProducerReplay::after(&self.objects[&copy.segment.id].snapshot, copy.end);
        let mut replay = plan.snapshot.map(|copy| restore(copy).unwrap()).unwrap_or_default();
        for copy in plan.copies {
            let batches = self.objects[&copy.segment.id].batches.iter();
            let bytes: Vec<u8> = batches.flat_map(|batch| batch.bytes().to_vec()).collect();
            let last = bytes.len().div_ceil(PIECE_BYTES) - 1;
            let mut pieces = bytes.chunks(PIECE_BYTES).enumerate();
            assert!(pieces.any(|(number, piece)| replay.feed(piece, number == last, copy.end).unwrap()));
        }
        replay
    }
}
