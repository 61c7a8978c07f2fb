//! Decides which logs are written behind, and when the page cache does better. `docs/internals/journal.md` lists the
//! cases.

use crate::base::{Monotonic, Offset};
use crate::limits::{
    BLOCK_BYTES, BUSY_LOG_BYTES_MIN, BUSY_ROUND_MS_MAX, DIRECT_WRITE_BYTES_MAX, DIRECT_WRITE_BYTES_PER_MS_MIN,
    DIRECT_WRITE_PAUSE_MS_MAX, DIRECT_WRITE_PAUSE_MS_MIN, DIRECT_WRITE_PROVEN_MS, DIRECT_WRITE_SAMPLE_MS, LAG_MS_MIN,
    LAG_PAUSE_MS, RECENT_RECORDS_MS_MAX, ROUND_MS_MAX, TAIL_CHUNK_BYTES, TAIL_CHUNKS_MIN, TAIL_CHUNKS_PER_LOG,
    TAIL_FRAME_PARTS,
};

const NS_PER_MS: u64 = 1_000_000;

/// The size of a pool of tail buffers and of its journal, and the sizes that follow from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PoolSize {
    pub bytes: u64,
    pub chunk_bytes: u64,
}

impl PoolSize {
    /// `None` if `bytes` are too few for any pool.
    #[must_use]
    pub fn new(bytes: u64) -> Option<Self> {
        let chunk_bytes = TAIL_CHUNK_BYTES.min(1 << (bytes / TAIL_CHUNKS_MIN).checked_ilog2()?);
        (chunk_bytes >= BLOCK_BYTES as u64).then(|| Self { bytes: bytes - bytes % chunk_bytes, chunk_bytes })
    }

    #[must_use]
    pub fn chunks(self) -> usize {
        usize::try_from(self.bytes / self.chunk_bytes).unwrap_or(usize::MAX)
    }

    #[must_use]
    pub fn logs_max(self) -> usize {
        usize::try_from(self.bytes / self.chunk_bytes / TAIL_CHUNKS_PER_LOG).unwrap_or(usize::MAX)
    }

    /// The largest append that is written behind.
    #[must_use]
    pub fn append_bytes_max(self) -> u64 {
        (self.bytes / TAIL_FRAME_PARTS).min(DIRECT_WRITE_BYTES_MAX)
    }

    /// The bytes that each of so many logs gathers for a write.
    #[must_use]
    pub fn write_bytes(self, logs: usize) -> u64 {
        (self.bytes / 2 / logs.max(1) as u64).clamp(self.chunk_bytes, DIRECT_WRITE_BYTES_MAX)
    }
}

/// Divides the appends of a shard in one data directory into *rounds* of half the pool's size.
#[derive(Clone, Copy, Debug)]
pub struct Rounds {
    size: PoolSize,
    number: u64,
    bytes: u64,
    begun: Monotonic,
    is_busy: bool,
}

impl Rounds {
    #[must_use]
    pub fn new(size: PoolSize) -> Self {
        Self { size, number: 0, bytes: 0, begun: Monotonic(0), is_busy: false }
    }

    /// Counts an append. Returns whether the shard is busy enough to write behind.
    pub fn add(&mut self, bytes: u64, now: Monotonic) -> bool {
        if now > self.begun.plus_ms(ROUND_MS_MAX) {
            *self = Self { number: self.number + 1, bytes: 0, begun: now, is_busy: false, ..*self };
        }
        self.bytes += bytes;
        if self.bytes >= self.size.bytes / 2 {
            let is_busy = self.is_busy || now <= self.begun.plus_ms(BUSY_ROUND_MS_MAX);
            *self = Self { number: self.number + 1, bytes: 0, begun: now, is_busy, ..*self };
        }
        self.is_busy
    }
}

/// The appends and readers of one log, by [`Rounds`].
#[derive(Clone, Copy, Debug)]
pub struct LogActivity {
    round: u64,
    /// Bytes of this round and of the one before.
    bytes: [u64; 2],
    /// The log's end at the start of this round and of the two before. Earlier records have left the pool.
    round_starts: [Offset; 3],
    /// The log's end at `marked_at`, and at the mark before.
    marks: [Offset; 2],
    marked_at: Monotonic,
    /// The first and the last of a series of lagging reads.
    lag: Option<(Monotonic, Monotonic)>,
}

impl LogActivity {
    /// For a log that ends at `end`.
    #[must_use]
    pub fn new(end: Offset) -> Self {
        Self { round: 0, bytes: [0; 2], round_starts: [end; 3], marks: [end; 2], marked_at: Monotonic(0), lag: None }
    }

