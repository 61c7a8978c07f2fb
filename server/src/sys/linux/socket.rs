//! Calls on TCP sockets.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::time::Duration;

use bytes::Bytes;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{self, AddressFamily, SendAncillaryBuffer, SendFlags, Shutdown, SocketFlags, SocketType, sockopt};

use super::file::File;
use super::vectors::Vectors;

/// Connections that the kernel holds until they are accepted.
pub const LISTEN_BACKLOG: i32 = 1024;
/// Bytes handed to the kernel at once, so that one send to a fast reader does not hold the shard.
pub(crate) const SEND_BYTES_MAX: usize = 256 * 1024;
/// Slices of one send. A fetch response may have two for each partition.
pub(crate) const SEND_SLICES_MAX: usize = 256;
/// A send that would wait fails, and so does one to a peer that has gone.
pub(crate) const SEND_FLAGS: SendFlags = SendFlags::DONTWAIT.union(SendFlags::NOSIGNAL);

/// A connection that belongs to no shard.
pub struct Socket {
    pub(crate) descriptor: OwnedFd,
}

impl Socket {
    /// The number of the descriptor.
    pub(crate) fn number(&self) -> Option<usize> {
        self.descriptor.as_raw_fd().try_into().ok()
    }
}

/// A new TCP socket for an address of that family.
pub(crate) fn new_socket(address: SocketAddr) -> io::Result<OwnedFd> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    Ok(net::socket_with(family, SocketType::STREAM, SocketFlags::CLOEXEC, None)?)
}

/// Returns a socket that listens on `address`, and the address that it is bound to.
pub(crate) fn listen(address: SocketAddr) -> io::Result<(OwnedFd, SocketAddr)> {
    let descriptor = new_socket(address)?;
    sockopt::set_socket_reuseaddr(&descriptor, true)?;
    if address.is_ipv6() {
        // So that 127.0.0.1 and ::1, or 0.0.0.0 and ::, can be two listeners on one port.
        sockopt::set_ipv6_v6only(&descriptor, true)?;
    }
    net::bind(&descriptor, &address)?;
    net::listen(&descriptor, LISTEN_BACKLOG)?;
    let address = net::getsockname(&descriptor)?.try_into()?;
    Ok((descriptor, address))
}

/// One attempt to send the first slices, without waiting.
pub(crate) fn send_some(socket: &impl AsFd, slices: &[Bytes]) -> io::Result<usize> {
    if let [only] = slices {
        return send_slice(socket, only);
    }
    let vectors = Vectors::<SEND_SLICES_MAX>::of(slices.iter().map(|slice| &slice[..]), SEND_BYTES_MAX);
    Ok(net::sendmsg(socket, vectors.as_slice(), &mut SendAncillaryBuffer::default(), SEND_FLAGS)?)
}

/// The same for one slice.
pub(crate) fn send_slice(socket: &impl AsFd, slice: &[u8]) -> io::Result<usize> {
    Ok(net::send(socket, &slice[..slice.len().min(SEND_BYTES_MAX)], SEND_FLAGS)?)
}

/// One attempt to send from a file, without waiting for the socket. `is_blocking` is the socket's mode.
pub(crate) fn send_file_some(
    socket: &impl AsFd,
    is_blocking: bool,
    file: &File,
    mut position: u64,
    count: usize,
) -> io::Result<usize> {
    // sendfile has no flags of its own, so such a socket is non-blocking for the length of this call.
    if is_blocking {
        set_nonblocking(socket, true)?;
    }
    let sent = rustix::fs::sendfile(socket, file.as_std(), Some(&mut position), count);
    if is_blocking {
        set_nonblocking(socket, false)?;
    }
    Ok(sent?)
}

/// The number of bytes in the socket's receive buffer.
pub(crate) fn unread_bytes(socket: &impl AsFd) -> io::Result<usize> {
    Ok(usize::try_from(rustix::io::ioctl_fionread(socket)?).unwrap_or_default())
}

/// Whether the peer's FIN or reset has arrived. Linux reports a hang-up and an error without being asked.
pub(crate) fn is_closed_by_peer(socket: &impl AsFd) -> bool {
    let mut polled = [PollFd::new(socket, PollFlags::RDHUP)];
    // An interrupted call has found no event.
    poll(&mut polled, Some(&Timespec::default())).is_ok_and(|count| count > 0)
}

/// Shuts down both directions, which ends pending calls.
pub(crate) fn shut_down(socket: &impl AsFd) {
    // It fails only if the peer has gone already.
    let _ = net::shutdown(socket, Shutdown::Both);
}

/// Sets the options of a connection. It fails if its peer accepts no data for `peer_timeout`.
pub(crate) fn set_up(socket: &impl AsFd, peer_timeout: Option<Duration>) -> io::Result<()> {
    // Responses are complete when they are sent, so waiting for more would only delay them.
    sockopt::set_tcp_nodelay(socket, true)?;
    // As in Kafka, the connection to a machine that has vanished eventually ends.
    sockopt::set_socket_keepalive(socket, true)?;
    if let Some(timeout) = peer_timeout {
        // While a response is being sent, only the kernel sees whether any of it arrives.
        let timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
        sockopt::set_tcp_user_timeout(socket, timeout_ms.cast_unsigned())?;
    }
    Ok(())
}

pub(crate) fn set_nonblocking(descriptor: &impl AsFd, on: bool) -> io::Result<()> {
    Ok(rustix::io::ioctl_fionbio(descriptor, on)?)
}
