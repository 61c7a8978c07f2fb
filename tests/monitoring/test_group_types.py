"""Many groups of each type have their state, members and lag in /metrics."""

import pytest

from clients.test_command_line import Ours
from harness.batch import small
from harness.monitoring import scraped
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session
from harness.share_group import ShareGroup
from harness.streams_group import StreamsGroup, subtopology
from harness.topics import create_topic
from harness.waiting import until_equal
from harness.web import web_broker

PARTITIONS = 4
# The members send no heartbeats while the other groups are made.
LONG_SESSIONS = {
    f"group.{kind}.{bound}session.timeout.ms": 900_000 for kind in ("share", "streams") for bound in ("", "max.")
}


def series(group, kind, state, members, lag):
    label = f'consumergroup="{group}"'
    return {
        f'corelane_consumergroup_state{{{label},type="{kind}",state="{state}"}}': 1,
        f"kafka_consumergroup_members{{{label}}}": members,
        f'kafka_consumergroup_lag_sum{{{label},topic="jobs"}}': lag,
    }


def add_groups(session, address, number):
    """Makes a group of three types, and returns their series."""
    offset, members = number % 4, number % 3
    share = ShareGroup(address, f"share-{number}")
    assert share.reset("jobs", dict.fromkeys(range(PARTITIONS), offset)).error == 0
    for member in range(members):
        assert share.beat(f"member-{member}", "jobs").error == 0
    streams = StreamsGroup(session, f"streams-{number}", subtopology("jobs"))
    member = streams.join("only")
    streams.settle(member)
    assert member.commit("jobs", offset=offset) == 0
    # A commit without a member makes a classic group.
    assert StreamsGroup(session, f"classic-{number}").commit("jobs", offset=offset) == 0
    return (
        series(share.name, "share", "Stable" if members else "Empty", members, PARTITIONS * (3 - offset))
        | series(streams.name, "streams", "Stable", 1, 3 - offset)
        | series(f"classic-{number}", "classic", "Empty", 0, 3 - offset)
    )


@pytest.mark.parametrize("count", [30, 390])
@pytest.mark.default_cases(count=[30])
def test_each_group_has_its_type_state_members_and_lag(brokers, tmp_path, count):
    web = web_broker(brokers, **QUICK_GROUPS | LONG_SESSIONS)
    address, port = web.broker.address, int(web.admin.url.rpartition(":")[2])
    create_topic(web.broker, "jobs", PARTITIONS)
    expected = {
        'corelane_groups{type="share",state="Empty"}': count // 3,
        'corelane_groups{type="share",state="Stable"}': 2 * count // 3,
        'corelane_groups{type="streams",state="Stable"}': count,
        'corelane_groups{type="classic",state="Empty"}': count,
        'corelane_metrics_left_out{what="groups"}': 0,
    }
    with Session(address) as session:
        for index in range(PARTITIONS):
            assert session.produce("jobs", small(b"a", b"b", b"c"), partition=index).error == 0
        for number in range(count):
            expected |= add_groups(session, address, number)
    until_equal(lambda: expected.items() - scraped(port).items(), set())

    line = f"--bootstrap-server {address} --topic jobs --group share-0 --max-messages 5"
    assert Ours(tmp_path).run("kafka-console-share-consumer", *line.split())[0] == 0
    expected |= series("share-0", "share", "Empty", 0, 3 * PARTITIONS - 5)
    expected['kafka_server_sharegroupmetrics_recordacknowledgements_total{ackType="Accept"}'] = 5
    until_equal(lambda: expected.items() - scraped(port).items(), set())
    assert ShareGroup(address, "share-0").delete() == 0
    until_equal(lambda: [name for name in scraped(port) if '"share-0"' in name], [])
