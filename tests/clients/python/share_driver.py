"""librdkafka's share consumer, which takes the steps of harness/share_consumers.py."""

import json
import sys
import time
from typing import Any

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

TOKEN_SECONDS = 3_600


def outcome(partition: Any, error: Any) -> list[object]:
    return [partition.topic, partition.partition, error.args[0].code() if error else 0]


class Steps:
    def __init__(self, broker: str, security: dict[str, Any], asked: dict[str, Any]):
        settings = {
            "bootstrap.servers": broker,
            "group.id": asked["group"],
            "share.acknowledgement.mode": asked["mode"],
            "max.poll.records": asked["records_max"],
            "fetch.wait.max.ms": asked["wait_ms"],
            **security.get("librdkafka", {}),
        }
        if "token" in security:
            settings["oauth_cb"] = lambda _: (security["token"], time.time() + TOKEN_SECONDS)
        self.polled: list[Any] = []
        self.callbacks: list[list[object]] = []
        self.consumer = ShareConsumer(settings)
        self.consumer.set_acknowledgement_commit_callback(
            lambda offsets, error: self.callbacks.extend(outcome(partition, error) for partition in offsets)
        )
        self.consumer.subscribe(asked["topics"])

    def take(self, asked: dict[str, Any]) -> list[list[object]]:
        match asked["step"]:
            case "poll":
                self.polled = list(self.consumer.poll(asked["wait_ms"] / 1000))
                assert not any(each.error() for each in self.polled), [each.error() for each in self.polled]
                return [
                    [each.topic(), each.partition(), each.offset(), each.value().decode(), each.delivery_count()]
                    for each in self.polled
                ]
            case "acknowledge":
                for record, kind in zip(self.polled, asked["types"], strict=True):
                    self.consumer.acknowledge(record, AcknowledgeType(kind))
            case "commit_sync":
                return [outcome(*each) for each in self.consumer.commit_sync(asked["wait_ms"] / 1000).items()]
            case "commit_async":
                self.consumer.commit_async()
            case "callbacks":
                return self.callbacks
            case "close":
                self.consumer.close()
        return []


def main() -> None:
    consumers: dict[int, Steps] = {}
    for request in map(json.loads, sys.stdin):
        asked = request["share"]
        try:
            if asked["step"] == "open":
                consumers[asked["consumer"]] = Steps(request["broker"], request["security"] or {}, asked)
            answer: dict[str, object] = {"rows": consumers[asked["consumer"]].take(asked)}
        except KafkaException as failed:
            answer = {"error": failed.args[0].code(), "message": str(failed)}
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
