//! Writes and syncs fail or hang, and the journal or the disk is full.

use corelane_core::limits::{JOURNAL_CHECKPOINT_MS_MAX, JOURNAL_RETRY_MS, RESUME_INTERVAL_MS};
use corelane_core::protocol::ErrorCode;
use corelane_simulation::disk::{Crash, FileFault};
use corelane_simulation::plans::SMALL_JOURNAL;

use super::{Node, ORDERS, PAYMENTS, SMALL_BYTES, survives, survives_crashes};

/// So many writes would take a small journal round several times.
const MANY: usize = 60;

#[test]
fn a_failed_sync_of_a_segment_frees_no_entry() {
    for end in [Some(Crash::PowerLoss), Some(Crash::Kill), None] {
        survives(&[SMALL_JOURNAL], async move |node: &Node| {
            node.create_journaled(ORDERS, &[]).await;
            node.set_segment_fault(ORDERS, Some(FileFault::FailSyncs));
            node.produce(ORDERS, 1, 12_000).await;
            node.create_journaled(PAYMENTS, &[]).await;
            node.until("the checkpoint fails", || node.machine.failed_at().is_some()).await;
            // A further sync would succeed without the lost pages.
            node.set_segment_fault(ORDERS, None);
            node.executor.sleep_ms(2 * RESUME_INTERVAL_MS).await;
            node.produce(PAYMENTS, MANY, SMALL_BYTES).await;
            assert_eq!(node.try_produce(ORDERS, SMALL_BYTES).await, ErrorCode::KAFKA_STORAGE_ERROR);
            node.end(end).await;
            node.start().await;
            node.check().await;
        });
    }
}

#[test]
fn a_failed_sync_of_a_replay_keeps_the_journal() {
    survives(&[], async |node: &Node| {
        node.create_journaled(ORDERS, &[]).await;
        node.journal(ORDERS, 20).await;
        node.end(Some(Crash::PowerLoss)).await;
        node.set_segment_fault(ORDERS, Some(FileFault::FailSyncs));
        assert!(node.try_start().await.is_some_and(|failure| failure.contains(".corelane_journal_0")));
        node.set_segment_fault(ORDERS, None);
        node.start().await;
    });
}

#[test]
fn a_failed_write_of_the_journal_refuses_no_record() {
    survives_crashes(&[], async |node: &Node| {
        node.create_journaled(("idle", 0), &[]).await;
        node.create_journaled(ORDERS, &[]).await;
        node.create_journaled(PAYMENTS, &[]).await;
        node.begin_crash_points();
        node.machine.set_file_fault(&node.journals()[0], Some(FileFault::FailWrites));
        node.produce_together(&[ORDERS, PAYMENTS, ORDERS], SMALL_BYTES).await;
        assert!(node.is_synced(ORDERS) && node.is_synced(PAYMENTS), "acknowledged without a copy on the device");
        node.until("the journal is removed", || node.journals().is_empty()).await;
        node.executor.sleep_ms(JOURNAL_RETRY_MS).await;
        node.journal(ORDERS, 2).await;
    });
}

#[test]
fn a_log_that_is_opened_again_after_a_failed_write() {
    survives_crashes(&[], async |node: &Node| {
        node.create_journaled(ORDERS, &[]).await;
        node.begin_crash_points();
        // The frame of this record is still in flight when the next write fails.
        node.machine.set_file_fault(&node.journals()[0], Some(FileFault::Delay { ms: 200 }));
        let earlier = node.send(ORDERS, SMALL_BYTES).await;
        node.executor.sleep_ms(50).await;
        node.set_segment_fault(ORDERS, Some(FileFault::FailWrites));
        assert_eq!(node.try_produce(ORDERS, 3 * SMALL_BYTES).await, ErrorCode::KAFKA_STORAGE_ERROR);
        node.set_segment_fault(ORDERS, None);
        assert_eq!(node.answer(earlier).await, ErrorCode::NONE);
        node.executor.sleep_ms(3 * RESUME_INTERVAL_MS).await;
        node.check().await;
        node.journal(ORDERS, 2).await;
    });
}

#[test]
fn a_full_journal_holds_up_no_other_log() {
    const HANG_MS: u64 = 20_000;
    for ends in [false, true] {
        survives(&[SMALL_JOURNAL], async move |node: &Node| {
            node.create(("plain", 0), &[]).await;
            node.create_journaled(ORDERS, &[]).await;
            node.set_segment_fault(ORDERS, Some(FileFault::Delay { ms: HANG_MS }));
            node.create_journaled(PAYMENTS, &[]).await;
            for _ in 0..MANY {
                let both = node.produce_together(&[PAYMENTS, ("plain", 0)], SMALL_BYTES);
                node.executor.within(100, both).await.expect("nobody waits for the checkpoint");
            }
            assert!(node.machine.journal_use().frames >= 16 && !node.is_synced(ORDERS));
            if ends {
                node.executor.sleep_ms(HANG_MS).await;
                node.journal(PAYMENTS, 3).await;
            }
        });
    }
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_full_disk() {
    survives_crashes(&[], async |node: &Node| {
        node.create_journaled(ORDERS, &[]).await;
        node.create_journaled(PAYMENTS, &[]).await;
        node.begin_crash_points();
        node.machine.fill_disk();
        // These mostly fit into the blocks that the segments have, but each takes a block of the journal.
        for partition in [ORDERS, PAYMENTS].repeat(MANY / 2) {
            let code = node.try_produce(partition, 8).await;
            assert!([ErrorCode::NONE, ErrorCode::KAFKA_STORAGE_ERROR].contains(&code), "{code}");
        }
        assert!(node.machine.failed_at().is_some());
        node.check().await;
        node.machine.free_disk();
        node.executor.sleep_ms(JOURNAL_RETRY_MS).await;
        node.journal(ORDERS, 2).await;
    });
}

#[test]
fn a_replay_on_a_full_disk_takes_the_reserve() {
    const RESERVE: &str = "/data/corelane/.corelane_reserve";
    survives(&[], async |node: &Node| {
        node.create_journaled(ORDERS, &[]).await;
        node.journal(ORDERS, 20).await;
        let reserve = node.machine.file(RESERVE);
        node.end(Some(Crash::PowerLoss)).await;
        // The reserve is never synced, so a loss of power may take it.
        node.machine.put(RESERVE, None);
        node.machine.fill_disk();
        assert!(node.try_start().await.is_some_and(|failure| failure.contains("no storage space")));
        node.machine.put(RESERVE, reserve);
        node.machine.fill_disk();
        node.start().await;
        node.check().await;
    });
}

#[test]
fn the_next_checkpoint_notices_a_file_that_another_program_has_removed() {
    for is_token in [true, false] {
        survives(&[], async move |node: &Node| {
            node.create_journaled(ORDERS, &[]).await;
            let files = if is_token { node.files(ORDERS, ".cleaned") } else { node.journals() };
            node.machine.put(&files[0], None);
            node.executor.sleep_ms(JOURNAL_CHECKPOINT_MS_MAX + 2 * JOURNAL_RETRY_MS).await;
            node.journal(ORDERS, 3).await;
        });
    }
}
