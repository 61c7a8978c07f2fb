"""Topics and clients are ranked for the whole cluster, whichever broker serves the console."""

from contextlib import ExitStack

from console.site import PASSWORD
from harness.batch import Batch
from harness.broker import free_port
from harness.cluster import Cluster
from harness.session import Session
from harness.waiting import until_equal

# The records of a round, and the replicas. The console runs in broker 1.
TOPICS = {"slow": (20, [1, 2]), "fast": (400, [2]), "medium": (120, [2, 1])}


def test_topics_and_clients_of_all_brokers_are_ranked(toolbox, new_tab, tmp_path):
    address = f"127.0.0.1:{free_port()}"
    with Cluster(tmp_path, ["corelane"] * 2, toolbox, controller="corelane") as cluster, ExitStack() as stack:
        cluster.brokers[1].settings |= {"corelane.console.address": address, "corelane.console.password": PASSWORD}
        cluster.start()
        writes = []
        for topic, (count, replicas) in TOPICS.items():
            cluster.create_topic(topic, replicas)
            session = Session(cluster.await_leader(topic, replicas[0]).address, client_id="loader")
            writes.append((stack.enter_context(session), topic, Batch([(None, b"value")] * count).encode()))
        tab = new_tab(f"http://{address}").log_in()

        def under_load(selector, *columns):
            for session, topic, batch in writes * 20:
                assert session.produce(topic, batch).error == 0
            return [[row[column] for column in columns] for row in tab.table(selector) if len(row) > 1]

        tab.open("/")
        ranked = [["fast"], ["medium"], ["slow"]]
        until_equal(lambda: under_load("#busiest-topics", 0), ranked)
        until_equal(lambda: [it for it in under_load("#heaviest", 1, 3) if it[0] == "loader"], [["loader", "1, 2"]])
        until_equal(lambda: "-fetcher-" in str(under_load("#heaviest", 1)), True)
        are_brokers = [row[1].endswith(" broker") for row in tab.table("#heaviest")]
        assert are_brokers == sorted(are_brokers) and are_brokers[-1]

        tab.follow("All topics by traffic")
        until_equal(lambda: (tab.page.reload(), under_load("table", 0))[1], ranked)
