//! The entries for leaders, replicas, brokers and voters.

use corelane_audit::Entry;
use corelane_control::controller::{PREFERRED, UNCLEAN};
use corelane_core::compact::CompactCollect;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    AddRaftVoterRequest, AlterPartitionReassignmentsRequest, ElectLeadersRequest, RemoveRaftVoterRequest,
    UnregisterBrokerRequest,
};
use corelane_core::protocol::wire::DecodeError;

use super::{Codes, Exchange, code_of, part, partition_name};

fn list(brokers: impl Iterator<Item = i32>) -> String {
    Vec::from_iter(brokers.map(|id| id.to_string())).join(",")
}

/// A request may name no partition, and mean all.
pub(super) fn elect(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<ElectLeadersRequest>()?;
    let (action, summary) = match request.election_type {
        PREFERRED => ("elect preferred leader", "elected the preferred leader of"),
        UNCLEAN => ("elect unclean leader", "forced an unclean leader election of"),
        _ => return Ok(()),
    };
    if response.replica_election_results.is_empty() && (exchange.response.is_empty() || !response.error_code.is_none())
    {
        exchange.record(Entry::new(action, ""), Some(response.error_code));
    }
    for topic in &response.replica_election_results {
        for result in topic.partition_result.iter().filter(|it| it.error_code != ErrorCode::ELECTION_NOT_NEEDED) {
            let partition = exchange.partition(&topic.topic, result.partition_id);
            let preferred = partition.filter(|_| request.election_type == PREFERRED).and_then(|it| it.replicas.first());
            let [old, new] =
                [partition.and_then(|it| it.leader), preferred.copied()].map(|id| id.map(|it| it.to_string()));
            let entry = Entry::new(action, &topic.topic)
                .key(&result.partition_id.to_string())
                .values(old.as_deref(), new.as_deref())
                .summary(&format!("{summary} {}", partition_name(&topic.topic, result.partition_id)));
            exchange.record(entry, Some(result.error_code));
        }
    }
    Ok(())
}

pub(super) fn reassign(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<AlterPartitionReassignmentsRequest>()?;
    let codes = response
        .responses
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|it| (part(&topic.name, it.partition_index), it.error_code)));
    let codes: Codes<'_> = codes.collect_map();
    for topic in &request.topics {
        for wanted in &topic.partitions {
            let index = wanted.partition_index;
            let old = exchange.partition(&topic.name, index).map(|it| list(it.replicas.iter().map(|id| id.0)));
            let new = wanted.replicas.as_ref().map(|ids| list(ids.iter().copied()));
            let (action, verb) =
                if new.is_some() { ("reassign partition", "started") } else { ("cancel reassignment", "cancelled") };
            let entry = Entry::new(action, &topic.name)
                .key(&index.to_string())
                .values(old.as_deref(), new.as_deref())
                .summary(&format!("{verb} the reassignment of {}", partition_name(&topic.name, index)));
            exchange.record(entry, code_of(response.error_code, &codes, &topic.name, index));
        }
    }
    Ok(())
}

fn of_node(action: &'static str, summary: &str, id: i32) -> Entry {
    Entry::new(action, &id.to_string()).summary(&format!("{summary} {id}"))
}

pub(super) fn unregister(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<UnregisterBrokerRequest>()?;
    exchange.record(of_node("unregister broker", "unregistered broker", request.broker_id), Some(response.error_code));
    Ok(())
}

pub(super) fn add_voter(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<AddRaftVoterRequest>()?;
    let addresses = Vec::from_iter(request.listeners.iter().map(|it| format!("{}:{}", it.host, it.port))).join(",");
    let entry = of_node("add voter", "added voter", request.voter_id).values(None, Some(&addresses));
    exchange.record(entry, Some(response.error_code));
    Ok(())
}

pub(super) fn remove_voter(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<RemoveRaftVoterRequest>()?;
    exchange.record(of_node("remove voter", "removed voter", request.voter_id), Some(response.error_code));
    Ok(())
}
