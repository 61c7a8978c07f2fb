"""A connection to a controller listener, which also follows the metadata log."""

from types import SimpleNamespace
from uuid import UUID

from harness.batch import CONTROL, decode_all
from harness.connection import Connection
from harness.messages import APIS
from harness.messages.controllers import CONTROLLER_APIS, RECORDS
from harness.wire import Reader, read_fields

METADATA_TOPIC_ID = UUID(int=1)
FRAME_VERSION = 1


class ControllerSession(Connection):
    """`position`: the offset of the next record to read, and the epoch of the one before."""

    apis = APIS | CONTROLLER_APIS

    def __init__(self, address: str, position: tuple[int, int] = (0, 0)):
        super().__init__(address, timeout_seconds=60)
        self.position = position
        self.leader_epoch = 0

    def read_records(self) -> dict[int, SimpleNamespace]:
        """The new records by their offsets, without control records and NoOps."""
        if not self.leader_epoch:
            asked = [{"name": "__cluster_metadata", "partitions": [{"index": 0}]}]
            self.leader_epoch = self.call("DescribeQuorum", 2, topics=asked).topics[0].partitions[0].leader_epoch
        records: dict[int, SimpleNamespace] = {}
        while True:
            fetched = self._fetch()
            for batch in decode_all(fetched.records):
                self.position = (batch.last_offset + 1, batch.leader_epoch)
                if not batch.attributes & CONTROL:
                    records |= dict(enumerate(map(decode_record, batch.values), batch.base_offset))
            if self.position[0] >= fetched.high_watermark:
                return {offset: record for offset, record in records.items() if record.kind != "NoOp"}

    def _fetch(self) -> SimpleNamespace:
        offset, epoch = self.position
        asked = {"current_leader_epoch": self.leader_epoch, "fetch_offset": offset, "last_fetched_epoch": epoch}
        answer = self.call("Fetch", 17, topics=[{"topic_id": METADATA_TOPIC_ID, "partitions": [asked]}])
        assert answer.error == 0, answer
        fetched: SimpleNamespace = answer.topics[0].partitions[0]
        assert (fetched.error, fetched.snapshot_id, fetched.diverging_epoch) == (0, {}, {}), fetched
        return fetched


def decode_record(value: bytes | None) -> SimpleNamespace:
    reader = Reader(value or b"")
    assert reader.unsigned_varint() == FRAME_VERSION
    kind, fields = RECORDS[reader.unsigned_varint()]
    version = reader.unsigned_varint()
    record = read_fields(reader, fields, version, flexible=True)
    assert reader.remaining() == 0, f"{reader.remaining()} bytes after {kind} v{version}"
    return SimpleNamespace(kind=kind, version=version, **vars(record))
