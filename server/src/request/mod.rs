//! Requests and responses as connections, handlers and services pass them around.
//!
//! Decoding is bounded in memory, because it happens before rights are checked. It also drops repeated names.
//!
//! A handler whose response grows with the node's state builds its parts through [`Request::collect`] or charges them
//! to [`Request::account`]. Builds with debug assertions check that.

pub(crate) mod handover;
pub(crate) mod marker_requests;
pub(crate) mod memory_budget;
pub(crate) mod meter;
mod outcome;
pub(crate) mod pacer;
pub(crate) mod peer;
pub(crate) mod response;
pub(crate) mod waiting_writes;
pub(crate) mod wide;
pub(crate) mod witness;

use std::cell::{Cell, OnceCell, RefCell};
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::limits::{EXACT_RECEIVE_BYTES_MIN, SERVED_PART_BYTES};
use corelane_core::protocol::Request as RequestMessage;
use corelane_core::protocol::messages::{RequestHeader, ResponseHeader};
use corelane_core::protocol::wire::{DecodeError, DecodeErrorKind, KafkaString, Reader, Writer};
use corelane_core::protocol::{ApiError, ApiKey, Message, Weigh};

use self::marker_requests::Unposted;
use self::memory_budget::ResponseBudget;
use self::memory_budget::requests::RequestMemory;
use self::memory_budget::responses::{Account, ExcessPermit};
use self::meter::Meter;
use self::outcome::Refuse;
pub(crate) use self::outcome::{Postponed, ServeError, response_or_close};
use self::peer::{Origin, Peer};
use self::response::{Piece, Response};
use self::witness::Witness;

/// The APIs whose responses grow with the state, and are charged only when they are complete. Each has another bound.
const CHARGED_WHEN_COMPLETE: [ApiKey; 12] = [
    // One group.
    ApiKey::JoinGroup,
    ApiKey::SyncGroup,
    ApiKey::ConsumerGroupHeartbeat,
    ApiKey::ShareGroupHeartbeat,
    ApiKey::StreamsGroupHeartbeat,
    // One decision of the controller.
    ApiKey::DeleteAcls,
    ApiKey::ElectLeaders,
    ApiKey::ListPartitionReassignments,
    ApiKey::Envelope,
    // One read of the metadata log.
    ApiKey::Fetch,
    ApiKey::FetchSnapshot,
    // The stored subscriptions.
    ApiKey::GetTelemetrySubscriptions,
];

/// How often a response may repeat a name of its request, in its own field and in error messages.
const ECHOES_MAX: usize = 4;

/// A request with its header decoded.
pub(crate) struct Request {
    pub(crate) key: ApiKey,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    pub(crate) client_id: Option<KafkaString>,
    pub(crate) origin: Origin,
    /// The client. A long poll ends when it closes the connection.
    pub(crate) peer: Rc<Peer>,
    /// Measures the cost of the request, if there are quotas.
    pub(crate) meter: Option<Rc<Meter>>,
    /// A broker has sent it in an Envelope. `peer` is then the client of that broker.
    pub(crate) is_forwarded: bool,
    pub(crate) witness: Witness,
    /// The place of a WriteTxnMarkers, which it keeps if it is decoded again with more memory.
    pub(crate) unposted: Cell<Option<Unposted>>,
    /// Empty after [`Request::release_frame`].
    body: RefCell<Reader>,
    frame_bytes: usize,
    budget: ResponseBudget,
    account: OnceCell<Arc<Account>>,
    excess_permit: Option<Rc<ExcessPermit>>,
    /// Known once the body is decoded.
    refuse: Cell<Option<Refuse>>,
    /// See [`Request::rejected`].
    rejection: Option<Box<ApiError>>,
}

impl Request {
    /// Decodes the header of a frame.
    ///
    /// # Errors
    /// The reason why the connection must be closed: a request in an unknown format cannot get a response.
    pub(crate) fn parse(
        frame: Bytes,
        peer: &Rc<Peer>,
        budget: &ResponseBudget,
        free_bytes: usize,
        served_versions: impl Fn(ApiKey) -> Option<RangeInclusive<i16>>,
    ) -> Result<Self, HeaderError> {
        let origin = peer.origin;
        let mut peek = Reader::new(frame.clone());
        let number = peek.field("request_api_key").i16()?;
        let version = peek.field("request_api_version").i16()?;
        let correlation_id = peek.field("correlation_id").i32()?;
        let key = ApiKey::from_i16(number).ok_or(HeaderError::UnknownApi(number))?;
        let served = served_versions(key).ok_or(HeaderError::UnsupportedApi(key))?;
        let (client_id, body) = if served.contains(&version) {
            let mut body = Reader::new(frame);
            let header = RequestHeader::decode(&mut body, key.request_header_version(version))?;
            // A range would keep a large frame in memory.
            let is_large = body.whole().len() >= EXACT_RECEIVE_BYTES_MIN;
            (header.client_id.map(|id| if is_large { KafkaString::copied(&id) } else { id }), body)
        } else if key == ApiKey::ApiVersions {
            // Only this API responds to versions that are not served. It does not read their body.
            (None, Reader::new(Bytes::new()))
        } else {
            return Err(HeaderError::UnsupportedVersion { key, version, served });
        };
        Ok(Self {
            key,
            version,
            correlation_id,
            client_id,
            origin,
            peer: Rc::clone(peer),
            meter: None,
            is_forwarded: false,
            witness: Witness::default(),
            frame_bytes: body.whole().len(),
            body: body.with_memory(free_bytes, SERVED_PART_BYTES).into(),
            budget: budget.clone(),
            account: OnceCell::new(),
            excess_permit: None,
            refuse: Cell::new(None),
            unposted: Cell::new(None),
            rejection: None,
        })
    }

