"""Kafka sends neither records nor an error while its tiered storage is slow. That is not the end of the log."""

import itertools
import struct
from contextlib import closing

from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient

from console.replaying import ends
from harness.batch import small
from harness.links import Links
from harness.session import Session
from harness.topics import create_topic
from harness.web import served


def position(offset):
    """The offset of a partition in Fetch 12 and later, between its unset neighbours."""
    return struct.pack(">iqiq", -1, offset, -1, -1)


def withhold(links, fetches, last=0):
    """Moves the next fetches of a log's last record to its end."""

    def rewrite(data):
        is_moved = position(last) in data and next(fetches, False)
        return data.replace(position(last), position(last + 1)) if is_moved else data

    links.rewrite = rewrite


def test_an_empty_fetch_is_repeated_and_then_reported(brokers, new_tab):
    with closing(Links()) as links:
        broker = brokers.create("corelane-1")
        broker.settings["advertised.listeners"] = f"PLAINTEXT://127.0.0.1:{links.relay(1, broker.port)}"
        broker.start()
        create_topic(broker, "cold")
        with Session(broker.address) as session:
            assert session.produce("cold", small(b"old")).error == 0
        arguments = ["-b", broker.address, "--address", "127.0.0.1:0"]
        with served("console", *arguments, env={"CORELANE_CONSOLE_PASSWORD": "x"}) as server:
            tab = new_tab(server.urls["console"]).log_in(password="x")
            withhold(links, itertools.repeat(True, 2))
            tab.open("/messages", topic="cold")
            assert tab.values() == ["old"]
            tab.open("/replay", topic="cold", target="cold")
            withhold(links, itertools.repeat(True))
            assert "sends no records" in tab.post("/messages/step", topic="cold").text()
            tab.submit("Start replay")
            assert ends(tab, "stopped") == 0
            withhold(links, iter([]))
            tab.submit("Continue")
            assert ends(tab) == 1

            # Consent to skip deleted records does not cover those that are only late.
            tab.open("/replay", topic="cold", target="cold")
            admin = AdminClient({"bootstrap.servers": broker.address})
            [deleted] = admin.delete_records([TopicPartition("cold", 0, 1)]).values()
            deleted.result()
            withhold(links, itertools.repeat(True), last=1)
            tab.submit("Start replay")
            tab.submit("Skip all like it")
            assert ends(tab, "stopped") == 0
            tab.sees("sends no records", "#problem")
