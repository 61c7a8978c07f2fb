//! Joins the remote records of a log with its local ones, for fetches and for share partitions.

use std::io;
use std::rc::Rc;

use corelane_core::base::Offset;
use corelane_core::log::aborted::AbortedTransaction;
use corelane_core::protocol::ErrorCode;

use super::{ReadItem, ReadResult};
use crate::storage::local::{BatchList, BatchQuery, Segments};
use crate::storage::log::PartitionLog;
use crate::storage::remote::{Lookup, RemoteAborts, RemoteObserver, RemoteQuery};
use crate::storage::state::State;
use crate::sys::Sys;

/// Completes the result for a consumer at a remote offset. Returns the local offset at which the search goes on, if
/// compaction has left no remote record for it.
pub(super) async fn find_remote<S: Sys>(
    log: &Rc<PartitionLog<S>>,
    segments: &Segments<S>,
    item: &ReadItem,
    aborted_max: usize,
    result: &mut ReadResult<S::File>,
) -> io::Result<Option<Offset>> {
    let mut query = RemoteQuery {
        offset: item.wanted.offset,
        end: if item.committed_only { result.last_stable_offset } else { result.high_watermark },
        bytes_max: u64::try_from(item.wanted.bytes_max).unwrap_or(0),
        committed_only: item.committed_only,
    };
    result.is_remote = true;
    if item.is_held_back {
        return Ok(None);
    }
    match log.remote_reader().find(&mut query) {
        Lookup::Found(records, aborts) => {
            result.aborted = all_aborted(segments, aborts, aborted_max).await?;
            result.remote = Some(Box::new(records));
            result.goes_on = true;
        }
        Lookup::Local => return Ok(Some(query.offset)),
        Lookup::Hidden | Lookup::Pending => {}
        // Java, librdkafka and franz-go all repeat the fetch at the same offset.
        Lookup::Failed(_) => *result = ReadResult::failed(ErrorCode::KAFKA_STORAGE_ERROR),
    }
    Ok(None)
}

/// Adds the aborted transactions whose markers are local. `None` if there are more than `count_max` in all.
async fn all_aborted<S: Sys>(
    segments: &Segments<S>,
    RemoteAborts { listed: mut aborted, local_search }: RemoteAborts,
    count_max: usize,
) -> io::Result<Option<Vec<AbortedTransaction>>> {
    if let Some(offsets) = local_search {
        let Some(local) = segments.aborted_up_to(Offset(0), offsets.start, offsets.end, count_max).await? else {
            return Ok(None);
        };
        aborted.extend(local);
    }
    Ok((aborted.len() <= count_max).then_some(aborted))
}

impl<S: Sys> PartitionLog<S> {
    /// Lists visible batches. The list is empty if the first offset is outside the log.
    pub(crate) async fn list_batches(&self, query: &BatchQuery) -> io::Result<BatchList<S::File>> {
        let reader = self.local.reader().await;
        let mut from = query.offsets.start;
        let visible_end = self.visible_end(query.committed_only);
        let mut list = BatchList::empty_at(from);
        if self.machine.borrow().is_remote(from) {
            match Box::pin(self.list_remote(&reader, query, visible_end, &mut list)).await? {
                Some(local) => from = local,
                None => return Ok(list),
            }
        }
        reader.list_batches(query, from, visible_end, list).await
    }

    /// Lists remote batches. Returns the local offset at which the list begins instead, if compaction has left none.
    async fn list_remote(
        &self,
        segments: &Segments<S>,
        query: &BatchQuery,
        end: Offset,
        list: &mut BatchList<S::File>,
    ) -> io::Result<Option<Offset>> {
        let BatchQuery { bytes_max, committed_only, .. } = *query;
        let mut remote = RemoteQuery { offset: query.offsets.start, end, bytes_max, committed_only };
        match self.remote_reader().find(&mut remote) {
            Lookup::Found(records, aborts) => {
                let aborted = all_aborted(segments, aborts, usize::MAX).await?.unwrap_or_default();
                // After an eviction the list stays empty, and the next one starts a download.
                if let Some(batches) = records.bytes() {
                    list.add_remote(query, batches, &aborted);
                }
            }
            Lookup::Local => return Ok(Some(remote.offset)),
            Lookup::Hidden => list.skip_to(remote.offset.min(end)),
            Lookup::Pending => list.is_pending = true,
            Lookup::Failed(failure) => return Err(io::Error::other(failure)),
        }
        Ok(None)
    }
}

impl<S: Sys> RemoteObserver for PartitionLog<S> {
    fn is_closed(&self) -> bool {
        self.state() == State::Closed
    }

    fn download_ended(&self) {
        self.fire_remote_watches();
    }
}
