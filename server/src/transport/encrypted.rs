//! The bytes of a connection with TLS: moves records between the socket and the session.
//!
//! Plain bytes are copied once on their way in, from the record into the request's buffer. On their way out, up to
//! [`TLS_SEND_BYTES`] are encrypted at once and belong to the send until the socket has taken them.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use corelane_core::base::{FilePosition, Timestamp};
use corelane_core::limits::{
    TLS_FAREWELL_MS_MAX, TLS_HANDSHAKE_JOBS_MAX, TLS_HANDSHAKE_MS_MAX, TLS_HANDSHAKE_TOTAL_MS_MAX, TLS_RECEIVE_BYTES,
    TLS_SEND_BYTES,
};
use corelane_tls::{Engine, ServerSide, Session};
use rustls::ServerConfig;

use crate::sys::{Sys, is_zero_copy_receive};
use crate::task_sync::{Either, Progress, Semaphore, first_of};
use crate::tls::{PrincipalError, TlsListener};

/// First byte of a record with handshake messages. Each TLS client begins with one.
const HANDSHAKE_RECORD: u8 = 22;

/// A client could not establish TLS.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    #[error("TLS handshake: {0}")]
    Io(#[source] io::Error),
    #[error("TLS handshake: not complete after {} ms", TLS_HANDSHAKE_MS_MAX)]
    TimedOut,
    #[error("a key rotation has retired the authority of the client's certificate")]
    RetiredKey,
    /// The client's certificate maps to no principal.
    #[error(transparent)]
    Principal(PrincipalError),
}

/// The handshakes of a shard that wait for a helper thread. Those that have begun do not wait behind new ones.
#[derive(Default)]
pub(crate) struct HandshakeQueues {
    new: Rc<Semaphore>,
    begun: Rc<Semaphore>,
}

/// The encrypted side of a connection. `E` says whether this node is the TLS server or the client.
pub(crate) struct Encrypted<E = ServerSide> {
    /// `None` once the connection has moved to another shard.
    session: RefCell<Option<Box<Session<E>>>>,
    is_sending: Cell<bool>,
    is_disconnected: Cell<bool>,
}

impl Encrypted {
    /// False once the connection has moved. Its next shard asks again.
    pub(super) fn has_retired_key(&self, listener: &TlsListener, now: Timestamp) -> bool {
        self.session.borrow().as_deref().is_some_and(|session| listener.has_retired(session, now))
    }

    /// Performs the handshake from the client's first byte on. After an error the connection must be closed. A client
    /// that speaks TLS has got an alert by then.
    pub(super) async fn begin<S: Sys>(
        sys: &S,
        connection: &S::Connection,
        config: Arc<ServerConfig>,
        queues: &HandshakeQueues,
    ) -> Result<Self, HandshakeError> {
        let progress = Progress::default();
        let deadline = progress.timeout(sys, TLS_HANDSHAKE_MS_MAX, TLS_HANDSHAKE_TOTAL_MS_MAX);
        match first_of(shake_hands(sys, connection, config, queues, &progress), deadline).await {
            Either::First(session) => session.map(|session| Self::new(Box::new(session))).map_err(HandshakeError::Io),
            Either::Second(()) => Err(HandshakeError::TimedOut),
        }
    }
}

impl<E: Engine> Encrypted<E> {
    /// Continues an established session.
    pub(crate) fn new(session: Box<Session<E>>) -> Self {
        let session = RefCell::new(Some(session));
        Self { session, is_sending: Cell::new(false), is_disconnected: Cell::new(false) }
    }

