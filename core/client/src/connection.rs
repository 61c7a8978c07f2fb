//! One connection to a broker. It encodes requests into bytes, and splits received bytes into responses.
//!
//! The connection first negotiates versions (ApiVersions) and then logs in, if it has credentials. Requests wait until
//! both are done. A broker that does not know our version of ApiVersions lists its own in a version 0 response, and the
//! request is repeated with one of those. A session that expires is renewed before its end, when there is a request to
//! send.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::error::check;
use super::request::{RequestId, Target};
use corelane_core::base::Monotonic;
use corelane_core::compact::CompactCollect;
use corelane_core::limits::{CLIENT_FRAME_BYTES_MAX, RECORDS_FRAME_BYTES_MAX};
use corelane_core::protocol::messages::api_versions_response::FinalizedFeatureKey;
use corelane_core::protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, RequestHeader, ResponseHeader, SaslAuthenticateRequest,
    SaslHandshakeRequest,
};
use corelane_core::protocol::wire::{
    DecodeError, EncodeError, Frame, FrameError, KafkaString, Reader, Writer, next_frame,
};
use corelane_core::protocol::{ApiKey, ErrorCode, Message, Request};
use corelane_core::security::client::{Credentials, HANDSHAKE_VERSION, Login, LoginStep, Nonces};
use corelane_core::security::kerberos::{Initiator, KerberosError, Ticket};

/// A type-erased request that can be encoded once the version is known.
pub(crate) trait AnyRequest {
    fn api(&self) -> ApiKey;
    fn write(&self, writer: &mut Writer, version: i16) -> Result<(), EncodeError>;
}

impl<R: Request> AnyRequest for R {
    fn api(&self) -> ApiKey {
        R::API
    }
    fn write(&self, writer: &mut Writer, version: i16) -> Result<(), EncodeError> {
        self.encode(writer, version)
    }
}

/// A request on its way to a connection.
pub(crate) struct Outgoing {
    pub(crate) id: RequestId,
    pub(crate) target: Target,
    pub(crate) request: Box<dyn AnyRequest + Send>,
    /// Caps the version, even if the broker supports a higher one.
    pub(crate) version_max: i16,
    /// Whether the broker responds. It does not respond to a produce with acks=0.
    pub(crate) is_answered: bool,
    /// The request times out then.
    pub(crate) deadline: Monotonic,
}

impl fmt::Debug for Outgoing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outgoing").field("id", &self.id).field("api", &self.request.api()).finish_non_exhaustive()
    }
}

/// The body of a response, not yet decoded.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The API version of the request and the response.
    pub version: i16,
    body: Bytes,
}

impl Answer {
    /// The placeholder for a request that gets no response.
    pub(crate) fn none() -> Self {
        Self { version: 0, body: Bytes::new() }
    }

    /// Decodes the response to a request of type `R`.
    ///
    /// # Errors
    /// The body is malformed or has trailing bytes.
    pub fn decode<R: Request>(&self) -> Result<R::Response, DecodeError> {
        let mut reader = Reader::new(self.body.clone());
        let response = R::Response::decode(&mut reader, self.version)?;
        reader.finish()?;
        Ok(response)
    }
}

/// Why a connection cannot be used any longer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConnectionError {
    /// The bytes are not frames.
    #[error("the peer does not speak Kafka's protocol ({0})")]
    Frame(#[source] FrameError),
    #[error("an answer is malformed ({0})")]
    Decode(#[source] DecodeError),
    /// A response does not match the oldest request in flight.
    #[error("an answer came that was not asked for ({correlation_id})")]
    Unexpected { correlation_id: i32 },
    /// ApiVersions returned an error.
    #[error("the broker does not say which versions it serves: {0}")]
    Versions(ErrorCode),
    /// Connecting failed, with this message from the system.
    #[error("{0}")]
    Unreachable(String),
    /// The connection was lost, with this message from the system.
    #[error("{0}")]
    Closed(String),
    /// TLS or the login failed, and a retry would fail too. The text gives the cause and the remedy.
    #[error("{0}")]
    Refused(String),
    /// The client has no Kerberos ticket yet. The text gives the cause.
    #[error("{0}")]
    NoTicket(String),
    #[error("no answer in time")]
    TimedOut,
}

/// The outcome of a request on this connection.
#[derive(Debug)]
pub(crate) enum ConnectionEvent {
    Answered(RequestId, Answer),
    /// A request that gets no response was handed to the transport.
    Sent(RequestId),
    /// The broker does not serve any version of the request that we know.
    Unsupported(RequestId, ApiKey),
    /// The request cannot be written in the version that the broker serves.
    Unwritable(RequestId, EncodeError),
}

#[derive(Clone, Copy, Debug)]
struct InFlight {
    /// `None` for the connection's own requests: ApiVersions and the login.
    id: Option<RequestId>,
    correlation_id: i32,
    api: ApiKey,
    version: i16,
    deadline: Monotonic,
}

/// The credentials and nonces for a connection's logins.
#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) nonces: Nonces,
}

