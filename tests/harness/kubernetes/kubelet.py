"""Stands in for the machines of a cluster: it registers them and their volumes, and runs the pods that they get."""

import threading
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

from harness.engine import Engine, execute
from harness.kubernetes.control_plane import CORE, ControlPlane
from harness.kubernetes.pod import NETWORK, Pod
from harness.kubernetes.services import GATEWAY, Services

ZONE = "topology.kubernetes.io/zone"
# The address and the zone of each machine.
MACHINES = {f"10.87.0.{number}": f"zone-{zone}" for number, zone in enumerate("aaabc", 1)}
VOLUMES_PER_MACHINE = 16
POLL_SECONDS = 0.5


class Kubelet:
    def __init__(self, plane: ControlPlane, engine: Engine, stack: ExitStack) -> None:
        # All pods so far by their uid, the oldest first.
        self.pods: dict[str, Pod] = {}
        self._plane = plane
        self._engine = engine
        self._services = Services(plane, stack)
        self._is_over = threading.Event()
        self._threads = stack.enter_context(ThreadPoolExecutor(16))
        self._tasks: list[Future[None]] = []
        self._tasks.append(self._threads.submit(self._watch))
        # This ends the hooks that still wait.
        stack.callback(engine.clear)
        stack.callback(self._is_over.set)

    def check(self) -> None:
        """Raises the error of a thread that has failed."""
        for task in self._tasks:
            if task.done() and (error := task.exception()):
                raise AssertionError("the stand-in for the kubelet has failed") from error

    def _watch(self) -> None:
        while not self._is_over.wait(POLL_SECONDS):
            self._services.refresh()
            for found in self._plane.named(f"{CORE}/pods").values():
                if "nodeName" not in found["spec"]:
                    continue
                uid = found["metadata"]["uid"]
                if uid not in self.pods:
                    # No address is used twice.
                    pod = Pod(self._plane, self._engine, found, f"10.86.0.{len(self.pods) + 2}")
                    self.pods = self.pods | {uid: pod}
                    self._tasks.append(self._threads.submit(pod.run, self._is_over.is_set))
                if "deletionTimestamp" in found["metadata"]:
                    self.pods[uid].deleted.set()


def add_machine(plane: ControlPlane, address: str, zone: str) -> None:
    execute("ip", "address", "add", f"{address}/32", "dev", "lo")
    status = {
        "capacity": {"cpu": "8", "memory": "32Gi", "pods": "10"},
        "addresses": [{"type": "InternalIP", "address": address}],
    }
    metadata = {"name": address, "labels": {"kubernetes.io/hostname": address, ZONE: zone}}
    plane.call("POST", "/api/v1/nodes", {"metadata": metadata, "status": status})
    in_zone = {"matchExpressions": [{"key": ZONE, "operator": "In", "values": [zone]}]}
    for number in range(VOLUMES_PER_MACHINE):
        name = f"volume-{address}-{number}"
        spec = {
            "storageClassName": "zonal",
            "capacity": {"storage": "20Gi"},
            "accessModes": ["ReadWriteOnce"],
            "local": {"path": str(plane.folder / name)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [in_zone]}},
        }
        plane.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": name}, "spec": spec})


@contextmanager
def machines(plane: ControlPlane, engine: Engine) -> Iterator[Kubelet]:
    engine.docker("network", "create", "--subnet=10.86.0.0/24", f"--gateway={GATEWAY}", NETWORK)
    storage = {
        "metadata": {"name": "zonal", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": "kubernetes.io/no-provisioner",
        "volumeBindingMode": "WaitForFirstConsumer",
    }
    plane.call("POST", "/apis/storage.k8s.io/v1/storageclasses", storage)
    for address, zone in MACHINES.items():
        add_machine(plane, address, zone)
    with ExitStack() as stack:
        yield Kubelet(plane, engine, stack)
