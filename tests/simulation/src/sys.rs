//! The implementation of [`Sys`] on a machine of a [`Simulation`](crate::machine::Simulation).
//!
//! Operations are begun at the first poll and go on if their future is dropped. From the instant of a crash on, no
//! operation has any effect and none returns.

use std::future::{Future, pending, poll_fn, ready};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use corelane_core::base::{FilePosition, Monotonic, ShardId, Timestamp};
use corelane_core::config::StoreConfig;
use corelane_core::limits::BLOCK_BYTES;
use corelane_core::log::blocks::{Block, bytes_of};
use corelane_core::remote::store::{StoreCall, StoreError};
use corelane_core::security::kerberos::{Accepted, Initiator, KerberosError, Ticket};
use corelane_server::shard::calls::Call;
use corelane_server::sys::scheduler::Scheduler;
use corelane_server::sys::{Activity, DirectoryEntry, DiskSpace, Download, OpenMode, Sys, TicketCheck};

use crate::bucket::Event;
use crate::disk::names::Inode;
use crate::disk::{Operation, Outcome};
use crate::executor::{Executor, Group, Slot};
use crate::machine::{MachineInner, Mail, Process};
use crate::network::{End, Listener, Network};

/// Wall-clock time of virtual time 0, in milliseconds since 1970.
const WALL_START_MS: i64 = 1_750_000_000_000;

const EMFILE: i32 = 24;

/// The capacity that the simulated file system reports.
const DISK_BYTES: u64 = 1 << 40;

// Typical durations. The clock stands still while code runs, so only these make time pass.
const YIELD_NS: u64 = 500;
const MAIL_NS: u64 = 5_000;
const STALLED_MAIL_NS: u64 = 3_000_000;
const WORK_NS: u64 = 100_000;
const HELPER_NS: u64 = 30_000;
const COLD_READ_NS: u64 = 200_000;
const STALLED_WRITE_NS: u64 = 3_000_000;
const SYNC_NS: u64 = 500_000;
/// Reads out of a thousand that the page cache does not have.
const COLD_READS_PER_MILLE: u64 = 200;
/// Writes out of a thousand that meet a stalled device.
const STALLED_WRITES_PER_MILLE: u64 = 50;
/// Messages out of a thousand that are late, on a machine that stalls its mail.
const STALLED_MAIL_PER_MILLE: u64 = 200;
/// Steps of long work out of a thousand that have to wait for a turn.
const SPENT_BUDGETS_PER_MILLE: u64 = 50;
/// Cheap jobs out of a thousand that go to a helper thread, as costly ones do.
const OFFLOADED_JOBS_PER_MILLE: u64 = 200;
/// Most bytes that `send_file` reads at a time. As with a kernel, the file may change between two pieces.
const SEND_FILE_PIECE_BYTES: usize = 64 * 1024;

/// The handle of one shard.
#[derive(Clone)]
pub struct SimulatedSys {
    process: Process,
    shard: ShardId,
    scheduler: Rc<Scheduler>,
}

/// An open file.
#[derive(Clone, Debug)]
pub struct SimulatedFile {
    pub(crate) inode: Inode,
    writable: bool,
    /// Opened with [`OpenMode::Blocks`] or [`OpenMode::Direct`].
    by_blocks: bool,
    /// Keeps it locked.
    _lock: Option<Arc<()>>,
    descriptor: Arc<Descriptor>,
}

/// Counts among the open files of its process until it is dropped.
#[derive(Debug)]
struct Descriptor {
    _of_process: Arc<()>,
}

impl SimulatedSys {
    pub(crate) fn new(process: &Process, shard: ShardId) -> Self {
        Self { process: process.clone(), shard, scheduler: Rc::default() }
    }

