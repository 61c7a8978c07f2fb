"""Mistakes of the journal: a loss of power takes acknowledged records, a replay does harm, or producers wait."""

from .mistake import Check, Edit, Mistake, Suite

DURABILITY = "core/src/partition/durability.rs"
READING = "core/src/log/journal/reading.rs"
RING = "core/src/log/journal/ring.rs"
STORAGE = "server/src/storage"
ENTRIES = f"{STORAGE}/local/write/journaling.rs"
FILE = f"{STORAGE}/disk/journal/file.rs"
REPLAY = f"{STORAGE}/disk/journal/replay.rs"


def tests(*names: str) -> list[Check]:
    return [Check(Suite.SIMULATION, f"journal::{name}") for name in names]


def skipped(file: str, statement: str) -> Edit:
    return Edit(file, statement, f"if !PLANTED {{ {statement} }}")


def always(file: str, condition: str) -> Edit:
    return Edit(file, condition, f"(PLANTED || {condition})")


def never(file: str, condition: str) -> Edit:
    return Edit(file, condition, f"!PLANTED && {condition}")


def before(file: str, statement: str, planted: str) -> Edit:
    return Edit(file, statement, f"if PLANTED {{ {planted} }} {statement}")


IGNORES_EARLIER_BYTES = always(ENTRIES, "write.after <= journaling.end.get().max(machine.durable())")
IGNORES_TOKENS = skipped(REPLAY, "sys.open(folder.join(token.file().name()), OpenMode::Read).await?;")
WRAPS = tests("entries::a_ring_that_wraps")
EARLY_FETCH = tests("replicas::followers_fetch_before")

