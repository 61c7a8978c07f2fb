"""The lag of groups: in records and in time, its history and its trend, and who may see it."""

import itertools
import re
import time

import pytest
from confluent_kafka import Producer, TopicPartition
from playwright.sync_api import expect

from console.lag import CLUSTER, DENY, GROUP, TOPIC, allow_describe, await_sample, chart, commit, produce, set_describe
from console.site import WAIT_SECONDS_MAX
from harness.broker import free_port
from harness.secure_cluster import PASSWORDS, SecureCluster
from harness.session import Session
from harness.share_group import ShareGroup
from harness.topics import create_topic
from harness.waiting import until, until_equal
from harness.web import CONSOLE_PASSWORD, served, web_broker

HOUR = 3600


def test_groups_are_sorted_over_all_pages_found_by_topic_and_refreshed(site, tab, topic):
    address = site.broker.address
    produce(address, topic, [3 * HOUR] * 10)
    produce(address, topic, [9 * HOUR], partition=1)
    names = [f"sorted-{number:02}" for number in range(55)]
    for number, name in enumerate(names):
        commit(address, name, topic, 60 - number, 8 if number == 51 else 10)
    tab.open("/groups", filter=topic.upper())
    tab.follow("Lag in time")
    assert tab.table()[0][::6] in (["sorted-51", "9.0 h"], ["sorted-51", "≈ 9.0 h"])
    tab.follow("Lag")
    assert tab.table()[0][::5] == ["sorted-54", "94"]
    commit(address, names[0], topic, 0)
    until_equal(lambda: tab.table()[0][::5], ["sorted-00", "100"])
    assert "name, lag, age" in tab.page.request.get("/groups?sort=size").text()
    with Session(address) as session:
        session.call("DeleteGroups", 2, groups=names)


def test_a_topic_lists_a_consumer_that_has_never_committed(site, tab, topic):
    with site.consumer("newcomer") as consumer:
        consumer.subscribe([topic])
        until_equal(lambda: (consumer.poll(0.05), len(consumer.assignment()))[1], 3)
        tab.open("/topic/groups", topic=topic)
        tab.lists("newcomer", "classic", "Stable", topic, "1", "\N{EN DASH}")


def test_partitions_without_an_offset_are_named_and_their_reset_fits_a_phone(site, new_tab, topic):
    for partition in (0, 1):
        produce(site.broker.address, topic, [HOUR], partition)
    commit(site.broker.address, topic, topic, 10)
    tab = new_tab(site.url).log_in()
    tab.open("/topic/groups", topic=topic)
    tab.lists(topic, "classic", "Empty", topic, "0", "≥ 0")
    tab.follow(topic)
    tab.sees("leaves out 1 partition in which the group has no offset")
    assert [row[2:4] for row in tab.table(".positions")] == [["10", "10"], ["\N{EN DASH}", "10"]]
    tab.page.set_viewport_size({"width": 360, "height": 900})
    tab.follow("Reset offsets")
    expect(tab.page.get_by_label("New offset of partition 1")).to_be_in_viewport(ratio=1)


def test_markers_and_offsets_outside_the_log_are_no_backlog(site, tab, topic):
    address = site.broker.address
    producer = Producer(site.config | {"transactional.id": topic})
    producer.init_transactions(WAIT_SECONDS_MAX)
    for end in (producer.commit_transaction, producer.abort_transaction):
        producer.begin_transaction()
        producer.produce(topic, b"old", partition=0, timestamp=int((time.time() - 9 * HOUR) * 1000))
        producer.flush(WAIT_SECONDS_MAX)
        end(WAIT_SECONDS_MAX)
    for partition in (1, 2):
        produce(address, topic, [9 * HOUR], partition)
    [deleted] = site.admin.delete_records([TopicPartition(topic, 1, 10)]).values()
    deleted.result(WAIT_SECONDS_MAX)
    commit(address, "edges", topic, 2, 3, 99)
    tab.open("/group", group="edges")
    rows = [["2", "4", "2", "0 s"], ["3 before the start", "10", "0", "0 s"], ["99 beyond the end", "10", "0", "0 s"]]
    until_equal(lambda: [row[2:] for row in tab.table(".positions")], rows)
    tab.sees("Keeping up", "#trend")
    commit(address, "edges", topic, 3)
    tab.page.reload()
    expect(tab.page.locator("#lag-age")).to_have_text(re.compile("^(≈ )?0 s$"))
    # One real record is a backlog.
    commit(address, "edges", topic, 4, 10, 9)
    tab.page.reload()
    tab.sees("9.0 h", "#lag-age")


