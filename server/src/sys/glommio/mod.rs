//! [`Sys`] with io_uring: a glommio executor and a ring of our own for each shard.
//!
//! Requests arrive through `ring` and `net`. The driver in `shard` wakes all tasks of a shard.

mod buffers;
mod file;
mod net;
mod preflight;
mod registration;
mod ring;
mod run;
mod shard;
mod spin;
#[cfg(test)]
mod tests;
mod watchdog;
mod zero_copy;

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;

use bytes::{Bytes, BytesMut};
use corelane_core::base::{FilePosition, Monotonic, ShardId, Timestamp};
use corelane_core::log::blocks::{Block, bytes_of, zeros};

pub use net::{Connection, Listener};
pub use preflight::{leave_locked_memory_for_rings, preflight};
pub(super) use registration::Registration;
pub use run::run_shards;

use super::linux::file::File;
use super::linux::mailbox::Mailbox;
use super::linux::socket::Socket;
use super::linux::workers::Lane;
use super::linux::{self, Host, StopSignal, clock, device, directory, sending, signals};
use super::{Activity, BlockBuffer, DirectoryEntry, DiskSpace, Download, OpenMode, Sys};
use ring::IoRequest;
use shard::{Operation, Shard};

/// A shard's handle on the operating system. Shards send each other messages of type `M`.
pub struct GlommioSys<M> {
    shard: Rc<Shard>,
    mailbox: Rc<Mailbox<M>>,
    stop_signals: Arc<OwnedFd>,
    stats_signals: Arc<OwnedFd>,
}

impl<M> Clone for GlommioSys<M> {
    fn clone(&self) -> Self {
        Self {
            shard: Rc::clone(&self.shard),
            mailbox: Rc::clone(&self.mailbox),
            stop_signals: Arc::clone(&self.stop_signals),
            stats_signals: Arc::clone(&self.stats_signals),
        }
    }
}

impl<M> GlommioSys<M> {
    /// Resolves at the next SIGTERM or SIGINT. Only one shard at a time may wait for it.
    pub fn stop_requested(&self) -> impl Future<Output = io::Result<StopSignal>> + 'static + use<M> {
        let next = self.next_signal(&self.stop_signals);
        async move { next.await.map(StopSignal::of) }
    }

    fn next_signal(
        &self,
        descriptor: &Arc<OwnedFd>,
    ) -> impl Future<Output = io::Result<libc::c_int>> + 'static + use<M> {
        let (shard, descriptor) = (Rc::clone(&self.shard), Arc::clone(descriptor));
        async move {
            let readable = async || {
                let request = IoRequest::Readable { descriptor: Arc::clone(&descriptor) };
                Operation::start(&shard, request).await.0.map(drop)
            };
            signals::next(&descriptor, readable).await
        }
    }

    /// How often the watchdog tried to wake this shard.
    #[cfg(test)]
    fn kicks(&self) -> u64 {
        self.shard.pulse.kicks()
    }

    fn sender(&self, connection: &Connection) -> net::Sender {
        net::Sender { shard: Rc::clone(&self.shard), endpoint: Rc::clone(&connection.0), loan: Cell::new(None) }
    }

    /// Runs `job` with a file on the helper thread that waits for the device.
    fn with_file<T: Send + 'static>(
        &self,
        file: &File,
        job: impl FnOnce(&File) -> T + Send + 'static,
    ) -> impl Future<Output = T> + 'static {
        let file = file.clone();
        self.shard.work(Lane::Device, move || job(&file))
    }
}

