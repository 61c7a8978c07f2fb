//! The detector, with nodes that ping or send heartbeats every 100 ms.

use super::{Detector, Evidence};
use crate::base::{BrokerEpoch, Monotonic, NodeId};

const EPOCH: BrokerEpoch = BrokerEpoch(7);
const ONE: NodeId = NodeId(1);

struct Watcher {
    detector: Detector,
    now: Monotonic,
}

impl Watcher {
    fn new(session_ms: u64) -> Self {
        let mut detector = Detector::new(session_ms);
        detector.set_peers(&(1..=3).map(|id| (NodeId(id), EPOCH)).collect());
        detector.set_active_since(Some(Monotonic(0)));
        Self { detector, now: Monotonic(0) }
    }

    /// Lets time pass while these nodes answer. Returns the nodes to fence.
    fn pass(&mut self, ms: u64, answering: &[i32]) -> Vec<i32> {
        let mut lost = Vec::new();
        for _ in 0..ms / 100 {
            self.now = self.now.plus_ms(100);
            answering.iter().for_each(|id| self.detector.answered(NodeId(*id), true, self.now));
            self.detector.check(self.now);
            lost.extend(self.detector.take_lost(self.now).map(|it| it.node.0));
        }
        lost
    }

    /// Whether a pause of node 1 fences it.
    fn pause(&mut self, ms: u64) -> bool {
        self.pass(1_000, &[1, 2, 3]);
        self.pass(ms, &[2, 3]) == [1]
    }

    fn heartbeat(&mut self) {
        self.detector.heartbeat_arrived(ONE, EPOCH, true, self.now);
        self.detector.heartbeat_answered(ONE, EPOCH, self.now);
    }
}

#[test]
fn false_suspicions_double_the_limit_and_quiet_times_halve_it() {
    let mut watcher = Watcher::new(9_000);
    assert_eq!([900, 20_000, 1_000, 2_000, 2_000].map(|ms| watcher.pause(ms)), [false, true, true, true, false]);
    watcher.pass(600_000, &[1, 2, 3]);
    assert_eq!([1_900, 2_000].map(|ms| watcher.pause(ms)), [false, true]);
}

#[test]
fn a_long_session_raises_the_limit() {
    let mut watcher = Watcher::new(45_000);
    assert_eq!([4_900, 5_000].map(|ms| watcher.pause(ms)), [false, true]);
}

#[test]
fn nobody_is_fenced_if_several_fall_silent_and_return_one_by_one() {
    let mut watcher = Watcher::new(9_000);
    let steps: [(u64, &[i32]); 4] = [(1_000, &[1, 2, 3]), (200, &[2, 3]), (3_000, &[3]), (1_000, &[2, 3])];
    assert!(steps.iter().all(|(ms, answering)| watcher.pass(*ms, answering).is_empty()));
    assert_eq!(watcher.detector.take_changes()[0].evidence, Some(Evidence::Silent));
}

#[test]
fn silence_counts_from_the_first_heartbeat_and_not_while_its_answer_waits() {
    let mut watcher = Watcher::new(9_000);
    assert!(watcher.pass(5_000, &[]).is_empty());
    watcher.detector.heartbeat_arrived(ONE, EPOCH, true, watcher.now);
    assert!(watcher.pass(3_000, &[]).is_empty());
    watcher.detector.heartbeat_answered(ONE, EPOCH, watcher.now);
    assert_eq!([watcher.pass(900, &[]), watcher.pass(100, &[])], [vec![], vec![1]]);
    watcher.heartbeat();
    watcher.detector.set_active_since(None);
    assert!(watcher.pass(5_000, &[]).is_empty(), "its heartbeats go to another controller");
}

#[test]
fn a_failed_probe_fences_once_despite_a_late_heartbeat() {
    let mut watcher = Watcher::new(9_000);
    watcher.heartbeat();
    assert!(!watcher.detector.has_ended(ONE, EPOCH, true, watcher.now));
    watcher.detector.disconnected(ONE, watcher.now);
    assert!(watcher.pass(100, &[]).is_empty());
    watcher.heartbeat();
    watcher.detector.probe_failed(ONE, watcher.now);
    assert!(watcher.detector.has_ended(ONE, EPOCH, true, watcher.now));
    assert_eq!(watcher.pass(5_000, &[]), [1]);
    watcher.heartbeat();
    assert!(!watcher.detector.has_ended(ONE, EPOCH, true, watcher.now));
}

#[test]
fn a_new_process_inherits_no_evidence() {
    let mut watcher = Watcher::new(9_000);
    watcher.detector.disconnected(ONE, watcher.now);
    watcher.detector.probe_failed(ONE, watcher.now);
    watcher.detector.set_peers(&[(ONE, BrokerEpoch(8))].into());
    assert!(watcher.pass(5_000, &[]).is_empty());
}

#[test]
fn a_broker_whose_heartbeats_go_on_survives_a_failed_probe() {
    let mut watcher = Watcher::new(9_000);
    watcher.heartbeat();
    watcher.detector.disconnected(ONE, watcher.now);
    watcher.detector.probe_failed(ONE, watcher.now);
    for _ in 0..10 {
        assert!(watcher.pass(100, &[]).is_empty());
        watcher.heartbeat();
    }
    assert!(watcher.detector.take_changes().is_empty());
}
