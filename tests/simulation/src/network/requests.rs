//! The requests that machines send to each other: which ones there were, and which are lost or answered late.
//!
//! A late response holds up only its own connection, as a lost packet does. So traffic on another connection between
//! the same two machines can overtake it, which a slow link never allows.
//!
//! A connection can also stall at a request. That request still arrives after its sender has closed the connection,
//! because the sender's kernel goes on retransmitting.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::protocol::ApiKey;

use super::{End, Network, State};

/// Bytes of a frame in front of its API key.
const SIZE_BYTES: usize = 4;

/// A function that sees requests, each without its size.
type Tap = Rc<dyn Fn(&Bytes)>;

/// The faults of all answers that a machine sends to others.
#[derive(Clone, Copy, Debug, Default)]
pub struct Trouble {
    pub delay_ms_max: u64,
    /// Answers out of a thousand that are lost with their connection.
    pub lost_per_mille: u64,
}

/// A function that sees all bytes that are sent, and decides their fate.
type Interceptor = Rc<dyn Fn(&Sent<'_>) -> Fate>;

/// The bytes of one send. A client of the test has no address.
pub struct Sent<'a> {
    pub connection: u64,
    /// They come from the side that has connected.
    pub is_request: bool,
    pub from: Option<IpAddr>,
    pub to: Option<IpAddr>,
    pub slices: &'a [Bytes],
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    Sent,
    Late {
        ms: u64,
    },
    /// The connection is reset instead.
    Lost,
}

#[derive(Default)]
pub(super) struct Requests {
    /// Number of requests, by sender, receiver and API.
    sent: BTreeMap<(IpAddr, IpAddr, ApiKey), u64>,
    /// Delay of the answers, by the sender and the API of their requests.
    delays_ms: BTreeMap<(IpAddr, ApiKey), u64>,
    late_answers: u64,
    /// The next request of this API stalls its connection.
    stalls_at: Option<ApiKey>,
    /// Senders and APIs whose requests are lost.
    lost: BTreeSet<(IpAddr, ApiKey)>,
    /// By the sender of the answers.
    troubles: BTreeMap<IpAddr, Trouble>,
    /// By the receiver of the requests.
    taps: BTreeMap<IpAddr, Tap>,
    interceptor: Option<Interceptor>,
}

impl Requests {
    pub(super) fn end_delays(&mut self) {
        self.delays_ms.clear();
        self.stalls_at = None;
    }
}

impl Network {
    /// Delays the answer to each request of one API that a machine sends from now on. A delay of 0 ends that.
    pub fn delay_answers(&self, machine: IpAddr, api: ApiKey, delay_ms: u64) {
        self.executor.trace(format_args!("answers to {} of {machine} are delayed by {delay_ms} ms", api.name()));
        self.state.borrow_mut().requests.delays_ms.insert((machine, api), delay_ms);
    }

    /// Stalls the connection that sends the next request of one API, also if it is a test client's.
    pub fn stall_next(&self, api: ApiKey) {
        self.state.borrow_mut().requests.stalls_at = Some(api);
    }

    /// Whether a connection is stalled.
    #[must_use]
    pub fn has_stall(&self) -> bool {
        self.state.borrow().connections.values().any(|connection| connection.pipes[0].is_stalled)
    }

    /// Delivers all that stalled connections have sent.
    pub fn end_stalls(&self) {
        self.state.borrow_mut().connections.values_mut().for_each(|connection| connection.pipes[0].is_stalled = false);
        self.deliver_late();
    }

    pub(super) fn stall_if_due(&self, end: &End, frame: &[Bytes]) {
        let State { connections, requests, .. } = &mut *self.state.borrow_mut();
        if let Some(api) = requests.stalls_at.take_if(|api| end.0.side == 0 && api_of(frame) == Some(*api)) {
            self.executor.trace(format_args!("connection {} stalls at {}", end.0.id, api.name()));
            connections.entry(end.0.id).or_default().pipes[0].is_stalled = true;
        }
    }

    /// Sets the faults of the answers that a machine sends from now on.
    pub fn trouble_answers(&self, machine: IpAddr, trouble: Trouble) {
        self.executor.trace(format_args!("answers of {machine}: {trouble:?}"));
        self.state.borrow_mut().requests.troubles.insert(machine, trouble);
    }

