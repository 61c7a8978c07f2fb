//! Answers ListOffsets from the remote tier: searches by time, and the end of the copied records.
//!
//! Unlike a fetch, these wait for the store, up to the request's deadline. They hold no lock meanwhile.

use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{Monotonic, Offset, Timestamp};
use corelane_core::limits::REMOTE_FAILURE_WAIT_MS;
use corelane_core::log::index::{TIME_ENTRY_BYTES, TimeIndex};
use corelane_core::protocol::ErrorCode;
use corelane_core::record::Batches;
use corelane_core::record::search::{FoundRecord, first_at_or_after};
use corelane_core::record::validate::hides_its_times;
use corelane_core::remote::history::Readable;

use super::Freshness;
use super::objects::ReadFailure;
use super::reader::RemoteReader;
use crate::sys::Sys;
use crate::task_sync::{Either, LocalBoxFuture, first_of};

/// The result of a search by time.
pub(in crate::storage) enum Searched {
    Found(FoundRecord),
    /// The records below this offset are older.
    NotBefore(Offset),
}

impl<S: Sys> RemoteReader<S> {
    /// Finds the first remote record from offset `from` on whose timestamp is at or after `time`.
    pub(in crate::storage) fn find_time(
        self: &Rc<Self>,
        time: Timestamp,
        mut from: Offset,
        deadline: Monotonic,
    ) -> LocalBoxFuture<'_, Result<Searched, ErrorCode>> {
        let search = async move {
            loop {
                from = from.max(self.machine.borrow().log_start());
                if !self.machine.borrow().is_remote(from) {
                    return Ok(Searched::NotBefore(from));
                }
                match self.search_segment(time, from).await {
                    Ok(Searched::NotBefore(next)) => from = next,
                    Ok(found) => return Ok(found),
                    // Retention has deleted the segment during the search.
                    Err(_) if !self.machine.borrow().is_remote(from) => {}
                    Err(_) => return Err(ErrorCode::KAFKA_STORAGE_ERROR),
                }
                self.sys.pace_small_step().await;
            }
        };
        Box::pin(async move {
            match first_of(search, self.sys.sleep_until(deadline)).await {
                Either::First(result) => result,
                Either::Second(()) => Err(ErrorCode::REQUEST_TIMED_OUT),
            }
        })
    }

    /// Searches the segment that has offset `from`.
    async fn search_segment(self: &Rc<Self>, time: Timestamp, from: Offset) -> Result<Searched, ReadFailure> {
        let start = async {
            let readable = self.find_segment(from).await?;
            let end = readable.end;
            let is_older = readable.segment.max_timestamp < time;
            Ok(if is_older { end } else { self.scan_start(readable, time, from).await? }..end)
        };
        let mut rest = match start.await {
            Ok(rest) => rest,
            Err(failure) => {
                self.note_failure(&failure).await;
                self.sys.sleep_until(self.sys.now().plus_ms(REMOTE_FAILURE_WAIT_MS)).await;
                return Err(failure);
            }
        };
        while !rest.is_empty() && self.machine.borrow().is_remote(rest.start) {
            let (batches, next) = self.await_batches(rest.start, true).await?;
            if let Some(record) = self.sys.spawn_blocking(move || search_batches(batches, time, from)).await? {
                return Ok(Searched::Found(record));
            }
            rest.start = next;
        }
        Ok(Searched::NotBefore(rest.start))
    }

    /// The offset before which the segment has only older records.
    async fn scan_start(&self, readable: Readable, time: Timestamp, from: Offset) -> Result<Offset, ReadFailure> {
        let segment = self.open_segment(readable, from).await?;
        let base = segment.readable.segment.start;
        // An entry names the last offset of its batch, so one with this very time could lie behind the record.
        let before = Timestamp(time.0.saturating_sub(1));
        let lies_before = |entry: &[u8]| TimeIndex::new(base, entry).last().is_some_and(|it| it.timestamp <= before);
        let window = self.search_index(&segment, segment.manifest.time_index(), TIME_ENTRY_BYTES, &lies_before).await?;
        Ok(TimeIndex::new(base, &window.entries).walk_start(before).max(from).min(segment.readable.end))
    }

    /// The first offset that has no remote copy yet.
    pub(in crate::storage) fn first_uncopied(
        &self,
        deadline: Monotonic,
    ) -> LocalBoxFuture<'_, Result<Offset, ErrorCode>> {
        Box::pin(async move {
            let history = match self.history() {
                Some(history) => history,
                None => match first_of(self.load_history(Freshness::Current), self.sys.sleep_until(deadline)).await {
                    Either::First(loaded) => loaded.map_err(|_| ErrorCode::REPLICA_NOT_AVAILABLE)?,
                    Either::Second(()) => return Err(ErrorCode::REQUEST_TIMED_OUT),
                },
            };
            let machine = self.machine.borrow();
            Ok(history.copied_to(machine.local_start(), machine.lineage()))
        })
    }
}

fn search_batches(batches: Bytes, time: Timestamp, from: Offset) -> Result<Option<FoundRecord>, ReadFailure> {
    let failed = |error: &dyn std::error::Error| ReadFailure::passing(error.to_string());
    for batch in Batches::stored(batches) {
        let batch = batch.map_err(|error| failed(&error))?;
        if batch.header().max_timestamp() >= time || hides_its_times(batch.header()) {
            let batch = batch.upgraded().map_err(|error| failed(&error))?;
            if let Some(record) = first_at_or_after(&batch, time, from).map_err(|error| failed(&error))? {
                return Ok(Some(record));
            }
        }
    }
    Ok(None)
}
