"""Do the console and the registry reach every broker of a cluster, and go on when one is killed?"""

import pytest

from console.browser import Tab, chromium
from console.site import PASSWORD
from harness.web import Registry, avro, served


@pytest.mark.full_only
def test_the_console_and_the_registry_outlive_a_leader(cluster, topic):
    schemas = f"{topic}-schemas"
    cluster.create_topic(topic, [1, 2, 3], [2, 3, 1], [3, 1, 2])
    cluster.create_topic(schemas, [2, 3, 1], cleanup_policy="compact")
    options = ["-b", cluster.address, "--address", "127.0.0.1:0", "--registry-address", "127.0.0.1:0"]
    with (
        served("console", *options, "--registry-topic", schemas, env={"CORELANE_CONSOLE_PASSWORD": PASSWORD}) as web,
        chromium() as browser,
    ):
        registry, tab = Registry(web.urls["registry"]), Tab(browser, web.urls["console"]).log_in()

        def send(value, partition):
            tab.open("/produce", topic=topic)
            tab.submit("Send", value=value, partition=partition)

        tab.open("/")
        tab.sees("Brokers up3")
        for partition in range(3):
            send(f"v{partition}", partition)
        assert registry.register("before", avro("Before")) == 1

        cluster.kill(2)
        # This request arrives while the dead broker still leads.
        assert registry.register("after", avro("After")) == 2
        cluster.await_isr(topic, 1, 3, index=1)
        send("v3", 1)
        tab.open("/messages", topic=topic)
        assert tab.values() == ["v3", "v2", "v1", "v0"]
        tab.open("/topics", filter=topic)
        tab.lists(topic, "3 under-replicated", "3", "3", "4")
        tab.follow("Schemas")
        assert [row[0] for row in tab.table()] == ["after", "before"]
        assert tab.problems == []
