//! One step of a scan, which serves browsing, searching and the live tail alike.
//!
//! A step merges the partitions by timestamp and keeps the order of offsets within each. It ends when it has enough
//! rows or its time is up. Rows that were found but not returned go back into the cursor as unread.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow;
use std::time::Instant;

use corelane_core::compact::CompactCollect;

use super::cursor::{FIRST_WINDOW_OFFSETS, Unread};
use super::{Cursor, Found, Row, Search, Start};
use crate::failure::Result;
use crate::limits::search::{FEW_PARTITIONS_MAX, UPCOMING_PARTITIONS_MAX};
use crate::limits::{BUFFERED_ROWS_MAX, STEP_TIME_MAX, WINDOW_OFFSETS_MAX};

/// The result of a step.
pub(crate) struct Step {
    pub(crate) rows: Vec<Row>,
    pub(crate) warnings: BTreeSet<String>,
}

pub(crate) struct Scan<'a> {
    search: Search<'a>,
    is_backward: bool,
    rows_max: usize,
}

impl<'a> Scan<'a> {
    pub(crate) fn new(search: Search<'a>, rows_max: usize) -> Self {
        Self { is_backward: search.query.start == Start::Newest, search, rows_max }
    }

    /// Returns the next rows and moves the cursor past them.
    pub(crate) async fn step(mut self, cursor: &mut Cursor) -> Result<Step> {
        let started = Instant::now();
        let unfinished = cursor.0.iter().filter(|(_, unread)| unread.low < unread.high);
        let mut queue = unfinished.map(|(partition, unread)| (unread.rank, *partition)).collect_set();
        let mut buffers = BTreeMap::<i32, VecDeque<Row>>::new();
        let (mut rows, mut found) = (Vec::new(), 0);
        while rows.len() < self.rows_max
            && let Some((_, partition)) = queue.pop_first()
            && let Some(mut unread) = cursor.0.get(&partition).copied()
        {
            let buffer = buffers.entry(partition).or_default();
            if let Some(row) = buffer.pop_front() {
                rows.push(row);
            } else if unread.low == unread.high {
                continue;
            } else if started.elapsed() > STEP_TIME_MAX || found > BUFFERED_ROWS_MAX {
                break;
            } else {
                self.plan_fetch(cursor, partition, &queue);
                *buffer = if self.is_backward {
                    self.read_backward(partition, &mut unread).await?
                } else {
                    self.read_forward(partition, &mut unread).await?
                };
                cursor.0.insert(partition, unread);
                found += buffer.len();
            }
            queue.insert((buffer.front().map_or(unread.rank, |row| self.rank(row.time)), partition));
        }
        for (partition, unread) in &mut cursor.0 {
            match buffers.get(partition).and_then(VecDeque::front) {
                Some(row) if self.is_backward => (unread.high, unread.rank) = (row.offset + 1, self.rank(row.time)),
                Some(row) => (unread.low, unread.rank) = (row.offset, self.rank(row.time)),
                None => {}
            }
        }
        Ok(Step { rows, warnings: self.search.reader.warnings })
    }

    /// Lets the next partitions in the queue share a fetch with this one, if each has few records to read.
    fn plan_fetch(&mut self, cursor: &Cursor, partition: i32, queue: &BTreeSet<(i64, i32)>) {
        let position = |partition: i32| {
            let unread = cursor.0.get(&partition)?;
            let low = if self.is_backward { unread.window_start() } else { unread.low };
            (1..=FIRST_WINDOW_OFFSETS).contains(&(unread.high - low)).then_some((partition, low))
        };
        let has_room = position(partition).is_some_and(|own| !self.search.reader.has_prefetched(own));
        if cursor.0.len() > FEW_PARTITIONS_MAX && has_room {
            let next = queue.iter().take(UPCOMING_PARTITIONS_MAX);
            self.search.reader.upcoming = next.filter_map(|(_, partition)| position(*partition)).collect();
        }
    }

    /// Reads one fetch from the low end.
    async fn read_forward(&mut self, partition: i32, unread: &mut Unread) -> Result<VecDeque<Row>> {
        let (mut rows, mut range) = (VecDeque::new(), unread.low..unread.high);
        let accept = |found: &Found<'_>| {
            if rows.len() == self.rows_max {
                return ControlFlow::Break(());
            }
            rows.push_back(found.row());
            ControlFlow::Continue(())
        };
        let seen = self.search.visit(partition, &mut range, accept).await?;
        (unread.low, unread.rank) = (range.start, seen.last_time.unwrap_or(unread.rank));
        Ok(rows)
    }

    /// Reads a window at the high end, and returns its newest rows. Kafka fetches only forward, so the whole window
    /// must be read first. Windows grow while they are quick; a slow one is abandoned for a smaller one.
    async fn read_backward(&mut self, partition: i32, unread: &mut Unread) -> Result<VecDeque<Row>> {
        let started = Instant::now();
        let low = unread.window_start();
        let (mut rows, mut range, mut first_rank, mut fetches) = (VecDeque::new(), low..unread.high, None, 0);
        while !range.is_empty() {
            if fetches > 1 && started.elapsed() > STEP_TIME_MAX * 4 {
                unread.window = ((range.start - low) / 4).max(1);
                return Ok(VecDeque::new());
            }
            let accept = |found: &Found<'_>| {
                rows.push_front(found.row());
                rows.truncate(self.rows_max);
                ControlFlow::Continue(())
            };
            let seen = self.search.visit(partition, &mut range, accept).await?;
            first_rank = first_rank.or(seen.first_time.map(|time| self.rank(time)));
            fetches += 1;
        }
        if let Some(oldest) = rows.back().filter(|_| rows.len() == self.rows_max) {
            (unread.high, unread.rank) = (oldest.offset, self.rank(oldest.time));
        } else {
            (unread.high, unread.rank) = (low, first_rank.unwrap_or(unread.rank));
            // A window of two fetches grows even if it was slow, or a large batch would be fetched over and over.
            if started.elapsed() < STEP_TIME_MAX / 2 || fetches <= 2 {
                unread.window = (unread.window * 2).min(WINDOW_OFFSETS_MAX);
            }
        }
        Ok(rows)
    }

    fn rank(&self, time: i64) -> i64 {
        if self.is_backward { time.saturating_neg() } else { time }
    }
}
