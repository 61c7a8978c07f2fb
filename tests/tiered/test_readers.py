"""Every kind of reader gets the records that are only in the remote store."""

import json
import re
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlencode

import pytest

from console.browser import Tab, chromium
from harness import message_set
from harness.batch import TRANSACTIONAL, Batch, decode_all, small
from harness.session import Session, until_ready
from harness.share_queue import PATIENT_QUEUES, Queue
from harness.share_session import ACCEPT, REJECT, ShareSession, acquired, configure_group, offsets, rows
from harness.share_state import ShareState
from harness.topics import create_topic
from harness.transactor import END_KEEPING, Transactor
from harness.waiting import until
from harness.web import CONSOLE_PASSWORD, web_broker
from tiered.logs import (
    BATCH_RECORDS,
    LAST_COPIED,
    LOCAL_START,
    LOG_END,
    LOG_START,
    SEGMENT_RECORDS,
    TIERED_TOPIC,
    Log,
    alter,
    tiered_settings,
    value_at,
)

KAFKA_STORAGE_ERROR = 56
OFFSET_MOVED_TO_TIERED_STORAGE = 109
MAX_TIMESTAMP = -3
FIRST_UNCOPIED = -6
GROUP_RESOURCE = 32
MINUTE_MS = 60_000
REAL_CLIENTS = ["confluent-kafka", *(pytest.param(name, marks=pytest.mark.full_only) for name in ("java", "franz-go"))]


@pytest.fixture(scope="module")
def web(module_brokers, shared_store):
    return web_broker(module_brokers, **tiered_settings(shared_store), **PATIENT_QUEUES)


@pytest.fixture
def node(web):
    return web.broker


@pytest.fixture
def log(node, topic):
    """Five remote segments and a local one."""
    created = Log.create(node, topic)
    created.fill(6)
    created.await_tiered()
    return created


def values(start, end):
    return [value_at(offset) for offset in range(start, end)]


def push_out(log):
    """Appends records until all earlier ones are remote."""
    end = log.offset(LOG_END)
    log.fill(2)
    log.await_offset(LOCAL_START, end)


@pytest.mark.parametrize("name", REAL_CLIENTS)
def test_a_consumer_reads_through_both_tiers(log, clients, name):
    for start in (0, SEGMENT_RECORDS + 7):
        records = clients[name].consume(log.broker.address, log.topic, 0, start)
        assert [record.value for record in records] == values(start, 6 * SEGMENT_RECORDS)


def test_a_follower_is_sent_to_the_store_with_the_offsets_of_the_leader(log):
    with Session(log.broker.address) as session:
        answer = session.fetch(log.topic, 0, replica_id=7)
    expected = (OFFSET_MOVED_TO_TIERED_STORAGE, 0, 6 * SEGMENT_RECORDS)
    assert (answer.error, answer.log_start_offset, answer.high_watermark) == expected


def test_an_old_client_gets_converted_messages(log):
    with Session(log.broker.address) as session:
        messages = until("there are messages", lambda: message_set.decode(session.fetch_old(log.topic, 7, 2).records))
        topics = [{"name": log.topic, "partitions": [{"index": 0, "timestamp": LOG_START, "max_num_offsets": 1}]}]
        assert session.call("ListOffsets", 0, topics=topics).topics[0].partitions[0].old_style_offsets == [0]
    assert [message.value for message in messages] == values(7, SEGMENT_RECORDS)


@pytest.mark.parametrize("name", REAL_CLIENTS)
def test_aborted_records_are_hidden_wherever_their_marker_is(node, topic, clients, name):
    queue = Queue(node, topic, **TIERED_TOPIC)
    log = Log(node, topic)
    with Session(node.address) as session:
        until_ready(lambda: session.call("FindCoordinator", 4, key_type=1, keys=[topic]).coordinators[0])
        writers = {end: Transactor(node.address, f"{topic}-{end}") for end in ("near", "far", "local", "committed")}
        for end, writer in writers.items():
            writer.add(topic)
            producer = {"producer_id": writer.producer_id, "producer_epoch": writer.epoch, "base_sequence": 0}
            records = small(end.encode(), attributes=TRANSACTIONAL, **producer).encode()
            topics = [{"name": topic, "partitions": [{"index": 0, "records": records}]}]
            answer = session.call("Produce", 9, transactional_id=writer.id, acks=-1, topics=topics)
            assert answer.topics[0].partitions[0].error == 0
    for end, writer in writers.items():
        marker = log.offset(LOG_END)
        writer.end(END_KEEPING, committed=end == "committed")
        log.await_offset(LOG_END, marker + 1)
        if end in ("near", "far"):
            log.fill(3)
    assert log.await_offset(LOCAL_START, 5 * SEGMENT_RECORDS) < marker
    records = clients[name].consume(node.address, topic, 0, read_committed=True)
    assert [record.value for record in records if b":" not in record.value] == [b"committed"]
    assert len(records) == 1 + 6 * SEGMENT_RECORDS

    queue.configure(isolation_level="read_committed")
    with queue:
        assert queue.member().finished(len(records)) == [record.offset for record in records]


