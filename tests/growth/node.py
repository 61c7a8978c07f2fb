"""A counted node with the large state, to which it can return."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from growth import state
from growth.client import ADMIN, PASSWORD, STRANGER, Client
from growth.counter import Counter
from growth.rule import MIB
from harness.broker import Corelane, free_port
from harness.voters import METADATA_TOPIC, random_id
from harness.waiting import until

REQUEST_BYTES_MAX = 2 * MIB
RESPONSE_BYTES_MAX = MIB
RESPONSE_SETTING = "corelane.response.max.bytes"
# Requests that have stored this much may have reached a bound, behind which everything is cheap.
STORED_BYTES_MAX = 48 * MIB

LOGINS = (
    f'org.apache.kafka.common.security.plain.PlainLoginModule required username="{ADMIN}" password="{PASSWORD}" '
    f'user_{ADMIN}="{PASSWORD}" user_{STRANGER}="{PASSWORD}";'
)
SETTINGS: dict[str, object] = {
    "node.id": 1,
    "process.roles": "broker,controller",
    "controller.listener.names": "CONTROLLER",
    "corelane.controller.listen": "true",
    "inter.broker.listener.name": "BROKER",
    "listener.security.protocol.map": "BROKER:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "sasl.mechanism.controller.protocol": "PLAIN",
    "listener.name.broker.plain.sasl.jaas.config": LOGINS,
    "listener.name.controller.plain.sasl.jaas.config": LOGINS,
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": f"User:{ADMIN}",
    "delegation.token.secret.key": "key",
    "socket.request.max.bytes": REQUEST_BYTES_MAX,
    # On io_uring, a node that waits for its disk looks idle.
    "corelane.io.engine": "epoll",
    "group.initial.rebalance.delay.ms": 0,
    "group.streams.initial.rebalance.delay.ms": 0,
    "group.max.session.timeout.ms": state.HOUR_MS,
    "transaction.max.timeout.ms": state.HOUR_MS,
    "transaction.state.log.min.isr": 1,
    "share.coordinator.state.topic.min.isr": 1,
}
for kind in "consumer", "share", "streams":
    SETTINGS |= {f"group.{kind}.{bound}session.timeout.ms": state.HOUR_MS for bound in ("", "max.")}
    SETTINGS[f"group.{kind}.assignment.interval.ms"] = 0
for topic in "offsets.topic", "transaction.state.log", "share.coordinator.state.topic":
    SETTINGS |= {f"{topic}.num.partitions": 4, f"{topic}.replication.factor": 1}


class LargeNode(Corelane):
    def __init__(self, directory: Path):
        super().__init__(directory / "data", 2, SETTINGS)
        self.original = directory / "original"
        self.controller_port = free_port()
        self.controller_address = f"127.0.0.1:{self.controller_port}"
        self.settings["listeners"] = f"BROKER://{self.address},CONTROLLER://{self.controller_address}"
        self.settings["controller.quorum.bootstrap.servers"] = self.controller_address
        # Without it, the node offers no telemetry.
        self.settings["corelane.admin.address"] = f"127.0.0.1:{free_port()}"
        self.cluster_id = random_id()
        self.counter = Counter(directory)
        self.before = ["env", *(f"{name}={value}" for name, value in self.counter.environment.items())]

    def build(self) -> None:
        overrides = self.command()[self.command().index("--override") :]
        subprocess.run([self.binary, "format", "--standalone", "--cluster-id", self.cluster_id, *overrides], check=True)
        self.start()
        state.build(self.address)
        with Client(self.address) as client:
            self.census = state.census(client)
            own = [{"resource_type": state.BROKER, "resource_name": "1", "configuration_keys": [RESPONSE_SETTING]}]
            # Older releases lack it.
            if client.must("DescribeConfigs", 1, resources=own).results[0].configs:
                self.settings[RESPONSE_SETTING] = RESPONSE_BYTES_MAX
        self.stop()
        self.directory.rename(self.original)
        self.restore()

    def wait_until_ready(self) -> None:
        def is_ready() -> bool:
            assert self.is_alive(), self.output_tail()
            with Client(self.address) as client:
                return bool(client.call("Metadata", 1, topics=[]).brokers)

        until("the node is ready", is_ready)

    def restore(self) -> None:
        if self.process:
            self.kill()
        shutil.rmtree(self.directory, ignore_errors=True)
        subprocess.run(["cp", "-a", self.original, self.directory], check=True)
        self.counter.counts.live_bytes = 0
        self.start()
        assert self.process
        self.counter.pid = self.process.pid
        self.counter.wait_until_idle()
        until("the state is loaded", self.is_intact)
        self.loaded_bytes = self.counter.counts.live_bytes
        with Client(self.address) as client:
            metadata = client.must("Metadata", 12, topics=[{"name": it} for it in state.names("topic", state.TOPICS)])
            quorum = client.must("DescribeQuorum", 0, topics=[{"topic_name": METADATA_TOPIC, "partitions": [{}]}])
        topics = {topic.name: topic for topic in metadata.topics}
        self.topic_ids = [topics[name].topic_id for name in state.names("topic", state.TOPICS)]
        self.leader_epoch = topics["topic-0"].partitions[0].leader_epoch
        self.quorum_epoch = quorum.topics[0].partitions[0].leader_epoch

    @contextmanager
    def usual_response_budget(self) -> Iterator[None]:
        settings = dict(self.settings)
        self.settings.pop(RESPONSE_SETTING, None)
        try:
            self.restore()
            yield
        finally:
            self.settings = settings
            self.kill()

    def repair(self) -> bool:
        """Restores the state if that is needed, and says whether it was."""
        if is_damaged := not (self.is_alive() and self.is_intact()):
            self.restore()
        return is_damaged

    def is_intact(self) -> bool:
        """Whether each part of the state has about its original size."""
        try:
            with Client(self.address) as client:
                sizes = zip(state.census(client), self.census, strict=True)
        except (OSError, EOFError):
            return False
        return all(0.9 * original <= size <= 3 * original for size, original in sizes)

    def is_crowded(self) -> bool:
        return bool(self.counter.counts.live_bytes > self.loaded_bytes + STORED_BYTES_MAX)
