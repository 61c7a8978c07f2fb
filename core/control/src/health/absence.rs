//! The advice for a broker or voter that is away. A removal is final, so it is offered only where it fits.

use corelane_core::base::NodeId;

use super::{Facts, Quorum};

/// The remedy, and the arguments of its command.
pub(super) fn advice(facts: &Facts, id: NodeId) -> (String, String) {
    let operations = facts.operations();
    if operations.is_some_and(|it| it.maintenance.contains(&id)) {
        let remedy = "It is in maintenance. Start it when the work is done, and then:";
        return (remedy.to_owned(), format!("cluster maintenance {id} --end"));
    }
    if facts.is_leaving(id) {
        return ("It is being removed. This shows the progress:".to_owned(), format!("cluster remove {id}"));
    }
    let (step, arguments) = if_gone_for_good(facts, id);
    let start = "Start it on its machine: `systemctl start corelane`, or `corelane start` with its usual options";
    (format!("{start}. If that fails, read its log. Only if it is gone for good{step}:"), arguments)
}

fn if_gone_for_good(facts: &Facts, id: NodeId) -> (&'static str, String) {
    let staying = facts.brokers.keys().filter(|other| **other != id && !facts.is_leaving(**other)).count();
    let lacks_brokers = facts.partitions.widest_on(id) > staying;
    if facts.quorum == Quorum::Lost {
        (", the quorum needs a leader first. Then this names that leader", "cluster quorum".to_owned())
    } else if facts.partitions.is_awaited(id) {
        (
            ", its offline partitions first need a leader, or their topics must be deleted. This lists them",
            "cluster status --partitions".to_owned(),
        )
    } else if facts.static_voters.contains(&id) {
        (
            ", replace it, because static voters cannot change. Give a new node its settings, and before its start run",
            "format --cluster-id ID --config FILE".to_owned(),
        )
    } else if !facts.brokers.contains_key(&id) && facts.partitions.replicas_on(id) == 0 {
        ("", format!("cluster quorum remove-controller --id {id}"))
    } else if lacks_brokers && facts.is_moving != Some(true) {
        (
            ", add a broker first, because too few would remain for its replicas. In a cluster from --cluster, run \
             this on a new machine",
            "start --join HOST:PORT --join-file join.key".to_owned(),
        )
    } else if facts.has_older_broker() {
        (", this rebuilds its replicas on other brokers", format!("cluster move --from {id}"))
    } else if lacks_brokers || facts.operations().is_none() {
        // A moving partition lists its old and its new replicas. Without a report, the node may be in maintenance.
        (", this tells whether it can be removed", format!("cluster remove {id} --dry-run"))
    } else {
        (", remove it, which cannot be undone", format!("cluster remove {id}"))
    }
}
