//! Stops, and the starts that find a tail journal.

use corelane_core::limits::BLOCK_BYTES;
use corelane_core::log::journal::{self, JournalError};
use corelane_simulation::disk::journals::RING_START;
use corelane_simulation::disk::{Crash, FileFault};

use super::{MANY, Node, ROOT, SMALL_BYTES, journal_path, survives, survives_crashes};
use crate::journal::{ORDERS, PAYMENTS};

#[test]
fn a_replay_is_interrupted_while_a_write_of_the_killed_process_is_in_flight() {
    survives_crashes(&[], async |node: &Node| {
        let all = Vec::from_iter((0..6).map(|index| (ORDERS.0, index)));
        node.create_buffered(all[5], &[]).await;
        for partition in &all {
            node.buffer(*partition, 1).await;
            node.set_segment_fault(*partition, Some(FileFault::Delay { ms: 300 }));
        }
        for _ in 0..2 {
            node.produce_together(&all, 13_000).await;
        }
        node.executor.sleep_ms(50).await;
        node.end(Some(Crash::Kill)).await;
        node.begin_crash_points();
        node.start().await;
    });
}

#[test]
fn both_guards_are_on_the_device_until_a_clean_stop() {
    survives_crashes(&[], async |node: &Node| {
        node.machine.lose_all_unsynced();
        node.create_buffered(ORDERS, &[]).await;
        node.end(Some(Crash::PowerLoss)).await;
        let [guard, _folder] = &node.tail_files()[..] else { panic!("{:?}", node.tail_files()) };
        let guard = node.machine.file(format!("{ROOT}/{guard}")).unwrap();
        assert_eq!(journal::read(&guard).error, Some(JournalError::Version(2)));
        node.forget_promises();
        node.start().await;
        node.buffer(ORDERS, 3).await;
        node.begin_crash_points();
        node.end(None).await;
        node.end(Some(Crash::PowerLoss)).await;
        assert_eq!([node.tail_files(), node.files(ORDERS, ".cleaned")].concat(), [""; 0]);
    });
}

#[test]
fn a_damaged_or_missing_journal_is_refused_until_its_loss_is_accepted() {
    survives_crashes(&[], async |node: &Node| {
        node.create_buffered(ORDERS, &[]).await;
        node.produce(ORDERS, MANY / 3, SMALL_BYTES).await;
        node.end(None).await;
        node.start().await;
        node.buffer(ORDERS, 20).await;
        node.end(Some(Crash::Kill)).await;
        let mut damaged = node.machine.file(journal_path()).unwrap().to_vec();
        let in_a_needed_frame = (damaged.len() - 2 * BLOCK_BYTES).max(RING_START) + SMALL_BYTES;
        damaged[in_a_needed_frame] ^= 1;
        for (contents, reason) in [(Some(damaged.into()), "is corrupt"), (None, "is missing or empty")] {
            node.machine.put(journal_path(), contents);
            let failure = node.try_start().await;
            assert!(failure.as_ref().is_some_and(|it| it.contains(reason)), "{failure:?} instead of {reason:?}");
        }
        // The write of a whole chunk ends within a batch, and zeros there would pass for corruption after a kill.
        let segment = node.active_segment(ORDERS);
        let torn = [&node.machine.file(&segment).unwrap()[..], &[7; 100]].concat();
        node.machine.put(&segment, Some(torn.into()));
        node.forget_promises();
        node.machine.put(format!("{ROOT}/accept-journal-loss"), Some(Default::default()));
        node.begin_crash_points();
        node.start().await;
    });
}

#[test]
fn a_missing_folder_is_refused_until_its_loss_is_accepted() {
    for is_rebooted in [false, true] {
        survives_crashes(&[], async move |node: &Node| {
            node.create_buffered(PAYMENTS, &[]).await;
            node.create_buffered(ORDERS, &[]).await;
            node.end(Some(Crash::Kill)).await;
            node.machine.remove_tree(format!("{ROOT}/{}-{}", ORDERS.0, ORDERS.1));
            if is_rebooted {
                node.machine.reboot();
            }
            for _ in 0..2 {
                let failure = node.try_start().await;
                assert!(failure.as_ref().is_some_and(|it| it.contains("that folder is gone")), "{failure:?}");
            }
            node.expected.borrow_mut().remove(&ORDERS);
            node.machine.put(format!("{ROOT}/accept-journal-loss"), Some(Default::default()));
            node.begin_crash_points();
            node.start().await;
        });
    }
}

/// As in a folder that was moved here from a directory with a tail journal.
#[test]
fn a_token_is_refused_after_a_clean_stop_until_its_loss_is_accepted() {
    survives_crashes(&[], async |node: &Node| {
        node.create_buffered(ORDERS, &[]).await;
        let token = node.files(ORDERS, ".cleaned").remove(0);
        node.end(None).await;
        let segment = node.active_segment(ORDERS);
        let torn = [&node.machine.file(&segment).unwrap()[..], &[7; 100]].concat();
        node.machine.put(&segment, Some(torn.into()));
        node.machine.put(token, Some(Default::default()));
        let failure = node.try_start().await;
        assert!(failure.as_ref().is_some_and(|it| it.contains("is missing or empty")), "{failure:?}");
        node.machine.put(format!("{ROOT}/accept-journal-loss"), Some(Default::default()));
        node.begin_crash_points();
        node.start().await;
    });
}

#[test]
fn a_journal_with_holes_is_no_reason_to_refuse_a_start_after_a_reboot() {
    survives(&[], async |node: &Node| {
        node.create_buffered(PAYMENTS, &[]).await;
        node.create_buffered(ORDERS, &[]).await;
        node.end(Some(Crash::Kill)).await;
        let mut torn = node.machine.file(journal_path()).unwrap().to_vec();
        let frame = torn.len() - 2 * BLOCK_BYTES;
        torn[frame..frame + BLOCK_BYTES].fill(0);
        node.machine.put(journal_path(), Some(torn.into()));
        node.machine.reboot();
        node.expected.borrow_mut().get_mut(&ORDERS).unwrap().promised.clear();
    });
}