/// The Kerberos ticket that a login waits for.
#[derive(Debug)]
struct WantedTicket {
    /// `None` once the driver has been asked.
    initiator: Option<Arc<Initiator>>,
    deadline: Monotonic,
}

#[derive(Debug)]
pub(crate) struct Connection {
    client_id: KafkaString,
    software_version: &'static str,
    identity: Option<Identity>,
    login: Option<Login>,
    ticket: Option<WantedTicket>,
    /// When to reauthenticate, if the session expires.
    renewal_at: Option<Monotonic>,

    // Sending.
    next_correlation_id: i32,
    waiting: VecDeque<Outgoing>,
    transmit: VecDeque<Bytes>,

    // Receiving.
    receive: BytesMut,
    in_flight: VecDeque<InFlight>,
    events: VecDeque<ConnectionEvent>,

    /// The versions that the broker serves, by API key. `None` until ApiVersions has completed.
    versions: Option<BTreeMap<i16, RangeInclusive<i16>>>,
    /// Levels of features that the cluster has finalized.
    features: BTreeMap<String, i16>,
}

impl Connection {
    /// Creates a connection and queues its ApiVersions request, which must complete by `deadline`.
    pub(crate) fn new(
        client_id: KafkaString,
        software_version: &'static str,
        identity: Option<Identity>,
        deadline: Monotonic,
    ) -> Self {
        let mut connection = Self {
            client_id,
            software_version,
            identity,
            login: None,
            ticket: None,
            renewal_at: None,
            next_correlation_id: 0,
            waiting: VecDeque::new(),
            transmit: VecDeque::new(),
            receive: BytesMut::new(),
            in_flight: VecDeque::new(),
            events: VecDeque::new(),
            versions: None,
            features: BTreeMap::new(),
        };
        connection.request_versions(*ApiVersionsRequest::VERSIONS.end(), deadline);
        connection
    }

    fn request_versions(&mut self, version: i16, deadline: Monotonic) {
        let request = ApiVersionsRequest {
            client_software_name: KafkaString::from_static("corelane"),
            client_software_version: KafkaString::from_static(self.software_version),
        };
        // Its fields are two short constants, which every version can carry.
        let written = self.write(&request, None, version, true, deadline);
        corelane_core::test_assert!(written.is_ok());
    }

    /// Sends `outgoing`, or keeps it until versions are known and the client has logged in.
    pub(crate) fn send(&mut self, now: Monotonic, outgoing: Outgoing) {
        let deadline = outgoing.deadline;
        self.waiting.push_back(outgoing);
        if self.versions.is_some() && self.login.is_none() && self.renewal_at.is_some_and(|at| at <= now) {
            self.log_in(deadline);
        }
        self.flush_waiting();
    }

    fn flush_waiting(&mut self) {
        if self.versions.is_none() || self.login.is_some() {
            return;
        }
        while let Some(outgoing) = self.waiting.pop_front() {
            let Outgoing { id, request, version_max, is_answered, deadline, .. } = outgoing;
            let Some(version) = self.version_for(&*request, version_max) else {
                self.events.push_back(ConnectionEvent::Unsupported(id, request.api()));
                continue;
            };
            match self.write(&*request, Some(id), version, is_answered, deadline) {
                Ok(()) if is_answered => {}
                Ok(()) => self.events.push_back(ConnectionEvent::Sent(id)),
                Err(error) => self.events.push_back(ConnectionEvent::Unwritable(id, error)),
            }
        }
    }

    /// The highest version that both sides support.
    fn version_for(&self, request: &dyn AnyRequest, version_max: i16) -> Option<i16> {
        let theirs = self.versions.as_ref()?.get(&(request.api() as i16))?;
        let version = request.api().newest_stable_version().min(*theirs.end()).min(version_max);
        (version >= *request.api().versions().start() && version >= *theirs.start()).then_some(version)
    }

