//! False evidence: one machine gets the signs that a live node is lost, while all other traffic flows.
//!
//! A node watches another over a connection of its own, which the network knows by its client id.

use std::collections::BTreeMap;
use std::net::IpAddr;

use bytes::Bytes;
use corelane_core::base::Monotonic;
use corelane_core::protocol::ApiKey;

use super::connection::{Connection, Parcel};
use super::{Fate, Network, State};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FalseEvidence {
    /// The watch connection is reset, and so is each probe. Heartbeats go on.
    RefusedProbe,
    /// The watch connection is reset, and probes and heartbeats are withheld.
    UnansweredProbe,
    /// Pings and heartbeats are withheld.
    Silence,
}

impl FalseEvidence {
    pub const ALL: [Self; 3] = [Self::RefusedProbe, Self::UnansweredProbe, Self::Silence];
}

/// The evidence and its end, by observer and suspect.
#[derive(Default)]
pub(super) struct Misled(BTreeMap<(IpAddr, IpAddr), (FalseEvidence, Monotonic)>);

impl Misled {
    /// Looks at a request before it is sent, and withholds it if the evidence needs that.
    pub(super) fn inspect(&self, connection: &mut Connection, api: ApiKey, frame: &[Bytes], now: Monotonic) -> Fate {
        let Some((from, to)) = connection.direction(0) else { return Fate::Sent };
        connection.is_watch = connection.is_watch || (api == ApiKey::ApiVersions && is_of_watch(&frame.concat()));
        let rule = match api {
            ApiKey::BrokerHeartbeat => self.0.get(&(to, from)).filter(|rule| rule.0 != FalseEvidence::RefusedProbe),
            _ => self.0.get(&(from, to)).filter(|_| connection.is_watch),
        };
        match rule.filter(|(_, until)| now < *until) {
            Some((FalseEvidence::RefusedProbe, _)) => return Fate::Lost,
            Some((_, until)) => connection.pipes[0].last_arrival_ns = connection.pipes[0].last_arrival_ns.max(until.0),
            None => {}
        }
        Fate::Sent
    }
}

fn is_of_watch(frame: &[u8]) -> bool {
    const CLIENT_ID_END: &[u8] = b"-watch";
    frame.windows(CLIENT_ID_END.len()).any(|bytes| bytes == CLIENT_ID_END)
}

impl Network {
    /// Gives `observer` evidence against `suspect` for a time. Withheld requests arrive after that.
    pub fn mislead(&self, observer: IpAddr, suspect: IpAddr, evidence: FalseEvidence, ms: u64) {
        self.executor.trace(format_args!("{observer} gets {evidence:?} against {suspect} for {ms} ms"));
        let State { connections, misled, .. } = &mut *self.state.borrow_mut();
        misled.0.insert((observer, suspect), (evidence, self.executor.now().plus_ms(ms)));
        if evidence == FalseEvidence::Silence {
            return;
        }
        for watch in connections.values_mut().filter(|it| it.is_watch && it.direction(0) == Some((observer, suspect))) {
            watch.learn(0, &Parcel::Reset);
            watch.learn(1, &Parcel::Reset);
        }
    }
}
