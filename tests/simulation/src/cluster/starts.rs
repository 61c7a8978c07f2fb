//! Two special starts of a broker: while topics are created, and with the id of a running broker.

use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::ApiKey;

use super::nodes::{DIRECTORY, Node};
use super::{Cluster, node_id};
use crate::disk::Crash;

/// Delay of the answer that lets a starting broker serve. The metadata log goes on meanwhile.
const HEARTBEAT_DELAY_MS: u64 = 12;
/// Topics that are created during one start.
const NEW_TOPICS: usize = 8;
/// Time between two of them: less than a broker needs to create the logs.
const NEW_TOPIC_INTERVAL_MS: u64 = 2;
/// The APIs that a process may call on the controller before it is registered.
const ALLOWED_UNREGISTERED: [ApiKey; 4] =
    [ApiKey::ApiVersions, ApiKey::Fetch, ApiKey::FetchSnapshot, ApiKey::BrokerRegistration];

impl Cluster {
    /// Restarts a broker, and creates topics during the last steps of its start. True if the broker made a directory
    /// for one of them before it served clients.
    pub(super) async fn restart_among_new_topics(&self, broker: usize, down_ms: u64) -> bool {
        let (node, controller, network) = (&self.nodes[broker], &self.clients.controller, &self.clients.network);
        let registration = |image: &MetadataImage| image.broker(node_id(broker)).map(|is| (is.broker_epoch, is.fenced));
        let Some((old_epoch, _)) = registration(&controller.image()) else { return false };
        node.restart(down_ms);
        network.delay_answers(node.machine().address(), ApiKey::BrokerHeartbeat, HEARTBEAT_DELAY_MS);
        controller
            .until(|image| registration(image).is_some_and(|(epoch, fenced)| epoch != old_epoch && !fenced))
            .await;
        let replicas: Vec<usize> = (0..self.nodes.len()).map(|other| (broker + 1 + other) % self.nodes.len()).collect();
        let prefix = format!("new-{}-", controller.image().position.end_offset);
        let mut has_met = false;
        for number in 0..NEW_TOPICS {
            self.clients.create_on(&format!("{prefix}{number}"), &[&replicas], &[]).await;
            self.executor().sleep_ms(NEW_TOPIC_INTERVAL_MS).await;
            has_met |= !node.is_ready() && node.machine().names(DIRECTORY).iter().any(|name| name.starts_with(&prefix));
        }
        network.delay_answers(node.machine().address(), ApiKey::BrokerHeartbeat, 0);
        has_met
    }

    /// Starts a process with the id of a broker on the spare machine, with an empty disk, unless one runs there.
    pub(super) fn start_second_process(&self, broker: usize) {
        if !self.spare.runs_process() {
            self.spare.replace_disk();
            Node::on(self.spare.clone(), node_id(broker), &self.common).start();
        }
    }

    /// Kills that process.
    pub(super) fn end_second_process(&self) {
        if self.spare.runs_process() {
            self.spare.crash(Crash::Kill);
        }
    }

    /// Number of registration attempts by second processes. The controller has rejected all of them.
    pub(super) fn refused_registrations(&self) -> u64 {
        let requests = self.clients.network.requests_from(self.spare.address()).into_iter();
        requests.filter(|(_, api, _)| *api == ApiKey::BrokerRegistration).map(|(_, _, count)| count).sum()
    }

    /// Checks that no second process has acted as the broker.
    pub(super) fn check_second_processes(&self) {
        for (to, api, count) in self.clients.network.requests_from(self.spare.address()) {
            let is_to_broker = self.nodes.iter().any(|node| node.machine().address() == to);
            if is_to_broker || !ALLOWED_UNREGISTERED.contains(&api) {
                let (api, receiver) = (api.name(), if is_to_broker { "a broker" } else { "the controller" });
                self.clients
                    .violation(format!("a process that is not registered sent {api} to {receiver}, {count} times"));
            }
        }
    }
}
