//! The layer between a client and its socket: plaintext or TLS.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::sync::{Arc, mpsc};

use bytes::{Bytes, BytesMut};
use corelane_core::security::kerberos::{Initiator, Ticket};
use corelane_tls::{ClientSide, Session, TlsConnector, TlsError};

use crate::outgoing::{Outgoing, Written};

/// The send queue and TLS state of one connection.
pub struct Channel {
    /// Bytes that the socket has not accepted yet.
    pub outgoing: Outgoing,
    tls: Option<Box<Encrypted>>,
}

struct Encrypted {
    connector: TlsConnector,
    session: Session<ClientSide>,
    /// Plaintext that the next flush encrypts.
    plain: VecDeque<Bytes>,
}

/// The result of passing received bytes through a channel.
pub enum Taken<'a> {
    /// Without TLS: the same bytes.
    Plain(&'a [u8]),
    Decrypted {
        /// These bytes completed the handshake.
        has_opened: bool,
        /// The plaintext.
        bytes: BytesMut,
        /// The session failed after these bytes. The text gives the cause and the remedy.
        failure: Option<String>,
    },
}

impl Channel {
    /// Creates the channel of a new connection. With TLS, it queues the ClientHello.
    pub fn new(tls: Option<&TlsConnector>, host: &str) -> Result<Self, TlsError> {
        let mut outgoing = Outgoing::default();
        let Some(connector) = tls else { return Ok(Self { outgoing, tls: None }) };
        let mut session = connector.session(host)?;
        outgoing.push(session.take_outgoing());
        let tls = Encrypted { connector: connector.clone(), session, plain: VecDeque::new() };
        Ok(Self { outgoing, tls: Some(Box::new(tls)) })
    }

    /// Whether the handshake, if any, is complete.
    pub fn is_open(&self) -> bool {
        self.tls.as_ref().is_none_or(|tls| !tls.session.is_handshaking())
    }

    /// Decrypts bytes from the socket, if TLS is on.
    pub fn receive<'a>(&mut self, bytes: &'a [u8]) -> Taken<'a> {
        let Some(tls) = &mut self.tls else { return Taken::Plain(bytes) };
        let was_open = !tls.session.is_handshaking();
        let mut incoming = tls.session.receive_buffer(bytes.len());
        incoming.extend_from_slice(bytes);
        tls.session.has_received(incoming);
        let mut plain = BytesMut::new();
        let failure = tls.session.decrypt(&mut plain, usize::MAX).err();
        self.outgoing.push(tls.session.take_outgoing());
        let failure = failure.map(|error| tls.connector.explain(&error).to_string());
        let has_opened = !was_open && failure.is_none() && !tls.session.is_handshaking();
        Taken::Decrypted { has_opened, bytes: plain, failure }
    }

    /// Queues bytes for sending.
    pub fn send(&mut self, bytes: Bytes) {
        match &mut self.tls {
            None => self.outgoing.push(bytes),
            Some(tls) => tls.plain.push_back(bytes),
        }
    }

    /// Writes until the queue is empty or the socket would block.
    pub fn flush(&mut self, socket: &mut impl Write) -> io::Result<Written> {
        if let Some(tls) = &mut self.tls {
            while !tls.plain.is_empty() {
                self.outgoing.push(tls.session.encrypt(&mut tls.plain)?);
            }
        }
        self.outgoing.write(socket)
    }
}

/// Waits for a Kerberos ticket for the broker on `host`.
pub fn await_ticket(initiator: Arc<Initiator>, host: &str) -> io::Result<Ticket> {
    let (sender, receiver) = mpsc::channel();
    corelane_gssapi::get_ticket(initiator, host.to_owned(), move |ticket| drop(sender.send(ticket)));
    receiver.recv().map_err(io::Error::other)?.map_err(io::Error::other)
}

/// Random bits for logins. The keys of a hash map are the standard library's only source.
pub fn random_bits() -> u128 {
    let draw = || u128::from(RandomState::new().hash_one(0));
    draw() << 64 | draw()
}
