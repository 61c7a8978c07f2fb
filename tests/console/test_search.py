"""Finding records: the spelling of JSON, filters, ranges, marks, decoders and the states of transactions."""

import json
import random
import re
import struct
import uuid

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AclBinding
from playwright.sync_api import expect

from console import replaying
from console.site import WAIT_SECONDS_MAX
from console.test_hostile import MARKUP, assert_is_text
from console.test_messages import scan
from harness.topics import create_topic
from harness.waiting import until_equal
from harness.web import avro

OLDEST = {"from": "oldest"}
# A double cannot tell this from its predecessor.
LARGE = 2**53 + 1
IS_ON_SCREEN = """element => {
    scrollTo(0, element.closest("tr").getBoundingClientRect().top + scrollY);
    const box = element.getClientRects()[0];
    return element.contains(document.elementFromPoint(box.left + 2, box.top + box.height / 2));
}"""


def fill(site, topic, *records):
    site.produce(topic, [record | {"partition": 0} for record in records])


def offsets(tab, topic, **query):
    return [offset for _, offset in scan(tab, topic=topic, **OLDEST, **query)]


def marks(tab, scope="[data-record]"):
    tab.values()
    return tab.page.locator(f"{scope} mark").all_text_contents()


def exported(tab, topic, records, **query):
    lines = tab.post("/messages/export", topic=topic, format="jsonl", records=records, **query).text().splitlines()
    return [(line["value_format"], line["value"]) for line in map(json.loads, lines)]


def test_a_search_ignores_the_spelling_of_json(site, tab, topic):
    person = {"city": "Oslo", "name": "Zoë 😀"}
    compact = json.dumps(person, ensure_ascii=False, separators=(",", ":"))
    records = [{"value": json.dumps(person)}, {"key": compact}, {"headers": {"h": json.dumps(person, indent=2)}}]
    fill(site, topic, *records, {"value": '{"city": "Os lo", "name": "Zoe"}'})
    for search in ('"city":"Oslo"', '"city" : "oslo"', "Zoë 😀", r"Zo\u00EB \ud83d\ude00"):
        assert offsets(tab, topic, search=search) == [0, 1, 2], search
    tab.open("/messages", topic=topic, search="zoë", **OLDEST)
    assert marks(tab) == [r"Zo\u00eb", "Zoë", r"Zo\\u00eb"]


def test_the_form_filters_on_fields_and_explains_mistakes(site, tab, topic):
    orders = [{"id": LARGE - 1 + n, "items": [{"sku": "a"}, {"sku": f"s{n}"}]} for n in range(3)]
    fill(site, topic, *({"value": json.dumps(it), "headers": {"x.try": "10"}} for it in orders), {"key": "gone"})
    tab.open("/messages", topic=topic)
    tab.page.get_by_text("Filter, range and decoders").click()
    tab.submit("Show", where=f"value.id = {LARGE} and headers.x.try > 9")
    assert marks(tab) == [str(LARGE), "10"]
    tab.sees("1 match")
    assert "where=value.id" in tab.page.locator("#replay").get_attribute("href")
    tab.refused("Show", "at character 1 (<b>id = 1): expected a field", where="<b>id = 1")
    tab.page.get_by_text("How to write a filter").click()
    examples = tab.page.locator("#filter-help dt").all_inner_texts()
    assert [offset for example in examples for offset in offsets(tab, topic, where=example)] == [3]
    assert offsets(tab, topic, where="value.items[*].sku = s2 or key = gone") == [2, 3]
    assert offsets(tab, topic, where="value.items[0].sku = a", search="s1") == [1]


@pytest.mark.parametrize(
    "schema",
    [
        avro(id="long"),
        {"schemaType": "PROTOBUF", "schema": 'syntax = "proto3"; message Order { int64 id = 1; }'},
        {"schemaType": "JSON", "schema": '{"type":"object"}'},
    ],
    ids=["avro", "protobuf", "json"],
)
def test_filters_see_records_through_their_schema(site, tab, topic, schema):
    form = {"key_format": "null", "value_format": "id", "value_id": site.registry.register(topic, schema)}
    for number in (LARGE - 1, LARGE, 95):
        assert tab.post("/produce", topic=topic, partition=0, value=json.dumps({"id": number}), **form).ok
    assert offsets(tab, topic, where=f"value.id = {LARGE}") == [1]
    assert offsets(tab, topic, where=f"value.id < {LARGE}", value_decoder="schema") == [0, 2]


