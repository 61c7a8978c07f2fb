//! The partitions of one subscription, and the last result for each.
//!
//! A row is *touched* while it may differ from the last response. Apart from a full request and its response, all work
//! here is on touched rows. A row stays touched after a response that has records or an error for it.
//!
//! A request makes its passes in steps. Only notices come between them, and those add touched rows at the end.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use corelane_core::base::{Offset, ShardId, TopicId};
use corelane_core::fetch_session::Wanted;
use corelane_core::protocol::ErrorCode;

use crate::request::handover::SessionKey;
use crate::shard::notices::{Change, Finding, Found, RowId};
use crate::storage::{PartitionKey, ReadResult, read};

/// Whether two partitions belong to one topic. A shared name is compared by pointer, so its length does not matter.
pub(crate) fn is_same_topic((a_name, a): &SessionKey, (b_name, b): &SessionKey) -> bool {
    a.topic == b.topic
        && match (a_name, b_name) {
            (Some(a), Some(b)) => Arc::ptr_eq(a, b) || a == b,
            (a, b) => a.is_none() && b.is_none(),
        }
}

/// Maps partitions to the shards that own them.
pub(crate) trait Router<File> {
    /// The id of the topic of `key`, if the client may read it. `count` is the number of requested partitions.
    fn topic(&self, key: &SessionKey, count: usize) -> Result<TopicId, ErrorCode>;
    /// The owner of a partition, or the result that refuses it.
    fn owner(&self, partition: PartitionKey) -> Result<ShardId, Box<ReadResult<File>>>;
}

/// A partition of a response.
pub(crate) struct Taken<File> {
    pub(crate) key: SessionKey,
    pub(crate) wanted: Wanted,
    /// The partition that `key` resolves to, if it has an owner.
    pub(crate) partition: Option<PartitionKey>,
    pub(crate) result: ReadResult<File>,
}

/// A pass that finds the owners of rows.
pub(crate) struct Routing {
    pub(super) numbers: Vec<u32>,
    /// The decision on the last topic, which holds for the rows up to `topic_end`.
    topic: Result<TopicId, ErrorCode>,
    topic_end: usize,
}

struct Row<File> {
    key: SessionKey,
    wanted: Wanted,
    source: Option<(ShardId, PartitionKey)>,
    stamp: u64,
    found: Option<Found<File>>,
    /// The log has changed since `found`, which still serves the request in progress.
    is_stale: bool,
    /// The high watermark in the last response.
    sent_high_watermark: Option<Offset>,
    is_touched: bool,
    /// A response has taken a result that lasts, and nothing has touched the row since.
    is_settled: bool,
    is_free: bool,
    /// The last full request that listed this row, and the row that followed it there.
    listed_in: u64,
    successor: u32,
}

impl<File> Row<File> {
    fn lacks_result(&self) -> bool {
        self.is_stale || self.found.as_ref().is_none_or(|found| found.offset != self.wanted.offset)
    }

    fn is_indexed_as(&self, key: &SessionKey) -> bool {
        !self.is_free && self.key.1.index == key.1.index && is_same_topic(&self.key, key)
    }
}

/// The name comes last, so that a long one is not compared again for each of its partitions.
type IndexKey = (PartitionKey, Option<Arc<str>>);

fn index_key((name, partition): &SessionKey) -> IndexKey {
    (*partition, name.clone())
}

/// The rows of one subscription.
pub(crate) struct Table<File> {
    rows: Vec<Row<File>>,
    index: BTreeMap<IndexKey, u32>,
    free: Vec<u32>,
    touched: Vec<u32>,
    /// The rows of the last full request, in its order.
    listed: Vec<u32>,
    full_requests: u64,
    stamps: u64,
    /// For each shard, the number of rows that it serves.
    owned: Vec<u32>,
    /// Changes that the owners have not been sent.
    changes: BTreeMap<ShardId, Vec<Change>>,
    /// The owner must get each new fetch offset, because it is a follower's acknowledgement.
    is_of_follower: bool,
    /// A request has its offsets, and has not taken its results yet.
    is_collecting: bool,
}

