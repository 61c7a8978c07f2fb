"""The librdkafka workers. workers.py has the commands."""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import ShareConsumer

POLL_SECONDS = 0.1


class Pool:
    def __init__(self, broker: str, name: str, workers: int, work_ms: int):
        self.jobs: list[list[object]] = []
        self.is_leaving = False
        self.threads = ThreadPoolExecutor(workers)
        self.runs = [self.threads.submit(self.run, broker, name, worker, work_ms) for worker in range(workers)]

    def run(self, broker: str, name: str, worker: int, work_ms: int) -> None:
        with ShareConsumer({"bootstrap.servers": broker, "group.id": name, "log_level": 3}) as consumer:
            consumer.subscribe([name])
            while not self.is_leaving:
                for record in consumer.poll(POLL_SECONDS):
                    assert not record.error(), record.error()
                    begun = time.monotonic_ns() // 1000
                    time.sleep(work_ms / 1000)
                    self.jobs.append([record.offset(), worker, begun, time.monotonic_ns() // 1000])

    def leave(self) -> None:
        self.is_leaving = True
        self.threads.shutdown()
        for run in self.runs:
            run.result()


def main() -> None:
    for _, broker, name, workers, work_ms in map(str.split, sys.stdin):
        pool = Pool(broker, name, int(workers), int(work_ms))
        try:
            print(0, flush=True)
            while input() == "count" and not any(run.done() for run in pool.runs):
                print(len(pool.jobs), flush=True)
        finally:
            pool.leave()
        print(pool.jobs, flush=True)


if __name__ == "__main__":
    main()