    /// Loses each request of one API that a machine sends from now on, with its connection.
    pub fn lose_requests(&self, machine: IpAddr, api: ApiKey) {
        self.state.borrow_mut().requests.lost.insert((machine, api));
    }

    /// Shows `tap` each request that another machine sends to this one. It must not use the network.
    pub fn tap(&self, machine: IpAddr, tap: impl Fn(&Bytes) + 'static) {
        self.state.borrow_mut().requests.taps.insert(machine, Rc::new(tap));
    }

    /// Lets `interceptor` decide the fate of everything that is sent from now on.
    pub fn intercept(&self, interceptor: impl Fn(&Sent<'_>) -> Fate + 'static) {
        self.state.borrow_mut().requests.interceptor = Some(Rc::new(interceptor));
    }

    /// Shows bytes to the interceptor, and delays them if it says so. Returns true if they are lost.
    pub(super) fn is_intercepted(&self, end: &End, slices: &[Bytes]) -> bool {
        let (connection, side) = (end.0.id, end.0.side);
        let Some(interceptor) = self.state.borrow().requests.interceptor.clone() else { return false };
        let Some(machines) = self.state.borrow().connections.get(&connection).map(|it| it.machines) else {
            return false;
        };
        let (from, to) = (machines[side], machines[1 - side]);
        let fate = interceptor(&Sent { connection, is_request: side == 0, from, to, slices });
        if let (Fate::Late { ms }, Some(connection)) = (fate, self.state.borrow_mut().connections.get_mut(&connection))
        {
            let pipe = &mut connection.pipes[side];
            pipe.last_arrival_ns = pipe.last_arrival_ns.max(self.executor.now().plus_ms(ms).0);
        }
        fate == Fate::Lost
    }

    /// Number of answers that [`delay_answers`](Self::delay_answers) has delayed.
    #[must_use]
    pub fn late_answers(&self) -> u64 {
        self.state.borrow().requests.late_answers
    }

    /// The requests that a machine has sent to others: receiver, API and number.
    #[must_use]
    pub fn requests_from(&self, machine: IpAddr) -> Vec<(IpAddr, ApiKey, u64)> {
        let state = self.state.borrow();
        let sent = state.requests.sent.iter().filter(|((from, _, _), _)| *from == machine);
        sent.map(|((_, to, api), count)| (*to, *api, *count)).collect()
    }

    /// Looks at a frame before it is sent. The side that has connected sends requests, and the other one answers.
    pub(super) fn inspect(&self, end: &End, frame: &[Bytes]) -> Fate {
        let State { connections, requests, misled, random, .. } = &mut *self.state.borrow_mut();
        let Some(connection) = connections.get_mut(&end.0.id) else { return Fate::Sent };
        let Some((from, to)) = connection.direction(end.0.side) else { return Fate::Sent };
        if end.0.side == 0 {
            let Some(api) = api_of(frame) else { return Fate::Sent };
            *requests.sent.entry((from, to, api)).or_default() += 1;
            connection.answer_delay_ms = requests.delays_ms.get(&(from, api)).copied().unwrap_or(0);
            if let Some(tap) = requests.taps.get(&to) {
                tap(&Bytes::from(frame.concat()).slice(SIZE_BYTES..));
            }
            let fate = misled.inspect(connection, api, frame, self.executor.now());
            return if requests.lost.contains(&(from, api)) { Fate::Lost } else { fate };
        }
        let mut delay_ms = std::mem::take(&mut connection.answer_delay_ms);
        requests.late_answers += u64::from(delay_ms > 0);
        if let Some(trouble) = requests.troubles.get(&from) {
            if random.chance(trouble.lost_per_mille) {
                return Fate::Lost;
            }
            delay_ms += random.below(trouble.delay_ms_max + 1);
        }
        let pipe = &mut connection.pipes[1];
        pipe.last_arrival_ns = pipe.last_arrival_ns.max(self.executor.now().plus_ms(delay_ms).0);
        Fate::Sent
    }
}

pub(crate) fn api_of(frame: &[Bytes]) -> Option<ApiKey> {
    let mut bytes = frame.iter().flat_map(|slice| slice.iter().copied()).skip(SIZE_BYTES);
    ApiKey::from_i16(i16::from_be_bytes([bytes.next()?, bytes.next()?]))
}
