"""Do earlier releases open the directory of a single node again, however this version has left it?"""

import pytest

from harness.batch import decode_all, small
from harness.released import RELEASES
from harness.session import Session, begin_coordinating, until_ready
from harness.topics import create_topic

ASKS_KAFKA = False
pytestmark = pytest.mark.full_only


def features(broker):
    with Session(broker.address) as session:
        versions = session.call("ApiVersions", 4, client_software_name="test", client_software_version="1")
    return {feature.name: feature.last_level for feature in versions.finalized_features}


def check_and_add(broker, turn):
    """Each turn has left a topic, and a record in the first topic."""
    name = f"turn-{turn}"
    create_topic(broker, name, 2)
    with Session(broker.address) as session:
        stored = [batch.values for batch in decode_all(session.fetch("there", 0).records)]
        assert stored == [[f"turn-{earlier}".encode()] for earlier in range(turn)]
        assert [session.end_offset(f"turn-{earlier}", 1) for earlier in range(turn)] == [1] * turn
        asked = {"group_id": "g", "topics": [{"name": "there", "partitions": [0]}]}
        assert until_ready(lambda: session.call("OffsetFetch", 7, **asked)).topics[0].partitions[0].offset == 5
        assert session.produce("there", small(name.encode())).error == 0
        assert session.produce(name, small(b"v"), partition=1).error == 0


@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.parametrize("maker", ["released", "this"])
def test_the_two_versions_take_turns(brokers, broker_kind, request, release, maker):
    broker = brokers.create(broker_kind)
    programs = {"released": request.getfixturevalue(release), "this": broker.binary}
    broker.binary = programs[maker]
    broker.start()
    create_topic(broker, "there")
    with Session(broker.address) as session:
        begin_coordinating(session)
    finalized = features(broker)
    broker.stop()
    turns = [(program, end) for end in (broker.stop, broker.kill, broker.stop) for program in ("this", "released")]
    for turn, (program, end) in enumerate(turns):
        broker.binary = programs[program]
        broker.start()
        check_and_add(broker, turn)
        assert features(broker) == finalized
        end()