    fn write(
        &mut self,
        request: &dyn AnyRequest,
        id: Option<RequestId>,
        version: i16,
        is_answered: bool,
        deadline: Monotonic,
    ) -> Result<(), EncodeError> {
        let correlation_id = self.next_correlation_id;
        let api = request.api();
        let header = RequestHeader {
            request_api_key: api as i16,
            request_api_version: version,
            correlation_id,
            client_id: Some(self.client_id.clone()),
        };
        let mut writer = Writer::frame();
        header.encode(&mut writer, api.request_header_version(version))?;
        request.write(&mut writer, version)?;
        self.transmit.extend(writer.into_frame()?);
        self.next_correlation_id = (correlation_id.wrapping_add(1)) & i32::MAX;
        if is_answered {
            self.in_flight.push_back(InFlight { id, correlation_id, api, version, deadline });
        }
        Ok(())
    }

    /// Starts a login if there are credentials. Requests already in flight get their responses first.
    fn log_in(&mut self, deadline: Monotonic) {
        let Some(identity) = &mut self.identity else { return };
        let login = Login::new(Arc::clone(&identity.credentials), identity.nonces.draw());
        let written = self.write(&login.handshake(), None, HANDSHAKE_VERSION, true, deadline);
        // A mechanism's name fits into every request.
        corelane_core::test_assert!(written.is_ok());
        self.login = Some(login);
    }

    /// Handles a SaslHandshake or SaslAuthenticate response.
    fn handle_login(&mut self, now: Monotonic, sent: InFlight, answer: &Answer) -> Result<(), ConnectionError> {
        let Some(mut login) = self.login.take() else { return Ok(()) };
        let step = if sent.api == ApiKey::SaslHandshake {
            let answer = answer.decode::<SaslHandshakeRequest>().map_err(ConnectionError::Decode)?;
            login.begin(&answer)
        } else {
            login.step(answer.decode::<SaslAuthenticateRequest>().map_err(ConnectionError::Decode)?)
        };
        let step = step.map_err(|error| ConnectionError::Refused(error.to_string()))?;
        self.take_step(now, login, step, sent.deadline)
    }

    pub(crate) fn poll_ticket(&mut self) -> Option<Arc<Initiator>> {
        self.ticket.as_mut()?.initiator.take()
    }

    pub(crate) fn handle_ticket(
        &mut self,
        now: Monotonic,
        ticket: Result<Ticket, KerberosError>,
    ) -> Result<(), ConnectionError> {
        let Some(wanted) = self.ticket.take() else { return Ok(()) };
        let Some(mut login) = self.login.take() else { return Ok(()) };
        let step = login.present(ticket.map_err(|error| match error.is_retriable {
            true => ConnectionError::NoTicket(error.message),
            false => ConnectionError::Refused(error.message),
        })?);
        self.take_step(now, login, step, wanted.deadline)
    }

    fn take_step(
        &mut self,
        now: Monotonic,
        login: Login,
        step: LoginStep,
        deadline: Monotonic,
    ) -> Result<(), ConnectionError> {
        match step {
            LoginStep::GetTicket(initiator) => {
                self.ticket = Some(WantedTicket { initiator: Some(initiator), deadline });
                self.login = Some(login);
            }
            LoginStep::Next(request) => {
                let version = self.version_for(&request, i16::MAX).unwrap_or_default();
                let written = self.write(&request, None, version, true, deadline);
                written.map_err(|error| ConnectionError::Refused(format!("the login cannot be written: {error}")))?;
                self.login = Some(login);
            }
            LoginStep::Done(renewal_ms) => {
                self.renewal_at = renewal_ms.map(|ms| now.plus_ms(ms));
                self.flush_waiting();
            }
        }
        Ok(())
    }

