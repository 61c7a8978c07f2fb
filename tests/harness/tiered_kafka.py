"""Apache Kafka with Aiven's plugin for tiered storage (kafka/pom-tiered.xml), whose store is a directory.

Corelane starts on the same settings, as it does in a migration.
"""

from collections.abc import Sequence
from pathlib import Path

from harness.broker import Broker
from harness.cluster import Cluster
from harness.links import NoLinks
from harness.paths import WORK
from harness.toolbox import Toolbox

PLUGIN = "io.aiven.kafka.tieredstorage"
# Long enough for a busy machine. A broker that has stopped registers again only after it.
SESSION_MS = 15_000


def plugin_settings(store: Path, replicas: int = 1) -> dict[str, object]:
    """The settings of a broker that tiers to `store` within moments. `replicas` are those of the metadata topic."""
    return {
        "remote.log.storage.system.enable": "true",
        "remote.log.storage.manager.class.path": f"{WORK}/kafka-tiered/libs/*",
        "remote.log.storage.manager.class.name": f"{PLUGIN}.RemoteStorageManager",
        "remote.log.metadata.manager.listener.name": "PLAINTEXT",
        "rsm.config.storage.backend.class": f"{PLUGIN}.storage.filesystem.FileSystemStorage",
        "rsm.config.storage.root": store,
        "rsm.config.chunk.size": 4 << 20,
        "rlmm.config.remote.log.metadata.topic.num.partitions": 3,
        "rlmm.config.remote.log.metadata.topic.replication.factor": replicas,
        "rlmm.config.remote.log.metadata.topic.min.isr": min(2, replicas),
        "remote.log.manager.task.interval.ms": 500,
        "log.retention.check.interval.ms": 500,
        "log.initial.task.delay.ms": 0,
        "transaction.state.log.num.partitions": 3,
    }


def succeed(before: Broker, after: Broker) -> Broker:
    """Stops a single node, and starts another program on its directory and its port."""
    before.stop()
    after.directory = before.directory
    after.port = before.port
    after.log_path = before.log_path
    return after.start()


class TieredCluster(Cluster):
    """Three or more brokers that tier to one directory, under Kafka's controller."""

    def __init__(self, directory: Path, kinds: Sequence[str], toolbox: Toolbox):
        self.store = directory / "remote"
        self.store.mkdir()
        patient = {"broker.session.timeout.ms": SESSION_MS, "replica.lag.time.max.ms": SESSION_MS}
        super().__init__(directory, kinds, toolbox, links=NoLinks, settings=plugin_settings(self.store, 3) | patient)
        self.controller.settings["broker.session.timeout.ms"] = SESSION_MS
