"""Plants mistakes of replication into the broker, one at a time, and shows that the simulations find each.

    python3 tests/simulation/plant.py [NUMBER...]

The numbers are those of `MISTAKES`; without any, all are made. The working tree is copied and compiled once, with every
mistake behind a switch that an environment variable sets. Two simulations then look for each mistake:

- histories: random ones of the state machines alone (`core/src/replication/tests/cluster.rs`)
- clusters: whole brokers, among the faults that provoke the mistake (`tests/provoked.rs`)

Each test is also run without a mistake, and has to pass then. Ends with status 1 if it does not, or if a mistake is not
found. Takes some minutes to compile, and seconds for each mistake.
"""

import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

REPOSITORY = Path(__file__).resolve().parents[2]
WORK = REPOSITORY / "tests" / ".work"
COPY = WORK / "planted"
TARGET = WORK / "planted-target"
SWITCH = "CORELANE_PLANTED"
RUN_SECONDS_MAX = 600
# So many times longer than without a mistake is a run without end: a log that is cut again and again, for example.
SLOWDOWN_MAX = 30
HISTORIES = "replication::tests::cluster::"
PROVOKED = "provoked::"
LEADER = "core/src/replication/leader.rs"
FOLLOWING = "server/src/replication/steps.rs"
PARTITION = "core/src/partition/mod.rs"

# Tells both crates which mistake to make.
PLANTED = f"""
/// Whether this mistake is to be made.
#[must_use]
pub fn planted(mistake: u32) -> bool {{
    static MADE: std::sync::OnceLock<Option<u32>> = std::sync::OnceLock::new();
    *MADE.get_or_init(|| std::env::var("{SWITCH}").ok()?.parse().ok()) == Some(mistake)
}}
"""


class Edit(NamedTuple):
    file: str
    right: str
    planted: str


class Mistake(NamedTuple):
    about: str
    edits: list[Edit]
    # The test of whole brokers whose faults provoke it. Some mistakes need more luck than that has.
    provoked: str = ""


