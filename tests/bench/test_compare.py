"""The arithmetic and the verdicts of bench/compare. No broker runs."""

import argparse
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from xml.etree import ElementTree

import pytest

from harness.batch import small
from harness.paths import REPOSITORY

# The folder must not stay on the path: its modules `start` and `controller` would hide the tests' folders.
with pytest.MonkeyPatch.context() as patch:
    patch.syspath_prepend(REPOSITORY / "bench" / "compare")
    import brokers
    import loads
    import publish
    import soak
    import watch
    import workloads
    from results import Results, turns


def test_a_subject_has_a_name_a_build_and_settings():
    subject = brokers.parse_subject("old=corelane,binary=/old,shards=16,corelane.spin.us=50")
    assert subject == brokers.Subject("old", Path("/old"), 16, {"corelane.spin.us": "50"})


@pytest.mark.parametrize("text", ["other", "kafka,shards=2", "corelane,shards=0", "corelane,setting"])
def test_wrong_subjects_are_refused(text):
    with pytest.raises(argparse.ArgumentTypeError):
        brokers.parse_subject(text)


@pytest.mark.parametrize("text", ["keys,tsl", "keys,java,capacity", "keys,java,librdkafka"])
def test_wrong_rows_are_refused(text):
    with pytest.raises(argparse.ArgumentTypeError):
        workloads.parse_row(text)


def test_each_round_begins_with_another_subject():
    assert "".join(turns("abc", 4)) == "abcbcacababc"


def test_usage_leaves_out_the_time_around_the_measurement():
    samples = [dict.fromkeys((*watch.CLOCKS, "memory_mb"), value) | {"time": time}
               for time, value in enumerate((0, 1, 1.25, 1.5, 2.5))]
    used = watch.usage(samples, 0.5, 3)
    assert (used["broker"], used["memory_mb"]) == (0.25, 1.5)


def test_a_drivers_table_is_read_without_the_lead_in():
    trial = loads.summary([5000] * 10 + list(range(1, 1001)) + [9000] * 10 + [2000] * 1000, 1010, 10, 100)
    assert (trial["publish"]["p50_ms"], trial["publish"]["p999_ms"], trial["end_to_end"]["max_ms"]) == (0.5, 0.999, 2)
    assert trial["kept_up"] and trial["published_rate"] == 100


def test_missing_records_and_half_the_rate_are_noticed():
    with pytest.raises(AssertionError, match="missing"):
        loads.summary([1, 1, -1, 1], 2, 1, 100)
    trial = loads.summary([10_000 * number for number in range(100)], 100, 0, 100)
    assert not trial["kept_up"] and trial["published_rate"] == 50


def test_batches_are_counted_in_the_segments(tmp_path):
    (tmp_path / "topic-0").mkdir()
    batches = small(b"a", b"b", base_timestamp=1000).encode() + small(b"c", base_timestamp=2000).encode()
    (tmp_path / "topic-0" / "0.log").write_bytes(batches + bytes(100))
    assert list(loads.stored_batches(tmp_path, "topic")) == [(1, 2), (2, 1)]


def test_the_machine_is_charged_only_with_stalls_that_one_record_can_meet():
    both_cores = [watch.Stall(0, 9.95, 10.03), watch.Stall(1, 9.95, 10.03)]
    assert soak.stalled_ms(both_cores, 10, 100) == pytest.approx(80)
    assert soak.stalled_ms(both_cores, 12, 100) == 0
    scattered = [watch.Stall(0, 10 + fifth / 5, 10.02 + fifth / 5) for fifth in range(5)]
    assert soak.stalled_ms(scattered, 10, 100) == pytest.approx(20)


def test_drift_is_growth_after_the_first_part():
    samples = [{"time": 100 + time, "filled": min(time, 10), "leaked": time} for time in range(70)]
    assert [soak.drift(samples, name, 100, 60)[-1] for name in ("filled", "leaked")] == [0, 40]


def test_a_partition_without_deletions_shows(tmp_path):
    for name in ("soak-0/0.log", "soak-0/5.log", "soak-1/0.log", "soak-1/7.log", "other-0/0.log"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    files = soak.Files(tmp_path, "self")
    # A sample lowers the priority of its thread.
    with ThreadPoolExecutor(1) as pool:
        pool.submit(files).result()
        (tmp_path / "soak-0/0.log").unlink()
        sample = pool.submit(files).result()
    assert [sample[name] for name in ("rolled_min", "deleted", "deleted_min", "segments")] == [1, 1, 0, 3]


def test_only_a_whole_run_is_published(tmp_path):
    shutil.copy(REPOSITORY / "README.md", tmp_path)
    folder = shutil.copytree(REPOSITORY / publish.FOLDER, tmp_path / publish.FOLDER)
    results = Results("today", "abc123", "a machine", dict(workloads.METHOD), {"corelane": {}, "kafka": {}})
    with pytest.raises(SystemExit, match="keys is not measured"):
        publish.publish(results, tmp_path)
    for row in workloads.ROWS:
        for value in (1, 2, 9):
            results.add(row, "corelane", {workloads.CAPACITY: 12_345, workloads.P99: value}, [workloads.LOWER_BOUND])
            results.add(row, "kafka", {workloads.CAPACITY: 5_000, workloads.P99: 4 * value})
    publish.publish(results, tmp_path)
    assert "| keys | at least 12,300 | 5,000 |" in (tmp_path / "README.md").read_text()
    assert "| 2 (1 to 9) | 8 (4 to 36) | 0.25 |" in (folder / "README.md").read_text()
    assert len(ElementTree.parse(folder / "latency.svg").findall("{*}polyline")) == 2
    assert Results.read(folder) == results
    results.method |= workloads.QUICK
    assert "rounds is not 5" in publish.objections(results)
