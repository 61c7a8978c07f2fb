"""The goals for many shards and many partitions. Each compares medians of one group of loads."""

from collections.abc import Iterator
from dataclasses import dataclass

from . import cases
from .cases import BARE, CLIENTS, IDLE_PARTITIONS, KAFKA, LIBRDKAFKA, ONE_SHARD, OWN, PREVIOUS, Figure, shards
from .record import Record
from .table import number

METRICS = {"cpu_us": "CPU for a record, µs", "p50_ms": "p50, ms"}
# "Not slower" needs room for the noise of short rounds.
NOT_SLOWER = 1.05


@dataclass
class Goal:
    name: str
    figure: Figure
    # Without it, the bound is for the figure itself.
    versus: Figure | None
    # Without it, the result is only reported.
    at_most: float | None

    def figures(self) -> list[Figure]:
        return [self.figure, *([self.versus] if self.versus else [])]

    def line(self, record: Record) -> str:
        bound = "none" if self.at_most is None else f"at most {self.at_most:g}"
        medians = [median for figure in self.figures() if (median := record.median(figure)) is not None]
        if len(medians) < len(self.figures()):
            return f"| {self.name} | | | {bound} | not measured |"
        result = medians[0] / medians[1] if self.versus else medians[0]
        verdict = "" if self.at_most is None else "met" if result <= self.at_most else "**not met**"
        return f"| {self.name} | {' / '.join(map(number, medians))} | {number(result)} | {bound} | {verdict} |"


def of_shards() -> Iterator[Goal]:
    for count in (32, 64):
        for client in CLIENTS:
            name, case = f"{count} shards, 64 partitions, {client}", cases.many_shards(client, 64)
            cpu = Figure(case, shards(count), "cpu_us")
            alone = Figure(cases.many_shards(client, 1), ONE_SHARD, "cpu_us")
            yield Goal(f"{name}: wake-ups of shards for a record", cpu._replace(metric="wake_ups"), None, 8)
            yield Goal(f"{name}: {METRICS['cpu_us']}, to one shard with one partition", cpu, alone, 3.5)
            yield Goal(f"{name}: {METRICS['cpu_us']}, to Kafka", cpu, cpu._replace(kind=KAFKA), 0.7)


def of_partitions() -> Iterator[Goal]:
    for metric, what in METRICS.items():
        many, one = (Figure(cases.many_partitions(OWN, count), ONE_SHARD, metric) for count in (1000, 1))
        yield Goal(f"one shard, 1,000 partitions, {OWN}: {what}, to one partition", many, one, 1.3)
    p50 = Figure(cases.many_partitions(LIBRDKAFKA, 1000), ONE_SHARD, "p50_ms")
    yield Goal(f"one shard, 1,000 partitions, {LIBRDKAFKA}: p50, ms, to *bare*", p50, p50._replace(kind=BARE), 1.8)


def of_replicas() -> Iterator[Goal]:
    for client in CLIENTS:
        for metric, what in METRICS.items():
            beside, alone = (Figure(cases.replicated(client, idle), ONE_SHARD, metric) for idle in (IDLE_PARTITIONS, 0))
            name = f"leader of three replicas, {client}: {what}, beside {IDLE_PARTITIONS:,} idle partitions to without"
            yield Goal(name, beside, alone, 1.3)


def of_full_speed() -> Iterator[Goal]:
    for client in CLIENTS:
        for metric, what in (("produce_cpu_s_gib", "producing"), ("consume_cpu_s_gib", "reading")):
            for count in (2, 32, 64, 128) if client == OWN else (32,):
                many, one = (Figure(cases.full_speed(client), shards(each), metric) for each in (count, 1))
                name = f"{what} at full speed, 64 partitions, {client}: CPU s/GiB, {count} shards to one"
                yield Goal(name, many, one, None)


def of_previous() -> Iterator[Goal]:
    for client in CLIENTS:
        for metric, what in METRICS.items():
            figure = Figure(cases.many_shards(client, 1), ONE_SHARD, metric)
            name = f"one shard, one partition, {client}: {what}, to the previous build"
            yield Goal(name, figure, figure._replace(kind=PREVIOUS), NOT_SLOWER)


def goals(has_previous: bool) -> list[Goal]:
    many, few = (Figure(cases.START, shards(count), "cpu_s") for count in (128, 32))
    start = Goal("CPU of a start, s, 128 shards to 32", many, few, 6)
    previous = of_previous() if has_previous else ()
    return [*of_shards(), *of_partitions(), *of_replicas(), *of_full_speed(), start, *previous]


def markdown(record: Record) -> str:
    lines = (goal.line(record) for goal in goals(bool(record.previous_sha256)))
    return "\n".join(["| figure | medians | result | goal | |", "| --- | ---: | ---: | --- | --- |", *lines])
