"""The costliest mistakes in the decisions of a controller. A letter after the number names one form of a mistake."""

from .mistake import Check, Edit, Mistake, Suite

ACTIVE = "server/src/controller/proposing.rs"
HEARTBEATS = "core/control/src/controller/heartbeats.rs"
REGISTRATION = "core/control/src/controller/registration.rs"

# Kafka's controller gets the same requests.
JUDGE = Check(Suite.PYTEST, "controller/test_judge.py::test_answers_and_records_are_those_of_kafka")
CONCURRENT = Check(Suite.PYTEST, "controller/test_readable_log.py::test_concurrent_changes")
REPLAY = Check(Suite.PYTEST, "controller/test_readable_log.py::test_kafka_replays_concurrent_changes")
OLD_LEVEL = Check(Suite.PYTEST, "controller/test_readable_log.py::test_a_log_of_an_older_metadata_version_is_refused")
POWER_LOSS = Check(Suite.SIMULATION, "controller_crashes::a_loss_of_power_at_every_point")
HISTORIES = Check(Suite.CONTROL, "controller::tests::history::")

MISTAKES = {
    "3a": Mistake(
        "a decision is answered before it is synced",
        [Edit(
            # The records of the activation are still awaited, so that the node starts.
            ACTIVE, "if let Some(outcome) = proposed.committed()",
            "if PLANTED && !how.may_use_reserve && proposed.commit.is_ok() { return Ok(proposed.outcome); }\n"
            "if let Some(outcome) = proposed.committed()",
        )],
        [POWER_LOSS],
    ),
    "3b": Mistake(
        "the leader counts records that it has written and not synced",
        [Edit("server/src/metadata/log_options.rs", "if is_synced { 1 }", "if is_synced && !PLANTED { 1 }")],
        [POWER_LOSS],
    ),
    "12a": Mistake(
        "a record that Kafka cannot replay: two brokers have one directory",
        [Edit(REGISTRATION, "|| foreign.any(", "|| !PLANTED && foreign.any(")],
        [JUDGE],
    ),
    "12b": Mistake(
        "a record that Kafka cannot replay: changes that share a batch keep their own timestamps",
        [
            Edit(
                "core/control/src/quorum/leader/queue.rs", "                while self.next_joins(",
                "                let (first_count, first_at) = (values.len(), effect.image.position.appended_at);\n"
                "                while self.next_joins(",
            ),
            Edit(
                "core/control/src/quorum/leader/queue.rs",
                "data_batch(base_offset, epoch, effect.image.position.appended_at, &values)",
                "if PLANTED {\n"
                "    use corelane_core::record::{BatchBuilder, BatchOptions};\n"
                "    let options = BatchOptions { base_offset, leader_epoch: epoch, ..Default::default() };\n"
                "    let mut builder = BatchBuilder::new(options);\n"
                "    for (index, value) in values.iter().enumerate() {\n"
                "        let at = if index < first_count { first_at } else { effect.image.position.appended_at };\n"
                "        builder.append(at, None, Some(value), &[]);\n"
                "    }\n"
                "    builder.build().map_err(EncodeBatchError::Batch)\n"
                "} else {\n"
                "    data_batch(base_offset, epoch, effect.image.position.appended_at, &values)\n"
                "}",
            ),
        ],
        [CONCURRENT, REPLAY],
    ),
    "13a": Mistake(
        "a record has the newest version, and not the one that Kafka writes",
        [Edit(
            "core/src/metadata/record_codec.rs", "if change.cordoned_log_dirs.is_some() => 3,",
            "if PLANTED || change.cordoned_log_dirs.is_some() => 3,",
        )],
        [JUDGE],
    ),
    "13b": Mistake(
        "the controller leads a log whose metadata.version does not allow its records",
        [Edit("core/src/metadata/replay.rs", "let is_known = (", "let is_known = PLANTED && level == 29 || (")],
        [OLD_LEVEL],
    ),
    "14": Mistake(
        "a decision does not see the records that are in flight",
        [Edit(
            ACTIVE, "let drafting = ",
            "let seen = if PLANTED { self.quorum.committed() } else { Arc::clone(&basis.image) };\nlet drafting = ",
        ), Edit(
            ACTIVE, "job(&mut cluster, &Context::new(&basis.image,", "job(&mut cluster, &Context::new(&seen,",
        )],
        [CONCURRENT],
    ),
    "17a": Mistake(
        "a broker is registered unfenced",
        [Edit(REGISTRATION, "        fenced: true,\n", "        fenced: !PLANTED,\n")],
        [JUDGE],
    ),
    "17b": Mistake(
        "a broker is unfenced before it has applied its own registration",
        [Edit(HEARTBEATS, "if is_caught_up => Step::Unfence,", "if PLANTED || is_caught_up => Step::Unfence,")],
        [JUDGE],
    ),
    "18a": Mistake(
        "the broker epoch of a heartbeat is not checked",
        [Edit(
            HEARTBEATS, "registered(image, request.broker_id, request.broker_epoch) else {",
            "registered(image, request.broker_id, request.broker_epoch)\n"
            "        .or_else(|| image.broker(request.broker_id).filter(|_| PLANTED).map(AsRef::as_ref)) else {",
        )],
        [JUDGE],
    ),
    "18b": Mistake(
        "the broker epoch of a member of the ISR is not checked",
        [Edit("core/control/src/controller/alter_partition.rs", "let has_epoch = [", "let has_epoch = PLANTED || [")],
        [JUDGE],
    ),
    "19a": Mistake(
        "the ISR is emptied although the cluster has no ELR",
        [Edit(
            "core/control/src/controller/partition_change.rs", "(has_elr || forgets_lost || !self.isr.is_empty())",
            "(PLANTED || has_elr || forgets_lost || !self.isr.is_empty())",
        )],
        [JUDGE, HISTORIES],
    ),
    "19b": Mistake(
        "a broker stays in the ELR after an unclean stop",
        [Edit(REGISTRATION, "if is_clean {", "if PLANTED || is_clean {")],
        [JUDGE, HISTORIES],
    ),
    "19c": Mistake(
        "the minimum ISR changes without a ClearElr record",
        [Edit(
            "core/control/src/controller/min_isr.rs",
            "config.name == MIN_ISR =>", "!PLANTED && config.name == MIN_ISR =>",
        )],
        [JUDGE],
    ),
    "20": Mistake(
        "the leader epoch counts new leaders, and not the records that name a leader",
        [Edit(
            "core/src/metadata/apply.rs", "    if change.leader != LEADER_UNCHANGED {\n",
            "    if change.leader != LEADER_UNCHANGED && !(PLANTED && partition.leader == Some(change.leader)) {\n",
        )],
        [JUDGE, HISTORIES],
    ),
}