impl<File> Table<File> {
    pub(crate) fn new(shards: u16, is_of_follower: bool) -> Self {
        Self {
            rows: Vec::new(),
            index: BTreeMap::new(),
            free: Vec::new(),
            touched: Vec::new(),
            listed: Vec::new(),
            full_requests: 0,
            stamps: 0,
            owned: vec![0; shards.into()],
            changes: BTreeMap::new(),
            is_of_follower,
            is_collecting: false,
        }
    }

    /// The number of subscribed partitions.
    pub(crate) fn len(&self) -> usize {
        self.rows.len() - self.free.len()
    }

    /// The number of allocated rows, including free ones.
    pub(crate) fn capacity(&self) -> usize {
        self.rows.len()
    }

    /// The partitions of the last full request, each once.
    pub(crate) fn listed(&self) -> Vec<(SessionKey, Wanted)> {
        self.listed.iter().map(|row| &self.rows[*row as usize]).map(|row| (row.key.clone(), row.wanted)).collect()
    }

    /// The shards that serve its partitions.
    pub(crate) fn owners(&self) -> impl Iterator<Item = ShardId> {
        (0..).zip(&self.owned).filter(|(_, rows)| **rows > 0).map(|(shard, _)| ShardId(shard))
    }

    /// Begins to replace the partitions with the `count` ones of a full request.
    pub(crate) fn begin_list(&mut self, count: usize) {
        self.full_requests += 1;
        self.listed.clear();
        self.rows.reserve_exact(count.saturating_sub(self.rows.len()));
    }

    /// Adds the next of them. As in Kafka, a repeated partition has the place of its first entry and the values of its
    /// last.
    pub(crate) fn list(&mut self, wanted: &[(SessionKey, Wanted)]) {
        for (key, wanted) in wanted {
            // Clients keep the order of their partitions, or rotate it. So the index is hardly needed.
            let previous = self.listed.last().map(|row| *row as usize);
            let guess = previous.map(|row| self.rows[row].successor);
            let guess = guess.filter(|row| self.rows[*row as usize].is_indexed_as(key));
            let row = guess.or_else(|| self.find(key)).unwrap_or_else(|| self.add(key, *wanted));
            self.set_wanted(row, *wanted);
            if std::mem::replace(&mut self.rows[row as usize].listed_in, self.full_requests) == self.full_requests {
                continue;
            }
            if let Some(previous) = previous {
                self.rows[previous].successor = row;
            }
            self.listed.push(row);
        }
    }

    /// Returns the number of rows that [`remove_unlisted`](Self::remove_unlisted) must visit.
    pub(crate) fn end_list(&mut self, count: usize) -> usize {
        if self.listed.len() < count {
            self.rows.shrink_to_fit();
        }
        if self.listed.len() < self.len() { self.rows.len() } else { 0 }
    }

    pub(crate) fn remove_unlisted(&mut self, step: Range<usize>) {
        for row in self.numbers().skip(step.start).take(step.len()) {
            let Row { is_free, listed_in, .. } = self.rows[row as usize];
            if !is_free && listed_in != self.full_requests {
                self.remove(row);
            }
        }
    }

    /// Frees a part of the table with each item.
    pub(crate) fn dismantle(self) -> impl Iterator<Item = ()> {
        self.rows.into_iter().map(drop).chain(self.index.into_iter().map(drop))
    }

    /// Applies the changes of an incremental request.
    pub(crate) fn change(&mut self, forgotten: &[SessionKey], wanted: &[(SessionKey, Wanted)]) {
        for key in forgotten {
            if let Some(row) = self.find(key) {
                self.remove(row);
            }
        }
        for (key, wanted) in wanted {
            let known = self.find(key);
            let row = known.unwrap_or_else(|| self.add(key, *wanted));
            self.set_wanted(row, *wanted);
        }
    }

