"""A way through the product, with a small and a large input."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass

from brokers import Cluster, Subject

Step = Callable[[], object]
# It gets an unused name for its topics and groups.
Prepare = Callable[[Cluster, str], AbstractContextManager[Step]]

CPU = "the brokers' CPU for a step, ms"
TIME = "time of a step, ms"


@dataclass(frozen=True)
class Path:
    prepare: Prepare
    # The figure that is compared. A program's own work shows only in the time.
    figure: str = CPU
    # One step uses up the input.
    is_once: bool = False
    nodes: int = 1
    # Makes the cluster, if the common one lacks something.
    cluster: Callable[[Subject], Cluster] | None = None
    # The least work that gives the same result. It takes Kafka's place.
    floor: Prepare | None = None
