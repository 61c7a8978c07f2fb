//! Answers ListOffsets version 0, which requests the base offsets of segments by the time of their last write.

use std::io;

use corelane_core::base::{Offset, Timestamp};
use corelane_core::log::segment_offsets::{SegmentTime, SegmentTimes};
use corelane_core::protocol::ErrorCode;
use corelane_core::replication::PartitionKey;

use super::{LogOrError, readable};
use crate::storage::local::Reader;
use crate::storage::log::PartitionLog;
use crate::sys::Sys;

/// A request for first offsets of segments in one partition.
#[derive(Clone, Copy, Debug)]
pub struct SegmentsItem {
    pub partition: PartitionKey,
    /// The time that selects the segments.
    pub time: SegmentTime,
    /// Maximum number of offsets.
    pub count_max: usize,
}

/// Finds the first offsets of segments, the largest first, and the end of the log.
pub(crate) async fn segment_offsets<S: Sys>(log: LogOrError<S>, item: SegmentsItem) -> Result<Vec<Offset>, ErrorCode> {
    let log = readable(log)?;
    let reader = log.local.reader().await;
    let times = log.segment_times(&reader).await.map_err(|error| {
        tracing::error!(partition = %log.name, %error, "segments could not be looked at");
        ErrorCode::KAFKA_STORAGE_ERROR
    })?;
    Ok(times.offsets(item.time, item.count_max))
}

impl<S: Sys> PartitionLog<S> {
    async fn segment_times(&self, reader: &Reader<S>) -> io::Result<SegmentTimes> {
        let bases: Vec<Offset> = self.machine.borrow().segments().iter().map(|segment| segment.base).collect();
        let mut segments = Vec::with_capacity(bases.len() + 1);
        let log_start = self.machine.borrow().log_start();
        if bases.first().is_some_and(|first| log_start < *first) && self.machine.borrow().is_remote(log_start) {
            // The remote records count as one old segment, so a client never begins too late.
            segments.push((log_start, Timestamp(0)));
        }
        for base in bases {
            segments.push((base, reader.modified(base).await?));
        }
        let machine = self.machine.borrow();
        Ok(SegmentTimes {
            segments,
            log_start: machine.log_start(),
            end: (machine.active().bytes > 0).then(|| (machine.log_end(), self.sys.wall())),
            high_watermark: machine.high_watermark(),
        })
    }
}
