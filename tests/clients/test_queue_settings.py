"""Can tools set and read the group settings for order by key, back-off and delay?"""

import subprocess

import pytest

from harness.session import Session
from harness.share_session import GROUP_RESOURCE
from harness.waiting import until_equal

PREFIX = "corelane.share."


@pytest.fixture(scope="module")
def broker(module_brokers):
    return module_brokers.create("corelane-2").start()


def alter(broker, group, *arguments):
    line = [broker.binary, "configs", "alter", "-b", broker.address, "--group", group, *arguments]
    return subprocess.run(line, check=False, capture_output=True, text=True, timeout=60)


def described(broker, group, keys=None):
    resource = {"resource_type": GROUP_RESOURCE, "resource_name": group, "configuration_keys": keys}
    with Session(broker.address) as session:
        [result] = session.call("DescribeConfigs", 4, resources=[resource]).results
    return {row.name.removeprefix(PREFIX): row.value for row in result.configs if row.name.startswith(PREFIX)}


def test_they_are_listed_only_for_a_group_that_has_one(broker):
    assert described(broker, "g") == {}
    assert described(broker, "g", [f"{PREFIX}order.takeover.ms"]) == {"order.takeover.ms": "30000"}
    settings = f"{PREFIX}delivery.delay.ms=10m,share.record.lock.duration.ms=20s"
    assert alter(broker, "g", "--add-config", settings).returncode == 0
    defaults = {"order": "none", "retry.backoff.ms": "0", "retry.backoff.max.ms": "60000"}
    expected = defaults | {"delivery.delay.ms": "600000", "order.takeover.ms": "20000"}
    until_equal(lambda: described(broker, "g"), expected)
    assert alter(broker, "g", "--delete-config", f"{PREFIX}delivery.delay.ms").returncode == 0
    until_equal(lambda: described(broker, "g"), {})


@pytest.mark.parametrize(("setting", "words"), [
    ("order=true", "one of: none, key"),
    ("oder=key", "Did you mean corelane.share.order?"),
    ("delivery.delay.ms=366d", "no more than 31536000000"),
    ("retry.backoff.max.ms=2h", "no more than 3600000"),
    ("retry.backoff.ms=2m", "is 120000, which is more than the 60000 of"),
])
def test_a_wrong_value_is_explained(broker, setting, words):
    assert words in alter(broker, "wrong", "--add-config", PREFIX + setting).stderr
    assert described(broker, "wrong") == {}


def test_the_longest_pause_cannot_fall_below_the_first(broker):
    longest = f"{PREFIX}retry.backoff.max.ms"
    assert alter(broker, "slow", "--add-config", f"{PREFIX}retry.backoff.ms=2m,{longest}=1h").returncode == 0
    until_equal(lambda: len(described(broker, "slow")), 5)
    assert "more than the 1000 of" in alter(broker, "slow", "--add-config", f"{longest}=1s").stderr
    assert "more than the 60000 of" in alter(broker, "slow", "--delete-config", longest).stderr
