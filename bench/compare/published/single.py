"""The groups of loads on one broker. Each starts its contenders, and lets them take turns."""

import os
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial

from brokers import REPOSITORY, Life
from memory import WarmPages
from suites import defaults

from . import cases, clients, process
from .cases import CLIENTS, LIBRDKAFKA, OWN
from .clients import Figures
from .session import Session, Turn

RATE = 1000
RECORD_BYTES = 100
LATENCY_RATE = 2000
WARM = REPOSITORY / "tests" / ".work" / "warm"


def at_a_rate(session: Session, name: Callable[[str, int], str], partition_counts: tuple[int, ...]) -> None:
    """Each of our brokers has only one topic, so that no figure includes the idle partitions of another."""
    method, turns = session.method, []
    with ExitStack() as group:
        for partitions in partition_counts:
            for kind in sorted({kind for client in CLIENTS for kind in session.kinds(name(client, partitions))}):
                wanted = [client for client in CLIENTS if kind in session.kinds(name(client, partitions))]
                with session.guarded(*((name(client, partitions), kind) for client in wanted)):
                    topic = group.enter_context(session.topic(session.broker(kind, group), partitions))
                    shape = (topic, RATE, RECORD_BYTES, method.lead_in_seconds, method.seconds)
                    for client in wanted:
                        turns.append(Turn(name(client, partitions), kind, partial(clients.paced, client, *shape)))
        os.sync()
        session.rounds(turns)


def shards(session: Session) -> None:
    at_a_rate(session, cases.many_shards, (1, 64))


def partitions(session: Session) -> None:
    at_a_rate(session, cases.many_partitions, (1, 1000))


def latency(session: Session) -> None:
    method, turns = session.method, []
    with ExitStack() as group:
        for kind in session.kinds(cases.LATENCY):
            with session.guarded((cases.LATENCY, kind)):
                topic = group.enter_context(session.topic(session.broker(kind, group), 1))
                shape = (topic, LATENCY_RATE, 1024, method.lead_in_seconds, method.latency_seconds)
                turns.append(Turn(cases.LATENCY, kind, partial(clients.paced, OWN, *shape)))
        os.sync()
        session.rounds(turns)


def as_fast_as_it_goes(
    session: Session, loads: dict[str, str], partitions: int, gib: float, settings: tuple[str, ...],
    has_tls: bool = False,
) -> None:
    """`loads` has the client of each. Every round fills a new topic, reads it and deletes it."""

    def measure(life: Life, client: str) -> Figures:
        with session.topic(life, partitions) as topic:
            topic.tls = life.tls if has_tls else None
            os.sync()
            pages.renew()
            return clients.produce_and_consume(client, topic, gib, settings)

    turns = []
    with ExitStack() as group:
        pages = group.enter_context(WarmPages(WARM, int(gib * 1024) + 512))
        for kind in sorted({kind for case in loads for kind in session.kinds(case)}):
            wanted = [case for case in loads if kind in session.kinds(case)]
            with session.guarded(*((case, kind) for case in wanted)):
                life = session.broker(kind, group, has_tls)
                turns += [Turn(case, kind, partial(measure, life, loads[case])) for case in wanted]
        session.rounds(turns)


def throughput(session: Session) -> None:
    as_fast_as_it_goes(session, {cases.BULK: LIBRDKAFKA}, 8, session.method.gib, ("linger.ms=5",))


def tls(session: Session) -> None:
    as_fast_as_it_goes(session, {cases.TLS: LIBRDKAFKA}, 8, session.method.gib / 4, ("linger.ms=5",), has_tls=True)


def full_speed(session: Session) -> None:
    loads = {cases.full_speed(client): client for client in CLIENTS}
    as_fast_as_it_goes(session, loads, 64, session.method.gib / 4, defaults.SETTINGS)


def strict(session: Session) -> None:
    turns = []
    with ExitStack() as group:
        for kind in session.kinds(cases.STRICT):
            with session.guarded((cases.STRICT, kind)):
                topic = group.enter_context(session.topic(session.broker(kind, group), 16, flush_messages=1))
                measure = partial(clients.one_at_a_time, topic, session.method.strict_records)
                turns.append(Turn(cases.STRICT, kind, measure))
        os.sync()
        session.rounds(turns)


def start_once(life: Life) -> Figures:
    """From the start of the process to its first answer. The run before the first round formats the directory."""
    begun = time.monotonic()
    life.broker.start()
    start_ms, pid = (time.monotonic() - begun) * 1000, life.broker.process.pid
    figures = {"start_ms": start_ms, "cpu_s": process.cpu_seconds(pid), "memory_mb": process.peak_memory_mb(pid)}
    life.broker.stop()
    return figures


def start(session: Session) -> None:
    session.end()
    lives = {kind: session.new_life(kind) for kind in session.kinds(cases.START)}
    session.rounds([Turn(cases.START, kind, partial(start_once, life)) for kind, life in lives.items()])
