"""The file of results: every figure of every round, with the commit, the machine and the method."""

import json
import re
import statistics
from dataclasses import asdict, dataclass, field
from pathlib import Path

from .cases import Figure


@dataclass
class Method:
    """How much a run does. The defaults are those of the published figures."""

    rounds: int = 5
    # Of a round at a fixed rate. The lead-in comes before it, and does not count.
    seconds: float = 2
    lead_in_seconds: float = 0.5
    # Percentiles need more records than a median.
    latency_seconds: float = 5
    # Of a round of the group "throughput". The other loads at full speed are slower, and move a quarter of it.
    gib: float = 1
    strict_records: int = 12_000
    # Kafka gets this much mixed load after its start.
    kafka_warm_seconds: float = 60
    # Kafka then runs each load for at least this long before the first round. The others run it once.
    kafka_case_warm_seconds: float = 6

    @staticmethod
    def quick() -> "Method":
        return Method(1, 1, 0.5, 1, 0.06, 1000, 0, 0)


@dataclass
class Record:
    date: str
    commit: str
    binary_sha256: str
    machine: str
    method: Method
    previous_sha256: str = ""
    commands: list[str] = field(default_factory=list)
    # The next three are by load and then by contender.
    figures: dict[str, dict[str, dict[str, list[float]]]] = field(default_factory=dict)
    failures: dict[str, dict[str, str]] = field(default_factory=dict)
    # The last run before the first round. Its distance from the rounds shows whether a broker was still warming up.
    warm_up: dict[str, dict[str, dict[str, float]]] = field(default_factory=dict)

    def add(self, case: str, kind: str, figures: dict[str, float]) -> None:
        for metric, value in figures.items():
            self.figures.setdefault(case, {}).setdefault(kind, {}).setdefault(metric, []).append(float(f"{value:.5g}"))

    def forget(self, case: str, kind: str) -> None:
        self.figures.get(case, {}).pop(kind, None)
        self.failures.get(case, {}).pop(kind, None)
        self.warm_up.get(case, {}).pop(kind, None)

    def fail(self, case: str, kind: str, reason: str) -> None:
        """Drops the earlier rounds too, because their median would leave out the worst one."""
        self.forget(case, kind)
        self.failures.setdefault(case, {})[kind] = reason

    def failed(self) -> list[str]:
        return [f"{case}, {kind}: {why}" for case, kinds in self.failures.items() for kind, why in kinds.items()]

    def values(self, figure: Figure) -> list[float]:
        """None of them unless all rounds were measured."""
        values = self.figures.get(figure.case, {}).get(figure.kind, {}).get(figure.metric, [])
        return values if len(values) == self.method.rounds else []

    def median(self, figure: Figure) -> float | None:
        values = self.values(figure)
        return statistics.median(values) if values else None

    def save(self, path: Path) -> None:
        text = json.dumps(asdict(self), indent=1)
        # The rounds of a figure stand on one line.
        path.write_text(re.sub(r"\[\n[-+.,e\d\s]+\]", lambda found: json.dumps(json.loads(found[0])), text) + "\n")

    @staticmethod
    def load(path: Path) -> "Record":
        fields = json.loads(path.read_text())
        return Record(**fields | {"method": Method(**fields["method"])})
