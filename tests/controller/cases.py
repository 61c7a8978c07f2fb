"""The situations that a run must reach. Without them, equal outcomes would prove little."""

from collections.abc import Iterator
from types import SimpleNamespace

from controller.differences import Outcome, structures
from controller.draws import Request
from controller.model import FENCE, NO_LEADER, RECOVERED, RECOVERING, UNFENCE, Model


def cases_of(request: Request, outcome: Outcome, before: Model) -> set[str]:
    """Each is the name of the API with an error code, a kind of record or an event."""
    events = {str(each.error) for each in structures(outcome.answer) if hasattr(each, "error")}
    for record in outcome.records.values():
        events.add(record.kind)
        if record.kind == "PartitionChange":
            events.update(partition_events(record, before.partitions[record.topic_id, record.index]))
        elif record.kind in ("RegisterBroker", "BrokerRegistrationChange"):
            events.update(broker_events(request, record, before))
    if request.api == "BrokerHeartbeat" and outcome.answer.error == 0:
        if before.brokers[request.fields["broker_id"]].in_controlled_shutdown and request.fields.get("want_shut_down"):
            events.add("may stop" if outcome.answer.should_shut_down else "must wait")
        if not outcome.answer.is_caught_up and outcome.answer.is_fenced:
            events.add("is behind")
    return {f"{request.api} {event}" for event in events}


def partition_events(change: SimpleNamespace, before: SimpleNamespace) -> Iterator[str]:
    eligible = before.elr or []
    events = {
        "leaves no leader": change.leader == NO_LEADER,
        "elects from the ISR": change.leader in before.isr and change.leader != before.leader,
        "elects from the ELR": change.leader in eligible,
        "elects uncleanly": change.recovery_state == RECOVERING,
        "ends a recovery": change.recovery_state == RECOVERED,
        "shrinks the ISR": change.isr is not None and len(change.isr) < len(before.isr),
        "expands the ISR": change.isr is not None and len(change.isr) > len(before.isr),
        "expands the ELR": change.elr is not None and len(change.elr) > len(eligible),
        "shrinks the ELR": change.elr is not None and len(change.elr) < len(eligible),
        "begins a reassignment": change.adding or change.removing,
        "ends a reassignment": [] in (change.adding, change.removing) and not (change.adding or change.removing),
    }
    return (event for event, has_occurred in events.items() if has_occurred)


def broker_events(request: Request, record: SimpleNamespace, before: Model) -> Iterator[str]:
    broker = before.brokers.get(record.broker_id)
    if record.kind == "BrokerRegistrationChange":
        events = {
            "fences": record.fenced == FENCE,
            "unfences": record.fenced == UNFENCE,
            "begins a shutdown": record.in_controlled_shutdown,
            "loses a directory": record.log_dirs,
            "cordons": record.cordoned_log_dirs is not None,
        }
        yield from (event for event, has_occurred in events.items() if has_occurred)
    elif broker and broker.incarnation_id == record.incarnation_id:
        yield "is repeated"
    elif broker and any(record.broker_id in (each.elr or []) for each in before.partitions.values()):
        is_clean = request.version >= 3 and request.fields["previous_broker_epoch"] == broker.broker_epoch
        yield f"follows {'a clean stop' if is_clean else 'a crash'} of an eligible replica"


def named(cases: dict[str, str]) -> set[str]:
    return {f"{api} {event.strip()}" for api, events in cases.items() for event in events.split(",")}


REQUIRED = named({
    "BrokerRegistration": """35, 101, 104, 119, is repeated, shrinks the ELR,
        follows a clean stop of an eligible replica, follows a crash of an eligible replica""",
    "BrokerHeartbeat": """77, fences, unfences, is behind, begins a shutdown, must wait, may stop, loses a directory,
        cordons, leaves no leader, elects from the ISR, elects from the ELR, elects uncleanly, expands the ELR""",
    "UnregisterBroker": "102, UnregisterBroker, shrinks the ISR",
    "AlterPartition": """3, 41, 42, 74, 77, 95, 100, 107, 108, expands the ISR, shrinks the ISR, expands the ELR,
        shrinks the ELR, ends a recovery, ends a reassignment""",
    "ElectLeaders": "3, 80, 83, 84, elects from the ISR, elects uncleanly",
    "AlterPartitionReassignments": "3, 38, 39, 85, begins a reassignment, ends a reassignment",
    "ListPartitionReassignments": "0",
    "AssignReplicasToDirs": "3, 6, 100, shrinks the ISR",
    "AllocateProducerIds": "ProducerIds",
    "CreateTopics": "17, 36, 38, 39, Partition, Config",
    "CreatePartitions": "39, Partition",
    "DeleteTopics": "RemoveTopic",
    "AlterConfigs": "40, Config, ClearElr",
    "IncrementalAlterConfigs": "40, Config, ClearElr",
    "UpdateFeatures": "95, FeatureLevel",
    "CreateAcls": "42, AccessControlEntry",
    "DeleteAcls": "RemoveAccessControlEntry",
    "AlterClientQuotas": "42, ClientQuota",
    "AlterUserScramCredentials": "93, UserScramCredential, RemoveUserScramCredential",
})
