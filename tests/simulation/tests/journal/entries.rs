//! Which writes may become entries, and how long those are needed and valid.

use corelane_core::limits::{JOURNAL_IDLE_MS_MAX, JOURNAL_LARGE_WRITE_BYTES, JOURNAL_READER_MS_MAX};
use corelane_simulation::disk::FileFault;
use corelane_simulation::plans::SMALL_JOURNAL;

use super::{Node, ORDERS, PAYMENTS, SMALL_BYTES, STRICT, survives, survives_crashes, survives_every_loss_of_power};

/// A write to the journal overtakes such a sync.
const SLOW: Option<FileFault> = Some(FileFault::Delay { ms: 300 });
const SMALL_SEGMENTS: (&str, &str) = ("internal.segment.bytes", "12000");

/// Frames have one to four blocks. Only the first checkpoint syncs the idle topic.
async fn wrap_twice(node: &Node) {
    node.create(ORDERS, &[STRICT]).await;
    node.create(PAYMENTS, &[STRICT]).await;
    node.create(("idle", 0), &[STRICT]).await;
    node.begin_crash_points();
    node.journal(("idle", 0), 2).await;
    for bytes in [100, 5000, SMALL_BYTES].into_iter().cycle().take(100) {
        node.produce_together(&[ORDERS, PAYMENTS, ORDERS], bytes).await;
        if node.machine.journal_use().wraps >= 2 {
            return node.journal(ORDERS, 1).await;
        }
    }
    panic!("the ring does not wrap");
}

