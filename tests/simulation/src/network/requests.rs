//! The requests that machines send to each other: which ones there were, and whose answers are late.
//!
//! A late response holds up only its own connection, as a lost packet does. So traffic on another connection between
//! the same two machines can overtake it, which a slow link never allows.

use std::collections::BTreeMap;
use std::net::IpAddr;

use bytes::Bytes;
use corelane_core::protocol::ApiKey;

use super::{End, Network, State};

/// Bytes of a frame in front of its API key.
const SIZE_BYTES: usize = 4;

#[derive(Default)]
pub(super) struct Requests {
    /// Number of requests, by sender, receiver and API.
    sent: BTreeMap<(IpAddr, IpAddr, ApiKey), u64>,
    /// Delay of the answers, by the sender and the API of their requests.
    delays_ms: BTreeMap<(IpAddr, ApiKey), u64>,
    late_answers: u64,
}

impl Requests {
    pub(super) fn end_delays(&mut self) {
        self.delays_ms.clear();
    }
}

impl Network {
    /// Delays the answer to each request of one API that a machine sends from now on. A delay of 0 ends that.
    pub fn delay_answers(&self, machine: IpAddr, api: ApiKey, delay_ms: u64) {
        self.executor.trace(format_args!("answers to {} of {machine} are delayed by {delay_ms} ms", api.name()));
        self.state.borrow_mut().requests.delays_ms.insert((machine, api), delay_ms);
    }

    /// Number of answers that were sent with such a delay.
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
    pub(super) fn inspect(&self, end: &End, frame: &[Bytes]) {
        let State { connections, requests, .. } = &mut *self.state.borrow_mut();
        let Some(connection) = connections.get_mut(&end.0.id) else { return };
        let Some((from, to)) = connection.direction(end.0.side) else { return };
        if end.0.side == 0 {
            let Some(api) = api_of(frame) else { return };
            *requests.sent.entry((from, to, api)).or_default() += 1;
            connection.answer_delay_ms = requests.delays_ms.get(&(from, api)).copied().unwrap_or(0);
        } else if connection.answer_delay_ms > 0 {
            let due = self.executor.now().plus_ms(std::mem::take(&mut connection.answer_delay_ms));
            let pipe = &mut connection.pipes[1];
            pipe.last_arrival_ns = pipe.last_arrival_ns.max(due.0);
            requests.late_answers += 1;
        }
    }
}

fn api_of(frame: &[Bytes]) -> Option<ApiKey> {
    let mut bytes = frame.iter().flat_map(|slice| slice.iter().copied()).skip(SIZE_BYTES);
    ApiKey::from_i16(i16::from_be_bytes([bytes.next()?, bytes.next()?]))
}
