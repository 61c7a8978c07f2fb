//! One [`Sys`] for both runtimes on Linux, so that the broker is compiled only once.
//!
//! Each method calls the runtime's own method at once, because some of them start their work before the first poll. It
//! returns that future in an [`Either`]. This costs a branch for each call and each poll, and no allocation.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;

use bytes::{Bytes, BytesMut};
use corelane_core::base::{FilePosition, Monotonic, ShardId, Timestamp};
use corelane_core::log::Block;
use either::Either::{self, Left, Right};
use either::{for_both, map_both};

use super::glommio::{self, GlommioSys};
use super::linux::{File, Socket, StopSignal, clock, file};
use super::tokio::{self, TokioSys};
use super::{Activity, BlockBuffer, DirectoryEntry, DiskSpace, Download, OpenMode, Sys};

/// A shard's handle on the runtime that the node chose at its start. Shards send each other messages of type `M`.
pub struct RuntimeSys<M>(Either<GlommioSys<M>, TokioSys<M>>);

/// A listening socket of either runtime.
pub struct Listener(Either<glommio::Listener, tokio::Listener>);

/// A connection of either runtime.
#[derive(Clone)]
pub struct Connection(Either<glommio::Connection, tokio::Connection>);

/// Pairs the runtime with its own variant of a [`Listener`] or a [`Connection`].
macro_rules! paired {
    ($sys:expr, $socket:expr) => {
        match (&$sys.0, &$socket.0) {
            (Left(sys), Left(socket)) => Left((sys, socket)),
            (Right(sys), Right(socket)) => Right((sys, socket)),
            _ => unreachable!("all shards of a node use the same runtime"),
        }
    };
}

impl<M> From<GlommioSys<M>> for RuntimeSys<M> {
    fn from(sys: GlommioSys<M>) -> Self {
        Self(Left(sys))
    }
}

impl<M> From<TokioSys<M>> for RuntimeSys<M> {
    fn from(sys: TokioSys<M>) -> Self {
        Self(Right(sys))
    }
}

impl<M> Clone for RuntimeSys<M> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<M: Send + 'static> RuntimeSys<M> {
    /// Resolves at the next SIGTERM or SIGINT. Only one shard at a time may wait for it.
    pub fn stop_requested(&self) -> impl Future<Output = io::Result<StopSignal>> + 'static + use<M> {
        map_both!(&self.0, sys => sys.stop_requested())
    }

    /// All tasks share one copy of the runtimes' task code, which has 16 KB. Glommio would box the large ones anyway.
    #[inline(never)]
    fn spawn_boxed(&self, name: &'static str, task: Pin<Box<dyn Future<Output = ()>>>) {
        for_both!(&self.0, sys => sys.spawn(name, task));
    }
}

