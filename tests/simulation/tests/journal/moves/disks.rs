//! The disks of a scenario's node, and the requests that move a log between them.

use corelane_core::base::{Monotonic, NodeId, Uuid};
use corelane_core::log::MetaProperties;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::AlterReplicaLogDirsRequest;
use corelane_core::protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use corelane_simulation::executor::Group;
use corelane_simulation::promises::Partition;
use corelane_simulation::reading;

use crate::journal::node::{Node, ROOT};
use crate::journal::{ORDERS, SMALL_BYTES};

pub(super) static DISKS: [&str; 2] = ["/data/one", "/data/two"];
const MOVE_MS_MAX: u64 = 10_000;
/// Shorter than most operations of the disk.
const POINT_POLL_NS: u64 = 20_000;

#[derive(Clone, Copy, Debug)]
pub(super) enum Absence {
    /// Each operation fails.
    Offline,
    /// It is not in `log.dirs`.
    Unlisted,
}

pub(super) fn request((topic, index): Partition, path: &'static str) -> AlterReplicaLogDirsRequest {
    let topics = vec![AlterReplicaLogDirTopic { name: topic.into(), partitions: vec![index] }];
    AlterReplicaLogDirsRequest { dirs: vec![AlterReplicaLogDir { path: path.into(), topics }] }
}

fn live_folder(disk: usize) -> String {
    format!("{}/{}-{}", DISKS[disk], ORDERS.0, ORDERS.1)
}

impl Node {
    pub(super) fn format_disks(&self) {
        self.directories.set(&DISKS);
        for (path, byte) in [ROOT, DISKS[0], DISKS[1]].into_iter().zip(1..) {
            let cluster_id = Uuid([9; 16]).to_string();
            let meta = MetaProperties { cluster_id, node_id: NodeId(1), directory_id: Some(Uuid([byte; 16])) };
            self.machine.make_directory(path);
            self.machine.put(format!("{path}/meta.properties"), Some(meta.to_text().into()));
        }
    }

    /// The paths of the log's folders, at any stage.
    pub(super) fn folders(&self) -> Vec<String> {
        let paths = |disk| self.machine.names(disk).into_iter().map(move |name| format!("{disk}/{name}"));
        DISKS.into_iter().flat_map(paths).filter(|path| path.contains(ORDERS.0)).collect()
    }

    pub(super) fn has_folder(&self, ending: &str) -> bool {
        self.folders().iter().any(|path| path.ends_with(ending))
    }

    pub(super) fn has_live_folder(&self, disk: usize) -> bool {
        self.folders().contains(&live_folder(disk))
    }

    pub(super) fn is_only_on(&self, disk: usize) -> bool {
        self.folders() == [live_folder(disk)]
    }

    pub(super) fn disk(&self) -> usize {
        usize::from(self.has_live_folder(1))
    }

    pub(super) async fn ask_for(&self, disk: usize) {
        let response = self.call(2, &request(ORDERS, DISKS[disk])).await;
        assert_eq!(response.results[0].partitions[0].error_code, ErrorCode::NONE);
    }

    /// Moves the log to the other disk, and repeats `work` meanwhile.
    pub(super) async fn move_while(&self, work: impl AsyncFn()) {
        let target = 1 - self.disk();
        let give_up = self.executor.now().plus_ms(MOVE_MS_MAX);
        self.ask_for(target).await;
        while !self.is_only_on(target) {
            assert!(self.executor.now() < give_up, "the move does not end: {:?}", self.folders());
            work().await;
            self.executor.sleep_ms(2).await;
        }
    }

    pub(super) async fn until_point(&self, point: u64) {
        while self.machine.points() < point {
            self.executor.sleep_until(Group::TEST, Monotonic(self.executor.now().0 + POINT_POLL_NS)).await;
        }
    }

    /// Starts and stops without a disk. The other one serves the log only from a live folder, and else keeps all.
    pub(super) async fn run_without(&self, disk: usize, absence: Absence) {
        let other = 1 - disk;
        let mut evidence = self.folders();
        evidence.retain(|path| {
            path.starts_with(DISKS[other])
                && !path.ends_with("-delete")
                && self.machine.file(format!("{path}/partition.metadata")).is_some()
        });
        match absence {
            Absence::Offline => self.machine.fail_directory(DISKS[disk]),
            // As without a move, the log would begin empty.
            Absence::Unlisted if evidence.is_empty() => return,
            Absence::Unlisted => self.directories.set(&DISKS[other..=other]),
        }
        let is_live = self.has_live_folder(other);
        self.start().await;
        if is_live {
            self.check().await;
            self.produce(ORDERS, 2, SMALL_BYTES).await;
        } else {
            let response = self.call(12, &reading::request(ORDERS, 0, 0)).await;
            assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::KAFKA_STORAGE_ERROR);
        }
        self.end(None).await;
        assert!(evidence.iter().all(|path| self.folders().contains(path)), "{evidence:?} became {:?}", self.folders());
        self.machine.mend_directory();
        self.directories.set(&DISKS);
    }
}
