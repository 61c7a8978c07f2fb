"""Sends each request to our controller and to Kafka's, and compares the answers and the appended records.

A controller lets a broker register anew only when its session has ended, and no request ends one. So a run has rounds,
and sessions outlast them. At the start of a round both controllers open a copy of our directory, where fenced brokers
have no session. Nothing then depends on time, and Kafka reads our log in the first round and our snapshots later.
"""

import shutil
from collections import Counter
from collections.abc import Callable, Iterable
from functools import partial
from itertools import groupby
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from controller.cases import cases_of
from controller.differences import DIFFERENCES, Outcome, Step, has_failed
from controller.draws import Request
from controller.model import Model
from harness.controller_session import ControllerSession
from harness.links import NoLinks
from harness.nodes import Controller, CorelaneController, KafkaController
from harness.waiting import until

CLUSTER_ID = "dGhlIGp1ZGdlJ3MgY291cg"
DAY_MS = 86_400_000
SNAPSHOT_INTERVAL_MS = 500
# A controller writes nothing of its own accord.
SETTINGS: dict[str, object] = {
    "broker.session.timeout.ms": DAY_MS,
    "unclean.leader.election.interval.ms": DAY_MS,
    "metadata.log.max.snapshot.interval.ms": DAY_MS,
    "corelane.fast.failover.enable": "false",
    "metadata.max.idle.interval.ms": 0,
    "controller.quorum.append.linger.ms": 0,
}
# Fields whose values each controller chooses for itself.
CHOSEN = {"topic_id", "acl_id", "broker_epoch", "previous_broker_epoch", "metadata_offset"}
# Kafka keeps these in hash sets.
SETS = {"elr", "last_known_elr", "log_dirs", "cordoned_log_dirs"}
# An entry of these lists belongs to the entry of the request at the same position.
POSITIONAL = {("CreateAcls", "results"), ("DeleteAcls", "filter_results")}
# Neighbouring records of one family may come in any order, unless they have the same subject.
FAMILIES = {"ClearElr": "Config", "FeatureLevel": "Config", "RemoveUserScramCredential": "UserScramCredential"}
SUBJECT = ("topic_id", "index", "acl_id", "resource_type", "resource_name", "name", "mechanism", "entity", "key")


class Judge:
    def __init__(self, directory: Path):
        self.ours = CorelaneController(directory / "ours", NoLinks(), False, SETTINGS)
        self.theirs = KafkaController(directory / "theirs", NoLinks(), False, SETTINGS)
        self.ours.write_properties()
        self.ours.run("format", "-t", CLUSTER_ID, "-c", str(self.ours.properties_path), "--standalone")
        self.model = Model()
        self.position = (0, 0)
        self.reached: Counter[str] = Counter()
        self.complaints: list[str] = []

    def end(self) -> None:
        for controller in (self.ours, self.theirs):
            if controller.is_alive():
                controller.kill()

    def prepare(self, requests: Iterable[Request]) -> None:
        """Only our controller gets these."""
        self.ours.spawn()
        with self._connect(self.ours) as ours:
            for request in requests:
                self._apply(ask(ours, request))
            self.position = ours.position
        self.ours.stop()
        self.ours.settings["metadata.log.max.snapshot.interval.ms"] = SNAPSHOT_INTERVAL_MS
        self.ours.write_properties()

    def compare(self, requests: Iterable[Request]) -> None:
        """One round."""
        shutil.rmtree(self.theirs.directory, ignore_errors=True)
        shutil.copytree(self.ours.directory, self.theirs.directory)
        self.theirs.write_properties()
        self.theirs.spawn()
        self.ours.spawn()
        self.to_theirs: dict[object, object] = {}
        self.to_ours: dict[object, object] = {}
        with self._connect(self.ours) as ours, self._connect(self.theirs) as theirs:
            have_parted = False
            for request in requests:
                outcome = ask(ours, request)
                have_parted = have_parted or self._judge(request, outcome, theirs)
                self._apply(outcome)
            self.position = ours.position
        self.theirs.kill()
        snapshots = f"__cluster_metadata-0/{self.position[0]:020}-*.checkpoint"
        until("a snapshot has all records", lambda: any(self.ours.directory.glob(snapshots)))
        self.ours.stop()

    def _connect(self, controller: Controller) -> ControllerSession:
        """Returns when the controller has appended the last record of its start."""
        controller.wait_until_ready()
        session = ControllerSession(controller.address, self.position)

        def has_registered() -> bool:
            records = session.read_records()
            if not self.position[0]:
                self._apply(Outcome(SimpleNamespace(), records))
            return any(record.kind == "RegisterController" for record in records.values())

        until("the controller has registered", has_registered)
        return session

    def _apply(self, outcome: Outcome) -> None:
        for offset, record in outcome.records.items():
            self.model.apply(offset, record)

    def _judge(self, request: Request, ours: Outcome, session: ControllerSession) -> bool:
        """Asks Kafka too. Returns whether a known difference has made the logs part."""
        theirs = ask(session, Request(request.api, request.version, translated(request.fields, self.to_theirs)))
        self._pair(request, ours, theirs)
        step = Step(self.model, request, in_our_terms(ours, {}), in_our_terms(theirs, self.to_ours))
        for difference in DIFFERENCES:
            if difference(step):
                self.reached[difference.__name__] += 1
                print(f"The logs part by {difference.__name__}: {request}")
                return True
        answers = [in_order(request.api, outcome.answer) for outcome in (step.ours, step.theirs)]
        records = [records_in_order(outcome.records.values()) for outcome in (step.ours, step.theirs)]
        if answers[0] != answers[1] or records[0] != records[1]:
            self.complaints.append(self._complaint(request, answers, records))
        assert records[0] == records[1] and not has_failed(theirs.answer), "\n\n".join(self.complaints)
        self.reached["steps"] += 1
        self.reached.update(cases_of(request, ours, self.model))
        return False

    def _pair(self, request: Request, ours: Outcome, theirs: Outcome) -> None:
        """Notes which offsets and new ids of the two controllers correspond."""
        our_ids, their_ids = new_ids(request, ours), new_ids(request, theirs)
        pairs = [(our_ids[key], their_ids[key]) for key in our_ids.keys() & their_ids.keys()]
        pairs += zip(ours.records, theirs.records, strict=False)
        if ours.records and theirs.records:
            pairs.append((max(ours.records), max(theirs.records)))
        for our, their in pairs:
            self.to_theirs[our], self.to_ours[their] = their, our

    def _complaint(self, request: Request, answers: list[Any], records: list[list[Any]]) -> str:
        lines = [f"{request}", f"our answer:     {answers[0]}", f"Kafka's answer: {answers[1]}"]
        if records[0] != records[1]:
            for name, own, other in (("our", *records), ("Kafka's", *records[::-1])):
                lines += [f"{name} record{' ' if each in other else '!'} {each}" for each in own]
                touched = {(each.get("topic_id"), each.get("index")) for each in own if each not in other}
                lines += [f"before: {self.model.partitions[key]}" for key in touched & self.model.partitions.keys()]
            lines.append(f"active: {list(filter(self.model.is_active, self.model.brokers))}, {self.model.features}")
        return "\n".join(lines)


