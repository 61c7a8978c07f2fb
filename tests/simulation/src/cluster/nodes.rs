//! The brokers of a cluster. Each has its own machine, and is restarted whenever it exits.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::{NodeId, ShardId, Uuid};
use corelane_core::log::MetaProperties;
use corelane_server::settings::Settings;
use corelane_server::sys::Sys as _;

use super::history::History;
use super::losses::Loss;
use crate::controller::{Controller, LISTENER};
use crate::disk::Crash;
use crate::machine::{Ended, Machine, Process};
use crate::random::Random;
use crate::signal::Signal;
use crate::{broker, case};

pub(super) const PORT: u16 = 9092;
/// The data directory of each broker.
pub(super) const DIRECTORY: &str = "/data/corelane";
pub(super) const SECOND_DIRECTORY: &str = "/data/second";
pub(super) const DIRECTORIES: [&str; 2] = [DIRECTORY, SECOND_DIRECTORY];
/// The parent of both.
pub(super) const ROOT: &str = "/data";
/// Least time from an end with an error to the next start.
const AFTER_FAILURE_MS: u64 = 1000;

/// A broker. A clone is the same one.
#[derive(Clone)]
pub(super) struct Node(Rc<Inner>);

struct Inner {
    id: NodeId,
    machine: Machine,
    cluster_id: String,
    shards: u16,
    has_dynamic_voters: bool,
    directories: Cell<&'static [&'static str]>,
    settings: Vec<(&'static str, &'static str)>,
    controller: Controller,
    history: Rc<RefCell<History>>,
    random: RefCell<Random>,
    /// Raised to stop the running process.
    stop: RefCell<Signal>,
    /// No process is started while this is not raised.
    may_start: Signal,
    /// Time from the next end to the start after it.
    down_ms: Cell<u64>,
    /// The disk is replaced before the next start.
    gets_empty_disk: Cell<bool>,
    /// Raised once the running process serves clients.
    ready: RefCell<Signal>,
    /// The process has ended with an error.
    has_failed: Cell<bool>,
    /// Some process has ended without a clean stop, or its data were damaged.
    has_ever_crashed: Cell<bool>,
    has_lost_synced_data: Cell<bool>,
    /// The process runs, and no stop was requested.
    runs: Cell<bool>,
}

/// Configuration and state that all brokers of a cluster share.
pub(super) struct Common {
    pub(super) seed: u64,
    pub(super) cluster_id: String,
    pub(super) shards: u16,
    pub(super) has_dynamic_voters: bool,
    pub(super) has_second_directory: bool,
    pub(super) settings: Vec<(&'static str, &'static str)>,
    pub(super) controller: Controller,
    pub(super) history: Rc<RefCell<History>>,
}

impl Node {
    /// A broker on a machine with an empty disk, whose directory it formats.
    pub(super) fn on(machine: Machine, id: NodeId, common: &Common) -> Self {
        let random = RefCell::new(Random::new(common.seed, machine.name()));
        let node = Self(Rc::new(Inner {
            id,
            machine,
            cluster_id: common.cluster_id.clone(),
            shards: common.shards,
            has_dynamic_voters: common.has_dynamic_voters,
            directories: Cell::new(if common.has_second_directory { &DIRECTORIES } else { &[DIRECTORY] }),
            settings: common.settings.clone(),
            controller: common.controller.clone(),
            history: Rc::clone(&common.history),
            random,
            may_start: Signal::default(),
            stop: RefCell::default(),
            down_ms: Cell::new(0),
            gets_empty_disk: Cell::new(false),
            ready: RefCell::default(),
            has_failed: Cell::new(false),
            has_ever_crashed: Cell::new(false),
            has_lost_synced_data: Cell::new(false),
            runs: Cell::new(false),
        }));
        node.format();
        node.let_start();
        node
    }

    pub(super) fn machine(&self) -> &Machine {
        &self.0.machine
    }

    pub(super) fn address(&self) -> SocketAddr {
        SocketAddr::new(self.0.machine.address(), PORT)
    }

    /// Formats the directories, like `kafka-storage format`.
    pub(super) fn format(&self) {
        let bits = |random: &mut Random| u128::from(random.bits()) << 64 | u128::from(random.bits());
        self.0.machine.make_directory(ROOT);
        for directory in self.0.directories.get() {
            let directory_id = Some(Uuid::from_random(bits(&mut self.0.random.borrow_mut())));
            let meta = MetaProperties { cluster_id: self.0.cluster_id.clone(), node_id: self.0.id, directory_id };
            self.0.machine.make_directory(directory);
            self.0.machine.put(format!("{directory}/meta.properties"), Some(meta.to_text().into()));
        }
        if self.0.controller.is_voter(self.0.id) {
            self.0.controller.put_bootstrap_checkpoint(&self.0.machine);
            if self.0.has_dynamic_voters {
                self.0.controller.format_dynamic_voter(self.0.id);
            }
        }
    }

    pub(super) fn take_second_directory_out(&self) {
        self.0.machine.remove_tree(SECOND_DIRECTORY);
        self.0.directories.set(&[DIRECTORY]);
    }

    pub(super) fn has_ever_crashed(&self) -> bool {
        self.0.has_ever_crashed.get()
    }

    pub(super) fn has_lost_synced_data(&self) -> bool {
        self.0.has_lost_synced_data.get()
    }

