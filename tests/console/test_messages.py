"""Browsing, searching, the live tail, and producing."""

import random
import re
import subprocess
import time

from confluent_kafka import Producer

from console.replaying import messages
from console.site import PASSWORD, WAIT_SECONDS_MAX
from harness.broker import Corelane
from harness.waiting import until_equal
from harness.web import served


def numbered(numbers):
    """Record n is in partition n % 3, and has second n + 1 as its time."""
    return [{"value": f"v{n}", "partition": n % 3, "timestamp": 1000 * (n + 1)} for n in numbers]


def values(*bounds):
    return [f"v{n}" for n in range(*bounds)]


def scan(tab, **query):
    """Partition and offset of all rows, from as many steps as it takes."""
    positions = []
    for _ in range(1000):
        step = tab.post("/messages/step", **query).json()
        positions += [tuple(map(int, pair)) for pair in re.findall(r'data-record="(\d+):(\d+)"', step["rows"])]
        query["cursor"] = step["cursor"]
        if step["remaining"] == 0:
            return positions
    raise AssertionError("the scan does not end")


def test_newest_first_oldest_first_and_from_a_time_or_offset(site, tab, topic):
    site.produce(topic, numbered(range(90)))
    tab.open("/messages", topic=topic)
    assert tab.values() == values(89, 39, -1)
    assert tab.table()[0][:3] == ["1970-01-01 00:01:30.000", "2", "29"]
    tab.button("Load more").click()
    tab.sees("90 records · end reached")
    assert tab.values() == values(89, -1, -1)
    tab.submit("Show", **{"from": "oldest"})
    assert tab.values() == values(50)
    tab.submit("Show", **{"from": "time"}, time="1970-01-01 01:01:29+01:00")
    assert tab.values() == ["v88", "v89"]
    tab.refused("Show", "is not a time", time="noon")
    tab.submit("Show", **{"from": "offset"}, offset=28, partition=1)
    assert tab.values() == ["v85", "v88"]


def test_scans_agree_with_a_list_of_the_records(site, tab, topic):
    draw, model, ends = random.Random(1), [], [0, 0, 0]
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        records = []
        for partition in draw.choices(range(3), [20, 5, 1], k=200):
            word = draw.choices(["rare", "often", "other"], [1, 15, 30])[0]
            padding = "." * draw.choices([0, 1000, 70_000], [100, 40, 1])[0]
            record = {"value": padding, "partition": partition, "timestamp": len(model) + 1}
            places = [{"key": word}, {"value": padding + word}, {"headers": {word: ""}}, {"headers": {"h": word}}]
            records.append(record | draw.choice(places))
            model.append((word, (partition, ends[partition])))
            ends[partition] += 1
        site.produce(topic, records, **{"compression.type": codec, "batch.num.messages": draw.randint(1, 60)})
    for search, limit in (("", 170), ("OFTEN", 37), ("rare", 3), ("absent", 1)):
        expected = [position for word, position in model if search.lower() in word]
        assert scan(tab, topic=topic, search=search, limit=limit, **{"from": "oldest"}) == expected
        assert scan(tab, topic=topic, search=search, limit=limit) == expected[::-1]


def test_a_search_shows_its_progress_keeps_its_rate_and_can_be_stopped(site, new_tab, topic):
    records = [{"value": "the Needle"}, *[{"value": "." * 1024}] * 2999]
    site.produce(topic, [record | {"partition": 0} for record in records], **{"batch.size": 16_000})
    options = ("-b", site.broker.address, "--address", "127.0.0.1:0", "--search-bytes-per-second", 1 << 20)
    with served("console", *options, env={"CORELANE_CONSOLE_PASSWORD": PASSWORD}) as console:
        tab = new_tab(console.urls["console"]).log_in()
        # The second step is held back, so the search is still under way however slow the test is.
        tab.page.route("**/step?*", lambda route: route.continue_() if "cursor=&" in route.request.post_data else None)
        tab.open("/messages", topic=topic, search="needle")
        tab.sees("of 3,000 offsets", "#status")
        tab.button("Stop").click()
        assert tab.values() == []
        assert 0 < float(tab.page.locator("#progress").get_attribute("value")) < 0.5
        tab.page.unroute_all(behavior="ignoreErrors")
        started = time.monotonic()
        tab.button("Continue").click()
        tab.sees("1 match · searched 3,000 of 3,000 offsets (100 %) · end reached")
        assert time.monotonic() - started > 1.4
        assert tab.values() == ["the Needle"]


