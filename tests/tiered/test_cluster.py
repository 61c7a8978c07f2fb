"""Do new and emptied replicas copy only the local tail, and do elections keep the remote history?"""

import shutil
from contextlib import contextmanager

import pytest

from cluster.test_forming import corelane
from crash.check import assert_copied_once, assert_nothing_lost, consume_all, read_acknowledged
from crash.work import Work
from harness.batch import TRANSACTIONAL, small
from harness.cluster import Cluster, batches
from harness.connection import Connection
from harness.disk_moves import ask_for, folders
from harness.drivers import Confluent
from harness.links import NoLinks
from harness.monitoring import scraped
from harness.session import Session, until_ready
from harness.transactor import END_KEEPING, Transactor
from harness.waiting import CHANGE_SECONDS_MAX, NotYet, until, until_equal
from tiered.logs import (
    LAST_COPIED,
    LOCAL_START,
    LOG_END,
    LOG_START,
    SEGMENT_BYTES,
    TIERED_TOPIC,
    TOPIC_RESOURCE,
    Log,
    alter,
    checked,
    tiered_settings,
)

pytestmark = pytest.mark.cluster

NOT_LEADER_OR_FOLLOWER = 6
INSTALLED = "log goes on behind its remote records"
SETTINGS = {
    "rlmm.config.remote.log.metadata.topic.min.isr": 1,
    # Only the tests take replicas out of the ISR.
    "replica.lag.time.max.ms": 30_000,
}


@pytest.fixture
def cluster(tmp_path, store, monkeypatch):
    """Three brokers and a controller, which have not started yet."""
    monkeypatch.setenv("RUST_LOG", "warn,corelane_server::storage=info")
    settings = tiered_settings(store) | SETTINGS
    with Cluster(tmp_path, ["corelane"] * 3, None, links=NoLinks, controller="corelane", settings=settings) as cluster:
        cluster.controller.settings |= {
            "remote.log.storage.system.enable": "true",
            "broker.session.timeout.ms": 9_000,
            "corelane.fast.failover.enable": "false",
        }
        yield cluster


class Writer:
    """An idempotent producer by hand, or a transactional one."""

    def __init__(self, history, producer_id, epoch, attributes=0):
        self.history = history
        self.fields = {"producer_id": producer_id, "producer_epoch": epoch, "attributes": attributes}
        self.sequence = 0
        self.last = None

    def write(self, records=3):
        """Returns the values, each of 1000 bytes."""
        names = (f"{self.fields['producer_id']}:{self.sequence + number}" for number in range(records))
        values = [name.encode().ljust(1000, b".") for name in names]
        batch = small(*values, base_sequence=self.sequence, **self.fields)
        self.last = batch, self.send(batch)
        self.sequence += records
        return values

    def send(self, batch):
        topics = [{"name": "t", "partitions": [{"index": 0, "records": batch.encode()}]}]
        transactional_id = "t" if batch.attributes else None

        def ask():
            with Connection(self.history.log.broker.address) as connection:
                answer = connection.call("Produce", 9, transactional_id=transactional_id, acks=-1, topics=topics)
            return checked(answer.topics[0].partitions[0])

        return until("a batch is stored", ask).base_offset

    def assert_is_known(self):
        batch, offset = self.last
        assert self.send(batch) == offset, "a repeated batch is stored twice"


