//! Starts the writeback of what was appended, in even steps. Left alone, the kernel would throttle the writer in bulk.
//!
//! Slow partitions take smaller steps. Otherwise many of them together leave the kernel hundreds of megabytes to write
//! at once, and it holds the locks that an append needs while it waits for the device.

use std::cell::Cell;
use std::rc::Rc;

use corelane_core::base::{FilePosition, Monotonic};
use corelane_core::limits::{PAGE_BYTES_MAX, WRITEBACK_BYTES, WRITEBACK_BYTES_MIN, WRITEBACK_INTERVAL_MS};

use crate::storage::local::LocalLog;
use crate::sys::Sys;

/// How far the writeback of the active segment was started, and when.
pub(in crate::storage) struct Writeback {
    end: Cell<FilePosition>,
    started: Cell<Monotonic>,
}

impl Writeback {
    /// Everything below `position` needs no writeback.
    pub(in crate::storage::local) fn new(position: FilePosition) -> Self {
        Self { end: Cell::new(position), started: Cell::default() }
    }

    /// Starts over for a new segment.
    pub(in crate::storage::local) fn restart(&self) {
        self.end.set(FilePosition(0));
    }

    /// The next range to write back, once enough was written: start and length.
    ///
    /// The last, partly filled page is left out: the kernel locks a page while it is written back, and the next append
    /// needs that page.
    fn next_range(&self, written: FilePosition, now: Monotonic) -> Option<(FilePosition, u64)> {
        let start = self.end.get();
        let end = FilePosition(written.0 - written.0 % PAGE_BYTES_MAX);
        let bytes = end.0.saturating_sub(start.0);
        let is_slow = now >= self.started.get().plus_ms(WRITEBACK_INTERVAL_MS);
        (bytes >= if is_slow { WRITEBACK_BYTES_MIN } else { WRITEBACK_BYTES }).then(|| {
            self.started.set(now);
            self.end.set(end);
            (start, bytes)
        })
    }
}

impl<S: Sys> LocalLog<S> {
    /// Starts the writeback of the active segment up to `written`, if it is due.
    pub(super) fn start_writeback(self: &Rc<Self>, written: FilePosition, now: Monotonic) {
        let Some((start, bytes)) = self.writeback.next_range(written, now) else { return };
        let started = self.sys.writeback(&self.files.active_log(), start, bytes);
        self.sys.spawn("writeback", async move {
            // Only a hint: a device error shows at the next sync, which decides.
            let _ = started.await;
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_partition_takes_small_steps_and_a_fast_one_large_steps() {
        let steps = |bytes_per_ms: u64| {
            let writeback = Writeback::new(FilePosition(0));
            let step = |ms| writeback.next_range(FilePosition(ms * bytes_per_ms), Monotonic(0).plus_ms(ms));
            (0..=10_000).filter_map(step).map(|(_, bytes)| bytes).collect::<Vec<_>>()
        };
        assert_eq!(steps(100), [WRITEBACK_BYTES_MIN; 3]);
        assert_eq!(steps(1_000).len(), 10);
        assert_eq!(steps(10_000), [WRITEBACK_BYTES; 23]);
    }

    #[test]
    fn writeback_leaves_out_the_page_that_the_next_append_needs() {
        let range = |start, written| {
            let range = Writeback::new(FilePosition(start)).next_range(FilePosition(written), Monotonic(0));
            range.map(|(start, bytes)| (start.0, bytes))
        };
        assert_eq!(range(0, WRITEBACK_BYTES - 1), None);
        assert_eq!(range(0, WRITEBACK_BYTES), Some((0, WRITEBACK_BYTES)));
        assert_eq!(range(0, WRITEBACK_BYTES + PAGE_BYTES_MAX - 1), Some((0, WRITEBACK_BYTES)));
        assert_eq!(range(PAGE_BYTES_MAX, WRITEBACK_BYTES + PAGE_BYTES_MAX - 1), None);
    }

    #[test]
    fn each_range_begins_where_the_last_one_ended() {
        let writeback = Writeback::new(FilePosition(0));
        assert_eq!(
            writeback.next_range(FilePosition(WRITEBACK_BYTES), Monotonic(0)),
            Some((FilePosition(0), WRITEBACK_BYTES))
        );
        assert_eq!(writeback.next_range(FilePosition(WRITEBACK_BYTES), Monotonic(0)), None);
        let next = writeback.next_range(FilePosition(2 * WRITEBACK_BYTES), Monotonic(0));
        assert_eq!(next, Some((FilePosition(WRITEBACK_BYTES), WRITEBACK_BYTES)));
    }
}