    /// The level of a feature, or 0 if it is not finalized or ApiVersions has not completed.
    pub(crate) fn feature_level(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// Takes the next bytes to write to the socket, in order.
    pub(crate) fn poll_transmit(&mut self) -> Option<Bytes> {
        self.transmit.pop_front()
    }

    pub(crate) fn poll_event(&mut self) -> Option<ConnectionEvent> {
        self.events.pop_front()
    }

    /// The earliest deadline of all requests. The connection times out then.
    pub(crate) fn deadline(&self) -> Option<Monotonic> {
        let waiting = self.waiting.iter().map(|outgoing| outgoing.deadline);
        let ticket = self.ticket.as_ref().map(|ticket| ticket.deadline);
        self.in_flight.iter().map(|request| request.deadline).chain(waiting).chain(ticket).min()
    }

    /// The cause of a close or a timeout, if the login waits for the KDC.
    pub(crate) fn lack_of_ticket(&self) -> Option<ConnectionError> {
        self.ticket
            .as_ref()
            .map(|_| ConnectionError::NoTicket("the KDC has given no Kerberos ticket in time".to_owned()))
    }

    /// The requests in flight, and those that were not sent yet. Both are lost with the connection.
    pub(crate) fn into_unanswered(self) -> (Vec<RequestId>, Vec<Outgoing>) {
        (self.in_flight.into_iter().filter_map(|request| request.id).collect(), self.waiting.into())
    }

    /// Handles bytes that were read from the socket.
    pub(crate) fn handle_bytes(&mut self, now: Monotonic, bytes: &[u8]) -> Result<(), ConnectionError> {
        self.receive.extend_from_slice(bytes);
        loop {
            let bytes_max = match self.in_flight.front().map(|request| request.api) {
                Some(ApiKey::Fetch | ApiKey::ShareFetch) => RECORDS_FRAME_BYTES_MAX,
                _ => CLIENT_FRAME_BYTES_MAX,
            };
            match next_frame(&mut self.receive, bytes_max).map_err(ConnectionError::Frame)? {
                Frame::Complete(frame) => self.handle_frame(now, frame)?,
                // The buffer grows with the bytes received, never by the announced size.
                Frame::Incomplete { .. } => return Ok(()),
            }
        }
    }

    fn handle_frame(&mut self, now: Monotonic, frame: Bytes) -> Result<(), ConnectionError> {
        let correlation_id = frame.first_chunk::<4>().map_or(-1, |bytes| i32::from_be_bytes(*bytes));
        // A request stays queued until its response is accepted, so that an error here fails it with the connection.
        let sent = self.in_flight.front().filter(|request| request.correlation_id == correlation_id);
        let Some(&sent @ InFlight { id, api, version, deadline, .. }) = sent else {
            return Err(ConnectionError::Unexpected { correlation_id });
        };
        if api == ApiKey::ApiVersions && id.is_none() {
            self.handle_versions(&frame, version, deadline)?;
            self.in_flight.pop_front();
            return Ok(());
        }
        let mut reader = Reader::new(frame.clone());
        ResponseHeader::decode(&mut reader, api.response_header_version(version)).map_err(ConnectionError::Decode)?;
        let body = frame.slice(reader.position().min(frame.len())..);
        self.in_flight.pop_front();
        let answer = Answer { version, body };
        match id {
            Some(id) => self.events.push_back(ConnectionEvent::Answered(id, answer)),
            None => self.handle_login(now, sent, &answer)?,
        }
        Ok(())
    }

    /// An ApiVersions response always has header version 0, because the client cannot know the version yet.
    fn handle_versions(&mut self, frame: &Bytes, version: i16, deadline: Monotonic) -> Result<(), ConnectionError> {
        let body = frame.slice(4..);
        let decode = |version: i16| {
            let mut reader = Reader::new(body.clone());
            ApiVersionsResponse::decode(&mut reader, version)
        };
        // The error code has the same position in every version. UNSUPPORTED_VERSION comes in version 0.
        let refused =
            body.first_chunk::<2>().is_some_and(|code| *code == ErrorCode::UNSUPPORTED_VERSION.0.to_be_bytes());
        let response = decode(if refused { 0 } else { version }).map_err(ConnectionError::Decode)?;
        let versions: BTreeMap<i16, RangeInclusive<i16>> =
            response.api_keys.iter().map(|api| (api.api_key, api.min_version..=api.max_version)).collect_map();
        if refused && version > 0 {
            let theirs = versions.get(&(ApiKey::ApiVersions as i16)).map_or(0, |range| *range.end());
            self.request_versions(theirs.clamp(0, version - 1), deadline);
            return Ok(());
        }
        check(response.error_code).map_err(ConnectionError::Versions)?;
        let level = |feature: &FinalizedFeatureKey| (feature.name.to_string(), feature.max_version_level);
        self.features = response.finalized_features.iter().map(level).collect_map();
        self.versions = Some(versions);
        self.log_in(deadline);
        self.flush_waiting();
        Ok(())
    }
}