def test_the_history_grows_unwatched_and_hides_what_the_viewer_may_not_describe(site, tab, new_tab, topic):
    address = site.broker.address
    tab.open("/topics")
    create_topic(site.broker, "salaries")
    produce(address, topic, [3 * HOUR])
    produce(address, "salaries", [9 * HOUR] * 3)
    for group, name in itertools.product(("mixed", "payroll"), ("salaries", topic)):
        commit(address, group, name, 0)
    queue = ShareGroup(address, "unwatched-queue")
    assert queue.reset("salaries", {0: 10}).error == 0
    site.add_user("watcher")
    allow_describe(address, "watcher", (GROUP, "mixed"), (TOPIC, topic), (CLUSTER, "kafka-cluster"))
    if site.broker.is_reference:
        tab.open("/groups")
        tab.open("/group", group="mixed")
        tab.sees("no login of its own")
    else:
        await_sample(tab, address, "witness", topic)
    commit(address, "mixed", topic, 4)
    assert queue.reset("salaries", {0: 20}).error == 0
    assert set(chart(tab, "mixed")) >= {40, 36}
    assert set(chart(tab, queue.name)) == {20, 10}

    watcher = new_tab(site.url).log_in("watcher")
    assert set(chart(watcher, "mixed")) == {10, 6}
    assert max(chart(watcher, "mixed", "age")) < 4 * HOUR
    assert watcher.page.request.get("/group/history?group=payroll").status == 403
    for path in ("/groups/rows", "/group/progress?group=mixed"):
        assert "salaries" in tab.page.request.get(path).text()
        assert not re.search("salaries|payroll", watcher.page.request.get(path).text())
    watcher.page.set_viewport_size({"width": 390, "height": 1600})
    for path in ("/groups", "/group?group=mixed"):
        watcher.open(path)
        for text in ("^6$", "3.0 h$"):
            expect(watcher.page.get_by_role("cell", name=re.compile(text))).to_be_in_viewport(ratio=0.99)
    expect(watcher.page.locator("canvas")).to_have_count(2)


def test_lag_in_time_agrees_with_the_metric_inside_and_outside_the_broker(brokers, new_tab):
    web = web_broker(brokers, **{"offsets.topic.num.partitions": 1})
    address = web.broker.address
    create_topic(web.broker, "events", 2)
    produce(address, "events", list(range(5 * HOUR, 0, -600)))
    produce(address, "events", [HOUR] * 40, partition=1)
    password = {"CORELANE_CONSOLE_PASSWORD": CONSOLE_PASSWORD}
    with served("console", "-b", address, "--address", "127.0.0.1:0", env=password) as command:
        tabs = [new_tab(url).log_in(password=CONSOLE_PASSWORD) for url in (web.console.url, command.urls["console"])]
        assert all("No groups" in tab.page.request.get("/groups").text() for tab in tabs)
        with Session(address) as session:
            assert [it.name for it in session.call("Metadata", 12, topics=None).topics] == ["events"]
        commit(address, "late", "events", 75, 0)
        metric = re.search(rb"consumergroup_lag_seconds\{.*\} (\S+)", web.admin.send("GET /metrics")[1])
        for tab in tabs:
            assert chart(tab, "late", "age")[-1] == pytest.approx(float(metric[1]), rel=0.02)
            tab.open("/group", group="late")
        assert [tab.page.inner_text("#lag-age") for tab in tabs] == ["3.8 h", "≈ 3.8 h"]


