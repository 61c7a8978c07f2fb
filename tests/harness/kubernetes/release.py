"""One release of the chart, as its operator and a client outside Kubernetes see it."""

import json
import threading
import urllib.error
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from harness.engine import Done
from harness.kubernetes.control_plane import CORE, NAMESPACE, ControlPlane
from harness.kubernetes.kubelet import MACHINES, Kubelet
from harness.kubernetes.pod import Pod
from harness.kubernetes.services import DNS_CACHE_SECONDS
from harness.paths import REPOSITORY
from harness.waiting import until

CHART = REPOSITORY / "packaging" / "helm"
DOMAIN = f"corelane.{NAMESPACE}.svc.cluster.local"
TOPIC = "orders"
PARTITIONS = 6
ROLLOUT_SECONDS_MAX = 300


class Release:
    def __init__(self, plane: ControlPlane, kubelet: Kubelet) -> None:
        self.plane = plane
        self.values: dict[str, Any] = {
            "image": "corelane",
            "resources": {"limits": {"cpu": 1}},
            "dnsCacheSeconds": DNS_CACHE_SECONDS,
            "external": {"type": "NodePort", "allowUnauthenticated": True},
        }
        servers = ",".join(f"{min(MACHINES)}:{30092 + node}" for node in range(3))
        self.client: dict[str, Any] = {"bootstrap.servers": servers, "log_level": 0}
        self.acknowledged: list[int] = []
        self._kubelet = kubelet
        self._earlier_pods = len(kubelet.pods)

    def apply(self, **values: Any) -> None:
        self._upgrade(values, check=True)
        self.values |= values

    def refusal(self, **values: Any) -> str:
        done = self._upgrade(values, check=False)
        assert done.returncode != 0, f"Helm has accepted {values}"
        return done.stderr

    def _upgrade(self, values: dict[str, Any], check: bool) -> Done:
        text = json.dumps(self.values | values)
        return self.plane.helm("upgrade", "--install", "corelane", CHART, "--values=-", stdin=text, check=check)

    def install(self, **values: Any) -> None:
        self.apply(**values)
        self.until_rolled_out()
        self.corelane("topics", "create", TOPIC, "--partitions", PARTITIONS)

    def uninstall(self) -> None:
        self.plane.helm("uninstall", "corelane", "--ignore-not-found")
        self.until("all pods are gone", lambda: not self.plane.named(f"{CORE}/pods"))

    def history(self) -> list[Pod]:
        return list(self._kubelet.pods.values())[self._earlier_pods :]

    def pod(self, node: int) -> Pod:
        return [pod for pod in self.history() if pod.name == f"corelane-{node}"][-1]

    def pods(self) -> list[Pod]:
        return [self.pod(node) for node in range(self.values.get("replicas", 3))]

    def corelane(self, *arguments: object) -> str:
        return self.pod(0).exec("corelane", *arguments).stdout

    def may_evict(self, node: int) -> bool:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": f"corelane-{node}"}}
        try:
            self.plane.call("POST", f"{CORE}/pods/corelane-{node}/eviction?dryRun=All", eviction)
        except urllib.error.HTTPError as refused:
            assert b"disruption budget" in refused.read(), refused
            return False
        return True

    def until(self, what: str, look: Callable[[], object]) -> None:
        def checked() -> object:
            self._kubelet.check()
            return look()

        until(what, checked, ROLLOUT_SECONDS_MAX)

    def until_rolled_out(self) -> None:
        def is_rolled_out() -> bool:
            found = self.plane.call("GET", f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/corelane")
            counts = {found["status"].get(name) for name in ("replicas", "readyReplicas", "updatedReplicas")}
            return (
                found["status"].get("observedGeneration") == found["metadata"]["generation"]
                and counts == {found["spec"]["replicas"]}
                and all(pod.is_ready and not pod.deleted.is_set() for pod in self.pods())
            )

        self.until("all pods are up to date and ready", is_rolled_out)

    def until_written(self) -> None:
        """Waits until each partition has taken a further record."""
        newest = max(self.acknowledged, default=-1)
        self.until(
            "each partition takes records",
            lambda: len({number % PARTITIONS for number in self.acknowledged if number > newest}) == PARTITIONS,
        )

    @contextmanager
    def producing(self) -> Iterator[None]:
        """Sends numbers meanwhile. Afterwards, each must be acknowledged, and be in the topic once."""
        producer = Producer(self.client | {"enable.idempotence": True, "reconnect.backoff.max.ms": 1_000})
        is_over = threading.Event()
        errors = []

        def note(error: Any, message: Any) -> None:
            if error:
                errors.append(error)
            else:
                self.acknowledged.append(int(message.value()))

        def send() -> None:
            number = len(self.acknowledged)
            while not is_over.wait(0.1):
                producer.produce(TOPIC, str(number), partition=number % PARTITIONS, on_delivery=note)
                producer.poll(0)
                number += 1

        thread = threading.Thread(target=send)
        thread.start()
        try:
            self.until_written()
            yield
            self.until_written()
        finally:
            is_over.set()
            thread.join()
        assert producer.flush(ROLLOUT_SECONDS_MAX) == 0
        assert errors == []
        assert sorted(self._read()) == sorted(self.acknowledged)

    def _read(self) -> list[int]:
        numbers: list[int] = []
        with closing(Consumer(self.client | {"group.id": "unused", "enable.auto.commit": False})) as consumer:
            consumer.assign([TopicPartition(TOPIC, index, OFFSET_BEGINNING) for index in range(PARTITIONS)])

            def has_all() -> bool:
                numbers.extend(int(it.value() or b"") for it in consumer.consume(10_000, 1) if not it.error())
                return set(numbers) >= set(self.acknowledged)

            until("all acknowledged records are read", has_all)
        return numbers
