//! A blocking connection with one request in flight at a time.

use std::io::{self, Read};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Buf, BytesMut};
use corelane_blocking_client::secure::{Channel, Taken, await_ticket, random_bits};
use corelane_core::protocol::messages::{RequestHeader, ResponseHeader};
use corelane_core::protocol::wire::{Reader, Writer};
use corelane_core::protocol::{KafkaString, Message, Request};
use corelane_core::security::client::{Credentials, HANDSHAKE_VERSION, Login, LoginStep};
use corelane_tls::TlsConnector;

/// The timeout of a response. It is long because a join waits for the whole group.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(120);
/// The largest accepted response.
const ANSWER_BYTES_MAX: usize = 16 << 20;
/// The size of the read buffer. It is on the stack, and each of thousands of threads has a small one.
const READ_BYTES: usize = 4096;
const AUTHENTICATE_VERSION: i16 = 1;

/// The TLS and SASL settings for connections to brokers.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// `None` means plaintext.
    pub tls: Option<TlsConnector>,
    /// `None` skips the login.
    pub credentials: Option<Arc<Credentials>>,
}

pub(crate) struct Link {
    socket: TcpStream,
    channel: Channel,
    received: BytesMut,
    credentials: Option<Arc<Credentials>>,
    host: String,
    /// When to reauthenticate, if the session expires.
    renewal_at: Option<Instant>,
    client_id: KafkaString,
    next_correlation_id: i32,
}

impl Link {
    /// Connects to `host:port`, and logs in.
    pub(crate) fn open(address: &str, client_id: &str, access: &Access) -> io::Result<Self> {
        let socket = TcpStream::connect(address)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(ANSWER_TIMEOUT))?;
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        let mut link = Self {
            socket,
            channel: Channel::new(access.tls.as_ref(), host).map_err(io::Error::other)?,
            received: BytesMut::new(),
            credentials: access.credentials.clone(),
            host: host.to_owned(),
            renewal_at: None,
            client_id: client_id.to_owned().into(),
            next_correlation_id: 0,
        };
        link.channel.flush(&mut link.socket)?;
        while !link.channel.is_open() {
            link.receive()?;
        }
        link.log_in()?;
        Ok(link)
    }

    fn log_in(&mut self) -> io::Result<()> {
        let Some(credentials) = &self.credentials else { return Ok(()) };
        let mut login = Login::new(Arc::clone(credentials), random_bits());
        let answer = self.exchange(HANDSHAKE_VERSION, &login.handshake())?;
        let mut step = login.begin(&answer).map_err(io::Error::other)?;
        loop {
            match step {
                LoginStep::Next(request) => {
                    step = login.step(self.exchange(AUTHENTICATE_VERSION, &request)?).map_err(io::Error::other)?;
                }
                LoginStep::GetTicket(initiator) => step = login.present(await_ticket(initiator, &self.host)?),
                LoginStep::Done(renewal_ms) => {
                    self.renewal_at = renewal_ms.map(|ms| Instant::now() + Duration::from_millis(ms));
                    return Ok(());
                }
            }
        }
    }

    /// Reads from the socket once.
    fn receive(&mut self) -> io::Result<()> {
        let mut buffer = [0; READ_BYTES];
        let length = self.socket.read(&mut buffer)?;
        if length == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        match self.channel.receive(buffer.get(..length).unwrap_or_default()) {
            Taken::Plain(bytes) => self.received.extend_from_slice(bytes),
            Taken::Decrypted { bytes, failure, .. } => {
                self.received.extend_from_slice(&bytes);
                self.channel.flush(&mut self.socket)?;
                if let Some(why) = failure {
                    return Err(io::Error::other(why));
                }
            }
        }
        Ok(())
    }

    /// Reads exactly `length` bytes.
    fn take(&mut self, length: usize) -> io::Result<BytesMut> {
        while self.received.len() < length {
            self.receive()?;
        }
        Ok(self.received.split_to(length))
    }

    /// Sends a request and waits for its answer.
    pub(crate) fn call<R: Request>(&mut self, version: i16, request: &R) -> io::Result<R::Response> {
        if self.renewal_at.is_some_and(|at| at <= Instant::now()) {
            self.log_in()?;
        }
        self.exchange(version, request)
    }

    fn exchange<R: Request>(&mut self, version: i16, request: &R) -> io::Result<R::Response> {
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id = correlation_id.wrapping_add(1) & i32::MAX;
        let mut writer = Writer::frame();
        let header = RequestHeader {
            request_api_key: R::API as i16,
            request_api_version: version,
            correlation_id,
            client_id: Some(self.client_id.clone()),
        };
        header.encode(&mut writer, R::API.request_header_version(version)).map_err(invalid)?;
        request.encode(&mut writer, version).map_err(invalid)?;
        writer.into_frame().map_err(invalid)?.into_iter().for_each(|piece| self.channel.send(piece));
        self.channel.flush(&mut self.socket)?;

        let length = usize::try_from(self.take(4)?.get_i32()).ok().filter(|length| *length <= ANSWER_BYTES_MAX);
        let answer = self.take(length.ok_or_else(|| invalid("the size of an answer is impossible"))?)?;
        let mut reader = Reader::new(answer.freeze());
        let header = ResponseHeader::decode(&mut reader, R::API.response_header_version(version)).map_err(invalid)?;
        if header.correlation_id != correlation_id {
            return Err(invalid("the answer to another request"));
        }
        R::Response::decode(&mut reader, version).map_err(invalid)
    }
}

fn invalid(error: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error.to_string())
}
