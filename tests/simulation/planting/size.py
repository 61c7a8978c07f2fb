"""Mistakes that only show when a pool is full, or in the shortcuts that a large broker needs."""

from .mistake import Check, Edit, Mistake, Suite

MISTAKES = {
    "1": Mistake(
        "followers queue for memory behind the producers that wait for them",
        [Edit("server/src/connection/table.rs", "&& may_follow() {", "&& may_follow() && !PLANTED {")],
        [Check(Suite.SIMULATION, "overload::a_burst")],
    ),
    "2": Mistake(
        "the cache of files forgets those that responses hold",
        [Edit("server/src/storage/local/log_files.rs", "let is_in_use = ", "let is_in_use = !PLANTED && ")],
        [Check(Suite.SIMULATION, "overload::readers")],
    ),
    "3": Mistake(
        "a time index that has lost its end is trusted after a loss of power",
        [Edit("core/src/log/recovery/scan.rs", "let proof = ", "if PLANTED { return Offset(i64::MAX); } let proof = ")],
        [Check(Suite.PYTEST, "directory/test_old_logs.py::test_a_loss_of_power_costs_the_end_of_a_segment")],
    ),
    "4": Mistake(
        "DeleteRecords does not checkpoint a log start within a segment",
        [Edit("server/src/shard/partitions.rs", "|| log.may_store", "|| !PLANTED && log.may_store")],
        [Check(Suite.PYTEST, "directory/test_checkpoints.py::test_a_deletion_writes_only_the_raised_log_starts")],
    ),
}