    /// Makes the next response consider every partition, because the client's state is unknown.
    pub(crate) fn touch_all(&mut self) {
        self.numbers().for_each(|row| self.touch(row));
    }

    fn find(&self, key: &SessionKey) -> Option<u32> {
        self.index.get(&index_key(key)).copied()
    }

    fn numbers(&self) -> Range<u32> {
        0..u32::try_from(self.rows.len()).expect("the size of a request bounds its partitions")
    }

    fn add(&mut self, key: &SessionKey, wanted: Wanted) -> u32 {
        let number = self.free.pop().unwrap_or(self.numbers().end);
        let row = Row {
            key: key.clone(),
            wanted,
            source: None,
            stamp: 0,
            found: None,
            is_stale: false,
            sent_high_watermark: None,
            is_touched: self.rows.get(number as usize).is_some_and(|free| free.is_touched),
            is_settled: false,
            is_free: false,
            listed_in: 0,
            successor: number,
        };
        match self.rows.get_mut(number as usize) {
            Some(free) => *free = row,
            None => self.rows.push(row),
        }
        self.index.insert(index_key(key), number);
        self.touch(number);
        number
    }

    fn remove(&mut self, number: u32) {
        self.set_source(number, None);
        let row = &mut self.rows[number as usize];
        row.is_free = true;
        self.index.remove(&index_key(&row.key));
        row.key.0 = None;
        self.free.push(number);
    }

    fn set_wanted(&mut self, number: u32, wanted: Wanted) {
        let row = &mut self.rows[number as usize];
        if row.wanted == wanted {
            return;
        }
        // The owner may have expected the new offset of a consumer.
        if self.is_of_follower || (Wanted { offset: wanted.offset, ..row.wanted }) != wanted {
            (row.found, row.stamp) = (None, 0);
        }
        row.wanted = wanted;
        self.touch(number);
    }

    /// Sets or clears the owner of a row. The row loses its result.
    fn set_source(&mut self, number: u32, source: Option<(ShardId, PartitionKey)>) {
        let row = &mut self.rows[number as usize];
        (row.found, row.is_stale, row.stamp) = (None, false, 0);
        if let Some((owner, _)) = std::mem::replace(&mut row.source, source) {
            self.owned[usize::from(owner.0)] -= 1;
            self.changes.entry(owner).or_default().push(Change::Remove(number));
        }
        if let Some((owner, _)) = source {
            self.owned[usize::from(owner.0)] += 1;
        }
    }

    fn touch(&mut self, number: u32) {
        self.rows[number as usize].is_settled = false;
        if !std::mem::replace(&mut self.rows[number as usize].is_touched, true) {
            self.touched.push(number);
        }
    }

    fn touched_rows(&self) -> impl Iterator<Item = &Row<File>> + Clone {
        self.touched.iter().map(|row| &self.rows[*row as usize]).filter(|row| !row.is_free)
    }

    /// Whether a row has no result and no owner, so that [`route`](Self::route) has work.
    pub(crate) fn needs_route(&self) -> bool {
        self.touched_rows().any(|row| row.source.is_none() && row.lacks_result())
    }

    /// Selects the rows that have no owner. With `again` it selects all rows, as after a change of the metadata.
    pub(crate) fn begin_routing(&self, again: bool) -> Routing {
        let mut numbers = if again { self.numbers().collect() } else { self.touched.clone() };
        numbers.retain(|number| {
            let row = &self.rows[*number as usize];
            !row.is_free && (again || row.source.is_none() && row.lacks_result())
        });
        Routing { numbers, topic: Err(ErrorCode::NONE), topic_end: 0 }
    }

