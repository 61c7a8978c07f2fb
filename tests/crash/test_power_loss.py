"""Real nodes lose their unsynced data, and keep all that they have acknowledged for strict topics."""

import random
from collections import Counter
from functools import partial

import pytest

from crash.journal_files import has_wrapped, journals, segments
from crash.power import Rack
from crash.power_load import PowerLoad
from crash.write_behind import FORCED, tail_journals
from harness.batch import CONTROL, decode_all, small
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session, until_ready
from harness.share_session import ACCEPT, ShareSession
from harness.share_state import STATE_TOPIC, ShareState
from harness.topics import by_leader
from harness.transactor import END_RAISING, PRODUCE_ADDING, Transactor
from harness.waiting import until, until_equal

LOSSES_DEFAULT, LOSSES_FULL = 2, 50
# A loss may come right after a checkpoint, and prove nothing. A test goes on until it has seen what it is about.
MORE_LOSSES_MAX = 30
GROUP_KEY, TRANSACTION_KEY = 0, 1
READ_COMMITTED = 1

pytestmark = [
    pytest.mark.parametrize("file_system", ["ext4", "xfs"]),
    pytest.mark.parametrize("nodes", [1, pytest.param(3, marks=pytest.mark.cluster)]),
]


@pytest.fixture
def start_rack(tmp_path, file_system, nodes, request):
    def start(settings):
        if nodes == 1:
            rack.start_single(settings)
        else:
            rack.start_cluster(settings, request.getfixturevalue("toolbox"))
        return rack

    with Rack(tmp_path, file_system) as rack:
        yield start


@pytest.mark.parametrize("engine", ["default", "behind"])
@pytest.mark.default_cases(nodes=[1], engine=["default"])
@pytest.mark.default_cases(file_system=["ext4"], engine=["default"])
@pytest.mark.default_cases(nodes=[1], file_system=["xfs"], engine=["behind"])
def test_losses_under_load(start_rack, file_system, nodes, engine, full, record_property):
    seed = random.randrange(1 << 32)
    print(f"seed {seed}")
    rack = start_rack({"corelane.journal.bytes": 256 << 10} | (FORCED if engine == "behind" else {}))
    load, seen = PowerLoad(rack, random.Random(seed)), Counter()
    losses = LOSSES_FULL if full else LOSSES_DEFAULT
    while seen["losses"] < losses or not all(seen.values()):
        assert seen["losses"] < losses + MORE_LOSSES_MAX, seen
        if seen["losses"] % 10 == 5:
            # No run lasts until the timer stores the recovery points. Without them, each start checks all segments.
            rack.stop()
            rack.start()
        load.run_into_loss()
        seen["losses"] += 1
        seen["records only in journals"] += load.count_only_in_journals()
        seen["wrapped journals"] += sum(has_wrapped(it) for machine in rack.machines for it in journals(machine.data))
        if engine == "behind":
            seen["tail journals"] += sum(len(tail_journals(machine.data)) for machine in rack.machines)
        seen["rolls of one log"] = len(segments(rack.machines[0].data, "rolling", 0)) - 1
        rack.start()
        lost = load.lost()
        assert {partition: offsets for partition, offsets in lost.items() if partition[0] != "plain"} == {}, seen
        seen["lost plain records"] += sum(map(len, lost.values()))
    rack.stop()
    load.assert_complete_segments()
    seen["kept strict records"] = sum(map(len, load.promised.values()))
    for name, count in seen.items():
        record_property("table", ("losses of power", name, f"{nodes} on {file_system}", count))


