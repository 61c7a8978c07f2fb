"""A replay copies what its preview covered: once, in order, and without a silent gap."""

import json
import random

import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AclBinding
from playwright.sync_api import expect

from console.replaying import copied, ends, messages, start
from console.site import WAIT_SECONDS_MAX
from harness.share_consumers import ACCEPT, REJECT, Librdkafka, ShareConsumer, configure_group
from harness.topics import create_topic
from harness.waiting import until, until_equal
from harness.web import avro

HOSTILE = "<img src=x onerror=alert(1)>\"'\x1b"


@pytest.fixture
def make(site, topic):
    def create(suffix="copy", partitions=1, **settings):
        create_topic(site.broker, f"{topic}-{suffix}", partitions, **settings)
        return f"{topic}-{suffix}"

    return create


def fill(site, topic, count):
    site.produce(topic, [{"key": str(index), "value": str(index), "partition": 0} for index in range(count)])
    return [b"%d" % index for index in range(count)]


def values(site, topic):
    return [it.value() for it in messages(site.broker.address, topic)]


def allow(site, user, operation, topic):
    acl = AclBinding("TOPIC", topic, "LITERAL", f"User:{user}", "*", operation, "ALLOW")
    site.admin.create_acls([acl])[acl].result(WAIT_SECONDS_MAX)


def start_form(tab):
    return tab.page.locator("#preview form").evaluate("form => Object.fromEntries(new FormData(form))")


