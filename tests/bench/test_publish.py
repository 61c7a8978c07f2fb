"""`bench/compare/run publish` on made-up results and copies of the real pages. No broker runs."""

import json
import shutil
from dataclasses import asdict

import pytest

from harness.paths import REPOSITORY

with pytest.MonkeyPatch.context() as patch:
    patch.syspath_prepend(REPOSITORY / "bench" / "compare")
    import neighbours
    import perf_tests
    import publish
    import throughput
    import watch
    import workloads
    from publish.runs import METHOD, RUNS, SHARDS, SUBJECTS
    from results import Results
    from table import kills, rows

PAGES = ("README.md", "docs/benchmarks/README.md")
# A run, a change to it, and the objection.
FLAWS = [
    ("table", lambda run: run.forget("large"), "`large` is not measured"),
    ("table", lambda run: run.rounds["fsync"][rows.BATCH].update(kafka=[9] * 5), "unequal work"),
    ("table", lambda run: run.subjects["kafka"].update(settings={"num.io.threads": "1"}), "subjects of `table`"),
    ("table", lambda run: run.method.update(java_options=["-Xint"]), "java_options"),
    ("table", lambda run: run.method["rows"]["small"].update(record_bytes=4), "more than its rate"),
    ("neighbours", lambda run: run.subjects["four-shards"].update(shards=2), "subjects of `neighbours`"),
    ("neighbours", lambda run: run.subjects["apart"].update(program="other"), "different binaries"),
    ("neighbours", lambda run: run.method.update(seconds=0.5), "5 rounds of 1 s"),
    ("neighbours", lambda run: run.rounds.clear(), "no case"),
    ("neighbours", lambda run: setattr(run, "machine", "another"), "different machines"),
    ("neighbours", lambda run: setattr(run, "commit", "abc123-dirty"), "--commit"),
    ("warm", lambda run: run.forget("16KiB-zstd"), "`16KiB-zstd` is not measured"),
    ("warm", lambda run: run.notes["1MB"].extend([f"kafka: {watch.COMPILING}"] * 3), "still warming"),
    ("fresh", lambda run: run.method.update(seconds=2), "too short"),
    ("perf-tests", lambda run: run.subjects["corelane"].update(shards=2), "other subjects"),
]


def begun(names, **method):
    subjects = {name: {"program": name if name == "kafka" else "f00", "shards": SHARDS[name], "settings": {}}
                for name in names}
    return Results("today", "abc123", "a machine", {"rounds": 5} | method, subjects)


def made_up_table():
    loads = {name: asdict(row) for name, row in rows.ROWS.items()}
    results = begun(SUBJECTS, seconds=30, java="17", rows=loads, **METHOD)
    for subject, values in (("corelane", (1, 2, 2, 2, 9)), ("kafka", [8] * 5)):
        for value in values:
            stream = {rows.P50: value, rows.P99: 2 * value, rows.BATCH: 1.1}
            figures = dict.fromkeys(rows.ROWS, stream | {rows.CPU: 3 * value, rows.MEMORY: 50})
            for row, each in (figures | {"beside": stream, rows.FAILOVER: {rows.WAIT: 100 * value}}).items():
                results.add(row, subject, {rows.SECONDS: 30} | each)
    return results


def made_up_neighbours():
    results = begun(SHARDS, seconds=1.0, replicas=1, calm_ms=2.5)
    for case in [*neighbours.CASES] * 5:
        for subject, value in zip(SHARDS, (2, 3, 8, 1), strict=True):
            if (case, subject) != ("scrape", "kafka"):
                results.add(case, subject, {neighbours.stream.P99: value})
    return results


def made_up(name, value, figures, subjects=SUBJECTS):
    """The figures are multiples of `value`, in their order. Kafka has a quarter of each."""
    results = begun(subjects, seconds=8)
    for row in [*publish.checks.ROWS[name]] * 5:
        for subject, share in zip(subjects, (1, 0.25), strict=False):
            results.add(row, subject, {figure: value * share * times for times, figure in enumerate(figures, 1)})
    return results


@pytest.fixture
def runs():
    rates = (throughput.SUSTAINED, throughput.RECORDS, throughput.rows.RATE, throughput.rows.DEVICE_RATE,
             throughput.BUSY)
    tools = (perf_tests.RECORDS, perf_tests.RATE, perf_tests.REPORTED, perf_tests.BROKER_BUSY, perf_tests.CLIENT_BUSY)
    return {
        "warm": made_up("warm", 400, rates),
        "fresh": made_up("fresh", 200, rates),
        "perf-tests": made_up("perf-tests", 20, tools),
        "replicas": made_up("replicas", 4, (workloads.P50, workloads.P99, workloads.CPU, rows.BATCH), ["corelane"]),
        "transactions": made_up("transactions", 3, ("mean, ms", "to a record"), ["corelane"]),
        "table": made_up_table(),
        "neighbours": made_up_neighbours(),
    }


@pytest.fixture
def measured(monkeypatch):
    """The command lines of the runs that were repeated. They change nothing."""
    lines = []
    monkeypatch.setattr(publish, "measure", lines.append)
    return lines


