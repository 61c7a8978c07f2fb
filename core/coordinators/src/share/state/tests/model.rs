//! Random histories against a model that keeps one state for each offset, and has no log.

use std::collections::{BTreeMap, BTreeSet};

use corelane_core::test_support::{Random, seeds};

use super::super::entry::Entry;
use super::*;

type Offsets = BTreeMap<i64, (i16, DeliveryState)>;

#[derive(Clone, Debug, PartialEq)]
struct State {
    summary: Summary,
    offsets: Offsets,
}

fn each_offset(batches: &[StateBatch]) -> impl Iterator<Item = (i64, (i16, DeliveryState))> {
    batches.iter().flat_map(|it| (it.first.0..=it.last.0).map(|offset| (offset, (it.delivery_count, it.state))))
}

impl State {
    fn of(entry: &Entry) -> Self {
        let Entry { state_epoch, leader_epoch, start, delivery_complete_count, .. } = *entry;
        let summary = Summary { state_epoch, leader_epoch, is_epoch_exact: false, start, delivery_complete_count };
        Self { summary, offsets: each_offset(&entry.batches.to_vec()).collect() }
    }

    fn new(Initialize { state_epoch, start }: Initialize) -> Self {
        let delivery_complete_count = if start.0 < 0 { -1 } else { 0 };
        Self::of(&Entry { state_epoch, start, delivery_complete_count, ..Entry::default() })
    }

    fn write(&mut self, write: &Write) {
        let Summary { start, delivery_complete_count: count, .. } = &mut self.summary;
        (*start, *count) = (*start, *count).max((write.start, write.delivery_complete_count));
        for (offset, new) in each_offset(&write.batches) {
            self.offsets.entry(offset).and_modify(|old| *old = new.max(*old)).or_insert(new);
        }
        self.offsets.retain(|offset, _| *offset >= start.0);
    }

    fn stored(&self) -> StoredState {
        let offsets: Vec<_> = self.offsets.iter().collect();
        let batches = offsets.chunk_by(|a, b| (a.0 + 1, a.1) == (*b.0, b.1)).map(|run| {
            let (delivery_count, state) = *run[0].1;
            StateBatch { delivery_count, state, ..range(*run[0].0, *run[run.len() - 1].0) }
        });
        StoredState {
            state_epoch: self.summary.state_epoch,
            start: self.summary.start,
            batches: batches.collect(),
            handover: None,
        }
    }
}

#[derive(Default)]
struct Model {
    seed: u64,
    states: BTreeMap<StateKey, State>,
    fences: BTreeMap<StateKey, LeaderEpoch>,
    /// The log has a change of these whose sender got an error, and no change was confirmed after it.
    in_doubt: BTreeSet<StateKey>,
    open: BTreeMap<RequestId, Request>,
}

impl Model {
    fn apply(&mut self, Request { key, operation }: &Request) -> Result<Outcome, ErrorCode> {
        let fence = self.fences.entry(key.clone()).or_default();
        match (operation, self.states.get_mut(key)) {
            (Operation::Summarize { .. }, state) => {
                let absent = State::new(Initialize { state_epoch: StateEpoch(0), start: Offset(-1) });
                return Ok(Outcome::Summary(state.map_or(absent.summary, |state| state.summary)));
            }
            (Operation::Read(_) | Operation::Write(_), None) => return Err(ErrorCode::INVALID_REQUEST),
            (Operation::Read(epoch) | Operation::Write(Write { leader_epoch: epoch, .. }), _) if *epoch < *fence => {
                return Err(ErrorCode::FENCED_LEADER_EPOCH);
            }
            (
                Operation::Initialize(Initialize { state_epoch, .. }) | Operation::Write(Write { state_epoch, .. }),
                Some(it),
            ) if *state_epoch < it.summary.state_epoch => return Err(ErrorCode::FENCED_STATE_EPOCH),
            (Operation::Read(epoch), Some(state)) => {
                (*fence, state.summary.leader_epoch) = (*epoch, *epoch);
                return Ok(Outcome::State(state.stored()));
            }
            (Operation::Write(write), Some(state)) => state.write(write),
            (Operation::Initialize(new), Some(it)) if new.state_epoch == it.summary.state_epoch && new.start.0 < 0 => {}
            (Operation::Initialize(new), _) => drop(self.states.insert(key.clone(), State::new(*new))),
            (Operation::Delete, _) => drop((self.states.remove(key), self.fences.remove(key))),
        }
        Ok(Outcome::Done)
    }

