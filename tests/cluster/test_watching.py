"""Do the metrics of several brokers add up?"""

from confluent_kafka import Consumer, TopicPartition

from harness.drivers import Confluent
from harness.monitoring import ask, scraped
from harness.records import numbered
from harness.waiting import until

CLUSTERS = ["corelane"]
# Kafka has no admin port.
ASKS_KAFKA = False
TOPIC = "watched"
REPLICAS = "kafka_server_replicamanager_"


def told(cluster) -> dict[str, list[float]]:
    """What the running brokers say, by series."""
    series: dict[str, list[float]] = {}
    for broker in cluster.running():
        for name, value in scraped(broker.admin_port).items():
            series.setdefault(name, []).append(value)
    return series


def test_each_partition_and_group_is_told_by_one_broker(cluster):
    """Dashboards add up what the brokers say."""
    cluster.create_topic(TOPIC, [1, 2, 3], [2, 3, 1], [3, 1, 2])
    Confluent().produce(cluster.address, TOPIC, numbered(30, partitions=3))
    consumer = Consumer({"bootstrap.servers": cluster.address, "group.id": "watcher"})
    consumer.commit(offsets=[TopicPartition(TOPIC, partition, 4) for partition in range(3)], asynchronous=False)
    consumer.close()

    # One answer of a broker serves all who ask within half a second.
    sum_of_lags = f'kafka_consumergroup_lag_sum{{consumergroup="watcher",topic="{TOPIC}"}}'
    until("the lag of the group", lambda: told(cluster).get(sum_of_lags) == [18])
    series = told(cluster)
    for partition in range(3):
        labels = f'topic="{TOPIC}",partition="{partition}"'
        assert series[f"kafka_topic_partition_current_offset{{{labels}}}"] == [10]
        assert series[f'kafka_consumergroup_lag{{consumergroup="watcher",{labels}}}'] == [6]
    assert sum(series[f'kafka_server_brokertopicmetrics_messagesin_total{{topic="{TOPIC}"}}']) == 30, "not by followers"
    assert series[f'kafka_topic_partitions{{topic="{TOPIC}"}}'] == [3]
    assert series["kafka_brokers"] == [3]
    assert "kafka_controller_kafkacontroller_activecontrollercount" not in series, "the controller is Apache Kafka's"


def test_a_broker_that_is_gone_is_missed_by_the_others(cluster):
    def missing() -> float:
        return sum(told(cluster)[f"{REPLICAS}underreplicatedpartitions"])

    cluster.create_topic("missing-one", [1, 2, 3])
    until("all replicas are in sync", lambda: missing() == 0)
    cluster.kill(3)
    until("partitions lack a replica", lambda: missing() > 0)
    cluster.start_broker(3)
    until("all replicas are in sync again", lambda: missing() == 0)
    until("the broker is ready", lambda: ask(cluster.brokers[3].admin_port, "/readyz")[0] == 200)
