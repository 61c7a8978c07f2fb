//! Lets a log continue after remote records that it has never stored. A follower needs this when it is behind its
//! leader's local log start, and a leader when it has lost its log.
//!
//! The downloads hold no lock of the log, so an election does not wait for them. They change nothing on the disk. The
//! truncation that follows (`local::truncation`) has the steps there, and the state after a crash.

use std::rc::Rc;

use corelane_core::base::Offset;
use corelane_core::limits::REMOTE_INSTALLS_AT_ONCE_MAX;
use corelane_core::remote::history::{Readable, RemoteHistory};
use corelane_core::remote::store::{StoreError, StoreFault};
use corelane_core::replication::{LeaderTail, last_epoch_of, newest_copy};

use crate::storage::jobs::truncation::install_remote_state;
use crate::storage::log::PartitionLog;
use crate::storage::remote::{Freshness, InstallError, RemoteTier};
use crate::storage::state::State;
use crate::sys::Sys;
use crate::task_sync::LocalBoxFuture;

type Installed = Result<(), InstallError>;

/// Makes a follower's log end where its leader's local records begin, or later. Does nothing once `is_wanted`
/// fails.
#[inline(never)]
pub(crate) fn follow_behind_remote<'a, S: Sys>(
    log: &'a Rc<PartitionLog<S>>,
    tail: &'a LeaderTail,
    is_wanted: &'a dyn Fn() -> bool,
) -> LocalBoxFuture<'a, Installed> {
    Box::pin(async move {
        let tier = tier_if_tiered(log).ok_or(InstallError::NotTiered)?;
        let installed = async {
            let history = log.remote_reader().load_history(Freshness::Current).await?;
            let copy = tail.last_copy(&history).ok_or(InstallError::NoCopy(tail.start))?;
            install(log, tier, &history, &copy, Some(tail.log_start), is_wanted).await
        };
        let installed = installed.await;
        if log.state() != State::Closed {
            tier.counters.count(&log.topic, |totals| {
                totals.follower_installs += 1;
                totals.follower_install_errors += u64::from(installed.is_err());
            });
        }
        installed
    })
}

/// Makes the empty log of a leader end with the newest remote records, if there are any. Does nothing once
/// `is_wanted` fails.
#[inline(never)]
pub(crate) fn lead_behind_remote<'a, S: Sys>(
    log: &'a Rc<PartitionLog<S>>,
    is_wanted: &'a dyn Fn() -> bool,
) -> LocalBoxFuture<'a, Installed> {
    Box::pin(async move {
        let Some(tier) = tier_if_tiered(log) else { return Ok(()) };
        let history = log.remote_reader().load_history(Freshness::Current).await?;
        // A failed attempt may have left a state that the files do not have.
        log.check_truncation()?;
        let end = log.machine().log_end();
        let Some(copy) = newest_copy(&history).filter(|copy| copy.end > end) else { return Ok(()) };
        if last_epoch_of(&copy) > log.machine().leader_epoch() {
            return Err(InstallError::Deposed);
        }
        install(log, tier, &history, &copy, None, is_wanted).await
    })
}

fn tier_if_tiered<S: Sys>(log: &PartitionLog<S>) -> Option<&RemoteTier<S>> {
    let remote = log.remote.as_ref().filter(|_| log.machine().settings().tiering.is_some())?;
    Some(&remote.tier)
}

/// Downloads the state at the end of `copy`, and replaces the local log with it. Without a `log_start`, the log begins
/// with its first remote record.
#[inline(never)]
fn install<'a, S: Sys>(
    log: &'a Rc<PartitionLog<S>>,
    tier: &'a RemoteTier<S>,
    history: &'a RemoteHistory,
    copy: &'a Readable,
    log_start: Option<Offset>,
    is_wanted: &'a dyn Fn() -> bool,
) -> LocalBoxFuture<'a, Installed> {
    Box::pin(async move {
        let is_wanted = || is_wanted() && log.state() != State::Closed;
        let _permit = tier.installs.acquire(REMOTE_INSTALLS_AT_ONCE_MAX).await;
        if !is_wanted() {
            return Ok(());
        }
        let state = log.remote_reader().download_state(history, copy, log_start).await;
        if is_wanted() {
            let missing = match &state {
                Err(InstallError::Store(
                    error @ StoreError { fault: StoreFault::NotFound | StoreFault::Damaged, .. },
                )) => Some(error.to_string()),
                _ => None,
            };
            tier.counters.set(log.key, |partition| partition.missing = missing);
            install_remote_state(log, &state?, &is_wanted).await?;
        }
        Ok(())
    })
}