    /// Counts an append to a log that ends at `end`.
    pub fn add(&mut self, rounds: &Rounds, bytes: u64, end: Offset, now: Monotonic) {
        if self.round != rounds.number {
            let [last_bytes, _] = self.bytes;
            let [last_start, earlier_start, _] = self.round_starts;
            self.bytes = [0, if self.round + 1 == rounds.number { last_bytes } else { 0 }];
            self.round_starts = [end, last_start, earlier_start];
            self.round = rounds.number;
            if now >= self.marked_at.plus_ms(RECENT_RECORDS_MS_MAX / 2) {
                let [last_mark, _] = self.marks;
                self.marks = [end, last_mark];
                self.marked_at = now;
            }
        }
        let [this_round, _] = &mut self.bytes;
        *this_round += bytes;
    }

    /// The bytes that the log appends in a round.
    #[must_use]
    pub fn round_bytes(&self) -> u64 {
        self.bytes.into_iter().max().unwrap_or(0)
    }

    /// Whether the log gains by write-behind. It needs less to stay there than to begin.
    #[must_use]
    pub fn is_busy(&self, is_behind: bool, now: Monotonic) -> bool {
        let has_lagging_readers =
            self.lag.is_some_and(|(first, last)| last >= first.plus_ms(LAG_MS_MIN) && now < last.plus_ms(LAG_PAUSE_MS));
        self.round_bytes() >= BUSY_LOG_BYTES_MIN / if is_behind { 2 } else { 1 } && !has_lagging_readers
    }

    /// Notes a read from `offset` on.
    pub fn note_read(&mut self, offset: Offset, now: Monotonic) {
        let [_, recent_from] = self.marks;
        let [.., pool_from] = self.round_starts;
        if (recent_from..pool_from).contains(&offset) {
            let series = self.lag.filter(|(first, last)| {
                let is_lasting = *last >= first.plus_ms(LAG_MS_MIN);
                now < last.plus_ms(if is_lasting { LAG_PAUSE_MS } else { ROUND_MS_MAX })
            });
            self.lag = Some((series.map_or(now, |(first, _)| first), now));
        }
    }
}

/// Whether a write of `bytes` in `ns` shows a device that is fast enough.
#[must_use]
pub fn is_fast(bytes: u64, ns: u64) -> bool {
    bytes.saturating_mul(NS_PER_MS) >= ns.saturating_mul(DIRECT_WRITE_BYTES_PER_MS_MIN)
}

/// The reason why the page cache would do better than a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Shortfall {
    #[error("the disk writes less than {} MB/s", DIRECT_WRITE_BYTES_PER_MS_MIN / 1_000)]
    Slow,
    #[error("the disk cannot keep up")]
    Saturated,
}

/// The time until the next trial of a device that has fallen short after `served_ns`, and after a pause of `last_ms`.
#[must_use]
pub fn pause_ms(last_ms: u64, served_ns: u64) -> u64 {
    if served_ns >= DIRECT_WRITE_PROVEN_MS * NS_PER_MS {
        return DIRECT_WRITE_PAUSE_MS_MIN;
    }
    (2 * last_ms.max(DIRECT_WRITE_PAUSE_MS_MIN)).min(DIRECT_WRITE_PAUSE_MS_MAX)
}

/// Measures how long a device works, and how long appends wait for it.
#[derive(Clone, Copy, Debug, Default)]
pub struct DeviceLoad {
    counted_to: Monotonic,
    writes: usize,
    is_awaited: bool,
    busy_ns: u64,
    written_bytes: u64,
    sample_ns: u64,
    awaited_ns: u64,
}

impl DeviceLoad {
    #[must_use]
    pub fn new(now: Monotonic) -> Self {
        Self { counted_to: now, ..Self::default() }
    }

    pub fn begin_write(&mut self, now: Monotonic) {
        self.count(now);
        self.writes += 1;
    }

    /// The write has made room for the appends that wait.
    pub fn end_write(&mut self, bytes: u64, now: Monotonic) {
        self.count(now);
        self.writes -= 1;
        self.written_bytes += bytes;
    }

    /// Notes whether an append has found no room, or has found some.
    pub fn set_awaited(&mut self, is_awaited: bool, now: Monotonic) {
        if self.is_awaited != is_awaited {
            self.count(now);
            self.is_awaited = is_awaited;
        }
    }

    /// Judges the samples that are complete, and begins new ones.
    ///
    /// # Errors
    /// The page cache should take over.
    pub fn judge(&mut self, now: Monotonic) -> Result<(), Shortfall> {
        use std::mem::take;

        self.count(now);
        let sample_ns = DIRECT_WRITE_SAMPLE_MS * NS_PER_MS;
        if self.sample_ns >= sample_ns && 3 * take(&mut self.awaited_ns) > 2 * take(&mut self.sample_ns) {
            return Err(Shortfall::Saturated);
        }
        if self.busy_ns >= sample_ns && !is_fast(take(&mut self.written_bytes), take(&mut self.busy_ns)) {
            return Err(Shortfall::Slow);
        }
        Ok(())
    }

