//! A replica is away while the others compact. If they drop a tombstone or a marker that it has missed, the replicas
//! differ at the end of the run.

use corelane_core::protocol::ErrorCode;

use crate::cluster::transactions::{TRANSACTION_TOPIC, Transaction};
use crate::cluster::{Cluster, REPLICAS};
use crate::disk::Crash;
use crate::promises::Partition;

const PARTITION: Partition = ("tombstones", 0);
const CONFIGS: [(&str, &str); 6] = [
    ("cleanup.policy", "compact"),
    ("delete.retention.ms", "1000"),
    ("segment.ms", "300"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("min.insync.replicas", "2"),
    ("flush.messages", "1"),
];
/// Each such record ends a segment, which gives the cleaner work.
const FILLER_INTERVAL_MS: u64 = 1000;

impl Cluster {
    pub(super) async fn miss_compaction(&self, broker: usize, end: Option<Crash>, ms: u64) {
        let executor = self.executor();
        let broker = broker % REPLICAS;
        let key = format!("deleted at {}", executor.now().0);
        self.clients.create_on(PARTITION.0, &[&Vec::from_iter(0..REPLICAS)], &CONFIGS).await;
        self.write(PARTITION, &key, Some(key.as_bytes())).await;
        self.open_transaction().await;
        self.take_down([broker], end).await;
        self.write(PARTITION, &key, None).await;
        // The new epoch aborts the first transaction.
        if let Some(second) = self.open_transaction().await {
            second.end(true).await;
        }
        let back = executor.now().plus_ms(ms);
        while executor.now() < back {
            self.write(PARTITION, "filler", Some(b"filler")).await;
            executor.sleep_ms(FILLER_INTERVAL_MS).await;
        }
        self.nodes[broker].let_start();
    }

    /// A transaction with one record; `None` if a fault interferes, or the case has no transactions.
    async fn open_transaction(&self) -> Option<Transaction> {
        self.clients.state_of((TRANSACTION_TOPIC, 0))?;
        let mut transaction = self.clients.begin("away", (TRANSACTION_TOPIC, 0)).await;
        transaction.add(PARTITION).await.filter(|code| *code == ErrorCode::NONE)?;
        transaction.send(PARTITION).await?.answer().await.filter(|code| *code == ErrorCode::NONE)?;
        Some(transaction)
    }
}