    /// A request without a body that the broker makes for the same client. It does not keep this frame alive.
    pub(crate) fn implied(&self, key: ApiKey, version: i16) -> Self {
        Self {
            key,
            version,
            client_id: self.client_id.as_deref().map(KafkaString::copied),
            peer: Rc::clone(&self.peer),
            meter: self.meter.clone(),
            witness: Witness::default(),
            body: Reader::new(Bytes::new()).into(),
            frame_bytes: 0,
            budget: self.budget.clone(),
            account: OnceCell::new(),
            excess_permit: None,
            refuse: Cell::new(None),
            unposted: Cell::new(None),
            rejection: None,
            ..*self
        }
    }

    /// Bytes of the whole request.
    pub(crate) fn bytes(&self) -> usize {
        self.frame_bytes
    }

    /// The request as it was received.
    pub(crate) fn received(&self) -> Bytes {
        self.body.borrow().whole().clone()
    }

    /// A reader at the front of the body.
    pub(crate) fn body(&self) -> Reader {
        self.body.borrow().clone()
    }

    /// Lets a request that waits for the members of a group give all its memory back with its frame. Its coordinator
    /// copies what it keeps, within a bound of its own.
    pub(crate) fn release_early(&self, memory: &[RequestMemory]) {
        if memory.is_empty() || !matches!(self.key, ApiKey::JoinGroup | ApiKey::SyncGroup) {
            return;
        }
        self.body.replace_with(|body| {
            let frame = memory.iter().fold(body.whole().clone(), |frame, memory| memory.release_all_with(frame));
            let mut reader = Reader::new(frame).with_memory(body.memory_left(), SERVED_PART_BYTES);
            reader.skip(body.position()).expect("the frame is the same");
            reader
        });
    }

    /// Drops this reference to the frame. The request cannot be decoded or served again afterwards.
    pub(crate) fn release_frame(&self) {
        self.body.replace_with(|body| Reader::new(Bytes::new()).with_memory(body.memory_left(), SERVED_PART_BYTES));
    }

    /// Decodes the body. Comes before everything else that a handler does, because it may end in
    /// [`ServeError::Memory`], and the request is then served again.
    pub(crate) fn decode<M: RequestMessage>(&self) -> Result<M, ServeError> {
        if let Some(error) = &self.rejection {
            return Err(ServeError::Rejected(error.clone(), Self::refuse::<M>));
        }
        let body = Self::read(&self.body.borrow(), self.version)?;
        self.refuse.set(Some(Self::refuse::<M>));
        Ok(body)
    }

    fn read<M: RequestMessage>(reader: &Reader, version: i16) -> Result<M, ServeError> {
        let mut body = M::decode(&mut reader.clone(), version).map_err(|error| match error.kind {
            DecodeErrorKind::OutOfMemory { .. } => match M::decoded_bytes(reader, version) {
                Ok(bytes) => Self::lacks_memory::<M>(bytes),
                Err(error) => ServeError::Decode(error),
            },
            _ => ServeError::Decode(error),
        })?;
        body.drop_repeats(version);
        Ok(body)
    }

    /// The account for the parts of the response. Only a request that may be served twice uses it.
    pub(crate) fn account(&self) -> &Arc<Account> {
        self.account.get_or_init(|| Arc::new(Account::new(self.budget.pool(), self.excess_permit.is_some())))
    }

