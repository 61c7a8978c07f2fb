"""The arithmetic and the verdicts of bench/compare. No broker runs."""

import argparse
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness.batch import small
from harness.paths import REPOSITORY

# The folder must not stay on the path: its modules `start` and `controller` would hide the tests' folders.
with pytest.MonkeyPatch.context() as patch:
    patch.syspath_prepend(REPOSITORY / "bench" / "compare")
    import brokers
    import capacity
    import loads
    import neighbours
    import schedule
    import soak
    import sweep
    import watch
    import workloads
    from ordered.workers import Job, check
    from results import Results, turns
    from throughput import device


def test_a_subject_has_a_name_a_build_and_settings():
    subject = brokers.parse_subject("old=corelane,binary=/old,shards=16,corelane.spin.us=50")
    assert subject == brokers.Subject("old", Path("/old"), 16, {"corelane.spin.us": "50"})


@pytest.mark.parametrize("text", ["other", "kafka,shards=2", "corelane,shards=0", "corelane,setting"])
def test_wrong_subjects_are_refused(text):
    with pytest.raises(argparse.ArgumentTypeError):
        brokers.parse_subject(text)


@pytest.mark.parametrize("text", ["keys,tsl", "keys,java,capacity", "keys,java,librdkafka", "cost:other"])
def test_wrong_rows_are_refused(text):
    with pytest.raises(argparse.ArgumentTypeError):
        workloads.parse_row(text)


def test_the_work_of_a_device_is_counted_for_the_stored_bytes():
    before = device.parse_counts("  10 7 2000 9  30 7 8000 9 0 5 5")
    after = device.parse_counts("  12 8 3000 9  36 8 12000 9 0 6 6")
    assert device.work(before, after, 1_024_000) == {device.WRITTEN: 2, device.READ: 0.5, device.REQUESTS: 7.8125}
    assert device.work(None, None, 1) == {}


def test_the_sweep_lists_the_worst_gap_first_and_compares_each_path_by_its_own_figure():
    results = Results("", "", "", {}, {"corelane": {}, "kafka": {}})
    for path, ours, kafkas in (("lz4-small", (1, 9), (4, 9)), ("produce-large", (1, 6), (9, 8))):
        for subject, (cpu, time) in (("corelane", ours), ("kafka", kafkas)):
            results.add(path, subject, {sweep.CPU: cpu, sweep.TIME: time})
    results.add("search-small", "corelane", {sweep.CPU: 1, sweep.TIME: 10, sweep.FLOOR: 2})
    rows = [line.strip("| ").split(" | ") for line in sweep.ranking(results).splitlines() if line.startswith("| `")]
    expected = [("`produce-large`", "0.75"), ("`lz4-small`", "0.25"), ("`search-small`", "5")]
    assert [(row[0], row[-1]) for row in rows] == expected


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


def test_missing_repeated_and_overlapping_jobs_are_noticed():
    first = Job(offset=0, worker=0, begun_us=10, ended_us=20)
    check([Job(1, 1, 20, 30), Job(2, 2, 0, 15), first], keys=[7, 7, 8])
    for others in ([], [first], [Job(1, 1, 20, 30)] * 2, [Job(1, 1, 19, 30)], [Job(1, 1, 0, 5)]):
        with pytest.raises(AssertionError):
            check([first, *others], keys=[7, 7])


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


def broker_that_takes(limit, is_load_full=False):
    return lambda rate: {
        "rate": rate, "published_rate": min(rate, 2 * limit), "kept_up": rate <= 2 * limit, "missed": rate > limit,
        "generator": {"is_limit": is_load_full}, "timeline": [],
    }


@pytest.mark.parametrize("limit", [100, 777, 10_000, 123_456, 3_000_000])
def test_the_capacity_is_found_from_below_and_from_above(limit):
    search = capacity.Search(10_000)
    search.locate(broker_that_takes(limit))
    rates = sorted(search.round(broker_that_takes(limit))["rate"] for _ in range(5))
    assert limit / 1.15 < rates[2] <= rates[-1] <= limit
    assert not search.doubts()


def test_one_hiccup_does_not_cap_the_search():
    hiccups = iter([{"missed": True}])
    search = capacity.Search(10_000)
    search.locate(lambda rate: broker_that_takes(100_000)(rate) | next(hiccups, {}))
    assert search.rate >= 80_000


