//! Nodes end, and return with less data or at other addresses.

use std::path::Path;

use super::Damage;
use crate::cluster::losses::Loss;
use crate::cluster::nodes::{DIRECTORIES, Node, ROOT};
use crate::cluster::tiers::UNCLEAN;
use crate::cluster::{Cluster, broker_of, node_id};
use crate::disk::{Crash, TreeCopy};

impl Cluster {
    pub(super) async fn mishap(&self, broker: usize, end: Option<Crash>, damage: Damage) {
        let copy = self.take_copy(broker, Some(damage)).await;
        self.harm(broker, end, Some(damage), copy).await;
        self.bring_back(broker, Some(damage)).await;
    }

    pub(super) async fn outage(
        &self,
        broker: usize,
        end: Option<Crash>,
        damage: Option<Damage>,
        down_ms: u64,
        others_down_ms: u64,
    ) {
        let copy = self.take_copy(broker, damage).await;
        let others = || (0..self.nodes.len()).filter(|other| *other != broker);
        self.take_down(others(), end).await;
        self.harm(broker, end, damage, copy).await;
        self.restart_separate_controller(end);
        for node in others().map(|other| self.nodes[other].clone()) {
            self.later(others_down_ms, move || node.let_start());
        }
        self.executor().sleep_ms(down_ms).await;
        self.bring_back(broker, damage).await;
    }

    pub(super) async fn elect_uncleanly(&self, end: Option<Crash>, ms: u64) {
        self.until_whole().await;
        let Some(is) = self.clients.state_of(UNCLEAN) else { return };
        let Some(&behind) = is.replicas.iter().find(|id| Some(**id) != is.leader) else { return };
        let ahead = Vec::from_iter(is.replicas.iter().copied().filter(|id| *id != behind).map(broker_of));
        self.take_down([broker_of(behind)], end).await;
        self.executor().sleep_ms(ms).await;
        self.take_down(ahead, Some(Crash::Kill)).await;
        self.nodes[broker_of(behind)].let_start();
        let leads = async || self.clients.leader(UNCLEAN) == Some(broker_of(behind));
        self.step("the replica that is behind leads", leads).await;
        self.executor().sleep_ms(ms).await;
        self.nodes.iter().for_each(Node::let_start);
    }

    pub(super) fn restart_separate_controller(&self, end: Option<Crash>) {
        if !self.clients.controller.is_combined() {
            self.clients.controller.restart(end, 0);
        }
    }

    /// Takes the copy that a damage needs, and lets it age.
    async fn take_copy(&self, broker: usize, damage: Option<Damage>) -> Option<TreeCopy> {
        let Damage::Restored { age_ms, is_cold } = damage? else { return None };
        if is_cold {
            self.take_down([broker], None).await;
        }
        let copy = self.nodes[broker].machine().0.disk.borrow().copy_tree(Path::new(ROOT));
        self.bring_up(broker).await;
        self.executor().sleep_ms(age_ms).await;
        Some(copy)
    }

    /// Ends a node, and damages its data.
    async fn harm(&self, broker: usize, end: Option<Crash>, damage: Option<Damage>, copy: Option<TreeCopy>) {
        let node = &self.nodes[broker];
        let machine = node.machine();
        self.take_down([broker], if damage == Some(Damage::LostTails) { Some(Crash::PowerLoss) } else { end }).await;
        self.executor().trace(format_args!("incident: {} has the damage {damage:?}", machine.name()));
        match damage {
            None | Some(Damage::LostTails) => return,
            Some(Damage::Restored { .. }) => machine.0.disk.borrow_mut().restore_tree(copy.expect("it was taken")),
            Some(Damage::Emptied) => {
                machine.remove_tree(ROOT);
                node.format();
            }
            Some(Damage::LostFolders) => first_partitions(node).iter().for_each(|folder| machine.remove_tree(folder)),
            Some(Damage::LostSegments) => {
                for folder in first_partitions(node) {
                    for name in machine.names(&folder).iter().filter(|name| name.starts_with('0')) {
                        machine.put(format!("{folder}/{name}"), None);
                    }
                }
            }
            Some(Damage::DiskTakenOut) => node.take_second_directory_out(),
        }
        node.note_loss(Loss::Disk);
    }

    /// A voter that has forgotten records or votes is safe only once the others have gone on without it.
    async fn bring_back(&self, broker: usize, damage: Option<Damage>) {
        if self.is_voter(broker) && matches!(damage, Some(Damage::Restored { .. } | Damage::Emptied)) {
            self.until_new_commit().await;
        }
        self.nodes[broker].let_start();
    }

    pub(super) fn is_voter(&self, broker: usize) -> bool {
        self.clients.controller.is_voter(node_id(broker))
    }

    pub(super) async fn change_addresses(&self, first: usize, count: usize) {
        let moved = || (first..first + count).map(|broker| broker % self.nodes.len());
        let moved_voters = moved().filter(|broker| self.is_voter(*broker)).count();
        // A leader records the new address of one dynamic voter. In other cases, all nodes need new settings.
        if moved_voters > usize::from(self.common.has_dynamic_voters) {
            self.take_down(0..self.nodes.len(), Some(Crash::Kill)).await;
        } else {
            self.take_down(moved(), None).await;
        }
        moved().for_each(|broker| self.nodes[broker].machine().change_address());
        self.clients.controller.tap_voters();
        self.nodes.iter().for_each(Node::let_start);
    }
}

/// The folders of a node's partitions with the index 0.
fn first_partitions(node: &Node) -> Vec<String> {
    let is_first = |name: &String| name.ends_with("-0") && !name.starts_with("__cluster_metadata");
    let mut folders = Vec::new();
    for directory in DIRECTORIES {
        let names = node.machine().names(directory).into_iter().filter(is_first);
        folders.extend(names.map(|name| format!("{directory}/{name}")));
    }
    folders
}