def test_a_filter_uses_no_schema_that_its_user_may_not_read(site, tab, new_tab, topic):
    fill(site, topic, {"value": b"\0" + site.registry.register(topic, avro(id="long")).to_bytes(4) + b"\2"})
    site.add_user("searcher")
    own, query = new_tab(site.url).log_in("searcher"), {"topic": topic, "where": "value.id = 1"}
    assert offsets(tab, **query) == [0]
    assert own.post("/messages/step", **query).status == 403
    acl = AclBinding("TOPIC", topic, "LITERAL", "User:searcher", "*", "ALL", "ALLOW")
    site.admin.create_acls([acl])[acl].result(WAIT_SECONDS_MAX)
    until_equal(lambda: own.post("/messages/step", **query).status, 200)
    own.open("/messages", **query)
    assert own.values() == []
    own.sees("searched without their schema")
    # A replay must not pass over the record that it cannot judge.
    own.open("/replay", target=topic, **query | {"where": "not value.id = 1"})
    own.sees("The replay will stop")
    own.submit("Start replay")
    own.sees("The search needs a schema", "#problem")


def test_a_replay_needs_no_schema_that_its_filter_does_not_read(site, new_tab, topic):
    fill(site, topic, *({"key": "k", "value": b"\0\0\0\0\1\2", "headers": {"origin": name}} for name in "ab"))
    site.add_user("sorter")
    acl = AclBinding("TOPIC", topic, "LITERAL", "User:sorter", "*", "ALL", "ALLOW")
    site.admin.create_acls([acl])[acl].result(WAIT_SECONDS_MAX)
    own = new_tab(site.url).log_in("sorter")
    until_equal(lambda: own.post("/messages/step", topic=topic).status, 200)
    replaying.start(own, topic, topic, where="headers.origin = a and key = k")
    assert replaying.ends(own) == 1


def test_a_filter_warns_of_a_schema_that_does_not_exist(site, tab, topic):
    fill(site, topic, {"value": b'\0\7\7\7\7{"id":1}'})
    [warning] = tab.post("/messages/step", topic=topic, where="value.id = 1").json()["warnings"]
    assert "may miss their fields" in warning
    for query in ({"where": "key.id = 1"}, {"where": "value.id = 1", "value_decoder": "json"}):
        assert tab.post("/messages/step", topic=topic, **query).json()["warnings"] == []


def test_a_key_is_found_by_the_text_that_the_list_shows(site, tab, topic):
    keys = ['["eu", 7]', '"quoted"', " 12"]
    fill(site, topic, *({"key": key} for key in [*keys, b"\xff\1\2\3\xab"]))
    assert [offsets(tab, topic, where=f"key = '{key}'") for key in keys] == [[0], [1], [2]]
    assert offsets(tab, topic, where=f"key != '{keys[0]}'") == [1, 2, 3]


def test_hex_digits_find_binary_data(site, tab, topic):
    fill(site, topic, {"key": b"\xff\1\2\3\xab"}, {"value": "text"})
    tab.open("/messages", topic=topic, search="010203AB")
    assert marks(tab) == ["010203ab"]
    assert offsets(tab, topic, search="ab") == offsets(tab, topic, search=b"text".hex()) == []


def test_the_last_day_of_the_calendar_is_a_time(site, tab, topic):
    fill(site, topic, *({"value": json.dumps({"until": it})} for it in ("9999-12-31", "9999-12-31T23:59:59Z")))
    schema = site.registry.register(topic, avro(until={"type": "long", "logicalType": "timestamp-millis"}))
    form = {"topic": topic, "partition": 0, "key_format": "null", "value_format": "id", "value_id": schema}
    assert tab.post("/produce", value='{"until":253402300799000}', **form).ok
    assert offsets(tab, topic, where="value.until > 2026-01-31") == [0, 1, 2]


def test_times_and_headers_are_found_as_people_type_them(site, tab, topic):
    fill(site, topic, {"value": "old", "timestamp": 5_490, "headers": {"src": "web"}}, {"value": "new"})
    assert offsets(tab, topic, search="src=web") == [0]
    for end in ("1970-01-01", "1970-01-01 0:00:05 UTC"):
        assert offsets(tab, topic, end_time=end) == [0], end
    tab.open("/messages", topic=topic)
    tab.submit("Show", **{"from": "time"}, time="-1h")
    assert tab.values() == ["new"]


def test_a_range_holds_when_timestamps_are_out_of_order(site, tab, topic):
    fill(site, topic, *({"value": str(second), "timestamp": second * 1000} for second in (1, 9, 3, 2, 6, 5, 8, 4)))
    start, end = "1970-01-01 00:00:03", "1970-01-01 00:00:05"
    tab.open("/messages", topic=topic, end_time=end)
    assert tab.values() == list("45231")
    tab.submit("Show", **{"from": "time"}, time=start)
    assert tab.values() == list("354")
    tab.submit("Show", end_offset=5)
    assert tab.values() == list("35")
    for query, saying in (
        ({"from": "time", "time": end, "end_time": start}, "before the start"),
        ({"from": "offset", "offset": 2, "end_offset": 1}, "before the start"),
        ({"from": "live", "end_offset": 1}, "has no end"),
        ({"end_time": "noon"}, "is not a time"),
        ({"key_decoder": "long"}, "is not one of auto, text"),
    ):
        assert saying in tab.post("/messages/step", topic=topic, **query).text()


