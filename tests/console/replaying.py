"""The steps of a replay in the browser, and an independent reader of its result."""

from contextlib import closing
from typing import Any

from confluent_kafka import Consumer, KafkaError, TopicPartition
from playwright.sync_api import expect

from console.browser import Tab
from harness.waiting import until


def start(tab: Tab, source: str, target: str, **choices: object) -> None:
    tab.open("/replay", topic=source, target=target, **choices)
    tab.submit("Start replay")


def ends(tab: Tab, state: str = "finished") -> int:
    """Waits for the end of the replay, and returns the number of its copies."""
    expect(tab.page.locator("#replay:not([data-active])")).to_be_visible()
    assert tab.page.locator("#state").inner_text() == state, tab.page.locator("main").inner_text()
    return copied(tab)


def copied(tab: Tab) -> int:
    return int(tab.page.locator("#copied").inner_text().replace(",", ""))


def messages(address: str, topic: str) -> list[Any]:
    """All committed records of a topic, by partition and offset."""
    settings = {"bootstrap.servers": address, "group.id": "reader", "enable.auto.commit": False}
    with closing(Consumer(settings | {"enable.partition.eof": True, "fetch.wait.max.ms": 10})) as consumer:
        unread = set(consumer.list_topics(topic).topics[topic].partitions)
        consumer.assign([TopicPartition(topic, index, 0) for index in unread])
        found: list[Any] = []

        def has_all() -> bool:
            for message in consumer.consume(100_000, 0.02):
                if not (error := message.error()):
                    found.append(message)
                elif error.code() == KafkaError._PARTITION_EOF:
                    unread.discard(message.partition() or 0)
            return not unread

        until(f"the end of {topic}", has_all)
    return sorted(found, key=lambda it: (it.partition(), it.offset()))
