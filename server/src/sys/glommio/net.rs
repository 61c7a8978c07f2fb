//! Sockets: listening, accepting, receiving and sending.
//!
//! Receives wait in the ring. A send is tried without a wait, because a socket nearly always accepts it. The first
//! sends of a turn, and large ones, are system calls. The others share one submission. Sockets stay in blocking mode,
//! because the ring fails an operation on a non-blocking socket instead of waiting.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use corelane_core::limits::READ_AHEAD_BYTES;

use super::ring::IoRequest;
use super::shard::{Operation, Shard};
use super::zero_copy::{self, Loan, Message};
use crate::sys::is_zero_copy_receive;
use crate::sys::linux::address::PeerAddress;
use crate::sys::linux::sending::Outlet;
use crate::sys::linux::socket::{self, Socket};
use crate::sys::linux::{Host, RECEIVE_BYTES_MAX, clock};

/// Largest send that goes through the ring. Beside the work for more bytes, a system call does not count.
const QUEUED_SEND_BYTES_MAX: usize = 16 * 1024;
/// An estimate. The kernel copies them between two polls, where no task is charged.
const RECEIVED_BYTES_PER_NS: usize = 4;
/// Longest pause between two polls of a half-closed connection whose send buffer is full.
const HALF_CLOSED_PAUSE_MS_MAX: u64 = 128;

/// A listening socket.
pub struct Listener {
    descriptor: Rc<OwnedFd>,
    address: SocketAddr,
}

/// A connection of one shard.
#[derive(Clone)]
pub struct Connection(pub(super) Rc<Endpoint>);

/// The socket of a connection and the state of its receives.
pub(super) struct Endpoint {
    descriptor: OwnedFd,
    /// Bytes that arrived for an abandoned receive.
    kept: RefCell<BytesMut>,
    /// A receive is in flight.
    receiving: Cell<bool>,
    /// Waits for an abandoned receive to end.
    next_receive: RefCell<Option<Waker>>,
    /// The last receive left bytes in the socket.
    pub(super) may_hold_more: Cell<bool>,
    /// A receive has completed, so `may_hold_more` is no longer a guess.
    has_received: Cell<bool>,
    /// Zero-copy sends whose memory the kernel may still read.
    pub(super) loans: Cell<u32>,
    disconnected: Cell<bool>,
}

impl AsRawFd for Endpoint {
    fn as_raw_fd(&self) -> RawFd {
        self.descriptor.as_raw_fd()
    }
}

impl Endpoint {
    /// Keeps the last `count` bytes of `buffer`, which an abandoned receive delivered, for the next receive. Returns
    /// the waker of that receive.
    pub(super) fn keep(&self, buffer: &BytesMut, count: usize) -> Option<Waker> {
        self.kept.borrow_mut().extend_from_slice(&buffer[buffer.len() - count..]);
        self.receiving.set(false);
        self.next_receive.take()
    }

    /// Resolves when no receive is in flight.
    async fn idle(&self) {
        std::future::poll_fn(|context| {
            if !self.receiving.get() {
                return Poll::Ready(());
            }
            let old = self.next_receive.replace(Some(context.waker().clone()));
            drop(old);
            Poll::Pending
        })
        .await;
    }

    /// Whether the last receive left bytes in the socket or in `kept`.
    pub(super) fn holds_more(&self) -> bool {
        self.has_received.get() && (self.may_hold_more.get() || !self.kept.borrow().is_empty())
    }

    fn check_connected(&self) -> io::Result<()> {
        if self.disconnected.get() { Err(io::ErrorKind::NotConnected.into()) } else { Ok(()) }
    }
}

pub(super) fn listen(address: SocketAddr) -> io::Result<Listener> {
    let (descriptor, address) = socket::listen(address)?;
    Ok(Listener { descriptor: Rc::new(descriptor), address })
}

impl Listener {
    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Accepts the next connection. The future does not borrow the listener.
    pub(super) fn accept(&self, shard: Rc<Shard>) -> impl Future<Output = io::Result<(Socket, SocketAddr)>> + 'static {
        let listener = Rc::clone(&self.descriptor);
        async move {
            let request = IoRequest::Accept { listener, peer: Box::new(PeerAddress::new()) };
            let (result, request) = Operation::start(&shard, request).await;
            let IoRequest::Accept { peer, .. } = request else {
                unreachable!("an operation gives back its own request")
            };
            let descriptor = result?;
            // SAFETY: the kernel has just created this descriptor, and nothing else owns it.
            let descriptor = unsafe { OwnedFd::from_raw_fd(descriptor as RawFd) };
            let peer = peer.get()?;
            Ok((Socket { descriptor }, peer))
        }
    }
}

pub(super) async fn connect(shard: Rc<Shard>, address: SocketAddr) -> io::Result<Connection> {
    let connection = adopt(Socket { descriptor: socket::new_socket(address)? }, shard.resources.peer_timeout)?;
    let request = IoRequest::Connect {
        endpoint: Rc::clone(&connection.0),
        address: Box::new(PeerAddress::from_address(address)),
    };
    Operation::start(&shard, request).await.0?;
    Ok(connection)
}

/// The connection fails if its peer accepts no data for `peer_timeout`.
pub(super) fn adopt(socket: Socket, peer_timeout: Option<Duration>) -> io::Result<Connection> {
    socket::set_up(&socket.descriptor, peer_timeout)?;
    Ok(Connection(Rc::new(Endpoint {
        descriptor: socket.descriptor,
        kept: RefCell::default(),
        receiving: Cell::new(false),
        next_receive: RefCell::default(),
        may_hold_more: Cell::new(true),
        has_received: Cell::new(false),
        loans: Cell::new(0),
        disconnected: Cell::new(false),
    })))
}