    /// Makes `task` a part of the running task's flow.
    pub(crate) fn in_flow(&self, mut task: Pin<Box<dyn Future<Output = ()>>>) -> impl Future<Output = ()> + use<> {
        let sys = self.clone();
        let flow = self.scheduler.flow();
        poll_fn(move |context| sys.with_flow(&flow, || task.as_mut().poll(context)))
    }

    /// The executor of the simulation.
    pub(crate) fn executor(&self) -> &Executor {
        &self.machine().executor
    }

    /// The network that connects its machine to others.
    pub(crate) fn network(&self) -> &Network {
        &self.machine().network
    }

    fn machine(&self) -> &MachineInner {
        &self.process.0.machine.0
    }

    fn group(&self) -> Group {
        self.process.group(self.shard)
    }

    #[expect(clippy::result_large_err, reason = "a full mailbox returns the mail, as in `Sys::post`")]
    fn post_now(&self, to: ShardId, mail: Mail) -> Result<(), Mail> {
        if !self.process.0.alive.get() {
            return Ok(());
        }
        let is_stalled = self.machine().stalls_mail.get() && self.chance(STALLED_MAIL_PER_MILLE);
        let due = Monotonic(self.now().0 + self.latency_ns(if is_stalled { STALLED_MAIL_NS } else { MAIL_NS }));
        let due = self.process.0.mailboxes.borrow_mut().post(self.shard, to, due, mail)?;
        self.machine().mail_count.set(self.machine().mail_count.get() + 1);
        let receiving = self.clone();
        self.machine().executor.after(self.process.group(to), due.since_ns(self.now()), move || {
            receiving.process.0.mailboxes.borrow_mut().wake(to);
        });
        Ok(())
    }

    fn post_later(&self, to: ShardId, mail: Mail, delay_ms: u64) {
        let sys = self.clone();
        self.executor().after(self.group(), delay_ms * 1_000_000, move || {
            if let Err(mail) = sys.post_now(to, mail) {
                sys.post_later(to, mail, 1);
            }
        });
    }

    fn latency_ns(&self, typical_ns: u64) -> u64 {
        self.machine().random.borrow_mut().latency_ns(typical_ns)
    }

    fn disk_delay_ns(&self, typical_ns: u64) -> u64 {
        let drawn_ns = self.latency_ns(typical_ns);
        match typical_ns {
            SYNC_NS => self.queued_sync_ns().unwrap_or(drawn_ns) + self.slow_sync_ns(),
            STALLED_WRITE_NS if !self.machine().has_long_stalls.get() => drawn_ns.min(2 * STALLED_WRITE_NS),
            _ => drawn_ns,
        }
    }

    /// Queues a sync on a device that does one at a time, and returns the time until its end.
    fn queued_sync_ns(&self) -> Option<u64> {
        let end_ns = self.machine().sync_queue_end_ns.get()?.max(self.now().0) + SYNC_NS;
        self.machine().sync_queue_end_ns.set(Some(end_ns));
        Some(end_ns - self.now().0)
    }

    /// The time that a sync takes in addition to the usual.
    fn slow_sync_ns(&self) -> u64 {
        let ms_max = self.machine().slow_sync_ms_max.get();
        let drawn_ns = if ms_max == 0 { 0 } else { self.machine().random.borrow_mut().below(ms_max * 1_000_000) };
        let hanging_ns = self.machine().syncs_hang_until_ns.get().saturating_sub(self.now().0);
        self.machine().sync_delay_ms.get() * 1_000_000 + drawn_ns + hanging_ns
    }

    fn chance(&self, per_mille: u64) -> bool {
        self.machine().random.borrow_mut().chance(per_mille)
    }

    /// Never returns once the process is dead.
    async fn while_alive(&self) {
        if !self.process.0.alive.get() {
            pending::<()>().await;
        }
    }

    async fn pause(&self, typical_ns: u64) {
        let due = Monotonic(self.now().0 + self.latency_ns(typical_ns));
        self.machine().executor.sleep_until(self.group(), due).await;
        self.while_alive().await;
    }