class Coordinated:
    """Each step commits an offset, accepts a record of a queue, and ends a transaction. Every second one aborts."""

    def __init__(self, rack):
        self.rack, self.steps = rack, 0
        self.committed = []
        rack.create_topic("ledger", 1)
        self.queue = ShareState(rack.address, "workers", rack.create_topic("jobs", 1))
        assert self.queue.initialize(0) == 0

    def leader(self, topic):
        [address] = by_leader(self.rack.address, topic)
        return address

    def coordinator(self, key_type, key):
        with Session(self.rack.address) as session:
            found = until_ready(lambda: session.call("FindCoordinator", 3, key_type=key_type, key=key))
        return f"{found.host}:{found.port}"

    def commit_offset(self, api, version, group, **fields):
        topics = [{"name": "jobs", "partitions": [{"index": 0, "offset": self.steps}]}]
        with Session(self.coordinator(GROUP_KEY, group)) as session:
            call = partial(session.call, api, version, group_id=group, topics=topics, **fields)
            assert until_ready(lambda: call().topics[0].partitions[0]).error == 0

    def offset(self, group):
        with Session(self.coordinator(GROUP_KEY, group)) as session:
            answer = until_ready(lambda: session.call("OffsetFetch", 7, group_id=group, topics=None))
        return [partition.offset for topic in answer.topics for partition in topic.partitions]

    def begin_transaction(self):
        name = str(self.steps)
        producer = Transactor(self.coordinator(TRANSACTION_KEY, name), name)
        producer.add("ledger")
        producer.add_group("copiers")
        with Session(self.leader("ledger")) as session:
            answer = session.call("Produce", PRODUCE_ADDING, **producer.produce_request("ledger") | {"acks": -1})
        assert answer.topics[0].partitions[0].error == 0
        self.commit_offset("TxnOffsetCommit", 3, "copiers", **producer.named)
        return producer

    def step(self):
        offset = self.steps
        self.steps += 1
        producer, commits = self.begin_transaction(), self.steps % 2 == 1
        with Session(self.leader("jobs")) as session:
            assert session.produce("jobs", small(b"job")).base_offset == offset
        with ShareSession(self.leader("jobs"), "workers", f"member-{offset}", self.queue.topic_id) as member:
            assert member.take() == [(offset, offset, 1)]
            assert member.acknowledge((offset, offset, ACCEPT)) == 0
        self.commit_offset("OffsetCommit", 8, "readers")
        producer.end(END_RAISING, commits)
        self.committed += [self.steps] * commits

    def assert_kept(self):
        assert self.offset("readers") == [self.steps]
        until_equal(lambda: self.offset("copiers"), self.committed[-1:])
        with Session(self.leader("ledger")) as session:
            fetch = partial(session.fetch, "ledger", 0, isolation_level=READ_COMMITTED)
            until("all transactions have ended", lambda: (it := fetch()).last_stable_offset == it.high_watermark > 0)
            answer = fetch()
        aborted = {it.producer_id for it in answer.aborted_transactions}
        batches = [it for it in decode_all(answer.records) if not it.attributes & CONTROL]
        assert [int(it.values[0]) for it in batches if it.producer_id not in aborted] == self.committed


def stored_bytes(rack, topic):
    return sum(path.stat().st_size for machine in rack.machines for path in machine.data.glob(f"{topic}-*/*.log"))


@pytest.mark.default_cases(nodes=[1], file_system=["xfs"])
def test_one_setting_keeps_offsets_transactions_and_share_acknowledgements(start_rack, full):
    rack = start_rack(QUICK_GROUPS | {"log.flush.interval.messages": 1})
    work = Coordinated(rack)
    unharmed = {"__consumer_offsets", "__transaction_state", STATE_TOPIC}
    losses, done = 10 if full else LOSSES_DEFAULT, 0
    while done < losses or unharmed:
        assert done < losses + MORE_LOSSES_MAX, f"the segments of {unharmed} never needed the journal"
        for _ in range(5):
            work.step()
        before = {topic: stored_bytes(rack, topic) for topic in unharmed}
        rack.lose_power()
        done += 1
        unharmed = {topic for topic in unharmed if stored_bytes(rack, topic) >= before[topic]}
        rack.start()
        work.assert_kept()
    # It would get a record again whose acknowledgement was lost.
    work.step()
