//! The queue of a device's chunks, and whether that device is fast enough for direct reads.
//!
//! A slow device limits its readers before the processor does. The page cache then costs them nothing, and spares the
//! device the reads of later ones. Each device has its own queues, so no chunk waits behind those of one that hangs.

use std::collections::VecDeque;

use corelane_core::base::Monotonic;
use corelane_core::limits::{
    DIRECT_READ_BYTES_PER_MS_MIN, DIRECT_READ_PAUSE_MS, DIRECT_READ_SAMPLE_MS, DIRECT_READS_AT_ONCE_MAX,
};

use super::ChunkKey;

const NS_PER_MS: u64 = 1_000_000;

#[derive(Default)]
pub(super) struct Device {
    /// The chunks that readers wait for, and those that are only read ahead. A chunk may be in both.
    needed: VecDeque<ChunkKey>,
    ahead: VecDeque<ChunkKey>,
    /// The tasks that load its chunks.
    tasks: usize,
    /// While there are any: when the first began, or the last read ended.
    progress_at: Monotonic,
    /// The time with reads in flight since the last verdict, and the bytes of those reads.
    busy_ns: u64,
    bytes: u64,
    paused_until: Monotonic,
}

impl Device {
    pub(super) fn is_fast(&self, now: Monotonic) -> bool {
        let hangs = self.tasks > 0 && now >= self.progress_at.plus_ms(DIRECT_READ_SAMPLE_MS);
        !hangs && now >= self.paused_until
    }

    /// The `needed` chunks overtake all that are only read ahead. Returns the number of tasks to start.
    pub(super) fn enqueue(&mut self, needed: &[ChunkKey], ahead: &[ChunkKey], now: Monotonic) -> usize {
        self.needed.extend(needed);
        self.ahead.extend(ahead);
        if self.tasks == 0 {
            self.progress_at = now;
        }
        let more = (self.needed.len() + self.ahead.len()).min(DIRECT_READS_AT_ONCE_MAX - self.tasks);
        self.tasks += more;
        more
    }

    /// A reader now waits for a chunk that was only read ahead.
    pub(super) fn promote(&mut self, key: ChunkKey) {
        self.needed.push_back(key);
    }

    /// The next chunk for a task. After `None` that task no longer counts.
    pub(super) fn next(&mut self) -> Option<ChunkKey> {
        let key = self.needed.pop_front().or_else(|| self.ahead.pop_front());
        self.tasks -= usize::from(key.is_none());
        key
    }

    pub(super) fn retain_queued(&mut self, is_kept: impl Fn(&ChunkKey) -> bool) {
        self.needed.retain(&is_kept);
        self.ahead.retain(&is_kept);
    }

    pub(super) fn note_read(&mut self, bytes: u64, now: Monotonic) {
        self.busy_ns += now.since_ns(std::mem::replace(&mut self.progress_at, now));
        self.bytes += bytes;
        if self.busy_ns >= DIRECT_READ_SAMPLE_MS * NS_PER_MS {
            let busy_ms = std::mem::take(&mut self.busy_ns) / NS_PER_MS;
            if std::mem::take(&mut self.bytes) < busy_ms * DIRECT_READ_BYTES_PER_MS_MIN {
                self.pause(now);
            }
        }
    }

    /// Leaves new ranges to the page cache for a while.
    pub(super) fn pause(&mut self, now: Monotonic) {
        self.paused_until = now.plus_ms(DIRECT_READ_PAUSE_MS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Monotonic = Monotonic(0);

    fn keys(ends: &[u64]) -> Vec<ChunkKey> {
        ends.iter().map(|end| ChunkKey { file: 1, end: *end }).collect()
    }

    /// Reads for one sample, with an idle second after each millisecond. Returns the time of the end.
    fn read_sample(device: &mut Device, bytes_per_ms: u64) -> Monotonic {
        (0..DIRECT_READ_SAMPLE_MS).fold(START, |before, _| {
            let begun = before.plus_ms(1_000);
            assert_eq!(device.enqueue(&keys(&[1]), &[], begun), 1);
            assert!(device.next().is_some());
            device.note_read(bytes_per_ms, begun.plus_ms(1));
            assert!(device.next().is_none());
            begun.plus_ms(1)
        })
    }

    #[test]
    fn a_device_is_judged_by_its_busy_time_and_gets_another_try() {
        let mut fast = Device::default();
        let now = read_sample(&mut fast, DIRECT_READ_BYTES_PER_MS_MIN);
        assert!(fast.is_fast(now));
        let mut slow = Device::default();
        let now = read_sample(&mut slow, DIRECT_READ_BYTES_PER_MS_MIN - 1);
        assert!(!slow.is_fast(now) && slow.is_fast(now.plus_ms(DIRECT_READ_PAUSE_MS)));
    }

    #[test]
    fn needed_chunks_go_first_and_a_device_that_hangs_gets_no_more() {
        let mut device = Device::default();
        assert_eq!(device.enqueue(&keys(&[1]), &keys(&[2, 3, 4, 5]), START), DIRECT_READS_AT_ONCE_MAX);
        assert_eq!(device.enqueue(&keys(&[6, 7]), &keys(&[8]), START), 0);
        device.promote(keys(&[4])[0]);
        assert!(Vec::from_iter(std::iter::from_fn(|| device.next()).take(6)) == keys(&[1, 6, 7, 4, 2, 3]));
        assert!(device.is_fast(START) && !device.is_fast(START.plus_ms(DIRECT_READ_SAMPLE_MS)));
    }
}
