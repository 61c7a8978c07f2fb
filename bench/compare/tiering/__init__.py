"""The costs of tiered storage. Each part has two sides, which take turns, and ends with their ratios."""

import brokers
from results import Results, markdown, new_parser, spread

from . import cpu, latency, memory, operations, replay
from .part import Part

PARTS: dict[str, Part] = {
    "cpu": cpu.against_kafka,
    "busy": latency.beside_uploads_and_a_replay,
    "hang": latency.beside_a_hanging_store,
    "delay": replay.from_a_distant_store,
    "memory": memory.of_cold_partitions,
    "move": operations.throttled_move,
    "start": operations.start,
}


def main(argv: list[str]) -> int:
    parser = new_parser("tiering", __doc__, subjects=("corelane",))
    parser.add_argument("--part", action="append", choices=PARTS, help="give it once for each (default: all)")
    parser.add_argument("--hang-seconds", type=brokers.positive, default=60, help="default: %(default)s")
    options = parser.parse_args(argv)
    subject, *others = brokers.subjects(options)
    if subject.is_kafka or others:
        parser.error("name one subject, which must be Corelane")
    results = Results.begin(options)
    brokers.pin_load()
    lines = [["ratio", "median (range)"]]
    for name in options.part or PARTS:
        for figure, measured, reference in PARTS[name](subject, options, results):
            first, second = (results.rounds[row][figure][subject.name] for row in (measured, reference))
            ratios = [a / b for a, b in zip(first, second, strict=True)]
            lines.append([f"{figure}: {measured} / {reference}", spread(ratios)])
    return int(results.finish(options.results, markdown(lines)))
