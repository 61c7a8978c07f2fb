"""Mistakes of the tail cache: a reader gets bytes that its log does not have, or the cache is never used."""

from .mistake import Check, Edit, Mistake, Suite

TAIL = "server/src/storage/local/read/tail.rs"
TRUNCATION = Check(Suite.SIMULATION, "tail_cache::a_consumer_of_a_deposed_leader")
FAILED_WRITE = Check(Suite.SIMULATION, "tail_cache::a_failed_write")
COMPACTION = Check(Suite.SIMULATION, "tail_cache::a_compacted_segment")
DELETION = Check(Suite.SIMULATION, "tail_cache::a_new_topic")


def never_forgets(file: str) -> list[Edit]:
    """The log's next write would drop the stale bytes too, so the mistake needs both edits to do harm."""
    before = "let before = "
    return [
        Edit(f"server/src/storage/{file}", "self.tail.forget();", "if !PLANTED { self.tail.forget(); }"),
        Edit(TAIL, before, before + "if PLANTED { self.run.get() } else { None }.or_else(|| "),
        Edit(TAIL, "== (segment, position))", "== (segment, position)))"),
    ]


MISTAKES = {
    "1": Mistake("truncated records stay in the cache", never_forgets("local/write/write_out.rs"), [TRUNCATION]),
    "2": Mistake("a failed write stays in the cache", never_forgets("local/reload.rs"), [FAILED_WRITE]),
    "3": Mistake("an ended segment stays in the cache", never_forgets("local/write/segment_end.rs"), [COMPACTION]),
    "4": Mistake(
        "a read of an ended segment gets the bytes of the active one",
        [Edit(TAIL, "run.segment == segment", "(PLANTED || run.segment == segment)")],
        [COMPACTION],
    ),
    "5": Mistake(
        "a reader at the end does not make its log cache writes",
        [Edit(TAIL, "if behind_bytes <", "if !PLANTED && behind_bytes <")],
        [TRUNCATION, FAILED_WRITE, COMPACTION, DELETION],
    ),
}
