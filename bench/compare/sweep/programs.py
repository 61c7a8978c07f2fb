"""Paths through the commands, the schema registry and the console. Their figure is the time that a user waits."""

import itertools
import json
import random
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from http.client import HTTPConnection

from brokers import Cluster, Subject, kafka_tool
from cost.load import TIMEOUT_SECONDS, expect, opened
from cost.shapes import Shape, text
from search import Search

from harness.broker import free_port
from harness.session import Session
from harness.web import avro

from .path import TIME, Path, Step
from .records import read

PARTITIONS = 6
LINES = {"small": 20, "large": 1_000_000}
# The fields of a schema.
FIELDS = {"small": 3, "large": 400}
SEARCHED_STEPS = {"small": 2, "large": 1500}
SEARCHED = Shape(PARTITIONS, batch_records=40, record_bytes=420, readers=0)
PASSWORD = "sweep"
KAFKA_TOOLS = {"produce": "ConsoleProducer", "consume": "consumer.ConsoleConsumer"}


def command(cluster: Cluster, name: str, topic: str) -> list[object]:
    """Each broker meets its own tool."""
    program = [cluster.subject.binary, name] if cluster.subject.binary else kafka_tool(KAFKA_TOOLS[name])
    return [*program, "--bootstrap-server", cluster.address, "--topic", topic]


def run(line: list[object], given: bytes = b"") -> bytes:
    return subprocess.run(list(map(str, line)), input=given, capture_output=True, check=True, timeout=600).stdout


@contextmanager
def produce(lines: int, cluster: Cluster, topic: str) -> Iterator[Step]:
    some = text(random.Random(0), 50_000).splitlines(keepends=True)[:-1]
    given = b"".join(itertools.islice(itertools.cycle(some), lines))
    with opened(cluster, topic, Shape(PARTITIONS, 1)), Session(cluster.address, TIMEOUT_SECONDS) as session:
        yield partial(run, command(cluster, "produce", topic), given)
        expect("records", sum(session.end_offset(topic, index) for index in range(PARTITIONS)), lines)


@contextmanager
def consume(lines: int, cluster: Cluster, topic: str) -> Iterator[Step]:
    def step() -> None:
        printed = run([*command(cluster, "consume", topic), "--from-beginning", "--max-messages", lines])
        expect("printed lines", printed.count(b"\n"), lines)

    with produce(lines, cluster, topic) as fill:
        fill()
        yield step


def web_cluster(subject: Subject) -> Cluster:
    addresses = {f"corelane.{name}.address": f"127.0.0.1:{free_port()}" for name in ("console", "registry")}
    unpaced = {"corelane.console.search.bytes.per.second": 1 << 40}
    return Cluster(subject, settings={**addresses, **unpaced, "corelane.console.password": PASSWORD})


@contextmanager
def registry(fields: int, path: str, cluster: Cluster, subject: str) -> Iterator[Step]:
    """`register` adds a compatible version, `lookup` sends the latest one again, and `nothing` asks for the root."""

    def ask(method: str, target: str, body: bytes | None = None) -> object:
        http.request(method, target, body)
        response = http.getresponse()
        answer = json.loads(response.read())
        expect(f"the status for {target}", response.status, 200)
        return answer

    def version(number: int) -> bytes:
        kinds = {f"field_{index}": "string" for index in range(fields)}
        schema = json.loads(avro(**kinds)["schema"]) | {"doc": f"{subject} {number}"}
        return json.dumps({"schema": json.dumps(schema)}).encode()

    versions = map(version, itertools.count())
    first = next(versions)
    address = str(cluster.settings["corelane.registry.address"])
    with closing(HTTPConnection(address, timeout=TIMEOUT_SECONDS)) as http:
        ask("POST", f"/subjects/{subject}/versions", first)
        steps: dict[str, Step] = {
            "register": lambda: ask("POST", f"/subjects/{subject}/versions", next(versions)),
            "lookup": partial(ask, "POST", f"/subjects/{subject}", first),
            "nothing": partial(ask, "GET", "/"),
        }
        yield steps[path]


@contextmanager
def search(steps: int, is_floor: bool, cluster: Cluster, topic: str) -> Iterator[Step]:
    """The floor only fetches the records."""

    def step() -> None:
        searched = 0
        while searched < browser.records:
            searched += browser.step()

    with opened(cluster, topic, SEARCHED) as load:
        for _ in range(steps):
            load.produce()
        records = steps * SEARCHED.partitions * SEARCHED.batch_records
        browser = Search(str(cluster.settings["corelane.console.address"]), PASSWORD, topic, records)
        yield partial(read, cluster, load, steps) if is_floor else step


def paths(size: str) -> dict[str, Path]:
    web = partial(Path, figure=TIME, cluster=web_cluster)
    fields, steps = FIELDS[size], SEARCHED_STEPS[size]
    return {
        "produce": Path(partial(produce, LINES[size]), TIME, is_once=True),
        "consume": Path(partial(consume, LINES[size]), TIME, is_once=True),
        "register-schema": web(partial(registry, fields, "register"), floor=partial(registry, fields, "nothing")),
        "look-up-schema": web(partial(registry, fields, "lookup"), floor=partial(registry, fields, "nothing")),
        "search": web(partial(search, steps, False), is_once=True, floor=partial(search, steps, True)),
    }
