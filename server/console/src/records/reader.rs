//! Fetches records without disturbing other clients: one small fetch at a time, at a bounded rate.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use corelane_client::{Aborted, FetchedBatch};
use corelane_core::base::{Offset, PartitionIndex};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::FetchRequest;
use corelane_core::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use corelane_core::protocol::messages::fetch_response::PartitionData;
use corelane_core::record::{Batch, BatchError, Batches};
use corelane_tokio_client::Client;
use tokio::sync::{Mutex, SemaphorePermit};
use tokio::time::{Instant, sleep, sleep_until};

use crate::context::Context;
use crate::failure::{Failure, Result, check, only};
use crate::kafka::{EARLIEST, Topic, no_retry};
use crate::limits::{BATCH_BYTES_MAX, FETCH_BYTES_MAX, TIME_SLICE_MAX, WARNINGS_MAX};

/// The last version of Fetch that names topics.
const FETCH_VERSION_MAX: i16 = 12;
/// Timers fire up to this much late. The pacer makes up for that, and for no longer pause.
const TIMER_SLACK: Duration = Duration::from_millis(2);

/// Spreads the fetches of all users evenly over time.
pub(crate) struct Pacer {
    bytes_per_second: u64,
    next: Mutex<Instant>,
}

impl Pacer {
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second: bytes_per_second.max(1), next: Mutex::new(Instant::now()) }
    }

    async fn wait(&self) {
        let next = *self.next.lock().await;
        if next > Instant::now() {
            sleep_until(next).await;
        }
    }

    async fn charge(&self, bytes: usize) {
        let cost = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        let mut next = self.next.lock().await;
        *next = (*next).max(Instant::now() - TIMER_SLACK) + cost;
    }
}

/// The result of one fetch.
pub(crate) struct Fetched {
    /// The batches with records for the user: no markers, and nothing aborted if that was asked for.
    pub(crate) batches: VecDeque<Batch>,
    /// The offset to fetch next. It is always beyond the requested one.
    pub(crate) next: i64,
}

/// Reads the records of the topic that a request names.
pub(crate) struct Reader<'a> {
    pub(crate) topic: Topic,
    pub(super) client: &'a Client,
    pub(super) is_committed: bool,
    pub(super) warnings: BTreeSet<String>,
    pacer: &'a Pacer,
    slice_start: Instant,
    _permit: SemaphorePermit<'a>,
}

impl<'a> Reader<'a> {
    pub(crate) async fn new(context: &'a Context) -> Result<Self> {
        Ok(Self {
            topic: Topic::find(&context.client, &context.input.name("topic")?).await?,
            client: &context.client,
            is_committed: context.input.has("committed"),
            warnings: BTreeSet::new(),
            pacer: &context.console.pacer,
            slice_start: Instant::now(),
            _permit: context.reader_permit().await?,
        })
    }

    /// Tells the user that the result is not complete.
    pub(super) fn warn(&mut self, warning: String) {
        if self.warnings.len() < WARNINGS_MAX {
            self.warnings.insert(warning);
        }
    }

    /// Pauses after a time slice. The byte rate alone would let small or compressed records occupy a whole core.
    pub(crate) async fn share_thread(&mut self) {
        if self.slice_start.elapsed() > TIME_SLICE_MAX {
            sleep(TIME_SLICE_MAX).await;
            self.slice_start = Instant::now();
        }
    }

    pub(crate) async fn fetch(&mut self, partition: i32, offset: i64) -> Result<Fetched> {
        let data = self.request(partition, offset).await?;
        self.slice_start = Instant::now();
        let mut fetched = Fetched { batches: VecDeque::new(), next: offset };
        if data.error_code == ErrorCode::OFFSET_OUT_OF_RANGE {
            fetched.next = self.topic.offsets(self.client, EARLIEST).await.of(partition)?;
            self.warn(format!("Records of partition {partition} were deleted before they could be read."));
        } else {
            check(data.error_code, None)?;
            let records = data.records.clone().unwrap_or_default();
            self.pacer.charge(records.len()).await;
            if records.is_empty() {
                // Compaction has left nothing between the offset and the end.
                fetched.next = if self.is_committed { data.last_stable_offset.0 } else { data.high_watermark.0 };
            }
            let mut aborted = Aborted::new(&data);
            for batch in Batches::readable(records) {
                let batch = match batch {
                    Ok(batch) => batch,
                    Err(BatchError::Incomplete { .. }) => break,
                    Err(error) => return Err(unreadable(partition, fetched.next, &error.to_string())),
                };
                fetched.next = batch.header().last_offset().0.saturating_add(1);
                if aborted.admits(&batch) {
                    fetched.batches.push_back(batch);
                }
            }
        }
        if fetched.next > offset { Ok(fetched) } else { Err(Self::missing(partition, offset)) }
    }

    /// Decompresses a batch. Its records before `from` are hidden.
    pub(crate) fn open(&self, partition: i32, batch: Batch, from: i64) -> Result<FetchedBatch> {
        let base = batch.header().base_offset().0;
        if !batch.is_crc_valid() {
            return Err(unreadable(partition, base, "its checksum is wrong"));
        }
        let topic = self.topic.name.raw().into();
        FetchedBatch::open_within(topic, PartitionIndex(partition), batch, Offset(from), BATCH_BYTES_MAX)
            .map_err(|reason| unreadable(partition, base, &reason.to_string()))
    }

    /// The batch whose first visible record is the one at an offset.
    pub(crate) async fn batch_at(&mut self, partition: i32, offset: i64) -> Result<FetchedBatch> {
        let batch = self.fetch(partition, offset).await?.batches.pop_front();
        let batch = batch.map(|batch| self.open(partition, batch, offset)).transpose()?;
        let is_there = |batch: &FetchedBatch| batch.records().next().is_some_and(|(first, ..)| first.0 == offset);
        batch.filter(is_there).ok_or_else(|| Self::missing(partition, offset))
    }

    pub(crate) fn missing(partition: i32, offset: i64) -> Failure {
        Failure::not_found(format!("Partition {partition} has no record at offset {offset}. It may have been deleted."))
    }

    async fn request(&self, partition: i32, fetch_offset: i64) -> Result<PartitionData> {
        let wanted =
            FetchPartition { partition, fetch_offset, partition_max_bytes: FETCH_BYTES_MAX, ..Default::default() };
        let topic = FetchTopic { topic: (&self.topic.name).into(), partitions: vec![wanted], ..Default::default() };
        let request =
            FetchRequest { isolation_level: self.is_committed.into(), topics: vec![topic], ..Default::default() };
        loop {
            self.pacer.wait().await;
            let leader = self.topic.leader(partition)?;
            let response = self.client.call_until(leader, request.clone(), FETCH_VERSION_MAX, no_retry).await?;
            check(response.error_code, None)?;
            let data = only(response.responses).and_then(|topic| only(topic.partitions));
            let has_records = data.as_ref().is_ok_and(|data| data.records.as_ref().is_some_and(|it| !it.is_empty()));
            if has_records || response.throttle_time_ms <= 0 {
                return data;
            }
            // A user over their quota gets an empty response (KIP-219), which must not pass for the end of the log.
            sleep(Duration::from_millis(response.throttle_time_ms.unsigned_abs().into())).await;
        }
    }
}

fn unreadable(partition: i32, offset: i64, reason: &str) -> Failure {
    Failure::invalid(format!(
        "The console cannot read the batch at offset {offset} of partition {partition}: {reason}."
    ))
}
