"""By its cleanup.policy a topic lets records be deleted or does not."""

import pytest

from harness.batch import Batch
from harness.errors import POLICY_VIOLATION
from harness.topics import create_topic

NONE = 0


@pytest.mark.parametrize("policy, error, low_watermark", [
    ("delete", NONE, 1),
    ("compact,delete", NONE, 1),
    # Nothing of it is ever deleted, but for this.
    ("", NONE, 1),
    ("compact", POLICY_VIOLATION, -1),
])
def test_deletion_by_policy(session, broker, topic, policy, error, low_watermark):
    create_topic(broker, topic, cleanup_policy=policy)
    for number in range(2):
        assert session.produce(topic, Batch([(b"key", b"%d" % number)])).error == NONE
    asked = [{"name": topic, "partitions": [{"index": 0, "offset": 1}]}]
    found = session.call("DeleteRecords", 2, topics=asked).topics[0].partitions[0]
    assert (found.error, found.low_watermark) == (error, low_watermark)
    assert session.list_offset(topic, -2).offset == max(low_watermark, 0)
