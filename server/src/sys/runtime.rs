//! One [`Sys`] for both runtimes on Linux, so that the broker is compiled only once.
//!
//! Clocks, mail and the jobs of helper threads are the same in both. For the rest, a method calls the runtime's own at
//! once, because some of them start their work before the first poll. It returns that future in an [`Either`]. This
//! costs a branch for each call and each poll, and no allocation.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::PathBuf;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;

use bytes::{Bytes, BytesMut};
use corelane_core::base::{FilePosition, Monotonic, ShardId, Timestamp};
use corelane_core::config::StoreConfig;
use corelane_core::log::blocks::{Block, zeros};
use corelane_core::remote::store::{StoreCall, StoreError};
use corelane_core::security::kerberos::{Accepted, Initiator, KerberosError, Ticket};
use either::Either::{self, Left, Right};
use either::{for_both, map_both};

use super::linux::device::Resize;
use super::linux::jobs::Work;
use super::linux::mailbox::Mailbox;
use super::linux::signals::Signals;
use super::linux::workers::Lane;
use super::linux::{
    File, Host, Resources, Socket, StopSignal, clock, device, direct_reads, directory, file, kerberos, store,
};
use super::scheduler::Scheduler;
use super::{
    Activity, BlockBuffer, Class, DirectoryEntry, DiskSpace, Download, OpenMode, Sys, TicketCheck, glommio, tokio,
};

/// A shard's handle on the runtime that the node chose at its start. Shards send each other messages of type `M`.
pub struct RuntimeSys<M> {
    pub(super) runtime: Either<glommio::Runtime, tokio::Runtime>,
    pub(super) mailbox: Rc<Mailbox<M>>,
    pub(super) stop_signals: Signals,
    pub(super) stats_signals: Signals,
}

/// A listening socket of either runtime.
pub struct Listener(Either<glommio::Listener, tokio::Listener>);

/// A connection of either runtime.
#[derive(Clone)]
pub struct Connection(pub(super) Either<glommio::Connection, tokio::Connection>);

/// Pairs the runtime with its own variant of a [`Listener`] or a [`Connection`].
macro_rules! paired {
    ($sys:expr, $socket:expr) => {
        match (&$sys.runtime, &$socket.0) {
            (Left(runtime), Left(socket)) => Left((runtime, socket)),
            (Right(runtime), Right(socket)) => Right((runtime, socket)),
            _ => unreachable!("all shards of a node use the same runtime"),
        }
    };
}

impl<M> Clone for RuntimeSys<M> {
    fn clone(&self) -> Self {
        Self {
            runtime: self.runtime.clone(),
            mailbox: Rc::clone(&self.mailbox),
            stop_signals: self.stop_signals.clone(),
            stats_signals: self.stats_signals.clone(),
        }
    }
}

impl<M: Send + 'static> RuntimeSys<M> {
    /// Resolves at the next SIGTERM or SIGINT. Only one shard at a time may wait for it.
    pub fn stop_requested(&self) -> impl Future<Output = io::Result<StopSignal>> + 'static + use<M> {
        let next = self.next_signal(&self.stop_signals);
        async move { next.await.map(StopSignal::of) }
    }

    fn next_signal(&self, signals: &Signals) -> impl Future<Output = io::Result<i32>> + 'static + use<M> {
        map_both!(&self.runtime, runtime => runtime.next_signal(signals))
    }

    pub(super) fn resources(&self) -> &Resources {
        for_both!(&self.runtime, runtime => runtime.shard.resources())
    }

    /// Runs `job` on a helper thread. It runs even if the future is dropped.
    pub(super) fn work<T: Send + 'static>(&self, lane: Lane, job: impl FnOnce() -> T + Send + 'static) -> Work<T> {
        self.resources().work(lane, job)
    }

    /// Appends wait for this if their log is written behind. So it must not queue behind deletions or another disk,
    /// as it would for the few helper threads of a shard with io_uring.
    fn resize(&self, file: &File, change: Resize) -> impl Future<Output = io::Result<()>> + 'static + use<M> {
        match &self.runtime {
            Left(runtime) if file.is_written_behind() => Left(runtime.resize(file, change)),
            _ => Right(self.resources().with_file(file, move |file| device::resize_now(file, change))),
        }
    }

    /// All tasks share one copy of the runtimes' task code, which has 16 KB. Glommio would box the large ones anyway.
    #[inline(never)]
    fn spawn_boxed(&self, name: &'static str, task: Pin<Box<dyn Future<Output = ()>>>) {
        for_both!(&self.runtime, runtime => runtime.spawn(name, task));
    }
}

