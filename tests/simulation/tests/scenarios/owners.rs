//! Partitions get their shards. Each shard has its own journal, which shows the strict partitions that it writes to.

use bytes::Bytes;
use corelane_core::base::ShardId;
use corelane_core::log::journal;
use corelane_simulation::cluster::{ClusterCase, Script};
use corelane_simulation::disk::{Crash, FileFault};

use super::withstands_in;

const TOPICS: [&str; 4] = ["topic-a", "topic-b", "topic-c", "topic-d"];
const BY_COUNT: [u16; 4] = [0, 1, 0, 1];
const LOAD_FILE: &str = ".corelane_load";

fn on_two_shards(script: impl AsyncFnOnce(Script) + Copy + 'static) {
    withstands_in(|case| ClusterCase { shards: 2, ..case.without_fast_failover() }, &[], script);
}

/// Broker 0 leads, and broker 1 follows.
async fn create(cluster: &Script, topics: &[&'static str]) {
    for &topic in topics {
        cluster.create(topic, &[&[0, 1]], &[("flush.messages", "1"), ("min.insync.replicas", "1")]).await;
        cluster.settle().await;
    }
}

/// The shards of the topics on broker 1.
async fn owners(cluster: &Script) -> Vec<u16> {
    let mut owners = Vec::new();
    for topic in TOPICS {
        cluster.until("the follower is in sync", || cluster.in_sync((topic, 0)).contains(&1)).await;
        let has_written = |shard: &u16| {
            let file = cluster.machine(1).file(cluster.path(&journal::file_name(ShardId(*shard)))).unwrap_or_default();
            journal::read(&file).entries.iter().any(|(to, _)| to.folder.starts_with(topic))
        };
        // A log syncs itself until the journal is created.
        for _ in 0..50 {
            cluster.fill((topic, 0), 2, 10).await;
            if [0, 1].iter().any(has_written) {
                break;
            }
            cluster.executor().sleep_ms(100).await;
        }
        owners.extend((0..2).filter(has_written));
    }
    owners
}

async fn restart(cluster: &Script, crash: Option<Crash>) -> Vec<u16> {
    cluster.stop(1, crash).await;
    cluster.start(1).await;
    owners(cluster).await
}

#[test]
fn a_start_separates_busy_partitions() {
    on_two_shards(async |cluster: Script| {
        create(&cluster, &TOPICS).await;
        assert_eq!(owners(&cluster).await, BY_COUNT);
        for topic in [TOPICS[0], TOPICS[2]] {
            cluster.fill((topic, 0), 130, 10).await;
        }
        // The runs after the first have little load of their own.
        for crash in [None, None, Some(Crash::PowerLoss)] {
            let owners = restart(&cluster, crash).await;
            assert!(owners.len() == 4 && owners[0] != owners[2] && owners[1] != owners[3], "{owners:?}");
        }
        cluster.machine(1).put(cluster.path(LOAD_FILE), Some(Bytes::from_static(b"0\n2\n\xff")));
        assert_eq!(restart(&cluster, Some(Crash::Kill)).await, BY_COUNT);
    });
}

#[test]
fn a_stop_is_clean_if_the_load_cannot_be_recorded() {
    on_two_shards(async |cluster: Script| {
        cluster.create(TOPICS[0], &[&[0, 1]], &[]).await;
        cluster.settle().await;
        cluster.fill((TOPICS[0], 0), 130, 10).await;
        let machine = cluster.machine(1);
        // Only an existing file can get a fault.
        let temporary = cluster.path(".corelane_load.tmp");
        machine.put(&temporary, Some(Bytes::new()));
        machine.set_file_fault(&temporary, Some(FileFault::FailWrites));
        machine.fill_disk();
        cluster.stop(1, None).await;
        let files = [temporary, cluster.path(LOAD_FILE), cluster.path(".kafka_cleanshutdown")];
        assert_eq!(files.map(|path| machine.file(path).is_some()), [false, false, true]);
        machine.free_disk();
        cluster.start(1).await;
    });
}

/// By count, the replica would return to the other shard, while the first one still has its log open.
#[test]
fn a_replica_leaves_and_returns_while_a_shard_stands_still() {
    on_two_shards(async |cluster: Script| {
        create(&cluster, &TOPICS).await;
        assert_eq!(owners(&cluster).await, BY_COUNT);
        let [_, second, third, fourth] = TOPICS.map(|topic| (topic, 0));
        cluster.machine(1).pause_shard(ShardId(0), 2000);
        // The first change waits for the shard, and the others reach it as one.
        for (partition, nodes) in [(second, vec![1]), (fourth, vec![1]), (third, vec![1]), (third, vec![1, 2])] {
            cluster.controller().reassign(partition, nodes).await;
            cluster.executor().sleep_ms(200).await;
        }
        cluster.reassign(second, &[0, 1]).await;
        cluster.reassign(fourth, &[0, 1]).await;
        assert_eq!(owners(&cluster).await, BY_COUNT);
    });
}