    /// Finds the owners of the next of them.
    pub(crate) fn route(&mut self, router: &impl Router<File>, routing: &mut Routing, step: Range<usize>) {
        for place in step {
            let rest = &routing.numbers[place..];
            let key = &self.rows[rest[0] as usize].key;
            if place == routing.topic_end {
                let count = rest.iter().take_while(|row| is_same_topic(key, &self.rows[**row as usize].key)).count();
                routing.topic = router.topic(key, count);
                routing.topic_end += count;
            }
            let source = routing.topic.map_err(|code| Box::new(ReadResult::failed(code))).and_then(|topic| {
                let partition = PartitionKey { topic, index: key.1.index };
                Ok((router.owner(partition)?, partition))
            });
            self.set_route(rest[0], source);
        }
    }

    fn set_route(&mut self, number: u32, source: Result<(ShardId, PartitionKey), Box<ReadResult<File>>>) {
        match source {
            Ok(source) if self.rows[number as usize].source == Some(source) => return,
            Ok(source) => self.set_source(number, Some(source)),
            Err(result) => {
                self.set_source(number, None);
                let row = &mut self.rows[number as usize];
                row.found = Some(Found { offset: row.wanted.offset, result: *result, lasts_at: None });
            }
        }
        self.touch(number);
    }

    /// Makes the rows keep their results until the response. Returns the number of touched rows.
    pub(crate) fn begin_collecting(&mut self) -> usize {
        self.is_collecting = true;
        self.touched.len()
    }

    /// Requests the missing results of some touched rows. All rows must be routed.
    pub(crate) fn request_missing(&mut self, step: Range<usize>) {
        for number in &self.touched[step] {
            let row = &mut self.rows[*number as usize];
            let Some((owner, partition)) = row.source.filter(|_| row.lacks_result()) else { continue };
            self.stamps += 1;
            (row.found, row.is_stale, row.stamp) = (None, false, self.stamps);
            let id = RowId { row: *number, stamp: row.stamp };
            self.changes.entry(owner).or_default().push(Change::Read(id, partition, row.wanted));
        }
    }

    /// Returns the messages for the owners.
    pub(crate) fn take_changes(&mut self) -> BTreeMap<ShardId, Vec<Change>> {
        std::mem::take(&mut self.changes)
    }

    /// Applies a partition's new result, unless it belongs to an older read.
    pub(crate) fn note(&mut self, Finding { id, found, is_stale }: Finding<File>) {
        let Some(row) = self.rows.get_mut(id.row as usize).filter(|row| row.stamp == id.stamp) else { return };
        match found {
            // The owner has read past records that this request has not taken yet.
            Some(found) if self.is_collecting && found.offset != row.wanted.offset => row.is_stale = true,
            Some(found) => (row.found, row.is_stale) = (Some(found), is_stale),
            None if self.is_collecting => row.is_stale = true,
            // Drop the old result, because its plan keeps a file open.
            None => (row.found, row.is_stale) = (None, true),
        }
        self.touch(id.row);
    }

    /// Makes all plans read from their files.
    pub(crate) fn drop_cached(&mut self) {
        for number in &self.touched {
            if let Some(range) = self.rows[*number as usize].found.as_mut().and_then(|it| it.result.range.as_mut()) {
                range.batches.forget_cached();
            }
        }
    }

    /// Whether an owner has to be asked before the request may wait. Either a log has changed, or its plan was put off,
    /// so that its bytes have not counted yet.
    pub(crate) fn mark_stale_rows(&mut self) -> bool {
        let mut any = false;
        for number in &self.touched {
            let row = &mut self.rows[*number as usize];
            row.is_stale |= row.found.as_ref().is_some_and(|found| found.result.is_unplanned);
            any |= row.is_stale && !row.is_free;
        }
        any
    }

    /// Whether a high watermark has risen since the last response.
    pub(crate) fn has_new_high_watermark(&self) -> bool {
        let mut pairs = self.touched_rows().filter_map(|row| row.found.as_ref().zip(row.sent_high_watermark));
        pairs.any(|(found, sent)| found.result.high_watermark > sent)
    }