class History:
    """The tiered topic t, and the values that a `read_committed` consumer must get."""

    def __init__(self, cluster, replicas, tail_bytes=3 * SEGMENT_BYTES):
        self.cluster = cluster
        self.tail_bytes = tail_bytes
        self.committed = []
        cluster.create_topic("t", replicas, **TIERED_TOPIC | {"local.retention.bytes": tail_bytes})
        with Session(self.log.broker.address) as session:
            self.plain = Writer(self, *session.producer_id())
            # Only remote segments will know this one.
            self.dormant = Writer(self, *session.producer_id())
        self.transactor = Transactor(self.coordinator(), "t")
        self.transactional = Writer(self, self.transactor.producer_id, self.transactor.epoch, TRANSACTIONAL)
        self.committed += self.dormant.write()

    @property
    def log(self):
        return Log(until("t has a leader", lambda: self.cluster.leader("t")), "t")

    def coordinator(self):
        with Session(self.log.broker.address) as session:
            found = until_ready(lambda: session.call("FindCoordinator", 4, key_type=1, keys=["t"]).coordinators[0])
        return f"{found.host}:{found.port}"

    def fill(self, rounds):
        """A round is a little smaller than a segment, so its transaction often spans two. Every third is aborted."""
        for number in range(rounds):
            is_committed = number % 3 != 1
            self.transactor.coordinator = self.coordinator()
            self.transactor.add("t")
            for writer in (self.transactional, self.plain, self.transactional, self.plain):
                values = writer.write()
                self.committed += values if is_committed or writer is self.plain else []
            self.transactor.end(END_KEEPING, is_committed)
        self.await_stable()

    def await_stable(self):
        with Session(self.log.broker.address) as session:

            def is_stable():
                stable = session.list_offset("t", LOG_END, isolation_level=1)
                return stable.offset == self.log.offset(LOG_END)

            until("no transaction is open", is_stable)

    def await_tail(self, *numbers):
        """Waits until local retention has done its work on these brokers. Returns the bytes of the first."""
        for number in numbers:
            until(
                f"broker {number} has only the tail",
                lambda number=number: len(self.cluster.log(number, "t")) <= self.tail_bytes + SEGMENT_BYTES,
            )
        return len(self.cluster.log(numbers[0], "t"))

    def assign(self, *replicas):
        topics = [{"name": "t", "partitions": [{"index": 0, "replicas": list(replicas)}]}]
        assert self.cluster.change("AlterPartitionReassignments", 0, topics=topics).topics[0].partitions[0].error == 0

    def elect(self, *replicas):
        self.cluster.await_isr("t", *replicas)
        self.cluster.elect("t", *replicas)
        self.cluster.await_leader("t", replicas[0])

    def check(self):
        """The leader serves everything, and knows the producers."""
        assert self.log.offset(LOG_START) == 0 < self.log.offset(LOCAL_START)
        read = Confluent().consume(self.log.broker.address, "t", 0, read_committed=True)
        assert [record.value[:12] for record in read] == [value[:12] for value in self.committed]
        self.dormant.assert_is_known()


def await_received(broker, bytes_max):
    """Since its start on an empty disk, the broker has fetched at most so many bytes of t."""

    def is_within():
        internal = [file for file in broker.directory.glob("__*/*.log") if "__cluster_metadata" not in str(file)]
        others = sum(len(batches(file.read_bytes())) for file in internal)
        samples = scraped(broker.admin_port).items()
        received = sum(value for name, value in samples if "replicationbytesin_total" in name and "{" not in name)
        if not 0 < received - others <= bytes_max:
            raise NotYet(f"{received} bytes, of which {others} are of internal topics")
        return True

    until(f"broker {broker.node_id} has received at most {bytes_max} bytes", is_within)


def objects(store):
    return set(store.glob("t-*/0/*.rsm-manifest"))


def installs(broker):
    return broker.log_path.read_text().count(INSTALLED)


@contextmanager
def unmounted(store):
    aside = store.rename(store.with_name("aside"))
    try:
        yield
    finally:
        aside.rename(store)


def replace_disk(cluster, number):
    cluster.brokers[number].stop()
    cluster.replace_disk(number)
    cluster.start_broker(number)


@pytest.mark.parametrize("skips_copied", [False, pytest.param(True, marks=pytest.mark.full_only)])
def test_an_emptied_and_a_new_replica_copy_only_the_tail_and_then_serve_everything(cluster, store, skips_copied):
    for broker in cluster.brokers.values():
        broker.settings["follower.fetch.last.tiered.offset.enable"] = str(skips_copied).lower()
    history = History(cluster.start(), [1, 2])
    history.fill(16)
    tail = history.await_tail(1)
    uploaded = objects(store)

    replace_disk(cluster, 2)
    cluster.await_isr("t", 1, 2)
    await_received(cluster.brokers[2], SEGMENT_BYTES if skips_copied else 1.1 * tail)
    history.elect(2, 1)
    history.check()

    # The leader of this replica has never had the remote records either.
    history.assign(2, 3)
    cluster.await_isr("t", 2, 3)
    assert installs(cluster.brokers[3]) == 1 and len(cluster.log(3, "t")) <= 1.1 * tail
    history.elect(3, 2)
    history.fill(3)
    history.check()
    until("the first replica is gone", lambda: not folders([cluster.brokers[1].directory], "t"))
    assert uploaded <= objects(store)


