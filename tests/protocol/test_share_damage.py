"""Does a damaged header stop a queue? It could otherwise pass for a marker or a gap, and healthy jobs would be lost."""

import pytest

from harness import errors
from harness.connection import FOR_EVER_MS
from harness.share_queue import PATIENT_QUEUES, Queue, keyed
from harness.share_session import acquired, offsets, rows
from harness.waiting import until

ASKS_KAFKA = False
BROKER_SETTINGS = PATIENT_QUEUES
# A byte of the header, and its bit.
FLIPS = {
    "base-offset": (5, 1),
    "control": (22, 0x20),
    "last-offset": (24, 1),
    "lower-last-offset": (26, 1),
    "count": (57, 0x80),
}


@pytest.mark.parametrize("order", ["none", "key"])
@pytest.mark.parametrize("field", FLIPS)
@pytest.mark.one_of("order")
def test_a_flipped_bit_in_a_sealed_segment_skips_no_job(broker, topic, order, field):
    batch = keyed("--", bytes(150_000)).encode()

    def flip():
        """Changes the second of the segment's three batches."""
        segment, (index, bit) = broker.directory / f"{topic}-0" / f"{0:020}.log", FLIPS[field]
        broker.stop()
        stored = bytearray(segment.read_bytes())
        stored[len(batch) + index] ^= bit
        segment.write_bytes(stored)
        broker.start()

    with Queue(broker, topic, segment_bytes=1 << 20) as queue:
        queue.configure(order=order, order_takeover_ms=0)
        queue.append(*[batch] * 4)
        flip()
        member, held, failures = queue.member(), [], set()

        def has_stopped():
            answer = member.fetch(max_wait_ms=FOR_EVER_MS)
            held.extend(offsets(acquired(answer)))
            failures.update(row.error for row in rows(answer) if row.error)
            return len(held) > 2 or (len(held) == 2 and failures)

        until("the first batch is delivered, and a fetch fails", has_stopped, seconds=20)
        assert (held, failures) == ([0, 1], {errors.KAFKA_STORAGE_ERROR})
        flip()
        assert queue.member().finished(8) == list(range(8))


# The true and the damaged base offset of a batch. Each of two sealed segments has 12 offsets, in batches of two.
MOVES = {
    "raised": (2, 6),
    "raised-by-one": (2, 3),
    "first-raised": (0, 4),
    "lowered": (4, 0),
    "last-lowered": (10, 2),
    "below-its-segment": (12, 11),
}


@pytest.mark.parametrize("order", ["none", "key"])
@pytest.mark.parametrize("max_records", [1, 500])
@pytest.mark.parametrize("move", MOVES)
@pytest.mark.default_cases(move=["raised", "lowered"])
@pytest.mark.one_of("order")
def test_a_base_offset_that_moves_a_little_skips_no_job(broker, topic, order, max_records, move):
    batch, (true, damaged) = keyed("--", bytes(80_000)).encode(), MOVES[move]

    def set_base_offset(offset):
        broker.stop()
        with (broker.directory / f"{topic}-0" / f"{true - true % 12:020}.log").open("r+b") as segment:
            segment.seek(true % 12 // 2 * len(batch))
            segment.write(offset.to_bytes(8, "big"))
        broker.start()

    with Queue(broker, topic, segment_bytes=1 << 20) as queue:
        queue.configure(order=order, order_takeover_ms=0)
        queue.append(*[batch] * 13)
        set_base_offset(damaged)
        member, held = queue.member(), []

        def has_stopped():
            answer = member.fetch(max_records=max_records)
            held.extend(offsets(acquired(answer)))
            has_failed = any(row.error == errors.KAFKA_STORAGE_ERROR for row in rows(answer))
            return has_failed or len(held) > true

        until("a fetch fails", has_stopped, seconds=20)
        assert held == list(range(true))[: len(held)]
        set_base_offset(true)
        assert queue.member().finished(26) == list(range(26))


@pytest.mark.parametrize("true", [2, 10])
def test_a_batch_that_moves_below_the_next_offset_skips_no_job(broker, topic, true):
    """The group has finished the batch before. The moved one still has its next offset, so no gap comes first."""
    batch = keyed("--", bytes(80_000)).encode()

    def set_base_offset(offset):
        broker.stop()
        with (broker.directory / f"{topic}-0" / f"{0:020}.log").open("r+b") as segment:
            segment.seek(true // 2 * len(batch))
            segment.write(offset.to_bytes(8, "big"))
        broker.start()

    with Queue(broker, topic, segment_bytes=1 << 20) as queue:
        queue.configure(order="none", order_takeover_ms=0)
        queue.append(*[batch] * (true // 2))
        assert queue.member().finished(true) == list(range(true))
        queue.append(*[batch] * (13 - true // 2))
        set_base_offset(true - 1)
        member = queue.member()

        def has_failed():
            answer = member.fetch(max_records=1)
            assert not offsets(acquired(answer))
            return any(row.error == errors.KAFKA_STORAGE_ERROR for row in rows(answer))

        until("a fetch fails", has_failed, seconds=20)
        set_base_offset(true)
        assert queue.member().finished(26 - true) == list(range(true, 26))
