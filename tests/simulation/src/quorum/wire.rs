//! Decodes the messages of the nodes, shows them to the checks, and then loses, delays or repeats some.
//!
//! A connection keeps its order. So a late message is overtaken by those on other connections, and a repeated request
//! comes on a connection of its own.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use corelane_core::base::NodeId;
use corelane_core::protocol::messages::{
    BeginQuorumEpochRequest, BeginQuorumEpochResponse, DescribeQuorumResponse, EndQuorumEpochRequest,
    EndQuorumEpochResponse, FetchRequest, FetchResponse, ResponseHeader, VoteRequest, VoteResponse,
};
use corelane_core::protocol::wire::{Frame, Reader, next_frame};
use corelane_core::protocol::{self, ApiKey};

use super::Quorum;
use super::checks::Floor;
use crate::network::{Fate, Sent};
use crate::requests::ReceivedRequest;

const FRAME_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Longer than an election, so that a message may arrive some epochs later.
const LATE_MS_MAX: u64 = 5000;
const REPEATED: [ApiKey; 5] =
    [ApiKey::Vote, ApiKey::BeginQuorumEpoch, ApiKey::EndQuorumEpoch, ApiKey::Fetch, ApiKey::FetchSnapshot];

/// The faults of the messages between nodes.
#[derive(Clone, Copy, Debug, Default)]
pub struct MessageFaults {
    /// Messages out of a thousand that are lost with their connection.
    pub lost_per_mille: u64,
    /// Requests out of a thousand that arrive once more, up to some seconds later.
    pub repeated_per_mille: u64,
    /// Messages out of a thousand that are late by up to some seconds.
    pub late_per_mille: u64,
    /// The longest delay of any other message.
    pub delay_ms_max: u64,
}

/// A request or an answer. A client of the test has no node id.
pub struct Message {
    pub from: Option<NodeId>,
    pub to: Option<NodeId>,
    pub body: Body,
}

/// The contents of a message. An answer comes with its request where the checks need that.
#[derive(Clone, Debug)]
pub enum Body {
    Vote(VoteRequest),
    Voted(VoteRequest, VoteResponse),
    BeginEpoch(BeginQuorumEpochRequest),
    EpochBegun(BeginQuorumEpochResponse),
    EndEpoch(EndQuorumEpochRequest),
    EpochEnded(EndQuorumEpochResponse),
    Fetch(FetchRequest),
    Fetched(FetchRequest, FetchResponse),
    Described(DescribeQuorumResponse),
    Other,
}

type Filter = Box<dyn Fn(&Message) -> bool>;

#[derive(Default)]
pub(super) struct Wire {
    faults: MessageFaults,
    is_lost: Option<Filter>,
    /// The beginnings of frames, by connection and direction.
    partial: BTreeMap<(u64, bool), BytesMut>,
    /// The requests that wait for their answers, by connection.
    asked: BTreeMap<u64, VecDeque<Asked>>,
}

struct Asked {
    api: ApiKey,
    version: i16,
    body: Body,
    floor: Floor,
}

impl Wire {
    /// The frames that these bytes complete.
    fn frames(&mut self, sent: &Sent<'_>) -> Vec<Bytes> {
        let key = (sent.connection, sent.is_request);
        let mut buffer = self.partial.remove(&key).unwrap_or_default();
        sent.slices.iter().for_each(|slice| buffer.extend_from_slice(slice));
        let mut frames = Vec::new();
        while let Frame::Complete(frame) = next_frame(&mut buffer, FRAME_BYTES_MAX).expect("a frame of a sane length") {
            frames.push(frame);
        }
        if !buffer.is_empty() {
            self.partial.insert(key, buffer);
        }
        frames
    }
}

fn request_body(request: &ReceivedRequest) -> Body {
    let body = match request.api {
        ApiKey::Vote => request.decode().map(Body::Vote),
        ApiKey::BeginQuorumEpoch => request.decode().map(Body::BeginEpoch),
        ApiKey::EndQuorumEpoch => request.decode().map(Body::EndEpoch),
        ApiKey::Fetch => request.decode().map(Body::Fetch),
        _ => Ok(Body::Other),
    };
    body.expect("a node sends well-formed requests")
}

