//! Fetches records without disturbing other clients: one small fetch at a time, at a bounded rate.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::time::Duration;

use corelane_client::{Aborted, AdminRequest, FetchedBatch};
use corelane_core::base::{Offset, PartitionIndex, TopicId};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::FetchRequest;
use corelane_core::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use corelane_core::protocol::messages::fetch_response::PartitionData;
use corelane_core::record::{Batch, BatchError, Batches};
use corelane_tokio_client::Client;
use tokio::sync::{Mutex, SemaphorePermit};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Query, State};
use crate::context::Context;
use crate::failure::{Failure, Result, check, only};
use crate::kafka::{EARLIEST, Topic};
use crate::limits::search::{EMPTY_FETCH_RETRIES_MAX, PREFETCHED_PARTITIONS_MAX};
use crate::limits::{BATCH_BYTES_MAX, FETCH_BYTES_MAX, TIME_SLICE_MAX, WARNINGS_MAX};
use crate::text::Text;

/// The last version of Fetch that names topics.
const FETCH_BY_NAME_VERSION_MAX: i16 = 12;
/// Timers fire up to this much late. The pacer makes up for that, and for no longer pause.
const TIMER_SLACK: Duration = Duration::from_millis(2);
const EMPTY_FETCH_PAUSE: Duration = Duration::from_millis(100);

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
    pub(crate) batches: VecDeque<(Batch, State)>,
    /// The offset to fetch next. It is always beyond the requested one.
    pub(crate) next: i64,
}

/// Reads the records of the topic that a request names.
pub(crate) struct Reader<'a> {
    pub(crate) topic: Topic,
    pub(super) client: &'a Client,
    pub(crate) is_committed: bool,
    pub(crate) warnings: BTreeSet<String>,
    /// The last fetch got no records, although the log goes on. They may come later.
    pub(crate) is_withheld: bool,
    /// Partitions and offsets that are likely to be read soon. They fill the room that the next fetch has left.
    pub(super) upcoming: Vec<(i32, i64)>,
    prefetched: BTreeMap<(i32, i64), PartitionData>,
    pacer: &'a Pacer,
    slice_start: Instant,
    _permit: SemaphorePermit<'a>,
}

impl<'a> Reader<'a> {
    pub(crate) async fn new(context: &'a Context) -> Result<Self> {
        let reader = Self::of_topic(context, &context.input.name("topic")?).await?;
        reader.topic.check_id(context.input.get("topic_id"))?;
        Ok(reader)
    }

    pub(crate) async fn of_topic(context: &'a Context, topic: &Text) -> Result<Self> {
        Ok(Self {
            topic: Topic::find(&context.client, topic).await?,
            client: &context.client,
            is_committed: context.input.has("committed"),
            warnings: BTreeSet::new(),
            is_withheld: false,
            upcoming: Vec::new(),
            prefetched: BTreeMap::new(),
            pacer: &context.console.pacer,
            slice_start: Instant::now(),
            _permit: context.reader_permit().await?,
        })
    }

    /// Forgets the partitions that a query leaves out.
    pub(super) fn restrict(&mut self, query: &Query) -> Result<()> {
        if let Some(partition) = query.partition {
            self.topic.leader(partition)?;
            self.topic.partitions.retain(|index, _| *index == partition);
        }
        Ok(())
    }

    /// Tells the user that the result is not complete.
    pub(super) fn warn(&mut self, warning: String) {
        if self.warnings.len() < WARNINGS_MAX {
            self.warnings.insert(warning);
        }
    }

    /// Pauses after a time slice. The byte rate alone would let small or compressed records occupy a whole core.
    /// Returns whether it has paused.
    pub(crate) async fn share_thread(&mut self) -> bool {
        let is_due = self.slice_start.elapsed() > TIME_SLICE_MAX;
        if is_due {
            sleep(TIME_SLICE_MAX).await;
            self.slice_start = Instant::now();
        }
        is_due
    }

