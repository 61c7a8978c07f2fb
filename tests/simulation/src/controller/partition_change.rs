//! How Kafka's controller changes a partition's ISR, eligible replicas and leader.
//!
//! Every change goes through [`Change::record`]: a broker that joins, leaves or stops, an ISR change by the leader, and
//! a requested election.

use corelane_core::base::{NodeId, PartitionIndex, TopicId};
use corelane_core::metadata::Partition;
use corelane_core::protocol::records::PartitionChangeRecord;

/// Leader of a partition that has none.
const NOBODY: NodeId = NodeId(-1);
/// The leader was elected although it may lack records, and has not confirmed yet that it leads.
const RECOVERING: i8 = 1;

/// The state of the brokers and the topic's settings, as far as a change depends on them.
pub(super) struct Rules<'a> {
    /// Whether a broker may lead: it is neither fenced nor stopping.
    pub(super) may_lead: &'a dyn Fn(NodeId) -> bool,
    /// `min.insync.replicas`.
    pub(super) min_in_sync: usize,
    /// Whether `eligible.leader.replicas.version` is 1 (KIP-966).
    pub(super) tracks_eligible: bool,
    /// Whether the topic allows a leader that may lack records.
    pub(super) allows_unclean: bool,
}

/// A requested change.
pub(super) struct Change {
    /// Replicas in sync from now on.
    pub(super) isr: Vec<NodeId>,
    /// A replica that may have lost records.
    pub(super) stopped_uncleanly: Option<NodeId>,
    /// The first replica leads if it can.
    pub(super) prefers_first: bool,
    /// The recovery state that the leader reports.
    pub(super) recovery_state: Option<i8>,
}

struct Elected {
    leader: Option<NodeId>,
    is_clean: bool,
}

impl Change {
    /// Keeps the ISR and elects a leader if one is needed.
    pub(super) fn election(before: &Partition) -> Self {
        Self { isr: before.isr.clone(), stopped_uncleanly: None, prefers_first: false, recovery_state: None }
    }

    /// Takes a broker out of the ISR.
    pub(super) fn without(before: &Partition, broker: NodeId) -> Self {
        let isr = before.isr.iter().copied().filter(|id| *id != broker).collect();
        Self { isr, ..Self::election(before) }
    }

    /// The record that makes the change; `None` if nothing changes.
    pub(super) fn record(
        self,
        (topic_id, partition_id): (TopicId, PartitionIndex),
        before: &Partition,
        rules: &Rules<'_>,
    ) -> Option<PartitionChangeRecord> {
        let unchanged = PartitionChangeRecord { topic_id, partition_id, ..Default::default() };
        let mut change = unchanged.clone();
        let mut eligible = self.eligible(before, rules);
        let Elected { leader, is_clean } = self.elect(before, &eligible, rules);
        let mut isr = self.isr;
        if leader != before.leader {
            change.leader = leader.unwrap_or(NOBODY);
        }
        if let Some(leader) = leader.filter(|leader| !is_clean || !isr.contains(leader)) {
            isr = vec![leader];
            eligible.retain(|id| *id != leader);
        }
        if !is_clean {
            eligible.clear();
        }
        // Without ELR the last member stays in the ISR, whatever it has lost.
        let isr_is_kept = isr.is_empty() && !rules.tracks_eligible;
        if isr != before.isr && !isr_is_kept {
            change.isr = Some(isr);
        }
        if eligible != before.eligible_leader_replicas {
            change.eligible_leader_replicas = Some(eligible);
        }
        if rules.tracks_eligible {
            change.last_known_elr = last_known(before, change.isr.as_deref(), leader);
        }
        let recovery_state = if is_clean { self.recovery_state } else { Some(RECOVERING) };
        if let Some(state) = recovery_state.filter(|state| *state != before.leader_recovery_state) {
            change.leader_recovery_state = state;
        }
        (change != unchanged).then_some(change)
    }

    /// Replicas outside the ISR that have everything below the high watermark, which stands still while the ISR is too
    /// small.
    fn eligible(&self, before: &Partition, rules: &Rules<'_>) -> Vec<NodeId> {
        if !rules.tracks_eligible || self.isr.len() >= rules.min_in_sync.min(before.replicas.len()) {
            return Vec::new();
        }
        let mut eligible = before.eligible_leader_replicas.clone();
        eligible.extend(before.isr.iter().filter(|id| !before.eligible_leader_replicas.contains(id)));
        eligible.retain(|id| !self.isr.contains(id) && self.stopped_uncleanly != Some(*id));
        eligible
    }

    fn elect(&self, before: &Partition, eligible: &[NodeId], rules: &Rules<'_>) -> Elected {
        let candidates = if self.isr.is_empty() { eligible } else { &self.isr };
        let can_lead = |id: &NodeId| candidates.contains(id) && (rules.may_lead)(*id);
        let preferred = before.replicas.first().filter(|_| self.prefers_first).copied();
        let in_order = preferred.into_iter().chain(before.leader).chain(before.replicas.iter().copied());
        if let Some(leader) = in_order.into_iter().find(can_lead) {
            return Elected { leader: Some(leader), is_clean: true };
        }
        let last_known = match before.last_known_elr.as_slice() {
            [last] if rules.tracks_eligible && candidates.is_empty() => Some(*last),
            _ => None,
        };
        let any = before.replicas.iter().copied().filter(|_| rules.allows_unclean);
        let leader = last_known.into_iter().chain(any).find(|id| (rules.may_lead)(*id));
        Elected { leader, is_clean: leader.is_none() }
    }
}

