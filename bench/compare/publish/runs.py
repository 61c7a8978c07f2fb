"""The runs behind the published figures."""

import brokers
from table import kills

SUBJECTS = {"corelane": "Corelane", "kafka": "Kafka"}
# The shards of each subject of `neighbours`.
SHARDS = {"corelane": 1, "four-shards": 4, "kafka": 1, "apart": 1}
NEIGHBOUR_SECONDS = 1
THROUGHPUT_SECONDS = 8
# The prose around the tables describes these.
METHOD = {
    "java_options": list(brokers.JAVA_TUNING),
    "kafka_settings": brokers.KAFKA_TUNING,
    "failover_settings": kills.SETTINGS,
}
FRESH_ROWS = ("keys-100B", "16KiB", "1MB", "replay")
WARM_ROWS = (*FRESH_ROWS, "16KiB-tls", "16KiB-lz4", "16KiB-zstd", "16KiB-3-replicas")
REPLICATED_ROWS = {rate: f"keys,replicas,rate={rate}" for rate in (1_000, 3_000, 10_000)}
# Three JVMs on one core are saturated at any rate, and never finish compiling.
WITHOUT_KAFKA = ("replicas", "transactions")

# The arguments of `bench/compare/run`, by the name of the folder and of the raw results.
RUNS = {
    "warm": ["throughput", f"--rows={','.join(WARM_ROWS)}", f"--seconds={THROUGHPUT_SECONDS}", "--warm-pages"],
    "fresh": ["throughput", f"--rows={','.join(FRESH_ROWS)}", f"--seconds={THROUGHPUT_SECONDS}"],
    "perf-tests": ["perf-tests"],
    "replicas": ["workloads", *REPLICATED_ROWS.values(), "--seconds=5", "--subject=corelane"],
    "transactions": ["transactions"],
    "table": ["table"],
    "neighbours": ["neighbours", f"--seconds={NEIGHBOUR_SECONDS}", "--subject=corelane",
                   "--subject=four-shards=corelane,shards=4", "--subject=kafka"],
}