    /// Performs a disk operation: at once, or asynchronously in about `typical_ns`.
    async fn change(self, operation: Operation, typical_ns: Option<u64>) -> io::Result<Outcome> {
        self.while_alive().await;
        let machine = self.machine();
        machine.executor.trace(format_args!("shard {}: {operation}", self.shard));
        let file_delay_ms = machine.disk.borrow().file_delay_ms(&operation);
        let begun = machine.disk.borrow_mut().begin(operation);
        let Some(id) = begun else { return self.die().await };
        let Some(typical_ns) = typical_ns else {
            let completed = machine.disk.borrow_mut().complete(id);
            return match completed {
                Some(result) => self.report(result),
                None => self.die().await,
            };
        };
        let slot = Slot::default();
        let delay_ns = self.disk_delay_ns(typical_ns) + file_delay_ms * 1_000_000;
        let (filled, completing) = (slot.clone(), self.clone());
        machine.executor.after(self.process.0.operations, delay_ns, move || {
            let completed = completing.machine().disk.borrow_mut().complete(id);
            if let Some(result) = completed {
                filled.fill(completing.report(result));
            }
        });
        slot.wait().await
    }

    fn report(&self, result: io::Result<Outcome>) -> io::Result<Outcome> {
        if let Err(error) = &result {
            self.machine().executor.trace(format_args!("shard {}: failed: {error}", self.shard));
        }
        result
    }

    fn read_report(&self, result: io::Result<Bytes>) -> io::Result<Bytes> {
        if let Err(error) = &result {
            self.machine().executor.trace(format_args!("shard {}: read failed: {error}", self.shard));
        }
        result
    }

    /// The machine has crashed under the running task.
    async fn die<T>(&self) -> T {
        self.process.0.alive.set(false);
        pending().await
    }

    /// Lets a crash that is scheduled for a point strike between two operations of the disk.
    async fn pass_point(&self) {
        self.while_alive().await;
        if !self.machine().disk.borrow_mut().passes_point() {
            self.die::<()>().await;
        }
    }

    async fn change_off_shard(self, operation: Operation, typical_ns: u64) -> io::Result<()> {
        self.change(operation, Some(typical_ns)).await.map(drop)
    }

    async fn opened(self, operation: Operation, writable: bool) -> io::Result<SimulatedFile> {
        let descriptors = &self.process.0.descriptors;
        if self.machine().bounds.get().descriptors.is_some_and(|limit| Arc::strong_count(descriptors) > limit) {
            self.machine().refused_opens.update(|count| count + 1);
            return Err(io::Error::from_raw_os_error(EMFILE));
        }
        let descriptor = Arc::new(Descriptor { _of_process: Arc::clone(descriptors) });
        match self.change(operation, Some(HELPER_NS)).await? {
            Outcome::Opened(inode, lock) => {
                Ok(SimulatedFile { inode, writable, by_blocks: false, _lock: lock, descriptor })
            }
            Outcome::Done | Outcome::Written(_) => unreachable!("an open yields a file"),
        }
    }
}

/// The right wall-clock time at a virtual time.
pub(crate) fn wall_at(now: Monotonic) -> Timestamp {
    Timestamp(WALL_START_MS) + i64::try_from(now.0 / 1_000_000).unwrap_or(i64::MAX)
}

fn position_of(position: FilePosition) -> usize {
    usize::try_from(position.0).expect("files fit in memory")
}

fn writable(file: &SimulatedFile) -> io::Result<Inode> {
    // EBADF, as Linux answers a write to a descriptor that was opened to read.
    if file.writable { Ok(file.inode) } else { Err(io::Error::from_raw_os_error(9)) }
}

impl Sys for SimulatedSys {
    type File = SimulatedFile;
    type Listener = Listener;
    type Socket = End;
    type Connection = End;
    type Mail = Mail;

    fn shard(&self) -> ShardId {
        self.shard
    }

    fn shards(&self) -> u16 {
        self.process.shards()
    }

