"""The costliest mistakes of replication. Two simulations look for them."""

from .mistake import Check, Edit, Mistake, Suite

LEADER = "core/src/replication/leader.rs"
FOLLOWING = "server/src/replication/steps.rs"
PARTITION = "core/src/partition/mod.rs"

# Random histories of the state machines alone. Some mistakes need more luck than a few runs of whole brokers have.
HISTORIES = Check(Suite.CORE, "replication::tests::cluster::")


def provoked(test: str) -> list[Check]:
    """The histories, and whole brokers among the faults that provoke the mistake."""
    return [HISTORIES, Check(Suite.SIMULATION, f"provoked::{test}", seeds=2)]


MISTAKES = {
    "1": Mistake(
        "the high watermark counts the ISR that was asked for, before the controller has answered",
        [Edit(
            LEADER, "        self.isr.iter().copied().chain(proposed.filter(|id| !self.isr.contains(id)))\n",
            "        let proposed: Vec<NodeId> = proposed.collect();\n"
            "        if PLANTED && !proposed.is_empty() {\n"
            "            return proposed.into_iter();\n"
            "        }\n"
            "        let joining = proposed.into_iter().filter(|id| !self.isr.contains(id));\n"
            "        self.isr.iter().copied().chain(joining).collect::<Vec<_>>().into_iter()\n",
        )],
        provoked("a_smaller_isr_that_was_only_asked_for"),
    ),
    "2": Mistake(
        "a follower has what it was sent",
        [Edit(
            LEADER, "follower.log_end = Some(fetch.offset);",
            "follower.log_end = Some(if PLANTED { log_end } else { fetch.offset });",
        )],
        provoked("records_that_are_on_their_way"),
    ),
    "3": Mistake(
        "a broker that has lost records says that it had stopped cleanly",
        [Edit(
            # The first publication removes the marker, so it is written after that.
            "server/src/cluster/mod.rs", "        quorum.published_beyond(Offset(epoch.0)).await;\n",
            "        quorum.published_beyond(Offset(epoch.0)).await;\n"
            "        if PLANTED {\n"
            "            let clean = corelane_core::log::CleanShutdown { broker_epoch: epoch.0 }.to_text();\n"
            "            let file = shard.settings.data_directory.join(\".kafka_cleanshutdown\");\n"
            "            shard.sys.replace_file(&file, clean.into()).await.expect(\"there is room\");\n"
            "        }\n",
        )],
        provoked("a_loss_of_power_is_no_clean_stop"),
    ),
    "4": Mistake(
        "a follower joins the ISR before it has all that the last leader had committed",
        [Edit(
            LEADER,
            "        let has_all_committed =\n"
            "            joining.log_end.is_some_and(|end| end >= self.high_watermark && end >= self.epoch_start);\n",
            "        let needed = if PLANTED { Offset(0) } else { self.epoch_start };\n"
            "        let needed = self.high_watermark.max(needed);\n"
            "        let has_all_committed = joining.log_end.is_some_and(|end| end >= needed);\n",
        )],
        [HISTORIES],
    ),
    "5": Mistake(
        "a follower that has lost its disk counts as the one before",
        [
            Edit(
                LEADER, "if fetch.broker_epoch.is_some() && fetch.broker_epoch < newest {",
                "if !PLANTED && fetch.broker_epoch.is_some() && fetch.broker_epoch < newest {",
            ),
            Edit(
                LEADER, "let is_same_life = self.broker_epoch",
                "let is_same_life = PLANTED || self.broker_epoch",
            ),
            Edit(
                LEADER, "        let change = IsrChange {\n",
                "        let epoch = |id| member(id).broker_epoch.filter(|_| !PLANTED);\n"
                "        let member = |id| IsrMember { id, broker_epoch: epoch(id) };\n"
                "        let change = IsrChange {\n",
            ),
        ],
        [HISTORIES],
    ),
    "6": Mistake(
        "the high watermark moves with too few replicas in sync",
        [Edit(
            LEADER, "        if self.isr.len() < self.min_isr(rules) {\n            return self",
            "        if !PLANTED && self.isr.len() < self.min_isr(rules) {\n            return self",
        )],
        provoked("a_leader_that_is_alone_shows_nothing_new"),
    ),
    "7": Mistake(
        "a follower cuts its log at its high watermark",
        [Edit(
            FOLLOWING, "        truncation_point(machine.epochs(), machine.log_end(), leader_end)\n",
            "                let point = truncation_point(machine.epochs(), machine.log_end(), leader_end);\n"
            "                if PLANTED { machine.high_watermark() } else { point }\n",
        ), Edit(
            # Stands for the server in the histories.
            "core/src/replication/tests/broker.rs",
            "                log.truncate_to(truncation_point(&log.epochs, log.end, leader_end));\n",
            "                let point = truncation_point(&log.epochs, log.end, leader_end);\n"
            "                log.truncate_to(if PLANTED { *high_watermark } else { point });\n",
        )],
        [HISTORIES],
    ),
    "8": Mistake(
        "a leader epoch is not written down when it begins",
        [
            Edit(
                "core/src/partition/replica.rs", "            self.epochs.assign(epoch, self.log_end);\n",
                "            let _ = !PLANTED && self.epochs.assign(epoch, self.log_end);\n",
            ),
            Edit(
                PARTITION, "            epochs.assign(epoch, log_end);\n",
                "            let _ = !PLANTED && epochs.assign(epoch, log_end);\n",
            ),
        ],
        provoked("a_leader_epoch_that_is_forgotten"),
    ),
    "9": Mistake(
        "a log that is cut keeps its leader epochs",
        [Edit(
            PARTITION, "        self.log_start = before.log_start.clamp(self.log_start, self.log_end);\n",
            "        self.log_start = before.log_start.clamp(self.log_start, self.log_end);\n"
            "        if PLANTED {\n            self.epochs.clone_from(&before.epochs);\n        }\n",
        )],
        # The next append replaces such epochs, so whole brokers rarely show them.
        [Check(Suite.CORE, "a_fully_truncated_log_")],
    ),
    "11": Mistake(
        "a follower stamps batches with the leader epoch in which it fetches them",
        [Edit(
            FOLLOWING, "    let appended = log.append_replicated(batches).await",
            "    let stamp = |batch: corelane_core::record::Batch| {\n"
            "        if !PLANTED {\n"
            "            return batch;\n"
            "        }\n"
            "        let mut bytes = batch.bytes().to_vec();\n"
            "        bytes[12..16].copy_from_slice(&leader_epoch.0.to_be_bytes());\n"
            "        corelane_core::record::Batch::split_from(&mut bytes.into()).expect(\"is as before\")\n"
            "    };\n"
            "    let appended = log.append_replicated(batches.map(stamp)).await",
        )],
        provoked("records_of_earlier_leader_epochs"),
    ),
    "12": Mistake(
        "the old ISR holds again when the controller does not answer",
        [Edit(
            LEADER, "            IsrAnswer::Undecided => {}\n",
            "            IsrAnswer::Undecided if PLANTED => self.pending = None,\n"
            "            IsrAnswer::Undecided => {}\n",
        )],
        [HISTORIES],
    ),
    "13": Mistake(
        "a change of the ISR is asked for once",
        [Edit(
            "core/src/replication/alter_partition.rs", "            self.waiting.entry(key).or_insert(change);\n",
            "            if !PLANTED {\n"
            "                self.waiting.entry(key).or_insert(change);\n"
            "            }\n",
        )],
        [HISTORIES],
    ),
    "14": Mistake(
        "a follower goes on in the old leader epoch of the same leader",
        [
            Edit(
                "core/src/replication/fetcher.rs",
                "        if self.partitions.get(&partition)"
                ".is_some_and(|known| known.leader_epoch >= leader_epoch) {\n",
                "        let is_known = |known: &Followed| PLANTED || known.leader_epoch >= leader_epoch;\n"
                "        if self.partitions.get(&partition).is_some_and(is_known) {\n",
            ),
            Edit(
                "server/src/services/role_changes.rs",
                "            self.following.unfollow(key);\n            // A coordinator",
                "            if !PLANTED {\n"
                "                self.following.unfollow(key);\n"
                "            }\n"
                "            // A coordinator",
            ),
        ],
        provoked("a_new_leader_epoch_of_the_same_leader"),
    ),
    "15": Mistake(
        "heartbeats name a metadata record that is not applied",
        [Edit(
            "server/src/cluster/heartbeats.rs", "cluster.quorum.published_end().0 - 1,",
            "cluster.quorum.published_end().0 - i64::from(!PLANTED),",
        )],
        provoked("metadata_that_are_committed_late"),
    ),
    "20": Mistake(
        "followers get records up to the high watermark only",
        [Edit(
            "server/src/storage/log/read/mod.rs", "        let located = if item.follower.is_some() {",
            "        let sees_all = item.follower.is_some() && !PLANTED;\n"
            "        let located = if sees_all {",
        )],
        provoked("records_that_were_sent_and_did_not_arrive"),
    ),
    "21": Mistake(
        "a follower goes on behind records that it could not write",
        [Edit(
            PARTITION, "        self.log_end = self.written.offset;\n        self.epochs.truncate_to(self.log_end);\n",
            "        if PLANTED {\n            return;\n        }\n"
            "        self.log_end = self.written.offset;\n        self.epochs.truncate_to(self.log_end);\n",
        ), Edit(FOLLOWING, "if from == end {", "if from == end || PLANTED {")],
        provoked("a_follower_whose_disk_was_full"),
    ),
    "22": Mistake(
        "a follower joins the ISR with records that the leader has deleted",
        [Edit(LEADER, "joining.log_start >= Some(own_start);", "PLANTED || joining.log_start >= Some(own_start);")],
        [Check(Suite.SIMULATION, "deletions::a_follower_that_missed_a_deletion")],
    ),
    "23": Mistake(
        "records expire by the broker's own clock",
        [Edit(
            "server/src/storage/local/removal.rs", "clock.time(&self.sys)",
            "if PLANTED { self.sys.wall() } else { clock.time(&self.sys) }",
        )],
        [Check(Suite.SIMULATION, "clocks::a_clock_that_is_ahead")],
    ),
}
