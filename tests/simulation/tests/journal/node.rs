//! The processes and files of a scenario's node.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;

use corelane_core::base::ShardId;
use corelane_core::log::journal;
use corelane_server::sys::Sys as _;
use corelane_simulation::broker;
use corelane_simulation::case::{CrashAt, settings};
use corelane_simulation::client::Link;
use corelane_simulation::disk::{Crash, FileFault};
use corelane_simulation::executor::Executor;
use corelane_simulation::machine::{Machine, Simulation};
use corelane_simulation::network::Network;
use corelane_simulation::promises::Partition;
use corelane_simulation::signal::Signal;

use super::Setting;
use super::records::Expected;

pub(super) const ROOT: &str = "/data/corelane";
const ADDRESS: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 9092));
const UNTIL_MS_MAX: u64 = 60_000;

pub(super) struct Node {
    pub(super) machine: Machine,
    pub(super) executor: Executor,
    network: Network,
    /// For the next start.
    pub(super) shards: Cell<u16>,
    pub(super) directories: Cell<&'static [&'static str]>,
    pub(super) settings: RefCell<Vec<Setting>>,
    pub(super) expected: RefCell<BTreeMap<Partition, Expected>>,
    pub(super) records_sent: Cell<usize>,
    /// The scenario ends with a kill, or forgets these promises.
    pub(super) promises_plain_records: Cell<bool>,
    stop: Signal,
    /// The crash of this run. Its point counts from `first_point`.
    crash: Option<CrashAt>,
    first_point: Cell<Option<u64>>,
    interrupted: Signal,
}

impl Node {
    pub(super) fn new(simulation: &Simulation, settings: &[Setting], crash: Option<CrashAt>) -> Self {
        let machine = simulation.machine("node");
        machine.make_directory("/data");
        machine.end_long_stalls();
        Self {
            machine,
            executor: simulation.executor.clone(),
            network: simulation.network.clone(),
            shards: Cell::new(1),
            settings: RefCell::new(settings.to_vec()),
            directories: Cell::new(&[ROOT]),
            expected: RefCell::default(),
            records_sent: Cell::new(0),
            promises_plain_records: Cell::new(false),
            stop: Signal::default(),
            crash,
            first_point: Cell::new(None),
            interrupted: Signal::default(),
        }
    }

    /// The scenario may be interrupted from here on.
    pub(super) fn begin_crash_points(&self) {
        let first = self.machine.points();
        self.first_point.set(Some(first));
        let Some(CrashAt { point, crash }) = self.crash else { return };
        self.machine.crash_at(first + point, crash);
        let (machine, executor, interrupted) = (self.machine.clone(), self.executor.clone(), self.interrupted.clone());
        self.executor.spawn_client("crash point", async move {
            while machine.points() <= first + point {
                executor.sleep_ms(10).await;
            }
            interrupted.raise();
        });
    }

    fn points(&self) -> u64 {
        self.first_point.get().map_or(0, |first| self.machine.points() - first)
    }

    /// Runs a scenario until it ends or meets the crash. Returns the crash points that it has passed.
    pub(super) async fn until_interrupted(&self, scenario: impl Future<Output = ()>) -> u64 {
        let (mut scenario, mut interrupted) = (pin!(scenario), pin!(self.interrupted.wait()));
        poll_fn(|context| {
            let has_crashed = self.crash.is_some_and(|at| self.points() > at.point);
            if has_crashed || interrupted.as_mut().poll(context).is_ready() {
                return Poll::Ready(());
            }
            scenario.as_mut().poll(context)
        })
        .await;
        self.machine.let_be();
        self.points()
    }

    pub(super) async fn until(&self, what: &str, mut is_so: impl FnMut() -> bool) {
        let give_up = self.executor.now().plus_ms(UNTIL_MS_MAX);
        while !is_so() {
            assert!(self.executor.now() < give_up, "not within {UNTIL_MS_MAX} ms: {what}");
            self.executor.sleep_ms(1).await;
        }
    }

    pub(super) async fn start(&self) {
        assert_eq!(self.try_start().await, None);
    }

    /// Returns the message of a start that fails.
    pub(super) async fn try_start(&self) -> Option<String> {
        let mut settings = settings(&self.machine, ADDRESS, &self.settings.borrow());
        settings.log_directories = self.directories.get().iter().map(Into::into).collect();
        let settings = Arc::new(settings);
        let (ready, failure) = (Signal::default(), Rc::new(Cell::new(None)));
        self.stop.lower();
        self.machine.start_node(self.shards.get(), |sys| {
            let (leads, failure) = (sys.shard() == ShardId(0), Rc::clone(&failure));
            let run = broker::run(sys, Arc::clone(&settings), self.stop.clone(), ready.clone());
            async move {
                if let Some(error) = run.await.err().filter(|_| leads) {
                    failure.set(Some(error.to_string()));
                }
            }
        });
        self.until("the start ends", || ready.is_raised() || !self.machine.runs_process()).await;
        failure.take()
    }

    /// Ends the process by a crash, or asks it to stop.
    pub(super) async fn end(&self, crash: Option<Crash>) {
        match crash {
            Some(crash) => self.machine.crash(crash),
            None => self.stop.raise(),
        }
        self.executor.sleep_ms(1).await;
        self.until("the process ends", || !self.machine.runs_process()).await;
    }

    /// Crashes, starts, and checks all records.
    pub(super) async fn restart(&self, crash: Crash) {
        self.end(Some(crash)).await;
        self.start().await;
        self.check().await;
    }

    pub(super) async fn connect(&self) -> Link {
        Link::connect(&self.network, ADDRESS).await
    }

    pub(super) fn journals(&self) -> Vec<String> {
        journals(&self.machine)
    }

    /// The paths of a partition's files with that ending, sorted.
    pub(super) fn files(&self, (topic, index): Partition, ending: &str) -> Vec<String> {
        let files = |root| paths(&self.machine, &format!("{root}/{topic}-{index}"), |name| name.ends_with(ending));
        self.directories.get().iter().flat_map(files).collect()
    }

    pub(super) fn active_segment(&self, partition: Partition) -> String {
        self.files(partition, ".log").pop().expect("a log has a segment")
    }

    pub(super) fn is_synced(&self, partition: Partition) -> bool {
        let segment = self.active_segment(partition);
        self.machine.file(&segment) == self.machine.synced_file(&segment)
    }

    pub(super) fn set_segment_fault(&self, partition: Partition, fault: Option<FileFault>) {
        self.machine.set_file_fault(self.active_segment(partition), fault);
    }
}

/// The paths of a machine's journals.
pub(super) fn journals(machine: &Machine) -> Vec<String> {
    paths(machine, ROOT, journal::is_file_name)
}

fn paths(machine: &Machine, folder: &str, is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
    machine.names(folder).iter().filter(|name| is_wanted(name)).map(|name| format!("{folder}/{name}")).collect()
}
