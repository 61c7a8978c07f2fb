//! Counts the allocations of each thread, so that a test can bound the memory that an input costs.
//!
//! Memory of C libraries is not counted. Of the codecs only zstd is one, and its window has its own bound.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

thread_local! {
    static LIVE: Cell<usize> = const { Cell::new(0) };
    static PEAK: Cell<usize> = const { Cell::new(0) };
    static CALLS: Cell<usize> = const { Cell::new(0) };
    static TAKEN: Cell<usize> = const { Cell::new(0) };
}

/// The system's allocator, with counts of live and peak bytes for each thread.
struct Counting;

// SAFETY: (1) every call is passed on to the system's allocator unchanged, so its promises hold. (2) Counting touches
// only cells of this thread that need no initialization and no destructor, so it neither allocates nor unwinds.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size(), 0);
        // SAFETY: (1).
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size(), 0);
        // SAFETY: (1).
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(0, layout.size());
        // SAFETY: (1).
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // Both are live while the content moves.
        count(size, 0);
        count(0, layout.size());
        // SAFETY: (1).
        unsafe { System.realloc(pointer, layout, size) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn count(more: usize, less: usize) {
    CALLS.set(CALLS.get() + usize::from(more > 0));
    TAKEN.set(TAKEN.get().wrapping_add(more));
    // Memory of other threads may be freed here, so the count can fall below its initial value.
    let live = LIVE.get().wrapping_add(more).wrapping_sub(less);
    LIVE.set(live);
    if live.cast_signed() > PEAK.get().cast_signed() {
        PEAK.set(live);
    }
}

/// The starting point of a measurement of this thread's allocations.
#[derive(Clone, Copy, Debug)]
pub struct Mark {
    live_bytes: usize,
    calls: usize,
    taken_bytes: usize,
}

impl Mark {
    /// Starts a measurement. A thread has only one peak, so this also resets the peak of earlier marks.
    #[must_use]
    pub fn here() -> Self {
        let live_bytes = LIVE.get();
        PEAK.set(live_bytes);
        Self { live_bytes, calls: CALLS.get(), taken_bytes: TAKEN.get() }
    }

    /// The peak of live bytes since the mark, above the level at the mark.
    #[must_use]
    pub fn peak_bytes(self) -> usize {
        PEAK.get().wrapping_sub(self.live_bytes)
    }

    /// Live bytes above the level at the mark, or 0.
    #[must_use]
    pub fn kept_bytes(self) -> usize {
        usize::try_from(LIVE.get().wrapping_sub(self.live_bytes).cast_signed()).unwrap_or(0)
    }

    /// The number of allocations and reallocations since the mark.
    #[must_use]
    pub fn allocations(self) -> usize {
        CALLS.get() - self.calls
    }

    /// Bytes allocated since the mark, including those freed again.
    #[must_use]
    pub fn allocated_bytes(self) -> usize {
        TAKEN.get().wrapping_sub(self.taken_bytes)
    }
}
