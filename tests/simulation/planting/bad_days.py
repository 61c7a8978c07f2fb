"""Mistakes that do harm only after a fault of an operator or a disk."""

from .mistake import Check, Edit, Mistake, Suite

MISTAKES = {
    "1": Mistake(
        "the worst copy wins an election",
        [Edit(
            "core/src/controller/best_copy.rs", "    let is_last = |it: &Replica|",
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
        )],
        [Check(Suite.SIMULATION, "bad_days::a_replica_is_away_during_compaction")],
    ),
}