impl<M: Send + 'static> Sys for GlommioSys<M> {
    type File = File;
    type Listener = Listener;
    type Socket = Socket;
    type Connection = Connection;
    type Mail = M;

    fn shard(&self) -> ShardId {
        self.shard.id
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
        self.shard.resources.random.next()
    }

    fn sleep_until(&self, due: Monotonic) -> impl Future<Output = ()> + 'static {
        self.shard.sleep_until(due)
    }

    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + 'static) {
        self.shard.spawn(name, task);
    }

    fn yield_now(&self) -> impl Future<Output = ()> + 'static {
        self.shard.yield_now()
    }

    fn activity(&self) -> Activity {
        self.shard.activity()
    }

    fn stats_signal(&self) -> impl Future<Output = io::Result<()>> + 'static {
        let next = self.next_signal(&self.stats_signals);
        async move { next.await.map(drop) }
    }

    fn spawn_blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + 'static {
        self.shard.work(Lane::Quick, job)
    }

    fn download(&self, request: Download) -> impl Future<Output = io::Result<Vec<u8>>> + 'static {
        self.shard.download(request)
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
        net::listen(address)
    }

    fn local_address(&self, listener: &Listener) -> SocketAddr {
        listener.address()
    }

    fn accept(&self, listener: &Listener) -> impl Future<Output = io::Result<(Socket, SocketAddr)>> {
        listener.accept(Rc::clone(&self.shard))
    }

    fn connect(&self, address: SocketAddr) -> impl Future<Output = io::Result<Connection>> + 'static {
        net::connect(Rc::clone(&self.shard), address)
    }

    fn resolve(&self, host: String, port: u16) -> impl Future<Output = io::Result<Vec<SocketAddr>>> + 'static {
        self.shard.resolve(host, port)
    }

    fn adopt(&self, socket: Socket) -> io::Result<Connection> {
        net::adopt(socket, self.shard.resources.peer_timeout)
    }

    fn release(&self, connection: &Connection) -> Option<Socket> {
        net::release(&connection.0)
    }

    fn receive(
        &self,
        connection: &Connection,
        buffer: BytesMut,
        missing: usize,
    ) -> impl Future<Output = (io::Result<usize>, BytesMut)> + 'static {
        net::receive(Rc::clone(&self.shard), Rc::clone(&connection.0), buffer, missing)
    }

    fn holds_more(&self, connection: &Connection) -> bool {
        connection.0.holds_more()
    }

    fn send(&self, connection: &Connection, slices: Vec<Bytes>) -> impl Future<Output = io::Result<()>> + 'static {
        // Tasks of the control thread may be long, and a heartbeat must not wait for one.
        if self.shard() == self.control() {
            self.shard.send_directly();
        }
        let sender = self.sender(connection);
        if let Some(budget) = &self.shard.zero_copy_budget {
            sender.loan.set(budget.lend(&connection.0, &slices));
        }
        sending::send(sender, slices)
    }

    fn send_file(
        &self,
        connection: &Connection,
        file: &File,
        position: FilePosition,
        len: u32,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        sending::send_file(self.sender(connection), file.clone(), position, len)
    }

    fn disconnect(&self, connection: &Connection) {
        // A response that was handed over before must still leave.
        self.shard.submit_sends();
        net::disconnect(&connection.0);
    }

    fn open(&self, path: PathBuf, mode: OpenMode) -> impl Future<Output = io::Result<File>> + 'static {
        linux::file::open(Rc::clone(&self.shard), path, mode)
    }

    fn lock(&self, path: PathBuf) -> impl Future<Output = io::Result<File>> + 'static {
        linux::file::lock(Rc::clone(&self.shard), path)
    }

    fn len(&self, file: &File) -> io::Result<u64> {
        linux::file::len(file)
    }

    fn modified(&self, file: &File) -> io::Result<Timestamp> {
        linux::file::modified(file)
    }

    fn read_at(
        &self,
        file: &File,
        position: FilePosition,
        len: usize,
    ) -> impl Future<Output = io::Result<Bytes>> + 'static {
        linux::file::read_at(Rc::clone(&self.shard), file.clone(), position, len)
    }

    fn write_at(
        &self,
        file: &File,
        position: FilePosition,
        slices: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        linux::file::write_at(Rc::clone(&self.shard), file.clone(), position, slices)
    }

    fn try_write_at<'a>(
        &self,
        file: &File,
        position: FilePosition,
        slices: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> io::Result<bool> {
        self.shard.submit_late_sends();
        linux::file::try_write_at(&self.shard.resources, file, position, slices)
    }

    fn write_blocks(
        &self,
        file: &File,
        position: FilePosition,
        blocks: Vec<Block>,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        let (shard, file, bytes) = (Rc::clone(&self.shard), file.clone(), bytes_of(&blocks).len());
        async move { file::write_buffer(shard, file, position, BlockBuffer::unregistered(blocks), bytes).await.0 }
    }

    fn block_buffer(&self, bytes: usize) -> BlockBuffer {
        let mut blocks = zeros(bytes as u64);
        BlockBuffer { registration: Registration::new(&self.shard, &mut blocks), blocks }
    }

    fn write_buffer(
        &self,
        file: &File,
        position: FilePosition,
        buffer: BlockBuffer,
        bytes: usize,
    ) -> impl Future<Output = (io::Result<()>, BlockBuffer)> + 'static {
        file::write_buffer(Rc::clone(&self.shard), file.clone(), position, buffer, bytes)
    }

    fn sync_data(&self, file: &File) -> impl Future<Output = io::Result<()>> + 'static {
        file::sync_data(Rc::clone(&self.shard), file.clone())
    }

    fn truncate(&self, file: &File, len: u64) -> impl Future<Output = io::Result<()>> + 'static {
        self.with_file(file, move |file| device::truncate_now(file, len))
    }

    fn reserve(&self, file: &File, position: FilePosition, len: u64) -> impl Future<Output = io::Result<()>> + 'static {
        self.with_file(file, move |file| device::reserve_now(file, position, len))
    }

    fn writeback(
        &self,
        file: &File,
        position: FilePosition,
        len: u64,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        self.with_file(file, move |file| device::writeback_now(file, position, len))
    }

    fn create_directory(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        self.shard.work(Lane::Quick, move || directory::create_directory_now(&path))
    }

    fn list(&self, path: PathBuf) -> impl Future<Output = io::Result<Vec<DirectoryEntry>>> + 'static {
        self.shard.work(Lane::Quick, move || directory::list_now(&path))
    }

    fn rename(&self, from: PathBuf, to: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        self.shard.work(Lane::Quick, move || std::fs::rename(from, to))
    }

    fn remove_file(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        self.shard.work(Lane::Device, move || std::fs::remove_file(path))
    }

    fn remove_directory(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        self.shard.work(Lane::Device, move || std::fs::remove_dir(path))
    }

    fn sync_file_system(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        self.shard.work(Lane::Device, move || directory::sync_file_system_now(&path))
    }

    fn sync_directory(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        file::sync_directory(Rc::clone(&self.shard), path)
    }

    fn disk_is_full(&self, path: PathBuf) -> impl Future<Output = bool> + 'static {
        self.shard.work(Lane::Quick, move || directory::disk_is_full_now(&path))
    }

    fn disk_space(&self, path: PathBuf) -> impl Future<Output = io::Result<DiskSpace>> + 'static {
        self.shard.work(Lane::Quick, move || directory::disk_space_now(&path))
    }
}
