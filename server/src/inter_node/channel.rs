//! A connection to another node of the cluster, with one request in flight.
//!
//! The TLS handshake and the SASL login, if required, happen when the connection is opened.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;

use bytes::{Bytes, BytesMut};
use corelane_core::base::Monotonic;
use corelane_core::compact::CompactCollect;
use corelane_core::limits::{
    CLIENT_FRAME_BYTES_MAX, CONNECT_ATTEMPT_DELAY_MS, LIGHT_BYTES_MAX, RECORDS_FRAME_BYTES_MAX,
};
use corelane_core::protocol::messages::{ApiVersionsRequest, RequestHeader, ResponseHeader};
use corelane_core::protocol::wire::{DecodeError, EncodeError, Frame, Reader, Writer, next_frame};
use corelane_core::protocol::{KafkaString, Message, Request};
use corelane_core::security::client::{HANDSHAKE_VERSION, Login, LoginStep};

use super::access::{NodeAccess, Secured};
use crate::sys::{Class, Sys};
use crate::task_sync::{Either, Progress, first_of};

/// The version of SaslAuthenticate that each node of a KRaft cluster has.
const AUTHENTICATE_VERSION: i16 = 2;

/// Likewise for ApiVersions.
const API_VERSIONS_VERSION: i16 = 3;

/// Size of a response whose buffer is used again.
const KEPT_RECEIVE_BYTES_MAX: usize = 32 * 1024 * 1024;

fn api_versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: KafkaString::from_static("corelane"),
        client_software_version: KafkaString::from_static(env!("CARGO_PKG_VERSION")),
    }
}

