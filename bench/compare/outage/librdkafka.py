"""The librdkafka clients of the failover benchmark. clients.py describes the arguments and the output."""

import sys
import threading
import time
from collections import deque
from functools import partial
from itertools import count
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

VALUE_BYTES = 100
TIMED = b"eager "
LINES: deque[str] = deque()


class Client:
    def __init__(self, addresses: str, start_us: int, tick_us: int, description: str):
        self.start_us, self.tick_us = start_us, tick_us
        self.name, role, self.topic, partitions, rate, *settings = description.split()
        self.partitions, self.rate = int(partitions), int(rate)
        self.settings: dict[str, Any] = dict(each.split("=") for each in settings)
        self.settings |= {"bootstrap.servers": addresses, "client.id": self.name}
        self.thread = threading.Thread(target={"producer": self.produce, "consumer": self.consume}[role], daemon=True)

    def report(self, event: str, sequence: int) -> None:
        LINES.append(f"{self.name} {event} {sequence} {time.time_ns() // 1_000}\n")

    def deliver(self, sequence: int, error: object, _message: object) -> None:
        if error:
            print(self.name, error, file=sys.stderr)
        self.report("failed" if error else "done", sequence)

    def produce(self) -> None:
        producer = Producer(self.settings)
        for sequence in count():
            due = (self.start_us + sequence * 1_000_000 // self.rate // self.tick_us * self.tick_us) / 1e6
            while (seconds := due - time.time()) > 0:
                # The wait is rounded down to milliseconds, and a wait of none would spin.
                producer.poll(seconds + 0.001)
            value, deliver = f"{self.name} {sequence}".ljust(VALUE_BYTES).encode(), partial(self.deliver, sequence)
            producer.produce(self.topic, value, partition=sequence % self.partitions, on_delivery=deliver)

    def consume(self) -> None:
        # The library demands a group, also for assigned partitions.
        consumer = Consumer(self.settings | {"group.id": self.name})
        consumer.assign([TopicPartition(self.topic, index, OFFSET_BEGINNING) for index in range(self.partitions)])
        while True:
            if (message := consumer.poll(1)) is None:
                continue
            if message.error():
                print(self.name, message.error(), file=sys.stderr)
            elif (value := message.value() or b"").startswith(TIMED):
                self.report("done", int(value[len(TIMED) :]))


def main() -> None:
    addresses, start_us, tick_us, *descriptions = sys.argv[1:]
    threads = [Client(addresses, int(start_us), int(tick_us), each).thread for each in descriptions]
    for thread in threads:
        thread.start()
    while all(thread.is_alive() for thread in threads):
        time.sleep(0.05)
        print("".join(LINES.popleft() for _ in range(len(LINES))), end="", flush=True)
    sys.exit("a client has ended")


if __name__ == "__main__":
    main()
