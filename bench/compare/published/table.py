"""The rows of the published table, the chart of latency, and the calculation for a machine of 32 cores."""

from dataclasses import dataclass

import plots

from . import cases
from .cases import BARE, IDLE_PARTITIONS, KAFKA, LIBRDKAFKA, ONE_SHARD, OWN, Figure, shards
from .record import Record

CORES = 32
PERCENTILES = {"p50": "p50_ms", "p95": "p95_ms", "p99": "p99_ms", "p99.9": "p999_ms"}
CHARTED = {ONE_SHARD: "Corelane, one shard", KAFKA: "Apache Kafka", BARE: "bare: the floor for any broker"}
CPU = "CPU for a record, µs"


@dataclass
class Row:
    name: str
    case: str
    metric: str
    kind: str = ONE_SHARD
    # Its name in the README, if it stands there.
    headline: str = ""

    def figures(self) -> tuple[Figure, Figure]:
        return Figure(self.case, self.kind, self.metric), Figure(self.case, KAFKA, self.metric)


MANY_SHARDS = Row(
    f"32 shards, 64 partitions, {OWN}: {CPU}", cases.many_shards(OWN, 64), "cpu_us", shards(CORES),
    "CPU for a record at 1,000 records/s, with 32 shards and 64 partitions, µs",
)
FULL_SPEED = Row(
    f"32 shards, 64 partitions, batches of 16 KiB, {OWN}: producing and reading, CPU s/GiB", cases.full_speed(OWN),
    "cpu_s_gib", shards(CORES),
)
BESIDE_IDLE = cases.replicated(OWN, IDLE_PARTITIONS)
SECTIONS = {
    "From producer to consumer, 2,000 records of 1 KiB a second, own client": [
        Row("p50, ms", cases.LATENCY, "p50_ms"),
        Row("p99, ms", cases.LATENCY, "p99_ms", headline="from producer to consumer at 2,000 records/s, p99, ms"),
        Row("p99.9, ms", cases.LATENCY, "p999_ms"),
    ],
    "As fast as it goes, 1 KiB, 8 partitions, librdkafka unless a row names others": [
        Row("producing, MB/s", cases.BULK, "produce_mb_s"),
        Row("producing, CPU s/GiB", cases.BULK, "produce_cpu_s_gib", headline="CPU for each GiB produced, s"),
        Row("reading, MB/s", cases.BULK, "consume_mb_s"),
        Row("reading, CPU s/GiB", cases.BULK, "consume_cpu_s_gib"),
        Row("peak memory, MB", cases.BULK, "memory_mb", headline="peak memory at full speed, MB"),
        Row("TLS: producing, MB/s", cases.TLS, "produce_mb_s"),
        Row("TLS: producing and reading, CPU s/GiB", cases.TLS, "cpu_s_gib"),
        FULL_SPEED,
        Row(f"`flush.messages=1`, 16 producers, 16 partitions, {OWN}: records/s", cases.STRICT, "records_s"),
    ],
    "Many partitions and shards, 1,000 records of 100 bytes a second": [
        MANY_SHARDS,
        Row(f"32 shards, 64 partitions, {LIBRDKAFKA}: {CPU}", cases.many_shards(LIBRDKAFKA, 64), "cpu_us", shards(32)),
        Row(f"1,000 partitions, {OWN}: {CPU}", cases.many_partitions(OWN, 1000), "cpu_us"),
        Row(f"1,000 partitions, {OWN}: p50, ms", cases.many_partitions(OWN, 1000), "p50_ms"),
        Row(f"1,000 partitions, {LIBRDKAFKA}: p50, ms", cases.many_partitions(LIBRDKAFKA, 1000), "p50_ms"),
    ],
    "Three brokers, three replicas, acks=all, own client": [
        Row("producing as fast as it goes, 1 KiB, 6 partitions: MB/s", cases.REPLICATED_BULK, "produce_mb_s"),
        Row("1,000 records of 100 bytes a second: p50, ms", cases.replicated(OWN, 0), "p50_ms"),
        Row("the same beside 3,000 idle partitions: p50, ms", BESIDE_IDLE, "p50_ms"),
        Row(f"the same beside 3,000 idle partitions: the leader's {CPU}", BESIDE_IDLE, "cpu_us"),
    ],
    "A start without topics": [
        Row("to the first answer, ms", cases.START, "start_ms", headline="from the start to the first answer, ms"),
    ],
}
ROWS = [row for rows in SECTIONS.values() for row in rows]


def figures() -> list[Figure]:
    """Everything that the table and the chart show."""
    charted = [Figure(cases.LATENCY, kind, metric) for kind in CHARTED for metric in PERCENTILES.values()]
    return [*(figure for row in ROWS for figure in row.figures()), *charted]


def number(value: float | None) -> str:
    """Three significant digits."""
    if value is None:
        return "not measured"
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:g}"


def cell(record: Record, figure: Figure) -> str:
    values = record.values(figure)
    spread = f" ({number(min(values))} to {number(max(values))})" if len(values) > 1 else ""
    return number(record.median(figure)) + spread


def markdown(record: Record) -> str:
    lines = ["| figure | Corelane | Apache Kafka | ratio |", "| --- | ---: | ---: | ---: |"]
    for section, rows in SECTIONS.items():
        lines.append(f"| **{section}** | | | |")
        for row in rows:
            ours, kafkas = map(record.median, row.figures())
            cells = " | ".join(cell(record, figure) for figure in row.figures())
            lines.append(f"| {row.name} | {cells} | {number(ours / kafkas) if ours and kafkas else ''} |")
    return "\n".join(lines)


def headlines(record: Record) -> str:
    lines = ["| one shard, unless a row names more | Corelane | Apache Kafka |", "| --- | ---: | ---: |"]
    for row in ROWS:
        if row.headline:
            lines.append(f"| {row.headline} | {' | '.join(number(record.median(each)) for each in row.figures())} |")
    return "\n".join(lines)


def prediction(record: Record) -> str:
    """Divides the time of the cores by the cost of a unit of work."""
    lines = [f"| calculated for {CORES} cores | Corelane | Apache Kafka |", "| --- | ---: | ---: |"]
    for name, row, capacity in (
        ("records a second, each sent and fetched alone", MANY_SHARDS, CORES * 1e6),
        ("GiB a second, produced and read once, in batches of 16 KiB", FULL_SPEED, CORES),
    ):
        costs = map(record.median, row.figures())
        lines.append(f"| {name} | {' | '.join(number(capacity / cost if cost else None) for cost in costs)} |")
    return "\n".join(lines)


def chart(record: Record) -> str:
    """SVG, or nothing if latency was not measured."""
    series = {
        kind: [record.median(Figure(cases.LATENCY, kind, metric)) for metric in PERCENTILES.values()]
        for kind in CHARTED
    }
    title = "From producer to consumer at 2,000 records a second"
    return str(plots.curves(title, "ms", list(PERCENTILES), series, CHARTED))