    fn now(&self) -> Monotonic {
        self.machine().executor.now()
    }

    fn wall(&self) -> Timestamp {
        wall_at(self.now()) + self.machine().clock_error_ms.get()
    }

    fn random(&self) -> u64 {
        self.machine().random.borrow_mut().bits()
    }

    fn sleep_until(&self, due: Monotonic) -> impl Future<Output = ()> + 'static {
        self.machine().executor.sleep_until(self.group(), due)
    }

    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + 'static) {
        if self.process.0.alive.get() {
            self.machine().executor.spawn_eagerly(self.group(), name, self.in_flow(Box::pin(task)));
        }
    }

    fn yield_now(&self) -> impl Future<Output = ()> + 'static {
        let sys = self.clone();
        async move { sys.pause(YIELD_NS).await }
    }

    fn scheduler(&self) -> &Scheduler {
        &self.scheduler
    }

    fn is_budget_spent(&self) -> bool {
        self.scheduler.is_spent(self.now()) || self.chance(SPENT_BUDGETS_PER_MILLE)
    }

    fn inline_cost_max(&self, usual: usize) -> usize {
        if self.chance(OFFLOADED_JOBS_PER_MILLE) { 0 } else { usual }
    }

    fn step_size(&self, usual: usize) -> usize {
        if self.machine().has_tiny_steps { 1 } else { usual }
    }

    fn activity(&self) -> Activity {
        Activity::default()
    }

    // Nobody sends signals to a simulated process.
    fn stats_signal(&self) -> impl Future<Output = io::Result<()>> + 'static {
        std::future::pending()
    }

    fn spawn_blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + 'static {
        let sys = self.clone();
        async move {
            sys.pause(WORK_NS).await;
            job()
        }
    }

    fn call_store(
        &self,
        _: &Arc<StoreConfig>,
        call: StoreCall<SimulatedFile>,
    ) -> impl Future<Output = Result<Bytes, StoreError>> + 'static {
        let sys = self.clone();
        async move {
            sys.pass_point().await;
            let answer = sys.machine().bucket.call(&sys.process, call).wait().await;
            sys.pass_point().await;
            answer
        }
    }

    fn get_ticket(
        &self,
        _: Arc<Initiator>,
        _: String,
    ) -> impl Future<Output = Result<Ticket, KerberosError>> + 'static {
        ready(Err(KerberosError::fatal("the simulation has no KDC".to_owned())))
    }

    fn accept_ticket(&self, _: TicketCheck) -> impl Future<Output = Result<Accepted, KerberosError>> + 'static {
        ready(Err(KerberosError::fatal("the simulation has no KDC".to_owned())))
    }

    fn download(&self, _: Download) -> impl Future<Output = io::Result<Vec<u8>>> + 'static {
        ready(Err(io::ErrorKind::HostUnreachable.into()))
    }

    fn post(&self, to: ShardId, mail: Mail) -> Result<(), Mail> {
        let is_catalog = matches!(mail, Mail::Call(_, _, Call::Publish(_)));
        match self.machine().catalog_delays_ms.borrow().get(&to).copied() {
            Some(delay_ms) if is_catalog && delay_ms > 0 => self.post_later(to, mail, delay_ms),
            _ => return self.post_now(to, mail),
        }
        Ok(())
    }

    fn mailbox_capacity(&self, to: ShardId) -> usize {
        self.process.0.mailboxes.borrow_mut().free_slots(self.shard, to)
    }

    fn capacity_freed(&self, to: ShardId) -> impl Future<Output = ()> + 'static {
        let sys = self.clone();
        poll_fn(move |context| sys.process.0.mailboxes.borrow_mut().poll_capacity(sys.shard, to, context))
    }

    fn mail(&self) -> impl Future<Output = (ShardId, Mail)> + 'static {
        let sys = self.clone();
        poll_fn(move |context| {
            let mut random = sys.machine().random.borrow_mut();
            sys.process.0.mailboxes.borrow_mut().poll_mail(sys.shard, sys.now(), &mut random, context)
        })
    }

    fn holds_mail(&self) -> bool {
        self.process.0.mailboxes.borrow_mut().has_mail(self.shard, self.now())
    }

    fn listen(&self, address: SocketAddr) -> io::Result<Listener> {
        self.machine().network.listen(address)
    }

    fn local_address(&self, listener: &Listener) -> SocketAddr {
        self.machine().network.local_address(listener)
    }

    async fn accept(&self, listener: &Listener) -> io::Result<(End, SocketAddr)> {
        self.while_alive().await;
        poll_fn(|context| self.machine().network.poll_accept(listener, context)).await
    }

    fn connect(&self, address: SocketAddr) -> impl Future<Output = io::Result<End>> + 'static {
        let sys = self.clone();
        async move {
            sys.while_alive().await;
            let (network, machine) = (sys.machine().network.clone(), sys.process.0.machine.address());
            let connected = network.connect_from(machine, address).await;
            sys.while_alive().await;
            connected
        }
    }

    fn resolve(&self, host: String, port: u16) -> impl Future<Output = io::Result<Vec<SocketAddr>>> + 'static {
        let sys = self.clone();
        async move {
            sys.pause(HELPER_NS).await;
            let address = host.parse().map_err(|_| io::Error::from(io::ErrorKind::NotFound))?;
            Ok(vec![SocketAddr::new(address, port)])
        }
    }

    fn adopt(&self, socket: End) -> io::Result<End> {
        Ok(socket)
    }

    fn release(&self, connection: &End) -> Option<End> {
        self.machine().network.is_quiet(connection).then(|| connection.clone())
    }

    fn receive(
        &self,
        connection: &End,
        buffer: BytesMut,
        missing: usize,
    ) -> impl Future<Output = (io::Result<usize>, BytesMut)> + 'static {
        let (sys, connection) = (self.clone(), connection.clone());
        async move {
            sys.while_alive().await;
            let network = sys.machine().network.clone();
            network.receive(connection, buffer, missing).await
        }
    }

    fn holds_more(&self, connection: &End) -> bool {
        self.machine().network.holds_more(connection)
    }

    fn is_closed_by_peer(&self, connection: &End) -> bool {
        self.machine().network.is_closed_by_peer(connection)
    }

    fn send(&self, connection: &End, slices: Vec<Bytes>) -> impl Future<Output = io::Result<()>> + 'static {
        let (sys, connection) = (self.clone(), connection.clone());
        async move {
            sys.while_alive().await;
            let network = sys.machine().network.clone();
            network.send(connection, slices).await
        }
    }

    fn send_some(&self, connection: &End, slices: Vec<Bytes>) -> impl Future<Output = io::Result<usize>> + 'static {
        let offered = slices.concat();
        let count = self.machine().random.borrow_mut().index(offered.len() + 1);
        let sent = self.send(connection, vec![Bytes::from(offered).slice(..count)]);
        async move { sent.await.map(|()| count) }
    }

    fn send_file(
        &self,
        connection: &End,
        file: &SimulatedFile,
        position: FilePosition,
        len: u32,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        let (sys, connection, inode) = (self.clone(), connection.clone(), file.inode);
        async move {
            sys.while_alive().await;
            let network = sys.machine().network.clone();
            let mut position = position_of(position);
            // Copy from the page cache straight into the socket buffer, as that has free space.
            let take = |most: usize| {
                let read = sys.machine().disk.borrow_mut().try_read(inode, position, most.min(SEND_FILE_PIECE_BYTES));
                let piece = sys.read_report(read)?;
                position += piece.len();
                if piece.is_empty() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(piece) }
            };
            network.send_from(connection, len as usize, take).await
        }
    }

    fn disconnect(&self, connection: &End) {
        if self.process.0.alive.get() {
            self.machine().network.disconnect(connection);
        }
    }

    fn open(&self, path: PathBuf, mode: OpenMode) -> impl Future<Output = io::Result<SimulatedFile>> + 'static {
        let by_blocks = matches!(mode, OpenMode::Blocks | OpenMode::Direct);
        let opened = self.clone().opened(Operation::Open(path, mode), mode != OpenMode::Read);
        async move { Ok(SimulatedFile { by_blocks, ..opened.await? }) }
    }

    fn lock(&self, path: PathBuf) -> impl Future<Output = io::Result<SimulatedFile>> + 'static {
        self.clone().opened(Operation::Lock(path), true)
    }

    fn is_shared(file: &SimulatedFile) -> bool {
        Arc::strong_count(&file.descriptor) > 1
    }

    fn len(&self, file: &SimulatedFile) -> io::Result<u64> {
        Ok(self.machine().disk.borrow().len(file.inode) as u64)
    }

    fn modified(&self, file: &SimulatedFile) -> io::Result<Timestamp> {
        Ok(self.machine().modified.borrow().get(&file.inode).copied().unwrap_or(Timestamp(WALL_START_MS)))
    }

    fn read_at(
        &self,
        file: &SimulatedFile,
        position: FilePosition,
        len: usize,
    ) -> impl Future<Output = io::Result<Bytes>> + 'static {
        let (sys, inode) = (self.clone(), file.inode);
        async move {
            sys.while_alive().await;
            if sys.chance(COLD_READS_PER_MILLE) {
                sys.pause(COLD_READ_NS).await;
            }
            let read = sys.machine().disk.borrow_mut().try_read(inode, position_of(position), len);
            sys.read_report(read)
        }
    }

    fn write_at(
        &self,
        file: &SimulatedFile,
        position: FilePosition,
        slices: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        let (sys, inode, by_blocks) = (self.clone(), writable(file), file.by_blocks);
        async move {
            let inode = inode?;
            assert!(!by_blocks, "such a file is written past the page cache only");
            let operation = Operation::Write(inode, position_of(position), slices.concat().into());
            sys.machine().modified.borrow_mut().insert(inode, sys.wall());
            let stalled = sys.chance(STALLED_WRITES_PER_MILLE).then_some(STALLED_WRITE_NS);
            sys.change(operation, stalled).await.map(drop)
        }
    }

    fn audit_cache(&self, file: &SimulatedFile, position: FilePosition, cached: impl FnOnce() -> Option<Bytes>) {
        if let Some(cached) = cached().filter(|_| self.process.0.alive.get()) {
            let stored = self.machine().disk.borrow().read(file.inode, position_of(position), cached.len());
            assert!(cached == stored, "the tail cache differs from its file at {position}");
            self.machine().cache_audits.update(|audits| audits + 1);
        }
    }

    fn write_blocks(
        &self,
        file: &SimulatedFile,
        position: FilePosition,
        blocks: Vec<Block>,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        let (sys, inode, by_blocks) = (self.clone(), writable(file), file.by_blocks);
        async move {
            assert!(by_blocks, "the file was opened for writes of blocks");
            assert_eq!(position.0 % BLOCK_BYTES as u64, 0, "a write of blocks begins at the bounds of one");
            let inode = inode?;
            let bytes = Bytes::copy_from_slice(bytes_of(&blocks));
            sys.machine().modified.borrow_mut().insert(inode, sys.wall());
            sys.change_off_shard(Operation::WriteBlocks(inode, position_of(position), bytes), SYNC_NS).await
        }
    }

    fn write_direct(
        &self,
        file: &SimulatedFile,
        position: FilePosition,
        slices: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<usize>> + 'static {
        assert!(file.by_blocks, "the file was opened for direct writes");
        let sys = self.clone();
        let inode = writable(file);
        async move {
            let mut bounds = slices.iter().flat_map(|slice| [slice.as_ptr().addr(), slice.len()]);
            assert!(bounds.all(|bound| bound.is_multiple_of(BLOCK_BYTES)), "a direct write has aligned blocks");
            assert_eq!(position.0 % BLOCK_BYTES as u64, 0, "a direct write begins at the bounds of a block");
            let inode = inode?;
            let operation = Operation::WriteDirect(inode, position_of(position), slices.concat().into());
            sys.machine().modified.borrow_mut().insert(inode, sys.wall());
            match sys.change(operation, Some(SYNC_NS)).await? {
                Outcome::Written(count) => Ok(count),
                _ => unreachable!("a direct write yields a count"),
            }
        }
    }

    fn sync_data(&self, file: &SimulatedFile) -> impl Future<Output = io::Result<()>> + 'static {
        self.clone().change_off_shard(Operation::Sync(file.inode), SYNC_NS)
    }

    fn truncate(&self, file: &SimulatedFile, len: u64) -> impl Future<Output = io::Result<()>> + 'static {
        let (sys, inode) = (self.clone(), writable(file));
        async move { sys.change_off_shard(Operation::Truncate(inode?, position_of(FilePosition(len))), HELPER_NS).await }
    }

    fn reserve(
        &self,
        file: &SimulatedFile,
        position: FilePosition,
        len: u64,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        let (sys, inode) = (self.clone(), writable(file));
        async move {
            sys.pause(HELPER_NS).await;
            sys.machine().disk.borrow_mut().reserve(inode?, position_of(position.plus(len)))
        }
    }

    fn writeback(
        &self,
        _file: &SimulatedFile,
        _position: FilePosition,
        _len: u64,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        // Writeback guarantees nothing, and a loss of power already decides randomly for every page.
        let sys = self.clone();
        async move {
            sys.pause(HELPER_NS).await;
            Ok(())
        }
    }

    fn create_directory(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        self.clone().change_off_shard(Operation::CreateDirectory(path), HELPER_NS)
    }

    fn list(&self, path: PathBuf) -> impl Future<Output = io::Result<Vec<DirectoryEntry>>> + 'static {
        let sys = self.clone();
        async move {
            sys.pause(HELPER_NS).await;
            sys.machine().disk.borrow().reach_path(&path)?;
            sys.machine().disk.borrow().list(&path)
        }
    }

    fn rename(&self, from: PathBuf, to: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        if self.process.0.alive.get() && to.to_string_lossy().ends_with(".log.deleted") {
            self.machine().bucket.announce(&self.process.0.machine, Event::LocalRemoval { path: &from });
        }
        self.clone().change_off_shard(Operation::Rename(from, to), HELPER_NS)
    }

    fn remove_file(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        self.clone().change_off_shard(Operation::RemoveFile(path), HELPER_NS)
    }

    fn remove_directory(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        self.clone().change_off_shard(Operation::RemoveDirectory(path), HELPER_NS)
    }

    fn sync_file_system(&self, _path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        // It syncs nothing, as on FUSE, so that this hides no missing sync of a file.
        std::future::ready(self.machine().disk.borrow_mut().take_writeback_error())
    }

    fn mount_id(&self, _path: PathBuf) -> impl Future<Output = Option<u64>> + 'static {
        std::future::ready(None)
    }

    fn sync_directory(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        self.clone().change_off_shard(Operation::SyncDirectory(path), SYNC_NS)
    }

    fn disk_space(&self, path: PathBuf) -> impl Future<Output = io::Result<DiskSpace>> + 'static {
        let sys = self.clone();
        async move {
            sys.pause(HELPER_NS).await;
            sys.machine().disk.borrow().reach_path(&path)?;
            let free_bytes = sys.machine().disk.borrow().free_bytes();
            Ok(DiskSpace { file_system: 0, total_bytes: DISK_BYTES, usable_bytes: free_bytes.unwrap_or(DISK_BYTES) })
        }
    }
}
