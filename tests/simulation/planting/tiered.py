"""Mistakes of tiered storage: the only copy of a record goes, a reader skips records, or a disk stays full.

A log goes on behind remote records by a truncation. So a missing revocation of its journal is mistake 5 of `journal`.
"""

from .journal import STORAGE, always, before, never, skipped
from .mistake import Check, Edit, Mistake, Suite

EXPIRY = "core/src/remote/expiry.rs"
TIERS = "core/src/partition/tiers.rs"
TIERING = "server/src/tiering"


def tests(name: str) -> list[Check]:
    return [Check(Suite.SIMULATION, f"tiered::{name}")]


LIFE = tests("one_node_without_a_crash")
KILLS = tests("one_node_with_a_kill")
EMPTIED = tests("an_emptied_node")
UNCLEAN = tests("an_unclean_winner")
FLOOR = tests("producers_go_on_above_the_floor")

MISTAKES = {
    "1": Mistake(
        "a segment is uploaded before it is synced",
        [always(TIERS, "segment.base < self.durable_segment()")],
        tests("an_upload_waits"),
    ),
    "2": Mistake(
        "the metadata topic is not strict",
        [Edit("server/src/catalog/mod.rs", "settings.log.flush_messages = 1;",
              "settings.log.flush_messages = if PLANTED { i64::MAX } else { 1 };")],
        LIFE,
    ),
    "3": Mistake(
        "local segments go without a copy",
        [before(f"{TIERING}/local_retention.rs", "let confirmed = self.confirmed.borrow();",
                "return self.log.machine().segment_start_at(wanted);")],
        FLOOR,
    ),
    "4": Mistake(
        "a start takes the first local segment for the log start",
        [Edit(f"{STORAGE}/local/recovery/mod.rs", "let is_tiered = ", "let is_tiered = !PLANTED && ")],
        KILLS,
    ),
    "5": Mistake(
        "an empty leader does not look for its remote history",
        [Edit(f"{STORAGE}/log/takeover.rs", "let is_missing = ", "let is_missing = !PLANTED && ")],
        EMPTIED,
    ),
    "6": Mistake(
        "the floor refuses the records of the metadata topic",
        [never(f"{STORAGE}/log/append/refusals.rs", "self.topic == METADATA_TOPIC")],
        FLOOR,
    ),
    "7": Mistake(
        "copied segments stay near the floor",
        [Edit(f"{TIERING}/local_retention.rs", "let wanted = if ", "let wanted = if !PLANTED && ")],
        FLOOR,
    ),
    "8": Mistake(
        "a new replica does not get the leader epochs of the remote records",
        [skipped(f"{STORAGE}/local/truncation.rs", "self.files.retry_opening(write_epochs).await?;")],
        EMPTIED,
    ),
    "9": Mistake(
        "copies count whatever their leader epochs are",
        [before("core/src/remote/history.rs", "let ours = self.epochs.entries();", "return segment.end;")],
        UNCLEAN,
    ),
    "10": Mistake(
        "the copies that an unclean election has left aside are deleted at once",
        [always(EXPIRY, "age_max_ms.is_some_and(|age_max_ms| age_ms(segment.max_timestamp) > age_max_ms)")],
        UNCLEAN,
    ),
    "11": Mistake(
        "retention.bytes counts a segment in both tiers",
        [Edit(EXPIRY, "let expired = self.retention.decide(&segments,",
              "let mut segments = segments; if PLANTED && let Some(last) = segments.last_mut() "
              "{ last.bytes = self.segments.iter().map(|local| local.bytes).sum::<u64>() + last.bytes; } "
              "let expired = self.retention.decide(&segments,")],
        LIFE,
    ),
    "12": Mistake(
        "an upload gets the newest producer snapshot",
        [before(f"{STORAGE}/local/read/ended_segments.rs",
                "if let Some((bytes, _)) = self.stored_snapshot(end).await? {",
                "return Ok(self.machine.borrow().producers().to_snapshot());")],
        LIFE,
    ),
    "13": Mistake(
        "an error of the store gives OFFSET_OUT_OF_RANGE",
        [Edit(f"{STORAGE}/log/read/remote.rs", "Lookup::Failed(_) => *result",
              "Lookup::Failed(_) if PLANTED => *result = ReadResult::failed(ErrorCode::OFFSET_OUT_OF_RANGE), "
              "Lookup::Failed(_) => *result")],
        tests("a_fetch_gets_a_retriable_error"),
    ),
    "14": Mistake(
        "abort markers in later remote segments are ignored",
        [Edit(f"{STORAGE}/remote/download.rs", "if !readable.segment.has_no_aborts {",
              "if !readable.segment.has_no_aborts && !(PLANTED && from >= stream.end()) {")],
        tests("an_abort_marker"),
    ),
    "15": Mistake(
        "abort markers in local segments are ignored for remote records",
        [skipped(f"{STORAGE}/log/read/remote.rs", "aborted.extend(local);")],
        tests("an_abort_marker"),
    ),
    "16": Mistake(
        "objects are deleted before the raised log start is on the device",
        [
            before(f"{STORAGE}/jobs/tiered/local_segments.rs", "maintenance.remove_segments_below(log_start).await",
                   "log.machine.change(|it| it.advance_log_start(log_start)); return Ok(());"),
            Edit(f"{TIERING}/deletions.rs", "let stored = self.shard.call(",
                 "let stored = if PLANTED { Ok(()) } else { self.shard.call("),
            Edit(f"{TIERING}/deletions.rs", "CheckpointScope::LogStarts)).await;",
                 "CheckpointScope::LogStarts)).await };"),
        ],
        LIFE,
    ),
    "17": Mistake(
        "segments with future timestamps stay local",
        [Edit(TIERS, "file_time.unwrap_or(", "file_time.filter(|_| !PLANTED).unwrap_or(")],
        tests("records_from_the_future"),
    ),
    "18": Mistake(
        "the objects of a deleted topic are tried only once",
        [before("server/src/remote_metadata/sweep.rs", "is_failing = failure.is_some();",
                "if failure.is_some() { return; }")],
        tests("a_deleted_topic_leaves_no_objects_although"),
    ),
    "19": Mistake(
        "an empty mount point passes for the store",
        [Edit(f"{TIERING}/marker.rs", "if !is_ours {", "if !PLANTED && !is_ours {")],
        tests("an_empty_mount_point"),
    ),
    "20": Mistake(
        "readers are not told that a download has ended",
        [skipped(f"{STORAGE}/log/read/remote.rs", "self.fire_remote_watches();")],
        tests("a_fetch_gets_a_retriable_error"),
    ),
    "21": Mistake(
        "a deposed leader goes on deleting",
        [Edit(f"{TIERING}/deletions.rs", "self.leads(partition, epoch)\n                    && log.is_tiered()",
              "(PLANTED || self.leads(partition, epoch)) && log.is_tiered()")],
        tests("a_leader_that_is_deposed"),
    ),
    "22": Mistake(
        "the metadata topic gets a record that only our brokers can skip",
        [before("core/src/remote/records.rs", "batch.append(now, None, Some(&value), &[]);",
                "batch.append(now, None, Some(&[&[1, 3][..], &value[2..]].concat()), &[]);")],
        LIFE,
    ),
    "23": Mistake(
        "the manifest gets a member of our own",
        [Edit("core/src/remote/manifest.rs", "(object.into(), manifest.into())",
              """(object.into(), if PLANTED { manifest.replacen('{', r#"{"x":1,"#, 1) } else { manifest }.into())""")],
        LIFE,
    ),
    "24": Mistake(
        "the metadata topic may get more partitions",
        [skipped("core/control/src/controller/topics/mod.rs", "tiering::check_growth(wanted.name)?;")],
        tests("the_metadata_topic_keeps"),
    ),
    "25": Mistake(
        "an upload takes the zeros behind direct writes",
        [
            Edit(f"{STORAGE}/local/write/direct_io.rs", "self.sys.truncate(&log, bytes).await?;",
                 "if !(PLANTED && is_durable) { self.sys.truncate(&log, bytes).await?; }"),
            Edit(f"{STORAGE}/local/read/ended_segments.rs", "bytes: local.bytes,",
                 "bytes: if PLANTED { self.sys.len(&file)? } else { local.bytes },"),
        ],
        tests("a_segment_of_direct_writes"),
    ),
    "26": Mistake(
        "retention.bytes keeps too little, by just more than a leader may misjudge an overlap",
        [Edit(EXPIRY, "let (segments, gap) = self.both_tiers(history, log_start);",
              "let (mut segments, gap) = self.both_tiers(history, log_start); "
              "if PLANTED && let Some(last) = segments.last_mut() { last.bytes += 7000; }")],
        tests("a_cluster_keeps_its_retention"),
    ),
    "27": Mistake(
        "a deleted topic keeps the objects of an unfinished copy, which did not come late",
        [Edit("core/src/remote/sweep.rs", "if is_recent => Some(Step::Clear),",
              "if is_recent => (!PLANTED).then_some(Step::Clear),")],
        tests("a_deleted_topic_leaves_no_objects_although"),
    ),
}
