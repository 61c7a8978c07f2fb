//! The invariants that need the whole committed log, and so are checked at the end of a run.
//!
//! - The quorum commits changes again once the faults have ended, and every node catches up.
//! - Every change that was acknowledged, or that an image has shown, is committed.
//! - Every snapshot ends after a committed batch, and holds the image and the voters at that point.
//! - The files of every node hold the committed log.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use corelane_core::base::{NodeId, Uuid};
use corelane_core::log::names::metadata_snapshot_name;
use corelane_core::metadata::{MetadataImage, Replay, Voter};

use super::files::Files;
use super::history::{Position, voters_in};
use super::{Node, Quorum, changes_in};
use crate::controller::metadata_log::apply_batch;

const DISK_WATCH_MS: u64 = 100;

/// The snapshots that were seen on a device.
pub(super) type Snapshots = BTreeMap<(Position, NodeId), Bytes>;

impl Quorum {
    pub(super) async fn watch_disks(self) {
        loop {
            self.nodes().iter().for_each(|node| self.inspect_disk(node));
            self.executor().sleep_ms(DISK_WATCH_MS).await;
        }
    }

    pub(super) fn inspect_disk(&self, node: &Node) {
        self.check_stored_epoch(node);
        let files = Files::snapshots_of(&node.machine);
        self.0.snapshots.borrow_mut().extend(files.snapshots().map(|(at, bytes)| ((at, node.id), bytes.clone())));
    }

    /// Waits until these nodes have synced everything that is committed now.
    pub async fn caught_up(&self, ids: &[NodeId]) {
        let committed = self.0.history.borrow().committed();
        let has_all = |id: &NodeId| {
            let fetched = self.0.seen.borrow().fetched(*id);
            let is_there = fetched.is_some_and(|at| at.end >= committed.end && at.epoch >= committed.epoch);
            is_there || self.leader() == Some(*id)
        };
        self.until("the nodes have caught up", || ids.iter().all(has_all)).await;
    }

    pub(super) async fn recover_and_judge(&self) {
        self.heal();
        self.stop_clients();
        for node in self.nodes() {
            node.machine.let_be();
            node.machine.slow_syncs(0);
            self.start(node.id);
        }
        self.commit_change().await;
        self.caught_up(&self.ids()).await;
        self.nodes().iter().for_each(|node| self.inspect_disk(node));
        let snapshots = self.0.snapshots.take();
        // The next high watermark is above everything that was acknowledged, shown or put into a snapshot so far.
        let (claims, end) = (self.0.changes.borrow().clone(), self.committed_end());
        self.commit_change().await;
        self.until("a new high watermark is reported", || self.committed_end() > end).await;

        let committed: BTreeSet<u64> = self.0.history.borrow().log.values().flat_map(changes_in).collect();
        for change in claims.acknowledged.difference(&committed) {
            self.violation(format!("change {change} was acknowledged, and is lost"));
        }
        for (change, id) in claims.shown.iter().filter(|(change, _)| !committed.contains(change)) {
            self.violation(format!("the image of node {id} has shown change {change}, which was never committed"));
        }
        self.check_snapshots(snapshots);
        self.nodes().iter().for_each(|node| self.check_log(node));
    }

    fn check_snapshots(&self, mut snapshots: Snapshots) {
        let (mut image, mut voters) = (MetadataImage::default(), Vec::new());
        for batch in self.0.history.borrow().log.values() {
            let position = Position::after(batch);
            for (record, error) in apply_batch(&mut image, batch) {
                self.violation(format!("{record:?} is committed before {position}: {error}"));
            }
            voters = voters_in(batch).unwrap_or(voters);
            let here = (position, NodeId(0))..=(position, NodeId(i32::MAX));
            for ((_, id), bytes) in snapshots.extract_if(here, |_, _| true) {
                if let Err(why) = compare_snapshot(position, bytes, &image, &voters) {
                    self.violation(format!("the snapshot of node {id} at {position} {why}"));
                }
            }
        }
        for (position, id) in snapshots.into_keys() {
            self.violation(format!("node {id} has a snapshot at {position}, where no committed batch ends"));
        }
    }

    fn check_log(&self, node: &Node) {
        let (files, history) = (Files::of(&node.machine), self.0.history.borrow());
        let mut committed = files.batches().filter(|batch| Position::after(batch).end <= history.committed().end);
        let differing = committed.find(|batch| {
            history.log.get(&Position::after(batch).end).is_none_or(|known| known.bytes() != batch.bytes())
        });
        if let Some(position) = differing.as_ref().map(Position::after) {
            self.violation(format!("the log of node {} has a batch up to {position} that is not committed", node.id));
        }
    }
}

fn compare_snapshot(at: Position, bytes: Bytes, image: &MetadataImage, voters: &[Voter]) -> Result<(), String> {
    let mut replay = Replay::new();
    let read = replay.snapshot(&metadata_snapshot_name(at.end, at.epoch), bytes).and_then(|()| replay.finish());
    let read = read.map_err(|error| format!("cannot be read: {error}"))?;
    let keys =
        |voters: &[Voter]| -> BTreeSet<(NodeId, Uuid)> { voters.iter().map(|it| (it.id, it.directory_id)).collect() };
    if keys(&read.voters) != keys(voters) {
        return Err(format!("has the voters {:?} instead of {:?}", keys(&read.voters), keys(voters)));
    }
    if read.image != *image {
        return Err("has another image than the committed log".to_owned());
    }
    Ok(())
}
