"""Open and hanging transactions. An abort lets consumers go on, and never splits a transaction."""

import pytest
from confluent_kafka import KafkaException, Producer, TopicPartition
from playwright.sync_api import expect

from console.site import WAIT_SECONDS_MAX
from harness.session import Session, until_ready
from harness.transactor import END_KEEPING, END_RAISING, PRODUCE_ADDED, PRODUCE_ADDING, Transactor
from harness.waiting import until_equal

# Kafka's numbers for resources, patterns, operations and permissions.
TOPIC, CLUSTER, BROKER, TRANSACTIONAL_ID = 2, 4, 4, 5
LITERAL, PREFIXED = 3, 4
READ, ALTER, DESCRIBE = 3, 7, 8
DENY, ALLOW = 2, 3


@pytest.fixture
def transactor(site):
    """Makes producers whose records the broker takes without asking their coordinator, as before KIP-890."""

    def verify(**change):
        configs = [{"name": "transaction.partition.verification.enable", **change}]
        resources = [{"type": BROKER, "name": "", "configs": configs}]
        assert session.call("IncrementalAlterConfigs", 1, resources=resources).results[0].error == 0

    with Session(site.broker.address) as session:
        verify(operation=0, value="false")
        until_ready(lambda: session.call("FindCoordinator", 4, key_type=1, keys=["any"]).coordinators[0])
        yield lambda name: Transactor(site.broker.address, name)
        verify(operation=1, value=None)


def write(producer, topic, *partitions):
    until_equal(lambda: producer.write(producer.coordinator, PRODUCE_ADDED, topic, partitions), {0})


def stable_offset(site, topic, partition):
    with Session(site.broker.address) as session:
        topics = [{"name": topic, "partitions": [{"index": partition, "timestamp": -1}]}]
        return session.call("ListOffsets", 7, isolation_level=1, topics=topics).topics[0].partitions[0].offset


def abort_as_hanging(tab, producer, topic, partition=0, **fields):
    place = {"topic": topic, "partition": partition, "offset": 0}
    return tab.post("/transactions/hanging", producer=producer.producer_id, **place, **fields)


def test_an_open_transaction_is_aborted_in_all_its_partitions(site, tab, topic):
    name = '<b>pay</b> & "go"\x07'
    shown = name.replace("\x07", r"\u{7}")
    producer = Producer(site.config | {"transactional.id": name, "transaction.timeout.ms": 900_000})
    producer.init_transactions(WAIT_SECONDS_MAX)
    producer.begin_transaction()
    producer.list_topics(topic, WAIT_SECONDS_MAX)
    for partition in (0, 1):
        producer.produce(topic, "open", partition=partition)
    assert producer.flush(WAIT_SECONDS_MAX) == 0
    site.produce(topic, [{"value": "after", "partition": partition} for partition in (0, 1)])

    tab.open("/transactions/hanging", filter=topic)
    tab.sees("No hanging transactions")
    tab.follow("Transactional ids")
    tab.submit("Filter", filter="<B>PAY", state="Empty")
    assert tab.table() == []
    tab.submit("Filter", state="Ongoing")
    assert [(row[0], row[1], row[3]) for row in tab.table()] == [(shown, "Ongoing", "2")]
    tab.follow(shown)
    assert [row[:2] for row in tab.table()] == [[f"{topic}-0", "0"], [f"{topic}-1", "0"]]
    tab.button("Abort transaction").click()
    assert stable_offset(site, topic, 0) == 0
    tab.submit("Abort")
    tab.sees(f"Aborted the transaction of {shown}.")
    assert [site.read(topic, 1, partition)[0][1] for partition in (0, 1)] == [b"after"] * 2
    with pytest.raises(KafkaException, match="fenced"):
        producer.commit_transaction(WAIT_SECONDS_MAX)


@pytest.mark.parametrize("end", [END_KEEPING, END_RAISING])
@pytest.mark.default_cases(end=[END_KEEPING])
def test_an_old_page_does_not_abort_the_next_transaction(tab, topic, transactor, end):
    producer = transactor(topic)
    producer.add(topic)
    tab.open("/transaction", id=topic)
    producer.end(end, committed=True)
    producer.add(topic)
    tab.button("Abort transaction").click()
    tab.refused("Abort", "has ended meanwhile")
    producer.end(end, committed=True)