/// Duplicates the descriptor for another shard, so that the holders of this endpoint may drop it later.
pub(super) fn release(endpoint: &Endpoint) -> Option<Socket> {
    // Some kernels chain the notifications of one socket even if they belong to different rings (`io_link_skb`).
    if endpoint.loans.get() > 0 {
        return None;
    }
    let is_quiet = !endpoint.receiving.get() && endpoint.kept.borrow().is_empty() && !endpoint.disconnected.get();
    let descriptor = if is_quiet { endpoint.descriptor.try_clone() } else { return None };
    descriptor.ok().map(|descriptor| Socket { descriptor })
}

pub(super) async fn receive(
    shard: Rc<Shard>,
    endpoint: Rc<Endpoint>,
    mut buffer: BytesMut,
    missing: usize,
) -> (io::Result<usize>, BytesMut) {
    let missing = missing.min(RECEIVE_BYTES_MAX);
    // Without bytes at hand, the receive waits for its peer and then gets only a few.
    if missing > READ_AHEAD_BYTES && endpoint.may_hold_more.get() {
        shard.pace().await;
        shard.resources.scheduler.spend((missing / RECEIVED_BYTES_PER_NS) as u64);
    }
    endpoint.idle().await;
    let exact = is_zero_copy_receive(&buffer, missing);
    let kept = {
        let mut kept = endpoint.kept.borrow_mut();
        let count = if exact { kept.len().min(missing) } else { kept.len() };
        buffer.extend_from_slice(&kept[..count]);
        kept.advance(count);
        count
    };
    if kept > 0 {
        return (Ok(kept), buffer);
    }
    if let Err(error) = endpoint.check_connected() {
        return (Err(error), buffer);
    }
    let request = if exact {
        IoRequest::ReceiveExact { endpoint: Rc::clone(&endpoint), buffer, missing }
    } else {
        IoRequest::Receive { endpoint: Rc::clone(&endpoint), buffer }
    };
    endpoint.receiving.set(true);
    let (result, request) = Operation::start(&shard, request).await;
    endpoint.receiving.set(false);
    endpoint.has_received.set(true);
    let (IoRequest::Receive { buffer, .. } | IoRequest::ReceiveExact { buffer, .. }) = request else {
        unreachable!("an operation gives back its own request")
    };
    let result = match result {
        // After our own shutdown, the socket also reports the end of the stream.
        Ok(0) => endpoint.check_connected().map(|()| 0),
        result => result.map(|count| count as usize),
    };
    (result, buffer)
}

pub(super) fn is_closed_by_peer(endpoint: &Endpoint) -> bool {
    socket::is_closed_by_peer(&endpoint.descriptor)
}

pub(super) fn disconnect(endpoint: &Endpoint) {
    endpoint.disconnected.set(true);
    socket::shut_down(&endpoint.descriptor);
}

/// A connection to send on.
pub(super) struct Sender {
    pub(super) shard: Rc<Shard>,
    pub(super) endpoint: Rc<Endpoint>,
    /// Set while this send goes without a copy.
    pub(super) loan: Cell<Option<Rc<Loan>>>,
}

impl Outlet for Sender {
    type Host = Shard;
    const IS_BLOCKING: bool = true;

    fn shard(&self) -> &Rc<Shard> {
        &self.shard
    }

    fn socket(&self) -> &impl AsFd {
        &self.endpoint.descriptor
    }

    fn attempt(&self, call: impl FnOnce() -> io::Result<usize>) -> io::Result<usize> {
        // This is a piece of a file. The fields between two of those should not wait for a turn.
        self.shard.send_directly();
        call()
    }

    async fn send_some(&self, slices: &[Bytes]) -> io::Result<usize> {
        if let Some(loan) = self.loan.take() {
            let message = Message::new(slices, Rc::clone(&loan));
            let request = IoRequest::SendZeroCopy { endpoint: Rc::clone(&self.endpoint), message };
            let sent = Operation::start_now(&self.shard, request).await.0;
            if !sent.as_ref().is_err_and(zero_copy::falls_back) {
                self.loan.set(Some(loan));
                return sent.map(|count| count as usize);
            }
        }
        let is_small = slices.len() <= socket::SEND_SLICES_MAX
            && slices.iter().map(Bytes::len).sum::<usize>() <= QUEUED_SEND_BYTES_MAX;
        if !is_small || !self.shard.queues_send() {
            return socket::send_some(self.socket(), slices);
        }
        let bytes = if let [only] = slices { only.clone() } else { slices.concat().into() };
        let request = IoRequest::Send { endpoint: Rc::clone(&self.endpoint), bytes };
        Operation::start(&self.shard, request).await.0.map(|count| count as usize)
    }

    async fn writable(&self) -> io::Result<()> {
        let mut pause_ms = 1;
        loop {
            let request = IoRequest::Writable { endpoint: Rc::clone(&self.endpoint) };
            let events = Operation::start(&self.shard, request).await.0?;
            if events != libc::POLLRDHUP as u32 {
                return Ok(());
            }
            // io_uring adds POLLRDHUP to every poll, so none waits once the peer has closed its sending side.
            self.shard.sleep_until(clock::now().plus_ms(pause_ms)).await;
            pause_ms = (2 * pause_ms).min(HALF_CLOSED_PAUSE_MS_MAX);
        }
    }
}
