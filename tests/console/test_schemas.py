"""The pages of schemas, and records that are decoded and encoded by them."""

import json
import uuid

import pytest
from playwright.sync_api import expect

from harness.web import avro

# For each format: a schema that another refers to, that other one, and RECORD in its encoding.
RECORD = '{"item":{"count":300}}'
FORMATS = {
    "AVRO": (avro("Item", count="int")["schema"], avro("Order", item="Item")["schema"], b"\xd8\x04"),
    "JSON": ('{"type":"object"}', '{"type":"object","properties":{"item":{"$ref":"Item"}}}', RECORD.encode()),
    "PROTOBUF": (
        'syntax = "proto3"; message Item { int32 count = 1; }',
        'syntax = "proto3"; import "Item"; message Order { Item item = 1; }',
        b"\x00\x0a\x03\x08\xac\x02",
    ),
}


def test_the_life_of_a_subject(site, tab):
    tab.open("/schemas")
    tab.submit("Set compatibility", level="BACKWARD_TRANSITIVE")
    assert site.registry.call("GET /config")["compatibilityLevel"] == "BACKWARD_TRANSITIVE"
    tab.button("New subject").click()
    tab.refused("Register", "integer", subject="people", **avro(age="integer"))
    tab.submit("Register", **avro(age="int"))

    tab.button("New version").click()
    tab.refused("Check compatibility", "not compatible", **avro(age="string"))
    tab.fill(**avro(age="long"))
    tab.button("Check compatibility").click()
    tab.sees("The schema is compatible.")
    assert site.registry.call("GET /subjects/people/versions") == [1]
    tab.submit("Register")
    tab.sees('"int"', "del")
    tab.sees('"long"', "ins")
    tab.submit("Set compatibility", level="NONE")
    assert site.registry.call("GET /config/people")["compatibilityLevel"] == "NONE"

    tab.follow("Version 1")
    tab.submit("Delete version")
    assert site.registry.call("GET /subjects/people/versions") == [2]
    tab.lists("people", "AVRO", "2")
    tab.follow("people")
    tab.submit("Delete subject")
    assert "people" not in site.registry.call("GET /subjects")


def test_the_page_of_a_subject_says_what_happened(site, tab, topic):
    for kind in ("int", "long"):
        site.registry.register(topic, avro(age=kind))
    tab.open("/schema", subject=topic)
    tab.button("New version").click()
    tab.refused("Register", "not compatible with version 2 at the level BACKWARD", **avro(age="string"))
    tab.sees("At /", "#register .error")
    tab.submit("Register", **avro(age="int"))
    tab.sees(f"Nothing changed: this schema is version 1 of {topic} already. The latest is still version 2.")

    tab.submit("Set compatibility", level="NONE")
    tab.submit("Set compatibility", level="DEFAULT")
    assert site.registry.error(f"GET /config/{topic}") == 40408
    expect(tab.page.get_by_label("Compatibility", exact=True)).to_have_value("DEFAULT")


def test_escape_keeps_an_edited_schema_and_cancel_discards_it(site, tab, topic):
    site.registry.register(topic, avro(age="int"))
    tab.open("/schema", subject=topic)
    text = tab.page.locator("[name=schema]")
    original = text.input_value()
    tab.button("New version").click()
    text.fill("a draft")
    tab.page.keyboard.press("Escape")
    tab.button("New version").click()
    expect(text).to_have_value("a draft")
    tab.button("Cancel").click()
    tab.button("New version").click()
    expect(text).to_have_value(original)


def test_an_open_page_does_not_touch_what_changed_meanwhile(site, tab, topic):
    site.registry.register(topic, avro(age="int"))
    assert "exists already" in tab.post("/schemas", subject=topic, format="AVRO", **avro(age="long")).text()
    tab.open("/schema", subject=topic)
    site.registry.register(topic, avro(age="long"))
    site.registry.call(f"PUT /config/{topic}", {"compatibility": "FULL"})
    tab.refused("Delete subject", "as version 2")
    tab.refused("Set compatibility", "is now FULL")
    assert site.registry.call(f"DELETE /subjects/{topic}") == [1, 2]
    tab.button("New version").click()
    tab.refused("Register", "there is no subject")


@pytest.mark.parametrize("kind", FORMATS)
@pytest.mark.default_cases(kind=["AVRO"])
def test_records_are_encoded_decoded_and_searched_by_their_schema(site, tab, topic, kind):
    item, order, payload = FORMATS[kind]
    site.registry.register(kind, {"schema": item, "schemaType": kind})
    assert tab.post("/schemas", subject=f"{topic}-value", format=kind, schema=order, references=f"Item={kind}:1").ok
    stored = site.registry.call(f"GET /subjects/{topic}-value/versions/1")
    framed = b"\0" + stored["id"].to_bytes(4) + payload

    tab.open("/produce", topic=topic, partition=0)
    tab.refused("Send", "Value: ", value_format="subject", value='{"item": 1}')
    tab.submit("Send", value=RECORD)
    tab.page.locator("[data-record]").click()
    assert json.loads(tab.page.locator(".record pre").inner_text()) == json.loads(RECORD)
    tab.follow("Send again")
    tab.submit("Send")
    assert site.read(topic, 2) == [(None, framed, None)] * 2

    # With the guid in a header, Protobuf's message index moves there too.
    index = payload[:1] if kind == "PROTOBUF" else b""
    headers = {"__value_schema_id": b"\1" + uuid.UUID(stored["guid"]).bytes + index}
    by_header = {"value": payload.removeprefix(index), "headers": headers, "partition": 0}
    site.produce(topic, [by_header, {"value": framed[:-1], "partition": 0}])
    tab.submit("Show", search='"count":300}}')
    assert tab.values() == [f"{kind} {RECORD}"] * 3
    assert "Not decoded by schema" in tab.page.request.get(f"/record?topic={topic}&partition=0&offset=3").text()


def test_the_json_on_a_records_page_can_be_produced_again(site, tab, topic):
    framed = b"\0" + site.registry.register(f"{topic}-value", avro(a="bytes")).to_bytes(4) + b"\x06\x00\x7f\x80"
    tab.open("/produce", topic=topic, partition=0)
    tab.submit("Send", value_format="subject", value=json.dumps({"a": "\x00\x7f\x80"}))
    tab.page.locator("[data-record]").click()
    shown = tab.page.locator(".record pre").inner_text()
    assert r'"\u0000\u007f\u0080"' in shown
    tab.open("/produce", topic=topic, partition=0)
    tab.submit("Send", value_format="subject", value=shown)
    assert site.read(topic, 2) == [(None, framed, None)] * 2