impl<M: Send + 'static> Sys for RuntimeSys<M> {
    type File = File;
    type Listener = Listener;
    type Socket = Socket;
    type Connection = Connection;
    type Mail = M;

    fn shard(&self) -> ShardId {
        for_both!(&self.runtime, runtime => runtime.shard.id)
    }

    fn shards(&self) -> u16 {
        self.mailbox.shards() as u16
    }

    fn now(&self) -> Monotonic {
        clock::now()
    }

    fn wall(&self) -> Timestamp {
        clock::wall()
    }

    fn recent(&self) -> Monotonic {
        clock::recent()
    }

    fn recent_wall(&self) -> Timestamp {
        clock::recent_wall()
    }

    fn random(&self) -> u64 {
        self.resources().random.next()
    }

    fn sleep_until(&self, due: Monotonic) -> impl Future<Output = ()> + 'static {
        map_both!(&self.runtime, runtime => runtime.sleep_until(due))
    }

    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + 'static) {
        self.spawn_boxed(name, Box::pin(task));
    }

    fn yield_now(&self) -> impl Future<Output = ()> + 'static {
        map_both!(&self.runtime, runtime => runtime.shard.yield_now())
    }

    fn scheduler(&self) -> &Scheduler {
        &self.resources().scheduler
    }

    fn activity(&self) -> Activity {
        for_both!(&self.runtime, runtime => runtime.activity())
    }

    fn stats_signal(&self) -> impl Future<Output = io::Result<()>> + 'static {
        let next = self.next_signal(&self.stats_signals);
        async move { next.await.map(drop) }
    }

    fn spawn_blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + 'static {
        self.work(Lane::Compute, job)
    }

    fn helper_pause(&self) -> fn() {
        super::linux::give_way
    }

    fn call_store(
        &self,
        _: &Arc<StoreConfig>,
        call: StoreCall<File>,
    ) -> impl Future<Output = Result<Bytes, StoreError>> + 'static {
        store::call(self.resources(), call)
    }

    fn get_ticket(
        &self,
        initiator: Arc<Initiator>,
        host: String,
    ) -> impl Future<Output = Result<Ticket, KerberosError>> + 'static {
        kerberos::get_ticket(self.resources(), initiator, host)
    }

    fn accept_ticket(&self, check: TicketCheck) -> impl Future<Output = Result<Accepted, KerberosError>> + 'static {
        kerberos::accept(self.resources(), check)
    }

    fn download(&self, request: Download) -> impl Future<Output = io::Result<Vec<u8>>> + 'static {
        map_both!(&self.runtime, runtime => runtime.shard.download(request))
    }

    fn post(&self, to: ShardId, mail: M) -> Result<(), M> {
        self.mailbox.post(to, mail)
    }

    fn defer_wake_ups(&self, defers: bool) {
        self.mailbox.defer_wake_ups(defers);
    }

    fn wake_receivers(&self) {
        self.mailbox.wake_receivers();
    }

    fn mailbox_capacity(&self, to: ShardId) -> usize {
        self.mailbox.capacity(to)
    }

    fn full_ring(&self) -> Option<ShardId> {
        self.mailbox.full_ring()
    }

    fn capacity_freed(&self, to: ShardId) -> impl Future<Output = ()> + 'static {
        let mailbox = Rc::clone(&self.mailbox);
        poll_fn(move |context| if mailbox.poll_capacity(to, context.waker()) { Poll::Ready(()) } else { Poll::Pending })
    }

    fn mail(&self) -> impl Future<Output = (ShardId, M)> + 'static {
        let mailbox = Rc::clone(&self.mailbox);
        poll_fn(move |context| match mailbox.poll_mail(context.waker()) {
            Some(mail) => Poll::Ready(mail),
            None => Poll::Pending,
        })
    }

    fn holds_mail(&self) -> bool {
        self.mailbox.has_mail()
    }

    fn listen(&self, address: SocketAddr) -> io::Result<Listener> {
        let listener = match &self.runtime {
            Left(runtime) => Left(runtime.listen(address)?),
            Right(runtime) => Right(runtime.listen(address)?),
        };
        Ok(Listener(listener))
    }

    fn local_address(&self, listener: &Listener) -> SocketAddr {
        for_both!(paired!(self, listener), (runtime, listener) => runtime.local_address(listener))
    }

    fn accept(&self, listener: &Listener) -> impl Future<Output = io::Result<(Socket, SocketAddr)>> {
        map_both!(paired!(self, listener), (runtime, listener) => runtime.accept(listener))
    }

    fn connect(&self, address: SocketAddr) -> impl Future<Output = io::Result<Connection>> + 'static {
        let connecting = map_both!(&self.runtime, runtime => runtime.connect(address));
        async move {
            let connection = match connecting {
                Left(connecting) => Left(connecting.await?),
                Right(connecting) => Right(connecting.await?),
            };
            Ok(Connection(connection))
        }
    }

    fn resolve(&self, host: String, port: u16) -> impl Future<Output = io::Result<Vec<SocketAddr>>> + 'static {
        for_both!(&self.runtime, runtime => runtime.shard.resolve(host, port))
    }

    fn descriptor(socket: &Socket) -> Option<usize> {
        socket.number()
    }

    fn adopt(&self, socket: Socket) -> io::Result<Connection> {
        let connection = match &self.runtime {
            Left(runtime) => Left(runtime.adopt(socket)?),
            Right(runtime) => Right(runtime.adopt(socket)?),
        };
        Ok(Connection(connection))
    }

    fn release(&self, connection: &Connection) -> Option<Socket> {
        for_both!(paired!(self, connection), (runtime, connection) => runtime.release(connection))
    }

    fn receive(
        &self,
        connection: &Connection,
        buffer: BytesMut,
        missing: usize,
    ) -> impl Future<Output = (io::Result<usize>, BytesMut)> + 'static {
        map_both!(paired!(self, connection), (runtime, connection) => runtime.receive(connection, buffer, missing))
    }

    fn holds_more(&self, connection: &Connection) -> bool {
        for_both!(paired!(self, connection), (runtime, connection) => runtime.holds_more(connection))
    }

    fn is_closed_by_peer(&self, connection: &Connection) -> bool {
        for_both!(paired!(self, connection), (runtime, connection) => runtime.is_closed_by_peer(connection))
    }

    fn send(&self, connection: &Connection, slices: Vec<Bytes>) -> impl Future<Output = io::Result<()>> + 'static {
        // Tasks of the control thread may be long, and a heartbeat must not wait for one.
        if let Left(runtime) = &self.runtime
            && runtime.shard.id == self.control()
        {
            runtime.send_directly();
        }
        map_both!(paired!(self, connection), (runtime, connection) => runtime.send(connection, slices))
    }

    fn send_some(
        &self,
        connection: &Connection,
        slices: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<usize>> + 'static {
        map_both!(paired!(self, connection), (runtime, connection) => runtime.send_some(connection, slices))
    }

    fn send_file(
        &self,
        connection: &Connection,
        file: &File,
        position: FilePosition,
        len: u32,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(paired!(self, connection), (runtime, connection) => runtime.send_file(connection, file, position, len))
    }

    fn disconnect(&self, connection: &Connection) {
        for_both!(paired!(self, connection), (runtime, connection) => runtime.disconnect(connection));
    }

    fn open(&self, path: PathBuf, mode: OpenMode) -> impl Future<Output = io::Result<File>> + 'static {
        map_both!(&self.runtime, runtime => file::open(Rc::clone(&runtime.shard), path, mode))
    }

    fn lock(&self, path: PathBuf) -> impl Future<Output = io::Result<File>> + 'static {
        map_both!(&self.runtime, runtime => file::lock(Rc::clone(&runtime.shard), path))
    }

    fn is_shared(file: &File) -> bool {
        file.is_shared()
    }

    fn len(&self, file: &File) -> io::Result<u64> {
        file::len(file)
    }

    fn modified(&self, file: &File) -> io::Result<Timestamp> {
        file::modified(file)
    }

    fn read_at(
        &self,
        file: &File,
        position: FilePosition,
        len: usize,
    ) -> impl Future<Output = io::Result<Bytes>> + 'static {
        map_both!(&self.runtime, runtime => file::read_at(Rc::clone(&runtime.shard), file.clone(), position, len))
    }

    fn read_ahead(&self, file: &File, range: Range<FilePosition>, final_end: FilePosition) {
        for device in self.resources().direct_reads.announce(file, range.start.0..range.end.0, final_end.0) {
            let load = map_both!(&self.runtime, runtime => direct_reads::load(Rc::clone(&runtime.shard), device));
            self.spawn_as(Class::Heavy, "direct reads", load);
        }
    }

    fn drop_unused_read_ahead(&self) {
        self.resources().direct_reads.drop_unused();
    }

    fn write_at(
        &self,
        file: &File,
        position: FilePosition,
        slices: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(&self.runtime, runtime => file::write_at(Rc::clone(&runtime.shard), file.clone(), position, slices))
    }

    fn try_write_at<'a>(
        &self,
        file: &File,
        position: FilePosition,
        slices: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> io::Result<bool> {
        for_both!(&self.runtime, runtime => runtime.try_write_at(file, position, slices))
    }

    fn write_blocks(
        &self,
        file: &File,
        position: FilePosition,
        blocks: Vec<Block>,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(&self.runtime, runtime => runtime.write_blocks(file, position, blocks))
    }

    fn write_direct(
        &self,
        file: &File,
        position: FilePosition,
        slices: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<usize>> + 'static {
        map_both!(&self.runtime, runtime => runtime.write_direct(file, position, slices))
    }

    fn block_buffer(&self, bytes: usize) -> BlockBuffer {
        match &self.runtime {
            Left(runtime) => runtime.block_buffer(bytes),
            Right(_) => BlockBuffer::unregistered(zeros(bytes as u64)),
        }
    }

    fn write_buffer(
        &self,
        file: &File,
        position: FilePosition,
        buffer: BlockBuffer,
        bytes: usize,
    ) -> impl Future<Output = (io::Result<()>, BlockBuffer)> + 'static {
        map_both!(&self.runtime, runtime => runtime.write_buffer(file, position, buffer, bytes))
    }

    fn sync_data(&self, file: &File) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(&self.runtime, runtime => runtime.sync_data(file))
    }

    fn truncate(&self, file: &File, len: u64) -> impl Future<Output = io::Result<()>> + 'static {
        self.resize(file, Resize::Truncate { len })
    }

    fn reserve(&self, file: &File, position: FilePosition, len: u64) -> impl Future<Output = io::Result<()>> + 'static {
        self.resize(file, Resize::Reserve { position, len })
    }

    fn writeback(
        &self,
        file: &File,
        position: FilePosition,
        len: u64,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        self.resources().with_file(file, move |file| device::writeback_now(file, position, len))
    }

    fn create_directory(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        self.work(Lane::Quick, move || directory::create_directory_now(&path))
    }

    fn list(&self, path: PathBuf) -> impl Future<Output = io::Result<Vec<DirectoryEntry>>> + 'static {
        self.work(Lane::Quick, move || directory::list_now(&path))
    }

    fn rename(&self, from: PathBuf, to: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        self.work(Lane::Quick, move || std::fs::rename(from, to))
    }

    fn remove_file(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        self.work(Lane::Device, move || std::fs::remove_file(path))
    }

    fn remove_directory(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        self.work(Lane::Device, move || std::fs::remove_dir(path))
    }

    fn sync_file_system(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        self.work(Lane::Device, move || directory::sync_file_system_now(&path))
    }

    fn mount_id(&self, path: PathBuf) -> impl Future<Output = Option<u64>> + 'static {
        self.work(Lane::Quick, move || directory::mount_id_now(&path))
    }

    fn sync_directory(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(&self.runtime, runtime => runtime.sync_directory(path))
    }

    fn disk_is_full(&self, path: PathBuf) -> impl Future<Output = bool> + 'static {
        self.work(Lane::Quick, move || directory::disk_is_full_now(&path))
    }

    fn disk_space(&self, path: PathBuf) -> impl Future<Output = io::Result<DiskSpace>> + 'static {
        self.work(Lane::Quick, move || directory::disk_space_now(&path))
    }
}