def test_a_search_follows_a_change_and_names_its_bounds():
    search = capacity.Search(10_000)
    search.locate(broker_that_takes(10_000))
    assert [search.round(broker_that_takes(50_000))["rate"] for _ in range(3)][-1] > 19_000
    assert search.doubts() == [capacity.RISING]
    assert search.round(broker_that_takes(5_000, is_load_full=True))["rate"] <= 5_000
    assert search.doubts() == [capacity.LOWER_BOUND]
    search.locate(broker_that_takes(0))
    assert search.round(broker_that_takes(0)) is None


def test_twins_are_compared_within_each_round():
    names = ["keys,java", "keys,capacity", "durable,capacity", "durable,java"]
    twins = workloads.twins(names)
    assert schedule.paired(names, twins) == [["keys,java", "durable,java"], ["keys,capacity"], ["durable,capacity"]]
    results = Results("", "", "", {"rounds": 3}, {"corelane": {}})
    for plain, strict in ((1, 2), (2, 10), (4, 8)):
        results.add("keys,java", "corelane", {"time": plain})
        results.add("durable,java", "corelane", {"time": strict})
    assert results.strict_to_plain(twins, ["time"]).endswith("| 2 (2 to 5) |")


def test_a_failed_row_gets_one_more_try_and_a_finished_row_none(tmp_path):
    results = Results("", "", "", {"rounds": 2}, {"corelane": {}})

    def job(row, *outcomes):
        left = iter(outcomes)

        def measure(_):
            results.add(row, "corelane", {"time": 1})
            assert next(left)
            results.add(row, "corelane", {"time": 1})

        return schedule.Job([row], 1, measure)

    options = argparse.Namespace(subject=None, default_subjects=[], results=tmp_path)
    jobs = [job("twice", False, False, True), job("once", False, True)]
    schedule.run(jobs, options, results)
    assert (results.has("twice"), results.has("once"), len(results.failures)) == (False, True, 1)
    assert "`once`: measured anew" in results.table()
    schedule.run(jobs, options, results)
    assert results.has("twice") and len(results.repeats) == 2


def test_a_late_record_of_the_stream_stands_for_all_that_were_due():
    assert neighbours.stream.waits_ms(due=1.0, sent=1.005, fetched=1.006) == pytest.approx([6, 4, 2])
    assert neighbours.stream.waits_ms(due=1.0, sent=1.0, fetched=1.006) == pytest.approx([6])


@pytest.mark.parametrize(("repeats_max", "p99", "repeats", "is_noted"), [(5, 1, 2, False), (1, 2, 1, True)])
def test_a_disturbed_round_is_repeated_within_a_bound(repeats_max, p99, repeats, is_noted):
    name = neighbours.stream.P99
    tries = iter([({name: 9}, []), ({name: 2}, ["steal"]), ({name: 1}, [])])
    figures, notes, repeated = neighbours.until_calm(lambda: next(tries), 2.5, repeats_max)
    assert (figures[name], repeated, neighbours.DISTURBED in notes) == (p99, repeats, is_noted)


def test_uploads_may_lag_by_four_segments():
    due = {steps: offset for steps in range(50) if (offset := neighbours.tiering.copied_offset_due(steps)) is not None}
    assert due == {40: 8 * 950 - 1, 48: 16 * 950 - 1}


@pytest.mark.parametrize("name", ["uploads", "remote-replay", "replay"])
def test_only_the_neighbours_of_tiered_storage_get_a_store(name, tmp_path, monkeypatch):
    monkeypatch.setenv("CORELANE_BENCH_DATA", str(tmp_path))
    case = neighbours.CASES[name]
    cluster = neighbours.corelane(neighbours.APART, case, 1)
    root = cluster.settings.get("rsm.config.storage.root")
    assert (bool(root and root.is_dir()), case.runs_on_kafka) == (name != "replay", name == "replay")


def test_slow_tasks_of_the_set_up_are_left_out():
    def output(*holds):
        lines = (f'millisecond shard=0 task="{task}" count={count} max_us={us}' for task, count, us in holds)
        return neighbours.slow_tasks.parse(1, "\n".join(lines))

    tasks = neighbours.slow_tasks.SlowTasks()
    before = output(("open", 3, 9000), ("mail", 1, 5000))
    tasks.add(before, output(("open", 3, 9000), ("mail", 3, 5000), ("a request", 4, 2000)))
    assert tasks.rows() == [["a request", "4", "2"], ["mail", "2", "at most 5"]]