MISTAKES = {
    1: Mistake(
        "the high watermark counts the ISR that was asked for, before the controller has answered",
        [Edit(
            LEADER, "        self.isr.iter().copied().chain(proposed.filter(|id| !self.isr.contains(id)))\n",
            "        let proposed: Vec<NodeId> = proposed.collect();\n"
            "        if crate::planted(1) && !proposed.is_empty() {\n"
            "            return proposed.into_iter();\n"
            "        }\n"
            "        let joining = proposed.into_iter().filter(|id| !self.isr.contains(id));\n"
            "        self.isr.iter().copied().chain(joining).collect::<Vec<_>>().into_iter()\n",
        )],
        "a_smaller_isr_that_was_only_asked_for",
    ),
    2: Mistake(
        "a follower has what it was sent",
        [Edit(
            LEADER, "follower.log_end = Some(fetch.offset);",
            "follower.log_end = Some(if crate::planted(2) { log_end } else { fetch.offset });",
        )],
        "records_that_were_sent_and_did_not_arrive",
    ),
    3: Mistake(
        "a broker that has lost records says that it had stopped cleanly",
        [Edit(
            "server/src/cluster/mod.rs", "        cluster.broker_epoch.set(epoch);\n",
            "        cluster.broker_epoch.set(epoch);\n"
            "        if corelane_core::planted(3) {\n"
            "            let clean = corelane_core::log::CleanShutdown { broker_epoch: epoch.0 }.to_text();\n"
            "            let file = shard.settings.data_directory.join(\".kafka_cleanshutdown\");\n"
            "            shard.sys.replace_file(&file, clean.into()).await.expect(\"there is room\");\n"
            "        }\n",
        )],
        "a_loss_of_power_is_no_clean_stop",
    ),
    4: Mistake(
        "a follower joins the ISR before it has all that the last leader had committed",
        [Edit(
            LEADER,
            "        let has_all_committed =\n"
            "            joining.log_end.is_some_and(|end| end >= self.high_watermark && end >= self.epoch_start);\n",
            "        let needed = if crate::planted(4) { Offset(0) } else { self.epoch_start };\n"
            "        let needed = self.high_watermark.max(needed);\n"
            "        let has_all_committed = joining.log_end.is_some_and(|end| end >= needed);\n",
        )],
    ),
    5: Mistake(
        "a follower that has lost its disk counts as the one before",
        [
            Edit(
                LEADER, "if fetch.broker_epoch.is_some() && fetch.broker_epoch < newest {",
                "if !crate::planted(5) && fetch.broker_epoch.is_some() && fetch.broker_epoch < newest {",
            ),
            Edit(
                LEADER, "let is_same_life = self.broker_epoch",
                "let is_same_life = crate::planted(5) || self.broker_epoch",
            ),
            Edit(
                LEADER, "        let change = IsrChange {\n",
                "        let epoch = |id| member(id).broker_epoch.filter(|_| !crate::planted(5));\n"
                "        let member = |id| IsrMember { id, broker_epoch: epoch(id) };\n"
                "        let change = IsrChange {\n",
            ),
        ],
    ),
    6: Mistake(
        "the high watermark moves with too few replicas in sync",
        [Edit(
            LEADER, "        if self.isr.len() < self.min_isr(rules) {\n            return false;",
            "        if !crate::planted(6) && self.isr.len() < self.min_isr(rules) {\n            return false;",
        )],
        "a_leader_that_is_alone_shows_nothing_new",
    ),
    7: Mistake(
        "a follower cuts its log at its high watermark",
        [Edit(
            FOLLOWING, "        truncation_point(machine.epochs(), machine.log_end(), leader_end)\n",
            "                let point = truncation_point(machine.epochs(), machine.log_end(), leader_end);\n"
            "                if corelane_core::planted(7) { machine.high_watermark() } else { point }\n",
        ), Edit(
            # Stands for the server in the histories.
            "core/src/replication/tests/broker.rs",
            "                log.truncate_to(truncation_point(&log.epochs, log.end, leader_end));\n",
            "                let point = truncation_point(&log.epochs, log.end, leader_end);\n"
            "                log.truncate_to(if crate::planted(7) { *high_watermark } else { point });\n",
        )],
    ),
    8: Mistake(
        "a leader epoch is not written down when it begins",
        [
            Edit(
                "core/src/partition/replica.rs", "            self.epochs.assign(epoch, self.log_end);\n",
                "            let _ = !crate::planted(8) && self.epochs.assign(epoch, self.log_end);\n",
            ),
            Edit(
                PARTITION, "            epochs.assign(epoch, log_end);\n",
                "            let _ = !crate::planted(8) && epochs.assign(epoch, log_end);\n",
            ),
        ],
        "a_leader_epoch_that_is_forgotten",
    ),
    9: Mistake(
        "a log that is cut keeps its leader epochs",
        [Edit(
            PARTITION, "        self.log_start = before.log_start.clamp(first, self.log_end);\n",
            "        self.log_start = before.log_start.clamp(first, self.log_end);\n"
            "        if crate::planted(9) {\n            self.epochs.clone_from(&before.epochs);\n        }\n",
        )],
        "a_leader_epoch_that_is_forgotten",
    ),
    11: Mistake(
        "a follower stamps batches with the leader epoch in which it fetches them",
        [Edit(
            FOLLOWING, "    log.append_replicated(records.batches).await",
            "    let stamp = |batch: corelane_core::record::Batch| {\n"
            "        let mut bytes = batch.bytes().to_vec();\n"
            "        if corelane_core::planted(11) {\n"
            "            bytes[12..16].copy_from_slice(&leader_epoch.0.to_be_bytes());\n"
            "        }\n"
            "        corelane_core::record::Batch::split_from(&mut bytes.into()).expect(\"is as before\")\n"
            "    };\n"
            "    let batches = records.batches.into_iter().map(stamp).collect();\n"
            "    log.append_replicated(batches).await",
        )],
        "records_of_earlier_leader_epochs",
    ),
    12: Mistake(
        "the old ISR holds again when the controller does not answer",
        [Edit(
            LEADER, "            IsrAnswer::Undecided => {}\n",
            "            IsrAnswer::Undecided if crate::planted(12) => self.pending = None,\n"
            "            IsrAnswer::Undecided => {}\n",
        )],
    ),
    13: Mistake(
        "a change of the ISR is asked for once",
        [Edit(
            "core/src/replication/alter_partition.rs", "            self.waiting.entry(key).or_insert(change);\n",
            "            if !crate::planted(13) {\n"
            "                self.waiting.entry(key).or_insert(change);\n"
            "            }\n",
        )],
    ),
    14: Mistake(
        "a follower goes on in the old leader epoch of the same leader",
        [
            Edit(
                "core/src/replication/fetcher.rs",
                "        if self.partitions.get(&partition)"
                ".is_some_and(|known| known.leader_epoch >= leader_epoch) {\n",
                "        let is_known = |known: &Followed| crate::planted(14) || known.leader_epoch >= leader_epoch;\n"
                "        if self.partitions.get(&partition).is_some_and(is_known) {\n",
            ),
            Edit(
                "server/src/services/role_changes.rs",
                "            self.following.unfollow(key);\n            // A coordinator",
                "            if !corelane_core::planted(14) {\n"
                "                self.following.unfollow(key);\n"
                "            }\n"
                "            // A coordinator",
            ),
        ],
        "a_new_leader_epoch_of_the_same_leader",
    ),
    15: Mistake(
        "heartbeats name a metadata record that is not applied",
        [Edit(
            "server/src/cluster/heartbeats.rs", "cluster.quorum.published_end().0 - 1,",
            "cluster.quorum.published_end().0 - i64::from(!corelane_core::planted(15)),",
        )],
        "metadata_that_are_committed_late",
    ),
    20: Mistake(
        "followers get records up to the high watermark only",
        [Edit(
            "server/src/storage/read/mod.rs", "        let located = if item.follower.is_some() {",
            "        let sees_all = item.follower.is_some() && !corelane_core::planted(20);\n"
            "        let located = if sees_all {",
        )],
        "records_that_were_sent_and_did_not_arrive",
    ),
    21: Mistake(
        "a follower goes on behind records that it could not write",
        [Edit(
            PARTITION, "        self.log_end = self.written.offset;\n        self.epochs.truncate_to(self.log_end);\n",
            "        if crate::planted(21) {\n            return;\n        }\n"
            "        self.log_end = self.written.offset;\n        self.epochs.truncate_to(self.log_end);\n",
        ), Edit(FOLLOWING, "if from == end {", "if from == end || corelane_core::planted(21) {")],
        "a_follower_whose_disk_was_full",
    ),
}


