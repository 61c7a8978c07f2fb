"""Mistakes of groups: records are lost, repeated or reordered; tasks get two owners or none; old metadata decides."""

from .mistake import Check, Edit, Mistake, Suite

STORING = "core/coordinators/src/share/partition/storing.rs"
ORDER = "core/coordinators/src/share/partition/order.rs"
RELEASING = "core/coordinators/src/share/partition/releasing.rs"
JOBS = "core/coordinators/src/group/share/jobs.rs"
RECONCILIATION = "core/coordinators/src/group/streams/reconciliation.rs"
OFFSET_FETCH = "server/src/api/k09_offset_fetch.rs"
CATCH_UP = "services.shard.try_to_catch_up().await;"
SHARE = Check(Suite.SIMULATION, "groups::share_groups_with_drawn_crashes", seeds=20)
SHARE_CLUSTER = Check(Suite.SIMULATION, "groups::share_groups_in_a_cluster")
ORDERED = Check(Suite.SIMULATION, "ordered::keys_stay_in_order", seeds=16)
STREAMS = Check(Suite.SIMULATION, "groups::streams_groups_with_drawn_crashes", seeds=20)
STREAMS_CLUSTER = Check(Suite.SIMULATION, "groups::streams_groups_in_a_cluster")
LAGGING = Check(Suite.SIMULATION, "groups::topics_change_while_catalogs_lag")
MODEL = Check(Suite.COORDINATORS, "group::tests::share::model")


def never(file: str, condition: str) -> list[Edit]:
    return [Edit(file, condition, f"{condition} && !PLANTED")]


def before(file: str, right: str, planted: str) -> list[Edit]:
    return [Edit(file, right, f"{planted} {right}")]


MISTAKES = {
    "1": Mistake(
        "a share coordinator loads only its snapshots",
        before(
            "core/coordinators/src/share/state/load.rs", "(StateRecord::Update(update), Some(before)) =>",
            "(StateRecord::Update(_), _) if PLANTED => return,",
        ),
        [SHARE, SHARE_CLUSTER],
    ),
    "2": Mistake(
        "a new leader skips the records that were in flight",
        before(
            STORING, "window.extend(offsets.start, Delivery::NEW);",
            "let skipped = Delivery::stored(Outcome::Archived, 0, 0);"
            "if PLANTED { window.extend(offsets.start, skipped); }",
        ),
        [SHARE, SHARE_CLUSTER],
    ),
    "3": Mistake(
        "a new leader forgets the acknowledgements beyond the start offset",
        before(STORING, "DeliveryState::ACKNOWLEDGED =>", "_ if PLANTED => Outcome::Available,"),
        [SHARE, SHARE_CLUSTER],
    ),
    "4": Mistake(
        "a loaded share group initializes its partitions again",
        before(
            "core/coordinators/src/group/share/records.rs",
            "Part::Partitions(value) =>", "Part::Partitions(_) if PLANTED => {}",
        ),
        [SHARE, MODEL],
    ),
    "5": Mistake("two initializations have one state epoch", never(JOBS, "used_epoch >= self.epoch"), [MODEL]),
    "6": Mistake("share state changes although record 15 failed", never(JOBS, "!self.unwritten.is_empty()"), [MODEL]),
    "7": Mistake(
        "a share member that missed a response does not get its assignment again",
        never("core/coordinators/src/group/share/heartbeat.rs", "reported_epoch != epoch"),
        [MODEL],
    ),
    "8": Mistake(
        "a task moves before its owner has closed it",
        before(RECONCILIATION, "revoking.is_empty() ||", "PLANTED ||"),
        [STREAMS, STREAMS_CLUSTER],
    ),
    "9": Mistake(
        "a loaded streams group forgets the tasks that are being revoked",
        [Edit(
            "core/coordinators/src/group/streams/records.rs", "&value.active_tasks_pending_revocation,",
            "if PLANTED { &value.warmup_tasks } else { &value.active_tasks_pending_revocation },",
        )],
        [STREAMS],
    ),
    "10": Mistake(
        "a streams member never gets the tasks that it had to wait for",
        before(RECONCILIATION, "unreleased.is_empty()", "PLANTED ||"),
        [STREAMS, STREAMS_CLUSTER],
    ),
    "11": Mistake(
        "a key goes on before the end of its record is stored",
        [Edit(
            STORING, "delivery.storage = Storage::Writing);",
            "delivery.storage = Storage::Writing);"
            "if let Some(order) = &mut self.order && PLANTED { order.end_write(start, &mut self.window); }",
        )],
        [ORDERED],
    ),
    "12": Mistake(
        "a new leader does not wait for the workers of the old one",
        before(STORING, "partition.expire(now);", "if PLANTED { partition.takeover = None; }"),
        [ORDERED],
    ),
    "13": Mistake("a lost connection frees its keys at once", never(RELEASING, "if settings.is_ordered"), [ORDERED]),
    "14": Mistake(
        "a released record lets its key go on",
        [Edit(ORDER, "all(Kind::Writing).filter(|(_, it)|", "all(Kind::Writing).filter(|(_, it)| PLANTED ||")],
        [ORDERED],
    ),
    "15": Mistake(
        "a pause does not grow",
        before(RELEASING, "let pause_ms =", "let factor = if PLANTED { 1 } else { factor };"),
        [ORDERED],
    ),
    "16": Mistake(
        "a batch is due after half of the delay",
        before(
            "core/coordinators/src/share/partition/delay.rs", "let due_ms =",
            "let delay_ms = if PLANTED { delay_ms / 2 } else { delay_ms };",
        ),
        [ORDERED],
    ),
    "17": Mistake(
        "a handover leaves out the records that workers still hold",
        before(
            "core/coordinators/src/share/partition/handover.rs", "Some(Outstanding { takeover: self.takeover, locks })",
            "if PLANTED { locks.clear(); }",
        ),
        [ORDERED],
    ),
    "18": Mistake(
        "a handover also serves the leader after the next",
        before("server/src/share/handover.rs", "follows && (", "PLANTED ||"),
        [ORDERED],
    ),
    "19": Mistake(
        "a partition that the coordinator's shard does not know counts as deleted",
        before("server/src/coordination/transactions.rs", "current.as_ref().is_some_and(", "PLANTED ||"),
        [LAGGING],
    ),
    "20": Mistake(
        "an offset outlasts its topic",
        never("core/coordinators/src/group/deleted_topics.rs", "stored != Uuid::ZERO && stored != id"),
        [LAGGING],
    ),
    "21": Mistake(
        "a share group chooses its start by the metadata that its node has",
        before("server/src/share/loading.rs", "self.shard.current_catalog().await.is_some()", "PLANTED ||"),
        [LAGGING],
    ),
    "22": Mistake(
        "an OffsetFetch trusts the metadata that its node has",
        [Edit(OFFSET_FETCH, CATCH_UP, f"if !PLANTED {{ {CATCH_UP} }}")],
        [LAGGING],
    ),
    "23": Mistake(
        "a coordinator takes the leader of a new topic for that of the deleted one",
        never("server/src/api/k24_add_partitions_to_txn.rs", "let allowed = if is_in_doubt"),
        [LAGGING],
    ),
}
