//! Sockets, which are used once epoll reports them ready.
//!
//! A future that is dropped while it waits has taken nothing from its socket, so nothing is lost with it.

use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::rc::Rc;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use corelane_core::limits::READ_AHEAD_BYTES;
use tokio::io::Interest;
use tokio::net::{TcpListener, TcpStream};

use super::shard::Shard;
use crate::sys::is_zero_copy_receive;
use crate::sys::linux::sending::Outlet;
use crate::sys::linux::socket::{self, Socket};
use crate::sys::linux::{Host, RECEIVE_BYTES_MAX};

/// Bytes of small requests that are received at once, as many as with io_uring.
pub(super) const RECEIVE_BYTES: usize = 16 * 1024;

/// A listening socket.
pub struct Listener {
    listener: Rc<TcpListener>,
    address: SocketAddr,
}

/// A connection of one shard.
#[derive(Clone)]
pub struct Connection(pub(super) Rc<Endpoint>);

/// The socket of a connection and the state of its operations.
pub(super) struct Endpoint {
    stream: TcpStream,
    /// A receive is in progress.
    receiving: Cell<bool>,
    /// The last receive filled its buffer.
    got_all: Cell<bool>,
    disconnected: Cell<bool>,
}

impl Endpoint {
    fn new(stream: TcpStream) -> Rc<Self> {
        Rc::new(Self { stream, receiving: Cell::new(false), got_all: Cell::new(false), disconnected: Cell::new(false) })
    }

    /// Whether the last receive has left something in the socket.
    pub(super) fn holds_more(&self) -> bool {
        self.got_all.get() && socket::unread_bytes(&self.stream).is_ok_and(|count| count > 0)
    }

    fn check_connected(&self) -> io::Result<()> {
        if self.disconnected.get() { Err(io::ErrorKind::NotConnected.into()) } else { Ok(()) }
    }
}

pub(super) fn listen(address: SocketAddr) -> io::Result<Listener> {
    let (descriptor, address) = socket::listen(address)?;
    socket::set_nonblocking(&descriptor, true)?;
    Ok(Listener { listener: Rc::new(TcpListener::from_std(descriptor.into())?), address })
}

impl Listener {
    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    /// The next connection.
    pub(super) fn accept(&self) -> impl Future<Output = io::Result<(Socket, SocketAddr)>> + 'static {
        let listener = Rc::clone(&self.listener);
        async move {
            let (stream, peer) = listener.accept().await?;
            Ok((Socket { descriptor: OwnedFd::from(stream.into_std()?) }, peer))
        }
    }
}

pub(super) async fn connect(address: SocketAddr, peer_timeout: Option<Duration>) -> io::Result<Connection> {
    let stream = TcpStream::connect(address).await?;
    socket::set_up(&stream, peer_timeout)?;
    Ok(Connection(Endpoint::new(stream)))
}

/// The connection fails if its peer accepts no data for `peer_timeout`.
pub(super) fn adopt(socket: Socket, peer_timeout: Option<Duration>) -> io::Result<Connection> {
    socket::set_up(&socket.descriptor, peer_timeout)?;
    Ok(Connection(Endpoint::new(TcpStream::from_std(socket.descriptor.into())?)))
}

/// Duplicates the descriptor for another shard, so that the holders of this endpoint may drop it later.
pub(super) fn release(endpoint: &Endpoint) -> Option<Socket> {
    if endpoint.receiving.get() || endpoint.disconnected.get() {
        return None;
    }
    endpoint.stream.as_fd().try_clone_to_owned().ok().map(|descriptor| Socket { descriptor })
}

pub(super) async fn receive(
    shard: Rc<Shard>,
    endpoint: Rc<Endpoint>,
    mut buffer: BytesMut,
    missing: usize,
) -> (io::Result<usize>, BytesMut) {
    let receiving = Receiving::begin(&endpoint);
    let missing = missing.min(RECEIVE_BYTES_MAX);
    if endpoint.got_all.get() {
        // More bytes may be ready, so this receive might not wait. Let other tasks run first.
        shard.yield_now().await;
    }
    let result = loop {
        if let Err(error) = endpoint.check_connected() {
            break Err(error);
        }
        if let Err(error) = endpoint.stream.readable().await {
            break Err(error);
        }
        if missing > READ_AHEAD_BYTES {
            shard.pace().await;
        }
        match receive_some(&shard, &endpoint, &mut buffer, missing) {
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
            // After our own shutdown, the socket also reports the end of the stream.
            Ok(0) => break endpoint.check_connected().map(|()| 0),
            result => break result,
        }
    };
    drop(receiving);
    (result, buffer)
}

/// One attempt to receive, without waiting.
fn receive_some(shard: &Shard, endpoint: &Endpoint, buffer: &mut BytesMut, missing: usize) -> io::Result<usize> {
    let (count, wanted) = if is_zero_copy_receive(buffer, missing) {
        (endpoint.stream.try_read_buf(&mut buffer.limit(missing))?, missing)
    } else {
        let mut received = shard.received.borrow_mut();
        let count = endpoint.stream.try_read(&mut received)?;
        buffer.extend_from_slice(&received[..count]);
        shard.copied_bytes.set(shard.copied_bytes.get() + count as u64);
        (count, received.len())
    };
    shard.received_bytes.set(shard.received_bytes.get() + count as u64);
    endpoint.got_all.set(count == wanted);
    if count < wanted {
        // The socket is empty. This clears its readiness, so it is not tried again before the next epoll event.
        let _ = endpoint.stream.try_io(Interest::READABLE, || Err::<(), _>(io::ErrorKind::WouldBlock.into()));
    }
    Ok(count)
}

/// Marks a connection while a receive is in progress.
struct Receiving(Rc<Endpoint>);

impl Receiving {
    fn begin(endpoint: &Rc<Endpoint>) -> Self {
        endpoint.receiving.set(true);
        Self(Rc::clone(endpoint))
    }
}

impl Drop for Receiving {
    fn drop(&mut self) {
        self.0.receiving.set(false);
    }
}

pub(super) fn is_closed_by_peer(endpoint: &Endpoint) -> bool {
    socket::is_closed_by_peer(&endpoint.stream)
}

pub(super) fn disconnect(endpoint: &Endpoint) {
    endpoint.disconnected.set(true);
    socket::shut_down(&endpoint.stream);
}

/// A connection to send on.
pub(super) struct Sender {
    pub(super) shard: Rc<Shard>,
    pub(super) endpoint: Rc<Endpoint>,
}

impl Outlet for Sender {
    type Host = Shard;
    const IS_BLOCKING: bool = false;

    fn shard(&self) -> &Rc<Shard> {
        &self.shard
    }

    fn socket(&self) -> &impl AsFd {
        &self.endpoint.stream
    }

    fn attempt(&self, call: impl FnOnce() -> io::Result<usize>) -> io::Result<usize> {
        self.endpoint.stream.try_io(Interest::WRITABLE, call)
    }

    async fn writable(&self) -> io::Result<()> {
        self.endpoint.stream.writable().await
    }
}