def test_a_match_deep_in_a_record_is_on_the_screen_at_every_width(site, new_tab, topic):
    deep = "é" * 40_000 + "\0" * 21 + MARKUP + "." * 500
    headers = [*((f"h{n}", "." * 50) for n in range(9)), ("long" * 20, deep.encode())]
    lines = json.dumps([*range(200), MARKUP])
    fill(site, topic, {"key": deep, "value": lines, "headers": headers}, {"value": b"\xff" + deep.encode()})
    tab = new_tab(site.url).log_in()
    tab.open("/messages", topic=topic, search=MARKUP, **OLDEST)
    assert marks(tab) == [MARKUP, "\\" + MARKUP, MARKUP, MARKUP.encode().hex()]
    tab.page.locator("[data-record]").first.click()
    tab.sees(MARKUP, ".record [aria-label=Value] mark")
    assert_is_text(tab)
    for width in (1200, 980, 390):
        tab.page.set_viewport_size({"width": width, "height": 1400})
        assert [mark.evaluate(IS_ON_SCREEN) for mark in tab.page.locator("mark").all()] == [True] * 5, width
        assert tab.page.evaluate("document.documentElement.scrollWidth") <= width


def test_each_decoder_holds_for_search_filter_record_and_export(site, tab, topic):
    identifier = uuid.UUID(int=2**127 + 5)
    cases = {
        "text": (b"a\xff", "a\ufffd"),
        "json": (b"\0\0\0\0\7[ 1, 2 ]", "[1,2]"),
        "hex": (b"hex", "686578"),
        "int16": (struct.pack(">h", -300), "-300"),
        "int32": (struct.pack(">i", -(2**31)), str(-(2**31))),
        "int64": (struct.pack(">q", 2**63 - 1), str(2**63 - 1)),
        "uint32": (b"\xff" * 4, str(2**32 - 1)),
        "uint64": (b"\xff" * 8, str(2**64 - 1)),
        "float32": (struct.pack(">f", 0.1), "0.1"),
        "float64": (struct.pack(">d", -2.5), "-2.5"),
        "boolean": (b"\1", "true"),
        "uuid": (identifier.bytes, str(identifier)),
    }
    fill(site, topic, *({"key": raw, "value": raw} for raw, _ in cases.values()))
    for offset, (name, (_, text)) in enumerate(cases.items()):
        assert offsets(tab, topic, search=text, value_decoder=name, where=f"value contains '{text}'") == [offset], name
        assert offsets(tab, topic, where=f"key contains '{text}'", key_decoder=name) == [offset], name
        assert exported(tab, topic, f"0:{offset}", value_decoder=name) == [(name, text)]
        page = tab.page.request.get(f"/record?topic={topic}&partition=0&offset={offset}&key_decoder={name}")
        assert f"<code>{text}</code>" in "".join(page.text().split())


def test_numbers_are_recognized_and_the_form_chooses_another_decoder(site, tab, topic):
    fill(site, topic, {"value": "abc"}, {"key": struct.pack(">q", 18007), "value": struct.pack(">d", 2)})
    tab.open("/messages", topic=topic)
    assert tab.values() == ["hex 4000000000000000", "abc"]
    assert tab.table()[0][3] == "int64 18007"
    assert offsets(tab, topic, search="18007") == offsets(tab, topic, search="FW") == [1]
    tab.page.get_by_text("Filter, range and decoders").click()
    tab.submit("Show", value_decoder="float64")
    assert tab.values() == ["float64 2.0", "not float64 abc"]
    line = json.loads(tab.download(tab.button("Export JSON lines")).splitlines()[0])
    assert (line["key"], line["value"]) == ("\0\0\0\0\0\0FW", "2.0"), "an export does not guess"
    tab.page.locator("[data-record]").first.click()
    expect(tab.page.locator(".record pre")).to_have_text(["18007", "2.0"])
    assert tab.page.locator(".warning").count() == 0
    tab.follow("Partition 0, offset 1")
    tab.submit("Decode", key_decoder="int32", value_decoder="schema")
    tab.sees("Not decoded by int32: its length in bytes is 8, not 4.")
    tab.sees("Not decoded by schema: neither")


