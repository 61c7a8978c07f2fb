//! Tails are read, written out and ended.

use corelane_core::limits::{BLOCK_BYTES, ROUND_MS_MAX, TAIL_AGE_MS_MAX, TAIL_JOURNAL_IDLE_MS_MAX};
use corelane_simulation::case::{Case, run_all};
use corelane_simulation::disk::{Crash, FileFault};
use corelane_simulation::plans::{BEHIND, rolling, short_life, transactional_life};
use corelane_simulation::promises::Durability;
use corelane_simulation::workload::Way;

use super::{Node, SMALL_BYTES, journal_path, survives, survives_crashes};
use crate::chosen::{base_seed, crash_at_every_point};
use crate::journal::{ORDERS, PAYMENTS};

#[test]
fn a_ring_that_wraps_beside_an_idle_and_a_slow_log() {
    survives_crashes(&[], async |node: &Node| {
        node.create_buffered(("idle", 0), &[]).await;
        node.create_buffered(ORDERS, &[("internal.segment.bytes", "200000")]).await;
        node.create_buffered(PAYMENTS, &[]).await;
        node.set_segment_fault(PAYMENTS, Some(FileFault::Delay { ms: 15 }));
        node.begin_crash_points();
        for bytes in [100, 15_000, SMALL_BYTES].into_iter().cycle().take(40) {
            node.produce_together(&[ORDERS, PAYMENTS, ORDERS], bytes).await;
            let journal = node.machine.file(journal_path()).unwrap();
            assert!(journal.len().is_multiple_of(BLOCK_BYTES), "a part of a block would have to be read first");
        }
        node.check().await;
        node.buffer(ORDERS, 2).await;
        assert!(node.machine.journal_use().direct_writes > 5);
    });
}

#[test]
fn a_sync_covers_the_tail() {
    survives(&[], async |node: &Node| {
        node.create_buffered(ORDERS, &[("flush.ms", "200")]).await;
        node.executor.sleep_ms(TAIL_AGE_MS_MAX / 2).await;
        node.machine.lose_all_unsynced();
        node.restart(Crash::PowerLoss).await;
    });
}

#[test]
fn a_log_that_falls_silent_leaves_nothing_behind() {
    survives_crashes(&[], async |node: &Node| {
        node.create_buffered(ORDERS, &[]).await;
        node.begin_crash_points();
        node.executor.sleep_ms(TAIL_AGE_MS_MAX + 300).await;
        assert!(node.has_last_record(ORDERS));
        let taken_bytes = node.machine.taken_bytes();
        node.executor.sleep_ms(ROUND_MS_MAX).await;
        assert!(node.machine.taken_bytes() < taken_bytes, "the reserved space is released");
        node.executor.sleep_ms(TAIL_JOURNAL_IDLE_MS_MAX).await;
        assert_eq!([node.tail_files(), node.files(ORDERS, ".cleaned")].concat(), [""; 0]);
        node.buffer(ORDERS, 1).await;
    });
}

#[test]
fn other_writes_wait_for_the_tail() {
    survives_crashes(&[], async |node: &Node| {
        node.create_buffered(ORDERS, &[]).await;
        node.begin_crash_points();
        node.set_segment_fault(ORDERS, Some(FileFault::Delay { ms: 50 }));
        node.buffer(ORDERS, 10).await;
        // It is too large for the pool.
        node.produce(ORDERS, 1, 40_000).await;
        node.buffer(ORDERS, 10).await;
        node.set_strict(ORDERS, true).await;
        node.journal(ORDERS, 2).await;
    });
}

#[test]
fn a_topic_that_is_deleted_and_created_again() {
    survives_crashes(&[], async |node: &Node| {
        node.create_buffered(PAYMENTS, &[]).await;
        node.create_buffered(ORDERS, &[]).await;
        node.begin_crash_points();
        node.delete(ORDERS.0).await;
        node.create(ORDERS, &[]).await;
        node.buffer(ORDERS, 1).await;
    });
}

#[test]
fn a_segment_that_is_compacted() {
    let cleaner = [("log.cleaner.backoff.ms", "20"), ("log.cleaner.dedupe.buffer.size", "1048576")];
    survives_crashes(&cleaner, async |node: &Node| {
        // Its tail keeps the later frames needed.
        node.create_buffered(PAYMENTS, &[]).await;
        node.set_segment_fault(PAYMENTS, Some(FileFault::Delay { ms: 60_000 }));
        node.create_buffered(ORDERS, &[("internal.segment.bytes", "12000"), ("cleanup.policy", "compact")]).await;
        let first = node.active_segment(ORDERS);
        while node.active_segment(ORDERS) == first {
            node.produce(ORDERS, 1, SMALL_BYTES).await;
        }
        let before = node.machine.file(&first);
        node.begin_crash_points();
        let is_replaced = || node.machine.file(&first).is_some() && node.machine.file(&first) != before;
        node.until("the cleaner replaces the segment", is_replaced).await;
        node.check().await;
        node.buffer(ORDERS, 1).await;
    });
}

#[test]
fn only_a_busy_log_on_a_fast_disk_is_written_behind_by_default() {
    const LARGE_BYTES: usize = 900_000;
    for delay_ms in [0, 20] {
        let auto = [("corelane.append.engine", "auto"), ("corelane.write.behind.bytes", "16777216")];
        super::run(
            &auto,
            async move |node: &Node| {
                node.create(PAYMENTS, &[]).await;
                node.create(ORDERS, &[]).await;
                node.produce(PAYMENTS, 30, SMALL_BYTES).await;
                assert_eq!(node.tail_files(), [""; 0]);
                node.machine.delay_syncs(delay_ms);
                for _ in 0..4 {
                    node.produce_together(&[ORDERS; 4], LARGE_BYTES).await;
                    node.executor.sleep_ms(100).await;
                }
                assert_eq!(node.files(ORDERS, ".cleaned").len(), usize::from(delay_ms == 0));
                node.produce(PAYMENTS, 1, SMALL_BYTES).await;
                assert!(node.has_last_record(PAYMENTS));
            },
            super::Outage::Kill,
            None,
        );
    }
}

fn check(life: &Case) {
    for crash in [Crash::Kill, Crash::PowerLoss] {
        let outcome = run_all(&crash_at_every_point(life, crash));
        assert!(outcome.failures.is_empty(), "{}", outcome.summary());
    }
}

#[test]
fn producers_and_readers_on_several_shards() {
    let mut life = short_life(base_seed()).with(BEHIND);
    life.plan.topics.retain(|topic| topic.durability == Durability::Plain);
    life.plan.topics.push(rolling(Durability::Plain, "65"));
    life.plan.producers.retain(|(partition, _)| partition.0 == "plain");
    life.plan.producers.push((("rolling", 0), Way::Idempotent));
    life.plan.batches = 25;
    life.plan.pause_ms_max = 10;
    assert!(life.run().journal.direct_writes > 3);
    check(&life);
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn transactions_and_offsets() {
    let mut life = transactional_life(base_seed()).with(BEHIND);
    life.plan.transactions = 12;
    let outcome = run_all(&crash_at_every_point(&life, Crash::Kill));
    assert!(outcome.failures.is_empty(), "{}", outcome.summary());
}
