//! Two clusters with the same cluster id.

use super::nodes::{Node, Nodes};
use super::*;

/// Three static voters and broker 9, with that many topics.
fn cluster(history: Option<u8>, topics: u8) -> Nodes {
    let mut nodes = Nodes::of(3, true);
    let bootstrap_servers = (1..=3).map(|id| Address::from(&controller(id).endpoints[0])).collect();
    nodes.nodes.insert(9, Node::formatted(ReplicaConfig { bootstrap_servers, ..broker(9) }, Vec::new()));
    if let Some(history) = history {
        name_history(&mut nodes, history);
    }
    let leader = nodes.elect();
    (1..=topics).for_each(|number| nodes.get(leader).commit(&[topic(number)]));
    nodes.run(500);
    nodes
}

fn name_history(nodes: &mut Nodes, history: u8) {
    let leader = nodes.elect();
    let record = nodes.get(leader).replica.committed().history_record(Uuid([history; 16]));
    nodes.get(leader).commit(&[record.unwrap()]);
}

#[test]
fn a_node_of_another_history_ends_with_its_log_and_disturbs_nobody() {
    for (id, own_topics) in [1, 2, 3, 9].into_iter().flat_map(|id| [(id, 1), (id, 20)]) {
        let stranger = cluster(Some(1), own_topics).nodes.remove(&id).unwrap();
        let log_end = stranger.replica.status().log_end;
        let mut nodes = cluster(Some(2), 10);
        nodes.nodes.insert(id, stranger);
        nodes.run(60_000);
        let stranger = nodes.nodes.remove(&id).unwrap().replica;
        assert_eq!((stranger.fault(), stranger.status().log_end), (Some(&QuorumFault::OtherHistory), log_end), "{id}");
        nodes.assert_agree();
    }
}

#[test]
fn one_controller_of_another_history_ends_no_broker_while_nobody_leads() {
    let stranger = cluster(Some(1), 1).nodes.remove(&3).unwrap();
    let mut nodes = cluster(Some(2), 10);
    nodes.nodes.insert(3, stranger);
    nodes.isolated.extend([2]);
    nodes.run(60_000);
    assert_eq!(nodes.get(9).replica.fault(), None);
}

#[test]
fn a_node_that_has_missed_the_history_id_is_not_refused() {
    let mut nodes = cluster(None, 1);
    let follower = nodes.followers()[0];
    nodes.isolated.extend([follower, 9]);
    name_history(&mut nodes, 1);
    nodes.run(500);
    nodes.isolated.clear();
    nodes.run(10_000);
    nodes.assert_agree();
    assert_eq!(nodes.get(9).replica.committed().history_record(Uuid([2; 16])), None);
}
