//! Decides which segments the leader of a metadata partition deletes, because no partition's leader will.
//!
//! A topic that a node's image lacks may be deleted, or newer than that image. Only two things prove the former: the
//! node has seen it go, or the controller has confirmed its absence for an hour.

use std::collections::{BTreeMap, BTreeSet};

use super::segment::{RemoteSegment, SegmentState};
use crate::base::{Monotonic, Timestamp, TopicId};
use crate::limits::{REMOTE_DELETED_TOPICS_MAX, REMOTE_SWEEP_GAP_MS_MAX, REMOTE_SWEEP_GRACE_MS};

/// The conclusion about a topic that the node's image lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Its absence proves nothing yet.
    Unknown,
    Deleted,
}

/// The sweep's work on one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Record state 2, delete the objects, and record state 3.
    Delete,
    /// Delete the objects and keep the record, because its upload may still write some.
    Clear,
}

impl Verdict {
    #[must_use]
    pub fn step(self, segment: &RemoteSegment, now: Timestamp) -> Option<Step> {
        let age_ms = u64::try_from(now.0.saturating_sub(segment.event_time.0)).unwrap_or(0);
        let is_recent = age_ms < REMOTE_SWEEP_GRACE_MS;
        match (self, segment.state) {
            // Nothing undoes this state, and nobody reads such a segment.
            (_, SegmentState::DeletionStarted) => Some(Step::Delete),
            (Self::Unknown, _) => None,
            (Self::Deleted, SegmentState::CopyStarted) if is_recent => Some(Step::Clear),
            (Self::Deleted, _) => Some(Step::Delete),
        }
    }
}

/// The evidence that one process has against topics.
#[derive(Debug, Default)]
pub struct Evidence {
    /// With the time at which that became known.
    deleted: BTreeMap<TopicId, Monotonic>,
    /// Topics that each current image since that time has lacked.
    suspects: BTreeMap<TopicId, Monotonic>,
    confirmed_at: Monotonic,
}

impl Evidence {
    /// Notes that a topic was in one image, and is not in the next.
    pub fn note_deleted(&mut self, topic: TopicId, now: Monotonic) {
        if self.deleted.len() < REMOTE_DELETED_TOPICS_MAX {
            self.deleted.insert(topic, now);
        }
    }

    #[must_use]
    pub fn is_deleted(&self, topic: TopicId) -> bool {
        self.deleted.contains_key(&topic)
    }

    /// Forgets old deletions, except those of topics that still have segments.
    pub fn forget(&mut self, with_segments: &BTreeSet<TopicId>, now: Monotonic) {
        self.deleted.retain(|topic, at| with_segments.contains(topic) || now < at.plus_ms(REMOTE_SWEEP_GRACE_MS));
    }

    /// Takes the topics that an image lacks which the controller has just confirmed as current. Their records were read
    /// before that. Suspicions of other topics end.
    pub fn confirm(&mut self, absent: &BTreeSet<TopicId>, now: Monotonic) {
        let before = std::mem::take(&mut self.suspects);
        let is_unbroken = now <= std::mem::replace(&mut self.confirmed_at, now).plus_ms(REMOTE_SWEEP_GAP_MS_MAX);
        for topic in absent {
            let since = before.get(topic).filter(|_| is_unbroken).map_or(now, |since| *since);
            self.suspects.insert(*topic, since);
            if since.plus_ms(REMOTE_SWEEP_GRACE_MS) <= now {
                self.note_deleted(*topic, now);
            }
        }
    }

    #[must_use]
    pub fn verdict(&self, topic: TopicId) -> Verdict {
        if self.is_deleted(topic) { Verdict::Deleted } else { Verdict::Unknown }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::Uuid;
    use crate::remote::replay::tests::segment;

    const TOPIC: TopicId = Uuid([7; 16]);

    fn minute(number: u64) -> Monotonic {
        Monotonic(0).plus_ms(number * 60_000)
    }

    /// `is_absent` is the controller's answer in each minute. Returns the first minute in which the topic is deleted.
    fn first_due(is_absent: impl Fn(u64) -> Option<bool>) -> Option<u64> {
        let mut evidence = Evidence::default();
        (0..300).find(|number| {
            if let Some(is_absent) = is_absent(*number) {
                evidence.confirm(&BTreeSet::from_iter(is_absent.then_some(TOPIC)), minute(*number));
            }
            evidence.verdict(TOPIC) == Verdict::Deleted
        })
    }

    #[test]
    fn a_suspicion_needs_an_unbroken_hour_of_confirmations() {
        assert_eq!(first_due(|_| Some(true)), Some(60));
        assert_eq!(first_due(|_| Some(false)), None, "the node's image is stale");
        assert_eq!(first_due(|at| (at < 59).then_some(true)), None, "no controller answers");
        assert_eq!(first_due(|at| (!(1..70).contains(&at)).then_some(true)), Some(130));
        assert_eq!(first_due(|at| Some(at != 30)), Some(91));
    }

    #[test]
    fn a_deletion_that_was_seen_counts_at_once_and_until_its_segments_are_gone() {
        let mut evidence = Evidence::default();
        evidence.note_deleted(TOPIC, minute(0));
        evidence.forget(&BTreeSet::new(), minute(59));
        evidence.forget(&BTreeSet::from([TOPIC]), minute(100));
        assert_eq!(evidence.verdict(TOPIC), Verdict::Deleted);
        evidence.forget(&BTreeSet::new(), minute(100));
        assert_eq!(evidence.verdict(TOPIC), Verdict::Unknown);
    }

    #[test]
    fn only_a_deleted_topic_loses_recent_copies() {
        let [delete, clear] = [Step::Delete, Step::Clear].map(Some);
        // States 0, 1 and 2, first within the hour and then after it.
        for (verdict, expected) in
            [(Verdict::Unknown, [[None, None, delete]; 2]), (Verdict::Deleted, [[clear, delete, delete], [delete; 3]])]
        {
            let steps = [3_599_999, 3_600_000].map(|now| {
                let states = [SegmentState::CopyStarted, SegmentState::CopyFinished, SegmentState::DeletionStarted];
                states.map(|state| verdict.step(&RemoteSegment { state, ..segment(1) }, Timestamp(now)))
            });
            assert_eq!(steps, expected, "{verdict:?}");
        }
    }
}
