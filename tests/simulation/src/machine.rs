//! Machines, the processes on them, and what a crash does to both.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::net::{IpAddr, Ipv4Addr};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::base::{ShardId, Timestamp};
use corelane_server::shard::calls;
use corelane_server::sys::Sys;
use corelane_server::sys::scheduler::give_turns;

use crate::bounds::Bounds;
use crate::bucket::Bucket;
use crate::disk::journals::JournalUse;
use crate::disk::names::Inode;
use crate::disk::{AfterTruncation, Crash, Disk, Faults, FileFault, Planted};
use crate::executor::{Executor, Group, Slot, Stuck};
use crate::mailbox::Mailboxes;
use crate::network::{End, Network};
use crate::random::Random;
use crate::sys::{SimulatedFile, SimulatedSys};

/// A message between the shards of a simulated node.
pub(crate) type Mail = calls::Mail<SimulatedFile, End>;

/// A world: one clock, one network, one bucket, any number of machines.
pub struct Simulation {
    /// Tasks and time.
    pub executor: Executor,
    /// Where the clients connect.
    pub network: Network,
    pub bucket: Bucket,
    seed: u64,
    machines: RefCell<Vec<Machine>>,
}

impl Simulation {
    /// The world of a seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let executor = Executor::new(seed);
        let network = Network::new(&executor, Random::new(seed, "network"));
        let bucket = Bucket::new(&executor, Random::new(seed, "bucket"));
        Self { executor, network, bucket, seed, machines: RefCell::default() }
    }

    #[must_use]
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// A new machine with an empty disk. The first has the address 10.0.0.1, the next one 10.0.0.2, and so on.
    ///
    /// # Panics
    /// If there are more machines than such addresses.
    #[must_use]
    pub fn machine(&self, name: &str) -> Machine {
        let number = u8::try_from(self.machines.borrow().len() + 1).expect("so many machines have an address");
        let machine = Machine(Rc::new(MachineInner {
            executor: self.executor.clone(),
            network: self.network.clone(),
            bucket: self.bucket.clone(),
            disk: RefCell::new(Disk::new(Random::new(self.seed, &format!("{name} disk")))),
            modified: RefCell::default(),
            random: RefCell::new(Random::new(self.seed, name)),
            processes: RefCell::default(),
            boots: Cell::new(0),
            bounds: Cell::new(Bounds::REAL),
            refused_opens: Cell::new(0),
            mail_count: Cell::new(0),
            cache_audits: Cell::new(0),
            stalls_mail: Cell::new(false),
            catalog_delays_ms: RefCell::default(),
            has_long_stalls: Cell::new(true),
            has_tiny_steps: self.seed % 4 >= 2,
            clock_error_ms: Cell::new(0),
            slow_sync_ms_max: Cell::new(0),
            sync_delay_ms: Cell::new(0),
            syncs_hang_until_ns: Cell::new(0),
            sync_queue_end_ns: Cell::new(None),
            name: name.into(),
            address: Cell::new(Ipv4Addr::new(10, 0, 0, number)),
        }));
        // A strong reference would form a cycle between the executor and the machine.
        let settled = Rc::downgrade(&machine.0);
        self.executor.settle_with(move || Machine::settle(&settled));
        self.machines.borrow_mut().push(machine.clone());
        machine
    }

    /// Runs until the test's own task has a result, for at most `limit_ms` of virtual time.
    ///
    /// # Errors
    /// See [`Executor::run`].
    pub fn run<T: 'static>(&self, limit_ms: u64, main: impl Future<Output = T> + 'static) -> Result<T, Stuck> {
        self.executor.run(limit_ms * 1_000_000, main)
    }
}

impl Drop for Simulation {
    fn drop(&mut self) {
        // A dropped request of a living process may spawn a task.
        for machine in self.machines.borrow().iter() {
            machine.0.processes.borrow().iter().for_each(|process| process.0.alive.set(false));
        }
        // Machines, their processes, the processes' mail and the executor's tasks hold each other.
        self.executor.clear();
        self.bucket.end_watch();
        for machine in self.machines.take() {
            for process in machine.0.processes.take() {
                drop(process.0.mailboxes.replace(Mailboxes::new(0)));
            }
        }
    }
}