#[test]
fn a_ring_that_wraps() {
    survives_crashes(&[SMALL_JOURNAL], wrap_twice);
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn no_point_of_a_wrapping_ring_is_left_out() {
    survives_every_loss_of_power(&[SMALL_JOURNAL], wrap_twice);
}

#[test]
fn a_small_write_after_a_large_one() {
    survives_crashes(&[], async |node: &Node| {
        node.create_journaled(ORDERS, &[]).await;
        node.begin_crash_points();
        node.set_segment_fault(ORDERS, SLOW);
        let len = || node.machine.file(node.active_segment(ORDERS)).unwrap().len();
        let before = len();
        let _large = node.send(ORDERS, JOURNAL_LARGE_WRITE_BYTES).await;
        node.until("the large batch is written", || len() > before).await;
        node.journal(ORDERS, 1).await;
    });
}

#[test]
fn the_first_writes_after_a_roll() {
    survives_crashes(&[], async |node: &Node| {
        node.create_journaled(ORDERS, &[SMALL_SEGMENTS]).await;
        node.begin_crash_points();
        node.set_segment_fault(ORDERS, SLOW);
        let first = node.active_segment(ORDERS);
        while node.active_segment(ORDERS) == first {
            node.journal(ORDERS, 1).await;
        }
    });
}

#[test]
fn a_topic_that_was_plain_for_a_while() {
    survives_crashes(&[], async |node: &Node| {
        node.create_journaled(ORDERS, &[]).await;
        node.begin_crash_points();
        node.set_segment_fault(ORDERS, SLOW);
        node.set_strict(ORDERS, false).await;
        node.produce(ORDERS, 3, SMALL_BYTES).await;
        node.set_strict(ORDERS, true).await;
        node.journal(ORDERS, 1).await;
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_log_that_changes_to_direct_writes_and_back() {
    survives_crashes(&[], async |node: &Node| {
        node.create_journaled(ORDERS, &[]).await;
        node.begin_crash_points();
        // Each large write follows a small one at once, whose frame may still be in flight.
        for _ in 0..8 {
            let small = node.send(ORDERS, SMALL_BYTES).await;
            node.produce(ORDERS, 1, JOURNAL_LARGE_WRITE_BYTES).await;
            assert!(node.answer(small).await.is_none());
        }
        let frames = node.machine.journal_use().frames;
        node.produce(ORDERS, 3, SMALL_BYTES).await;
        assert_eq!(node.machine.journal_use().frames, frames, "the log has not changed to direct writes");
        node.journal(ORDERS, 3).await;
    });
}

#[test]
fn a_log_with_readers_keeps_its_large_writes_in_the_page_cache() {
    survives(&[], async |node: &Node| {
        // Direct writes leave zeros behind the last batch.
        let ends_in_zeros = || node.machine.file(node.active_segment(ORDERS)).unwrap().ends_with(&[0; 4096]);
        node.create_journaled(ORDERS, &[]).await;
        node.produce(ORDERS, 8, JOURNAL_LARGE_WRITE_BYTES).await;
        assert!(ends_in_zeros(), "without a reader");
        node.check().await;
        node.produce(ORDERS, 20, JOURNAL_LARGE_WRITE_BYTES).await;
        assert!(!ends_in_zeros(), "with a reader");
        node.executor.sleep_ms(JOURNAL_READER_MS_MAX).await;
        node.produce(ORDERS, 8, JOURNAL_LARGE_WRITE_BYTES).await;
        assert!(ends_in_zeros(), "the reader has gone");
    });
}

#[test]
fn a_topic_that_is_deleted_and_created_again() {
    survives_crashes(&[], async |node: &Node| {
        node.create_journaled(PAYMENTS, &[]).await;
        node.create_journaled(ORDERS, &[]).await;
        node.begin_crash_points();
        node.delete(ORDERS.0).await;
        node.create(ORDERS, &[STRICT]).await;
        // The old entries would continue the new log without a gap.
        node.journal(ORDERS, 1).await;
    });
}

#[test]
fn a_segment_that_is_compacted() {
    let cleaner = [("log.cleaner.backoff.ms", "200"), ("log.cleaner.dedupe.buffer.size", "1048576")];
    survives_crashes(&cleaner, async |node: &Node| {
        node.create_journaled(PAYMENTS, &[]).await;
        // The first record is no entry. Unless the cleaning removes it, a wrong replay only restores the old segment.
        node.records_sent.update(|number| number.next_multiple_of(2));
        node.create_journaled(ORDERS, &[SMALL_SEGMENTS, ("cleanup.policy", "compact")]).await;
        let first = node.active_segment(ORDERS);
        let before = node.machine.file(&first).unwrap();
        node.journal(ORDERS, 5).await;
        node.begin_crash_points();
        let is_replaced = || node.machine.file(&first).is_some_and(|now| !now.starts_with(&before));
        node.until("the cleaner replaces the segment", is_replaced).await;
        node.journal(ORDERS, 1).await;
        node.executor.sleep_ms(100).await;
    });
}

#[test]
fn a_segment_that_is_deleted() {
    let retention = [("log.retention.check.interval.ms", "200"), ("log.initial.task.delay.ms", "0")];
    survives_crashes(&retention, async |node: &Node| {
        node.create_journaled(ORDERS, &[SMALL_SEGMENTS, ("file.delete.delay.ms", "0")]).await;
        node.journal(ORDERS, 8).await;
        node.begin_crash_points();
        node.delete_all_but_the_last_record(ORDERS).await;
        node.until("retention removes the segments", || node.files(ORDERS, ".log").len() == 1).await;
        node.journal(ORDERS, 8).await;
        assert!(node.machine.journal_entries(ORDERS) >= 19, "the entries of the removed segment are gone");
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn only_a_node_with_strict_writes_has_a_journal() {
    survives(&[], async |node: &Node| {
        node.create(PAYMENTS, &[]).await;
        node.produce(PAYMENTS, 50, SMALL_BYTES).await;
        assert!(node.journals().is_empty());
        node.create_journaled(ORDERS, &[]).await;
        node.executor.sleep_ms(JOURNAL_IDLE_MS_MAX).await;
        node.until("the idle journal is removed", || node.journals().is_empty()).await;
        node.journal(ORDERS, 3).await;
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_checkpoint_of_a_thousand_partitions_stalls_no_write() {
    /// The syncs of the checkpoint take at least 500 ms.
    const WRITE_MS_MAX: u64 = 40;
    survives(&[], async |node: &Node| {
        let all = Vec::from_iter((0..1000).map(|index| ("wide", index)));
        node.create(all[999], &[STRICT]).await;
        node.create_journaled(ORDERS, &[]).await;
        for partition in &all {
            node.produce(*partition, 2, 100).await;
        }
        assert!(!all.iter().any(|partition| node.is_synced(*partition)));
        node.machine.queue_syncs();
        while !all.iter().any(|partition| node.is_synced(*partition)) {
            let points = node.machine.points();
            node.until("the checkpoint begins", || node.machine.points() > points).await;
        }
        while !all.iter().rev().all(|partition| node.is_synced(*partition)) {
            node.executor.within(WRITE_MS_MAX, node.journal(ORDERS, 1)).await.expect("no write stalls");
        }
    });
}
