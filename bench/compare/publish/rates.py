"""The tables and the chart of the highest throughput."""

from io import StringIO
from typing import NamedTuple

import perf_tests
import throughput
from matplotlib import rc_context
from matplotlib.figure import Figure
from results import Results, markdown, number, paragraphs, spread
from throughput import rows

from .latency import origin
from .runs import FRESH_ROWS, SUBJECTS, WARM_ROWS

COLOURS = {"corelane": "#1f6feb", "kafka": "#8c959f"}
BAR_HEIGHT = 0.36


class Headline(NamedTuple):
    title: str
    figure: str
    unit: str


HEADLINES = {
    "keys-100B": Headline("single records of 100 bytes, 100 partitions", throughput.RECORDS, "records/s"),
    "16KiB": Headline("batches of 16 KiB", throughput.SUSTAINED, "MB/s"),
    "1MB": Headline("batches of 1 MB", throughput.SUSTAINED, "MB/s"),
    "replay": Headline("a replay from the disk", rows.RATE, "MB/s"),
}


def medians(run: Results, row: str, figure: str) -> list[float]:
    return [run.median(row, figure, subject) for subject in SUBJECTS]


def ratio(run: Results, row: str, figure: str) -> str:
    ours, kafkas = medians(run, row, figure)
    return f"{ours / kafkas:.1f}"


def headlines(warm: Results) -> str:
    lines = [["highest throughput of one core", *SUBJECTS.values(), "ratio"]]
    for row, (title, figure, unit) in HEADLINES.items():
        cells = [f"{number(median)} {unit}" for median in medians(warm, row, figure)]
        lines.append([title, *cells, ratio(warm, row, figure)])
    return str(paragraphs(markdown(lines), origin(warm)))


def ranges(warm: Results, fresh: Results) -> str:
    lines = [["row", "pages", *(f"{name}, MB/s" for name in SUBJECTS.values()), "ratio", "Corelane's core busy, %"]]
    for row in WARM_ROWS:
        figure = rows.RATE if row == "replay" else throughput.SUSTAINED
        for label, pages, run in [(f"`{row}`", "warm", warm)] + [("", "fresh", fresh)] * (row in FRESH_ROWS):
            cells = [spread(run.rounds[row][figure][subject]) for subject in SUBJECTS]
            busy = f"{run.median(row, throughput.BUSY, 'corelane'):.0f}" if row != "replay" else ""
            lines.append([label, pages, *cells, ratio(run, row, figure), busy])
    device = spread(fresh.rounds["replay"][rows.DEVICE_RATE]["corelane"])
    doubts = [f"- {pages} pages, {line.removeprefix('- ')}"
              for pages, run in (("Warm", warm), ("Fresh", fresh)) for line in run.grouped_doubts()]
    return str(paragraphs(
        f"{origin(warm)}\n[warm.json](warm.json) and [fresh.json](fresh.json) have every round.",
        markdown(lines),
        f"After Corelane's fresh `replay`, one direct read of 4 MiB at a time got {device} MB/s from the same files.",
        "\n".join(doubts),
    ))


def tools(run: Results) -> str:
    ranged = (perf_tests.REPORTED, perf_tests.RECORDS, perf_tests.RATE)
    shares = (perf_tests.BROKER_BUSY, perf_tests.CLIENT_BUSY)
    lines = [["tool and record", "broker", *ranged, *shares]]
    for row in perf_tests.ROWS:
        for label, (subject, name) in zip((f"`{row}`", ""), SUBJECTS.items(), strict=True):
            rates = [spread(run.rounds[row][figure][subject]) for figure in ranged]
            lines.append([label, name, *rates, *(f"{run.median(row, each, subject):.0f}" for each in shares)])
    source = f"{run.origin()} [perf-tests.json](perf-tests.json) has every round."
    return str(paragraphs(source, markdown(lines), "\n".join(run.grouped_doubts())))


def chart(warm: Results) -> str:
    """An SVG image. The rows have different units, so the longer bar of each has the whole width."""
    image = StringIO()
    # The ids in the file would otherwise be random.
    with rc_context({"svg.hashsalt": "corelane", "svg.fonttype": "none", "font.family": "sans-serif"}):
        figure = Figure(figsize=(8, 3.2), layout="constrained")
        axes = figure.add_subplot()
        for place, (row, (_, name, unit)) in enumerate(HEADLINES.items()):
            values = medians(warm, row, name)
            for shift, subject, value in zip((-0.5, 0.5), SUBJECTS, values, strict=True):
                bar = axes.barh(place + shift * BAR_HEIGHT, value / max(values), BAR_HEIGHT, color=COLOURS[subject])
                axes.bar_label(bar, [f"{SUBJECTS[subject]}: {number(value)} {unit}"], padding=4)
        axes.set_yticks(range(len(HEADLINES)), [each.title for each in HEADLINES.values()])
        axes.set(title="Highest throughput of one core", xticks=[], xlim=(0, 1.55), frame_on=False)
        axes.tick_params(length=0)
        axes.invert_yaxis()
        figure.savefig(image, format="svg", metadata=dict.fromkeys(("Creator", "Date", "Format", "Type")))
    return image.getvalue()