def test_a_consumer_goes_on_after_the_abort_of_a_hanging_transaction(site, tab, topic, transactor):
    lost = transactor(topic)
    lost.producer_id += 1_000_000
    write(lost, topic, 0)
    site.produce(topic, [{"value": "after", "partition": 0}])
    with site.consumer(topic, **{"isolation.level": "read_committed", "enable.partition.eof": True}) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])
        tab.open("/transactions/hanging", filter=topic)
        tab.lists(f"{topic}-0", "hanging", "0")
        end = consumer.poll(WAIT_SECONDS_MAX)
        assert (end.error().name(), end.offset()) == ("_PARTITION_EOF", 0)
        tab.button("Abort…").click()
        tab.sees("It may have been committed.", "dialog[open]")
        tab.sees(f"corelane consume {topic} --partition 0 --offset 0 --exit --json", "dialog[open]")
        tab.submit("Abort")
        tab.sees("No hanging transactions")
        assert consumer.poll(WAIT_SECONDS_MAX).value() == b"after"
    assert abort_as_hanging(tab, lost, topic).status == 409


def test_a_producer_that_could_still_commit_is_fenced_before_the_marker(site, tab, topic, transactor):
    producer = transactor(topic)
    producer.add(topic)
    write(producer, topic, 0, 1)
    site.produce(topic, [{"value": "after", "partition": partition} for partition in (0, 1)])
    assert "has to fence" in abort_as_hanging(tab, producer, topic, 1).text()
    tab.open("/transactions/hanging", filter=topic)
    assert [(row[0], row[5]) for row in tab.table()] == [(f"{topic}-1", topic)]
    tab.button("Abort…").click()
    tab.sees("it is fenced first", "dialog[open]")
    tab.submit("Abort")
    with pytest.raises(AssertionError):
        producer.end(END_KEEPING, committed=True)
    assert [site.read(topic, 1, partition)[0][1] for partition in (0, 1)] == [b"after"] * 2


def test_a_transaction_that_its_coordinator_has_learned_of_gets_no_marker(site, tab, topic, transactor):
    producer = transactor(topic)
    write(producer, topic, 0)
    tab.open("/transactions/hanging", filter=topic)
    producer.add(topic)
    tab.button("Abort…").click()
    tab.refused("Abort", "does not hang")
    producer.end(END_KEEPING, committed=True)
    assert site.read(topic, 1)[0][1] == topic.encode()


def test_an_id_that_the_user_cannot_see_does_not_count_as_hanging(site, new_tab, topic, transactor):
    def add_acl(kind, name, operation, permission=ALLOW, pattern=LITERAL):
        resource = {"resource_type": kind, "resource_name": name, "resource_pattern_type": pattern}
        acl = {"principal": "User:otto", "host": "*", "operation": operation, "permission_type": permission}
        with Session(site.broker.address) as session:
            assert session.call("CreateAcls", 3, creations=[resource | acl]).results[0].error == 0

    def is_refused():
        until_equal(lambda: "all transactional ids" in abort_as_hanging(otto, producer, topic).text(), True)
        otto.open("/transactions/hanging", filter=topic)
        otto.lists(f"{topic}-0", "not verified")
        expect(otto.button("Abort…")).to_have_count(0)
        assert "secret" not in otto.page.content() + otto.page.request.get("/transactions").text()

    producer = transactor("secret-payroll")
    assert producer.write(site.broker.address, PRODUCE_ADDING, topic) == {0}
    site.add_user("otto")
    otto = new_tab(site.url).log_in("otto")
    assert abort_as_hanging(otto, producer, topic).status == 403
    assert otto.page.request.get("/transaction?id=secret-payroll").status == 403
    assert topic not in otto.page.request.get("/transactions/hanging").text()
    add_acl(TOPIC, "*", READ)
    add_acl(CLUSTER, "kafka-cluster", ALTER)
    is_refused()
    add_acl(TRANSACTIONAL_ID, "secret-", DESCRIBE, DENY, PREFIXED)
    add_acl(TRANSACTIONAL_ID, "*", DESCRIBE)
    until_equal(lambda: otto.page.request.get("/transaction?id=nobody").status, 404)
    is_refused()

    # The right to describe an id is not enough to abort its transaction.
    other = transactor(topic)
    other.add(topic)
    otto.open("/transaction", id=topic)
    otto.button("Abort transaction").click()
    otto.refused("Abort", "not allowed")
    for each in (producer, other):
        each.end(END_RAISING, committed=True)
    assert site.read(topic, 1)[0][1] == b"secret-payroll"


def test_bad_input_is_named(tab, topic):
    for path, status, text in [
        ("/transactions?state=open", 400, "not one of Ongoing"),
        ("/transaction", 400, "Fill in"),
        ("/partitions?state=bad", 400, "not one of offline"),
        ("/broker?id=7", 404, "no broker 7"),
    ]:
        response = tab.page.request.get(path)
        assert (response.status, text in response.text()) == (status, True), path
    assert "no partition 9" in tab.post("/transactions/hanging", topic=topic, partition=9, producer=1, offset=0).text()