/// A machine. A clone is the same machine.
#[derive(Clone)]
pub struct Machine(pub(crate) Rc<MachineInner>);

pub(crate) struct MachineInner {
    pub(crate) executor: Executor,
    pub(crate) network: Network,
    pub(crate) bucket: Bucket,
    pub(crate) disk: RefCell<Disk>,
    /// When each file was last written to.
    pub(crate) modified: RefCell<BTreeMap<Inode, Timestamp>>,
    pub(crate) random: RefCell<Random>,
    processes: RefCell<Vec<Process>>,
    boots: Cell<u64>,
    /// Those of the processes that start from now on.
    pub(crate) bounds: Cell<Bounds>,
    /// Opens that failed for lack of a descriptor.
    pub(crate) refused_opens: Cell<usize>,
    /// Messages that its shards have posted.
    pub(crate) mail_count: Cell<usize>,
    pub(crate) cache_audits: Cell<usize>,
    pub(crate) stalls_mail: Cell<bool>,
    pub(crate) catalog_delays_ms: RefCell<BTreeMap<ShardId, u64>>,
    pub(crate) has_long_stalls: Cell<bool>,
    /// Two partitions or readers already count as many. Not with seeds 0 and 1, which the tests of costs use.
    pub(crate) has_tiny_steps: bool,
    pub(crate) clock_error_ms: Cell<i64>,
    pub(crate) slow_sync_ms_max: Cell<u64>,
    pub(crate) sync_delay_ms: Cell<u64>,
    pub(crate) syncs_hang_until_ns: Cell<u64>,
    pub(crate) sync_queue_end_ns: Cell<Option<u64>>,
    name: String,
    address: Cell<Ipv4Addr>,
}

/// How a process ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ended {
    /// All its shards came to their end.
    Clean,
    /// The machine crashed.
    Crashed(Crash),
}

/// A process on a machine. A clone is the same process.
#[derive(Clone)]
pub struct Process(pub(crate) Rc<ProcessInner>);

pub(crate) struct ProcessInner {
    pub(crate) machine: Machine,
    pub(crate) mailboxes: RefCell<Mailboxes<Mail>>,
    /// Each open file holds a clone.
    pub(crate) descriptors: Arc<()>,
    /// Disk operations that are under way, which outlive the shard that asked for them.
    pub(crate) operations: Group,
    /// The number of data shards.
    shards: u16,
    /// One for each shard, and the last one for the control thread if there is one.
    groups: Vec<Group>,
    /// False from the instant of the crash on, while the task that met it may still be running.
    pub(crate) alive: Cell<bool>,
    /// Shards that came to their end and have not been cleared away.
    finished: RefCell<Vec<ShardId>>,
    running: Cell<usize>,
    ended: Slot<Ended>,
}

