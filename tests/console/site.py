"""A cluster with logins and ACLs, its console, and independent clients that prepare and check what the pages show."""

import os
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AdminClient,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from harness.broker import KINDS, Broker, free_port
from harness.waiting import until_equal
from harness.web import Registry, served

PASSWORD = 'a "secret" & more'
WAIT_SECONDS_MAX = 60


class Site:
    def __init__(self, broker: Broker, urls: dict[str, str]):
        self.broker = broker
        self.url = urls["console"]
        self.registry = Registry(urls["registry"], f"admin:{PASSWORD}")
        self.config: dict[str, Any] = {"bootstrap.servers": broker.address}
        self.admin = AdminClient(self.config)
        self.add_user("admin")

    def add_user(self, name: str, password: str = PASSWORD) -> None:
        info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)
        upsertion = UserScramCredentialUpsertion(name, info, password.encode(), os.urandom(16))
        self.admin.alter_user_scram_credentials([upsertion])[name].result(WAIT_SECONDS_MAX)
        until_equal(lambda: name in self.users(), True)

    def users(self) -> list[str]:
        described: Any = self.admin.describe_user_scram_credentials()
        return list(described.result(WAIT_SECONDS_MAX))

    def produce(self, topic: str, records: Iterable[dict[str, Any]], **settings: Any) -> None:
        producer = Producer(self.config | settings)
        producer.list_topics(topic, WAIT_SECONDS_MAX)
        errors: list[object] = []
        for record in records:
            producer.produce(topic, on_delivery=lambda error, _: errors.append(error), **record)
        assert producer.flush(WAIT_SECONDS_MAX) == 0
        assert not any(errors), errors

    def consumer(self, group: str, **settings: Any) -> closing[Consumer]:
        own = {"group.id": group, "enable.auto.commit": False, "fetch.wait.max.ms": 10}
        return closing(Consumer(self.config | own | settings))

    def read(self, topic: str, count: int, partition: int = 0) -> list[tuple[Any, Any, Any]]:
        """Key, value and headers of the first records."""
        with self.consumer("reader") as consumer:
            consumer.assign([TopicPartition(topic, partition, 0)])
            return [(it.key(), it.value(), it.headers()) for it in consumer.consume(count, WAIT_SECONDS_MAX)]

    def commit(self, group: str, topic: str, offsets: list[int]) -> None:
        with self.consumer(group) as consumer:
            positions = [TopicPartition(topic, index, offset) for index, offset in enumerate(offsets)]

            def attempt() -> KafkaException | None:
                try:
                    consumer.commit(offsets=positions, asynchronous=False)
                except KafkaException as error:
                    return error
                return None

            # Kafka names a new coordinator before it is ready.
            until_equal(attempt, None)

    def committed(self, group: str, topic: str, partitions: int) -> list[int]:
        with self.consumer(group) as consumer:
            wanted = [TopicPartition(topic, index) for index in range(partitions)]
            return [position.offset for position in consumer.committed(wanted, WAIT_SECONDS_MAX)]


@contextmanager
def running(kind: str, directory: Path) -> Iterator[Site]:
    """The console runs inside Corelane, or as a command in front of Apache Kafka. Only it uses the SASL listener."""
    broker: Any = KINDS[kind](directory / "data")
    sasl = f"127.0.0.1:{free_port()}"
    console, registry = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
    listeners = f"PLAINTEXT://{broker.address},SASL_PLAINTEXT://{sasl}"
    if broker.is_reference:
        listeners += f",CONTROLLER://127.0.0.1:{broker.controller_port}"
    else:
        broker.settings |= {"corelane.console.address": console, "corelane.registry.address": registry}
    broker.settings |= {
        "listeners": listeners,
        "advertised.listeners": listeners,
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config": (
            "org.apache.kafka.common.security.scram.ScramLoginModule required;"
        ),
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin;User:ANONYMOUS",
        "group.initial.rebalance.delay.ms": 0,
        "offsets.topic.num.partitions": 2,
        "transaction.state.log.num.partitions": 2,
        # Tests give their records fixed times.
        "log.retention.ms": -1,
    }
    with ExitStack() as stack:
        stack.callback(broker.end)
        broker.start()
        if broker.is_reference:
            config = directory / "client.properties"
            config.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n")
            addresses = ("--address", console, "--registry-address", registry)
            stack.enter_context(served("console", "-b", sasl, "--command-config", config, *addresses))
        site = Site(broker, {"console": f"http://{console}", "registry": f"http://{registry}"})
        yield site
        del site.admin
        assert broker.is_alive(), broker.output_tail()
        assert "panicked" not in broker.log_path.read_text(errors="replace")
