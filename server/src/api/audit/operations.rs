//! Puts into words the changes of settings that start, change or cancel an operation of the cluster.

use corelane_control::controller::maintenance::{self, Plan, REQUEST, RUN, awaiting_restart};
use corelane_core::metadata::operations::{BALANCE, NodeState, Operations, RATE, STATE, parse_node_key};
use corelane_core::metadata::{healing, keys};

const THROTTLES: [&str; 5] = [
    RATE,
    healing::THROTTLE,
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// For a setting of `broker`, or of all if that is empty. `None` has deleted it.
pub(super) fn summary(before: Operations<'_>, broker: &str, name: &str, value: Option<&str>) -> Option<String> {
    if !THROTTLES.contains(&name) {
        return action(before, name, value).filter(|_| broker.is_empty());
    }
    let of = if broker.is_empty() { "" } else { " of broker " };
    Some(match value {
        Some(rate) => format!("set the throttle {name}{of}{broker} to {}", rate.trim()),
        None => format!("removed the throttle {name}{of}{broker}"),
    })
}

fn action(before: Operations<'_>, name: &str, value: Option<&str>) -> Option<String> {
    if let Some((id, field)) = parse_node_key(name) {
        let action = match (field, value) {
            (STATE, Some(_)) => "started the removal",
            (STATE, None) if before.state(id) != NodeState::Maintenance => "cancelled the removal",
            (REQUEST, Some(wish)) => return Some(format!("requested the {wish} of node {id}")),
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
