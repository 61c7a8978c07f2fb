"""Takes addresses from the topic `jobs`, and pretends to send mail to them. Several workers share the jobs."""

import argparse
import math
import sys
from contextlib import suppress

from confluent_kafka import AcknowledgeType, Message, ShareConsumer


def send_mail(address: str, attempt: int | None) -> None:
    if "@" not in address:
        raise ValueError("not an address")
    if address.endswith("@down.example") or (address.endswith("@busy.example") and attempt == 1):
        raise ConnectionError("no answer")


def handle(job: Message) -> AcknowledgeType:
    address, attempt = (job.value() or b"").decode(errors="replace"), job.delivery_count()
    try:
        send_mail(address, attempt)
        result, verdict = "sent", AcknowledgeType.ACCEPT
    except ConnectionError as error:
        # The broker delivers it again. At the group's delivery limit, it goes to the dead-letter topic.
        result, verdict = f"{error}, released", AcknowledgeType.RELEASE
    except ValueError as error:
        # Another attempt cannot help, so it goes there at once.
        result, verdict = f"{error}, rejected", AcknowledgeType.REJECT
    print(f"{address!r}, attempt {attempt}: {result}", flush=True)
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