    pub(crate) async fn fetch(&mut self, partition: i32, offset: i64) -> Result<Fetched> {
        // Only a fetch of committed records lists the aborted transactions. It still has their batches.
        let mut data = self.request_stable(partition, offset).await?;
        let is_stable = self.is_committed || has_records(&data) || offset < data.last_stable_offset.0;
        if !is_stable {
            (data, _) = self.request(partition, offset, false, &[]).await?;
        }
        let mut fetched = Fetched { batches: VecDeque::new(), next: offset };
        let withheld_end = withheld_until(&data, offset, is_stable);
        self.is_withheld = withheld_end.is_some();
        if data.error_code == ErrorCode::OFFSET_OUT_OF_RANGE {
            fetched.next = self.topic.offsets(self.client, EARLIEST).await.of(partition)?;
            self.warn(format!("Records of partition {partition} were deleted before they could be read."));
        } else {
            check(data.error_code, None)?;
            let records = data.records.clone().unwrap_or_default();
            if let Some(end) = withheld_end {
                fetched.next = end;
                self.warn(Self::withheld(partition, offset).to_string());
            }
            let mut aborted = Aborted::new(&data);
            for batch in Batches::readable(records) {
                let batch = match batch {
                    Ok(batch) => batch,
                    Err(BatchError::Incomplete { .. }) => break,
                    Err(error) => return Err(unreadable(partition, fetched.next, &error.to_string())),
                };
                fetched.next = batch.header().last_offset().0.saturating_add(1);
                let state = if aborted.admits(&batch) { State::Committed } else { State::Aborted };
                fetched.batches.push_back((batch, state));
            }
            if !is_stable {
                self.find_outcomes(partition, &mut fetched.batches, fetched.next, data.high_watermark.0).await?;
            }
            fetched.batches.retain(|(batch, state)| {
                !batch.header().attributes().is_control() && (*state == State::Committed || !self.is_committed)
            });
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
        Ok(self.batch_and_state_at(partition, offset).await?.0)
    }

    pub(crate) async fn batch_and_state_at(&mut self, partition: i32, offset: i64) -> Result<(FetchedBatch, State)> {
        let missing = || Self::missing(partition, offset);
        let mut fetched = self.fetch(partition, offset).await?;
        if self.is_withheld {
            return Err(Self::withheld(partition, offset));
        }
        let (batch, state) = fetched.batches.pop_front().ok_or_else(missing)?;
        let batch = self.open(partition, batch, offset)?;
        let is_there = batch.records().next().is_some_and(|(first, ..)| first.0 == offset);
        is_there.then_some((batch, state)).ok_or_else(missing)
    }

    pub(crate) fn missing(partition: i32, offset: i64) -> Failure {
        Failure::not_found(format!("Partition {partition} has no record at offset {offset}. It may have been deleted."))
    }

    pub(crate) fn withheld(partition: i32, offset: i64) -> Failure {
        Failure::not_found(format!(
            "The broker sends no records of partition {partition} from offset {offset} on. \
             Its storage may be slow, or compaction has removed them."
        ))
    }

    pub(super) fn has_prefetched(&self, position: (i32, i64)) -> bool {
        self.prefetched.contains_key(&position)
    }

    /// The records below the last stable offset.
    async fn request_stable(&mut self, partition: i32, offset: i64) -> Result<PartitionData> {
        let mut upcoming = mem::take(&mut self.upcoming);
        if let Some(data) = self.prefetched.remove(&(partition, offset)) {
            return Ok(data);
        }
        let leader = |partition| self.topic.partitions.get(&partition).map(|it| it.leader_id);
        upcoming.retain(|position| leader(position.0) == leader(partition) && !self.has_prefetched(*position));
        upcoming.truncate(PREFETCHED_PARTITIONS_MAX.saturating_sub(self.prefetched.len()));
        let (data, others) = self.request(partition, offset, true, &upcoming).await?;
        self.slice_start = Instant::now();
        if record_bytes(&data) + others.iter().map(record_bytes).sum::<usize>() <= FETCH_BYTES_MAX as usize {
            for other in others {
                // A partition that found no room has no batch, or only the beginning of one.
                let first = Batches::readable(other.records.clone().unwrap_or_default()).next();
                let position = upcoming.iter().find(|position| position.0 == other.partition_index.0);
                if let (Some(Ok(_)), Some(position)) = (first, position) {
                    self.prefetched.insert(*position, other);
                }
            }
        }
        Ok(data)
    }

    /// Returns the data of the partition, and that of the others. They must have the same leader.
    pub(super) async fn request(
        &self,
        partition: i32,
        offset: i64,
        is_committed: bool,
        others: &[(i32, i64)],
    ) -> Result<(PartitionData, Vec<PartitionData>)> {
        let wanted = |&(partition, fetch_offset): &(i32, i64)| FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: FETCH_BYTES_MAX,
            ..Default::default()
        };
        let partitions = [(partition, offset)].iter().chain(others).map(wanted).collect();
        let topics = vec![FetchTopic { topic: (&self.topic.name).into(), topic_id: self.topic.id, partitions }];
        // A fetch by id cannot get the records of a newer topic with this name.
        let version_max = if self.topic.id == TopicId::ZERO { FETCH_BY_NAME_VERSION_MAX } else { i16::MAX };
        let isolation_level = is_committed.into();
        let mut request = FetchRequest { isolation_level, max_bytes: FETCH_BYTES_MAX, topics, ..Default::default() };
        let mut retries = 0..EMPTY_FETCH_RETRIES_MAX;
        loop {
            self.pacer.wait().await;
            let leader = self.topic.leader(partition)?;
            let fetch = AdminRequest::new(leader, request.clone()).version_max(version_max);
            let response = self.client.run(fetch).await?;
            check(response.error_code, None)?;
            let all: Vec<_> = response.responses.into_iter().flat_map(|topic| topic.partitions).collect();
            self.pacer.charge(all.iter().map(record_bytes).sum()).await;
            let (own, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|data| data.partition_index.0 == partition);
            if own.iter().any(has_records) || (response.throttle_time_ms <= 0 && !others.iter().any(has_records)) {
                let own = only(own)?;
                if withheld_until(&own, offset, is_committed).is_none() || retries.next().is_none() {
                    return Ok((own, others));
                }
                sleep(EMPTY_FETCH_PAUSE).await;
            }
            // The others may have taken the room.
            request.topics.iter_mut().for_each(|topic| topic.partitions.truncate(1));
            // A user over their quota gets an empty response (KIP-219), which must not pass for the end of the log.
            sleep(Duration::from_millis(response.throttle_time_ms.unsigned_abs().into())).await;
        }
    }
}

fn record_bytes(data: &PartitionData) -> usize {
    data.records.as_ref().map_or(0, |records| records.len())
}

fn has_records(data: &PartitionData) -> bool {
    record_bytes(data) > 0
}

/// The end of the log, if a fetch before it has no records. Kafka answers so when its tiered storage is slow, and older
/// versions also after they have compacted the last records away.
fn withheld_until(data: &PartitionData, offset: i64, is_committed: bool) -> Option<i64> {
    let end = if is_committed { data.last_stable_offset.0 } else { data.high_watermark.0 };
    (data.error_code.is_none() && !has_records(data) && offset < end).then_some(end)
}

fn unreadable(partition: i32, offset: i64, reason: &str) -> Failure {
    Failure::invalid(format!(
        "The console cannot read the batch at offset {offset} of partition {partition}: {reason}."
    ))
}
