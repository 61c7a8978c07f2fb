"""Nodes that lose their unsynced data for real, on ext4 or XFS on a loop device.

The page cache, the uncommitted part of the file system's log and the device's cache are lost. The disk's image lies in
a second file system, whose page cache acts as the device's cache: a loop device turns a flush into an fsync.
"""

import fcntl
import os
import struct
import subprocess
import uuid
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from harness.broker import Broker, Corelane
from harness.machine import SmallDisk, disk_image
from harness.toolbox import Toolbox
from harness.topics import create_topic
from harness.voting_cluster import BROKERS, CorelaneMember, VotingCluster
from harness.waiting import until

# EXT4_IOC_SHUTDOWN and XFS_IOC_GOINGDOWN have the same number and flags.
SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2
# The image is sparse.
DISK_BYTES = 1 << 30


class Machine(SmallDisk):
    """A disk and a boot id, which only the processes `inside` see."""

    def __init__(self, mount_point: Path, file_system: str):
        mount_point.mkdir(parents=True)
        formatted = disk_image(mount_point.with_suffix(".image"), DISK_BYTES, file_system)
        self.cache = mount_point.with_name(f"{mount_point.name}-cache")
        super().__init__(self.cache, 2 * DISK_BYTES, "ext4")
        self.cache_image = self.image
        # From here on, the methods of `SmallDisk` work on the disk inside the cache.
        self.image = self.cache / "disk.image"
        self.mount_point = mount_point
        self.filled = mount_point / self.filled.name
        self.data = self.outside(mount_point / "data")
        # A change takes effect at the next boot.
        self.mount_options = "loop"
        self._run("cp", "--sparse=always", formatted, self.image)
        self._run("sync", "--file-system", self.image)
        formatted.unlink()
        self._run("mount", "-o", self.mount_options, self.image, mount_point)

    def shut_down(self) -> None:
        # The cache goes first, so that it keeps nothing that the disk's file system still flushes. XFS may refuse to
        # open anything from then on.
        descriptors = [os.open(self.outside(it), os.O_RDONLY) for it in (self.cache, self.mount_point)]
        try:
            for descriptor in descriptors:
                fcntl.ioctl(descriptor, SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        finally:
            for descriptor in descriptors:
                os.close(descriptor)

    def boot(self, keeps_boot_id: bool = False) -> None:
        def is_unmounted(mount_point: Path) -> bool:
            return subprocess.run([*self.inside, "umount", mount_point], check=False).returncode == 0

        # The kernel closes the files of an io_uring after its process has ended.
        for mount_point in self.mount_point, self.cache:
            until(f"{mount_point.name} is unmounted", partial(is_unmounted, mount_point))
        boot_id = self.mount_point.with_suffix(".boot")
        if not keeps_boot_id:
            if not boot_id.exists():
                boot_id.touch()
                self._run("mount", "--bind", boot_id, "/proc/sys/kernel/random/boot_id")
            boot_id.write_text(f"{uuid.uuid4()}\n")
        self._run("mount", "-o", "loop", self.cache_image, self.cache)
        self._run("mount", "-o", self.mount_options, self.image, self.mount_point)

    def _run(self, *command: str | Path) -> None:
        subprocess.run([*self.inside, *command], check=True)


class Rack(ExitStack):
    """A single node or a cluster of three, with two shards each. All lose their power together."""

    def __init__(self, directory: Path, file_system: str):
        super().__init__()
        self.directory, self.file_system = directory, file_system
        self.machines: list[Machine] = []
        self.nodes: list[Broker] = []
        self.cluster: VotingCluster | None = None

    @property
    def address(self) -> str:
        return self.nodes[0].address

    def start_single(self, settings: dict[str, object]) -> None:
        self.nodes = [self.place(Corelane(self.directory / "node", 2, settings), self._new_machine())]
        self.start()

    def start_cluster(self, settings: dict[str, object], toolbox: Toolbox) -> None:
        self.cluster = VotingCluster(self.directory, "corelane", toolbox, has_default_timers=True)
        for node in self.cluster.nodes.values():
            assert isinstance(node, CorelaneMember)
            node.cores, node.start_options = node.cores[:2], ["--shards", "2"]
            node.settings |= settings
            self.nodes.append(self.place(node, self._new_machine()))
        self.cluster.start()

    def _new_machine(self) -> Machine:
        machine = Machine(self.directory / f"disk-{len(self.machines)}", self.file_system)
        self.machines.append(machine)
        self.callback(machine.unmount)
        return machine

    def place(self, node: Broker, machine: Machine) -> Broker:
        """Gives a node the machine's data directory. Its output stays outside."""
        node.directory, node.before = machine.mount_point / "data", [*machine.inside, *node.before]
        self.callback(lambda: node.kill() if node.is_alive() else None)
        return node

    def create_topic(self, name: str, partitions: int, **settings: object) -> uuid.UUID:
        if self.cluster is None:
            return create_topic(self.nodes[0], name, partitions, **settings)
        configs = [{"name": key.replace("_", "."), "value": str(value)} for key, value in settings.items()]
        topic = {"name": name, "num_partitions": partitions, "replication_factor": len(BROKERS), "configs": configs}
        [created] = self.cluster.change("CreateTopics", 7, topics=[topic]).topics
        assert created.error == 0, created
        topic_id: uuid.UUID = created.topic_id
        return topic_id

    def lose_power(self) -> None:
        """Afterwards the disks are mounted again, and no node runs."""
        # The signal comes first, so that no node reacts to errors of its disk. Its writes are still under way.
        for node in self.nodes:
            assert node.process is not None and node.is_alive(), node.output_tail()
            node.process.kill()
        for machine in self.machines:
            machine.shut_down()
        for node in self.nodes:
            node.kill()
        for machine in self.machines:
            machine.boot()

    def stop(self) -> None:
        for node in self.nodes:
            node.stop()

    def start(self) -> None:
        if self.cluster is None:
            self.nodes[0].start()
        else:
            self.cluster.repair()
            self.cluster.elect_preferred_leaders()
