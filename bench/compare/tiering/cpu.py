"""The CPU time for a GiB that goes to a directory and comes back, against Kafka with Aiven's plugin."""

import argparse
from collections.abc import Mapping
from contextlib import ExitStack

import machine
from brokers import Cluster, Subject
from cost.load import MIB, TIMEOUT_SECONDS
from neighbours import tiering
from results import Figures, Results, turns

from harness.session import Session
from harness.tiered_kafka import PLUGIN, plugin_settings

from .part import TIERED, UNPACED, Ratio, await_remote, filled, read_batches, store_of, with_store

BATCHES = 512
WARM_ROUNDS = 3
UPLOAD = "CPU for a GiB produced and uploaded, s"
READ = "CPU for a GiB read back, s"
# As large as Corelane's cache and its read-ahead.
CHUNK_CACHE = {
    "rsm.config.fetch.chunk.cache.class": f"{PLUGIN}.fetch.cache.MemoryChunkCache",
    "rsm.config.fetch.chunk.cache.size": 128 * MIB,
    "rsm.config.fetch.chunk.cache.prefetch.max.size": 16 * MIB,
}
KAFKAS = {"Kafka": {}, "Kafka with a chunk cache": CHUNK_CACHE}


def with_plugin(cache: Mapping[str, object]) -> Cluster:
    kafka = with_store(Subject("kafka"), cache)
    kafka.settings = plugin_settings(store_of(kafka)) | kafka.settings
    return kafka


def against_kafka(subject: Subject, options: argparse.Namespace, results: Results) -> list[Ratio]:
    clusters = {"Corelane": with_store(subject, UNPACED)} | {name: with_plugin(it) for name, it in KAFKAS.items()}
    with ExitStack() as stack:
        for cluster in clusters.values():
            stack.enter_context(cluster)
            with cluster.warming():
                for _ in range(WARM_ROUNDS if cluster.subject.is_kafka else 1):
                    there_and_back(cluster)
            cluster.freeze()
        for name in turns(list(clusters), options.rounds):
            with clusters[name].thawed():
                results.add(name, subject.name, there_and_back(clusters[name]))
    return [(figure, "Corelane", kafka) for figure in (UPLOAD, READ) for kafka in KAFKAS]


def there_and_back(cluster: Cluster) -> Figures:
    with machine.warm_pages(3 * BATCHES), ExitStack() as stack:
        begun = cluster.cpu_seconds()
        topic, load = stack.enter_context(filled(cluster, TIERED, BATCHES))
        with Session(cluster.address, TIMEOUT_SECONDS) as session:
            tiering.await_offset(session, topic, tiering.LAST_COPIED, BATCHES * tiering.SHAPE.batch_records - 1)
        upload = (cluster.cpu_seconds() - begun) / (load.steps * len(load.batches[0]))
        await_remote(cluster, topic, BATCHES)
        cluster.await_deletions("*/*.deleted")
        cluster.settle()
        machine.forget(store_of(cluster))
        begun = cluster.cpu_seconds()
        delivered = read_batches(cluster, topic, BATCHES)
        read = (cluster.cpu_seconds() - begun) / delivered
    cluster.await_deletions()
    cluster.settle()
    return {UPLOAD: upload * 1024 * MIB, READ: read * 1024 * MIB}
