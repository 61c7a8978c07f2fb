"""Producing and consuming through TLS 1.3, with one cipher for all brokers."""

import shutil
from collections.abc import Iterator

from brokers import Life
from loads import GIB, Figures, Loads

from harness.broker import free_port
from security.certificates import Authority

RECORD_BYTES = 1024
PARTITIONS = 8
CIPHER = "TLS_AES_256_GCM_SHA384"
PRODUCE = "producing, librdkafka, 1 KiB, 8 partitions"
CONSUME = "catch-up, librdkafka, 1 KiB, 8 partitions"


def prepare(life: Life) -> None:
    """Adds a listener with TLS for the loads. Topics are still managed through the plain one."""
    directory = life.directory.with_name("certificates")
    shutil.rmtree(directory, ignore_errors=True)
    identity = Authority(directory).issue("broker")
    life.tls = f"127.0.0.1:{free_port()}", identity.authority
    listeners = f"PLAINTEXT://{life.address},SSL://{life.tls[0]}"
    if life.kind == "kafka":
        listeners += f",CONTROLLER://127.0.0.1:{life.broker.controller_port}"
    life.broker.settings |= {
        "listeners": listeners,
        "advertised.listeners": listeners,
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": identity.pem,
        "ssl.enabled.protocols": "TLSv1.3",
        "ssl.cipher.suites": CIPHER,
    }


def measure(loads: Loads) -> Iterator[tuple[str, Figures]]:
    gib = loads.sizes.gib
    loads.life.settle()
    topic, records = loads.fresh_topic(PARTITIONS), int(gib * GIB / RECORD_BYTES)
    yield PRODUCE, loads.produce(topic, PARTITIONS, gib, RECORD_BYTES, "linger.ms=5")
    yield CONSUME, loads.measured(lambda: loads.load("consume", topic, PARTITIONS, records, RECORD_BYTES))