def test_avro_times_are_readable_and_stay_numbers_for_programs(site, tab, topic):
    at, day = {"type": "long", "logicalType": "timestamp-millis"}, {"type": "int", "logicalType": "date"}
    schema = site.registry.register(topic, avro(at=["null", at], days={"type": "array", "items": day}, n="long"))
    numeric = '{"at":1769868309120,"days":[20484],"n":5}'
    form = {"topic": topic, "partition": 0, "key_format": "null", "value_format": "id", "value_id": schema}
    for value in (numeric, '{"at":null,"days":[],"n":0}'):
        assert tab.post("/produce", value=value, **form).ok
    for search in ("1769868309120", '"at": "2026-01-31T14', "14:05:09"):
        assert offsets(tab, topic, search=search) == [0], search
    for where in ("value.at = 1769868309120", "value.at > 2026-01-31T15:00+01:00", "value.days = 2026-01-31"):
        assert offsets(tab, topic, where=where) == [0], where
    assert offsets(tab, topic, where="value.at contains 1769868309") == [0]
    refusal = tab.post("/produce", value='{"at":"2026-01-31T14:05:09Z","days":[],"n":0}', **form)
    assert "milliseconds since 1970" in refusal.text()
    assert exported(tab, topic, "0:0") == [("AVRO", numeric)]
    tab.open("/messages", topic=topic, end_offset=0)
    assert tab.values() == ['AVRO {"at":"2026-01-31T14:05:09.120Z","days":["2026-01-31"],"n":5}']
    tab.page.locator("[data-record]").click()
    expect(tab.page.locator(".record pre")).to_contain_text(["2026-01-31T14:05:09.120Z", "1769868309120"])
    tab.follow("Send again")
    assert json.loads(tab.page.locator("[name=value]").input_value()) == json.loads(numeric)


def test_aborted_and_open_records_are_marked_even_behind_an_open_transaction(site, tab, topic):
    def begin(producer, value, batches_after=0):
        producer.begin_transaction()
        producer.produce(topic, f"tx {value}", partition=0)
        assert producer.flush(WAIT_SECONDS_MAX) == 0
        site.produce(topic, [{"value": "." * 140_000, "partition": 0}] * batches_after, **{"batch.num.messages": 1})
        return producer

    def states(**query):
        tab.open("/messages", topic=topic, search="tx", **OLDEST, **query)
        tab.values()
        return [re.sub(r"[^a-z]", "", row[0]) for row in tab.table()]

    settings = site.config | {"transaction.timeout.ms": 600_000}
    quick, slow = (Producer(settings | {"transactional.id": f"{topic}-{n}"}) for n in range(2))
    for producer in (quick, slow):
        producer.list_topics(topic, WAIT_SECONDS_MAX)
        producer.init_transactions(WAIT_SECONDS_MAX)
    begin(quick, "aborted").abort_transaction(WAIT_SECONDS_MAX)
    begin(quick, "committed").commit_transaction(WAIT_SECONDS_MAX)
    begin(slow, "open")
    begin(quick, "committed").commit_transaction(WAIT_SECONDS_MAX)
    begin(quick, "with its marker in a later fetch", 1).abort_transaction(WAIT_SECONDS_MAX)
    begin(quick, "with its marker out of reach", 9).abort_transaction(WAIT_SECONDS_MAX)
    until_equal(states, ["aborted", "", "open", "", "aborted", "pending"])
    tab.page.locator("[data-record]", has_text="tx open").click()
    tab.sees("Its transaction is still open.", ".record")
    assert states(committed="on") == [""]
    slow.commit_transaction(WAIT_SECONDS_MAX)
    until_equal(states, ["aborted", "", "", "", "aborted", "aborted"])


def test_many_partitions_are_merged_without_reading_each_first(site, tab, topic):
    wide, draw, ends, model, records = f"{topic}-wide", random.Random(3), [0] * 80, [], []
    create_topic(site.broker, wide, len(ends))
    for number, partition in enumerate(draw.choices(range(len(ends)), k=240)):
        padding = "." * draw.choices([0, 20_000, 150_000], [60, 5, 1])[0]
        records.append({"key": f"k{number % 40}", "value": padding, "partition": partition, "timestamp": number + 1})
        model.append((partition, ends[partition]))
        ends[partition] += 1
    site.produce(wide, records)
    assert scan(tab, topic=wide, limit=70) == model[::-1]
    assert scan(tab, topic=wide, limit=70, **OLDEST) == model
    assert scan(tab, topic=wide, where="key = k7") == model[7::40][::-1]
    assert scan(tab, topic=wide, time="1970-01-01 00:00:00.101", **{"from": "time"}) == model[100:]
    # The newest record matches, so no other partition is searched.
    assert tab.post("/messages/step", topic=wide, search="k39", limit=1).json()["scanned"] <= max(ends)
