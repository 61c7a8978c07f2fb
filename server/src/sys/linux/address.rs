//! Socket addresses as the kernel reads and writes them.

use std::io;
use std::net::{Ipv6Addr, SocketAddr};

use rustix::net::SocketAddrAny;

/// The address of a peer in the kernel's format, for accept and connect.
pub(crate) struct PeerAddress {
    storage: SocketAddrAny,
    len: libc::socklen_t,
}

impl PeerAddress {
    /// Room for an address of either IP version.
    pub(crate) fn new() -> Self {
        Self::from_address((Ipv6Addr::UNSPECIFIED, 0).into())
    }

    pub(crate) fn from_address(address: SocketAddr) -> Self {
        let storage = SocketAddrAny::from(address);
        Self { len: storage.addr_len(), storage }
    }

    pub(crate) fn as_pointers(&mut self) -> (*mut libc::sockaddr, *mut libc::socklen_t) {
        (self.storage.as_mut_ptr().cast(), &raw mut self.len)
    }

    pub(crate) fn as_raw(&self) -> (*const libc::sockaddr, libc::socklen_t) {
        (self.storage.as_ptr().cast(), self.len)
    }

    pub(crate) fn get(&self) -> io::Result<SocketAddr> {
        // SAFETY: the storage holds an IP address of `len` bytes, either the initial one or the kernel's.
        Ok(unsafe { SocketAddrAny::read(self.storage.as_ptr(), self.len) }.try_into()?)
    }
}