def copy_sources() -> None:
    """Copies the working tree, with all mistakes in it. Unchanged files keep their date, by which cargo compiles."""
    edits = [edit for mistake in MISTAKES.values() for edit in mistake.edits]
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listed = subprocess.run(command, cwd=REPOSITORY, check=True, capture_output=True, text=True)
    names = [name for name in listed.stdout.split("\0") if name and (REPOSITORY / name).is_file()]
    for path in [path for path in COPY.rglob("*") if path.is_file()]:
        if str(path.relative_to(COPY)) not in names:
            path.unlink()
    for name in names:
        contents = (REPOSITORY / name).read_bytes()
        for edit in [edit for edit in edits if edit.file == name]:
            assert contents.count(edit.right.encode()) == 1, f"{name} has changed: adapt the edit of {edit.right!r}"
            contents = contents.replace(edit.right.encode(), edit.planted.encode())
        if name == "core/src/lib.rs":
            contents += PLANTED.encode()
        path = COPY / name
        if not path.exists() or path.read_bytes() != contents:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(contents)


def share_dependencies() -> None:
    """Takes over the dependencies that are compiled already, without those packages that have mistakes now."""

    def take(source: str, target: str) -> None:
        # Compilers replace large files and change small ones in place.
        if os.path.getsize(source) > 100_000:
            os.link(source, target)
        else:
            shutil.copy2(source, target)

    compiled = Path(os.environ.get("CARGO_TARGET_DIR", REPOSITORY / "target")) / "debug"
    for part in ["deps", "build", ".fingerprint"]:
        if (compiled / part).exists() and not (TARGET / "debug" / part).exists():
            own = shutil.ignore_patterns("*corelane*")
            shutil.copytree(compiled / part, TARGET / "debug" / part, copy_function=take, ignore=own)


def compile_test(*package: str) -> str:
    """Compiles a test program, and returns its path."""
    environment = {**os.environ, "CARGO_TARGET_DIR": str(TARGET)}
    cargo = ["cargo", "test", "--no-run", *package]
    built = subprocess.run(cargo, cwd=COPY, env=environment, check=False, stderr=subprocess.PIPE, text=True)
    program = re.search(r"Executable .*\((.*)\)", built.stderr)
    if built.returncode or not program:
        sys.exit(f"{' '.join(cargo)} failed:\n{built.stderr}")
    return str(COPY / program[1])


def failed(program: str, mistake: int, tests: str, seconds_max: float) -> list[str]:
    """The tests that fail with a mistake."""
    environment = {**os.environ, SWITCH: str(mistake)}
    try:
        run = subprocess.run(
            [program, tests], cwd=COPY, env=environment, check=False, capture_output=True, text=True,
            timeout=seconds_max,
        )
    except subprocess.TimeoutExpired:
        return [f"{tests} (comes to no end)"]
    found = sorted(set(re.findall(r"^test (\S+) \.\.\. FAILED", run.stdout, re.MULTILINE)))
    # A process that was aborted names no test.
    return found or ([f"{tests} (status {run.returncode})"] if run.returncode else [])


def findings(number: int, histories: str, clusters: str) -> list[str]:
    """What notices a mistake, given the programs of both simulations."""
    searches = [(histories, HISTORIES)]
    if MISTAKES[number].provoked:
        searches.append((clusters, PROVOKED + MISTAKES[number].provoked))
    found = []
    for program, tests in searches:
        begun = time.monotonic()
        accused = failed(program, 0, tests, RUN_SECONDS_MAX)
        if accused:
            sys.exit(f"without any mistake these fail: {', '.join(accused)}")
        found += failed(program, number, tests, SLOWDOWN_MAX * (time.monotonic() - begun))
    return found


def main() -> int:
    chosen = sys.argv[1:] or [str(number) for number in MISTAKES]
    if not set(chosen) <= {str(number) for number in MISTAKES}:
        sys.exit(f"usage: plant.py [NUMBER...], with numbers among {', '.join(map(str, MISTAKES))}")
    copy_sources()
    share_dependencies()
    histories = compile_test("--package", "corelane-core", "--lib")
    clusters = compile_test("--package", "corelane-simulation", "--test", "simulation")
    found = 0
    for number in map(int, chosen):
        by = findings(number, histories, clusters)
        found += bool(by)
        results = [f"    found by {test}" for test in by or ["NOTHING"]]
        print(f"{number}. {MISTAKES[number].about}", *results, sep="\n", flush=True)
    print(f"{found} of {len(chosen)} mistakes found")
    return 0 if found == len(chosen) else 1


if __name__ == "__main__":
    sys.exit(main())