def test_list_offsets_knows_both_tiers(node, topic):
    log = Log.create(node, topic, index_interval_bytes=1)
    base_ms = int(time.time() * 1000) - 60 * MINUTE_MS
    end = 4 * SEGMENT_RECORDS
    with Session(node.address) as session:

        def listed(timestamp):
            answer = session.list_offset(topic, timestamp, version=11)
            assert answer.error == 0, answer
            return answer.offset

        until("the history is known", lambda: session.list_offset(topic, LAST_COPIED, version=11).error == 0)
        assert [listed(LAST_COPIED), listed(FIRST_UNCOPIED)] == [-1, 0]
        for base in range(0, end, BATCH_RECORDS):
            records = [(None, value_at(base + delta), 10 * delta) for delta in range(BATCH_RECORDS)]
            assert session.produce(topic, Batch(records, base_timestamp=base_ms + 10 * base)).error == 0
        local = log.await_tiered()
        special = [LOG_START, LOCAL_START, LAST_COPIED, FIRST_UNCOPIED, MAX_TIMESTAMP]
        assert list(map(listed, special)) == [0, local, local - 1, local, end - 1]
        for early_ms in (0, 9):
            assert [listed(base_ms + 10 * offset - early_ms) for offset in range(end + 1)] == [*range(end), -1]
        deletion = [{"name": topic, "partitions": [{"index": 0, "offset": 7}]}]
        assert session.call("DeleteRecords", 2, topics=deletion).topics[0].partitions[0].error == 0
        assert listed(0) == 7


def flip_a_bit(path):
    contents = bytearray(path.read_bytes())
    contents[len(contents) // 2] ^= 1
    path.write_bytes(contents)


@pytest.mark.parametrize("name", REAL_CLIENTS)
@pytest.mark.parametrize("suffix", ["log", pytest.param("rsm-manifest", marks=pytest.mark.full_only)])
def test_a_consumer_waits_at_a_bad_object_and_skips_nothing(web, log, shared_store, clients, name, suffix):
    path = log.objects(shared_store, f"*.{suffix}")[2]
    intact = path.read_bytes()
    if suffix == "log":
        flip_a_bit(path)
    else:
        path.unlink()
    bad = 2 * SEGMENT_RECORDS + (BATCH_RECORDS if suffix == "log" else 0)
    with Session(log.broker.address) as session, ThreadPoolExecutor() as pool:
        consumed = pool.submit(clients[name].consume, log.broker.address, log.topic, 0)
        try:
            assert log.read(0, bad) == values(0, bad)
            for _ in range(2):
                answer = until("an error", lambda: (it := session.fetch(log.topic, bad)).error and it)
                assert (answer.error, answer.records) == (KAFKA_STORAGE_ERROR, b"")
                until("it is tried again", lambda: session.fetch(log.topic, bad).error == 0)
            assert path.name in log.broker.output_tail(200)
            assert not consumed.done()
        finally:
            path.write_bytes(intact)
        assert [record.value for record in consumed.result()] == values(0, 6 * SEGMENT_RECORDS)


@pytest.mark.parametrize("order", ["none", "key"])
def test_a_queue_delivers_each_remote_record(node, topic, order):
    with Queue(node, topic, **TIERED_TOPIC) as queue:
        queue.configure(order=order)
        log = Log(node, topic)
        end = log.fill(4)
        log.await_tiered()
        delivered = []
        for answer in queue.member().work(end):
            batches = decode_all(rows(answer)[0].records) if order == "none" else []
            assert all(batch.values == values(batch.base_offset, batch.last_offset + 1) for batch in batches)
            delivered += offsets(acquired(answer))
        assert delivered == list(range(end))


@pytest.mark.full_only
def test_a_new_queue_starts_by_duration_among_remote_records(node, topic):
    topic_id = create_topic(node, topic, **TIERED_TOPIC)
    log = Log(node, topic)
    start = log.fill(2, base_timestamp=int(time.time() * 1000) - 120 * MINUTE_MS)
    log.fill(3)
    assert log.await_tiered() > start
    assert ShareState(node.address, topic, topic_id, 0).initialize(-1) == 0
    with ShareSession(node.address, topic, "m", topic_id) as member:
        assert configure_group(member, topic, auto_offset_reset="by_duration:PT1H") == 0
        assert min(member.hold()) == start


def test_a_dead_letter_has_the_value_of_a_remote_record(node, topic):
    target = f"dlq.{topic}"
    create_topic(node, target, errors_deadletterqueue_group_enable="true")
    with Queue(node, topic, **TIERED_TOPIC) as queue:
        settings = {"errors.deadletterqueue.topic.name": target, "errors.deadletterqueue.copy.record.enable": "true"}
        assert alter(node, GROUP_RESOURCE, topic, settings).error == 0
        queue.produce(3, value=b"job")
        member = queue.member()
        assert list(member.hold(3)) == [0, 1, 2]
        push_out(Log(node, topic))
        assert member.acknowledge((0, 2, ACCEPT, REJECT, ACCEPT)) == 0
        [letter] = until("there is a letter", lambda: decode_all(queue.admin.fetch(target, 0).records))
        assert letter.values == [b"job"]


@pytest.mark.full_only
def test_the_console_browses_and_searches(web, log):
    headers = web.log_in()

    def scan(**query):
        found = []
        while True:
            response, text = web.console.send("POST /messages/step", urlencode(query).encode(), **headers)
            assert response.status == 200, text
            step = json.loads(text)
            found += map(int, re.findall(r'data-record="0:(\d+)"', step["rows"]))
            query["cursor"] = step["cursor"]
            if step["remaining"] == 0:
                return found

    everything = list(range(6 * SEGMENT_RECORDS))
    assert scan(topic=log.topic, **{"from": "oldest"}) == everything
    assert scan(topic=log.topic) == everything[::-1]
    assert scan(topic=log.topic, search="17:") == [17]


@pytest.mark.full_only
def test_a_browser_shows_remote_records(web, log):
    with chromium() as browser:
        tab = Tab(browser, web.console.url).log_in(password=CONSOLE_PASSWORD)
        tab.open("/messages", topic=log.topic, **{"from": "oldest"})
        assert [value.partition(":")[0] for value in tab.values()] == [str(offset) for offset in range(50)]
        tab.button("Load more").click()
        tab.sees("90 records · end reached")
        assert tab.problems == []