    pub(super) fn session(&self) -> RefMut<'_, Session<E>> {
        RefMut::map(self.session.borrow_mut(), |session| {
            session.as_deref_mut().expect("a connection is not used here once it has moved")
        })
    }

    /// Takes the session out, including received bytes that are not decrypted yet.
    pub(super) fn release(&self) -> Option<Box<Session<E>>> {
        self.session.take()
    }

    /// As [`Sys::receive`].
    pub(crate) async fn receive<S: Sys>(
        &self,
        sys: &S,
        connection: &S::Connection,
        mut buffer: BytesMut,
        missing_bytes: usize,
    ) -> (io::Result<usize>, BytesMut) {
        let len = buffer.len();
        // The buffer of a large request must not grow: that would copy it.
        let is_large = is_zero_copy_receive(&buffer, missing_bytes);
        let bytes_max = if is_large { missing_bytes } else { usize::MAX };
        let encrypted_bytes = if is_large { TLS_RECEIVE_BYTES } else { 0 };
        loop {
            let incoming = {
                let mut session = self.session();
                let decrypted = session.decrypt(&mut buffer, bytes_max);
                if buffer.len() > len {
                    return (Ok(buffer.len() - len), buffer);
                }
                if let Err(error) = decrypted {
                    tracing::info!(why = %error, "connection closed: TLS");
                    return (Err(error.into()), buffer);
                }
                if session.has_ended() {
                    return (Ok(0), buffer);
                }
                session.receive_buffer(encrypted_bytes)
            };
            let (received, incoming) = sys.receive(connection, incoming, encrypted_bytes).await;
            self.session().has_received(incoming);
            if !matches!(received, Ok(bytes) if bytes > 0) {
                return (received, buffer);
            }
            if is_large {
                // The pieces are too small for the receive itself to wait for a turn.
                sys.pace().await;
            }
        }
    }

    /// Whether the next receive need not wait for the peer. The socket is ignored, as it may hold less than a record.
    pub(super) fn holds_more(&self) -> bool {
        self.session().holds_more()
    }

    /// Sends all of `slices` in order.
    pub(crate) async fn send<S: Sys>(&self, sys: &S, connection: &S::Connection, slices: Vec<Bytes>) -> io::Result<()> {
        let mut slices = VecDeque::from(slices);
        while !slices.is_empty() {
            let records = self.session().encrypt(&mut slices)?;
            self.send_records(sys, connection, records).await?;
        }
        Ok(())
    }

    /// Sends a range of a file. The kernel cannot encrypt it, so it comes through memory.
    pub(super) async fn send_file<S: Sys>(
        &self,
        sys: &S,
        connection: &S::Connection,
        file: &S::File,
        position: FilePosition,
        len: u32,
    ) -> io::Result<()> {
        let (mut position, mut left) = (position, len as usize);
        while left > 0 {
            let bytes = sys.read_at(file, position, left.min(TLS_SEND_BYTES)).await?;
            if bytes.is_empty() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            position = FilePosition(position.0 + bytes.len() as u64);
            left -= bytes.len();
            self.send(sys, connection, vec![bytes]).await?;
        }
        Ok(())
    }

    async fn send_records<S: Sys>(&self, sys: &S, connection: &S::Connection, records: Bytes) -> io::Result<()> {
        self.is_sending.set(true);
        let sent = sys.send(connection, vec![records]).await;
        self.is_sending.set(false);
        sent
    }

    /// Closes the connection. First sends close_notify or an alert, unless a send is blocked: many TLS clients treat a
    /// silent close as an attack, and an alert names the cause.
    pub(super) fn disconnect<S: Sys>(&self, sys: &S, connection: &S::Connection) {
        if self.is_disconnected.replace(true) || self.is_sending.get() {
            sys.disconnect(connection);
            return;
        }
        let last = self.session().close();
        let (sys, connection) = (sys.clone(), connection.clone());
        sys.clone().spawn("tls end", async move {
            let timeout = sys.sleep_until(sys.now().plus_ms(TLS_FAREWELL_MS_MAX));
            first_of(sys.send(&connection, vec![last]), timeout).await;
            sys.disconnect(&connection);
        });
    }
}

async fn shake_hands<S: Sys>(
    sys: &S,
    connection: &S::Connection,
    config: Arc<ServerConfig>,
    queues: &HandshakeQueues,
    progress: &Progress,
) -> io::Result<Session> {
    sys.pace().await;
    let mut session = Session::new(config)?;
    let mut is_first = true;
    let mut queue = &queues.new;
    loop {
        let (received, incoming) = sys.receive(connection, session.receive_buffer(0), 0).await;
        if received? == 0 {
            return Err(io::Error::other("the client closed the connection"));
        }
        if is_first && incoming.first() != Some(&HANDSHAKE_RECORD) {
            // No alert is sent, because the client would read it as a response: Java's clients as one of 352 MB.
            return Err(io::Error::other("the client does not use TLS"));
        }
        session.has_received(incoming);
        let permit = queue.acquire(TLS_HANDSHAKE_JOBS_MAX).await;
        if std::mem::take(&mut is_first) {
            // A client that is given up just after its turn has come would waste the signature.
            progress.step(sys.now());
        }
        // Signing takes too long to run on the shard's thread.
        let (continued, outcome) = sys
            .spawn_blocking(move || {
                let outcome = session.decrypt(&mut BytesMut::new(), 0);
                (session, outcome)
            })
            .await;
        drop(permit);
        sys.pace().await;
        session = continued;
        let records = session.take_outgoing();
        if !records.is_empty() {
            queue = &queues.begun;
            progress.step(sys.now());
            sys.send(connection, vec![records]).await?;
        }
        if let Err(error) = outcome {
            read_to_end(sys, connection).await;
            return Err(error.into());
        }
        if !session.is_handshaking() {
            return Ok(session);
        }
    }
}

/// Reads until the client closes the connection, for a while. If the socket ended with unread bytes, the system would
/// drop the alert that is on its way.
async fn read_to_end<S: Sys>(sys: &S, connection: &S::Connection) {
    let timeout = sys.sleep_until(sys.now().plus_ms(TLS_FAREWELL_MS_MAX));
    let end = async { while matches!(sys.receive(connection, BytesMut::new(), 0).await.0, Ok(bytes) if bytes > 0) {} };
    first_of(end, timeout).await;
}
