"""The rounds of a run: their order, their file, and their table of medians."""

import argparse
import hashlib
import itertools
import json
import statistics
import sys
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Self

import brokers
import machine

from harness.paths import WORK

Figures = dict[str, float]
ROUNDS = 5


def new_parser(
    name: str, description: str | None, has_rounds: bool = True, subjects: tuple[str, ...] = ("corelane", "kafka")
) -> argparse.ArgumentParser:
    """Without `subjects`, the command has no --subject, and names its own to `Results.begin`."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    if subjects:
        brokers.add_subject_option(parser, subjects)
    parser.add_argument("--results", type=Path, default=WORK / "reports" / f"{datetime.now():%F-%H%M%S}-{name}",
                        help="the folder for the report and the raw figures (default: below tests/.work/reports)")
    if has_rounds:
        parser.add_argument("--rounds", type=brokers.positive, default=ROUNDS, help="default: %(default)s")
    return parser


def turns[T](subjects: Sequence[T], rounds: int) -> Iterator[T]:
    """Each round begins with another subject, because the first one finds a rested device."""
    for first in range(rounds):
        yield from (subjects[(first + index) % len(subjects)] for index in range(len(subjects)))


def number(value: float) -> str:
    """Three significant digits."""
    return f"{float(f'{value:.3g}'):,.10g}"


def paragraphs(*texts: str) -> str:
    return "\n\n".join(filter(None, texts))


def markdown(rows: Sequence[Sequence[str]]) -> str:
    head, *body = rows
    ruler = ["---", *["---:"] * (len(head) - 1)]
    return "\n".join(f"| {' | '.join([*row, *[''] * (len(head) - len(row))])} |" for row in (head, ruler, *body))


@dataclass
class Results:
    date: str
    commit: str
    machine: str
    method: dict[str, Any]
    subjects: dict[str, dict[str, Any]]
    # By row, figure and subject.
    rounds: dict[str, dict[str, dict[str, list[float]]]] = field(default_factory=dict)
    # By row, with an entry for each round concerned.
    notes: dict[str, list[str]] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)
    # Failures and interruptions after which the rows were measured anew.
    repeats: list[str] = field(default_factory=list)

    @classmethod
    def begin(cls, options: argparse.Namespace, *own_subjects: str) -> Self:
        results = cls.of(list(map(brokers.parse_subject, own_subjects)) or brokers.subjects(options), options)
        options.results.mkdir(parents=True, exist_ok=True)
        return results

    @classmethod
    def of(cls, measured: Sequence[brokers.Subject], options: argparse.Namespace) -> Self:
        subjects = {}
        for each in measured:
            program = hashlib.sha256(each.binary.read_bytes()).hexdigest() if each.binary else "kafka"
            subjects[each.name] = {"program": program, "shards": each.shards, "settings": each.settings}
        method = {name: value for name, value in vars(options).items() if isinstance(value, int | float | str)}
        return cls(f"{datetime.now(UTC):%F}", machine.commit(), machine.machine(), method, subjects)

    @classmethod
    def read(cls, folder: Path) -> Self:
        return cls(**json.loads((folder / "results.json").read_text()))

    def add(self, row: str, subject: str, figures: Figures, notes: Sequence[str] = ()) -> None:
        for name, value in figures.items():
            self.rounds.setdefault(row, {}).setdefault(name, {}).setdefault(subject, []).append(float(f"{value:.5g}"))
        self.notes.setdefault(row, []).extend(f"{subject}: {note}" for note in notes)
        shown = [f"{name} {number(value)}" for name, value in figures.items()]
        print(f"{row}, {subject}: {'; '.join([*shown, *notes])}", file=sys.stderr)

    def median(self, row: str, figure: str, subject: str) -> float:
        return statistics.median(self.rounds[row][figure][subject])

    def has(self, row: str) -> bool:
        """Whether every subject has all its rounds."""
        values = next(iter(self.rounds.get(row, {}).values()), {})
        return all(len(values.get(subject, [])) == self.method["rounds"] for subject in self.subjects)

    def forget(self, row: str) -> None:
        self.rounds.pop(row, None)
        self.notes.pop(row, None)

    def only(self, rows: Sequence[str]) -> Self:
        return replace(self, rounds={r: self.rounds[r] for r in rows}, notes={r: self.notes[r] for r in rows})

    def strict_to_plain(self, twins: Mapping[str, str], figures: Sequence[str]) -> str:
        """A table of the ratios within each round, for rows that took turns. `twins` has each strict row's twin."""
        lines = [["strict to plain", *figures]]
        for strict, plain in twins.items():
            if not (self.has(strict) and self.has(plain)):
                continue
            for first, second in itertools.combinations_with_replacement(self.subjects, 2):
                pairs = [zip(self.rounds[strict][f][first], self.rounds[plain][f][second], strict=True)
                         for f in figures]
                cells = [spread([a / b for a, b in each if b > 0]) for each in pairs]
                lines.append([f"`{strict}` on {first} / `{plain}` on {second}", *cells])
        return markdown(lines) if lines[1:] else ""

    def origin(self) -> str:
        return f"Measured on {self.date} at commit {self.commit}, on {self.machine}."

    def doubts(self) -> list[str]:
        return [f"- `{row}`, {note} ({count} of {self.method['rounds']} rounds)."
                for row, each in self.notes.items() for note, count in sorted(Counter(each).items())]

    def grouped_doubts(self) -> list[str]:
        """A line for each subject and note, with the rounds concerned in each row."""
        places: dict[str, list[str]] = {}
        for row, notes in self.notes.items():
            for note, count in Counter(notes).items():
                places.setdefault(note, []).append(f"`{row}` {count}")
        return [f"- {note} (number of rounds: {', '.join(rows)})." for note, rows in sorted(places.items())]

    def table(self, figures: Sequence[str] | None = None) -> str:
        """Medians with their ranges, and the ratio of each subject to every later one."""
        pairs = list(itertools.combinations(self.subjects, 2))
        lines = [["figure", *self.subjects, *(f"{first} / {second}" for first, second in pairs)]]
        for row, measured in self.rounds.items():
            lines.append([f"**{row}**"])
            for figure, values in measured.items():
                if figures is None or figure in figures:
                    medians = {name: statistics.median(each) for name, each in values.items()}
                    ratios = [number(medians[a] / medians[b]) if a in medians and medians.get(b) else ""
                              for a, b in pairs]
                    lines.append([figure, *(spread(values.get(name, [])) for name in self.subjects), *ratios])
        notes = [*self.doubts(), *(f"- **Failed:** {failure}" for failure in self.failures)]
        notes += [f"- {repeat.partition(': ')[0]}: measured anew after a try that broke off."
                  for repeat in self.repeats]
        return paragraphs(self.origin(), markdown(lines), "\n".join(notes))

    def save(self, folder: Path) -> None:
        (folder / "results.json").write_text(json.dumps(asdict(self), indent=1, ensure_ascii=False) + "\n")

    def finish(self, folder: Path, *appendices: str) -> int:
        """Writes and prints the report, and returns the exit status."""
        self.save(folder)
        report = paragraphs(self.table(), *appendices)
        (folder / "report.md").write_text(report + "\n")
        print(f"{report}\n\nThe results are in {folder}.")
        return int(bool(self.failures))


def spread(values: list[float]) -> str:
    if len(values) < 2:
        return "".join(map(number, values))
    return f"{number(statistics.median(values))} ({number(min(values))} to {number(max(values))})"