impl Machine {
    /// Starts a process. Each shard is one call of `main` with its handle; the shard is over when that future is.
    pub fn start<F: Future<Output = ()> + 'static>(&self, shards: u16, main: impl Fn(SimulatedSys) -> F) -> Process {
        self.start_threads(shards, shards, main)
    }

    /// Starts a process that also has a control thread, as a node needs it.
    pub fn start_node<F>(&self, shards: u16, main: impl Fn(SimulatedSys) -> F) -> Process
    where
        F: Future<Output = ()> + 'static,
    {
        self.start_threads(shards, shards + 1, main)
    }

    fn start_threads<F>(&self, shards: u16, threads: u16, main: impl Fn(SimulatedSys) -> F) -> Process
    where
        F: Future<Output = ()> + 'static,
    {
        let executor = &self.0.executor;
        self.0.network.restore_power(self.address());
        let process = Process(Rc::new(ProcessInner {
            machine: self.clone(),
            mailboxes: RefCell::new(Mailboxes::new(shards).at_most(self.0.bounds.get().ring_messages)),
            descriptors: Arc::default(),
            operations: executor.group(),
            shards,
            groups: (0..threads).map(|_| executor.group_on(&self.0.name)).collect(),
            alive: Cell::new(true),
            finished: RefCell::default(),
            running: Cell::new(usize::from(threads)),
            ended: Slot::default(),
        }));
        executor.trace(format_args!("{}: process starts with {shards} shards", self.0.name));
        self.0.processes.borrow_mut().push(process.clone());
        for shard in (0..threads).map(ShardId) {
            let sys = SimulatedSys::new(&process, shard);
            sys.spawn("turns", give_turns(sys.clone()));
            let future = sys.in_flow(Box::pin(main(sys.clone())));
            let finishing = process.clone();
            executor.spawn(process.group(shard), format!("shard {shard}"), async move {
                future.await;
                finishing.0.finished.borrow_mut().push(shard);
            });
        }
        process
    }

    /// Messages that its shards have posted to each other so far.
    #[must_use]
    pub fn mail_count(&self) -> usize {
        self.0.mail_count.get()
    }

    /// How often a planned read found its bytes in a tail cache, and they were compared with the file.
    #[must_use]
    pub fn cache_audits(&self) -> usize {
        self.0.cache_audits.get()
    }

    /// Makes some messages between its shards take longer than a round trip to a client.
    pub fn stall_mail(&self) {
        self.0.stalls_mail.set(true);
    }

    /// Makes a shard take each new catalog so much later, as if it had many logs to open. Its other mail overtakes.
    pub fn delay_catalogs(&self, shard: ShardId, delay_ms: u64) {
        self.0.catalog_delays_ms.borrow_mut().insert(shard, delay_ms);
    }

    /// One write in a thousand stalls for 30 to 120 ms. This ends that, for tests that look for waits in the broker.
    pub fn end_long_stalls(&self) {
        self.0.has_long_stalls.set(false);
    }

    /// Makes each sync from now on take up to so much longer.
    pub fn slow_syncs(&self, ms_max: u64) {
        self.0.slow_sync_ms_max.set(ms_max);
    }

    /// Makes each sync from now on take exactly so much longer.
    pub fn delay_syncs(&self, ms: u64) {
        self.0.sync_delay_ms.set(ms);
    }

    /// Lets no new sync end for a time.
    pub fn hang_syncs(&self, ms: u64) {
        self.0.syncs_hang_until_ns.set(self.0.executor.now().plus_ms(ms).0);
    }

    /// Makes its device do one sync or direct write at a time, in half a millisecond each.
    pub fn queue_syncs(&self) {
        self.0.sync_queue_end_ns.set(Some(0));
    }

    /// Makes each loss of power take everything that was not synced.
    pub fn lose_all_unsynced(&self) {
        self.0.disk.borrow_mut().loses_all_unsynced = true;
    }

    /// Sets or ends the fault of an existing file.
    pub fn set_file_fault(&self, path: impl AsRef<std::path::Path>, fault: Option<FileFault>) {
        self.0.disk.borrow_mut().set_file_fault(path.as_ref(), fault);
    }

    #[must_use]
    pub fn journal_use(&self) -> JournalUse {
        self.0.disk.borrow().journal_use
    }

    /// The number of entries that a start would replay into a partition after a loss of power.
    #[must_use]
    pub fn journal_entries(&self, (topic, index): (&str, i32)) -> usize {
        let name = format!("{topic}-{index}");
        self.0.disk.borrow().journal_entries(|folder| folder == name).len()
    }

    /// Its name in the trace.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Where it is in the network.
    #[must_use]
    pub fn address(&self) -> IpAddr {
        self.0.address.get().into()
    }

    /// Moves it to the next subnet. Other machines get no answer from its old address. No process may be running.
    pub fn change_address(&self) {
        self.0.network.lose_power(self.address());
        self.0.address.set(Ipv4Addr::from_bits(self.0.address.get().to_bits() + 256));
    }

    /// Pauses its processes, as if they got no CPU. Their pending disk and network operations continue.
    pub fn pause(&self, ms: u64) {
        self.0.executor.trace(format_args!("{}: processes stand still for {ms} ms", self.0.name));
        for process in self.0.processes.borrow().iter() {
            process.0.groups.iter().for_each(|group| self.0.executor.pause(*group, ms));
        }
    }

    /// Pauses one shard of its processes.
    pub fn pause_shard(&self, shard: ShardId, ms: u64) {
        self.0.executor.trace(format_args!("{}: shard {shard} stands still for {ms} ms", self.0.name));
        self.0.processes.borrow().iter().for_each(|process| self.0.executor.pause(process.group(shard), ms));
    }

    /// Whether a process runs on it.
    #[must_use]
    pub fn runs_process(&self) -> bool {
        !self.0.processes.borrow().is_empty()
    }

    /// Replaces the disk with an empty one. No process may be running.
    ///
    /// # Panics
    /// If one does.
    pub fn replace_disk(&self) {
        assert!(self.0.processes.borrow().is_empty(), "the disk of a running process is not replaced");
        self.0.executor.trace(format_args!("{}: gets an empty disk", self.0.name));
        let seed = self.0.random.borrow_mut().bits();
        *self.0.disk.borrow_mut() = Disk::new(Random::new(seed, "disk"));
        self.0.modified.borrow_mut().clear();
    }

    /// Schedules a crash at that point of the disk; see [`Disk`].
    pub fn crash_at(&self, point: u64, crash: Crash) {
        self.0.disk.borrow_mut().crash_at(point, crash);
    }

    /// Injects a fault as soon as the process has truncated synced bytes of a segment.
    pub fn after_truncation(&self, fault: AfterTruncation) {
        self.0.disk.borrow_mut().after_truncation = Some(fault);
    }

    /// Whether [`after_truncation`](Self::after_truncation) still waits for a truncation.
    #[must_use]
    pub fn awaits_truncation(&self) -> bool {
        self.0.disk.borrow().after_truncation.is_some()
    }

    /// Cancels a crash that [`crash_at`](Self::crash_at) scheduled and that was not reached.
    pub fn let_be(&self) {
        self.0.disk.borrow_mut().let_be();
    }

    /// Crashes the machine now.
    pub fn crash(&self, crash: Crash) {
        self.0.disk.borrow_mut().crash_now(crash);
        self.0.processes.borrow().iter().for_each(|process| process.0.alive.set(false));
    }

    /// Shuts the machine down cleanly, and boots it again. No process may run.
    pub fn reboot(&self) {
        assert!(!self.runs_process(), "the process has ended before");
        self.0.disk.borrow_mut().sync_all();
        self.0.boots.update(|boots| boots + 1);
    }

    /// Points that the disk has passed.
    #[must_use]
    pub fn points(&self) -> u64 {
        self.0.disk.borrow().points()
    }

    /// Sets the wall clock so far ahead of the right time.
    pub fn set_clock_error(&self, ms: i64) {
        self.0.clock_error_ms.set(ms);
    }

    /// Reads of the disk so far.
    #[must_use]
    pub fn reads(&self) -> u64 {
        self.0.disk.borrow().reads()
    }

    /// The point at which the disk first failed to change something.
    #[must_use]
    pub fn failed_at(&self) -> Option<u64> {
        self.0.disk.borrow().failed_at()
    }

    /// Sets the disk's faults from now on.
    pub fn set_faults(&self, faults: Faults) {
        self.0.disk.borrow_mut().faults = faults;
    }

    /// Bytes of the blocks that its files take.
    #[must_use]
    pub fn taken_bytes(&self) -> u64 {
        self.0.disk.borrow().taken_bytes()
    }

    /// Makes the disk full. Removing files still frees space.
    pub fn fill_disk(&self) {
        let mut disk = self.0.disk.borrow_mut();
        disk.faults.blocks_bytes = Some(disk.taken_bytes());
    }

    /// Undoes [`fill_disk`](Self::fill_disk).
    pub fn free_disk(&self) {
        self.0.disk.borrow_mut().faults.blocks_bytes = None;
    }

    /// Makes every operation in a directory fail with EIO.
    pub fn fail_directory(&self, path: impl AsRef<std::path::Path>) {
        self.0.disk.borrow_mut().set_failed_directory(Some(path.as_ref()));
    }

    /// Undoes [`fail_directory`](Self::fail_directory).
    pub fn mend_directory(&self) {
        self.0.disk.borrow_mut().set_failed_directory(None);
    }

    pub(crate) fn has_failed_directory(&self) -> bool {
        self.0.disk.borrow().has_failed_directory()
    }

    /// Durably removes a directory with all its contents, bypassing the broker.
    pub fn remove_tree(&self, path: impl AsRef<std::path::Path>) {
        self.0.disk.borrow_mut().remove_tree(path.as_ref());
    }

    /// Plants a defect that the test must find.
    pub fn plant(&self, planted: Planted) {
        self.0.disk.borrow_mut().planted = planted;
    }

    /// A number that changes with each boot, like `/proc/sys/kernel/random/boot_id`.
    #[must_use]
    pub fn boot(&self) -> u64 {
        self.0.boots.get()
    }

    /// A file as the running system sees it.
    #[must_use]
    pub fn file(&self, path: impl AsRef<std::path::Path>) -> Option<Bytes> {
        self.0.disk.borrow().contents(path.as_ref())
    }

    /// A file as it was last synced.
    #[must_use]
    pub fn synced_file(&self, path: impl AsRef<std::path::Path>) -> Option<Bytes> {
        self.0.disk.borrow().synced_contents(path.as_ref())
    }

    /// Durably writes a file, or removes it if there are no contents, bypassing the broker.
    ///
    /// # Panics
    /// If its directory is missing.
    pub fn put(&self, path: impl AsRef<std::path::Path>, contents: Option<Bytes>) {
        self.0.disk.borrow_mut().put(path.as_ref(), contents).expect("its directory is there");
    }

    /// Names in a directory as the running system sees it, sorted; none if it is not there.
    #[must_use]
    pub fn names(&self, path: impl AsRef<std::path::Path>) -> Vec<String> {
        let entries = self.0.disk.borrow().list(path.as_ref()).unwrap_or_default();
        entries.into_iter().map(|entry| entry.name).collect()
    }

    /// Durably creates a directory, as an operator does before the first start.
    ///
    /// # Panics
    /// If its parent is missing.
    pub fn make_directory(&self, path: impl AsRef<std::path::Path>) {
        self.0.disk.borrow_mut().make_directory(path.as_ref()).expect("its parent is there");
    }

    fn settle(machine: &Weak<MachineInner>) {
        let Some(machine) = machine.upgrade().map(Machine) else { return };
        if machine.0.disk.borrow().dead().is_some() {
            machine.carry_out_crash();
        }
        let goes_on = |process: &Process| process.0.alive.get() && process.0.finished.borrow().is_empty();
        if machine.0.processes.borrow().iter().all(goes_on) {
            return;
        }
        let processes = machine.0.processes.borrow().clone();
        for process in processes {
            process.clear_finished();
        }
        machine.0.processes.borrow_mut().retain(|process| process.0.alive.get());
    }

    fn carry_out_crash(&self) {
        if self.0.disk.borrow().dead() == Some(Crash::PowerLoss) {
            self.0.network.lose_power(self.address());
        }
        let processes = self.0.processes.take();
        for process in &processes {
            process.0.alive.set(false);
            process.0.groups.iter().for_each(|group| self.0.executor.kill(*group));
            self.0.executor.kill(process.0.operations);
            *process.0.mailboxes.borrow_mut() = Mailboxes::new(0);
        }
        let Some(crash) = self.0.disk.borrow_mut().crash() else { return };
        if crash == Crash::PowerLoss {
            self.0.boots.set(self.0.boots.get() + 1);
        }
        self.0.executor.trace(format_args!("{}: {crash:?}", self.0.name));
        processes.iter().for_each(|process| process.0.ended.fill(Ended::Crashed(crash)));
    }
}

impl Process {
    /// The group of one of its shards.
    pub(crate) fn group(&self, shard: ShardId) -> Group {
        self.0.groups[usize::from(shard.0)]
    }

    /// How many data shards it has.
    pub(crate) fn shards(&self) -> u16 {
        self.0.shards
    }

    /// Waits for the end of the process. Only one task may call this.
    pub async fn ended(&self) -> Ended {
        self.0.ended.clone().wait().await
    }

    fn clear_finished(&self) {
        let finished = self.0.finished.take();
        for shard in finished {
            self.0.machine.0.executor.kill(self.group(shard));
            self.0.machine.0.executor.trace(format_args!("{}: shard {shard} is over", self.0.machine.0.name));
            self.0.running.set(self.0.running.get() - 1);
            if self.0.running.get() == 0 {
                self.0.alive.set(false);
                *self.0.mailboxes.borrow_mut() = Mailboxes::new(0);
                self.0.ended.fill(Ended::Clean);
            }
        }
    }
}