    /// Charges the rest of the response ahead: before the request changes anything, or waits for long.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<(), ServeError> {
        self.charge(bytes)?;
        if let Some(permit) = &self.excess_permit {
            permit.end();
        }
        Ok(())
    }

    /// Charges a part that has just been built.
    pub(crate) fn charge(&self, bytes: usize) -> Result<(), ServeError> {
        self.account().charge(bytes);
        self.account().stop().map_or(Ok(()), |stop| Err(ServeError::Stopped(stop)))
    }

    /// Builds and charges one part after the other. It ends early if the account stops, and `respond` then fails.
    pub(crate) fn collect<T: Weigh>(&self, mut parts: impl Iterator<Item = T>) -> Vec<T> {
        let (account, mut collected) = (self.account(), Vec::new());
        while account.is_open()
            && let Some(part) = parts.next()
        {
            account.charge(part.weight_bytes());
            collected.push(part);
        }
        collected
    }

    /// The error that postpones a request until it has `bytes` of memory.
    pub(crate) fn lacks_memory<M: RequestMessage>(bytes: usize) -> ServeError {
        ServeError::Memory { bytes, refuse: Self::refuse::<M> }
    }

    /// Marks the request as the content of an Envelope. It may use the memory that the Envelope was granted.
    pub(crate) fn forwarded_in(self, envelope: &Self) -> Self {
        Self {
            is_forwarded: true,
            excess_permit: envelope.excess_permit.clone(),
            ..self.with_memory(envelope.body.borrow().memory_left())
        }
    }

    /// The response that refuses the whole request. It names the request's parts if there is memory to decode them.
    fn refuse<M: RequestMessage>(
        body: &Reader,
        version: i16,
        mut header: Writer,
        error: &ApiError,
    ) -> Option<Vec<Bytes>> {
        let mut body = M::decode(&mut body.clone(), version).unwrap_or_default();
        body.drop_repeats(version);
        body.refusal(error).encode(&mut header, version).ok()?;
        header.into_frame().ok()
    }

    /// Lets the decoded request use up to `bytes` of memory.
    fn with_memory(self, bytes: usize) -> Self {
        Self { body: self.body.into_inner().with_memory(bytes, SERVED_PART_BYTES).into(), ..self }
    }

    /// Encodes the response.
    pub(crate) fn respond<F, M: Message>(&self, message: &M) -> Result<Response<F>, ServeError> {
        self.respond_in(self.version, message)
    }

    /// Encodes the response in a version that may differ from the request's.
    pub(crate) fn respond_in<F, M: Message>(&self, version: i16, message: &M) -> Result<Response<F>, ServeError> {
        self.frame(self.encode(version, message)?)
    }

    /// Ends a response that was begun with [`encode_header`](Self::encode_header).
    pub(crate) fn frame<F>(&self, writer: Writer) -> Result<Response<F>, ServeError> {
        corelane_core::test_assert!(
            CHARGED_WHEN_COMPLETE.contains(&self.key)
                || writer.len() <= self.prepaid_bytes() + self.account.get().map_or(0, |account| account.bytes()),
            "the handler of {} has built {} bytes without charging them",
            self.key.name(),
            writer.len(),
        );
        let slices = writer.into_frame().map_err(ServeError::Encode)?;
        Ok(Response::Frame(slices.into_iter().map(Piece::Bytes).collect(), None))
    }

    /// The size of response that the request's own size accounts for.
    fn prepaid_bytes(&self) -> usize {
        self.body.borrow().memory_left().saturating_add(ECHOES_MAX * self.bytes())
    }

    /// Encodes header and body of the response. The result still has to become a frame.
    pub(crate) fn encode<M: Message>(&self, version: i16, message: &M) -> Result<Writer, ServeError> {
        let mut writer = self.encode_header(version)?;
        message.encode(&mut writer, version).map_err(ServeError::Encode)?;
        Ok(writer)
    }

    pub(crate) fn encode_header(&self, version: i16) -> Result<Writer, ServeError> {
        if let Some(stop) = self.account.get().and_then(|account| account.stop()) {
            return Err(ServeError::Stopped(stop));
        }
        let mut writer = Writer::frame();
        // Fetches have reserved their memory.
        if !matches!(self.key, ApiKey::Fetch | ApiKey::ShareFetch) {
            writer.limit(self.prepaid_bytes().saturating_add(self.budget.response_bytes_max()));
        }
        let header = ResponseHeader { correlation_id: self.correlation_id };
        header.encode(&mut writer, self.key.response_header_version(version)).map_err(ServeError::Encode)?;
        Ok(writer)
    }
}

/// A request header that the broker does not accept.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HeaderError {
    #[error("malformed request header: {0}")]
    Malformed(#[from] DecodeError),
    #[error("unknown api key {0}")]
    UnknownApi(i16),
    #[error("{} ({}) is not served", .0.name(), *.0 as i16)]
    UnsupportedApi(ApiKey),
    #[error("{} version {version} is not served, only {served:?}", .key.name())]
    UnsupportedVersion { key: ApiKey, version: i16, served: RangeInclusive<i16> },
}
