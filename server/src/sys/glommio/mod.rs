//! The runtime with io_uring: a glommio executor and a ring of our own for each shard.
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
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use corelane_core::base::{FilePosition, Monotonic};
use corelane_core::log::blocks::{Block, bytes_of, zeros};

pub use net::{Connection, Listener};
pub use preflight::{leave_locked_memory_for_rings, preflight};
pub(super) use registration::Registration;
pub use run::run_shards;

use super::linux::device::Resize;
use super::linux::file::File;
use super::linux::socket::Socket;
use super::linux::{self, sending, signals};
use super::{Activity, BlockBuffer};
use ring::IoRequest;
use shard::{Operation, Shard};

/// The methods of [`Sys`](super::Sys) that depend on the runtime.
#[derive(Clone)]
pub(super) struct Runtime {
    pub(super) shard: Rc<Shard>,
}

impl Runtime {
    pub(super) fn next_signal(
        &self,
        descriptor: &signals::Signals,
    ) -> impl Future<Output = io::Result<libc::c_int>> + 'static + use<> {
        let shard = Rc::clone(&self.shard);
        let descriptor = Arc::clone(descriptor);
        async move {
            let readable = async || {
                let request = IoRequest::Readable { descriptor: Arc::clone(&descriptor) };
                Operation::start(&shard, request).await.0.map(drop)
            };
            signals::next(&descriptor, readable).await
        }
    }

    pub(super) fn sleep_until(&self, due: Monotonic) -> impl Future<Output = ()> + 'static {
        self.shard.sleep_until(due)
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
        listener.accept(Rc::clone(&self.shard))
    }

    pub(super) fn connect(&self, address: SocketAddr) -> impl Future<Output = io::Result<Connection>> + 'static {
        net::connect(Rc::clone(&self.shard), address)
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

    pub(super) fn send_directly(&self) {
        self.shard.send_directly();
    }

    pub(super) fn send(
        &self,
        connection: &Connection,
        slices: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        let sender = self.sender(connection);
        if let Some(budget) = &self.shard.zero_copy_budget {
            sender.loan.set(budget.lend(&connection.0, &slices));
        }
        sending::send(sender, slices)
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
        // A response that was handed over before must still leave.
        self.shard.submit_sends();
        net::disconnect(&connection.0);
    }

    pub(super) fn try_write_at<'a>(
        &self,
        file: &File,
        position: FilePosition,
        slices: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> io::Result<bool> {
        self.shard.submit_late_sends();
        linux::file::try_write_at(&self.shard.resources, file, position, slices)
    }

    pub(super) fn write_blocks(
        &self,
        file: &File,
        position: FilePosition,
        blocks: Vec<Block>,
    ) -> impl Future<Output = io::Result<()>> + 'static {
        let shard = Rc::clone(&self.shard);
        let file = file.clone();
        let bytes = bytes_of(&blocks).len();
        async move { file::write_buffer(shard, file, position, BlockBuffer::unregistered(blocks), bytes).await.0 }
    }

    pub(super) fn write_direct(
        &self,
        file: &File,
        position: FilePosition,
        slices: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<usize>> + 'static {
        file::write_direct(Rc::clone(&self.shard), file.clone(), position, slices)
    }

    pub(super) fn resize(&self, file: &File, change: Resize) -> impl Future<Output = io::Result<()>> + 'static + use<> {
        file::resize(Rc::clone(&self.shard), file.clone(), change)
    }

    pub(super) fn block_buffer(&self, bytes: usize) -> BlockBuffer {
        let mut blocks = zeros(bytes as u64);
        BlockBuffer { registration: Registration::new(&self.shard, &mut blocks), blocks }
    }

    pub(super) fn write_buffer(
        &self,
        file: &File,
        position: FilePosition,
        buffer: BlockBuffer,
        bytes: usize,
    ) -> impl Future<Output = (io::Result<()>, BlockBuffer)> + 'static {
        file::write_buffer(Rc::clone(&self.shard), file.clone(), position, buffer, bytes)
    }

    pub(super) fn sync_data(&self, file: &File) -> impl Future<Output = io::Result<()>> + 'static {
        file::sync_data(Rc::clone(&self.shard), file.clone())
    }

    pub(super) fn sync_directory(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static {
        file::sync_directory(Rc::clone(&self.shard), path)
    }

    fn sender(&self, connection: &Connection) -> net::Sender {
        net::Sender { shard: Rc::clone(&self.shard), endpoint: Rc::clone(&connection.0), loan: Cell::new(None) }
    }
}
