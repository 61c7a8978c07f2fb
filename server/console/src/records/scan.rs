//! One step of a scan, which serves browsing, searching and the live tail alike.
//!
//! A step merges the partitions by timestamp and keeps the order of offsets within each. It ends when it has enough
//! rows or its time is up. Rows that were found but not returned go back into the cursor as unread.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Instant;

use axum::http::StatusCode;
use corelane_client::FetchedBatch;
use corelane_core::record::{Batch, Record};

use super::cursor::Unread;
use super::needle::Needle;
use super::{Cursor, Decoder, Part, Reader, Start, headers};
use crate::failure::Result;
use crate::format;
use crate::limits::{BUFFERED_ROWS_MAX, PREVIEW_BYTES_MAX, STEP_TIME_MAX, WINDOW_OFFSETS_MAX};

/// A record in the message list. Its size is bounded, whatever that of the record.
pub(crate) struct Row {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) time: String,
    /// Label and beginning of the key and of the value.
    pub(crate) parts: [(&'static str, String); 2],
    pub(crate) headers: String,
    rank: i64,
}

/// The result of a step.
pub(crate) struct Step {
    pub(crate) rows: Vec<Row>,
    pub(crate) warnings: BTreeSet<String>,
}

pub(crate) struct Scan<'a> {
    reader: Reader<'a>,
    decoder: Decoder<'a>,
    needle: Needle,
    is_backward: bool,
    rows_max: usize,
}

impl<'a> Scan<'a> {
    pub(crate) fn new(reader: Reader<'a>, decoder: Decoder<'a>, start: Start, search: &str, rows_max: usize) -> Self {
        Self { reader, decoder, needle: Needle::new(search), is_backward: start == Start::Newest, rows_max }
    }

    /// Returns the next rows and moves the cursor past them.
    pub(crate) async fn step(mut self, cursor: &mut Cursor) -> Result<Step> {
        let started = Instant::now();
        let mut queue: BTreeSet<_> = cursor.0.iter().map(|(partition, unread)| (unread.rank, *partition)).collect();
        let mut buffers = BTreeMap::<i32, VecDeque<Row>>::new();
        let (mut rows, mut found) = (Vec::new(), 0);
        while rows.len() < self.rows_max
            && let Some((_, partition)) = queue.pop_first()
            && let Some(unread) = cursor.0.get_mut(&partition)
        {
            let buffer = buffers.entry(partition).or_default();
            if let Some(row) = buffer.pop_front() {
                rows.push(row);
            } else if unread.low == unread.high {
                continue;
            } else if started.elapsed() > STEP_TIME_MAX || found > BUFFERED_ROWS_MAX {
                break;
            } else {
                *buffer = if self.is_backward {
                    self.read_backward(partition, unread).await?
                } else {
                    self.read_forward(partition, unread).await?
                };
                found += buffer.len();
            }
            queue.insert((buffer.front().map_or(unread.rank, |row| row.rank), partition));
        }
        for (partition, unread) in &mut cursor.0 {
            match buffers.get(partition).and_then(VecDeque::front) {
                Some(row) if self.is_backward => (unread.high, unread.rank) = (row.offset + 1, row.rank),
                Some(row) => (unread.low, unread.rank) = (row.offset, row.rank),
                None => {}
            }
        }
        Ok(Step { rows, warnings: self.reader.warnings })
    }

    /// Reads one fetch from the low end.
    async fn read_forward(&mut self, partition: i32, unread: &mut Unread) -> Result<VecDeque<Row>> {
        let fetched = self.reader.fetch(partition, unread.low).await?;
        let mut rows = VecDeque::new();
        for batch in fetched.batches {
            let Some(batch) = self.open(partition, batch, unread.low) else { continue };
            for (offset, time, record) in batch.records() {
                if offset.0 >= unread.high {
                    break;
                }
                unread.rank = time.0;
                if rows.len() == self.rows_max {
                    unread.low = offset.0;
                    return Ok(rows);
                }
                rows.extend(self.examine(partition, offset.0, time.0, record).await);
            }
        }
        unread.low = fetched.next.min(unread.high);
        Ok(rows)
    }

    /// Reads a window at the high end, and returns its newest rows. Kafka fetches only forward, so the whole window
    /// must be read first. Windows grow while they are quick; a slow one is abandoned for a smaller one.
    async fn read_backward(&mut self, partition: i32, unread: &mut Unread) -> Result<VecDeque<Row>> {
        let started = Instant::now();
        let low = (unread.high - unread.window).max(unread.low);
        let (mut rows, mut next, mut first_rank, mut fetches) = (VecDeque::new(), low, None, 0);
        while next < unread.high {
            if fetches > 1 && started.elapsed() > STEP_TIME_MAX * 4 {
                unread.window = ((next - low) / 4).max(1);
                return Ok(VecDeque::new());
            }
            let fetched = self.reader.fetch(partition, next).await?;
            for batch in fetched.batches {
                let Some(batch) = self.open(partition, batch, next) else { continue };
                for (offset, time, record) in batch.records() {
                    if offset.0 >= unread.high {
                        break;
                    }
                    first_rank.get_or_insert(self.rank(time.0));
                    if let Some(row) = self.examine(partition, offset.0, time.0, record).await {
                        rows.push_front(row);
                        rows.truncate(self.rows_max);
                    }
                }
            }
            next = fetched.next;
            fetches += 1;
        }
        if let Some(oldest) = rows.back().filter(|_| rows.len() == self.rows_max) {
            (unread.high, unread.rank) = (oldest.offset, oldest.rank);
        } else {
            (unread.high, unread.rank) = (low, first_rank.unwrap_or(unread.rank));
            // A window of two fetches grows even if it was slow, or a large batch would be fetched over and over.
            if started.elapsed() < STEP_TIME_MAX / 2 || fetches <= 2 {
                unread.window = (unread.window * 2).min(WINDOW_OFFSETS_MAX);
            }
        }
        Ok(rows)
    }

    /// A batch that cannot be read is reported, and does not block the way to the others.
    fn open(&mut self, partition: i32, batch: Batch, from: i64) -> Option<FetchedBatch> {
        self.reader.open(partition, batch, from).map_err(|failure| self.reader.warn(failure.to_string())).ok()
    }

    fn rank(&self, time: i64) -> i64 {
        if self.is_backward { time.saturating_neg() } else { time }
    }

    /// The row for a record, if it matches the search.
    async fn examine(&mut self, partition: i32, offset: i64, time: i64, record: Record<'_>) -> Option<Row> {
        self.reader.share_thread().await;
        let parts = [self.decoder.decode(Part::Key, record).await, self.decoder.decode(Part::Value, record).await];
        for failure in parts.iter().filter_map(|content| content.failure.as_ref()) {
            // Binary data often begins like a schema id by chance. A registry that refuses or fails is worth a warning.
            if !matches!(failure.status, StatusCode::NOT_FOUND | StatusCode::BAD_REQUEST) {
                self.reader.warn(format!("Records are shown and searched without their schema: {failure}"));
            }
        }
        let of_headers = record.headers.flat_map(|header| [Some(header.key), header.value]);
        let mut texts = parts.iter().map(|content| content.readable()).chain(of_headers).flatten();
        (self.needle.is_empty() || texts.any(|text| self.needle.is_in(text))).then(|| Row {
            partition,
            offset,
            time: format::time(time),
            parts: parts.each_ref().map(|content| (content.label(), content.preview())),
            headers: headers::print(record.headers, PREVIEW_BYTES_MAX).replace('\n', ", "),
            rank: self.rank(time),
        })
    }
}
