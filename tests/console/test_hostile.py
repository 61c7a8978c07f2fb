"""Users' text stays text in pages, files and headers, and bad input gets an explanation."""

import csv
import io
import json
import random
from urllib.parse import urlencode

from console.test_access import routes

MARKUP = "\"'></textarea></title></td><img id=injected src=x onerror=alert(1)><script>alert(1)</script>&amp;"
FORMULAS = ["=1+1", "+1", "-1", "@SUM(1)"]
# Spreadsheets that split at semicolons or tabs begin a cell in the middle of ours.
SPLIT = {"x;=1+1;": "x;'=1+1;", "\t=1": "'\t'=1", "\r=1": "'\r'=1", 'a",=1\r\n=2': 'a",=1\r\n\'=2'}
# A value, and what the list shows of it.
VALUES = {
    MARKUP.encode(): MARKUP,
    b"javascript:alert(1) {{ 7*7 }}": "javascript:alert(1) {{ 7*7 }}",
    "a\u202eb\0\x1b[2J".encode(): r"a\u{202e}b\u{0}\u{1b}[2J",
    b'",\r\nSet-Cookie: a=b': r'",\r\nSet-Cookie: a=b',
    b"\xff<b>": "hex ff3c623e",
    b"\0\x7f\xff\xff\xff\xff": "hex 007fffffffff",
    b"": "empty",
    None: "null",
    b"[" * 60_000: "[" * 240 + "…",
    b"x" + "é".encode() * 100_000: "x" + "é" * 119 + "…",
}


def assert_is_text(tab, text=MARKUP):
    tab.sees(text)
    assert tab.page.locator("#injected").count() == 0


def test_hostile_records_stay_text_in_pages(site, tab, topic):
    site.produce(topic, [{"key": it, "value": it, "headers": {MARKUP: it}, "partition": 0} for it in VALUES])
    tab.open("/messages", topic=topic, **{"from": "oldest"})
    assert tab.values() == [row[3] for row in tab.table()] == list(VALUES.values())
    tab.page.locator("[data-record]").first.click()
    tab.sees(MARKUP, ".record")
    assert_is_text(tab)
    assert tab.download(tab.page.get_by_role("link", name="Download").last) == MARKUP.encode()
    tab.follow("Partition 0, offset 0")
    assert_is_text(tab)
    tab.follow("Send again")
    assert_is_text(tab)
    tab.open("/messages", topic=topic, search="</TITLE>" + MARKUP.partition("</title>")[2])
    assert_is_text(tab)

    for offset, value in enumerate(VALUES):
        query = f"topic={topic}&partition=0&offset={offset}"
        page = tab.page.request.get(f"/record?{query}")
        assert page.ok
        assert not {"\u202e", "\0", "\x1b"} & set(page.text())
        assert ("Only the beginning" in page.text()) == (len(value or b"") > 65_536)
        if value is not None:
            file = tab.page.request.get(f"/record/download?{query}&part=value")
            assert file.body() == value
            assert file.headers["content-type"] == "application/octet-stream"
            assert file.headers["x-content-type-options"] == "nosniff"
            assert file.headers["content-disposition"] == f'attachment; filename="{topic}-0-{offset}-value.bin"'


def test_exports_are_complete_and_have_no_formulas(site, tab, topic):
    plain = [MARKUP, "é" * 40_000]
    texts = [*FORMULAS, *SPLIT, *plain]
    site.produce(topic, [{"key": it, "value": it, "headers": {"@h": "1"}, "partition": 0} for it in texts[::-1]])
    tab.open("/messages", topic=topic)
    tab.sees("end reached")
    rows = list(csv.DictReader(io.StringIO(tab.download(tab.button("Export CSV")).decode("utf-8-sig"), newline="")))
    guarded = [*(f"'{it}" for it in FORMULAS), *SPLIT.values(), *plain]
    assert [row["key"] for row in rows] == [row["value"] for row in rows] == guarded
    assert {row["headers"] for row in rows} == {"'@h=1"}
    assert [json.loads(line)["value"] for line in tab.download(tab.button("Export JSON lines")).splitlines()] == texts


def test_hostile_names_stay_text_in_pages_and_headers(site, tab, topic):
    group = f"../{MARKUP}\r\nX-Injected: 1#?%41+"
    shown = group.replace("\r\n", r"\r\n")
    site.commit(group, topic, [0])
    tab.open("/groups", filter=MARKUP)
    tab.follow(shown)
    tab.follow("Reset offsets")
    with tab.page.expect_response(lambda response: response.request.method == "POST") as response:
        tab.submit("Commit offsets")
    assert "x-injected" not in response.value.headers
    assert_is_text(tab, f"Reset the offsets of group {shown} in")
    tab.submit("Delete group")
    tab.lists(shown, count=0)

    site.registry.register(MARKUP, {"schemaType": "JSON", "schema": json.dumps({"title": MARKUP})})
    tab.open("/schemas")
    tab.follow(MARKUP)
    assert_is_text(tab)

    acl = {"resource": "GROUP", "pattern": "PREFIXED", "operation": "ALL", "permission": "DENY", "host": "*"}
    assert tab.post("/acls", principal=f"User:{MARKUP}", name=group, **acl).ok
    site.add_user(MARKUP)
    for path, cell in (("/acls", f"User:{MARKUP}"), ("/users", MARKUP)):
        tab.open(path)
        tab.lists(cell)
        assert_is_text(tab)
        tab.submit("Delete", row="injected")
        tab.lists(cell, count=0)
    tab.open("/messages", topic=MARKUP)
    assert_is_text(tab)


def test_a_batch_that_inflates_too_much_is_reported_and_skipped(only_full, site, tab, topic):
    site.produce(topic, [{"value": "before", "partition": 0}])
    settings = {"compression.type": "zstd", "message.max.bytes": 50 << 20}
    site.produce(topic, [{"value": bytes(40 << 20), "partition": 0}], **settings)
    tab.open("/messages", topic=topic)
    assert tab.values() == ["before"]
    tab.sees("cannot read the batch at offset 1 of partition 0")


def test_bad_fields_get_an_explanation(only_full, site, tab, topic):
    site.produce(topic, [{"value": "x", "partition": 0}])
    draw = random.Random(2)
    odd = ["", "-1", str(2**63 - 1), str(-(2**63)), "\0", "é" * 300, "0", "0", "0"]
    numbers = ["partition", "offset", "page", "id", "version", "shift", "limit"]
    for _ in range(6):
        fields = {name: draw.choice(odd) for name in [*numbers, "group", "subject"]}
        fields |= {"topic": topic, "to": "shift", "from": "offset", "part": "value"}
        responses = [tab.page.request.get(f"{path}?{urlencode(fields)}") for path in routes("get") if path != "/load"]
        for response in [*responses, tab.post("/messages/step", **fields)]:
            assert response.status < 500, (response.url, response.text())
            assert response.text()
    assert {tab.post(path).status for path in routes("post")} == {400}
    assert tab.post("/topics", name="x" * 40_000).status == 400
    assert tab.post("/group/delete", group="x" * 40_000).status == 400
    assert tab.post("/login", user="x" * 9000).status == 413
