//! Tests of the locks and of the order of offsets. The simulation tests everything else.

use std::cell::Cell;
use std::future::ready;
use std::path::Path;
use std::pin::pin;

use corelane_core::base::{LeaderEpoch, Offset, PartitionIndex, Timestamp};
use corelane_core::log::index::IndexBuilder;
use corelane_core::log::retention::RetentionRules;
use corelane_core::partition::{Leadership, LogSettings, Partition, Recovered, Segment};
use corelane_core::record::{BatchBuilder, BatchOptions};

use super::log::Backlog;
use super::state::Machine;
use super::*;
use crate::sys::OpenMode;
use crate::sys::linux::ShardOptions;
use crate::sys::runtime::RuntimeSys;
use crate::sys::tokio::run_shards;
use crate::task_sync::{Either, all_of, first_of};

/// Only a deadlock takes this long.
const HANG_MS: u64 = 60_000;

fn settings() -> LogSettings {
    LogSettings {
        roll: Default::default(),
        segment_jitter_ms: 0,
        index: Default::default(),
        log_append_time: false,
        flush_messages: i64::MAX,
        flush_ms: i64::MAX,
        retention: RetentionRules::default(),
        file_delete_delay_ms: 0,
        compaction: None,
        producer_expiration_ms: i64::MAX,
        producers_max: 10_000,
        broker_producers_max: None,
        verifies_transactions: false,
        tiering: None,
    }
}

async fn empty_log<S: Sys>(sys: &S, root: &Path) -> Rc<PartitionLog<S>> {
    let directory = LogDirectory::unread(root);
    let node = NodeStorage { directories: LogDirectories::new(vec![directory]), ..NodeStorage::default() };
    let storage = Storage::new(sys, &BrokerConfig::default(), Default::default(), &Counters::default());
    storage.start(node.into(), &|_| Rc::new(|_, _| Box::pin(async { Ok(()) })));
    let options = OpenOptions {
        topic: "orders",
        key: PartitionKey { topic: Uuid([9; 16]), index: PartitionIndex(0) },
        settings: settings(),
        leadership: Leadership::Theirs(LeaderEpoch(1)),
        checkpoints: &Checkpoints::default(),
        is_cache: false,
        synced_to: None,
        is_sole: false,
        may_have_followed: true,
    };
    storage.open_metadata_log(options).await.unwrap()
}

/// The truncation gets the maintenance mutex first, while the failed write holds the queue.
#[test]
fn a_truncation_and_a_failed_write_do_not_wait_for_each_other() {
    let ran = run_shards(&[0], ShardOptions::default(), move |sys: RuntimeSys<()>| async move {
        let root = tempfile::tempdir().unwrap();
        let log = empty_log(&sys, root.path()).await;
        let cleaning = Cell::new(Some(log.local.maintenance().await));
        let act = async |step| match step {
            0 => truncation::start_over_at(&log, Offset(7)).await.unwrap(),
            1 => {
                let appender = log.appender(log.local.next_writer().await);
                appender.write_failed("write", &io::ErrorKind::Other.into()).await.drain().await;
            }
            _ => drop(cleaning.take()),
        };
        let ended = first_of(all_of((0..3).map(&act).collect()), sys.sleep_until(sys.now().plus_ms(HANG_MS))).await;
        assert!(matches!(ended, Either::First(_)), "they hang");
        assert_eq!((log.state(), log.machine().log_start()), (State::Serving, Offset(7)));
    });
    ran.unwrap();
}

/// A failed write starts a sync and then opens the log again, so the two overlap.
#[test]
fn a_sync_in_flight_does_not_count_records_that_the_disk_has_lost() {
    let ran = run_shards(&[0], ShardOptions::default(), move |sys: RuntimeSys<()>| async move {
        let root = tempfile::tempdir().unwrap();
        let log = empty_log(&sys, root.path()).await;
        let mut batch = BatchBuilder::new(BatchOptions { leader_epoch: LeaderEpoch(1), ..BatchOptions::default() });
        batch.append(Timestamp(1), None, Some(&[7; 10]), &[]);
        log.append_replicated([batch.build().unwrap()]).await.unwrap();

        let exclusive = log.exclusive(Backlog::Written).await;
        let writer = exclusive.pause_syncs().await;
        let mut sync = pin!(writer.write_out());
        assert!(matches!(first_of(sync.as_mut(), ready(())).await, Either::Second(())), "the sync is in flight");
        let segment = sys.open(root.path().join("orders-0/00000000000000000000.log"), OpenMode::Write).await.unwrap();
        sys.truncate(&segment, 0).await.unwrap();
        exclusive.reopen().await.unwrap();
        sync.await.unwrap();
        assert_eq!([log.machine().log_end(), log.machine().durable()], [Offset(0); 2]);
    });
    ran.unwrap();
}

/// The state of a log with one empty segment at offset 10.
fn recovered(log_start: i64, log_end: i64) -> Partition {
    let recovered = Recovered {
        segments: vec![Segment::new(Offset(10), Timestamp(0))],
        index: IndexBuilder::new(Offset(10), settings().index),
        log_start: Offset(log_start),
        log_end: Offset(log_end),
        durable: Offset(log_end),
        producers: Default::default(),
        epochs: Default::default(),
    };
    Partition::new(settings(), Leadership::Theirs(LeaderEpoch(1)), recovered, 0)
}

#[test]
fn offsets_from_a_disk_that_are_out_of_order_refuse_the_log() {
    assert!(Machine::new("orders-0", recovered(10, 10)).is_ok());
    for (log_start, log_end) in [(11, 10), (5, 9)] {
        let error = Machine::new("orders-0", recovered(log_start, log_end)).err().unwrap();
        assert!(unusable::is_unusable_log(&error), "{error}");
    }
}

#[test]
#[should_panic(expected = "orders-0: the offsets or positions of the log are out of order: start 11")]
fn a_change_that_breaks_the_order_stops_the_process() {
    let machine = Machine::new("orders-0", recovered(10, 10)).unwrap();
    machine.change(|partition| *partition = recovered(11, 10));
}
