"""Brokers that write their logs behind, the records that they acknowledge, and the evidence that they did so."""

import os
import random
import re
import subprocess
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from crash.journal_files import segments, token_files
from crash.power_load import read_values
from harness.batch import HEADER, small
from harness.broker import READY_SECONDS_MAX, Broker, Corelane, free_port
from harness.machine import SmallDisk
from harness.monitoring import scraped
from harness.session import PRODUCE_VERSION, Session
from harness.waiting import CHANGE_SECONDS_MAX, until

POOL_BYTES = 1 << 20
# The small pool and its journal are reused many times in a test.
FORCED: dict[str, object] = {"corelane.append.engine": "behind", "corelane.write.behind.bytes": POOL_BYTES}
ADMIN_ADDRESS = "corelane.admin.address"
# Before a broker's command, it shows replays.
LOGGING = ["env", "RUST_LOG=warn,corelane::operations=info"]
TOPIC, PARTITIONS = "busy", 4
VALUE_BYTES_MAX = 20_000
# Records reach their segment within a second, so a machine that stalls before a kill spoils that attempt.
KILLS_MAX = 10
# It bounds the records that a test must keep while it waits for something else.
LOAD_PAUSE_SECONDS = 0.005


def forced(**settings: object) -> dict[str, object]:
    """The settings of one broker that writes every plain log behind, and has metrics."""
    return FORCED | {ADMIN_ADDRESS: f"127.0.0.1:{free_port()}"} | settings


def place_on(broker: Broker, disk: SmallDisk) -> Path:
    """Returns the data directory as the test sees it."""
    broker.directory, broker.before = disk.mount_point / "data", disk.inside
    broker.log_path = disk.mount_point.with_name("output")
    return disk.outside(broker.directory)


def total(broker: Broker, metric: str) -> float:
    port = int(str(broker.settings[ADMIN_ADDRESS]).rpartition(":")[2])
    return sum(value for name, value in scraped(port).items() if name.startswith(metric))


def logs_behind(broker: Broker) -> float:
    return total(broker, "corelane_write_behind_logs")


def direct_bytes(broker: Broker) -> float:
    return total(broker, "corelane_write_behind_bytes_total")


def tail_journals(directory: Path) -> list[Path]:
    return sorted(directory.glob("corelane_tail_*/journal"))


def traces(directory: Path) -> list[Path]:
    """The folders, guards and tokens of all journals."""
    return [*directory.glob("corelane_tail_*"), *directory.glob(".corelane_journal_*"), *token_files(directory)]


def replayed_entries(broker: Broker) -> int:
    """Of tail journals, in all starts so far. It needs `LOGGING`."""
    return sum(map(int, re.findall(r"corelane_tail_.* replayed=(\d+)", broker.log_path.read_text())))


def stored_end(directory: Path, topic: str, index: int) -> int:
    """The offset behind the last whole batch in a log's segments."""
    last = segments(directory, topic, index)[-1]
    data, position, end = last.read_bytes(), 0, int(last.stem)
    while position + HEADER.size <= len(data):
        base_offset, length, *_, last_delta = HEADER.unpack_from(data, position)[:7]
        if (position := position + 12 + length) <= len(data):
            end = base_offset + last_delta + 1
    return end


def run(*command: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, timeout=READY_SECONDS_MAX, check=False)


def replay(directory: Path) -> subprocess.CompletedProcess[str]:
    return run(Corelane.binary, "log", "replay", directory)


def refusal(broker: Broker) -> str:
    """The output of a start that must fail."""
    before = broker.log_path.stat().st_size if broker.log_path.exists() else 0
    broker.spawn()
    try:
        until("the start is refused", lambda: not broker.is_alive(), READY_SECONDS_MAX)
        assert broker.process is not None and broker.process.returncode == 1, broker.output_tail()
    finally:
        broker.kill()
    return broker.log_path.read_bytes()[before:].decode()


