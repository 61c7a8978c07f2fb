"""Every known difference between our controller and Kafka's, with its reason.

A function of `DIFFERENCES` gets a step, and says whether its difference has made the two logs part. Kafka's controller
then sits out the rest of the round. Otherwise the function removes its difference, and all that remains must be equal.

A function of `UNSENT` recognises requests that are not sent at all. `Script.round` avoids one more fault of Kafka's.

Fast failover is off here. It lets a restarted broker register sooner, and delays unclean elections for a session after
the controller's start (`core/control/src/controller/suspects.rs`).

The brokers here report no logs, as Kafka's do not. Unclean elections therefore follow Kafka's rule.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from types import SimpleNamespace
from uuid import UUID

from controller.admin_draws import APPEND, BROKER, ELR, SUBTRACT
from controller.draws import Request
from controller.model import NO_LEADER, Model
from harness.errors import INVALID_REQUEST

UNKNOWN_SERVER_ERROR, DUPLICATE_RESOURCE = -1, 92
# The highest `min.insync.replicas` that is drawn.
MIN_ISR_MAX = 3
# The ids of a replica whose directory is not known yet.
NO_DIRECTORY = (UUID(int=0), UUID(int=1))


@dataclass
class Outcome:
    answer: SimpleNamespace
    # By their offsets.
    records: dict[int, SimpleNamespace]

    def changes(self) -> list[SimpleNamespace]:
        return [record for record in self.records.values() if record.kind == "PartitionChange"]


@dataclass
class Step:
    before: Model
    request: Request
    ours: Outcome
    theirs: Outcome


def structures(value: object) -> Iterator[SimpleNamespace]:
    """The structure itself and all within it."""
    if isinstance(value, SimpleNamespace):
        yield value
        value = list(vars(value).values())
    if isinstance(value, list):
        for each in value:
            yield from structures(each)


def has_failed(answer: SimpleNamespace) -> bool:
    """A controller of Kafka's may have resigned then."""
    return any(getattr(structure, "error", 0) == UNKNOWN_SERVER_ERROR for structure in structures(answer))


def removed_candidate(step: Step) -> bool:
    """Kafka 4.3.1 fails on an eligible replica or a last known leader that a reassignment has removed.
    We pass over it."""
    partitions = step.before.partitions.values()
    removed = ({*(each.elr or []), *(each.last_known_elr or [])} - set(each.replicas) for each in partitions)
    return has_failed(step.theirs.answer) and any(removed)


def wording(step: Step) -> None:
    """The texts of errors are our own. Programs go by the codes."""
    for structure in structures([step.ours.answer, step.theirs.answer]):
        vars(structure).pop("error_message", None)


def settings_of_deleted_topics(step: Step) -> None:
    """We remove a topic's settings one by one before the topic. A Kafka 4.3 broker that reads the removal together with
    a new topic of that name would otherwise show the old settings."""
    if step.request.api == "DeleteTopics":
        records = step.ours.records.items()
        step.ours.records = {offset: each for offset, each in records if each.kind != "Config" or each.value}


def malformed_deletion(step: Step) -> None:
    """An entry with both a name and an id is refused. For us it still counts as a mention of its topic, so another
    entry for that topic is refused as a repetition. Kafka obeys the other entry."""
    entries = step.request.fields["topics"] if (step.request.api, step.request.version) == ("DeleteTopics", 6) else []
    if len(entries) > 1 and all(entries) and any(len(entry) == 2 for entry in entries):
        assert {topic.error for topic in step.ours.answer.topics} == {INVALID_REQUEST}, step.ours
        step.ours.answer = step.theirs.answer


def repeated_entity_type(step: Step) -> None:
    """We refuse a quota whose entity has a type twice. Kafka takes the last name, and answers with that one only."""
    entities = [entry["entity"] for entry in step.request.fields.get("entries", [])]
    if any(len({part["type"] for part in entity}) < len(entity) for entity in entities):
        assert INVALID_REQUEST in {entry.error for entry in step.ours.answer.entries}, step.ours
        step.ours.answer = step.theirs.answer


def repeated_resource(step: Step) -> None:
    """Both refuse a resource that is named twice. We answer each mention, as Kafka's brokers do, and its controller
    answers once."""
    if step.request.api.endswith("AlterConfigs"):
        step.ours.answer.results = list({repr(result): result for result in step.ours.answer.results}.values())


