//! The byte stream of a connection, between its requests and responses and the socket.
//!
//! On a plain listener the bytes pass unchanged. On a listener with TLS they pass through a [`Session`]. A TLS record
//! is encrypted once, and sent in order.

pub(crate) mod encrypted;
pub(crate) mod order;

use std::cell::OnceCell;
use std::io;

use bytes::{Bytes, BytesMut};
use corelane_core::base::FilePosition;
use corelane_core::limits::{ANNOUNCED_RANGE_BYTES_MAX, TLS_SEND_BYTES};
use corelane_core::security::Principal;
use corelane_tls::Session;

use self::encrypted::{Encrypted, HandshakeError, HandshakeQueues};
use crate::sys::Sys;
use crate::tls::TlsListener;

/// The transport of one connection.
pub(crate) struct Transport<S: Sys> {
    sys: S,
    connection: S::Connection,
    /// Set by the handshake, if there is one.
    tls: OnceCell<Box<Encrypted>>,
}

/// A connection that no shard serves at the moment: a new one, or one on its way to another shard.
pub(crate) struct Released<Socket> {
    socket: Socket,
    /// The TLS session, once the handshake is complete.
    tls: Option<Box<Session>>,
}

impl<Socket> Released<Socket> {
    /// A new connection.
    pub(crate) const fn new(socket: Socket) -> Self {
        Self { socket, tls: None }
    }
}

impl<S: Sys> Transport<S> {
    /// Registers a connection with this shard.
    pub(crate) fn adopt(sys: &S, Released { socket, tls }: Released<S::Socket>) -> io::Result<Self> {
        let connection = sys.adopt(socket)?;
        let tls = tls.map_or_else(OnceCell::new, |session| Box::new(Encrypted::new(session)).into());
        Ok(Self { sys: sys.clone(), connection, tls })
    }

    /// Whether the client has begun TLS.
    pub(crate) fn has_tls(&self) -> bool {
        self.tls.get().is_some()
    }

    /// Performs the TLS handshake, before anything else is received or sent. Returns the principal of the client's
    /// certificate. After an error the connection must be closed.
    pub(crate) async fn begin_tls(
        &self,
        listener: &TlsListener,
        queues: &HandshakeQueues,
    ) -> Result<Principal, HandshakeError> {
        let encrypted = Encrypted::begin(&self.sys, &self.connection, listener.config(), queues).await?;
        let principal = listener.principal(&encrypted.session());
        assert!(self.tls.set(Box::new(encrypted)).is_ok(), "TLS begins once");
        principal.map_err(HandshakeError::Principal)
    }

    /// Whether a key rotation has retired the authority of the client's certificate.
    pub(crate) fn has_retired_key(&self, listener: &TlsListener) -> bool {
        self.tls.get().is_some_and(|tls| tls.has_retired_key(listener, self.sys.wall()))
    }

    /// As [`Sys::receive`](crate::sys::Sys::receive).
    pub(crate) async fn receive(&self, buffer: BytesMut, missing_bytes: usize) -> (io::Result<usize>, BytesMut) {
        match self.tls.get() {
            None => self.sys.receive(&self.connection, buffer, missing_bytes).await,
            Some(tls) => Box::pin(tls.receive(&self.sys, &self.connection, buffer, missing_bytes)).await,
        }
    }

    /// Whether the next receive need not wait for the peer.
    pub(crate) fn holds_more(&self) -> bool {
        match self.tls.get() {
            None => self.sys.holds_more(&self.connection),
            Some(tls) => tls.holds_more(),
        }
    }

    /// Whether the client has closed the connection, or at least its sending side. Its requests may still be unread.
    pub(crate) fn is_closed_by_peer(&self) -> bool {
        self.sys.is_closed_by_peer(&self.connection)
    }

    /// Sends all of `slices` in order. One send at a time.
    pub(crate) async fn send(&self, slices: Vec<Bytes>) -> io::Result<()> {
        match self.tls.get() {
            None => self.sys.send(&self.connection, slices).await,
            Some(tls) => Box::pin(tls.send(&self.sys, &self.connection, slices)).await,
        }
    }

    /// Sends a part of `slices`, perhaps nothing, and returns its size. It does not hold them while it waits.
    pub(crate) async fn send_some(&self, slices: Vec<Bytes>) -> io::Result<usize> {
        if self.tls.get().is_none() {
            return self.sys.send_some(&self.connection, slices).await;
        }
        let mut copy = Vec::with_capacity(slices.iter().map(Bytes::len).sum::<usize>().min(TLS_SEND_BYTES));
        for slice in slices {
            copy.extend_from_slice(&slice[..slice.len().min(TLS_SEND_BYTES - copy.len())]);
        }
        let bytes = copy.len();
        self.send(vec![copy.into()]).await.map(|()| bytes)
    }

    /// Sends `len` bytes of a file from `position`, in order with the other sends. It may
    /// [read ahead](Sys::read_ahead) up to `final_end`.
    pub(crate) async fn send_file(
        &self,
        file: &S::File,
        mut position: FilePosition,
        mut len: u32,
        final_end: FilePosition,
    ) -> io::Result<()> {
        // The parts have equal sizes, because a small one would not be read ahead.
        for parts_left in (1..=len.div_ceil(ANNOUNCED_RANGE_BYTES_MAX)).rev() {
            let part = len / parts_left;
            let end = position.plus(part.into());
            self.sys.read_ahead(file, position..end, final_end);
            match self.tls.get() {
                None => self.sys.send_file(&self.connection, file, position, part).await?,
                Some(tls) => Box::pin(tls.send_file(&self.sys, &self.connection, file, position, part)).await?,
            }
            position = end;
            len -= part;
        }
        Ok(())
    }

    /// Closes both directions now. A TLS client is notified first.
    pub(crate) fn disconnect(&self) {
        match self.tls.get() {
            None => self.sys.disconnect(&self.connection),
            Some(tls) => tls.disconnect(&self.sys, &self.connection),
        }
    }

    /// Gives the connection back for another shard to adopt; `None` if it has to stay here.
    pub(crate) fn release(&self) -> Option<Released<S::Socket>> {
        let socket = self.sys.release(&self.connection)?;
        Some(Released { socket, tls: self.tls.get().and_then(|tls| tls.release()) })
    }
}
