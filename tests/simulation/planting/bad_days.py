"""Mistakes that do harm only after a fault of an operator or a disk."""

from .mistake import Check, Edit, Mistake, Suite

RECOVERY = "server/src/storage/local/recovery/mod.rs"

MISTAKES = {
    "1": Mistake(
        "the worst copy wins an election",
        [Edit(
            "core/control/src/controller/best_copy.rs", "    let is_last = |it: &Replica|",
            "    if PLANTED {\n"
            "        return replicas.iter().filter(|it| it.end.is_some()).min_by_key(|it| it.end);\n"
            "    }\n"
            "    let is_last = |it: &Replica|",
        )],
        [Check(Suite.SIMULATION, "bad_days::a_restored_node_returns_last")],
    ),
    "2": Mistake(
        "tombstones and markers do not wait for the other replicas",
        [Edit(
            "core/src/log/compaction/expiry.rs", "last_offset < self.below &&",
            "(PLANTED && horizon != self.at) || last_offset < self.below &&",
        ), Edit(
            "server/src/replication/compaction.rs", "&& !log.is_first_copy.get()",
            "&& !PLANTED && !log.is_first_copy.get()",
        )],
        [Check(Suite.SIMULATION, "bad_days::a_replica_is_away_during_compaction")],
    ),
    "3": Mistake(
        "a batch behind a refused one gets OUT_OF_ORDER_SEQUENCE_NUMBER",
        [Edit("core/src/log/producers/in_flight.rs", "let follows = ", "let follows = !PLANTED && ")],
        [Check(Suite.SIMULATION, f"bad_days::{test}") for test in ("all_nodes_restart", "incidents_drawn")],
    ),
    "4": Mistake(
        "voters do not look for each other at new addresses",
        [Edit("core/control/src/quorum/moved_voters.rs", "node.key())?;", "node.key()).filter(|_| !PLANTED)?;")],
        [Check(Suite.SIMULATION, "bad_days::voters_get_new_addresses")],
    ),
    "5": Mistake(
        "a lost log is not noticed",
        [Edit("server/src/services/lost_logs.rs", "if partition.replicas", "if !PLANTED && partition.replicas")],
        [Check(Suite.SIMULATION, "bad_days::a_node_that_lacks_logs")],
    ),
    "6": Mistake(
        "the reserve file releases no space",
        [Edit("server/src/storage/disk/reserve_file.rs", "let mut is_spent = false;", "let mut is_spent = PLANTED;")],
        [Check(Suite.SIMULATION, "bad_days::all_nodes_restart")],
    ),
    "7": Mistake(
        "the controller does not learn the directory of a log whose creation hangs",
        [Edit("server/src/cluster/assignments.rs", "find(|it| it.is_stalled", "find(|it| !PLANTED && it.is_stalled")],
        [Check(Suite.SIMULATION, "failover::disks::syncs_hang_before_a_topic_is_created_in_two")],
    ),
    "8": Mistake(
        "a replica that has crashed stays eligible, which the controller's assertions see",
        [Edit(
            "core/control/src/controller/partition_change.rs", "self.elr.retain(|id| !self.lost.contains(id));",
            "self.elr.retain(|id| !self.lost.contains(id));\n"
            "if let Some(Cause::StoppedUncleanly(id)) = self.cause && PLANTED { self.elr.push(id); }",
        )],
        [Check(Suite.SIMULATION, "bad_days::a_node_without_its_tails")],
    ),
    "9": Mistake(
        "the high watermark goes too far, which the leader's assertions see",
        [Edit(
            "core/src/replication/leader.rs", "assert!(offset <= own_end,",
            "let offset = if PLANTED { own_end } else { offset };\nassert!(offset <= own_end,",
        )],
        [Check(Suite.SIMULATION, "bad_days::one_disk_is_full")],
    ),
    "10": Mistake(
        "a share partition forgets to move its start, which its assertions see",
        [Edit("core/coordinators/src/share/partition/window.rs", "if moves_start {", "if moves_start && !PLANTED {")],
        [Check(Suite.SIMULATION, "groups::share_groups_with_drawn_crashes", seeds=20)],
    ),
    "11": Mistake(
        "a log that hangs after a failed write is not noticed",
        [Edit("server/src/storage/log/append/stall.rs", "is_probing.get()", "is_probing.get() && !PLANTED")],
        [Check(Suite.SIMULATION, "failover::disks::syncs_hang_after_a_failed_write")],
    ),
    "12": Mistake(
        "a start after a kill takes the transaction indexes for synced",
        [Edit(
            RECOVERY, "|| with_transaction_index.contains(base))",
            "|| !PLANTED && with_transaction_index.contains(base))",
        )],
        [Check(Suite.SIMULATION, "crashes_in_a_row::aborted_records_stay_aborted")],
    ),
    "13": Mistake(
        "a compacted log rolls before it syncs, and a start takes every gap for compaction",
        [
            Edit("server/src/storage/local/write/segment_end.rs", "if is_compacted &&",
                 "if !PLANTED && is_compacted &&"),
            Edit(RECOVERY, "self.scope.may_be_compacted(next.base_offset)",
                 "(PLANTED || self.scope.may_be_compacted(next.base_offset))"),
        ],
        [Check(Suite.SIMULATION, "crashes_in_a_row::a_loss_of_power_at_a_roll")],
    ),
    "14": Mistake(
        "a start after a kill takes the producer snapshots for synced",
        [Edit(RECOVERY, ".chain(snapshots.iter()", ".chain(snapshots.iter().filter(|_| !PLANTED)")],
        [Check(Suite.SIMULATION, "crashes_in_a_row::a_clean_stop_syncs")],
    ),
}
