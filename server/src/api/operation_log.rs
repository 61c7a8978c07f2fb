//! Logs the user who has started, changed or cancelled an operation.
//!
//! The node that decides writes the line. In an Envelope, the peer is the client of the broker that has forwarded it.
//! That broker logs changes of settings too, because its controller may be Kafka.

use std::fmt;

use corelane_control::controller::maintenance::{self, Plan, REQUEST, RUN, awaiting_restart};
use corelane_core::limits::LOGGED_PARTITIONS_MAX;
use corelane_core::metadata::operations::{BALANCE, NodeState, Operations, RATE, STATE, parse_node_key};
use corelane_core::metadata::{healing, keys};

use crate::logging::{Printable, loggers};
use crate::request::Request;

const THROTTLES: [&str; 5] = [
    RATE,
    healing::THROTTLE,
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

pub(super) fn log(request: &Request, action: fmt::Arguments<'_>) {
    // The quotes keep a name from posing as further fields.
    let user = request.peer.principal().to_string();
    tracing::info!(target: loggers::OPERATIONS, user, from = %request.origin.peer, "{action}");
}

/// Logs an accepted change of a setting of `broker`, or of all if that is empty. `None` has deleted it.
pub(super) fn log_setting(request: &Request, before: Operations<'_>, broker: &str, name: &str, value: Option<&str>) {
    if THROTTLES.contains(&name) {
        let of = if broker.is_empty() { "" } else { " of broker " };
        match value {
            Some(rate) => log(request, format_args!("set the throttle {name}{of}{broker} to {}", rate.trim())),
            None if broker.is_empty() && before.get(name).is_none() => {}
            None => log(request, format_args!("removed the throttle {name}{of}{broker}")),
        }
    } else if let Some(action) = action(before, name, value).filter(|_| broker.is_empty()) {
        log(request, format_args!("{action}"));
    }
}

fn action(before: Operations<'_>, name: &str, value: Option<&str>) -> Option<String> {
    if let Some((id, field)) = parse_node_key(name) {
        let action = match (field, value) {
            (STATE, Some(_)) => "started the removal",
            (STATE, None) if before.state(id) != NodeState::Maintenance => "cancelled the removal",
            (REQUEST, Some(wish)) => return Some(format!("requested the {} of node {id}", Printable::name(wish))),
            (REQUEST, None) if maintenance::Request::of(before, id)?.is_restart => "cancelled the restart",
            (STATE | REQUEST, None) => "ended the maintenance",
            _ => return None,
        };
        return Some(format!("{action} of node {id}"));
    }
    let action = match (name, value) {
        (BALANCE, Some(_)) => "started a balance",
        (keys::REQUEST, Some(_)) => "started a key rotation",
        (BALANCE, None) => "cancelled the balance",
        (RUN, Some(plan)) if Plan::parse(plan).version == 0 => "started a rolling restart",
        (RUN, None) if awaiting_restart(before).is_empty() => "ended the rolling restart",
        (RUN, None) => "cancelled the rolling restart",
        (healing::AFTER_MS, Some(ms)) => return Some(format!("turned self-healing on, after {} ms", ms.trim())),
        (healing::AFTER_MS, None) => "turned self-healing off",
        _ => return None,
    };
    Some(action.to_owned())
}

/// The partitions that one request has changed in the same way.
#[derive(Default)]
pub(super) struct Partitions {
    first: Vec<String>,
    others: usize,
}

impl Partitions {
    pub(super) fn add(&mut self, topic: &str, index: i32) {
        if self.first.len() < LOGGED_PARTITIONS_MAX {
            self.first.push(format!("{topic}-{index}"));
        } else {
            self.others += 1;
        }
    }

    pub(super) fn log(&self, request: &Request, action: &str) {
        let names = self.first.join(", ");
        match self.others {
            _ if self.first.is_empty() => {}
            0 => log(request, format_args!("{action} {names}")),
            others => log(request, format_args!("{action} {names} and {others} more")),
        }
    }
}
