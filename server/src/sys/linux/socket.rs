//! Calls on TCP sockets.

use std::io;
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::time::Duration;

use bytes::Bytes;

use super::address::PeerAddress;
use super::check;
use super::file::File;
use super::vectors::Vectors;

/// Connections that the kernel holds until they are accepted.
pub const LISTEN_BACKLOG: i32 = 1024;
/// Bytes handed to the kernel at once, so that one send to a fast reader does not hold the shard.
pub(crate) const SEND_BYTES_MAX: usize = 256 * 1024;
/// A send that would wait fails, and so does one to a peer that has gone.
const SEND_FLAGS: libc::c_int = libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL;

/// A connection that belongs to no shard.
pub struct Socket {
    pub(crate) descriptor: OwnedFd,
}

/// A new TCP socket for an address of that family.
pub(crate) fn new_socket(address: SocketAddr) -> io::Result<OwnedFd> {
    let family = if address.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    // SAFETY: a plain call; the descriptor is new and ours.
    Ok(unsafe { OwnedFd::from_raw_fd(check(libc::socket(family, libc::SOCK_STREAM | libc::SOCK_CLOEXEC, 0))?) })
}

/// Returns a socket that listens on `address`, and the address that it is bound to.
pub(crate) fn listen(address: SocketAddr) -> io::Result<(OwnedFd, SocketAddr)> {
    let descriptor = new_socket(address)?;
    set_option(&descriptor, libc::SOL_SOCKET, libc::SO_REUSEADDR, 1)?;
    if address.is_ipv6() {
        // So that 127.0.0.1 and ::1, or 0.0.0.0 and ::, can be two listeners on one port.
        set_option(&descriptor, libc::IPPROTO_IPV6, libc::IPV6_V6ONLY, 1)?;
    }
    let raw = PeerAddress::from_address(address);
    let (pointer, len) = raw.as_raw();
    // SAFETY: the address lives through the call and has the given length.
    check(unsafe { libc::bind(descriptor.as_raw_fd(), pointer, len) })?;
    // SAFETY: a plain call on a descriptor that is ours.
    check(unsafe { libc::listen(descriptor.as_raw_fd(), LISTEN_BACKLOG) })?;
    let address = own_address(&descriptor)?;
    Ok((descriptor, address))
}

/// The address of a socket's own end.
fn own_address(descriptor: &OwnedFd) -> io::Result<SocketAddr> {
    let mut bound = PeerAddress::new();
    let (pointer, len) = bound.as_pointers();
    // SAFETY: the storage is as large as its length says.
    check(unsafe { libc::getsockname(descriptor.as_raw_fd(), pointer, len) })?;
    bound.get()
}

/// One attempt to send bytes, without waiting.
fn send_bytes(socket: &impl AsRawFd, bytes: &[u8]) -> io::Result<usize> {
    let len = bytes.len().min(SEND_BYTES_MAX);
    // SAFETY: the kernel reads bytes of a slice that lives through the call.
    let sent = unsafe { libc::send(socket.as_raw_fd(), bytes.as_ptr().cast(), len, SEND_FLAGS) };
    usize::try_from(sent).map_err(|_| io::Error::last_os_error())
}

/// One attempt to send the first slices, without waiting.
pub(crate) fn send_some(socket: &impl AsRawFd, slices: &[Bytes]) -> io::Result<usize> {
    if let [only] = slices {
        return send_bytes(socket, only);
    }
    let mut vectors = Vectors::of(slices, SEND_BYTES_MAX);
    // SAFETY: all zeroes is an empty message.
    let mut message = unsafe { MaybeUninit::<libc::msghdr>::zeroed().assume_init() };
    message.msg_iov = vectors.as_mut_ptr();
    message.msg_iovlen = vectors.len() as _;
    // SAFETY: (1) the vectors name bytes of slices that live through the call; (2) the kernel only reads them.
    let sent = unsafe { libc::sendmsg(socket.as_raw_fd(), &raw const message, SEND_FLAGS) };
    usize::try_from(sent).map_err(|_| io::Error::last_os_error())
}

/// One attempt to send from a file, without waiting for the socket. `is_blocking` is the socket's mode.
pub(crate) fn send_file_some(
    socket: &impl AsRawFd,
    is_blocking: bool,
    file: &File,
    position: u64,
    count: usize,
) -> io::Result<usize> {
    let mut offset = libc::off_t::try_from(position).map_err(io::Error::other)?;
    // sendfile has no flags of its own, so such a socket is non-blocking for the length of this call.
    if is_blocking {
        set_nonblocking(socket, true)?;
    }
    // SAFETY: both descriptors are open, and the offset lives through the call.
    let sent = unsafe { libc::sendfile(socket.as_raw_fd(), file.as_raw_fd(), &raw mut offset, count) };
    let result = usize::try_from(sent).map_err(|_| io::Error::last_os_error());
    if is_blocking {
        set_nonblocking(socket, false)?;
    }
    result
}

/// The number of bytes in the socket's receive buffer.
pub(crate) fn unread_bytes(socket: &impl AsRawFd) -> io::Result<usize> {
    let mut count: libc::c_int = 0;
    // SAFETY: FIONREAD writes one integer.
    check(unsafe { libc::ioctl(socket.as_raw_fd(), libc::FIONREAD, &raw mut count) })?;
    Ok(usize::try_from(count).unwrap_or_default())
}

/// Shuts down both directions, which ends pending calls.
pub(crate) fn shut_down(socket: &impl AsRawFd) {
    // SAFETY: a plain call on an open descriptor. It fails only if the peer has gone already.
    unsafe { libc::shutdown(socket.as_raw_fd(), libc::SHUT_RDWR) };
}

/// Sets the options of a connection. It fails if its peer accepts no data for `peer_timeout`.
pub(crate) fn set_up(socket: &impl AsRawFd, peer_timeout: Option<Duration>) -> io::Result<()> {
    // Responses are complete when they are sent, so waiting for more would only delay them.
    set_option(socket, libc::IPPROTO_TCP, libc::TCP_NODELAY, 1)?;
    // As in Kafka, the connection to a machine that has vanished eventually ends.
    set_option(socket, libc::SOL_SOCKET, libc::SO_KEEPALIVE, 1)?;
    if let Some(timeout) = peer_timeout {
        // While a response is being sent, only the kernel sees whether any of it arrives.
        let timeout_ms = libc::c_int::try_from(timeout.as_millis()).unwrap_or(libc::c_int::MAX);
        set_option(socket, libc::IPPROTO_TCP, libc::TCP_USER_TIMEOUT, timeout_ms)?;
    }
    Ok(())
}

pub(crate) fn set_nonblocking(descriptor: &impl AsRawFd, on: bool) -> io::Result<()> {
    let on = libc::c_int::from(on);
    // SAFETY: FIONBIO reads one integer.
    check(unsafe { libc::ioctl(descriptor.as_raw_fd(), libc::FIONBIO, &raw const on) }).map(drop)
}

fn set_option(descriptor: &impl AsRawFd, level: i32, name: i32, value: libc::c_int) -> io::Result<()> {
    // SAFETY: the value lives through the call and has the given length.
    check(unsafe {
        let len = size_of::<libc::c_int>() as libc::socklen_t;
        libc::setsockopt(descriptor.as_raw_fd(), level, name, (&raw const value).cast(), len)
    })
    .map(drop)
}
