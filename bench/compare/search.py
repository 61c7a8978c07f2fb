"""Measures the p99 of one shard, alone and while somebody searches a large topic in the console.

The figure is the time from producer to consumer at 2,000 records a second. The search sends the requests of the
console's page, newest first, for a text that no record has. It goes on from round to round, and reads from the device.
The exit status is 1 if the median p99 during the search is above the highest p99 of the rounds alone.
"""

import http.client
import json
import os
import secrets
import subprocess
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from machine import forget
from results import Figures, Results, new_parser

from harness.broker import Corelane, free_port
from harness.paths import WORK
from harness.topics import create_topic

ALONE = "p99 alone, ms"
BESIDE = "p99 during the search, ms"
RATE = 2_000
RECORD_BYTES = 1024
PARTITIONS = 8
TIMEOUT_SECONDS = 600
# The shard has the first core, and clients keep to the last.
CLIENT_CPU = max(os.sched_getaffinity(0))


class Search:
    """Stands in for the browser."""

    def __init__(self, address: str, password: str, topic: str, records: int):
        self.address = address
        self.topic = topic
        self.records = records
        self.cursor = ""
        self.remaining = records
        self.headers = {"Origin": f"http://{address}"}
        response, _ = self.post("/login", user="admin", password=password)
        self.headers["Cookie"] = response.headers["Set-Cookie"].partition(";")[0]

    def post(self, path: str, **fields: str) -> tuple[http.client.HTTPResponse, bytes]:
        with closing(http.client.HTTPConnection(self.address, timeout=TIMEOUT_SECONDS)) as connection:
            connection.request("POST", path, urlencode(fields), self.headers)
            response = connection.getresponse()
            body = response.read()
        if response.status != 200:
            raise SystemExit(f"{path}: {response.status} {body.decode()}")
        return response, body

    def step(self) -> int:
        """Returns the number of records searched. At the end of the topic, the search begins again."""
        step = json.loads(self.post("/messages/step", topic=self.topic, search="no such text", cursor=self.cursor)[1])
        if step["rows"] or step["warnings"] or step["scanned"] + step["remaining"] != self.remaining:
            raise SystemExit(f"with {self.remaining} records to go, the search answered {step}")
        self.cursor, self.remaining = (step["cursor"], step["remaining"]) if step["remaining"] else ("", self.records)
        return int(step["scanned"])

    def run_until(self, stop: threading.Event) -> float:
        """Returns the MiB searched per second."""
        os.sched_setaffinity(0, {CLIENT_CPU})
        started, records = time.monotonic(), 0
        while not stop.is_set():
            records += self.step()
        if records == 0:
            raise SystemExit("the search made no progress")
        return records * RECORD_BYTES / (1 << 20) / (time.monotonic() - started)


def perf(broker: Corelane, kind: str, topic: str, options: str) -> Any:
    command = [str(broker.binary), "perf", kind, "--bootstrap-server", broker.address, "--topic", topic, "--json"]
    command += f"--record-size {RECORD_BYTES} --cpus {CLIENT_CPU} {options}".split()
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT_SECONDS, check=True)
    return json.loads(done.stdout.splitlines()[-1])


def p99_ms(broker: Corelane, seconds: int) -> float:
    topic = f"hot-{secrets.token_hex(4)}"
    create_topic(broker, topic)
    options = f"--num-records {RATE * (seconds + 1)} --warmup-records {RATE} --throughput {RATE} --linger-ms 0"
    return float(perf(broker, "end-to-end", topic, options)["p99_ms"])


def one_round(broker: Corelane, search: Search, seconds: int) -> Figures:
    alone = p99_ms(broker, seconds)
    stop = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        speed = pool.submit(search.run_until, stop)
        try:
            beside = p99_ms(broker, seconds)
        finally:
            stop.set()
    return {ALONE: alone, BESIDE: beside, "searched, MiB/s": speed.result()}


def main(argv: list[str]) -> int:
    parser = new_parser("search", __doc__, subjects=())
    parser.add_argument("--gib", type=float, default=10, help="size of the searched topic (default: 10)")
    parser.add_argument("--seconds", type=int, default=6, help="length of each measurement (default: 6)")
    parser.add_argument("--batch-bytes", type=int, default=16_384, help="the topic's batch.size (default: 16384)")
    parser.add_argument("--search-mib", type=int, help="MiB that the console may read per second (default: its own)")
    parser.add_argument("--directory", type=Path, default=WORK, help="place for the data, on a real device")
    options = parser.parse_args(argv)
    results = Results.begin(options, "corelane")
    row = f"a topic of {options.gib:g} GiB"
    address, password = f"127.0.0.1:{free_port()}", secrets.token_hex(12)
    settings: dict[str, object] = {"corelane.console.address": address, "corelane.console.password": password}
    if options.search_mib is not None:
        settings["corelane.console.search.bytes.per.second"] = options.search_mib << 20
    records = int(options.gib * (1 << 30)) // RECORD_BYTES
    options.directory.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=options.directory) as directory:
        broker = Corelane(Path(directory) / "data", 1, settings)
        try:
            broker.start()
            create_topic(broker, "large", PARTITIONS)
            batches = f"--command-property batch.size={options.batch_bytes}"
            filled = perf(broker, "producer", "large", f"--num-records {records} --throughput -1 {batches}")
            print(f"wrote {options.gib:g} GiB in {filled['seconds']:.0f} s", flush=True)
            os.sync()
            forget(broker.directory)
            # The aftermath of the writes must not widen the spread of the rounds alone.
            p99_ms(broker, options.seconds)
            search = Search(address, password, "large", records)
            for _ in range(options.rounds):
                results.add(row, "corelane", one_round(broker, search, options.seconds))
        finally:
            broker.end()
    if results.median(row, BESIDE, "corelane") > max(results.rounds[row][ALONE]["corelane"]):
        results.failures.append("the search raises the p99 above the spread of the rounds alone")
    return int(results.finish(options.results))