def ask(session: ControllerSession, request: Request) -> Outcome:
    answer = session.call(request.api, request.version, **request.fields)
    return Outcome(answer, {} if has_failed(answer) else session.read_records())


def new_ids(request: Request, outcome: Outcome) -> dict[str, object]:
    """The ids of new topics by their names, and those of new ACLs by the rest of their records."""
    created = outcome.answer.topics if request.api == "CreateTopics" else []
    ids = {topic.name: topic.topic_id for topic in created if topic.topic_id.int}
    for record in outcome.records.values():
        if record.kind == "Topic":
            ids[record.name] = record.topic_id
        elif record.kind == "AccessControlEntry":
            ids[repr(vars(record) | {"acl_id": None})] = record.acl_id
    return ids


def in_our_terms(outcome: Outcome, table: dict[object, object]) -> Outcome:
    return Outcome(translated(outcome.answer, table), translated(outcome.records, table))


def translated(value: Any, table: dict[object, object], name: object = "") -> Any:
    """A copy with the other controller's ids and offsets."""
    if isinstance(value, SimpleNamespace):
        return SimpleNamespace(**translated(vars(value), table))
    if isinstance(value, dict):
        return {key: translated(each, table, key) for key, each in value.items()}
    if isinstance(value, list):
        return [translated(each, table) for each in value]
    return table.get(value, value) if name in CHOSEN else value


def in_order(api: str, value: Any, name: str = "") -> Any:
    """Plain dictionaries and lists. A list is sorted unless its order has a meaning."""
    if isinstance(value, SimpleNamespace):
        return {key: in_order(api, each, key) for key, each in vars(value).items()}
    if not isinstance(value, list):
        return value
    entries = [in_order(api, each) for each in value]
    is_set = name in SETS or (entries and isinstance(entries[0], dict) and (api, name) not in POSITIONAL)
    return sorted(entries, key=repr) if is_set else entries


def records_in_order(records: Iterable[SimpleNamespace]) -> list[dict[str, Any]]:
    plain: Callable[[SimpleNamespace], dict[str, Any]] = partial(in_order, "")
    runs = groupby(map(plain, records), lambda record: FAMILIES.get(record["kind"], record["kind"]))
    return [each for _, run in runs for each in sorted(run, key=lambda one: repr([one.get(key) for key in SUBJECT]))]