pub(crate) fn malformed(error: DecodeError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// A connection to another node.
pub(crate) struct Channel<S: Sys> {
    sys: S,
    connection: S::Connection,
    tls: Option<Box<Secured>>,
    access: NodeAccess,
    /// The count of [`NodeAccess::rotations`] before the handshake.
    rotations: u64,
    /// The other node's host, which its Kerberos principal names.
    host: Box<str>,
    port: u16,
    /// When the next login is due, if the session has an end.
    renewal_at: Option<Monotonic>,
    client_id: KafkaString,
    next_correlation_id: i32,
    received: BytesMut,
    /// The other node's API versions, by API key. Empty before [`negotiate`](Self::negotiate).
    versions: BTreeMap<i16, RangeInclusive<i16>>,
    /// See [`for_records`](Self::for_records).
    progress: Option<Rc<Progress>>,
}

/// Runs a future with a timeout.
///
/// # Errors
/// The future's error, or [`io::ErrorKind::TimedOut`].
pub(crate) async fn within<S: Sys, T>(
    sys: &S,
    timeout_ms: u64,
    future: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    match first_of(future, sys.sleep_until(sys.now().plus_ms(timeout_ms))).await {
        Either::First(result) => result,
        Either::Second(()) => Err(io::ErrorKind::TimedOut.into()),
    }
}

/// Connects to the first address that answers. An address that drops packets would use up the caller's time, so the
/// next one is tried beside it after a moment.
async fn connect_to_any<S: Sys>(sys: &S, addresses: Vec<SocketAddr>) -> io::Result<S::Connection> {
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    let mut untried = addresses.into_iter();
    let mut attempts = Vec::new();
    loop {
        attempts.extend(untried.next().map(|address| Box::pin(sys.connect(address))));
        if attempts.is_empty() {
            return Err(failure);
        }
        let first_to_end = std::future::poll_fn(|context| {
            let ended =
                attempts.iter_mut().enumerate().find_map(|(index, attempt)| match attempt.as_mut().poll(context) {
                    Poll::Ready(result) => Some((index, result)),
                    Poll::Pending => None,
                });
            ended.map_or(Poll::Pending, Poll::Ready)
        });
        let ended = match untried.len() {
            0 => Either::First(first_to_end.await),
            _ => first_of(first_to_end, sys.sleep_until(sys.now().plus_ms(CONNECT_ATTEMPT_DELAY_MS))).await,
        };
        match ended {
            Either::First((_, Ok(connection))) => return Ok(connection),
            Either::First((index, Err(error))) => {
                drop(attempts.remove(index));
                failure = error;
            }
            Either::Second(()) => {}
        }
    }
}

impl<S: Sys> Channel<S> {
    /// Connects to the first address of a host that answers, and authenticates.
    ///
    /// # Errors
    /// No address answers, or authentication fails. The error names the cause and the remedy.
    pub(crate) async fn open(
        sys: &S,
        host: &str,
        port: u16,
        client_id: KafkaString,
        access: &NodeAccess,
    ) -> io::Result<Self> {
        let connection = connect_to_any(sys, sys.resolve(host.to_owned(), port).await?).await?;
        let mut channel = Self {
            sys: sys.clone(),
            rotations: access.rotations(),
            tls: access.begin_tls(sys, &connection, host).await?,
            connection,
            access: access.clone(),
            host: host.into(),
            port,
            renewal_at: None,
            client_id,
            next_correlation_id: 0,
            received: BytesMut::new(),
            versions: BTreeMap::new(),
            progress: None,
        };
        channel.log_in().await?;
        Ok(channel)
    }

    /// Takes responses of any size from now on, and reports each part of them to `progress`.
    pub(crate) fn for_records(self, progress: Rc<Progress>) -> Self {
        Self { progress: Some(progress), ..self }
    }

    /// Names the sender of the following requests.
    pub(crate) fn set_client_id(&mut self, client_id: KafkaString) {
        self.client_id = client_id;
    }

    fn has_old_keys(&self) -> bool {
        self.rotations != self.access.rotations()
    }

    /// Connects again after a key rotation, before the other node closes this connection. Logs in again if that is due.
    async fn renew(&mut self) -> io::Result<()> {
        if self.has_old_keys() {
            return Box::pin(self.reopen()).await;
        }
        if self.renewal_at.is_some_and(|at| at <= self.sys.now()) {
            self.log_in().await?;
        }
        Ok(())
    }

    async fn reopen(&mut self) -> io::Result<()> {
        let mut new = Self::open(&self.sys, &self.host, self.port, self.client_id.clone(), &self.access).await?;
        // The node may have restarted with another program.
        if !self.versions.is_empty() {
            new.negotiate().await?;
        }
        *self = Self { progress: self.progress.take(), ..new };
        Ok(())
    }

    /// Logs in by SASL, if there are credentials.
    async fn log_in(&mut self) -> io::Result<()> {
        let Some(credentials) = &self.access.credentials else { return Ok(()) };
        let refused = |why| io::Error::new(io::ErrorKind::PermissionDenied, why);
        let nonce = u128::from(self.sys.random()) << 64 | u128::from(self.sys.random());
        let mut login = Login::new(Arc::clone(credentials), nonce);
        let mut body = self.exchange(HANDSHAKE_VERSION, &login.handshake()).await?;
        let answer = Message::decode(&mut body, HANDSHAKE_VERSION).map_err(malformed)?;
        let mut step = login.begin(&answer).map_err(refused)?;
        loop {
            let request = match step {
                LoginStep::Next(request) => request,
                LoginStep::GetTicket(initiator) => {
                    let ticket = self.sys.get_ticket(initiator, self.host.to_string()).await;
                    step = login.present(ticket.map_err(|why| io::Error::new(io::ErrorKind::PermissionDenied, why))?);
                    continue;
                }
                LoginStep::Done(renewal_ms) => {
                    self.renewal_at = renewal_ms.map(|ms| self.sys.now().plus_ms(ms));
                    return Ok(());
                }
            };
            let mut body = self.exchange(AUTHENTICATE_VERSION, &request).await?;
            let answer = Message::decode(&mut body, AUTHENTICATE_VERSION).map_err(malformed)?;
            // Hashing a password would block the shard for too long.
            let stepped = self.sys.spawn_blocking(move || {
                let step = login.step(answer);
                (login, step)
            });
            let (continued, next) = stepped.await;
            login = continued;
            step = next.map_err(refused)?;
        }
    }

    /// Fetches the other node's API versions.
    pub(crate) async fn negotiate(&mut self) -> io::Result<()> {
        let response = self.call_with_version(API_VERSIONS_VERSION, &api_versions_request()).await?;
        if !response.error_code.is_none() {
            return Err(io::Error::other(format!("ApiVersions: {}", response.error_code)));
        }
        self.versions =
            response.api_keys.iter().map(|api| (api.api_key, api.min_version..=api.max_version)).collect_map();
        Ok(())
    }

    /// When the next login is due, if the session has an end.
    pub(crate) fn renewal_at(&self) -> Option<Monotonic> {
        self.renewal_at
    }

    /// Sends a request after a pause, and waits for its answer. Fails at once if the node closes the connection during
    /// the pause.
    pub(crate) async fn ping_after(&mut self, pause: impl Future<Output = ()>) -> io::Result<()> {
        self.renew().await?;
        let correlation_id = self.take_correlation_id();
        let mut received = std::mem::take(&mut self.received);
        // A receive cannot be cancelled, so the one that would notice the close also takes the answer.
        let mut answer = pin!(self.receive(correlation_id, &mut received));
        if let Either::First(unrequested) = first_of(answer.as_mut(), pause).await {
            return unrequested.and(Err(io::Error::new(io::ErrorKind::InvalidData, "an answer without a request")));
        }
        self.send(correlation_id, API_VERSIONS_VERSION, &api_versions_request()).await?;
        answer.await.map(drop)
    }

    /// Sends requests that get no response, until the next login or key is due. `next` is called again once its
    /// last request is in the socket.
    ///
    /// # Errors
    /// The node has closed the connection or has answered, or a request has found no room within `timeout_ms`.
    pub(crate) async fn send_unanswered<R: Request>(
        mut self,
        version: i16,
        timeout_ms: u64,
        mut next: impl AsyncFnMut() -> R,
    ) -> io::Result<()> {
        let correlation_id = self.take_correlation_id();
        let sending = async {
            loop {
                let request = next().await;
                if self.has_old_keys() || self.renewal_at.is_some_and(|at| at <= self.sys.now()) {
                    return Ok(());
                }
                within(&self.sys, timeout_ms, self.send(correlation_id, version, &request)).await?;
            }
        };
        match first_of(self.receive(correlation_id, &mut BytesMut::new()), sending).await {
            Either::First(answer) => answer.and(Err(io::Error::new(io::ErrorKind::InvalidData, "the node refuses"))),
            Either::Second(sent) => sent,
        }
    }

    /// The other node's API versions, by API key.
    pub(crate) fn versions(&self) -> &BTreeMap<i16, RangeInclusive<i16>> {
        &self.versions
    }

    /// Sends a request in the highest version that both sides know, and waits for its answer.
    pub(crate) async fn call<R: Request>(&mut self, request: &R) -> io::Result<R::Response> {
        let ours = *R::API.versions().end();
        let version = self.versions.get(&(R::API as i16)).map(|theirs| ours.min(*theirs.end()));
        let version = version.filter(|version| R::API.versions().contains(version)).ok_or_else(|| {
            io::Error::new(io::ErrorKind::Unsupported, format!("the node does not serve {}", R::API.name()))
        })?;
        self.call_with_version(version, request).await
    }

    /// Sends a request in that version, and waits for its answer.
    pub(crate) async fn call_with_version<R: Request>(&mut self, version: i16, request: &R) -> io::Result<R::Response> {
        R::Response::decode(&mut self.call_without_decoding(version, request).await?, version).map_err(malformed)
    }

    /// The same, but returns the body of the answer.
    pub(crate) async fn call_without_decoding<R: Request>(&mut self, version: i16, request: &R) -> io::Result<Reader> {
        self.renew().await?;
        self.exchange(version, request).await
    }

    fn take_correlation_id(&mut self) -> i32 {
        let next = self.next_correlation_id.wrapping_add(1) & i32::MAX;
        std::mem::replace(&mut self.next_correlation_id, next)
    }

    async fn send<R: Request>(&self, correlation_id: i32, version: i16, request: &R) -> io::Result<()> {
        let slices = self.encode(correlation_id, version, request).map_err(io::Error::other)?;
        match &self.tls {
            None => self.sys.send(&self.connection, slices).await,
            Some(tls) => Box::pin(tls.send(&self.sys, &self.connection, slices)).await,
        }
    }

    async fn exchange<R: Request>(&mut self, version: i16, request: &R) -> io::Result<Reader> {
        let correlation_id = self.take_correlation_id();
        self.send(correlation_id, version, request).await?;
        let mut received = std::mem::take(&mut self.received);
        let frame = self.receive(correlation_id, &mut received).await?;
        // The rest of the buffer would keep the memory of a huge response.
        self.received = if frame.len() > KEPT_RECEIVE_BYTES_MAX { BytesMut::from(&*received) } else { received };
        let mut reader = Reader::new(frame);
        let header = ResponseHeader::decode(&mut reader, R::API.response_header_version(version)).map_err(malformed)?;
        if header.correlation_id != correlation_id {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the answer belongs to another request"));
        }
        Ok(reader)
    }

    fn encode<R: Request>(&self, correlation_id: i32, version: i16, request: &R) -> Result<Vec<Bytes>, EncodeError> {
        let header = RequestHeader {
            request_api_key: R::API as i16,
            request_api_version: version,
            correlation_id,
            client_id: Some(self.client_id.clone()),
        };
        let mut writer = Writer::frame();
        header.encode(&mut writer, R::API.request_header_version(version))?;
        request.encode(&mut writer, version)?;
        writer.into_frame()
    }

    /// Receives one frame. A large one comes straight into its buffer.
    async fn receive(&self, correlation_id: i32, received: &mut BytesMut) -> io::Result<Bytes> {
        loop {
            // The bytes of another protocol read as a huge size. Only the correlation id shows that a size is real.
            let is_expected = received.get(4..8).map(|id| id == correlation_id.to_be_bytes());
            let progress = self.progress.as_ref().filter(|_| is_expected != Some(false));
            if let (Some(progress), Some(true)) = (progress, is_expected) {
                progress.step(self.sys.now());
            }
            let bytes_max = if progress.is_some() { RECORDS_FRAME_BYTES_MAX } else { CLIENT_FRAME_BYTES_MAX };
            let missing = match next_frame(received, bytes_max) {
                Ok(Frame::Complete(frame)) => return Ok(frame),
                Ok(Frame::Incomplete { missing_bytes }) if is_expected.is_none() => missing_bytes.min(size_of::<i32>()),
                Ok(Frame::Incomplete { missing_bytes }) => missing_bytes,
                Err(error) => return Err(io::Error::new(io::ErrorKind::InvalidData, error)),
            };
            received.reserve(missing);
            let buffer = std::mem::take(received);
            let receiving = async {
                match &self.tls {
                    None => self.sys.receive(&self.connection, buffer, missing).await,
                    Some(tls) => Box::pin(tls.receive(&self.sys, &self.connection, buffer, missing)).await,
                }
            };
            let is_heavy = progress.is_some() && missing > LIGHT_BYTES_MAX;
            let (count, buffer) = if is_heavy && self.sys.scheduler().class() == Class::Light {
                Box::pin(self.sys.run_as(Class::Heavy, receiving)).await
            } else {
                receiving.await
            };
            *received = buffer;
            if count? == 0 {
                // A TLS or SASL listener closes the connection if the first bytes are of another protocol.
                let hint = if self.next_correlation_id <= 1 { "; compare the protocol of its listener" } else { "" };
                let why = format!("the node closed the connection{hint}");
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, why));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;
    use crate::sys::linux::ShardOptions;
    use crate::sys::runtime::RuntimeSys;
    use crate::sys::tokio::run_shards;

    fn listen() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        (listener, address)
    }

    #[test]
    fn addresses_that_drop_packets_or_refuse_do_not_hide_the_one_that_answers() {
        let ran = run_shards(&[0], ShardOptions::default(), |sys: RuntimeSys<()>| async move {
            let (server, answering) = listen();
            // The kernel drops the packets for a listener whose backlog is full.
            let socket = tokio::net::TcpSocket::new_v4().unwrap();
            socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
            let full = socket.listen(0).unwrap();
            let silent = full.local_addr().unwrap();
            let _queued = TcpStream::connect(silent).unwrap();
            let (_, refusing) = listen();
            let connected = within(&sys, 60_000, connect_to_any(&sys, vec![silent, refusing, silent, answering])).await;
            let _connection = connected.unwrap();
            server.set_nonblocking(true).unwrap();
            within(&sys, 60_000, async {
                while server.accept().is_err() {
                    sys.sleep_until(sys.now().plus_ms(1)).await;
                }
                Ok(())
            })
            .await
            .unwrap();
            let refused = connect_to_any(&sys, vec![refusing, refusing]).await;
            assert_eq!(refused.err().map(|error| error.kind()), Some(io::ErrorKind::ConnectionRefused));
        });
        ran.unwrap();
    }
}
