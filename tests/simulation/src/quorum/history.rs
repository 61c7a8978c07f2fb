//! All batches that a leader has sent, and the committed ones among them.
//!
//! The end offset and the epoch identify a batch and the whole log before it. So the batches form a tree, and the
//! committed log must be a path in it that only grows.

use std::collections::BTreeMap;
use std::fmt;

use corelane_core::base::{LeaderEpoch, Offset};
use corelane_core::limits::METADATA_BATCH_BYTES_MAX;
use corelane_core::metadata::{ControlRecord, Voter};
use corelane_core::record::Batch;

/// The end of a log, and the epoch of its last record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) end: Offset,
    pub(super) epoch: LeaderEpoch,
}

impl Position {
    pub(super) const START: Self = Self { end: Offset(0), epoch: LeaderEpoch(0) };

    pub(super) fn after(batch: &Batch) -> Self {
        Self { end: batch.header().last_offset().plus(1), epoch: batch.header().leader_epoch() }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "offset {} in epoch {}", self.end, self.epoch)
    }
}

pub(super) struct History {
    pub(super) first_voters: Vec<Voter>,
    /// Each batch with the position before it, by the position after it.
    batches: BTreeMap<Position, (Position, Batch)>,
    /// The committed batches, by their end.
    pub(super) log: BTreeMap<Offset, Batch>,
    voters: Vec<Voter>,
}

pub(super) fn control_records(batch: &Batch) -> Vec<ControlRecord> {
    if !batch.header().attributes().is_control() {
        return Vec::new();
    }
    let opened = batch.open(METADATA_BATCH_BYTES_MAX).expect("is not compressed");
    let records = batch.records(&opened).map(|record| record.expect("is well-formed"));
    let decoded = records.map(|it| ControlRecord::decode(it.key.unwrap_or_default(), it.value.unwrap_or_default()));
    decoded.map(|record| record.expect("is a known control record")).collect()
}

pub(super) fn voters_in(batch: &Batch) -> Option<Vec<Voter>> {
    control_records(batch).into_iter().find_map(|it| if let ControlRecord::Voters(set) = it { Some(set) } else { None })
}

impl History {
    pub(super) fn new(first_voters: Vec<Voter>) -> Self {
        Self { voters: first_voters.clone(), first_voters, batches: BTreeMap::new(), log: BTreeMap::new() }
    }

    pub(super) fn committed(&self) -> Position {
        self.log.values().next_back().map_or(Position::START, Position::after)
    }

    pub(super) fn committed_voters(&self) -> &[Voter] {
        &self.voters
    }

    pub(super) fn is_committed(&self, position: Position) -> bool {
        position == Position::START || self.log.get(&position.end).is_some_and(|it| Position::after(it) == position)
    }

    /// The batches of the latest committed epoch that are not committed themselves.
    pub(super) fn uncommitted(&self) -> impl Iterator<Item = &Batch> {
        let committed = self.committed();
        let later = self.batches.range(committed..).filter(move |(it, _)| it.end > committed.end);
        later.filter(move |(it, _)| it.epoch == committed.epoch).map(|(_, (_, batch))| batch)
    }

    /// Notes a batch that a leader has sent to a replica whose log ends at `before`.
    pub(super) fn add(&mut self, before: Position, batch: &Batch) -> Result<(), String> {
        let after = Position::after(batch);
        if batch.header().base_offset() != before.end || after.epoch < before.epoch {
            return Err(format!("the batch up to {after} is sent to a log that ends at {before}"));
        }
        let known = self.batches.entry(after).or_insert_with(|| (before, batch.clone()));
        // A replica that asks for its last batch again names the epoch of that batch, which may be its first.
        let follows = known.0 == before || (known.0.end == before.end && before.epoch == after.epoch);
        if !follows || known.1.bytes() != batch.bytes() {
            return Err(format!("two different logs end at {after}"));
        }
        Ok(())
    }

    /// Commits the log up to the high watermark of a leader. Returns whether that is news.
    pub(super) fn commit(&mut self, high_watermark: Position) -> Result<bool, String> {
        let (committed, mut at, mut path) = (self.committed(), high_watermark, Vec::new());
        if !self.batches.contains_key(&at) {
            return Err(format!("the high watermark is {at}, but no follower has got such a record of that epoch"));
        }
        while at.end > committed.end {
            let known = self.batches.get(&at);
            let (before, batch) = known.ok_or_else(|| format!("{at} is committed, but no follower has got it"))?;
            path.push(batch.clone());
            at = *before;
        }
        if !self.is_committed(at) || (at != committed && !path.is_empty()) {
            return Err(format!(
                "the high watermark is {high_watermark}, and {committed} was committed in another log"
            ));
        }
        let is_news = !path.is_empty();
        let mut checked = Ok(is_news);
        for batch in path.into_iter().rev() {
            checked = self.check_voters(&batch).and(checked);
            self.voters = voters_in(&batch).unwrap_or(std::mem::take(&mut self.voters));
            self.log.insert(Position::after(&batch).end, batch);
        }
        checked
    }

    /// A leader was elected by a majority of the voters in its log, and a change adds or removes one voter at most.
    fn check_voters(&self, batch: &Batch) -> Result<(), String> {
        let at = Position::after(batch);
        let mut ids: Vec<_> = self.voters.iter().map(|voter| voter.id).collect();
        ids.sort();
        for record in control_records(batch) {
            match record {
                ControlRecord::LeaderChange { leader, mut voters, granting_voters } => {
                    voters.sort();
                    let votes = ids.iter().filter(|id| granting_voters.contains(id)).count();
                    if voters != ids || votes <= ids.len() / 2 {
                        return Err(format!(
                            "node {leader} leads at {at} with the votes {granting_voters:?} of {voters:?}, and its log \
                             has the voters {ids:?}"
                        ));
                    }
                }
                ControlRecord::Voters(voters) => {
                    let kept = voters.iter().filter(|voter| ids.contains(&voter.id)).count();
                    if voters.len() + ids.len() > 2 * kept + 1 {
                        return Err(format!("the voters change from {ids:?} to {voters:?} in one step, at {at}"));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}
