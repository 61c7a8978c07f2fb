"""The costliest mistakes in the metadata quorum. A letter after the number names one form of a mistake."""

from .mistake import Check, Edit, Mistake, Suite

ELECTION = "core/control/src/quorum/election.rs"
FOLLOWER = "core/control/src/quorum/follower.rs"
LEADER = "core/control/src/quorum/leader/mod.rs"
LOG = "core/control/src/quorum/log.rs"
REPLICA = "core/control/src/quorum/replica.rs"
STORE = "server/src/quorum/store.rs"


def simulated(test: str) -> Check:
    return Check(Suite.SIMULATION, f"quorum::{test}")


SEEDS = Check(Suite.SIMULATION, "quorum::voters_with_faults_drawn_from_seeds", seeds=100)
MINORITY = simulated("images_and_snapshots_lack_the_records_of_a_minority")
EMPTIED_VOTE = simulated("an_emptied_disk_does_not_vote")

MISTAKES = {
    "1a": Mistake(
        "a vote is answered before quorum-state is written",
        [Edit(
            "server/src/quorum/answers.rs", "while !self.replica().is_state_written() {",
            "while !PLANTED && !self.replica().is_state_written() {",
        )],
        [SEEDS],
    ),
    "1b": Mistake(
        "a candidate asks for votes before quorum-state is written",
        [Edit(
            "core/control/src/quorum/requests.rs", "Role::Candidate(_) if self.is_written()",
            "Role::Candidate(_) if PLANTED && self.is_log_written() || self.is_written()",
        )],
        [SEEDS],
    ),
    "1c": Mistake(
        "the directory is not synced after quorum-state is renamed",
        [Edit(
            "server/src/sys/mod.rs", "            self.rename(beside, path).await?;\n",
            "            self.rename(beside, path.clone()).await?;\n"
            '            if PLANTED && path.ends_with("quorum-state") { return Ok(()); }\n',
        )],
        [SEEDS],
    ),
    "2": Mistake(
        "a voter fetches again before it has synced the last records",
        [Edit(
            FOLLOWER, "let sender = match self.is_written() {",
            "let is_early = PLANTED && self.is_state_written() && self.appending.is_none();\n"
            "let sender = match is_early || self.is_written() {",
        )],
        [SEEDS],
    ),
    "3": Mistake(
        "the leader counts its own records, which it does not sync; the followers sync theirs",
        [
            Edit(
                "server/src/storage/local/mod.rs", "    reserved_space: ReservedSpace,\n",
                "    reserved_space: ReservedSpace,\n    pub(crate) omits_sync: std::cell::Cell<bool>,\n",
            ),
            Edit(
                "server/src/storage/local/open.rs", "locks: Locks::default(),",
                "locks: Locks::default(), omits_sync: false.into(),",
            ),
            Edit(
                "server/src/storage/local/write/sync.rs",
                "        for log in logs {\n",
                "        for log in logs {\n"
                "            if self.omits_sync.get() { continue; }\n",
            ),
            Edit(
                STORE, "        let len = bytes.len() as u64;\n",
                "        let len = bytes.len() as u64;\n        self.partition.local.omits_sync.set(PLANTED);\n",
            ),
            Edit(
                STORE, "        self.check_synced().await?;\n",
                "        self.partition.local.omits_sync.set(false);\n        self.check_synced().await?;\n",
            ),
        ],
        [SEEDS],
    ),
    "4": Mistake(
        "records of older epochs move the high watermark before a record of the leader's epoch is on a majority",
        [Edit(LEADER, "reached.filter(|end| *end >", "reached.filter(|end| PLANTED || *end >")],
        [simulated("a_record_of_an_old_epoch_on_a_majority_is_not_committed")],
    ),
    "5": Mistake(
        "a leader goes on in the same epoch after a restart",
        [Edit(
            REPLICA, "            // It may have lost records of its epoch",
            "            QuorumState { leader: Some(leader), .. } if PLANTED && leader == own.0 => {\n"
            "                self.become_leader(self.voters().iter().map(|voter| voter.id).collect());\n"
            "            }\n"
            "            // It may have lost records of its epoch",
        )],
        [SEEDS],
    ),
    "6a": Mistake(
        "a set of voters counts from its commit on, and not from its append",
        [Edit(LOG, "self.tail_voters.back().map_or(", "self.tail_voters.back().filter(|_| !PLANTED).map_or(")],
        [simulated("a_new_voter_counts_from_the_append_of_its_record")],
    ),
    "6b": Mistake(
        "a set of voters still counts after its truncation",
        [Edit(LOG, "retain(|(end, _)| *end <= log_end)", "retain(|(end, _)| PLANTED || *end <= log_end)")],
        [simulated("a_truncated_change_of_the_voters_is_taken_back")],
    ),
    "7a": Mistake(
        "an emptied disk votes in the name of the lost one",
        [Edit(ELECTION, "if named.0.0 < 0 || names(", "if PLANTED || named.0.0 < 0 || names(")],
        [EMPTIED_VOTE],
    ),
    "7b": Mistake(
        "the leader counts the fetches of an emptied disk for the lost one",
        [Edit(
            "core/control/src/quorum/progress.rs",
            "|voter| names(voter.key,", "|voter| PLANTED || names(voter.key,",
        )],
        [simulated("an_emptied_disk_does_not_count_for_a_commit")],
    ),
    "7c": Mistake(
        "an emptied static voter, which has no directory id, votes as if it knew everything",
        [Edit(ELECTION, "&& self.may_have_lost_log() {", "&& !PLANTED && self.may_have_lost_log() {")],
        [EMPTIED_VOTE],
    ),
    "8a": Mistake(
        "a follower applies the uncommitted tail to its image",
        [Edit(
            FOLLOWER, "self.commit(partition.high_watermark);",
            "self.commit(if PLANTED { self.log.end() } else { partition.high_watermark });",
        )],
        [MINORITY],
    ),
    "8b": Mistake(
        "the leader publishes the records that only it has synced",
        [Edit(
            LOG, "        self.tail.push_back((batch, effect));\n",
            "        if PLANTED && let Some(effect) = &effect {\n"
            "            self.unpublished.add(effect.touched.clone());\n"
            "            self.committed = Arc::clone(&effect.image);\n"
            "        }\n"
            "        self.tail.push_back((batch, effect));\n",
        )],
        [MINORITY],
    ),
    "9a": Mistake(
        "a snapshot ends above the high watermark",
        [Edit(
            REPLICA, "is_valid.then(|| (Arc::clone(self.committed()),",
            "is_valid.then(|| (Arc::clone(if PLANTED { self.proposed() } else { self.committed() }),",
        )],
        [MINORITY],
    ),
    "9b": Mistake(
        "a snapshot ends inside a batch",
        [Edit(
            "server/src/metadata/snapshots.rs", "let position = contents.image.position;",
            "let mut position = contents.image.position;\n"
            "if PLANTED { position.end_offset = position.end_offset.plus(-1); }",
        )],
        [MINORITY],
    ),
    "9c": Mistake(
        "a snapshot ends inside a transaction, which only Kafka's leaders write",
        [Edit(REPLICA, "&& !self.log.is_in_transaction();", "&& (PLANTED || !self.log.is_in_transaction());")],
        [Check(Suite.CONTROL, "quorum::tests::follower::a_publication_within_a_transaction_loses_none_of_it")],
    ),
    "10a": Mistake(
        "a follower truncates its log below the high watermark, and goes on",
        [Edit(
            LOG, "        if end < committed || epoch < self.committed_epoch {\n",
            "        if end < committed || epoch < self.committed_epoch {\n"
            "            if PLANTED { *self = Self::default(); return Ok(()); }\n",
        )],
        [simulated("a_node_stops_rather_than_truncate_committed_records")],
    ),
    "10b": Mistake(
        "the high watermark falls: a new leader reports the one that it knew as a follower",
        [Edit(LEADER, "is_some_and(|leader| *end >", "is_some_and(|leader| PLANTED || *end >")],
        [SEEDS],
    ),
    "11": Mistake(
        "the election timeout does not grow after a failed candidacy",
        [Edit(REPLICA, "(_) => self.candidacies.min(", "(_) if !PLANTED => self.candidacies.min(")],
        [simulated("voters_with_slow_syncs_replace_their_leader")],
    ),
}
