//! How close a node is to its limits.

use corelane_core::base::NodeId;
use corelane_core::config::capacity::{BROKER_PRODUCERS, COORDINATOR_PERCENT, METADATA_PERCENT, SHARD_CONNECTIONS};
use corelane_core::limits::LIMIT_WARNING_PERCENT;

use super::finding::size;
use super::json::json_struct;
use super::{Blocked, Finding, Kind, Remote};

json_struct! {
    /// Each share is that of the fullest coordinator, shard or kind of metadata. That of producers is the broker's.
    Usage {
        groups_percent: u64,
        transactions_percent: u64,
        producers_percent: u64,
        connections_percent: u64,
        metadata_percent: u64,
        /// Those of replicas and connections. The others are closed when they are needed.
        descriptors: u64,
        descriptors_max: Option<u64>,
        producer_bytes: u64,
        producer_warning_bytes: Option<u64>,
        blocked: Blocked,
        remote: Option<Remote>,
    }
}

impl Usage {
    /// Adds that of another shard.
    #[must_use]
    pub fn with(self, other: &Self) -> Self {
        let mut remote = self.remote;
        if let Some(other) = &other.remote {
            remote.get_or_insert_default().merge(other);
        }
        Self {
            remote,
            groups_percent: self.groups_percent.max(other.groups_percent),
            transactions_percent: self.transactions_percent.max(other.transactions_percent),
            producers_percent: self.producers_percent.max(other.producers_percent),
            connections_percent: self.connections_percent.max(other.connections_percent),
            descriptors: self.descriptors + other.descriptors,
            producer_bytes: self.producer_bytes + other.producer_bytes,
            blocked: self.blocked.with(&other.blocked),
            ..other.clone()
        }
    }

    pub(super) fn add_findings(&self, id: NodeId, found: &mut Vec<Finding>) {
        let mut add = |percent: u64, what: &str, cause: &str, remedy: &str, command: &str| {
            if percent >= LIMIT_WARNING_PERCENT {
                let title = format!("Broker {id} is at {percent} % of the limit on {what}");
                found.push(Finding::new(Kind::LimitNear, &[id], &title, cause, remedy, command));
            }
        };
        let refusal = "At the limit, new ones are refused.";
        for (percent, what, cause, setting) in [
            (self.groups_percent, "the groups and offsets of a coordinator", refusal, COORDINATOR_PERCENT),
            (self.transactions_percent, "the transactional ids of a coordinator", refusal, COORDINATOR_PERCENT),
            (self.producers_percent, "idempotent producers", refusal, BROKER_PRODUCERS),
            (self.metadata_percent, "topics, settings, ACLs, quotas, users or tokens", refusal, METADATA_PERCENT),
        ] {
            let command = format!("configs alter --broker-defaults --add-config {setting}=VALUE");
            add(percent, what, cause, "Use fewer, or raise the limit if the nodes have the memory:", &command);
        }
        let remedy = format!("Raise {SHARD_CONNECTIONS} in its settings file, and restart it. In a cluster:");
        add(self.connections_percent, "the connections of a shard", refusal, &remedy, "cluster restart");
        add(
            self.descriptors_max.and_then(|limit| self.descriptors.saturating_mul(100).checked_div(limit)).unwrap_or(0),
            "open files",
            "Each replica and each connection takes a file descriptor. Near the limit, connections are refused.",
            "Raise LimitNOFILE or ulimit -Hn, and restart its service. This limits a client that leaks connections:",
            "configs alter --broker-defaults --add-config max.connections.per.ip=VALUE",
        );
        if self.producer_warning_bytes.is_some_and(|bytes| self.producer_bytes >= bytes) {
            found.push(Finding::new(
                Kind::ManyProducers,
                &[id],
                &format!("Idempotent producers take about {} on broker {id}", size(self.producer_bytes)),
                "An application may create a producer for each message. At its limit, the broker refuses new ones.",
                "Reuse producers, or have the brokers forget them after an hour:",
                "configs alter --broker-defaults --add-config producer.id.expiration.ms=3600000",
            ));
        }
    }
}