    pub(super) fn has_marked_clean_stop(&self) -> bool {
        let is_marked = |directory| self.0.machine.file(format!("{directory}/.kafka_cleanshutdown")).is_some();
        self.0.directories.get().iter().all(is_marked)
    }

    pub(super) fn note_loss(&self, loss: Loss) {
        self.0.has_ever_crashed.set(true);
        self.0.has_lost_synced_data.update(|has| has || loss == Loss::Disk);
        let now = self.0.machine.0.executor.now();
        self.0.history.borrow_mut().stopped(self.0.id, loss, now, &self.0.controller.image());
    }

    /// Starts the broker, and restarts it whenever it exits.
    pub(super) async fn run(self) {
        loop {
            self.0.may_start.wait().await;
            self.0.stop.replace(Signal::default());
            self.0.ready.replace(Signal::default());
            let process = self.start();
            self.0.runs.set(true);
            let ended = process.ended().await;
            self.0.runs.set(false);
            let has_failed = self.0.has_failed.take();
            let loss = match ended {
                Ended::Clean => has_failed.then_some(Loss::Nothing),
                Ended::Crashed(Crash::Kill) => Some(Loss::Nothing),
                Ended::Crashed(Crash::PowerLoss) => Some(Loss::PageCache),
            };
            let loss = if self.0.gets_empty_disk.take() {
                self.0.machine.replace_disk();
                self.format();
                Some(Loss::Disk)
            } else {
                loss
            };
            if let Some(loss) = loss {
                // A start that fails or crashes may leave the marker of the last clean stop, which is still valid.
                // So is that of a stop which crashes in its last steps.
                let has_stopped = !has_failed && self.0.stop.borrow().is_raised() && self.has_marked_clean_stop();
                if self.is_ready() && !has_stopped || loss == Loss::Disk {
                    self.0.controller.note_unclean_stop(self.0.id);
                }
                self.note_loss(loss);
            }
            self.0.machine.0.executor.sleep_ms(self.0.down_ms.get().max(1)).await;
        }
    }

    /// Starts one process.
    pub(super) fn start(&self) -> Process {
        let stop = self.0.stop.borrow().clone();
        let settings = Arc::new(self.settings());
        let node = self.clone();
        self.0.machine.start_node(self.0.shards, move |sys| {
            let (settings, stop, node) = (Arc::clone(&settings), stop.clone(), node.clone());
            async move {
                let leads = sys.shard() == ShardId(0);
                let ready = node.0.ready.borrow().clone();
                let ended = broker::run(sys, settings, stop, ready).await;
                if let Err(error) = ended
                    && leads
                {
                    node.failed(&error.to_string());
                }
            }
        })
    }

    fn settings(&self) -> Settings {
        let (name, voters) = self.0.controller.quorum_setting(self.0.has_dynamic_voters);
        let further = [&[(name, voters.as_str())], &self.0.settings[..]].concat();
        let settings = if self.0.controller.is_voter(self.0.id) {
            self.0.controller.combined_settings(self.0.id, self.address(), &further)
        } else {
            let id = self.0.id.to_string();
            let own = [("process.roles", "broker"), ("node.id", id.as_str()), ("controller.listener.names", LISTENER)];
            case::settings(&self.0.machine, self.address(), &[&own[..], &further].concat())
        };
        Settings { log_directories: self.0.directories.get().iter().map(PathBuf::from).collect(), ..settings }
    }

    /// Handles a process that exited with an error. It is restarted, as by a service manager. The only excuses are a
    /// completely full disk, and a stop that cannot sync a failed directory.
    fn failed(&self, error: &str) {
        self.0.machine.0.executor.trace(format_args!("broker {} ended: {error}", self.0.id));
        self.0.has_failed.set(true);
        self.0.down_ms.set(self.0.down_ms.get().max(AFTER_FAILURE_MS));
        let cannot_stop = self.0.stop.borrow().is_raised() && self.0.machine.has_failed_directory();
        if !cannot_stop && !error.contains(&io::ErrorKind::StorageFull.to_string()) {
            self.0.history.borrow_mut().violation(format!("broker {} ended: {error}", self.0.id));
        }
    }

    /// Whether a process serves clients, and was not asked to stop.
    pub(super) fn serves(&self) -> bool {
        self.runs() && self.is_ready() && !self.0.stop.borrow().is_raised()
    }

    pub(super) fn runs(&self) -> bool {
        self.0.runs.get()
    }

    /// Whether the last process has got as far as serving clients.
    pub(super) fn is_ready(&self) -> bool {
        self.0.ready.borrow().is_raised()
    }

    /// Starts no further process until [`let_start`](Self::let_start).
    pub(super) fn keep_down(&self) {
        self.0.may_start.lower();
    }

    pub(super) fn let_start(&self) {
        self.0.may_start.raise();
    }

    /// Ends the process without warning, and starts it after a time.
    pub(super) fn crash(&self, crash: Crash, down_ms: u64) {
        self.0.down_ms.set(down_ms);
        self.0.machine.crash(crash);
    }

    /// Crashes the machine, and restarts it with an empty disk after `down_ms`.
    pub(super) fn lose_disk(&self, down_ms: u64) {
        self.0.gets_empty_disk.set(true);
        self.crash(Crash::PowerLoss, down_ms);
    }

    /// Stops the process cleanly, and starts it after a time.
    pub(super) fn restart(&self, down_ms: u64) {
        self.0.down_ms.set(down_ms);
        self.0.history.borrow_mut().stopping(self.0.id);
        self.0.stop.borrow().raise();
    }
}
