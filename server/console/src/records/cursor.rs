//! The part of a topic that a scan has not read yet.
//!
//! The browser keeps the cursor between steps. The console thus holds nothing for a search or a live tail, and both end
//! when the browser stops asking. A forged cursor gives no access: the broker authorizes each fetch.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use futures_util::future::join;

use super::{Query, Reader, Start};
use crate::failure::{Failure, Result};
use crate::kafka::{EARLIEST, LATEST};
use crate::limits::{FIELDS_MAX, WINDOW_OFFSETS_MAX};

/// The first window of a backward scan holds about one page of rows.
pub(super) const FIRST_WINDOW_OFFSETS: i64 = 64;

/// The unread offsets `low..high` of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Unread {
    pub(super) low: i64,
    pub(super) high: i64,
    /// The place of the partition in the merge: the lowest rank goes next. It derives from the last timestamp seen.
    pub(super) rank: i64,
    /// The number of offsets that a backward scan reads next.
    pub(super) window: i64,
}

impl Unread {
    fn new(low: i64, high: i64) -> Self {
        Self { low: low.min(high), high, rank: i64::MIN, window: FIRST_WINDOW_OFFSETS }
    }

    pub(super) fn window_start(&self) -> i64 {
        (self.high - self.window).max(self.low)
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Cursor(pub(super) BTreeMap<i32, Unread>);

impl Cursor {
    /// Covers the records that exist now.
    pub(crate) async fn new(reader: &mut Reader<'_>, query: &Query) -> Result<Self> {
        reader.restrict(query)?;
        let (start, end) = (query.start, query.last_offset.saturating_add(1));
        let timestamp = if let Start::Time(time) = start { time } else { EARLIEST };
        let lows = reader.topic.offsets(reader.client, timestamp);
        let highs = reader.topic.visible_offsets(reader.client, LATEST, reader.is_committed);
        let (lows, highs) = join(lows, highs).await;
        let mut cursor = Self::default();
        for partition in reader.topic.partitions.keys().copied().collect::<Vec<_>>() {
            let unread = match (start, lows.of(partition).and_then(|low| Ok((low, highs.of(partition)?.min(end))))) {
                (Start::Live, Ok((_, high))) | (_, Ok((..0, high))) => Unread::new(high, high),
                (Start::Offset(offset), Ok((low, high))) => Unread::new(offset.max(low), high),
                (_, Ok((low, high))) => Unread::new(low, high),
                (Start::Live, Err(failure)) => return Err(failure),
                (_, Err(failure)) => {
                    reader.warn(format!("{failure} Its records are left out."));
                    continue;
                }
            };
            cursor.0.insert(partition, unread);
        }
        Ok(cursor)
    }

    /// Adds the records and partitions that have appeared since the last step of a live tail.
    pub(crate) async fn extend(&mut self, reader: &mut Reader<'_>, query: &Query) -> Result<()> {
        reader.restrict(query)?;
        let highs = reader.topic.visible_offsets(reader.client, LATEST, reader.is_committed).await;
        for partition in reader.topic.partitions.keys().copied().collect::<Vec<_>>() {
            let unread = self.0.entry(partition).or_insert(Unread::new(0, 0));
            match highs.of(partition) {
                Ok(high) if high < unread.low => {
                    reader.warn(format!("Partition {partition} was truncated. The tail continues at offset {high}."));
                    *unread = Unread::new(high, high);
                }
                Ok(high) => unread.high = high,
                Err(failure) => reader.warn(format!("{failure} The tail keeps trying.")),
            }
        }
        Ok(())
    }

    /// The partitions that have unread offsets.
    pub(crate) fn ranges(&self) -> impl Iterator<Item = (i32, Range<i64>)> {
        self.0.iter().map(|(partition, unread)| (*partition, unread.low..unread.high)).filter(|it| !it.1.is_empty())
    }

    /// The number of unread offsets.
    pub(crate) fn remaining(&self) -> i64 {
        self.ranges().map(|(_, range)| range.end - range.start).fold(0, i64::saturating_add)
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (partition, Unread { low, high, rank, window }) in &self.0 {
            write!(f, "{partition}.{low}.{high}.{rank}.{window}_")?;
        }
        Ok(())
    }
}

impl FromStr for Cursor {
    type Err = Failure;

    fn from_str(text: &str) -> Result<Self> {
        let entry = |(index, text): (usize, &str)| {
            let numbers: Vec<i64> = text.splitn(5, '.').map(|number| number.parse().ok()).collect::<Option<_>>()?;
            let [partition, low, high, rank, window] = numbers.try_into().ok()?;
            let is_valid =
                index < FIELDS_MAX && (0..=high).contains(&low) && (1..=WINDOW_OFFSETS_MAX).contains(&window);
            is_valid.then_some((i32::try_from(partition).ok()?, Unread { low, high, rank, window }))
        };
        let entries = text.split_terminator('_').enumerate().map(entry).collect::<Option<_>>();
        entries.map(Self).ok_or_else(|| Failure::invalid("The cursor is not valid. Start the search again."))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_survives_the_browser_and_a_damaged_one_is_refused() {
        let cursor = Cursor([(0, Unread::new(3, 9)), (7, Unread::new(0, i64::MAX))].into());
        assert_eq!(cursor.to_string().parse::<Cursor>().unwrap(), cursor);
        assert_eq!(cursor.remaining(), i64::MAX);
        for text in ["x", "0.1.2.3", "0.2.1.0.1", "0.-1.1.0.1", "0.0.1.0.0", "0.0.1.0.1.1", "9999999999.0.1.0.1"] {
            assert!(text.parse::<Cursor>().is_err(), "{text}");
        }
    }
}