@pytest.mark.full_only
def test_a_throttled_removal_holds_local_retention(cluster, store):
    history = History(cluster.start(), [2, 3, 1], tail_bytes=12 * SEGMENT_BYTES)
    history.fill(30)
    history.await_tail(2)
    cluster.add_broker(4, "corelane")
    cluster.corelane("remove", "1", "--throttle", "2KiB", "--no-wait")
    until("the copy has begun", lambda: cluster.log(4, "t"))
    held = history.log.offset(LOG_END)
    # The removal moves the transaction coordinator meanwhile.
    for _ in range(30):
        history.committed += history.plain.write(15)
    witness = Log(cluster.brokers[3], "t")
    until("a follower has removed what the copy needs", lambda: witness.local_bases()[0] > held)
    assert 4 not in cluster.partition("t").isr and history.log.offset(LOCAL_START) < held
    uploaded = objects(store)
    assert corelane("cluster", "remove", 1, "--throttle", "1GiB", "-b", cluster.brokers[2].address).returncode == 0
    assert cluster.brokers[1].process.wait(CHANGE_SECONDS_MAX) == 0
    del cluster.brokers[1]
    assert installs(cluster.brokers[4]) == 1
    history.elect(4, 2, 3)
    history.await_tail(2, 3, 4)
    history.check()
    assert uploaded <= objects(store)


@pytest.mark.full_only
def test_a_balance_moves_tiered_partitions(cluster):
    cluster.start().create_topic("t", *[[2]] * 6, **TIERED_TOPIC)
    logs = [Log(cluster.brokers[2], "t", index) for index in range(6)]
    ends = [log.fill(3) for log in logs]
    for log in logs:
        log.await_tiered()
    printed = cluster.corelane("balance", "--throttle", "1MiB")
    leaders = [cluster.await_leader("t", 1, 2, 3, index=index) for index in range(6)]
    assert installs(cluster.brokers[1]) and installs(cluster.brokers[3]), printed
    for index, leader in enumerate(leaders):
        Log(leader, "t", index).check(0, ends[index])


@pytest.mark.full_only
def test_a_move_waits_for_the_store_and_other_partitions_do_not(cluster, store):
    history = History(cluster.start(), [1])
    cluster.create_topic("plain", [1])
    history.fill(12)
    history.await_tail(1)
    new = cluster.brokers[2]
    with unmounted(store):
        history.assign(2)
        until("the cause is logged", lambda: "cannot begin behind its remote records" in new.log_path.read_text())
        topics = [{"name": "plain", "partitions": [{"index": 0, "replicas": [1, 2]}]}]
        cluster.change("AlterPartitionReassignments", 0, topics=topics)
        cluster.await_isr("plain", 1, 2)
        with Session(cluster.brokers[1].address) as session:
            assert session.produce("plain", small(b"goes on")).error == 0
        history.fill(3)
        assert cluster.partition("t").isr == [1] and not cluster.log(2, "t")
    cluster.await_leader("t", 2)
    history.check()