def two_mistakes_for_a_user(step: Step) -> None:
    """Both refuse a user who is named twice. If the first entry is invalid too, Kafka reports that instead."""
    if step.request.api == "AlterUserScramCredentials":
        repeated = {result.user for result in step.ours.answer.results if result.error == DUPLICATE_RESOURCE}
        for result in step.theirs.answer.results:
            if result.user in repeated and result.error != 0:
                result.error = DUPLICATE_RESOURCE


def second_change(step: Step) -> bool:
    """If one request changes a partition twice, Kafka builds both records on the state before the first. They can
    contradict each other. Our second record builds on the first."""
    counts: Counter[tuple[UUID, int]] = Counter()
    for outcome in (step.ours, step.theirs):
        counts |= Counter((change.topic_id, change.index) for change in outcome.changes())
    return bool(differing_partitions(step)) and all(counts[key] > 1 for key in differing_partitions(step))


def eligible_without_a_log(step: Step) -> bool:
    """A reassignment can leave a removed replica among the eligible ones. Kafka keeps it there when another
    reassignment adds it again, although its log is empty by then."""

    def is_added_again(change: SimpleNamespace) -> bool:
        before = step.before.partitions[change.topic_id, change.index]
        return bool(set(change.replicas or []) & set(before.elr or []) - set(before.replicas))

    explained = {(change.topic_id, change.index) for change in filter(is_added_again, step.theirs.changes())}
    return bool(differing_partitions(step)) and differing_partitions(step) <= explained


def removed_eligible(step: Step) -> bool:
    """Kafka elects the last known leader only once no replica is eligible, even if a reassignment has removed all of
    those. The partition then stays offline. We do not wait for them."""
    differing = [step.before.partitions[key] for key in differing_partitions(step)]
    return bool(differing) and all(set(each.elr or []) - set(each.replicas) for each in differing)


def uneven_topic(step: Step) -> bool:
    """Kafka caps the minimum ISR of each partition by the replicas of the first. In a partition with more replicas,
    complete ones then miss the ELR, and a leader that has lost records is elected. We make them eligible."""
    counts = {key: len(partition.replicas) for key, partition in step.before.partitions.items()}
    differing = differing_partitions(step)
    return bool(differing) and all(counts[topic, 0] < counts[topic, index] for topic, index in differing)


def repeated_elections(step: Step) -> bool:
    """A full disk may drop the elections that follow an unfencing. So the next heartbeat makes us look at the broker's
    leaderless partitions again, and a change in between may give us something to do."""
    sender = step.request.fields.get("broker_id", -1)
    if step.request.api != "BrokerHeartbeat" or step.theirs.changes() or not step.before.is_active(sender):
        return False
    changed = [step.before.partitions[change.topic_id, change.index] for change in step.ours.changes()]
    return bool(changed) and all(partition.leader == NO_LEADER for partition in changed)


def differing_partitions(step: Step) -> set[tuple[UUID, int]]:
    def by_partition(outcome: Outcome, key: tuple[UUID, int]) -> list[dict[str, object]]:
        changes = [change for change in outcome.changes() if (change.topic_id, change.index) == key]
        return [vars(change) | {"elr": change.elr and sorted(change.elr)} for change in changes]

    keys = {(change.topic_id, change.index) for change in step.ours.changes() + step.theirs.changes()}
    return {key for key in keys if by_partition(step.ours, key) != by_partition(step.theirs, key)}


DIFFERENCES: list[Callable[[Step], bool | None]] = [
    removed_candidate,
    wording,
    settings_of_deleted_topics,
    malformed_deletion,
    repeated_entity_type,
    repeated_resource,
    two_mistakes_for_a_user,
    second_change,
    eligible_without_a_log,
    removed_eligible,
    uneven_topic,
    repeated_elections,
]


def repeated_setting(_model: Model, request: Request) -> bool:
    """Kafka's brokers refuse a setting that is named twice, and its controller takes the last value. Our brokers
    forward the request as it is, so our controller refuses it."""
    resources = request.fields.get("resources", [])
    return any(len({config["name"] for config in each["configs"]}) < len(each["configs"]) for each in resources)


def invalid_broker_setting(_model: Model, request: Request) -> bool:
    """Kafka's brokers validate their settings, and its controller stores any value. Ours validates them."""
    of_brokers = [resource["configs"] for resource in request.fields.get("resources", []) if resource["type"] == BROKER]
    return any(config["value"] == "0" for configs in of_brokers for config in configs)


