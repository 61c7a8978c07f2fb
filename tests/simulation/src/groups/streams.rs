//! The threads of a Streams application with a repartition topic and a store. They are slow to give tasks up.
//!
//! - No active task has two owners, and no process has two copies of a task.
//! - A member that sends its heartbeats stays in the group, and its epoch never falls.
//! - In the end all members are in one epoch, and the tasks and standbys are spread over them.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use corelane_core::protocol::messages::streams_group_heartbeat_request::{Subtopology, TaskIds, TopicInfo, Topology};
use corelane_core::protocol::messages::{StreamsGroupHeartbeatRequest, streams_group_heartbeat_response};
use corelane_core::protocol::{ErrorCode, KafkaString};

use super::GroupsPlan;
use super::client::Client;
use crate::signal::Signal;

const GROUP: &str = "counts";
const TOPIC: &str = "words";
const REPARTITION_TOPIC: &str = "counts-by-word-repartition";
const CHANGELOG_TOPIC: &str = "counts-store-changelog";
const SUBTOPOLOGIES: [&str; 2] = ["0", "1"];
const THREADS_PER_PROCESS: usize = 2;
const LEAVE_EPOCH: i32 = -1;
const STATIC_LEAVE_EPOCH: i32 = -2;

/// Subtopologies and partitions.
type TaskSet = BTreeSet<(KafkaString, i32)>;

#[derive(Clone, Debug, Default, PartialEq)]
struct Tasks {
    active: TaskSet,
    standby: TaskSet,
}

#[derive(Clone, Debug, Default)]
struct State {
    epoch: i32,
    assigned: Tasks,
    running: Tasks,
}

struct Thread {
    client: Client,
    number: usize,
    id: KafkaString,
    /// The states of all threads, by their numbers.
    states: Rc<RefCell<Vec<State>>>,
}

pub(super) async fn run(mut client: Client, plan: GroupsPlan) {
    let (states, done) = (Rc::new(RefCell::new(vec![State::default(); plan.members])), Signal::default());
    for number in 0..plan.members {
        let name = format!("thread {number}");
        let thread =
            Thread { client: client.another(&name), number, id: KafkaString::EMPTY, states: Rc::clone(&states) };
        client.executor().spawn_client(name, thread.run(done.clone()));
    }
    client.create_topic(TOPIC, plan.partitions).await;
    while client.is_restless() || !has_converged(&states.borrow(), plan) {
        let what = format!("the group to converge: {:?}", states.borrow());
        client.wait_for(&what).await;
    }
    done.raise();
}

fn has_converged(states: &[State], plan: GroupsPlan) -> bool {
    let partitions = usize::try_from(plan.partitions).expect("is positive");
    let (tasks, standbys) =
        (SUBTOPOLOGIES.len() * partitions, usize::from(plan.members > THREADS_PER_PROCESS) * partitions);
    states.iter().all(|it| it.epoch > 0 && it.epoch == states[0].epoch && it.running == it.assigned)
        && states.iter().all(|it| it.running.active.len() <= tasks.div_ceil(plan.members))
        && states.iter().map(|it| it.running.active.len()).sum::<usize>() == tasks
        && states.iter().map(|it| it.running.standby.len()).sum::<usize>() == standbys
}

impl Thread {
    async fn run(mut self, done: Signal) {
        for life in 0.. {
            self.id = format!("thread {}.{life}", self.number).into();
            self.stop(0);
            while !self.client.misbehaves(40) {
                if done.is_raised() {
                    return;
                }
                self.heartbeat().await;
                if !self.client.misbehaves(750) {
                    self.apply_assignment();
                }
                self.client.pause(400).await;
            }
            self.stop(if self.instance_id().is_some() { STATIC_LEAVE_EPOCH } else { LEAVE_EPOCH });
            while self.heartbeat().await.is_none() {
                self.client.wait_for("a thread to leave").await;
            }
            self.client.pause(1_500).await;
        }
    }

    /// One thread in three is a static member.
    fn instance_id(&self) -> Option<KafkaString> {
        (self.number % 3 == 2).then(|| format!("instance {}", self.number).into())
    }