@pytest.mark.full_only
def test_replicas_follow_an_unclean_winner_that_ends_inside_a_remote_segment(cluster, store):
    history = History(cluster.start(), [1, 2], tail_bytes=1)
    history.fill(5)
    # A new segment begins, and the dormant producer's last batch is in the part that all replicas share.
    history.committed += history.plain.write(15)
    history.committed += history.dormant.write()
    shared = history.log.offset(LOG_END)
    sequence = history.plain.sequence
    cluster.brokers[2].stop()
    for _ in range(15):
        history.plain.write()
    history.log.await_offset(LOCAL_START, shared + 1)
    uploaded = objects(store)
    cluster.brokers[1].stop()
    cluster.start_broker(2)
    cluster.corelane("elect", "--unclean", "--topic", "t")
    cluster.await_leader("t", 2)
    assert history.log.offset(LOG_END) == shared
    history.plain.sequence = sequence
    history.committed += history.plain.write(14)
    assert history.log.await_offset(LOCAL_START, shared) == shared

    # Broker 1 must truncate between its two starts, and broker 3 is new.
    cluster.start_broker(1)
    history.assign(2, 1, 3)
    for replicas in [(1, 2, 3), (3, 1, 2)]:
        history.elect(*replicas)
        assert installs(cluster.brokers[replicas[0]]) == 1
        history.check()
        history.plain.assert_is_known()
    assert uploaded <= objects(store), "the outdated segments may be the last copy"


@pytest.mark.parametrize("is_committed", [False, pytest.param(True, marks=pytest.mark.full_only)])
def test_an_unclean_winner_does_not_give_a_transaction_the_outcome_of_the_next(cluster, store, is_committed):
    history = History(cluster.start(), [1, 2], tail_bytes=1)
    transactor, writer = history.transactor, history.transactional
    transactor.add("t")
    first = writer.write()
    cluster.brokers[2].stop()
    transactor.coordinator = history.coordinator()
    transactor.end(END_KEEPING, is_committed)
    history.await_stable()
    for _ in range(2):
        history.plain.write(15)
    history.log.await_offset(LAST_COPIED, 0)
    cluster.brokers[1].stop()
    cluster.start_broker(2)

    with unmounted(store):
        cluster.corelane("elect", "--unclean", "--topic", "t")
        winner = cluster.await_leader("t", 2)
        transactor.coordinator = history.coordinator()
        transactor.add("t")
        with Connection(winner.address) as connection:
            early = connection.call("Produce", 9, **transactor.produce_request("t", writer.sequence))
        writer.sequence += int(early.topics[0].partitions[0].error == 0)
        history.committed += first if is_committed else []
        history.committed += history.dormant.write()
    second = writer.write()
    history.committed += [] if is_committed else second
    transactor.end(END_KEEPING, not is_committed)
    history.await_stable()
    read = Confluent().consume(winner.address, "t", 0, read_committed=True)
    assert [record.value[:12] for record in read] == [value[:12] for value in history.committed]
    assert early.topics[0].partitions[0].error == NOT_LEADER_OR_FOLLOWER


@pytest.mark.full_only
def test_a_clean_election_of_an_empty_log_revives_nothing_that_was_left_aside(cluster):
    cluster.start().create_topic("t", [1, 2], **TIERED_TOPIC)
    first = Log(cluster.brokers[1], "t")
    first.fill(1)
    cluster.brokers[2].stop()
    first.fill(5)
    first.await_tiered()
    cluster.brokers[1].stop()
    cluster.start_broker(2)
    cluster.corelane("elect", "--unclean", "--topic", "t")
    cluster.await_leader("t", 2)
    end = Log(cluster.brokers[2], "t").offset(LOG_END)
    cluster.start_broker(1)
    cluster.await_isr("t", 1, 2)
    with Session(cluster.brokers[2].address) as session:
        topics = [{"name": "t", "partitions": [{"index": 0, "offset": end}]}]
        assert session.call("DeleteRecords", 2, topics=topics, timeout_ms=15_000).topics[0].partitions[0].error == 0
    cluster.elect("t", 1, 2)
    cluster.await_leader("t", 1)
    first.check(end, end)


