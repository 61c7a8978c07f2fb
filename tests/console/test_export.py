"""An export has all records of its query or says what it lacks, and `corelane produce` reads it."""

import csv
import io
import json
from urllib.parse import quote

import pytest
from confluent_kafka import TopicPartition

from console.replaying import messages
from console.site import PASSWORD, WAIT_SECONDS_MAX
from console.test_messages import numbered, values
from harness.record_commands import Commands
from harness.topics import create_topic
from harness.web import avro


def exported(tab):
    return [json.loads(line)["value"] for line in tab.download(tab.button("Export JSON lines")).splitlines()]


def test_an_export_has_the_whole_query_in_the_order_of_the_list(site, tab, topic):
    site.produce(topic, numbered(range(600)))
    tab.open("/messages", topic=topic)
    assert len(tab.values()) == 50
    site.produce(topic, [{"value": "after the query"}])
    rows = csv.DictReader(io.StringIO(tab.download(tab.button("Export CSV")).decode("utf-8-sig"), newline=""))
    assert [row["value"] for row in rows] == values(599, -1, -1)
    tab.sees("Exported 600 records.")
    assert len(tab.values()) == 50
    tab.page.get_by_label("Search", exact=True).fill("v1")
    assert tab.button("Export CSV").is_disabled() and tab.page.locator("#replay").is_hidden()
    tab.submit("Show", search="v1", **{"from": "oldest"})
    assert exported(tab) == [value for value in values(600) if "v1" in value]


@pytest.mark.full_only
def test_an_export_has_the_records_that_have_left_a_live_tail(site, tab, topic):
    tab.open("/messages", topic=topic, **{"from": "live"})
    tab.sees("Live · 0 records")
    site.produce(topic, [record | {"partition": 0} for record in numbered(range(2100))])
    tab.sees("Live · 2,100 records")
    assert exported(tab) == values(2099, -1, -1)


def test_an_export_that_is_too_large_is_refused_with_its_size(site, tab, topic):
    site.produce(topic, [{"value": "." * 20_000, "partition": 0}] * 70)
    script = tab.page.request.get("/assets/messages.js").text()
    for limit, lower, saying in [
        ("EXPORT_RECORDS_MAX = 100_000", "EXPORT_RECORDS_MAX = 69", "69 records, and this query has 70."),
        ("EXPORT_MIB_MAX = 32", "EXPORT_MIB_MAX = 1", "1 MiB, and the first 70 records exceed that."),
    ]:
        lowered = {"body": script.replace(limit, lower), "content_type": "text/javascript"}
        tab.page.route("**/messages.js", lambda route, _, lowered=lowered: route.fulfill(**lowered), times=1)
        tab.open("/messages", topic=topic)
        tab.refused("Export CSV", saying)


def test_an_export_counts_the_records_that_were_deleted_meanwhile(site, tab, topic):
    site.produce(topic, numbered(range(9)))
    tab.open("/messages", topic=topic, **{"from": "oldest"})
    assert tab.values() == values(9)
    [deleted] = site.admin.delete_records([TopicPartition(topic, 0, 2)]).values()
    deleted.result(WAIT_SECONDS_MAX)
    assert exported(tab) == ["v1", "v2", *values(4, 9)]
    tab.sees("Exported 7 records. Left out 2")


def test_an_export_does_not_claim_to_count_deleted_records_that_it_never_listed(site, tab, topic):
    site.produce(topic, [{"value": f"v{number}", "partition": 0} for number in range(300)])
    tab.open("/messages", topic=topic, **{"from": "oldest"})
    assert len(tab.values()) == 50
    [deleted] = site.admin.delete_records([TopicPartition(topic, 0, 100)]).values()
    deleted.result(WAIT_SECONDS_MAX)
    assert len(exported(tab)) == 200
    tab.sees("Exported 200 records. Left out at least 50")


def test_produce_reads_an_export_back(site, tab, topic):
    schema = site.registry.register(topic, avro(count="int"))
    parts = [None, b"", b"\xff\x00", 'zwölf "\n'.encode(), b"\0" + schema.to_bytes(4) + b"\x0e"]
    headers = [[], [("a=b: c", b"\r\n\xfe\\ "), ("urn:none", None), ("", b"")]]
    records = [{"key": key, "value": value, "headers": it} for key in parts for value in parts for it in headers]
    site.produce(topic, [record | {"partition": 1, "timestamp": 1 + at} for at, record in enumerate(records)])
    create_topic(site.broker, f"{topic}-copy", 3)
    login = f"admin:{quote(PASSWORD)}@"
    cli = Commands(site.broker.address, site.registry.url.replace("//", f"//{login}"))

    def export(**query):
        tab.open("/messages", topic=topic, **{"from": "oldest"}, **query)
        return tab.download(tab.button("Export JSON lines"))

    cli.run("produce", f"{topic}-copy", "--json", "--keep-partitions", stdin=export())
    original, copy = (
        [(it.partition(), it.key(), it.value(), it.headers(), it.timestamp()) for it in found]
        for found in (messages(site.broker.address, name) for name in (topic, f"{topic}-copy"))
    )
    assert copy == original
    assert "decoded as int16" in cli.errors("produce", f"{topic}-copy", "--json", stdin=export(value_decoder="int16"))