impl<M: Send + 'static> Sys for RuntimeSys<M> {
    type File = File;
    type Listener = Listener;
    type Socket = Socket;
    type Connection = Connection;
    type Mail = M;

    fn shard(&self) -> ShardId {
        for_both!(&self.0, sys => sys.shard())
    }

    fn shards(&self) -> u16 {
        for_both!(&self.0, sys => sys.shards())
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
        for_both!(&self.0, sys => sys.random())
    }

    fn sleep_until(&self, due: Monotonic) -> impl Future<Output = ()> + 'static {
        map_both!(&self.0, sys => sys.sleep_until(due))
    }

    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + 'static) {
        self.spawn_boxed(name, Box::pin(task));
    }

    fn yield_now(&self) -> impl Future<Output = ()> + 'static {
        map_both!(&self.0, sys => sys.yield_now())
    }

    fn activity(&self) -> Activity {
        for_both!(&self.0, sys => sys.activity())
    }

    fn stats_signal(&self) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(&self.0, sys => sys.stats_signal())
    }

    fn spawn_blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + 'static {
        map_both!(&self.0, sys => sys.spawn_blocking(job))
    }

    fn download(&self, request: Download) -> impl Future<Output = io::Result<Vec<u8>>> + 'static {
        map_both!(&self.0, sys => sys.download(request))
    }

    fn post(&self, to: ShardId, mail: M) -> Result<(), M> {
        for_both!(&self.0, sys => sys.post(to, mail))
    }

    fn defer_wake_ups(&self, defers: bool) {
        for_both!(&self.0, sys => sys.defer_wake_ups(defers));
    }

    fn wake_receivers(&self) {
        for_both!(&self.0, sys => sys.wake_receivers());
    }

    fn mailbox_capacity(&self, to: ShardId) -> usize {
        for_both!(&self.0, sys => sys.mailbox_capacity(to))
    }

    fn full_ring(&self) -> Option<ShardId> {
        for_both!(&self.0, sys => sys.full_ring())
    }

    fn capacity_freed(&self, to: ShardId) -> impl Future<Output = ()> + 'static {
        map_both!(&self.0, sys => sys.capacity_freed(to))
    }

    fn mail(&self) -> impl Future<Output = (ShardId, M)> + 'static {
        map_both!(&self.0, sys => sys.mail())
    }

    fn holds_mail(&self) -> bool {
        for_both!(&self.0, sys => sys.holds_mail())
    }

    fn listen(&self, address: SocketAddr) -> io::Result<Listener> {
        let listener = match &self.0 {
            Left(sys) => Left(sys.listen(address)?),
            Right(sys) => Right(sys.listen(address)?),
        };
        Ok(Listener(listener))
    }

    fn local_address(&self, listener: &Listener) -> SocketAddr {
        for_both!(paired!(self, listener), (sys, listener) => sys.local_address(listener))
    }

    fn accept(&self, listener: &Listener) -> impl Future<Output = io::Result<(Socket, SocketAddr)>> {
        map_both!(paired!(self, listener), (sys, listener) => sys.accept(listener))
    }

    fn connect(&self, address: SocketAddr) -> impl Future<Output = io::Result<Connection>> + 'static {
        let connecting = map_both!(&self.0, sys => sys.connect(address));
        async move {
            let connection = match connecting {
                Left(connecting) => Left(connecting.await?),
                Right(connecting) => Right(connecting.await?),
            };
            Ok(Connection(connection))
        }
    }

    fn resolve(&self, host: String, port: u16) -> impl Future<Output = io::Result<Vec<SocketAddr>>> + 'static {
        map_both!(&self.0, sys => sys.resolve(host, port))
    }

    fn descriptor(socket: &Socket) -> Option<usize> {
        socket.number()
    }

    fn adopt(&self, socket: Socket) -> io::Result<Connection> {
        let connection = match &self.0 {
            Left(sys) => Left(sys.adopt(socket)?),
            Right(sys) => Right(sys.adopt(socket)?),
        };
        Ok(Connection(connection))
    }

    fn release(&self, connection: &Connection) -> Option<Socket> {
        for_both!(paired!(self, connection), (sys, connection) => sys.release(connection))
    }

    fn receive(
        &self,
        connection: &Connection,
        buffer: BytesMut,
        missing: usize,
    ) -> impl Future<Output = (io::Result<usize>, BytesMut)> + 'static {
        map_both!(paired!(self, connection), (sys, connection) => sys.receive(connection, buffer, missing))
    }

    fn holds_more(&self, connection: &Connection) -> bool {
        for_both!(paired!(self, connection), (sys, connection) => sys.holds_more(connection))
    }

    fn send(&self, connection: &Connection, slices: Vec<Bytes>) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(paired!(self, connection), (sys, connection) => sys.send(connection, slices))
    }

    fn send_file(
        &self,
        connection: &Connection,
        file: &File,
        position: FilePosition,
        len: u32,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(paired!(self, connection), (sys, connection) => sys.send_file(connection, file, position, len))
    }

    fn disconnect(&self, connection: &Connection) {
        for_both!(paired!(self, connection), (sys, connection) => sys.disconnect(connection));
    }

    fn open(&self, path: PathBuf, mode: OpenMode) -> impl Future<Output = io::Result<File>> + 'static {
        map_both!(&self.0, sys => sys.open(path, mode))
    }

    fn lock(&self, path: PathBuf) -> impl Future<Output = io::Result<File>> + 'static {
        map_both!(&self.0, sys => sys.lock(path))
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
        map_both!(&self.0, sys => sys.read_at(file, position, len))
    }

    fn write_at(
        &self,
        file: &File,
        position: FilePosition,
        slices: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(&self.0, sys => sys.write_at(file, position, slices))
    }

    fn try_write_at<'a>(
        &self,
        file: &File,
        position: FilePosition,
        slices: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> io::Result<bool> {
        for_both!(&self.0, sys => sys.try_write_at(file, position, slices))
    }

    fn write_blocks(
        &self,
        file: &File,
        position: FilePosition,
        blocks: Vec<Block>,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(&self.0, sys => sys.write_blocks(file, position, blocks))
    }

    fn block_buffer(&self, bytes: usize) -> BlockBuffer {
        for_both!(&self.0, sys => sys.block_buffer(bytes))
    }

    fn write_buffer(
        &self,
        file: &File,
        position: FilePosition,
        buffer: BlockBuffer,
        bytes: usize,
    ) -> impl Future<Output = (io::Result<()>, BlockBuffer)> + 'static {
        map_both!(&self.0, sys => sys.write_buffer(file, position, buffer, bytes))
    }

    fn sync_data(&self, file: &File) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(&self.0, sys => sys.sync_data(file))
    }

    fn truncate(&self, file: &File, len: u64) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(&self.0, sys => sys.truncate(file, len))
    }

    fn reserve(&self, file: &File, position: FilePosition, len: u64) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(&self.0, sys => sys.reserve(file, position, len))
    }

    fn writeback(
        &self,
        file: &File,
        position: FilePosition,
        len: u64,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(&self.0, sys => sys.writeback(file, position, len))
    }

    fn create_directory(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(&self.0, sys => sys.create_directory(path))
    }

    fn list(&self, path: PathBuf) -> impl Future<Output = io::Result<Vec<DirectoryEntry>>> + 'static {
        map_both!(&self.0, sys => sys.list(path))
    }

    fn rename(&self, from: PathBuf, to: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(&self.0, sys => sys.rename(from, to))
    }

    fn remove_file(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(&self.0, sys => sys.remove_file(path))
    }

    fn remove_directory(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(&self.0, sys => sys.remove_directory(path))
    }

    fn sync_file_system(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(&self.0, sys => sys.sync_file_system(path))
    }

    fn sync_directory(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        map_both!(&self.0, sys => sys.sync_directory(path))
    }

    fn disk_is_full(&self, path: PathBuf) -> impl Future<Output = bool> + 'static {
        map_both!(&self.0, sys => sys.disk_is_full(path))
    }

    fn disk_space(&self, path: PathBuf) -> impl Future<Output = io::Result<DiskSpace>> + 'static {
        map_both!(&self.0, sys => sys.disk_space(path))
    }
}