@pytest.mark.full_only
def test_a_sole_replica_on_a_new_disk_goes_on_behind_its_remote_records(cluster, store):
    history = History(cluster.start(), [2], tail_bytes=1)
    history.fill(6)
    # The records of this transaction will be remote, and its marker only local.
    history.transactor.add("t")
    history.committed += history.transactional.write()
    history.committed += history.plain.write(15)
    copied = history.log.offset(LOG_END)
    history.plain.write()
    history.transactor.end(END_KEEPING, committed=True)
    history.log.await_offset(LAST_COPIED, copied - 1)
    uploaded = objects(store)

    sole = cluster.brokers[2]
    sole.stop()
    cluster.replace_disk(2)
    with unmounted(store):
        cluster.start_broker(2)
        if cluster.partition("t").leader_id != 2:
            cluster.corelane("elect", "--unclean", "--topic", "t")
        until("the cause is logged", lambda: "serves nobody until" in sole.log_path.read_text())
        with Session(sole.address) as session:
            answers = [session.produce("t", small(b"early")), session.fetch("t", 5), session.list_offset("t", LOG_END)]
        assert [answer.error for answer in answers] == [NOT_LEADER_OR_FOLLOWER] * 3
    until_equal(lambda: history.log.offset(LOG_END), copied + 1)
    history.check()

    history.plain.sequence -= 3
    for _ in range(10):
        history.committed += history.plain.write()
    history.log.await_offset(LOCAL_START, copied + 1)
    sole.kill()
    cluster.start_broker(2)
    history.check()
    assert uploaded <= objects(store)


@pytest.mark.full_only
def test_an_empty_winner_takes_over_the_remote_records_and_the_last_leader_follows_it(cluster):
    history = History(cluster.start(), [1, 2], tail_bytes=1)
    cluster.brokers[2].stop()
    for _ in range(5):
        history.committed += history.plain.write(15)
    copied = history.log.offset(LOG_END)
    history.plain.write()
    history.log.await_offset(LOCAL_START, copied)
    cluster.brokers[1].stop()
    shutil.rmtree(cluster.brokers[2].directory / "t-0")
    cluster.start_broker(2)
    until("the replica is online", lambda: 2 not in cluster.partition("t").offline_replicas)
    cluster.corelane("elect", "--unclean", "--topic", "t")
    cluster.await_leader("t", 2)
    assert history.log.offset(LOG_END) == copied
    history.plain.sequence -= 3
    history.committed += history.plain.write(2)
    history.check()
    cluster.start_broker(1)
    history.elect(1, 2)
    history.check()


@pytest.mark.full_only
def test_a_move_between_disks_keeps_both_starts(cluster, tmp_path):
    broker = cluster.brokers[2]
    broker.data_directories.append(tmp_path / "second")
    broker.settings["log.dirs"] = ",".join(map(str, broker.data_directories))
    history = History(cluster.start(), [2])
    history.fill(12)
    history.await_tail(2)
    local_start = history.log.offset(LOCAL_START)
    (source,) = folders(broker.data_directories, "t")
    (target,) = set(broker.data_directories) - {source.parent}
    assert ask_for(broker.address, target, "t") == {0}
    until_equal(lambda: folders(broker.data_directories, "t"), [target / "t-0"])
    broker.kill()
    cluster.start_broker(2)
    assert history.log.offset(LOCAL_START) >= local_start and not installs(broker)
    history.check()


@pytest.mark.full_only
def test_clients_lose_nothing_when_a_disk_is_replaced_and_all_nodes_are_killed(cluster, tmp_path):
    work = Work(cluster.start(), tmp_path, records_per_second=100)
    try:
        for topic in work.topics:
            tiering = TIERED_TOPIC | {"internal.segment.bytes": 4 * SEGMENT_BYTES}
            assert alter(cluster.brokers[1], TOPIC_RESOURCE, topic, tiering).error == 0
        for topic in work.topics:
            logs = [Log(broker, topic) for broker in cluster.brokers.values()]
            until(f"{topic} has remote records", lambda logs=logs: all(log.local_bases()[0] for log in logs))
        replace_disk(cluster, 2)
        until("a state is installed", lambda: installs(cluster.brokers[2]))
        for node in cluster.nodes:
            cluster.kill(node)
        cluster.restart_controller()
        cluster.repair()
        for topic in work.topics:
            for index in range(3):
                cluster.await_isr(topic, 1, 2, 3, index=index)
        cluster.elect_preferred_leaders()
        work.await_progress()
        work.load.stop()
        orders = consume_all(cluster.address, {"orders": 3})
        assert_nothing_lost(read_acknowledged(work.load.path), orders)
        work.copier.finish(sum(map(len, orders.values())))
        assert_copied_once(cluster, "orders", "copies")
    finally:
        work.end()
