"""`bench/compare/run publish` on made-up results and copies of the real pages. No broker runs."""

import json
import shutil
from dataclasses import asdict

import pytest

from harness.paths import REPOSITORY

with pytest.MonkeyPatch.context() as patch:
    patch.syspath_prepend(REPOSITORY / "bench" / "compare")
    import neighbours
    import publish
    from results import Results
    from table import kills, rows

PAGES = ("README.md", "docs/benchmarks/README.md")
# A change to the two runs, and the objection.
FLAWS = [
    (lambda table, _: table.forget("large"), "`large` is not measured"),
    (lambda table, _: table.rounds["fsync"][rows.BATCH].update(kafka=[9] * 5), "unequal work"),
    (lambda table, _: table.subjects["kafka"].update(settings={"num.io.threads": "1"}), "subjects of `table`"),
    (lambda table, _: table.method.update(java_options=["-Xint"]), "java_options"),
    (lambda table, _: table.method["rows"]["small"].update(record_bytes=4), "more than its rate"),
    (lambda table, _: table.method.pop("rows"), "`table` first"),
    (lambda _, beside: beside.subjects["four-shards"].update(shards=2), "subjects of `neighbours`"),
    (lambda _, beside: beside.subjects["apart"].update(program="other"), "different binaries"),
    (lambda _, beside: beside.method.update(seconds=0.5), "5 rounds of 1 s"),
    (lambda _, beside: beside.rounds.clear(), "no case"),
    (lambda _, beside: setattr(beside, "machine", "another"), "different machines"),
    (lambda _, beside: setattr(beside, "commit", "abc123-dirty"), "--commit"),
]


def begun(names, **method):
    subjects = {name: {"program": name if name == "kafka" else "f00", "shards": publish.SHARDS[name], "settings": {}}
                for name in names}
    return Results("today", "abc123", "a machine", {"rounds": 5} | method, subjects)


@pytest.fixture
def table():
    loads = {name: asdict(row) for name, row in rows.ROWS.items()}
    results = begun(publish.SUBJECTS, seconds=30, java="17", rows=loads, **publish.METHOD)
    for subject, values in (("corelane", (1, 2, 2, 2, 9)), ("kafka", [8] * 5)):
        for value in values:
            stream = {rows.P50: value, rows.P99: 2 * value, rows.BATCH: 1.1}
            figures = dict.fromkeys(rows.ROWS, stream | {rows.CPU: 3 * value, rows.MEMORY: 50})
            for row, each in (figures | {"beside": stream, rows.FAILOVER: {rows.WAIT: 100 * value}}).items():
                results.add(row, subject, {rows.SECONDS: 30} | each)
    return results


@pytest.fixture
def beside():
    results = begun(publish.SHARDS, seconds=1.0, replicas=1, calm_ms=2.5)
    for case in [*neighbours.CASES] * 5:
        for subject, value in zip(publish.SHARDS, (2, 3, 8, 1), strict=True):
            if (case, subject) != ("scrape", "kafka"):
                results.add(case, subject, {neighbours.stream.P99: value})
    return results


@pytest.fixture
def run(table, beside, tmp_path, monkeypatch):
    for folder in (publish.FOLDER, "table", "beside"):
        (tmp_path / folder).mkdir(parents=True)
    for page in PAGES:
        shutil.copy(REPOSITORY / page, tmp_path / page)
    monkeypatch.setattr(publish, "REPOSITORY", tmp_path)

    def published_pages(*flags):
        table.save(tmp_path / "table")
        beside.save(tmp_path / "beside")
        publish.main([str(tmp_path / "table"), str(tmp_path / "beside"), *flags])
        return [(tmp_path / page).read_text() for page in PAGES]

    return published_pages


def test_the_pages_have_the_figures_and_rates_of_the_run(table, run):
    table.method["rows"]["fsync"]["rate"] = 321
    table.commit += "-dirty"
    table.add("large", "kafka", {}, ["a doubt"])
    readme, page = run("--commit", "def456")
    assert "321 records/s | 4 | 16 | 6 | 24 |" in readme and "records/s, about 1 per batch |" in readme
    assert "is 200 ms on Corelane and 800 ms on Kafka." in readme
    assert "| `fsync`, 321/s | Corelane | 2 (1 to 9) | 4 (2 to 18) | 6 (3 to 27) | 1.1 | 50 |" in page
    assert "- kafka: a doubt (number of rounds: `large` 1)." in page
    assert page.count("at commit def456") == 2
    assert run("--commit", "def456") == [readme, page]


def test_the_real_pages_have_the_figures_of_the_stored_run():
    table = Results(**json.loads((REPOSITORY / publish.FOLDER / "table.json").read_text()))
    readme, page = ((REPOSITORY / each).read_text() for each in PAGES)
    assert publish.headlines(table) in readme
    assert publish.ranges(table) in page


def test_the_raw_results_are_complete(table, beside, run, tmp_path):
    run()
    for name, results in (("table.json", table), ("neighbours.json", beside)):
        assert Results(**json.loads((tmp_path / publish.FOLDER / name).read_text())) == results


def test_disturbed_and_unfinished_neighbours_are_named(beside, run):
    for case in ("burst", "burst", "wide"):
        beside.add(case, "apart", {}, [neighbours.DISTURBED])
    beside.rounds["zstd"][neighbours.stream.P99]["kafka"].pop()
    _, page = run()
    assert "| `burst` | 2 (2 to 2) | 3 (3 to 3) | 8 (8 to 8) | 1 (1 to 1) | 0.25 | 2 |" in page
    assert f"{neighbours.DISTURBED} (number of rounds: `burst` 2, `wide` 1)." in page
    assert "not measured:** `zstd`." in page and "| `zstd` |" not in page


@pytest.mark.parametrize(("spoil", "objection"), FLAWS)
def test_only_a_whole_run_is_published(table, beside, run, tmp_path, spoil, objection):
    spoil(table, beside)
    with pytest.raises(SystemExit, match=objection):
        run()
    assert all((tmp_path / page).read_text() == (REPOSITORY / page).read_text() for page in PAGES)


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
