//! Answers ListOffsets from version 1 on.

use std::rc::Rc;

use corelane_core::base::{LeaderEpoch, Monotonic, Offset, Timestamp};
use corelane_core::protocol::ErrorCode;
use corelane_core::record::search::FoundRecord;
use corelane_core::replication::PartitionKey;

use super::{LogOrError, check_epoch, open, readable};
use crate::storage::log::PartitionLog;
use crate::storage::remote::Searched;
use crate::sys::Sys;

/// An offset to look up (ListOffsets).
#[derive(Clone, Copy, Debug)]
pub struct ListItem {
    pub partition: PartitionKey,
    /// The record whose offset is wanted.
    pub target: ListTarget,
    /// Leader epoch that the client knows.
    pub current_epoch: LeaderEpoch,
    /// Looks only below the last stable offset.
    pub committed_only: bool,
    /// The client is a follower, so its latest offset is the end of the log.
    pub is_follower: bool,
    /// The end of the wait for the remote store.
    pub deadline: Monotonic,
}

/// The records that ListOffsets can look for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListTarget {
    /// The first offset.
    Earliest,
    /// The high watermark, or the last stable offset.
    Latest,
    /// The record with the largest timestamp. As in Kafka, only local records count.
    MaxTimestamp,
    /// The first record at or after a time.
    AtOrAfter(Timestamp),
    /// The first offset on the broker's own disk.
    EarliestLocal,
    /// The last offset that has a remote copy.
    LatestCopied,
    /// The first offset that has no remote copy.
    EarliestUncopied,
    /// The end of the compacted part. Every replica answers for its own log.
    Cleaned,
    /// The first offset of this replica, which may be a follower.
    ReplicaStart,
    /// The first offset on this replica's disk.
    ReplicaLocalStart,
    /// The end of this replica's log.
    ReplicaEnd,
}

impl ListTarget {
    /// Converts the target into one that followers answer too, if there is such a target.
    pub(crate) fn of_any_replica(self) -> Self {
        match self {
            Self::Earliest => Self::ReplicaStart,
            Self::EarliestLocal => Self::ReplicaLocalStart,
            Self::Latest => Self::ReplicaEnd,
            other => other,
        }
    }

    fn needs_leader(self) -> bool {
        !matches!(self, Self::Cleaned | Self::ReplicaStart | Self::ReplicaLocalStart | Self::ReplicaEnd)
    }
}

/// The result of an offset lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListResult {
    pub error: ErrorCode,
    /// Timestamp of the record found, or −1.
    pub timestamp: Timestamp,
    /// The offset, or −1.
    pub offset: Offset,
    /// Epoch under which it was appended, or −1.
    pub epoch: LeaderEpoch,
}

impl ListResult {
    /// No offset, with or without an error.
    fn empty(error: ErrorCode) -> Self {
        Self { error, timestamp: Timestamp::NONE, offset: Offset(-1), epoch: LeaderEpoch::NONE }
    }
}

/// Looks up an offset.
pub(crate) async fn list_offset<S: Sys>(log: LogOrError<S>, item: ListItem) -> ListResult {
    let listed = match log {
        Ok(log) => list(&log, item).await,
        Err(error) => Err(error),
    };
    listed.unwrap_or_else(ListResult::empty)
}

/// Refuses a request that this log may not answer. It must be repeated after each wait.
fn check<S: Sys>(log: &Rc<PartitionLog<S>>, item: ListItem) -> Result<(), ErrorCode> {
    let log = if item.target.needs_leader() { readable(Ok(Rc::clone(log))) } else { open(Rc::clone(log)) }?;
    check_epoch(&log, item.current_epoch)
}

async fn list<S: Sys>(log: &Rc<PartitionLog<S>>, item: ListItem) -> Result<ListResult, ErrorCode> {
    check(log, item)?;
    let found = |timestamp, offset| {
        let epoch = log.machine.borrow().epochs().epoch_of(offset).unwrap_or(LeaderEpoch::NONE);
        ListResult { error: ErrorCode::NONE, timestamp, offset, epoch }
    };
    let offset = match item.target {
        ListTarget::MaxTimestamp | ListTarget::AtOrAfter(_) => {
            let record = Box::pin(search(log, item)).await?;
            let record = record.filter(|record| record.offset < log.visible_end(item.committed_only));
            return Ok(record.map_or(ListResult::empty(ErrorCode::NONE), |it| found(it.timestamp, it.offset)));
        }
        ListTarget::LatestCopied | ListTarget::EarliestUncopied => {
            if log.machine.borrow().settings().tiering.is_none() {
                return Ok(ListResult::empty(ErrorCode::NONE));
            }
            let uncopied = log.remote_reader().first_uncopied(item.deadline).await?;
            check(log, item)?;
            match item.target {
                ListTarget::EarliestUncopied => uncopied,
                _ if uncopied > log.machine.borrow().log_start() => uncopied.plus(-1),
                _ => return Ok(ListResult::empty(ErrorCode::NONE)),
            }
        }
        ListTarget::ReplicaStart => log.machine.borrow().log_start(),
        ListTarget::ReplicaLocalStart => log.machine.borrow().local_start(),
        ListTarget::ReplicaEnd => log.machine.borrow().written(),
        ListTarget::Earliest | ListTarget::EarliestLocal | ListTarget::Latest | ListTarget::Cleaned => {
            let _reader = log.local.reader().await;
            check(log, item)?;
            let machine = log.machine.borrow();
            match item.target {
                ListTarget::Latest => {
                    let end = if item.is_follower {
                        machine.end_for_followers()
                    } else {
                        log.visible_end(item.committed_only)
                    };
                    return Ok(ListResult {
                        offset: end,
                        epoch: machine.leader_epoch(),
                        ..ListResult::empty(ErrorCode::NONE)
                    });
                }
                ListTarget::Cleaned if log.jobs.cleaning.is_damaged() => return Err(ErrorCode::CORRUPT_MESSAGE),
                ListTarget::Cleaned => log.jobs.cleaning.cleaned_to().unwrap_or(Offset(0)).max(machine.log_start()),
                ListTarget::EarliestLocal => machine.local_start(),
                _ => machine.log_start(),
            }
        }
    };
    Ok(found(Timestamp::NONE, offset))
}

/// Finds a record by its time: among the remote ones first, and without a lock.
async fn search<S: Sys>(log: &Rc<PartitionLog<S>>, item: ListItem) -> Result<Option<FoundRecord>, ErrorCode> {
    let mut from = Offset(0);
    let is_remote_left = |from: Offset| {
        let machine = log.machine.borrow();
        machine.is_remote(from.max(machine.log_start()))
    };
    loop {
        if let ListTarget::AtOrAfter(time) = item.target
            && is_remote_left(from)
        {
            match log.remote_reader().find_time(time, from, item.deadline).await? {
                Searched::Found(record) => return check(log, item).map(|()| Some(record)),
                Searched::NotBefore(offset) => from = offset,
            }
        }
        let _permit = log.local.files.open_files.permit_search().await;
        let reader = log.local.reader().await;
        check(log, item)?;
        let end = log.visible_end(item.committed_only);
        let record = match item.target {
            // Local retention has removed segments during the wait, so search the remote ones again.
            ListTarget::AtOrAfter(_) if is_remote_left(from) => continue,
            ListTarget::AtOrAfter(time) => reader.find_time(time, end).await,
            _ => reader.find_max_timestamp(end).await,
        };
        return record.map_err(|error| {
            tracing::error!(partition = %log.name, %error, "log could not be searched");
            ErrorCode::KAFKA_STORAGE_ERROR
        });
    }
}
