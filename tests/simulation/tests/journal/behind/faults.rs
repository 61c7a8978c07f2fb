//! Writes fail or hang, and the disk is full.

use corelane_core::limits::{
    DIRECT_WRITE_PAUSE_MS_MAX, DIRECT_WRITE_PAUSE_MS_MIN, DIRECT_WRITE_PROVEN_MS, RESUME_INTERVAL_MS, TAIL_AGE_MS_MAX,
};
use corelane_core::protocol::ErrorCode;
use corelane_simulation::disk::{Crash, FileFault};

use super::{MANY, Node, SMALL_BYTES, journal_path, survives, survives_crashes};
use crate::journal::{ORDERS, PAYMENTS};

#[test]
fn a_failed_write_of_a_segment_frees_no_entry() {
    for end in [Some(Crash::Kill), None] {
        survives(&[], async move |node: &Node| {
            node.create_buffered(PAYMENTS, &[]).await;
            node.create_buffered(ORDERS, &[]).await;
            node.set_segment_fault(ORDERS, Some(FileFault::FailWrites));
            node.executor.sleep_ms(2 * TAIL_AGE_MS_MAX).await;
            node.set_segment_fault(ORDERS, None);
            node.executor.sleep_ms(DIRECT_WRITE_PAUSE_MS_MAX + 3 * RESUME_INTERVAL_MS).await;
            node.produce(PAYMENTS, MANY, SMALL_BYTES).await;
            assert_eq!(node.try_produce(ORDERS, SMALL_BYTES).await, ErrorCode::KAFKA_STORAGE_ERROR);
            node.end(end).await;
        });
    }
}

#[test]
fn a_start_does_not_miss_a_deleted_log_whose_tail_has_failed() {
    survives_crashes(&[], async |node: &Node| {
        node.create_buffered(ORDERS, &[]).await;
        // This one keeps the journal.
        node.create_buffered(PAYMENTS, &[]).await;
        [ORDERS, PAYMENTS].into_iter().for_each(|it| node.set_segment_fault(it, Some(FileFault::FailWrites)));
        node.executor.sleep_ms(2 * TAIL_AGE_MS_MAX).await;
        [ORDERS, PAYMENTS].into_iter().for_each(|it| node.set_segment_fault(it, None));
        node.begin_crash_points();
        node.delete(ORDERS.0).await;
        node.executor.sleep_ms(RESUME_INTERVAL_MS).await;
    });
}

#[test]
fn a_failed_write_of_the_journal_refuses_no_record() {
    survives_crashes(&[], async |node: &Node| {
        node.create_buffered(ORDERS, &[]).await;
        node.create_buffered(PAYMENTS, &[]).await;
        node.begin_crash_points();
        node.machine.set_file_fault(journal_path(), Some(FileFault::FailWrites));
        // Otherwise the segment would have the record before any response arrives.
        node.set_segment_fault(ORDERS, Some(FileFault::Delay { ms: 50 }));
        node.produce(ORDERS, 1, SMALL_BYTES).await;
        assert!(node.has_last_record(ORDERS), "acknowledged without a copy in the page cache");
        node.set_segment_fault(ORDERS, None);
        node.until("the journal is removed", || node.tail_files().is_empty()).await;
        node.executor.sleep_ms(DIRECT_WRITE_PAUSE_MS_MAX).await;
        node.buffer(ORDERS, 2).await;
    });
}

#[test]
fn a_failed_write_of_the_journal_and_of_the_segment_refuses_the_record() {
    survives(&[], async |node: &Node| {
        node.create_buffered(ORDERS, &[]).await;
        node.machine.set_file_fault(journal_path(), Some(FileFault::FailWrites));
        node.set_segment_fault(ORDERS, Some(FileFault::FailWrites));
        assert_eq!(node.try_produce(ORDERS, SMALL_BYTES).await, ErrorCode::KAFKA_STORAGE_ERROR);
    });
}

#[test]
fn a_log_is_opened_again_after_a_failed_write_of_its_index() {
    survives_crashes(&[], async |node: &Node| {
        node.create_buffered(ORDERS, &[("index.interval.bytes", "1")]).await;
        node.machine.set_file_fault(&node.files(ORDERS, ".index")[0], Some(FileFault::FailWrites));
        while node.machine.failed_at().is_none() {
            node.try_produce(ORDERS, 104).await;
        }
        node.begin_crash_points();
        node.machine.set_file_fault(&node.files(ORDERS, ".index")[0], None);
        node.executor.sleep_ms(3 * RESUME_INTERVAL_MS).await;
        node.check().await;
        node.buffer(ORDERS, 2).await;
    });
}

#[test]
fn a_full_disk_refuses_producers_and_serves_readers() {
    survives_crashes(&[], async |node: &Node| {
        node.create_buffered(ORDERS, &[]).await;
        // From now on the journal needs no further block.
        node.produce(ORDERS, MANY / 2, SMALL_BYTES).await;
        node.begin_crash_points();
        node.machine.fill_disk();
        while node.try_produce(ORDERS, 9_000).await == ErrorCode::NONE {}
        node.check().await;
        node.machine.free_disk();
        node.executor.sleep_ms(DIRECT_WRITE_PAUSE_MS_MAX + RESUME_INTERVAL_MS).await;
        node.buffer(ORDERS, 2).await;
    });
}

#[test]
fn a_segment_that_hangs_sends_the_other_logs_to_the_page_cache() {
    survives(&[], async |node: &Node| {
        node.create_buffered(PAYMENTS, &[]).await;
        node.create_buffered(ORDERS, &[]).await;
        node.set_segment_fault(ORDERS, Some(FileFault::Delay { ms: 100_000 }));
        node.buffer(ORDERS, 10).await;
        let produced = node.produce(PAYMENTS, MANY, SMALL_BYTES);
        node.executor.within(3_000, produced).await.expect("nobody waits for that segment");
        assert!(node.has_last_record(PAYMENTS));
        node.check().await;
    });
}

#[test]
fn a_stall_of_a_good_disk_costs_only_a_short_pause() {
    survives(&[], async |node: &Node| {
        node.create_buffered(PAYMENTS, &[]).await;
        node.create_buffered(ORDERS, &[]).await;
        node.executor.sleep_ms(DIRECT_WRITE_PROVEN_MS).await;
        node.buffer(ORDERS, 1).await;
        node.set_segment_fault(ORDERS, Some(FileFault::Delay { ms: 3_000 }));
        node.buffer(ORDERS, 10).await;
        node.produce(PAYMENTS, MANY, SMALL_BYTES).await;
        node.set_segment_fault(ORDERS, None);
        node.until("the journal is removed", || node.tail_files().is_empty()).await;
        node.executor.sleep_ms(DIRECT_WRITE_PAUSE_MS_MIN).await;
        node.buffer(PAYMENTS, 2).await;
    });
}