    fn count(&mut self, now: Monotonic) {
        // A pause of the whole process says nothing about the device.
        let ns = now.since_ns(self.counted_to).min(DIRECT_WRITE_SAMPLE_MS * NS_PER_MS / 2);
        self.counted_to = self.counted_to.max(now);
        self.sample_ns += ns;
        self.busy_ns += if self.writes > 0 { ns } else { 0 };
        self.awaited_ns += if self.is_awaited { ns } else { 0 };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const SIZE: PoolSize = PoolSize { bytes: 128 * MIB, chunk_bytes: TAIL_CHUNK_BYTES };

    /// A shard with one log, whose offsets count milliseconds.
    struct Shard {
        rounds: Rounds,
        log: LogActivity,
        ms: u64,
    }

    impl Shard {
        fn new() -> Self {
            Self { rounds: Rounds::new(SIZE), log: LogActivity::new(Offset(0)), ms: 0 }
        }

        /// Appends for 10 s, with a reader that is `lag_ms` behind. Returns whether the log is busy then.
        fn run(&mut self, log_bytes_per_ms: u64, other_bytes_per_ms: u64, lag_ms: i64) -> bool {
            let mut is_busy = false;
            for _ in 0..10_000 {
                self.ms += 1;
                let now = Monotonic(0).plus_ms(self.ms);
                let end = Offset(self.ms.cast_signed());
                let is_shard_busy = self.rounds.add(log_bytes_per_ms + other_bytes_per_ms, now);
                self.log.add(&self.rounds, log_bytes_per_ms, end, now);
                self.log.note_read(end.plus(-lag_ms), now);
                is_busy = is_shard_busy && self.log.is_busy(is_busy, now);
            }
            is_busy
        }
    }

    #[test]
    fn small_pools_have_small_chunks() {
        let chunk_bytes = |bytes| PoolSize::new(bytes).map(|size| size.chunk_bytes);
        assert_eq!([0, 200_000, 300_000, 128 * MIB].map(chunk_bytes), [None, None, Some(4_096), Some(65_536)]);
    }

    #[test]
    fn a_log_is_busy_only_on_a_busy_shard_and_with_a_share_of_it() {
        let mut shard = Shard::new();
        for (log_bytes_per_ms, other_bytes_per_ms, is_busy) in [
            (10_000, 0, false),
            (40_000, 0, false),
            (50_000, 0, true),
            (40_000, 0, true),
            (30_000, 0, false),
            (20_000, 1_000_000, true),
            (5_000, 1_000_000, false),
        ] {
            assert_eq!(shard.run(log_bytes_per_ms, other_bytes_per_ms, 0), is_busy, "{log_bytes_per_ms}");
        }
    }

    #[test]
    fn only_readers_between_the_pool_and_old_records_bring_the_page_cache_back() {
        let mut shard = Shard::new();
        (0..10).for_each(|_| assert!(shard.run(500_000, 0, 100)));
        assert!(shard.run(500_000, 0, 70_000));
        assert!(!shard.run(500_000, 0, 10_000));
        assert!(shard.run(500_000, 0, 0));
    }

    #[test]
    fn a_device_that_stays_slow_is_tried_ever_more_rarely() {
        let mut last_ms = 0;
        let pauses = [0, 500, 0, 0, 0, 5_000, 4_999].map(|served_ms| {
            last_ms = pause_ms(last_ms, served_ms * NS_PER_MS);
            last_ms / 1_000
        });
        assert_eq!(pauses, [4, 8, 16, 30, 30, 2, 4]);
    }

    #[test]
    fn a_device_is_judged_by_its_busy_time_and_by_the_waits_for_it() {
        // Each 10 ms have one write, and appends wait for a part of it.
        let verdict = |bytes, busy_ms, awaited_ms| {
            let mut load = DeviceLoad::new(Monotonic(0));
            (0..1_000).map(|step| Monotonic(0).plus_ms(10 * step)).try_for_each(|begun| {
                load.begin_write(begun);
                load.set_awaited(true, begun.plus_ms(busy_ms - awaited_ms));
                load.end_write(bytes, begun.plus_ms(busy_ms));
                load.set_awaited(false, begun.plus_ms(busy_ms));
                load.judge(begun.plus_ms(10))
            })
        };
        assert_eq!(verdict(300_000, 1, 0), Ok(()));
        assert_eq!(verdict(290_000, 1, 0), Err(Shortfall::Slow));
        assert_eq!(verdict(9_000_000, 10, 6), Ok(()));
        assert_eq!(verdict(9_000_000, 10, 7), Err(Shortfall::Saturated));
    }
}
