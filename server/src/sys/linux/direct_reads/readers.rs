//! Decides from the last readers of a file how its next range is read. All shards share this state.

use std::ops::Range;

use corelane_core::base::Monotonic;
use corelane_core::limits::{OTHER_READER_MS_MAX, QUICK_READER_MS_MAX};

use crate::sys::linux::file::{File, WeakFile};

/// How a range is read that the page cache lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// Readers are at different places, and the device would have to serve each of them.
    PageCache,
    /// Only the range itself is read directly. A reader that seeks or is slow would leave further chunks unused.
    Exact,
    /// The next ranges are read too.
    Ahead,
}

#[derive(Default)]
pub(in crate::sys::linux) struct Readers {
    /// The end of the furthest range, and the time of the last one.
    last: Option<(u64, Monotonic)>,
    are_apart: bool,
    /// The file's descriptor for direct reads, while chunks hold it.
    direct: Option<WeakFile>,
}

impl Readers {
    /// `is_held` says that a chunk of this shard has the start of the range.
    pub(super) fn note(&mut self, range: &Range<u64>, is_held: bool, now: Monotonic) -> Access {
        let recent = self.last.filter(|(_, at)| now <= at.plus_ms(OTHER_READER_MS_MAX));
        self.are_apart = recent.is_some_and(|(front, _)| self.are_apart || (range.start < front && !is_held));
        self.last = Some((recent.map_or(range.end, |(front, _)| front.max(range.end)), now));
        match recent {
            _ if self.are_apart => Access::PageCache,
            Some((front, at)) if front == range.start && now <= at.plus_ms(QUICK_READER_MS_MAX) => Access::Ahead,
            _ => Access::Exact,
        }
    }

    pub(super) fn direct(&self) -> Option<File> {
        self.direct.as_ref()?.upgrade()
    }

    /// Returns the descriptor to use. Another task may have opened one meanwhile.
    pub(super) fn share_direct(&mut self, opened: File) -> File {
        let direct = self.direct().unwrap_or(opened);
        self.direct = Some(direct.downgrade());
        direct
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quick_readers_get_more_and_readers_apart_the_page_cache() {
        let mut readers = Readers::default();
        let mut now = Monotonic(0);
        for (after_ms, range, is_held, access) in [
            (0, 0..10, false, Access::Exact),
            (1, 10..20, false, Access::Ahead),
            // A second reader finds the chunks of the first.
            (1, 10..20, true, Access::Exact),
            (1, 20..30, true, Access::Ahead),
            (QUICK_READER_MS_MAX + 1, 30..40, true, Access::Exact),
            (1, 70..80, false, Access::Exact),
            (1, 40..50, false, Access::PageCache),
            (OTHER_READER_MS_MAX, 80..90, false, Access::PageCache),
            // Those readers have gone.
            (OTHER_READER_MS_MAX + 1, 0..10, false, Access::Exact),
            (1, 10..20, false, Access::Ahead),
        ] {
            now = now.plus_ms(after_ms);
            assert_eq!(readers.note(&range, is_held, now), access, "{range:?}");
        }
    }
}