@pytest.mark.full_only
def test_a_cached_list_serves_only_its_user(site, tab, new_tab):
    address, names = site.broker.address, [f"cached-{number}" for number in range(300)]
    site.add_user("outsider")
    outsider = new_tab(site.url).log_in("outsider")
    # Only a costly list stays in the cache for seconds.
    create_topic(site.broker, "costly", 100)
    for name in names:
        commit(address, name, "costly", *[0] * 100)
    requests = [(tab, "/groups?filter=cached"), (outsider, "/groups/rows?filter=cached")]
    shown = ["cached-0" in viewer.page.request.get(path).text() for viewer, path in requests]
    create_topic(site.broker, "wide", 3000)
    commit(address, names[0], "wide", *[0] * 3000)
    requests = [(tab, names[0]), (outsider, names[0]), (tab, "absent")]
    statuses = [viewer.page.request.get(f"/group/history?group={name}").status for viewer, name in requests]
    with Session(address) as session:
        session.call("DeleteGroups", 2, groups=names)
    for deleted in site.admin.delete_topics(["costly", "wide"]).values():
        deleted.result(WAIT_SECONDS_MAX)
    assert (shown, statuses) == ([True, False], [200, 403, 404])


@pytest.mark.full_only
def test_the_trend_follows_a_group(site, tab, topic):
    address = site.broker.address
    produce(address, topic, [HOUR] * 500)
    commit(address, "trending", topic, 0)
    tab.open("/group", group="trending")
    tab.sees("Stalled", "#trend")
    produce(address, topic, [0])
    tab.sees("Falling behind", "#trend")
    offsets = itertools.count(1)

    def read_one():
        commit(address, "trending", topic, next(offsets))
        return "Catching up" in tab.page.inner_text("#trend")

    until("the group catches up", read_one)
    tab.sees("Done in about", "#trend")
    commit(address, "trending", topic, 5_010)
    tab.sees("Keeping up", "#trend")


@pytest.mark.full_only
def test_a_secure_cluster_records_the_groups_of_other_brokers(tmp_path, toolbox, new_tab):
    cluster = SecureCluster(tmp_path, ["corelane"] * 2, toolbox, controller="corelane")
    console = f"127.0.0.1:{free_port()}"
    cluster.brokers[1].settings |= {"corelane.console.address": console, "corelane.web.listener.name": "CLIENTS"}
    with cluster:
        cluster.start().create_topic("remote", [2])
        address = cluster.await_leader("remote", 2).address
        produce(address, "remote", [9 * HOUR, 3 * HOUR])
        groups = {commit(address, name, "remote", 15): name for name in "abcdefgh"}
        tab = new_tab(f"http://{console}").log_in(password=PASSWORDS["admin"])
        allow_describe(address, "nodes", (GROUP, groups[2]), (GROUP, "witness"), (CLUSTER, "kafka-cluster"))
        await_sample(tab, address, "witness", "remote")
        commit(address, groups[2], "remote", 20)
        assert set(chart(tab, groups[2])) == {5, 0}
        assert max(chart(tab, groups[2], "age")) == pytest.approx(3 * HOUR, rel=0.02)
        tab.open("/group", group=groups[1])
        tab.sees("only while a page shows it")
        log, denial = (cluster.brokers[1].log_path, rf"Denied.*Group:LITERAL:{groups[1]}\b")
        until("the denial is logged", lambda: re.search(denial, log.read_text()))

        # A sample that lacks one of a group's topics is not its lag.
        set_describe(address, "nodes", DENY, (TOPIC, "private"))
        allow_describe(address, "nodes", (GROUP, "partly"), (GROUP, "second"), (GROUP, "third"))
        cluster.create_topic("private", [2])
        produce(cluster.await_leader("private", 2).address, "private", [HOUR])
        for name in ("private", "remote"):
            commit(address, "partly", name, 0)
        # Looking completes the newest sample, so the test needs two.
        for witness in ("second", "third"):
            await_sample(tab, address, witness, "remote")
        assert set(chart(tab, "partly")) == {30}
        assert len(re.findall(denial, log.read_text())) == 1

        cluster.pause(2)
        tab.open("/groups")
        tab.lists(groups[1], "classic", "Empty", "remote", "0", *"\N{EN DASH}" * 3)
        tab.follow(groups[1])
        tab.sees("not known in 1 partition, because no leader answers")