    /// Whether the request can be answered without waiting for more records.
    pub(crate) fn is_enough(&self, bytes_min: u64) -> bool {
        let results = self.touched_rows().filter_map(|row| row.found.as_ref()).map(|found| &found.result);
        read::is_enough(results, self.len(), bytes_min)
    }

    /// Whether the response would have nothing, because records are being downloaded.
    pub(crate) fn awaits_download(&self) -> bool {
        self.touched_rows().flat_map(|row| &row.found).any(|found| found.result.is_remote) && !self.is_enough(1)
    }

    /// The number of rows for a response: all in the order of the last full request, or the touched ones.
    pub(crate) fn response_rows(&self, is_full: bool) -> usize {
        if is_full { self.listed.len() } else { self.touched.len() }
    }

    /// Takes the results of some of these rows.
    pub(crate) fn take(&mut self, is_full: bool, step: Range<usize>, mut add: impl FnMut(Taken<File>)) {
        let numbers = if is_full { &self.listed } else { &self.touched };
        for number in &numbers[step] {
            let row = &mut self.rows[*number as usize];
            if row.is_free {
                continue;
            }
            let found = row.found.as_mut().expect("each row has a result before a response");
            row.sent_high_watermark = Some(found.result.high_watermark);
            let has_records = found.result.range.is_some();
            let (result, partition) = (found.result.take_records(), row.source.map(|(_, partition)| partition));
            add(Taken { key: row.key.clone(), wanted: row.wanted, partition, result });
            match found.lasts_at {
                Some(offset) if !row.is_stale => (found.offset, row.is_settled) = (offset, !has_records),
                // The records wait for their turn, and the owner reports any change. A follower asks again all the
                // same, because each fetch counts for its place in the ISR and for its throttle.
                None if found.result.is_unplanned && !row.is_stale && !self.is_of_follower => {}
                _ => row.found = None,
            }
        }
    }

    /// Ends a response. A row that a notice has reached after its step stays touched.
    pub(crate) fn end_collecting(&mut self) {
        self.is_collecting = false;
        self.touched.retain(|number| {
            let row = &mut self.rows[*number as usize];
            row.is_touched &= !row.is_free && !row.is_settled;
            row.is_touched
        });
    }
}

#[cfg(test)]
mod tests {
    use corelane_core::base::{LeaderEpoch, PartitionIndex, Uuid};

    use super::*;

    const WANTED: Wanted = Wanted {
        offset: Offset(0),
        bytes_max: 1,
        current_epoch: LeaderEpoch::NONE,
        last_fetched_epoch: LeaderEpoch::NONE,
        log_start: Offset(-1),
    };

    /// Requests the missing results, and finds no records for them.
    fn read_missing(table: &mut Table<()>) -> Vec<RowId> {
        let count = table.begin_collecting();
        table.request_missing(0..count);
        let answer = |change| {
            let Change::Read(id, ..) = change else { panic!("{change:?}") };
            id
        };
        let ids: Vec<_> = table.take_changes().into_values().flatten().map(answer).collect();
        for id in &ids {
            let result = ReadResult::failed(ErrorCode::NONE);
            let found = Some(Found { offset: Offset(0), result, lasts_at: Some(Offset(0)) });
            table.note(Finding { id: *id, found, is_stale: false });
        }
        ids
    }

    #[test]
    fn a_notice_between_the_steps_of_a_response_reaches_the_next_one_once() {
        for changed in 0..2 {
            let mut table = Table::new(1, false);
            for index in 0..2 {
                let partition = PartitionKey { topic: Uuid::ZERO, index: PartitionIndex(index) };
                let row = table.add(&(None, partition), WANTED);
                table.set_route(row, Ok((ShardId(0), partition)));
            }
            let id = read_missing(&mut table)[changed];
            table.take(false, 0..1, drop);
            table.note(Finding { id, found: None, is_stale: true });
            table.take(false, 1..2, drop);
            table.end_collecting();
            assert_eq!(table.touched, [id.row]);
            assert_eq!(read_missing(&mut table).len(), 1);
        }
    }
}
