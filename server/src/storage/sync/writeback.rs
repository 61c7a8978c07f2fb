//! Starts the writeback of what was appended, in even steps. Left alone, the kernel would throttle the writer in bulk.

use std::cell::Cell;
use std::rc::Rc;

use corelane_core::base::FilePosition;
use corelane_core::limits::{PAGE_BYTES_MAX, WRITEBACK_BYTES};

use crate::storage::PartitionLog;
use crate::sys::Sys;

/// How far the writeback of the active segment was started.
pub(in crate::storage) struct Writeback(Cell<FilePosition>);

impl Writeback {
    /// Everything below `position` needs no writeback.
    pub(in crate::storage) fn new(position: FilePosition) -> Self {
        Self(Cell::new(position))
    }

    /// Starts over for a new segment.
    pub(in crate::storage) fn restart(&self) {
        self.0.set(FilePosition(0));
    }

    /// The next range to write back, once enough was written: start and length.
    ///
    /// The last, partly filled page is left out: the kernel locks a page while it is written back, and the next append
    /// needs that page.
    fn next_range(&self, written: FilePosition) -> Option<(FilePosition, u64)> {
        let start = self.0.get();
        let end = FilePosition(written.0 - written.0 % PAGE_BYTES_MAX);
        let bytes = end.0.saturating_sub(start.0);
        (bytes >= WRITEBACK_BYTES).then(|| {
            self.0.set(end);
            (start, bytes)
        })
    }
}

impl<S: Sys> PartitionLog<S> {
    /// Starts the writeback of the active segment up to `written`, if it is due.
    pub(in crate::storage) fn start_writeback(self: &Rc<Self>, written: FilePosition) {
        let Some((start, bytes)) = self.writeback.next_range(written) else { return };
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
    fn writeback_leaves_out_the_page_that_the_next_append_needs() {
        let range = |start, written| {
            let range = Writeback::new(FilePosition(start)).next_range(FilePosition(written));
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
        assert_eq!(writeback.next_range(FilePosition(WRITEBACK_BYTES)), Some((FilePosition(0), WRITEBACK_BYTES)));
        assert_eq!(writeback.next_range(FilePosition(WRITEBACK_BYTES)), None);
        let next = writeback.next_range(FilePosition(2 * WRITEBACK_BYTES));
        assert_eq!(next, Some((FilePosition(WRITEBACK_BYTES), WRITEBACK_BYTES)));
    }
}
