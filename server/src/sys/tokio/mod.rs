//! The runtime without io_uring: tokio on each shard, which waits with epoll, and helper threads for device I/O.
//!
//! Timers may be two milliseconds late. Shards never spin. There is no watchdog, so [`Activity`] reports no stalls.

mod net;
mod readable;
mod rounds;
mod run;
mod shard;
#[cfg(test)]
mod tests;

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use corelane_core::base::{FilePosition, Monotonic};
use corelane_core::log::Block;

pub use net::{Connection, Listener};
pub use run::run_shards;

use super::linux::file::{self, File};
use super::linux::socket::Socket;
use super::linux::workers::Lane;
use super::linux::{Host, device, sending, signals};
use super::{Activity, BlockBuffer, OpenMode};
use readable::Readable;
use shard::Shard;

/// The methods of [`Sys`](super::Sys) that depend on the runtime.
#[derive(Clone)]
pub(super) struct Runtime {
    pub(super) shard: Rc<Shard>,
}

impl Runtime {
    pub(super) fn next_signal(
        &self,
        descriptor: &signals::Signals,
    ) -> impl Future<Output = io::Result<i32>> + 'static + use<> {
        let descriptor = Arc::clone(descriptor);
        async move {
            let readable = Readable::new(Arc::clone(&descriptor))?;
            signals::next(&descriptor, || readable.wait()).await
        }
    }

    pub(super) fn sleep_until(&self, due: Monotonic) -> impl Future<Output = ()> + 'static {
        shard::sleep_until(due)
    }

    pub(super) fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + 'static) {
        self.shard.spawn(name, task);
    }

    pub(super) fn activity(&self) -> Activity {
        self.shard.activity()
    }

    pub(super) fn listen(&self, address: SocketAddr) -> io::Result<Listener> {
        net::listen(address)
    }

    pub(super) fn local_address(&self, listener: &Listener) -> SocketAddr {
        listener.address()
    }

    pub(super) fn accept(&self, listener: &Listener) -> impl Future<Output = io::Result<(Socket, SocketAddr)>> {
        listener.accept()
    }

    pub(super) fn connect(&self, address: SocketAddr) -> impl Future<Output = io::Result<Connection>> + 'static {
        net::connect(address, self.shard.resources.peer_timeout)
    }

    pub(super) fn adopt(&self, socket: Socket) -> io::Result<Connection> {
        net::adopt(socket, self.shard.resources.peer_timeout)
    }

    pub(super) fn release(&self, connection: &Connection) -> Option<Socket> {
        net::release(&connection.0)
    }

    pub(super) fn receive(
        &self,
        connection: &Connection,
        buffer: BytesMut,
        missing: usize,
    ) -> impl Future<Output = (io::Result<usize>, BytesMut)> + 'static {
        net::receive(Rc::clone(&self.shard), Rc::clone(&connection.0), buffer, missing)
    }

    pub(super) fn holds_more(&self, connection: &Connection) -> bool {
        connection.0.holds_more()
    }

    pub(super) fn is_closed_by_peer(&self, connection: &Connection) -> bool {
        net::is_closed_by_peer(&connection.0)
    }

    pub(super) fn send(
        &self,
        connection: &Connection,
        slices: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        sending::send(self.sender(connection), slices)
    }

    pub(super) fn send_some(
        &self,
        connection: &Connection,
        slices: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<usize>> + 'static {
        sending::send_once(self.sender(connection), slices)
    }

    pub(super) fn send_file(
        &self,
        connection: &Connection,
        file: &File,
        position: FilePosition,
        len: u32,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        sending::send_file(self.sender(connection), file.clone(), position, len)
    }

    pub(super) fn disconnect(&self, connection: &Connection) {
        net::disconnect(&connection.0);
    }

    pub(super) fn try_write_at<'a>(
        &self,
        file: &File,
        position: FilePosition,
        slices: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> io::Result<bool> {
        file::try_write_at(&self.shard.resources, file, position, slices)
    }

    pub(super) fn write_blocks(
        &self,
        file: &File,
        position: FilePosition,
        blocks: Vec<Block>,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        self.shard.resources.with_file(file, move |file| device::write_blocks_now(file, position, &blocks))
    }

    pub(super) fn write_direct(
        &self,
        file: &File,
        position: FilePosition,
        slices: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<usize>> + 'static {
        self.shard.resources.with_file(file, move |file| device::write_direct_now(file, position, &slices))
    }

    pub(super) fn write_buffer(
        &self,
        file: &File,
        position: FilePosition,
        buffer: BlockBuffer,
        bytes: usize,
    ) -> impl Future<Output = (io::Result<()>, BlockBuffer)> + 'static {
        let file = file.clone();
        let count = buffer.first(bytes).len();
        let blocks = buffer.blocks;
        let job = move || (device::write_blocks_now(&file, position, &blocks[..count]), blocks);
        let work = self.shard.work(Lane::Journal, job);
        async move {
            let (written, blocks) = work.await;
            (written, BlockBuffer::unregistered(blocks))
        }
    }

    pub(super) fn sync_data(&self, file: &File) -> impl Future<Output = io::Result<()>> + 'static {
        self.shard.resources.with_file(file, device::sync_data_now)
    }

    pub(super) fn sync_directory(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        let opened = file::open(Rc::clone(&self.shard), path, OpenMode::Read);
        let shard = Rc::clone(&self.shard);
        async move { shard.resources.with_file(&opened.await?, device::sync_now).await }
    }

    fn sender(&self, connection: &Connection) -> net::Sender {
        net::Sender { shard: Rc::clone(&self.shard), endpoint: Rc::clone(&connection.0) }
    }
}