/// The last known leader: set when the ISR becomes empty, and cleared once there is a leader again.
fn last_known(before: &Partition, isr: Option<&[NodeId]>, leader: Option<NodeId>) -> Option<Vec<NodeId>> {
    match before.leader {
        Some(last) if isr.is_some_and(<[_]>::is_empty) && before.last_known_elr != [last] => Some(vec![last]),
        _ if leader.is_some() && !before.last_known_elr.is_empty() => Some(Vec::new()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use corelane_core::base::Uuid;
    use corelane_core::metadata::{MetadataImage, MetadataRecord, apply};

    use super::*;

    const PARTITION: (TopicId, PartitionIndex) = (Uuid([7; 16]), PartitionIndex(0));

    fn ids(ids: &[i32]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Replicas 1, 2 and 3, led by 1, with `min.insync.replicas=2`.
    struct Case {
        image: MetadataImage,
        live: Vec<NodeId>,
        tracks_eligible: bool,
    }

    impl Case {
        fn new(tracks_eligible: bool) -> Self {
            let mut image = MetadataImage::default();
            let partition = Partition {
                replicas: ids(&[1, 2, 3]),
                directories: vec![Uuid::ZERO; 3],
                isr: ids(&[1, 2, 3]),
                leader: Some(NodeId(1)),
                ..Partition::default()
            };
            for record in [
                MetadataRecord::topic("t", PARTITION.0),
                MetadataRecord::partition(PARTITION.0, PARTITION.1, partition),
            ] {
                apply(&mut image, &record).expect("fits");
            }
            Self { image, live: ids(&[1, 2, 3]), tracks_eligible }
        }

        fn partition(&self) -> &Partition {
            self.image.topic("t").and_then(|topic| topic.partition(PARTITION.1)).expect("is there")
        }

        fn change(&mut self, change: Change) {
            let rules = Rules {
                may_lead: &|id| self.live.contains(&id),
                min_in_sync: 2,
                tracks_eligible: self.tracks_eligible,
                allows_unclean: false,
            };
            if let Some(record) = change.record(PARTITION, self.partition(), &rules) {
                apply(&mut self.image, &record.into()).expect("fits");
            }
        }

        fn goes(&mut self, id: i32) {
            self.live.retain(|live| *live != NodeId(id));
            self.change(Change::without(self.partition(), NodeId(id)));
        }

        fn comes_back(&mut self, id: i32, cleanly: bool) {
            let stopped_uncleanly = (!cleanly).then_some(NodeId(id));
            self.change(Change { stopped_uncleanly, ..Change::without(self.partition(), NodeId(id)) });
            self.live.push(NodeId(id));
            self.change(Change::election(self.partition()));
        }

        /// Leader, ISR, eligible and last known leader.
        fn state(&self) -> (i32, Vec<i32>, Vec<i32>, Vec<i32>) {
            let numbers = |ids: &[NodeId]| ids.iter().map(|id| id.0).collect::<Vec<_>>();
            let partition = self.partition();
            (
                partition.leader.map_or(-1, |leader| leader.0),
                numbers(&partition.isr),
                numbers(&partition.eligible_leader_replicas),
                numbers(&partition.last_known_elr),
            )
        }
    }

    #[test]
    fn replicas_are_eligible_while_the_isr_is_too_small() {
        let mut case = Case::new(true);
        case.goes(1);
        assert_eq!(case.state(), (2, vec![2, 3], vec![], vec![]));
        case.goes(2);
        assert_eq!(case.state(), (3, vec![3], vec![2], vec![]));
        case.goes(3);
        assert_eq!(case.state(), (-1, vec![], vec![2, 3], vec![3]));
        case.comes_back(1, false);
        assert_eq!(case.state(), (-1, vec![], vec![2, 3], vec![3]), "1 lacks what 2 and 3 have acknowledged");
        case.comes_back(2, true);
        assert_eq!(case.state(), (2, vec![2], vec![3], vec![]));
    }

    #[test]
    fn the_last_leader_comes_back_after_everybody_stopped_uncleanly() {
        let mut case = Case::new(true);
        (1..=3).for_each(|id| case.goes(id));
        case.comes_back(2, false);
        assert_eq!(case.state(), (-1, vec![], vec![3], vec![3]));
        case.comes_back(3, false);
        assert_eq!(case.state(), (3, vec![3], vec![], vec![]));
        assert_eq!(case.partition().leader_recovery_state, RECOVERING);
    }

    #[test]
    fn without_eligible_replicas_the_last_one_stays_in_the_isr() {
        let mut case = Case::new(false);
        (1..=3).for_each(|id| case.goes(id));
        assert_eq!(case.state(), (-1, vec![3], vec![], vec![]));
        case.comes_back(1, false);
        assert_eq!(case.state(), (-1, vec![3], vec![], vec![]));
        case.comes_back(3, false);
        assert_eq!(case.state(), (3, vec![3], vec![], vec![]));
    }

    #[test]
    fn an_epoch_rises_with_the_leader_only() {
        let mut case = Case::new(true);
        case.goes(3);
        let epochs = |case: &Case| (case.partition().leader_epoch.0, case.partition().partition_epoch.0);
        assert_eq!(epochs(&case), (0, 1));
        case.change(Change { isr: ids(&[1, 2]), ..Change::election(case.partition()) });
        assert_eq!(epochs(&case), (0, 1), "nothing has changed");
        case.goes(1);
        assert_eq!(epochs(&case), (1, 2));
    }
}
