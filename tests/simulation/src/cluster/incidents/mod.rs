//! Incidents: the faults of operators and disks, which take several steps.
//!
//! One incident runs at a time, and other faults strike in the middle of it. It ends once every replica is in sync
//! again. A step that takes minutes fails the run.

mod compaction;
mod disks;
mod outages;
mod sequences;

use bytes::Bytes;
use corelane_core::record::{BatchBuilder, BatchOptions};

use super::Cluster;
use super::checks::out_of_sync;
use super::clients::{PRODUCE_VERSION, RETRY_MS, produce_request};
use crate::disk::Crash;
use crate::promises::Partition;
use crate::sys::wall_at;
pub(super) use sequences::ENDS_MAX;
pub use sequences::{COMPACTED_LEDGER, Cause, End, ROLLING_LEDGER, Sequence};

/// Longest wait for one step. All other faults end sooner.
const STEP_MS_MAX: u64 = 150_000;
/// Time after which a service manager kills a process that does not stop.
const STOP_MS_MAX: u64 = 10_000;

/// Brokers are identified by their index. An `end` of `None` is a clean stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Incident {
    /// One node ends, and returns damaged.
    Mishap { broker: usize, end: Option<Crash>, damage: Damage },
    /// All nodes end, and `broker` is the last to do so. It returns after `down_ms`, the others after `others_down_ms`.
    Outage { broker: usize, end: Option<Crash>, damage: Option<Damage>, down_ms: u64, others_down_ms: u64 },
    /// So many machines, from that of `broker` on, restart with other addresses.
    NewAddresses { broker: usize, count: usize },
    /// One disk is full. The other nodes must go on.
    OneDiskFull { broker: usize, ms: u64 },
    /// All disks are full. After `ms`, and a restart of all nodes if they have an `end`, consumers must read, and the
    /// deletion of a topic must let producers go on.
    AllDisksFull { ms: u64, end: Option<Option<Crash>> },
    /// The second data directory of a node fails. The other nodes must go on, and the node must start without it.
    FailedDirectory { broker: usize, ms: u64, restarts: bool },
    /// No sync of a node ends. The other nodes must go on.
    HangingSyncs { broker: usize, ms: u64 },
    /// The active controller is killed while each sync takes so long. The quorum must commit again.
    SlowElection { sync_ms: u64 },
    /// A replica misses a tombstone and an abort marker, and stays away while the others compact.
    AwayDuringCompaction { broker: usize, end: Option<Crash>, ms: u64 },
    /// A follower of the topic with unclean elections misses records for `ms`, and then is its only live replica.
    UncleanElection { end: Option<Crash>, ms: u64 },
    /// Several processes of a node end in a row.
    Sequence(Sequence),
}

/// The harm that a node's data come to while it is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// It loses power, however the other nodes end.
    LostTails,
    /// Its directories are replaced by an older copy, for which the node was stopped if it `is_cold`.
    Restored { age_ms: u64, is_cold: bool },
    /// Its directories are emptied, and formatted again.
    Emptied,
    /// The folders of all its partitions with the index 0 are removed.
    LostFolders,
    /// Those folders stay, but without their segments. A clean stop then still counts as one.
    LostSegments,
    /// Its second data directory is taken out of `log.dirs`.
    DiskTakenOut,
}

impl Cluster {
    /// Begins an incident, unless one is in progress.
    pub(super) fn begin_incident(&self, incident: Incident) {
        if !self.no_incident.is_raised() {
            return;
        }
        self.no_incident.lower();
        let cluster = self.clone();
        self.executor().spawn_client("incident", async move {
            cluster.go_through(incident).await;
            cluster.until_whole().await;
            cluster.no_incident.raise();
        });
    }

    async fn go_through(&self, incident: Incident) {
        match incident {
            Incident::Mishap { broker, end, damage } => self.mishap(broker, end, damage).await,
            Incident::Outage { broker, end, damage, down_ms, others_down_ms } => {
                self.outage(broker, end, damage, down_ms, others_down_ms).await;
            }
            Incident::NewAddresses { broker, count } => self.change_addresses(broker, count).await,
            Incident::OneDiskFull { broker, ms } => self.fill_one_disk(broker, ms).await,
            Incident::AllDisksFull { ms, end } => self.fill_all_disks(ms, end).await,
            Incident::FailedDirectory { broker, ms, restarts } => self.fail_directory(broker, ms, restarts).await,
            Incident::HangingSyncs { broker, ms } => self.hang_syncs(broker, ms).await,
            Incident::SlowElection { sync_ms } => self.elect_slowly(sync_ms).await,
            Incident::AwayDuringCompaction { broker, end, ms } => self.miss_compaction(broker, end, ms).await,
            Incident::UncleanElection { end, ms } => self.elect_uncleanly(end, ms).await,
            Incident::Sequence(sequence) => self.end_in_a_row(sequence).await,
        }
    }

    /// Repeats an attempt until it succeeds. `what` describes the success.
    async fn step(&self, what: &str, mut attempt: impl AsyncFnMut() -> bool) {
        self.executor().trace(format_args!("incident: waits until {what}"));
        let give_up = self.executor().now().plus_ms(STEP_MS_MAX);
        while !attempt().await {
            let state = || out_of_sync(&self.clients.controller.image()).unwrap_or("all are in sync".to_owned());
            assert!(self.executor().now() < give_up, "not within {STEP_MS_MAX} ms: {what}; {}", state());
            self.executor().sleep_ms(RETRY_MS).await;
        }
    }

    fn is_whole(&self) -> bool {
        self.nodes.iter().all(|node| node.serves()) && out_of_sync(&self.clients.controller.image()).is_none()
    }

    async fn until_whole(&self) {
        self.step("every node serves, and is in sync", async || self.is_whole()).await;
    }

    async fn until_new_commit(&self) {
        let now = wall_at(self.executor().now());
        self.step("the quorum commits", async || self.clients.controller.image().position.appended_at > now).await;
    }

    /// Ends nodes, which then stay down. Crashes strike together, and clean stops one after another.
    async fn take_down(&self, brokers: impl IntoIterator<Item = usize>, end: Option<Crash>) {
        for node in brokers.into_iter().map(|broker| &self.nodes[broker]) {
            node.keep_down();
            if end.is_none() && node.runs() {
                node.restart(0);
                let give_up = self.executor().now().plus_ms(STOP_MS_MAX);
                self.step("a node stops", async || !node.runs() || self.executor().now() >= give_up).await;
            }
            if node.runs() {
                node.crash(end.unwrap_or(Crash::Kill), 0);
            }
        }
        // The crashes are carried out meanwhile.
        self.executor().sleep_ms(1).await;
    }

    async fn bring_up(&self, broker: usize) {
        self.nodes[broker].let_start();
        self.step("a node starts", async || self.nodes[broker].serves()).await;
    }

    /// Sends a batch to the leader once, and returns whether it is acknowledged.
    async fn offer(&self, partition: Partition, batch: Bytes) -> bool {
        let answer = self.clients.call_leader(partition, PRODUCE_VERSION, &produce_request(partition, batch)).await;
        answer.is_some_and(|answer| answer.responses[0].partition_responses[0].error_code.is_none())
    }

    /// Writes a record at least once, to a topic that the history does not know.
    async fn write(&self, partition: Partition, key: &str, value: Option<&[u8]>) {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(wall_at(self.executor().now()), Some(key.as_bytes()), value, &[]);
        let batch = builder.build().expect("is small");
        self.step("a record is written", async || self.offer(partition, batch.bytes().clone()).await).await;
    }
}