    /// `is_stored` says whether the changes that have just failed may be in the log.
    fn check_answers(&mut self, broker: &mut Broker, is_stored: bool) {
        for (id, answer) in broker.answers.drain(..) {
            let request = self.open.remove(&id).expect("a request is answered once");
            match answer.map_err(|error| error.code) {
                _ if broker.metadata.topic_by_id(request.key.partition.topic).is_none() => {}
                Err(ErrorCode::COORDINATOR_NOT_AVAILABLE | ErrorCode::NOT_COORDINATOR) => {
                    self.in_doubt.extend(is_stored.then_some(request.key));
                }
                answer => {
                    assert_eq!(answer, self.apply(&request), "seed {}: {request:?}", self.seed);
                    if answer.is_ok() && !matches!(request.operation, Operation::Summarize { .. }) {
                        self.in_doubt.remove(&request.key);
                    }
                }
            }
        }
    }

    fn reload(&mut self, broker: &mut Broker, is_stored: bool) {
        broker.reload();
        self.check_answers(broker, is_stored);
        assert!(self.open.is_empty());
        let entries = || broker.coordinator.entries.iter();
        let loaded: BTreeMap<_, _> = entries().map(|(key, entry)| (key.clone(), State::of(entry))).collect();
        for key in loaded.keys().chain(self.states.keys()).filter(|key| !self.in_doubt.contains(key)) {
            if broker.metadata.topic_by_id(key.partition.topic).is_some() {
                assert_eq!(loaded.get(key), self.states.get(key), "seed {}: {key:?}", self.seed);
            }
        }
        // The leader epochs before an initialization are known only until they are pruned.
        self.fences = entries().map(|(key, it)| (key.clone(), it.fencing_epoch.max(it.leader_epoch))).collect();
        self.states = loaded;
        self.in_doubt.clear();
    }
}

/// Epochs and offsets grow with `step`, so that some are stale.
fn random_operation(random: &mut Random, step: usize) -> Operation {
    let mut epoch = || i32::try_from((step + random.below(60)) / 50).unwrap();
    let (state_epoch, leader_epoch) = (StateEpoch(epoch()), LeaderEpoch(epoch()));
    let offset = |random: &mut Random, spread| i64::try_from(step / 10 + random.below(spread)).unwrap();
    let start = Offset(if random.once_in(4) { -1 } else { offset(random, 4) });
    let batch = |random: &mut Random| {
        let first = offset(random, 25);
        let (state, delivery_count) = (DeliveryState(*random.pick(&[0, 2, 3, 4])), *random.pick(&[1, 1, 2, 3]));
        StateBatch { state, delivery_count, ..range(first, first + random.pick(&[0, 1, 3, 9])) }
    };
    match random.below(16) {
        0 => Operation::Delete,
        1 | 2 => Operation::Initialize(Initialize { state_epoch, start }),
        3 | 4 => Operation::Read(leader_epoch),
        5 => Operation::Summarize { asks_if_exact: true },
        _ => {
            let delivery_complete_count = *random.pick(&[-1, 0, 3, 7]);
            let batches = (0..random.below(5)).map(|_| batch(random)).collect();
            Operation::Write(Write { state_epoch, leader_epoch, start, delivery_complete_count, batches })
        }
    }
}

fn take_step(broker: &mut Broker, model: &mut Model, random: &mut Random, step: usize) {
    // The second topic is replaced now and then.
    let topics = [1, u8::try_from(2 + step / 150).unwrap()];
    let event = random.below(30);
    let is_stored = event < 3 && random.once_in(2);
    if is_stored {
        broker.store();
    }
    if step.is_multiple_of(150) {
        broker.metadata = image(&topics);
        broker.coordinator.set_metadata(Arc::clone(&broker.metadata));
    }
    match event {
        0 => model.reload(broker, is_stored),
        1 | 2 => broker.report(Err(ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND)),
        3 => {
            let effects = broker.coordinator.on_topics_deleted(broker.now);
            broker.perform(effects);
        }
        4..=7 => broker.pass(*random.pick(&[0, INTERVAL_MS / 2, INTERVAL_MS])),
        8..=15 => broker.acknowledge(),
        _ => {
            let key = key(["a", "a", "a", "b"][random.below(4)], *random.pick(&topics));
            let operation = random_operation(random, step);
            model.open.insert(broker.send(key.clone(), operation.clone()), Request { key, operation });
        }
    }
    model.check_answers(broker, is_stored);
}

#[test]
fn confirmed_state_survives_failed_appends_crashes_and_pruning() {
    for seed in seeds(100) {
        let (mut broker, mut model, mut random) =
            (Broker::new(), Model { seed, ..Model::default() }, Random::new(seed));
        (0..500).for_each(|step| take_step(&mut broker, &mut model, &mut random, step));
        model.reload(&mut broker, false);
        broker.idle();
        let end = broker.end;
        broker.idle();
        model.reload(&mut broker, false);
        let records: i32 = broker.log.iter().map(|batch| batch.header().record_count()).sum();
        assert!(usize::try_from(records).unwrap() <= 2 * model.states.len(), "seed {seed}: {records} records are left");
        assert!(model.states.keys().all(|key| broker.metadata.topic_by_id(key.partition.topic).is_some()));
        broker.idle();
        assert_eq!(broker.end, end, "seed {seed}: an idle log does not grow");
    }
}