    /// Drops all tasks. The next heartbeat has this epoch.
    fn stop(&self, epoch: i32) {
        self.states.borrow_mut()[self.number] = State { epoch, ..State::default() };
    }

    fn apply_assignment(&self) {
        let mut states = self.states.borrow_mut();
        let mine = states[self.number].assigned.clone();
        for (number, State { running: theirs, .. }) in states.iter().enumerate().filter(|(it, _)| *it != self.number) {
            assert!(mine.active.is_disjoint(&theirs.active), "{} gets an active task of thread {number}", self.id);
            let is_neighbour = number / THREADS_PER_PROCESS == self.number / THREADS_PER_PROCESS;
            let shares = !(&mine.active | &mine.standby).is_disjoint(&(&theirs.active | &theirs.standby));
            assert!(!(is_neighbour && shares), "the process of {} has two copies of a task", self.id);
        }
        states[self.number].running = mine;
    }

    async fn heartbeat(&mut self) -> Option<()> {
        let request = self.request();
        let response = self.client.call_coordinator(GROUP, 1, &request).await?;
        let epoch = request.member_epoch;
        match response.error_code {
            code if code.is_retriable() => return None,
            // An earlier attempt has left, or the member has never joined.
            _ if epoch < 0 => {}
            // Several responses in a row were lost.
            ErrorCode::FENCED_MEMBER_EPOCH => self.stop(0),
            ErrorCode::NONE if response.member_epoch >= epoch => {
                let state = &mut self.states.borrow_mut()[self.number];
                state.epoch = response.member_epoch;
                if let (Some(active), Some(standby)) = (response.active_tasks, response.standby_tasks) {
                    state.assigned = Tasks { active: task_set(&active), standby: task_set(&standby) };
                }
                self.client.executor().trace(format_args!("{} has {state:?}", self.id));
            }
            _ => panic!("{} in epoch {epoch} gets {response:?}", self.id),
        }
        Some(())
    }

    fn request(&self) -> StreamsGroupHeartbeatRequest {
        let State { epoch, running, assigned } = &self.states.borrow()[self.number];
        let joins = *epoch == 0;
        // A thread reports its tasks once it has applied its assignment.
        let reports = running == assigned;
        StreamsGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.id.clone(),
            member_epoch: *epoch,
            instance_id: self.instance_id(),
            rebalance_timeout_ms: if joins { 300_000 } else { -1 },
            topology: joins.then(|| topology(self.client.replication_factor())),
            process_id: joins.then(|| format!("process {}", self.number / THREADS_PER_PROCESS).into()),
            active_tasks: reports.then(|| task_ids(&running.active)),
            standby_tasks: reports.then(|| task_ids(&running.standby)),
            warmup_tasks: reports.then(Vec::new),
            ..Default::default()
        }
    }
}

fn topology(replication_factor: i16) -> Topology {
    let internal = |name: &'static str| vec![TopicInfo { name: name.into(), replication_factor, ..Default::default() }];
    let [mut first, mut second] =
        SUBTOPOLOGIES.map(|id| Subtopology { subtopology_id: id.into(), ..Default::default() });
    (first.source_topics, first.repartition_sink_topics) = (vec![TOPIC.into()], vec![REPARTITION_TOPIC.into()]);
    second.repartition_source_topics = internal(REPARTITION_TOPIC);
    second.state_changelog_topics = internal(CHANGELOG_TOPIC);
    Topology { epoch: 0, subtopologies: vec![first, second] }
}

fn task_set(listed: &[streams_group_heartbeat_response::TaskIds]) -> TaskSet {
    listed.iter().flat_map(|it| it.partitions.iter().map(|partition| (it.subtopology_id.clone(), *partition))).collect()
}

fn task_ids(tasks: &TaskSet) -> Vec<TaskIds> {
    let of = |id: &'static str| TaskIds {
        subtopology_id: id.into(),
        partitions: tasks.iter().filter(|(its, _)| its.as_str() == id).map(|(_, partition)| *partition).collect(),
    };
    SUBTOPOLOGIES.into_iter().map(of).filter(|it| !it.partitions.is_empty()).collect()
}