class Ledger:
    """Writes batches of one random record to a topic, and keeps the acknowledged ones."""

    def __init__(self, topic: str = TOPIC, partitions: int = PARTITIONS, value_bytes_max: int = VALUE_BYTES_MAX):
        self.topic, self.value_bytes_max = topic, value_bytes_max
        # The values of each partition by offset.
        self.logs: list[dict[int, bytes]] = [{} for _ in range(partitions)]

    def offer(self, session: Session, indexes: Iterable[int] = (), **batch_fields: Any) -> set[int]:
        """Sends one request for these partitions, or for all. Returns its errors."""
        chosen = list(indexes) or range(len(self.logs))
        values = {index: os.urandom(random.randrange(16, self.value_bytes_max)) for index in chosen}
        partitions = [{"index": at, "records": small(value, **batch_fields).encode()} for at, value in values.items()]
        request = {"acks": -1, "topics": [{"name": self.topic, "partitions": partitions}]}
        answers = session.call("Produce", PRODUCE_VERSION, **request).topics[0].partitions
        for answer in answers:
            if answer.error == 0:
                assert answer.base_offset not in self.logs[answer.index], "an offset was given twice"
                self.logs[answer.index][answer.base_offset] = values[answer.index]
        return {answer.error for answer in answers} - {0}

    def write(self, broker: Broker, requests: int = 10) -> None:
        with Session(broker.address, CHANGE_SECONDS_MAX) as session:
            for _ in range(requests):
                assert not self.offer(session), broker.output_tail()

    def write_until(self, broker: Broker, what: str, holds: Callable[[], object]) -> None:
        def write_and_look() -> object:
            self.write(broker)
            return holds()

        until(what, write_and_look)

    def write_behind(self, broker: Broker, more_bytes: int = 3 * POOL_BYTES) -> None:
        """Writes until the logs are written behind, and so many more bytes have gone by direct I/O."""
        wanted = direct_bytes(broker) + more_bytes
        self.write(broker, more_bytes // (len(self.logs) * self.value_bytes_max // 2))

        def is_behind() -> bool:
            return direct_bytes(broker) >= wanted and logs_behind(broker) >= len(self.logs)

        self.write_until(broker, f"{self.topic} is written behind", is_behind)

    @contextmanager
    def load(self, broker: Broker) -> Iterator[None]:
        """Writes in the background, until the block or the broker ends. Every record must be accepted."""
        is_over = threading.Event()

        def write_on() -> None:
            with suppress(ConnectionError, EOFError), Session(broker.address, CHANGE_SECONDS_MAX) as session:
                while not is_over.is_set():
                    assert not self.offer(session), broker.output_tail()
                    time.sleep(LOAD_PAUSE_SECONDS)

        with ThreadPoolExecutor(1) as thread:
            writing = thread.submit(write_on)
            try:
                yield
            finally:
                is_over.set()
            writing.result()

    def lacking(self, directory: Path) -> list[int]:
        """The partitions whose segments lack acknowledged records."""
        return [at for at, log in enumerate(self.logs) if stored_end(directory, self.topic, at) <= max(log, default=-1)]

    def kill_ahead_of_segments(self, broker: Broker, directory: Path | None = None) -> None:
        """Kills the broker under load, so that only its tail journals have some acknowledged records."""
        for _ in range(KILLS_MAX):
            with self.load(broker):
                self.write_behind(broker, POOL_BYTES)
                broker.kill()
            if self.lacking(directory or broker.directory):
                return
            broker.start()
        raise AssertionError("after each kill, the segments had all records")

    def read(self, broker: Broker) -> list[dict[int, bytes | None]]:
        """Whole logs, without gaps or duplicates."""
        with Session(broker.address, CHANGE_SECONDS_MAX) as session:

            def read_log(index: int) -> dict[int, bytes | None]:
                until("the log is open", lambda: session.list_offset(self.topic, -1, index).error == 0)
                log = read_values(session, self.topic, index, 0, session.end_offset(self.topic, index))
                assert len(set(log.values())) == len(log), f"{self.topic}-{index} has a record twice"
                return log

            return [read_log(index) for index in range(len(self.logs))]

    def assert_kept(self, broker: Broker) -> None:
        for index, (log, found) in enumerate(zip(self.logs, self.read(broker), strict=True)):
            lost = [offset for offset, value in log.items() if found.get(offset) != value]
            assert not lost, f"{self.topic}-{index} has lost {len(lost)} of {len(log)} records, from {min(lost)} on"

    def forget_lost_ends(self, broker: Broker) -> int:
        """Where a loss is allowed: drops the records behind the end of each log, and returns their number."""
        lost = 0
        for log, found in zip(self.logs, self.read(broker), strict=True):
            for offset in [offset for offset in log if offset >= len(found)]:
                del log[offset]
                lost += 1
        self.assert_kept(broker)
        return lost