fn answer_body(Asked { api, version, body, .. }: Asked, frame: Bytes) -> Body {
    fn decode<M: protocol::Message>(api: ApiKey, version: i16, frame: Bytes) -> M {
        let mut reader = Reader::new(frame);
        let header_version = api.response_header_version(version);
        <ResponseHeader as protocol::Message>::decode(&mut reader, header_version).expect("an answer has a header");
        M::decode(&mut reader, version).expect("an answer has the version of its request")
    }
    match body {
        Body::Vote(request) => Body::Voted(request, decode(api, version, frame)),
        Body::BeginEpoch(_) => Body::EpochBegun(decode(api, version, frame)),
        Body::EndEpoch(_) => Body::EpochEnded(decode(api, version, frame)),
        Body::Fetch(request) => Body::Fetched(request, decode(api, version, frame)),
        _ if api == ApiKey::DescribeQuorum => Body::Described(decode(api, version, frame)),
        _ => Body::Other,
    }
}

impl Quorum {
    /// Sets the faults of the messages from now on.
    pub fn disturb_messages(&self, faults: MessageFaults) {
        self.0.wire.borrow_mut().faults = faults;
    }

    /// Loses these messages between nodes from now on, instead of those of the last call.
    pub fn lose_messages(&self, is_lost: impl Fn(&Message) -> bool + 'static) {
        self.0.wire.borrow_mut().is_lost = Some(Box::new(is_lost));
    }

    /// Ends the faults of all messages and links.
    pub fn heal(&self) {
        self.disturb_messages(MessageFaults::default());
        self.0.wire.borrow_mut().is_lost = None;
        self.network().heal_all();
    }

    pub(super) fn intercept_messages(&self) {
        // A strong reference would form a cycle between the network and the quorum.
        let quorum = Rc::downgrade(&self.0);
        self.network().intercept(move |sent| quorum.upgrade().map_or(Fate::Sent, |it| Self(it).pass(sent)));
    }

    fn node_at(&self, address: Option<IpAddr>) -> Option<NodeId> {
        self.nodes().iter().find(|node| Some(node.machine.address()) == address).map(|node| node.id)
    }

    fn pass(&self, sent: &Sent<'_>) -> Fate {
        let (from, to) = (self.node_at(sent.from), self.node_at(sent.to));
        let frames = self.0.wire.borrow_mut().frames(sent);
        let mut fate = Fate::Sent;
        for frame in frames {
            let (body, floor) = if sent.is_request {
                (self.take_request(sent.connection, (from, to), frame), Floor::default())
            } else {
                let asked = self.0.wire.borrow_mut().asked.get_mut(&sent.connection).and_then(VecDeque::pop_front);
                let asked = asked.expect("a node answers only requests");
                let floor = asked.floor;
                (answer_body(asked, frame), floor)
            };
            let message = Message { from, to, body };
            self.check_message(&message, floor);
            if from.is_some() && to.is_some() {
                fate = self.draw_fate(&message);
            }
        }
        fate
    }

    fn take_request(&self, connection: u64, (from, to): (Option<NodeId>, Option<NodeId>), frame: Bytes) -> Body {
        let request = ReceivedRequest::parse(frame.clone()).expect("a request has a header");
        let (api, version, body) = (request.api, request.version, request_body(&request));
        let floor = to.map(|to| self.0.seen.borrow().floor(to)).unwrap_or_default();
        let mut wire = self.0.wire.borrow_mut();
        wire.asked.entry(connection).or_default().push_back(Asked { api, version, body: body.clone(), floor });
        if let Some(to) = to.filter(|_| from.is_some() && REPEATED.contains(&api))
            && self.chance(wire.faults.repeated_per_mille)
        {
            self.executor().spawn_client("repeated request", self.clone().repeat(to, frame));
        }
        body
    }

    fn draw_fate(&self, message: &Message) -> Fate {
        let wire = self.0.wire.borrow();
        if wire.is_lost.as_ref().is_some_and(|is_lost| is_lost(message)) || self.chance(wire.faults.lost_per_mille) {
            return Fate::Lost;
        }
        let is_late = self.chance(wire.faults.late_per_mille);
        Fate::Late { ms: self.between(0, if is_late { LATE_MS_MAX } else { wire.faults.delay_ms_max }) }
    }

    async fn repeat(self, to: NodeId, frame: Bytes) {
        let longest_ms = self.one_of(&[10, LATE_MS_MAX]);
        self.executor().sleep_ms(self.between(0, longest_ms)).await;
        let Ok(end) = self.network().connect(self.node(to).address()) else { return };
        let size = i32::try_from(frame.len()).expect("fits in a frame").to_be_bytes();
        if self.network().send(end.clone(), vec![Bytes::copy_from_slice(&size), frame]).await.is_ok() {
            // The checks see the answer when it is sent. The connection only has to stay open for it.
            let _answer = self.network().receive(end, BytesMut::new(), size.len()).await;
        }
    }
}
