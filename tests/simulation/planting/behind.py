"""Mistakes of write-behind: a kill takes acknowledged records, a replay does harm, or a reader gets wrong bytes."""

from .journal import STORAGE, always, before, never, skipped
from .mistake import Check, Edit, Mistake, Suite

BEHIND = f"{STORAGE}/disk/behind"
TAIL = f"{BEHIND}/tail.rs"
JOURNAL = f"{BEHIND}/journal.rs"
REPLAY = f"{STORAGE}/disk/journal/replay.rs"
MISSING = f"{STORAGE}/disk/journal/missing.rs"
WRITE = f"{STORAGE}/local/write"
POLICY = "core/src/log/write_behind.rs"


def tests(*names: str) -> list[Check]:
    return [Check(Suite.SIMULATION, f"journal::behind::{name}") for name in names]


WRAPS = tests("tails::a_ring_that_wraps")
GUARDS = tests("starts::both_guards")
DAMAGE = tests("starts::a_damaged_or_missing")

MISTAKES = {
    "1": Mistake(
        "the guard is not synced before the first acknowledgement",
        [before(f"{BEHIND}/files.rs", "return sys.sync_data(&file).await.map(|()| true);", "return Ok(true);")],
        GUARDS,
    ),
    "2": Mistake(
        "a clean stop leaves the guards",
        [skipped(f"{BEHIND}/mod.rs", "files::remove(&self.sys, &self.root, self.id()).await?;")],
        GUARDS,
    ),
    "3": Mistake(
        "only a start on the same boot replays",
        [before(REPLAY, "let mut replayed = 0;", "if kind == Kind::TornTail { return Ok(0); }")],
        WRAPS,
    ),
    "4": Mistake(
        "a torn journal is refused after a reboot",
        [Edit(REPLAY, "if kind == Kind::TornTail =>", "if !PLANTED && kind == Kind::TornTail =>")],
        tests("starts::a_journal_with_holes"),
    ),
    "5": Mistake(
        "a corrupt journal passes on the same boot",
        [never(REPLAY, "previous == PreviousRun::SameBoot")],
        DAMAGE,
    ),
    "6": Mistake(
        "a missing journal passes on the same boot",
        [Edit(MISSING, ".and(self.missing(*token));", ".and(self.missing(*token)).filter(|_| !PLANTED);")],
        DAMAGE,
    ),
    "7": Mistake(
        "a truncation leaves the token",
        [skipped(f"{WRITE}/journaling.rs", "self.leave_tail_journal().await?;"),
         skipped(f"{STORAGE}/local/reload.rs", "self.leave_tail_journal().await?;")],
        tests("replicas::truncated_records"),
    ),
    "8": Mistake(
        "a cleaning leaves the token",
        [Edit(f"{STORAGE}/jobs/compaction/pass.rs", "revoked.and(self.local.leave_tail_journal().await)",
              "if PLANTED { revoked } else { revoked.and(self.local.leave_tail_journal().await) }")],
        tests("tails::a_segment_that_is_compacted"),
    ),
    "9": Mistake(
        "frames are freed before their segments have them",
        [Edit(JOURNAL, "tail.pin()).min();", "tail.pin()).min().filter(|_| !PLANTED);")],
        WRAPS,
    ),
    "10": Mistake(
        "the ring reuses frames that its header still needs",
        [skipped(JOURNAL, "self.sys.write_at(file, FilePosition(0), headers).await?;")],
        WRAPS,
    ),
    "11": Mistake(
        "a failed write of a segment counts as done",
        [Edit(TAIL, "match this.run(path).await {",
              "match this.run(path).await.or_else(|it| if PLANTED { Ok(()) } else { Err(it) }) {")],
        tests("faults::a_failed_write_of_a_segment"),
    ),
    "12": Mistake(
        "a batch whose frame has failed is acknowledged at once",
        [never(TAIL, "!is_journaled")],
        tests("faults::a_failed_write_of_the_journal"),
    ),
    "13": Mistake(
        "no space is reserved before the acknowledgement",
        [before(TAIL, "let to = self.wanted_space.get();",
                "self.reserved.set(self.wanted_space.get()); return self.progress.raise();")],
        tests("faults::a_full_disk"),
    ),
    "14": Mistake(
        "a sync leaves out the tail",
        [skipped(f"{WRITE}/sync.rs", "self.store_tail().await?;")],
        tests("tails::a_sync_covers"),
    ),
    "15": Mistake(
        "a move copies a file that lacks its end",
        [skipped(f"{STORAGE}/local/read/mod.rs", "self.store_tail().await?;")],
        [Check(Suite.SIMULATION, "journal::moves::a_log_that_is_written_behind")],
    ),
    "16": Mistake(
        "a write through the page cache does not wait for the tail",
        [before(f"{WRITE}/behind.rs", "tail.end().await.map(|()| false)", "return Ok(false);")],
        tests("tails::other_writes_wait"),
    ),
    "17": Mistake(
        "a replay does not wait for the write of a killed process",
        [never(REPLAY, "kind != Kind::Strict")],
        tests("starts::a_replay_is_interrupted"),
    ),
    "18": Mistake(
        "a chunk is recycled before all of it is written",
        [Edit(TAIL, "|it: &mut TailChunk| (it.start.0 + 1)",
              "|it: &mut TailChunk| PLANTED && it.start <= stored || (it.start.0 + 1)")],
        WRAPS,
    ),
    "19": Mistake(
        "a frame ends within a block",
        [Edit("core/src/log/journal/gathering.rs", "slice(..padding_bytes)",
              "slice(..if PLANTED { 0 } else { padding_bytes })")],
        WRAPS,
    ),
    "20": Mistake(
        "a slow disk loses the page cache",
        [always(f"{BEHIND}/files.rs", "!is_trial")],
        tests("tails::only_a_busy_log"),
    ),
    "21": Mistake(
        "lagging readers lose the page cache",
        [Edit(POLICY, "&& !has_lagging_readers", "&& (PLANTED || !has_lagging_readers)")],
        [Check(Suite.CORE, "write_behind::")],
    ),
    "22": Mistake(
        "a replica acknowledges a batch before its frame is written",
        [Edit(TAIL, "journal.add(to, self.slices(position, end)).await;",
              "{ let added = journal.add(to, self.slices(position, end)); PLANTED || added.await };")],
        tests("tails::producers_and_readers", "replicas::each_replica_keeps"),
    ),
    "23": Mistake(
        "a segment that hangs holds up the other logs",
        [Edit(f"{BEHIND}/mod.rs", "Err(Shortfall::Slow) if self.options.is_forced => {}",
              "Err(_) if PLANTED => {} Err(Shortfall::Slow) if self.options.is_forced => {}")],
        tests("faults::a_segment_that_hangs"),
    ),
    "24": Mistake(
        "a start drops the records of a folder that was moved away",
        [Edit(MISSING, "gone.next()?;", "gone.next().filter(|_| !PLANTED)?;")],
        tests("starts::a_missing_folder"),
    ),
    "25": Mistake(
        "a start misses the folder of a deleted log",
        [skipped(f"{WRITE}/behind.rs", "member.abandon().await;")],
        tests("faults::a_start_does_not_miss"),
    ),
    "26": Mistake(
        "a start removes the tokens of logs that are still listed",
        [skipped(MISSING, "tail_files::unlist_members(sys, root, id).await?;")],
        tests("starts::a_replay_is_interrupted"),
    ),
    "27": Mistake(
        "a start after a clean stop does not look for tokens",
        [before(MISSING, "let mut found = find_tokens(",
                "if previous == PreviousRun::Stopped { return Ok(previous); }")],
        tests("starts::a_token_is_refused"),
    ),
    "28": Mistake(
        "a stall of a good disk costs the longest pause",
        [never(f"{BEHIND}/mod.rs", "cause.is::<Shortfall>()")],
        tests("faults::a_stall_of_a_good_disk"),
    ),
}
