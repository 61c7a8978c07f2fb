"""Waits until brokers have applied every change of metadata that their controller has acknowledged.

No request returns the offset that a broker has applied. The barrier therefore appends a marker to the metadata log, a
setting of a group that does not exist, and waits until each broker describes it. A broker shows a batch of changes
before it has acted on all of them, but it finishes one batch before it shows the next. So the barrier sends a second
marker after the first has been seen.
"""

from collections.abc import Sequence
from functools import partial
from itertools import cycle

from harness.broker import Broker
from harness.connection import Connection
from harness.waiting import NotYet, until

GROUP_RESOURCE, SET = 32, 0
GROUP = "metadata-barrier"
SETTING = "consumer.session.timeout.ms"
# The range that brokers allow by default.
MARKERS = cycle(range(45_001, 60_000))


def settle(node: Broker) -> None:
    """The barrier for a single node. Corelane needs none: it answers a change when every shard has applied it."""
    if node.is_reference:
        await_metadata(node.address, [node.address])


def await_metadata(controller: str, brokers: Sequence[str]) -> None:
    """The arguments are addresses."""
    for _ in range(2):
        marker = str(next(MARKERS))
        until("the controller takes a marker", partial(append, controller, marker))
        for broker in brokers:
            until(f"the broker at {broker} has applied the metadata", partial(shows, broker, marker))


def append(controller: str, marker: str) -> bool:
    change = {"name": SETTING, "operation": SET, "value": marker}
    resource = {"type": GROUP_RESOURCE, "name": GROUP, "configs": [change]}
    with Connection(controller) as connection:
        result = connection.call("IncrementalAlterConfigs", 1, resources=[resource]).results[0]
    if result.error != 0:
        raise NotYet(f"{result}")
    return True


def shows(broker: str, marker: str) -> bool:
    resource = {"resource_type": GROUP_RESOURCE, "resource_name": GROUP, "configuration_keys": [SETTING]}
    with Connection(broker) as connection:
        result = connection.call("DescribeConfigs", 4, resources=[resource]).results[0]
    if [config.value for config in result.configs] != [marker]:
        raise NotYet(f"{result}")
    return True
