"""Pretends to send the mails of the topic `jobs`. A key is an address, and a value a subject.

Several workers share the jobs. Order, back-off and delay are settings of their group, and need no code here.
"""

import argparse
import math
import sys
import time
from contextlib import suppress

from confluent_kafka import AcknowledgeType, Message, ShareConsumer


def send_mail(address: str, subject: str, attempt: int | None) -> None:
    if "@" not in address:
        raise ValueError("not an address")
    is_busy = address.endswith("@busy.example") and subject == "invoice" and attempt == 1
    if is_busy or address.endswith("@down.example"):
        raise ConnectionError("no answer")


def handle(job: Message) -> AcknowledgeType:
    address, subject = ((part or b"").decode(errors="replace") for part in (job.key(), job.value()))
    attempt = job.delivery_count()
    age_seconds = time.time() - job.timestamp()[1] / 1000
    try:
        send_mail(address, subject, attempt)
        result, verdict = "sent", AcknowledgeType.ACCEPT
    except ConnectionError as error:
        # The broker delivers it again after a pause. At the group's delivery limit, it goes to the dead-letter topic.
        result, verdict = f"{error}, released", AcknowledgeType.RELEASE
    except ValueError as error:
        # Another attempt cannot help, so it goes there at once.
        result, verdict = f"{error}, rejected", AcknowledgeType.REJECT
    print(f"{age_seconds:.1f} s: {subject!r} to {address!r}, attempt {attempt}: {result}", flush=True)
    return verdict


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bootstrap-server", default="localhost:9092")
    parser.add_argument("--deliveries", type=int, default=math.inf, help="stop after that many, not only at Ctrl-C")
    arguments = parser.parse_args()

    settings = {
        "bootstrap.servers": arguments.bootstrap_server,
        "group.id": "workers",
        "share.acknowledgement.mode": "explicit",
    }
    with ShareConsumer(settings) as consumer, suppress(KeyboardInterrupt):
        consumer.subscribe(["jobs"])
        deliveries = 0
        while deliveries < arguments.deliveries:
            for job in consumer.poll(1):
                if error := job.error():
                    raise SystemExit(error.str())
                consumer.acknowledge(job, handle(job))
                deliveries += 1
            for failure in filter(None, consumer.commit_sync().values()):
                print(f"Some jobs may be delivered again: {failure}", file=sys.stderr)


if __name__ == "__main__":
    main()