def test_records_are_copied_byte_for_byte_in_batches_that_the_target_takes(site, tab, make, full):
    partitions, draw = 200 if full else 8, random.Random(1)
    source, target = make("source", partitions), make("copy", partitions, max_message_bytes=1000)
    parts = [None, b"", b"\0\0\0\0\x63\xff", HOSTILE.encode()]
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        records = [
            {
                "key": key,
                "value": value,
                "partition": draw.randrange(partitions),
                "timestamp": draw.randrange(1, 10**12),
                "headers": [("a", key), ("", value), ("a", draw.randbytes(200))],
            }
            for key in parts
            for value in [*parts, bytes(3000)] * (partitions // 8)
        ]
        site.produce(source, records, **{"compression.type": codec})
    tab.open("/messages", topic=source)
    tab.follow("Replay…")
    tab.fill(target=target[:-1])
    tab.sees(target, "#targets")
    tab.submit("Preview", target=target, partitions="keep", times="keep")
    tab.submit("Start replay")
    assert ends(tab) == 5 * len(records)
    original, copy = (
        [
            (it.partition(), it.key(), it.value(), it.headers(), it.timestamp())
            for it in messages(site.broker.address, name)
        ]
        for name in (source, target)
    )
    assert copy == original
    tab.follow("Replays")
    tab.lists(f"{source} → {target}", "finished", "100 %")
    tab.follow(f"{source} → {target}")
    tab.submit("Remove")
    tab.lists(f"{source} → {target}", count=0)


def test_a_search_result_is_partitioned_as_in_java_and_gets_new_times(site, tab, topic, make):
    target, model = make("copy", 7), make("model", 7)
    records = [{"key": f"k{index % 23}", "value": f"{HOSTILE}{index % 2} {index}"} for index in range(200)]
    site.produce(topic, [record | {"partition": 1, "timestamp": 5} for record in records])
    site.produce(model, records[11:152:2], partitioner="murmur2")
    start(tab, topic, target, search=f"{HOSTILE}1", offset=11, end_offset=151, **{"from": "offset"})
    assert ends(tab) == 71
    tab.sees("<img src=x")
    copies, expected = (messages(site.broker.address, name) for name in (target, model))
    assert [(it.partition(), it.value()) for it in copies] == [(it.partition(), it.value()) for it in expected]
    assert min(it.timestamp() for it in copies) >= max(it.timestamp() for it in expected)


def test_a_copy_into_its_source_has_only_the_previewed_records_and_starts_once(site, tab, topic):
    written = fill(site, topic, 3)
    tab.open("/replay", topic=topic, target=topic, partitions="keep")
    tab.sees("3 records to copy")
    site.produce(topic, [{"value": "late", "partition": 0}])
    form = start_form(tab)
    assert tab.post("/replay", topic=topic, **form).ok
    tab.submit("Start replay")
    assert ends(tab) == 3
    assert tab.post("/replay", topic=topic, **form).ok
    assert values(site, topic) == [*written, b"late", *written]
    tab.submit("Remove")
    assert tab.post("/replay", topic=topic, **form).status == 409


def test_after_back_the_forms_show_what_would_be_copied(site, tab, topic):
    fill(site, topic, 1)
    for path, button, field, value in [("/messages", "Show", "search", "x"), ("/replay", "Preview", "times", "keep")]:
        tab.open(path, topic=topic, target=topic)
        tab.submit(button, **{field: value})
        tab.go_back()
        assert tab.page.locator(f"[name={field}]:visible").input_value() == ""


def test_cancel_counts_exactly_and_continue_repeats_nothing(site, tab, topic, make):
    written, target = fill(site, topic, 2000), make()
    start(tab, topic, target, rate=20)
    count = 0
    for _ in range(2):
        until("more copies", lambda before=count: copied(tab) > before)
        tab.submit("Cancel")
        count = ends(tab, "cancelled")
        assert values(site, target) == written[:count]
        assert tab.table("#positions") == [["0", "0", "1999", str(count)]]
        tab.submit("Continue")
    tab.submit("Cancel")


@pytest.mark.default_cases(may_describe=[False])
@pytest.mark.parametrize("may_describe", [True, False])
def test_refused_records_stop_the_replay_of_a_user_with_few_rights(site, tab, new_tab, topic, make, may_describe):
    target, user = make(cleanup_policy="compact", max_message_bytes=2000), f"replayer-{may_describe}"
    # These name a schema, which the user may not read.
    records = [{"key": str(index), "value": b"\0\0\0\0\1%d" % index, "partition": 0} for index in range(30)]
    records[5]["key"] = records[9]["key"] = records[12]["key"] = None
    records[20]["value"] = random.Random(1).randbytes(3000)
    site.produce(topic, records)
    site.add_user(user)
    own = new_tab(site.url).log_in(user)
    tab.open("/replay", topic=topic, target=target)
    tab.sees("3 records without a key will stop")
    assert target not in own.page.request.get("/replay/targets").text()
    for operation, name in [
        ("READ", topic),
        ("DESCRIBE_CONFIGS" if may_describe else "DESCRIBE", target),
        ("WRITE", target),
    ]:
        assert own.post("/replay", topic=topic, **start_form(tab)).status == 403
        allow(site, user, operation, name)
    until("the right", lambda: "Start replay" in own.page.request.get(tab.page.url).text())
    start(own, topic, target)
    for offset, count, answer in [(5, 5, "Skip this"), (9, 8, "Skip all like it"), (20, 17, "Continue")]:
        assert ends(own, "stopped") == count == len(values(site, target))
        own.sees(f"Partition 0, offset {offset}:", "#problem")
        if offset == 20:
            assert tab.post("/topic/settings", topic=target, name="max.message.bytes", value=9000).ok
        own.submit(answer)
    assert ends(own, "finished with skips") == 27
    assert [row[1] for row in own.table("#skips")] == ["5", "9", "12"]
    assert values(site, target) == [record["value"] for record in records if record["key"]]
    assert target not in tab.page.request.get("/replays?fragment=on").text()
    assert tab.page.request.get(own.page.url).status == 404
    for action in ("cancel", "continue", "remove"):
        assert tab.post(own.page.url.replace("job", action)).status == 404


@pytest.mark.full_only
def test_a_refusal_in_one_of_many_partitions_repeats_nothing_in_the_others(site, tab, topic, make):
    target = make("copy", 5, message_timestamp_before_max_ms=10**9)
    records = [{"key": str(it), "value": str(it), "partition": 0, "timestamp": int(it == 40)} for it in range(100)]
    site.produce(topic, records)
    start(tab, topic, target, times="keep")
    assert ends(tab, "stopped") == len(values(site, target))
    tab.sees("offset 40", "#problem")
    tab.submit("Skip this")
    assert ends(tab, "finished with skips") == 99
    assert sorted(map(int, values(site, target))) == [it for it in range(100) if it != 40]


@pytest.mark.full_only
def test_deleted_unreadable_and_huge_records_are_skipped_only_on_request(site, tab, topic, make):
    written, target = fill(site, topic, 5), make()
    for size in (40 << 20, 9 << 20, 1):
        settings = {"compression.type": "zstd", "message.max.bytes": 50 << 20}
        site.produce(topic, [{"value": bytes(size), "partition": 0}], **settings)
    tab.open("/replay", topic=topic, target=target)
    [deleted] = site.admin.delete_records([TopicPartition(topic, 0, 2)]).values()
    deleted.result(WAIT_SECONDS_MAX)
    tab.submit("Start replay")
    for reason in ("were deleted", "cannot read the batch at offset 5", "no record above 8"):
        ends(tab, "stopped")
        tab.sees(reason, "#problem")
        tab.submit("Skip this")
    assert ends(tab, "finished with skips") == 4
    assert values(site, target) == [*written[2:], b"\0"]


def test_a_record_whose_fields_the_filter_cannot_read_stops_the_replay(site, tab, topic, make):
    prefix, target = b"\0" + site.registry.register(f"{topic}-value", avro(n="int")).to_bytes(4), make()
    contents = [prefix + b"\2", prefix + b"\4", b"text", b"\0\7\7\7\7\2", prefix + b"\2"]
    site.produce(topic, [{"value": value, "partition": 0} for value in contents])
    start(tab, topic, target, where="value.n = 1")
    assert ends(tab, "stopped") == 1
    tab.sees("offset 3: The record names a schema and cannot be decoded", "#problem")
    tab.submit("Skip this")
    ends(tab, "finished with skips")
    assert values(site, target) == [contents[0], contents[4]]


@pytest.mark.full_only
def test_a_batch_that_takes_long_to_filter_is_copied_in_steps(site, tab, topic, make):
    """A debug build needs longer for this batch than one attempt may take."""
    contents = [json.dumps({"n": index, "list": [0] * 100}).encode() for index in range(3000)]
    records, target = [{"value": value, "partition": 0} for value in contents], make()
    site.produce(topic, records, **{"compression.type": "zstd", "linger.ms": 5000})
    start(tab, topic, target, where=" or ".join([*["value.list = 1"] * 30, "value.n >= 0"]))
    until("the end", tab.page.locator("#replay:not([data-active])").count, seconds=600)
    ends(tab)
    assert values(site, target) == contents


def test_aborted_and_open_records_are_copied_only_on_request(site, tab, topic, make):
    producer = Producer(site.config | {"transactional.id": topic})
    producer.list_topics(topic, WAIT_SECONDS_MAX)
    producer.init_transactions(WAIT_SECONDS_MAX)
    for value, end in [("aborted", producer.abort_transaction), ("kept", producer.commit_transaction), ("open", bool)]:
        producer.begin_transaction()
        producer.produce(topic, value, partition=0)
        producer.flush(WAIT_SECONDS_MAX)
        end(WAIT_SECONDS_MAX)
    for choice, warning, expected in [
        ("", "A transaction is open", [b"kept"]),
        ("all", "2 records of aborted or open", [b"aborted", b"kept", b"open"]),
    ]:
        target = make(f"copy{choice}")
        tab.open("/replay", topic=topic, target=target, transactions=choice)
        tab.sees(warning)
        assert ("1 aborted record will be left out" in tab.page.content()) == (not choice)
        tab.submit("Start replay")
        ends(tab)
        assert values(site, target) == expected
    producer.abort_transaction(WAIT_SECONDS_MAX)


def test_the_preview_warns_and_refuses(site, tab, topic, make):
    target = make(retention_ms=60_000)
    ids = [site.registry.register(f"{name}-value", avro(a=kind)) for name, kind in [(target, "int"), (topic, "long")]]
    contents = [None, b"text", *(b"\0" + number.to_bytes(4) + b"\0" for number in ids)]
    site.produce(topic, [{"value": value, "partition": 2, "timestamp": 5} for value in contents])
    tab.open("/replay", topic=topic, target=target, times="keep")
    tab.sees(f"2 values without a schema of {target}-value")
    tab.sees("older than the target's retention")
    form = start_form(tab) | {"topic": topic}
    tab.fill(partitions="keep")
    expect(tab.page.locator("[inert] #preview")).to_be_visible()
    tab.submit("Preview")
    tab.sees("has no partition 2")
    expect(tab.button("Start replay")).to_have_count(0)
    extent = json.loads(form["extent"])
    for change, reason in [
        ({"target": "missing"}, "no topic"),
        ({"rate": 0}, "rate"),
        ({"times": "old"}, "times"),
        ({"from": "live"}, "live tail"),
        ({"extent": json.dumps(extent | {"ranges": {"0": {"start": -5, "end": 1}}})}, "not valid"),
        ({"extent": json.dumps(extent | {"source_id": "other"})}, "created again"),
    ]:
        assert reason in tab.post("/replay", **form | change).text()


@pytest.mark.full_only
def test_dead_letters_of_several_topics_go_back_to_their_own(site, tab, topic, make):
    headers = ["__connect.errors.topic", "__streams.errors.topic", "kafka_dlt-original-topic"]
    origins = {make(str(index)): header for index, header in enumerate(headers)}
    letters = [{"value": name, "headers": [(header, name)]} for name, header in origins.items()]
    # These have failed in two topics.
    letters[0]["headers"].insert(0, (headers[0], letters[1]["value"]))
    letters[2]["headers"].append((headers[2], letters[1]["value"]))
    site.produce(topic, letters)
    for name in origins:
        tab.open("/replay", topic=topic, where="key = null or key = 1")
        tab.follow(name)
        tab.submit("Preview", times="keep")
        tab.sees(f"that failed in {name}")
        tab.submit("Start replay")
        ends(tab)
        assert values(site, name) == [name.encode()]


@pytest.mark.full_only
def test_empty_letters_of_a_share_group_are_replaced_by_their_originals(site, tab, make):
    if site.broker.is_reference:
        pytest.skip("Kafka 4.3 has no dead letters")
    work, driver = make("work"), Librdkafka()
    letters = f"dlq.{work}"
    create_topic(site.broker, letters, errors_deadletterqueue_group_enable="true")
    configure_group(site.broker.address, work, errors_deadletterqueue_topic_name=letters)
    site.produce(work, [{"key": str(index), "value": str(index), "headers": {"a": "b"}} for index in range(4)])
    with ShareConsumer(driver, site.broker.address, work, [work]) as consumer:
        consumer.work(4, lambda delivery: REJECT if delivery.offset % 2 else ACCEPT)
        until_equal(lambda: values(site, letters), [None, None])
    driver.close()
    tab.open("/replay", topic=letters)
    assert sorted(row[4] for row in tab.table("#originals")) == ["1", "3"]
    tab.submit("Start replay")
    assert ends(tab) == 2
    assert sorted(site.read(work, 6)[4:]) == [(it, it, [("a", b"b")]) for it in (b"1", b"3")]
    start(tab, letters, make())
    assert ends(tab, "stopped") == 0
    tab.sees("names no original in the target")


@pytest.mark.full_only
def test_a_replay_outlives_a_logout_but_not_its_password(site, tab, new_tab, topic, make):
    written, target, user = fill(site, topic, 5000), make(), "leaver"
    site.add_user(user)
    for name in (topic, target):
        allow(site, user, "ALL", name)
    own = new_tab(site.url).log_in(user)
    start(own, topic, target, rate=10)
    url = own.page.url
    own.submit("Log out")
    count = len(values(site, target))
    until("more copies", lambda: len(values(site, target)) > count + 10)

    def is_stopped_for(password):
        until("the new password", lambda: own.post("/login", user=user, password=password).ok)
        own.open(url)
        expect(own.page.locator("#problem")).to_contain_text("password", timeout=2000 * WAIT_SECONDS_MAX)
        return written[: ends(own, "stopped")] == values(site, target)

    assert tab.post("/users/password", user=user, password="second").ok
    assert is_stopped_for("second")
    own.submit("Continue")
    site.add_user(user, "third")
    assert is_stopped_for("third")


@pytest.mark.full_only
def test_replays_are_limited_leave_room_for_searches_and_stop_without_their_target(site, tab, topic, make):
    fill(site, topic, 1000)
    target, urls = make(), []
    for _ in range(4):
        start(tab, topic, target, rate=1)
        urls.append(tab.page.url)
    tab.open("/replay", topic=topic, target=target)
    tab.refused("Start replay", "At most")
    tab.open("/messages", topic=topic, search="999")
    assert tab.values() == ["999"]
    site.admin.delete_topics([target])[target].result(WAIT_SECONDS_MAX)
    for url in urls:
        tab.open(url)
        ends(tab, "stopped")
    make()
    tab.submit("Continue")
    tab.sees("created again", "#problem")
    assert values(site, target) == []
