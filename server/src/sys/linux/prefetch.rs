//! A hint to the processor's cache.

const LINE_BYTES: usize = 64;

/// Begins to load a value into the cache, so that the misses of all its lines overlap. The pointer may dangle. Only
/// x86-64 has the hint, because stable Rust offers none for arm64.
#[inline]
pub(crate) fn prefetch<T>(value: *const T) {
    let last = size_of::<T>().saturating_sub(1);
    for offset in (0..last).step_by(LINE_BYTES).chain([last]) {
        line(value.cast::<i8>().wrapping_add(offset));
    }
}

#[inline]
#[cfg(target_arch = "x86_64")]
fn line(address: *const i8) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    // SAFETY: every x86-64 processor has SSE, and the instruction neither faults nor changes memory.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(address) }
}

#[cfg(not(target_arch = "x86_64"))]
fn line(_: *const i8) {}