def test_a_quota_slows_a_search_and_hides_nothing(only_full, site, tab, topic):
    site.produce(topic, [{"value": "." * 60_000, "partition": 0}] * 20, **{"batch.num.messages": 1})
    quotas, user = [Corelane.binary, "quotas"], ["-b", site.broker.address, "--user", "admin"]
    subprocess.run([*quotas, "set", *user, "consumer_byte_rate=100000"], check=True)
    try:
        assert scan(tab, topic=topic, **{"from": "oldest"}) == [(0, offset) for offset in range(20)]
    finally:
        subprocess.run([*quotas, "remove", *user], check=True)


def test_the_live_tail_misses_nothing(site, tab, topic):
    site.produce(topic, [{"value": "old"}])
    tab.open("/messages", topic=topic, **{"from": "live"})
    tab.sees("Live · 0 records")
    site.produce(topic, numbered(range(1)))
    tab.sees("Live · 1 record")
    tab.button("Stop").click()
    site.produce(topic, numbered(range(1, 520)))
    assert tab.values() == ["v0"]
    tab.button("Continue").click()
    tab.sees("Live · 520 records")
    tab.page.locator("#stop").click()
    assert tab.values() == values(519, -1, -1)


def test_markers_are_hidden_and_aborted_records_can_be(only_full, site, tab, topic):
    producer = Producer(site.config | {"transactional.id": topic})
    producer.list_topics(topic, WAIT_SECONDS_MAX)
    producer.init_transactions(WAIT_SECONDS_MAX)
    for value, end in (("aborted", producer.abort_transaction), ("committed", producer.commit_transaction)):
        producer.begin_transaction()
        producer.produce(topic, value, partition=0)
        producer.flush(WAIT_SECONDS_MAX)
        end(WAIT_SECONDS_MAX)
    until_equal(lambda: scan(tab, topic=topic, committed="on"), [(0, 2)])
    tab.open("/messages", topic=topic)
    assert tab.values() == ["committed", "aborted"]
    tab.page.get_by_label("Committed only").check()
    tab.submit("Show")
    assert tab.values() == ["committed"]


def test_records_that_are_deleted_during_a_scan_are_reported(site, tab, topic):
    site.produce(topic, numbered(range(9)))
    cursor = tab.post("/messages/step", topic=topic, limit=1).json()["cursor"]
    assert tab.post("/topic/empty", topic=topic, confirmation=topic).ok
    step = tab.post("/messages/step", topic=topic, cursor=cursor).json()
    assert (step["rows"], step["remaining"]) == ("", 0)
    assert "deleted before they could be read" in step["warnings"][0]


def test_a_copy_stays_in_its_partition_only_with_its_key(site, tab, topic):
    site.produce(topic, [{"key": "other", "value": "model"}], partitioner="murmur2")
    [model] = messages(site.broker.address, topic)
    home, foreign = model.partition(), (model.partition() + 1) % 3
    site.produce(topic, [{"key": "other", "partition": foreign}, {"key": "first", "partition": foreign}])
    for offset, fields, expected in [(0, {}, foreign), (1, {"key": "other"}, home), (1, {"partition": home}, home)]:
        tab.open("/record", topic=topic, partition=foreign, offset=offset)
        tab.follow("Send again")
        tab.submit("Send", **fields)
        tab.sees(f"partition {expected}, offset")


def test_a_header_is_not_taken_for_a_name(site, tab, topic):
    tab.open("/produce", topic=topic, partition=0)
    tab.refused("Send", "write each as name=value", headers="Content-Type:text/plain")
    tab.submit("Send", headers="Content-Type: text/plain; charset=utf-8")
    assert site.read(topic, 1) == [(None, b"", [("Content-Type", b"text/plain; charset=utf-8")])]


def test_produce_and_send_again(site, tab, topic):
    original = (b"\xff\x00", "\nzwölf\n</textarea>".encode(), [("a=b", b"\r\n\xfe\\"), ("none", None)])
    site.produce(topic, [dict(zip(("key", "value", "headers"), original, strict=True))], partitioner="murmur2")
    tab.open("/messages", topic=topic)
    tab.page.locator("[data-record]").click()
    partition = int(tab.table()[0][1])
    tab.follow("Send again")
    tab.submit("Send", partition="")
    tab.sees(f"partition {partition}, offset 1")
    tab.follow("Produce")
    tab.refused("Send", "Value: byte 2 is not two hex digits", key="k", value_format="hex", value="00 1")
    tab.submit("Send", value_format="null", headers="x=1=2", partition=partition)
    assert site.read(topic, 3, partition) == [original, original, (b"k", None, [("x", b"1=2")])]