def growth_of_an_uneven_topic(model: Model, request: Request) -> bool:
    """New partitions get as many replicas as the first has. Kafka asks the partition that its hash map yields first."""
    names = [topic["name"] for topic in request.fields["topics"]] if request.api == "CreatePartitions" else []
    return len({len(partition.replicas) for partition in model.partitions.values() if partition.topic in names}) > 1


def list_of_metrics(_model: Model, request: Request) -> bool:
    """We append to the lists of a metrics subscription, and subtract from them. Kafka's controller does not know that
    they are lists."""
    configs = [config for resource in request.fields.get("resources", []) for config in resource["configs"]]
    return any(config["name"] == "metrics" and config.get("operation") in (APPEND, SUBTRACT) for config in configs)


def oldest_downgrade(_model: Model, request: Request) -> bool:
    """Kafka's controller overlooks `allow_downgrade`, by which version 0 of UpdateFeatures asks for a downgrade."""
    return request.version == 0 and any(update["allow_downgrade"] for update in request.fields.get("updates", []))


def inherited_registration(model: Model, request: Request) -> bool:
    """A broker has caught up when it has applied its registration. After a restart of the controller that record's
    offset may be unknown, and each controller has its own upper bound for it."""
    return request.api == "BrokerHeartbeat" and 0 <= request.fields["metadata_offset"] < model.offset_at_start


def deletion_without_isr(model: Model, request: Request) -> bool:
    """Kafka 4.3.1 keeps a deleted partition with an empty ISR in its index of directories, and resigns when one of
    those directories fails."""
    names = request.fields.get("topic_names", [])
    return any(partition.topic in names and not partition.isr for partition in model.partitions.values())


def narrow_first_partition(model: Model, request: Request) -> bool:
    """These reassignments lead to `uneven_topic`, which would end the comparison early in most rounds."""
    for topic in request.fields["topics"] if request.api == "AlterPartitionReassignments" else []:
        targets = {each["index"]: each["replicas"] for each in topic["partitions"] if each["replicas"]}
        partitions = {each.index: each for each in model.partitions.values() if each.topic == topic["name"]}
        if first := partitions.pop(0, None):
            least = len(first.replicas) - max(len(first.adding), len(first.removing))
            least = min(least, len(targets.get(0, first.replicas)))
            counts = [len({*each.replicas, *targets.get(index, [])}) for index, each in partitions.items()]
            if least < min(MIN_ISR_MAX, max(counts, default=0)):
                return True
    return False


def eligible_without_the_feature(model: Model, request: Request) -> bool:
    """Eligible replicas outlast the feature, and can still be elected. Kafka no longer clears them when the minimum ISR
    changes, although the high watermark may then pass them. We do."""
    names = [config["name"] for resource in request.fields.get("resources", []) for config in resource["configs"]]
    may_change = request.api == "AlterConfigs" or "min.insync.replicas" in names
    has_eligible = any(each.elr or each.last_known_elr for each in model.partitions.values())
    return may_change and has_eligible and not model.features.get(ELR)


def registration_before_an_election(model: Model, request: Request) -> bool:
    """Our brokers register again when a directory has come back. Soon after its answer, our controller therefore looks
    at all leaderless partitions. Kafka's leaves them to the next unfencing."""
    broker = model.brokers.get(request.fields["broker_id"]) if request.api == "BrokerRegistration" else None
    if broker is None or broker.incarnation_id != request.fields["incarnation_id"]:
        return False

    def is_online(number: int, directory: UUID) -> bool:
        listed = request.fields["log_dirs"] if number == broker.broker_id else model.brokers[number].log_dirs
        return directory in (*NO_DIRECTORY, *listed) or not listed

    return any(
        number in (*each.isr, *(each.elr or each.last_known_elr or []))
        and model.is_active(number)
        and is_online(number, directory)
        for each in model.partitions.values()
        if each.leader == NO_LEADER
        for number, directory in zip(each.replicas, each.directories, strict=True)
    )


UNSENT = [
    repeated_setting,
    invalid_broker_setting,
    growth_of_an_uneven_topic,
    list_of_metrics,
    oldest_downgrade,
    inherited_registration,
    deletion_without_isr,
    narrow_first_partition,
    eligible_without_the_feature,
    registration_before_an_election,
]
