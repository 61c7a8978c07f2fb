//! The one thread of a Kafka node. It takes one input at a time, and sends nothing while it waits for the disk.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bytes::Bytes;
use corelane_core::base::NodeId;
use corelane_core::log::names::metadata_snapshot_name;
use corelane_server::sys::Sys as _;

use super::Kafka;
use super::connections::{Input, Outbound, Queue, call_peer, listen};
use super::judge::{Effect, State, hex};
use crate::executor::Slot;
use crate::machine::Machine;
use crate::quorum::Node;
use crate::quorum::files::LOG_DIRECTORY;
use crate::signal::Signal;
use crate::sys::SimulatedSys;

/// Kafka may name an endless wait.
const IDLE_MS_MAX: u64 = 60_000;

pub(super) struct Driver {
    kafka: Kafka,
    sys: SimulatedSys,
    id: NodeId,
    address: SocketAddr,
    machine: Machine,
    /// The number of this process among those of the node.
    start: u64,
    inputs: Queue<Input>,
    /// The requests of others that wait for their answers.
    unanswered: BTreeMap<u64, Slot<Bytes>>,
    next_request: u64,
    peers: BTreeMap<(i32, SocketAddr), Queue<Outbound>>,
}

impl Driver {
    pub(super) fn new(kafka: Kafka, sys: SimulatedSys, node: &Node) -> Self {
        Self {
            kafka,
            sys,
            id: node.id,
            address: node.address(),
            machine: node.machine.clone(),
            start: node.starts.get(),
            inputs: Queue::default(),
            unanswered: BTreeMap::new(),
            next_request: 0,
            peers: BTreeMap::new(),
        }
    }

    /// Runs until the node has stopped or failed.
    pub(super) async fn run(mut self, start_arguments: String, stop: Signal) -> Result<(), String> {
        self.sys.spawn("listener", listen(self.sys.clone(), self.address, self.inputs.clone()));
        let inputs = self.inputs.clone();
        self.sys.spawn("stop", async move {
            stop.wait().await;
            inputs.push(Input::Stop);
        });
        let (mut verb, mut arguments) = ("start", start_arguments);
        loop {
            let (id, now, wall) = (self.id, self.sys.now(), self.sys.wall().0);
            let (effects, state) = self.kafka.judge.borrow_mut().call(format_args!("{verb} {id} {wall} {arguments}"));
            effects.iter().for_each(|effect| self.copy_to_disk(effect));
            let due = match state {
                State::Idle { ms } => now.plus_ms(ms.min(IDLE_MS_MAX)),
                State::Stopped => return Ok(()),
                State::Failed(why) => return Err(why),
            };
            if effects.iter().any(|effect| matches!(effect, Effect::Synced)) {
                // Slow syncs and crashes at disk points reach the node here.
                self.sys.sync_directory(LOG_DIRECTORY.into()).await.map_err(|error| error.to_string())?;
            }
            effects.into_iter().for_each(|effect| self.send(effect));
            let input = self.inputs.next_before(self.sys.sleep_until(due)).await;
            (verb, arguments) = self.command_for(input);
        }
    }

    fn command_for(&mut self, input: Option<Input>) -> (&'static str, String) {
        match input {
            None => ("poll", String::new()),
            Some(Input::Stop) => ("stop", String::new()),
            Some(Input::Request { frame, answer }) => {
                self.next_request += 1;
                self.unanswered.insert(self.next_request, answer);
                ("request", format!("{} {}", self.next_request, hex(&frame)))
            }
            Some(Input::Response { id, frame: Some(frame) }) => ("response", format!("{id} {}", hex(&frame))),
            Some(Input::Response { id, frame: None }) => ("disconnected", id.to_string()),
        }
    }

    /// Only the checks read these files. Each process has its own, so that none hides a batch of an earlier one.
    fn copy_to_disk(&self, effect: &Effect) {
        let (name, bytes) = match effect {
            Effect::Committed { end, batch } => (format!("{:020}-{}.log", end.0, self.start), batch),
            Effect::Tail(batches) => ("tail.log".to_owned(), batches),
            Effect::Snapshot { end, epoch, bytes } => (metadata_snapshot_name(*end, *epoch), bytes),
            Effect::Send { .. } | Effect::Answer { .. } | Effect::Synced => return,
        };
        self.machine.put(format!("{LOG_DIRECTORY}/{name}"), Some(bytes.clone()));
    }

    fn send(&mut self, effect: Effect) {
        match effect {
            Effect::Answer { id, frame } => self.unanswered.remove(&id).expect("Kafka answers once").fill(frame),
            Effect::Send { id, peer, address, frame } => {
                let queue = self.peers.entry((peer, address)).or_insert_with(|| {
                    let (queue, inputs) = (Queue::default(), self.inputs.clone());
                    let calling = call_peer(self.sys.clone(), address, queue.clone(), inputs, self.kafka.corruption);
                    self.sys.spawn("peer", calling);
                    queue
                });
                queue.push(Outbound { id, frame, created: self.sys.now() });
            }
            Effect::Committed { .. } | Effect::Tail(_) | Effect::Snapshot { .. } | Effect::Synced => {}
        }
    }
}
