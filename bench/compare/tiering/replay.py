"""The rate of a reader that takes up to 100 MiB/s, from a store that needs 50 ms for each request."""

import argparse
import time

from brokers import Subject
from cost.load import MIB
from results import Results, turns

from harness.object_stores import S3Mock

from .part import TIERED, UNPACED, Ratio, await_remote, filled, read_batches, with_store

BATCHES = 512
BYTES_A_SECOND = 100 * MIB
DELAYS = {"50 ms a request": 0.05, "no delay": 0.0}
RATE = "replay, MiB/s"


def from_a_distant_store(subject: Subject, options: argparse.Namespace, results: Results) -> list[Ratio]:
    with (
        S3Mock() as bucket,
        with_store(subject, bucket.settings() | UNPACED) as cluster,
        filled(cluster, TIERED, BATCHES) as (topic, _),
    ):
        await_remote(cluster, topic, BATCHES)
        cluster.settle()
        for name in turns(list(DELAYS), options.rounds):
            bucket.delay_seconds = DELAYS[name]
            sent = bucket.bytes_sent
            begun = time.monotonic()
            delivered = read_batches(cluster, topic, BATCHES, BYTES_A_SECOND)
            rate = delivered / MIB / (time.monotonic() - begun)
            cluster.settle()
            downloaded = (bucket.bytes_sent - sent) / delivered
            results.add(name, subject.name, {RATE: rate, "bytes downloaded for one delivered": downloaded})
    measured, reference = DELAYS
    return [(RATE, measured, reference)]
