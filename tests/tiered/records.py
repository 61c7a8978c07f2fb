"""Records of `__remote_log_metadata`, written by hand."""

import struct
import time
import uuid

COPY_STARTED, COPY_FINISHED, DELETION_STARTED, DELETION_FINISHED = range(4)


def segment_records(topic: str, topic_id: uuid.UUID, start: int, last_state: int) -> list[tuple[None, bytes]]:
    """The records that take a segment of one offset to that state. It has no objects."""
    now = int(time.time() * 1000)
    names = bytes([len(topic) + 1]) + topic.encode() + topic_id.bytes + bytes(5) + uuid.uuid4().bytes + b"\0"
    added = struct.pack(">qqiqqBiqBiBBB", start, start, 1, now, now, 2, 0, start, 0, 100, 0, COPY_STARTED, 0)
    updates = [struct.pack(">iqBBB", 1, now, 0, state, 0) for state in range(COPY_FINISHED, last_state + 1)]
    return [(None, b"\1\0\0" + names + added), *((None, b"\1\1\0" + names + update) for update in updates)]
