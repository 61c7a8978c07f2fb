"""The processes of the workers, and the check of their jobs.

Each worker is a client of its own. A process answers each line of its input with a line of JSON:

share BROKER NAME WORKERS WORK_MS   starts members of a share group. The group and its topic have the same name.
consume ...                         the same for a consumer group; only franz-go
count                               the number of finished jobs
bytes                               the bytes of ShareFetch responses, and of the jobs' keys and values; only franz-go
leave                               ends the members, and answers with their jobs
"""

import json
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

from brokers import KAFKA_JARS

from harness.paths import KAFKA, TESTS, WORK

HERE = Path(__file__).parent
FRANZ, JAVA, LIBRDKAFKA = "franz-go", "java", "librdkafka"
LOOK_SECONDS = 0.02
STALL_SECONDS_MAX = 20


class Job(NamedTuple):
    offset: int
    worker: int
    begun_us: int
    ended_us: int


def check(jobs: Sequence[Job], keys: Sequence[int], first_offset: int = 0) -> None:
    """Each record ran once, and began after the end of its key's previous record. `keys` has the key of each offset."""
    by_offset = sorted(jobs)
    offsets = [job.offset for job in by_offset]
    wanted = range(first_offset, len(keys))
    assert offsets == list(wanted), f"{len(jobs)} jobs ran for {len(set(offsets))} of {len(wanted)} records"
    last: dict[int, Job] = {}
    for job in by_offset:
        earlier = last.get(keys[job.offset])
        assert not earlier or earlier.ended_us <= job.begun_us, f"out of order: {job} began before {earlier} ended"
        last[keys[job.offset]] = job


def rate(jobs: Sequence[Job]) -> float:
    return len(jobs) / (max(job.ended_us for job in jobs) - min(job.begun_us for job in jobs)) * 1e6


def program(client: str) -> list[str | Path]:
    if client == LIBRDKAFKA:
        return [sys.executable, HERE / "librdkafka.py"]
    if client == JAVA:
        logging = "-Dkafka.log.level=ERROR", f"-Dlog4j2.configurationFile={KAFKA}/log4j2.properties"
        return ["java", "-XX:TieredStopAtLevel=1", *logging, "-cp", KAFKA_JARS, HERE / "Workers.java"]
    built = WORK / "compare.workers"
    subprocess.run(["go", "build", "-o", built, HERE / "workers.go"], cwd=TESTS / "clients" / "go", check=True)
    return [built]


class Workers:
    """One process serves all rounds of a client."""

    def __init__(self, client: str):
        self.client = client
        self.process = subprocess.Popen(program(client), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def close(self) -> None:
        with self.process:
            self.process.kill()

    def ask(self, *command: object) -> Any:
        assert self.process.stdin and self.process.stdout
        print(*command, file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline()
        assert answer, f"the {self.client} workers have failed"
        return json.loads(answer)

    def await_jobs(self, wanted: int) -> None:
        before = -1
        while (done := self.ask("count")) < wanted:
            if done > before:
                before = done
                deadline = time.monotonic() + STALL_SECONDS_MAX
            assert time.monotonic() < deadline, f"the {self.client} workers stalled after {done} of {wanted} jobs"
            time.sleep(LOOK_SECONDS)

    def leave(self) -> list[Job]:
        return [Job(*each) for each in self.ask("leave")]