@pytest.fixture
def run(runs, measured, tmp_path, monkeypatch):
    for folder in (publish.FOLDER, *runs):
        (tmp_path / folder).mkdir(parents=True)
    for page in PAGES:
        shutil.copy(REPOSITORY / page, tmp_path / page)
    monkeypatch.setattr(publish, "REPOSITORY", tmp_path)

    def published_pages(*flags):
        for name, results in runs.items():
            results.save(tmp_path / name)
        publish.main([str(tmp_path), *flags])
        return [(tmp_path / page).read_text() for page in PAGES]

    return published_pages


def test_the_pages_have_the_figures_and_rates_of_the_run(runs, run, measured):
    table = runs["table"]
    table.method["rows"]["fsync"]["rate"] = 321
    table.commit += "-dirty"
    table.add("large", "kafka", {}, ["a doubt"])
    readme, page = run("--commit", "def456")
    assert "321 records/s | 4 | 16 | 6 | 24 |" in readme
    assert "is 200 ms on Corelane and 800 ms on Kafka." in readme
    assert "| `fsync`, 321/s | Corelane | 2 (1 to 9) | 4 (2 to 18) | 6 (3 to 27) | 1.1 | 50 |" in page
    assert "- kafka: a doubt (number of rounds: `large` 1)." in page
    assert page.count("at commit def456") == 6
    assert run("--commit", "def456") == [readme, page]
    assert measured == []


def test_the_headline_has_warm_pages_and_the_time_to_write_out(run, tmp_path):
    readme, page = run()
    assert "| batches of 1 MB | 400 MB/s | 100 MB/s | 4.0 |" in readme
    assert " 100 partitions | 800 records/s | 200 records/s | 4.0 |" in readme
    assert "| a replay from the disk | 1,200 MB/s | 300 MB/s | 4.0 |" in readme
    assert "|  | fresh | 200 (200 to 200) | 50 (50 to 50) | 4.0 |" in page
    assert "Kafka: 300 MB/s" in (tmp_path / publish.FOLDER / "throughput.svg").read_text()


def test_the_real_pages_have_the_figures_of_the_stored_runs():
    runs = {name: Results(**json.loads((REPOSITORY / publish.FOLDER / f"{name}.json").read_text())) for name in RUNS}
    files = publish.files(runs, REPOSITORY)
    for page in PAGES:
        assert files[REPOSITORY / page] == (REPOSITORY / page).read_text()
    # The rest of the image depends on the library's version.
    chart = (REPOSITORY / publish.FOLDER / "throughput.svg").read_text()
    for line in publish.rates.headlines(runs["warm"]).splitlines()[2:6]:
        _, ours, kafkas, _ = line.strip("| ").split(" | ")
        assert f">Corelane: {ours}<" in chart and f">Kafka: {kafkas}<" in chart


def test_the_raw_results_are_complete(runs, run, tmp_path):
    run()
    for name, results in runs.items():
        assert Results(**json.loads((tmp_path / publish.FOLDER / f"{name}.json").read_text())) == results


def test_disturbed_and_unfinished_neighbours_are_named(runs, run):
    beside = runs["neighbours"]
    for case in ("burst", "burst", "wide"):
        beside.add(case, "apart", {}, [neighbours.DISTURBED])
    beside.rounds["zstd"][neighbours.stream.P99]["kafka"].pop()
    _, page = run()
    assert "| `burst` | 2 (2 to 2) | 3 (3 to 3) | 8 (8 to 8) | 1 (1 to 1) | 0.25 | 2 |" in page
    assert f"{neighbours.DISTURBED} (number of rounds: `burst` 2, `wide` 1)." in page
    assert "not measured:** `zstd`." in page and "| `zstd` |" not in page


@pytest.mark.parametrize(("name", "spoil", "objection"), FLAWS)
def test_only_a_whole_run_is_published(runs, run, tmp_path, name, spoil, objection):
    spoil(runs[name])
    with pytest.raises(SystemExit, match=objection):
        run()
    assert all((tmp_path / page).read_text() == (REPOSITORY / page).read_text() for page in PAGES)


def test_only_a_flawed_run_is_repeated(runs, run, measured, tmp_path):
    runs["fresh"].forget("replay")
    with pytest.raises(SystemExit):
        run()
    assert measured == [[*RUNS["fresh"], f"--results={tmp_path / 'fresh'}"]]


def test_the_summaries_of_the_tools_must_have_all_records():
    sent = "6000 records sent, 3000.000000 records/sec (0.29 MB/sec), 1.00 ms avg latency, 9.00 ms max latency"
    read = "2027-01-09 01:00:00:000, 2027-01-09 01:00:02:000, 0.5722, 0.2861, 6000, 3000.0, 500, 1500, 0.38, 4000.0"
    assert (perf_tests.producer_seconds(sent, 6000), perf_tests.consumer_seconds(read, 6000)) == (2, 1.5)
    for parse, line in ((perf_tests.producer_seconds, sent), (perf_tests.consumer_seconds, read)):
        with pytest.raises(AssertionError):
            parse(line, 6001)


def test_the_prose_has_the_default_rates_and_the_session_timeout():
    method = (REPOSITORY / "bench/README.md").read_text()
    for part in rows.PARTS:
        row = rows.ROWS[part]
        line = next(line for line in method.splitlines() if line.startswith(f"| `{part}` |"))
        assert f" {row.rate // (row.transaction_records or 1):,} " in line
    seconds = kills.SETTINGS["broker.session.timeout.ms"] / 1000
    for page in PAGES:
        lines = (REPOSITORY / page).read_text().splitlines()
        assert any("session timeout" in line and f" {seconds:g} s" in line for line in lines)
