"""Is every client told what is wrong, in the words that it has for the same fault of Apache Kafka?"""

import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.drivers import KafkaError, options
from harness.secured import SECURED, WAYS, Security, librdkafka

REFUSED = "Authentication failed: Invalid username or password"
GO = ("franz-go", "sarama", "segmentio/kafka-go")
# aiokafka says no more of any of them.
UNREACHABLE = {"aiokafka": "Unable to bootstrap"}
# librdkafka adds its hint only if the handshake outlasts its first call of OpenSSL.
UNVERIFIED = {"java": "SSL handshake failed", "kcat": "certificate verify failed", **UNREACHABLE}
WORDS = {
    "password": dict.fromkeys((*GO, "java", "kafkajs", "kcat"), REFUSED) | UNREACHABLE,
    "authority": dict.fromkeys(GO, "certificate signed by unknown authority") | UNVERIFIED
    | {"kafkajs": "self-signed certificate in certificate chain"},
    "expired": dict.fromkeys((*GO, "kafkajs"), "certificate has expired") | UNVERIFIED,
    "host": dict.fromkeys(GO, "doesn't contain any IP SANs") | UNVERIFIED
    | {"kafkajs": "127.0.0.1 is not in the cert's list"},
}


def ways(fault: str) -> tuple[Security, Security]:
    """What the broker has, and what the clients use."""
    if fault == "password":
        return WAYS["plain"], WAYS["plain"].with_password("wrong")
    if fault == "authority":
        return WAYS["ssl"], Security("SSL")
    broken = Security("SSL", fault=fault)
    return broken, broken


@pytest.mark.in_turn
@pytest.mark.parametrize("fault", WORDS)
def test_every_client_names_the_cause(brokers, broker_kind, clients, fault):
    broker = brokers.create(broker_kind)
    listener, used = ways(fault)
    SECURED.add_listener(broker, listener)
    broker.start()
    SECURED.listeners[broker.address] = SECURED.listeners[broker.address][0], used

    def told(name: str) -> str:
        if name == "kcat":
            line = ["kcat", "-L", "-m", "3", *options(librdkafka(broker.address))]
            return subprocess.run(line, capture_output=True, text=True, timeout=60, check=False).stderr
        try:
            return f"it found topics: {clients[name].list_topics(broker.address)}"
        except (AssertionError, KafkaError) as refused:
            return str(refused)

    # The threads must not each make these.
    assert used.files
    words = WORDS[fault]
    with ThreadPoolExecutor(len(words)) as pool:
        for name, text in zip(words, pool.map(told, words), strict=True):
            assert words[name] in text, f"{name}: {text}"