MISTAKES = {
    "1": Mistake(
        "journaled records count as synced, so a checkpoint skips their segments",
        [Edit(ENTRIES, "self.sync_below(self.journaling.end.get()).await",
              "PLANTED && self.machine.borrow().persisted() >= self.journaling.end.get()"
              " || self.sync_below(self.journaling.end.get()).await")],
        WRAPS,
    ),
    "2": Mistake(
        "an entry follows a large batch that is not synced",
        [
            IGNORES_EARLIER_BYTES,
            before(ENTRIES, "self.sync_instead(write.bytes).await;",
                   "if write.bytes >= JOURNAL_LARGE_WRITE_BYTES { return self.request_sync(); }"),
        ],
        tests("entries::a_small_write_after"),
    ),
    "3": Mistake(
        "an entry names a new segment that is not on the device",
        [Edit(ENTRIES, "journaling.segment.get() == Some(target.segment())",
              "journaling.segment.get().is_some_and(|it| PLANTED || it == target.segment())")],
        tests("entries::the_first_writes_after"),
    ),
    "4": Mistake(
        "an entry follows the unsynced records of a plain topic",
        [IGNORES_EARLIER_BYTES],
        tests("entries::a_topic_that_was_plain"),
    ),
    "5": Mistake(
        "a truncation leaves the entries valid",
        [Edit(f"{STORAGE}/log/reopen.rs", "frozen.revoke_entries_at_once().await?;",
              "if PLANTED { frozen.forget_tokens(); } frozen.revoke_entries_at_once().await?;"),
         Edit(ENTRIES, "impl<S: Sys> SoleWriter<'_, S> {",
              "impl<S: Sys> SoleWriter<'_, S> { pub fn forget_tokens(&self) { self.journaling.token_files.take(); }")],
        tests("replicas::truncated_records"),
    ),
    "6": Mistake(
        "a replay writes into any folder with the entry's name",
        [IGNORES_TOKENS],
        tests("entries::a_topic_that_is_deleted", "replicas::a_replica_that_moves"),
    ),
    "7": Mistake(
        "a cleaning leaves the entries valid",
        [Edit(f"{STORAGE}/jobs/compaction/pass.rs", "self.local.revoke_entries().await",
              "if PLANTED { Ok(()) } else { self.local.revoke_entries().await }")],
        tests("entries::a_segment_that_is_compacted"),
    ),
    "8": Mistake(
        "a replay needs the segments that retention has removed",
        [Edit(REPLAY, "Err(error) if matches!(", "Err(error) if !PLANTED && matches!(")],
        tests("entries::a_segment_that_is_deleted"),
    ),
    "9": Mistake(
        "a frame of an earlier round passes for a new one",
        [never(READING, "header.sequence < file.first_needed")],
        WRAPS,
    ),
    "10": Mistake(
        "a frame begins in the half-filled block of the one before it",
        [Edit(RING, "self.head.position + bytes as u64",
              "self.head.position + (if PLANTED { used - used % BLOCK_BYTES } else { bytes }) as u64")],
        WRAPS,
    ),
    "11": Mistake(
        "a start replays only the journals of its own shards",
        [Edit(REPLAY, "journal::is_file_name(name)",
              "journal::is_file_name(name)"
              " && !(PLANTED && **name >= journal::file_name(corelane_core::base::ShardId(sys.shards())))")],
        tests("starts::the_next_start_has_other_shards"),
    ),
    "12": Mistake(
        "a start removes the journal before the segments are synced",
        [skipped(REPLAY, "sys.sync_data(&log).await?;")],
        tests("starts::a_replay_is_interrupted"),
    ),
    "13": Mistake(
        "a stale journal is replayed over the records of another broker",
        [IGNORES_TOKENS],
        tests("starts::another_broker"),
    ),
    "14": Mistake(
        "a checkpoint frees the entries of a segment whose sync has failed",
        [skipped(FILE, "are_synced.set(false);")],
        tests("faults::a_failed_sync_of_a_segment"),
    ),
    "15": Mistake(
        "a damaged frame passes for the end of the journal",
        [never(READING, "found != wanted")],
        tests("starts::damage"),
    ),
    "16": Mistake(
        "a full ring overwrites frames that are needed",
        [never(RING, "start + end as u64 > self.tail.position + self.capacity")],
        tests("faults::a_full_journal"),
    ),
    "17": Mistake(
        "all logs of a full journal wait for its checkpoint",
        [always(FILE, "!self.pending.borrow().is_empty()")],
        tests("faults::a_full_journal"),
    ),
    "18": Mistake(
        "a checkpoint syncs all logs at once",
        [Edit(FILE, "(JOURNAL_SYNCS_AT_ONCE_MAX,", "(if PLANTED { 2000 } else { JOURNAL_SYNCS_AT_ONCE_MAX },")],
        tests("entries::a_checkpoint_of_a_thousand"),
    ),
    "19": Mistake(
        "the records of a failed frame are acknowledged",
        [skipped(FILE, "written?;")],
        tests("faults::a_failed_write_of_the_journal"),
    ),
    "20": Mistake(
        "a log loses its token when it is opened again",
        [Edit(f"{STORAGE}/local/recovery/interrupted_swap.rs", "Token::of(*file)", "PLANTED || Token::of(*file)")],
        tests("faults::a_log_that_is_opened_again"),
    ),
    "21": Mistake(
        "records are acknowledged before their frame is written",
        [before(FILE, "if !frame.zeros.is_empty() {",
                "in_flight.iter().for_each(|entry| entry.log.entry_written(entry.end));")],
        EARLY_FETCH + tests("workloads::producers"),
    ),
    "22": Mistake(
        "the high watermark does not wait for the leader's journal",
        [before(DURABILITY, "if self.settings.is_strict() { self.persisted_mark() }",
                "if self.replicates_early { return self.written; }")],
        EARLY_FETCH,
    ),
    "23": Mistake(
        "followers wait for the leader's journal",
        [skipped(f"{STORAGE}/local/open.rs", "machine.replicate_early();")],
        EARLY_FETCH,
    ),
    "24": Mistake(
        "a start replays nothing",
        [before(REPLAY, "let mut replayed = 0;", "return Ok(0);")],
        tests("replicas::three_replicas", "replicas::a_busy_cluster", "workloads::transactions"),
    ),
}
