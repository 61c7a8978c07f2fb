//! Receiving large requests.
//!
//! If fewer than [`EXACT_RECEIVE_BYTES_MIN`] bytes of a request are missing, they arrive through the shard's shared
//! buffers and are copied once, unless they are [read ahead](super::read_ahead). The rest of a larger request is
//! received straight into its own buffer. All its memory is reserved at once, so a request that is admitted can finish.
//! Any client can announce a huge request, so that gets memory only after its first bytes have arrived.

use std::rc::Rc;

use bytes::BytesMut;
use corelane_core::base::Monotonic;
use corelane_core::limits::{
    ANNOUNCED_BYTES_MAX, EXACT_RECEIVE_BYTES_MIN, MEMORY_CHECK_INTERVAL_MS, QUICK_BYTES_PER_MS_MIN, QUICK_PROOF_BYTES,
    QUICK_PROOF_MS,
};
use corelane_core::protocol::ApiKey;

use super::spare_buffers::SpareBuffers;
use crate::connection::responses::ResponseQueue;
use crate::request::memory_budget::requests::{RequestBudget, RequestMemory};
use crate::shard::{Shard, ShardSys};
use crate::task_sync::{Either, first_of};

/// Bytes of the size field in front of a frame. A large frame is received together with the size of the next one, which
/// can then be received into its own buffer without a copy.
const SIZE_BYTES: usize = 4;

/// The state of the request that a connection receives. It is empty unless that request is large.
#[derive(Default)]
pub(super) struct LargeRequest {
    memory: Option<RequestMemory>,
    /// When the broker noticed that it is large.
    found_at: Option<Monotonic>,
    /// When it got memory.
    held_since: Option<Monotonic>,
    spare_buffers: Rc<SpareBuffers>,
    /// The capacity of its buffer, if that came from `spare_buffers`.
    capacity: Option<usize>,
}

/// The next step for an incomplete request.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Receive more; `missing` is the argument for [`Sys::receive`](crate::sys::Sys::receive).
    Receive { missing: usize },
    /// Wait for memory first.
    Wait { bytes: usize },
}

impl LargeRequest {
    pub(super) fn new(spare_buffers: &Rc<SpareBuffers>) -> Self {
        Self { memory: None, found_at: None, held_since: None, spare_buffers: Rc::clone(spare_buffers), capacity: None }
    }

    pub(super) fn holds_memory(&self) -> bool {
        self.memory.is_some()
    }

    /// Resets the state for the next request. Returns the memory of the complete one, which its handler holds from now
    /// on. `buffer` has the bytes behind it.
    pub(super) fn complete(&mut self, buffer: &mut BytesMut, now: Monotonic) -> Vec<RequestMemory> {
        self.found_at = None;
        self.held_since = None;
        let Some(memory) = self.memory.take() else { return Vec::new() };
        // The next request gets a buffer of its own, or it would keep the memory of the large one.
        let next = BytesMut::from(&**buffer);
        let handle = std::mem::replace(buffer, next);
        if let Some(capacity) = self.capacity.take() {
            self.spare_buffers.keep(handle, capacity, now);
        }
        vec![memory]
    }

    /// Decides the next step, and takes memory if there is some. Adds bytes that are moved in memory to `copied_bytes`.
    pub(super) fn step(
        &mut self,
        budget: &RequestBudget,
        buffer: &mut BytesMut,
        missing: usize,
        now: Monotonic,
        copied_bytes: &mut u64,
    ) -> Step {
        if self.holds_memory() {
            return Step::Receive { missing: receivable(buffer, missing) };
        }
        if missing < EXACT_RECEIVE_BYTES_MIN {
            return Step::Receive { missing };
        }
        let found_at = *self.found_at.get_or_insert(now);
        let is_quick = is_quick(buffer.len(), now.since_ns(found_at) / 1_000_000);
        if missing > ANNOUNCED_BYTES_MAX && buffer.len() < QUICK_PROOF_BYTES {
            return Step::Receive { missing: 0 };
        }
        let may_use_reserve = is_quick == Some(true) && api_of(buffer) != Some(ApiKey::Produce);
        let reserved = || may_use_reserve.then(|| budget.take_reserved(missing))?;
        match budget.take(missing, is_quick == Some(true)).or_else(reserved) {
            Some(memory) => Step::Receive { missing: self.grow(memory, buffer, missing, now, copied_bytes) },
            // It is not known yet whether the client sends quickly. A little more of the request shows that.
            None if is_quick.is_none() => Step::Receive { missing: 0 },
            None => Step::Wait { bytes: missing },
        }
    }

    /// Grows the buffer by the rest of the request, and by the size field of the next one. Returns the number of
    /// bytes that may be received now.
    pub(super) fn grow(
        &mut self,
        memory: RequestMemory,
        buffer: &mut BytesMut,
        missing: usize,
        now: Monotonic,
        copied_bytes: &mut u64,
    ) -> usize {
        let capacity = missing + SIZE_BYTES;
        if buffer.capacity() - buffer.len() < capacity {
            *copied_bytes += buffer.len() as u64;
            let mut larger = self.spare_buffers.take(buffer.len() + capacity);
            self.capacity = Some(larger.capacity());
            larger.extend_from_slice(buffer);
            *buffer = larger;
        }
        self.memory = Some(memory);
        self.held_since = Some(now);
        receivable(buffer, missing)
    }

    /// The time since which the request holds memory.
    pub(super) fn held_since(&self) -> Option<Monotonic> {
        self.held_since
    }
}

/// The API of the request that `buffer` begins with, once that much of it has arrived.
pub(super) fn api_of(buffer: &[u8]) -> Option<ApiKey> {
    ApiKey::from_i16(i16::from_be_bytes(*buffer.get(SIZE_BYTES..)?.first_chunk()?))
}

/// How many bytes of a large request, and of the size field after it, fit into the buffer.
fn receivable(buffer: &BytesMut, missing: usize) -> usize {
    (missing + SIZE_BYTES).min(buffer.capacity() - buffer.len())
}

/// Whether the client sends a large request quickly; `None` while too little of it has come to tell.
fn is_quick(came_bytes: usize, elapsed_ms: u64) -> Option<bool> {
    if came_bytes >= QUICK_PROOF_BYTES {
        return Some(came_bytes as u64 >= elapsed_ms.saturating_mul(QUICK_BYTES_PER_MS_MIN));
    }
    (elapsed_ms >= QUICK_PROOF_MS).then_some(false)
}

/// Waits for memory. The socket is not read meanwhile. Returns `None` if the connection is closed before there is some.
pub(super) async fn wait_for_memory<S: ShardSys>(
    shard: &Shard<S>,
    budget: &RequestBudget,
    responses: &ResponseQueue<S>,
    bytes: usize,
) -> Option<RequestMemory> {
    responses.liveness.set_waits_for_memory(true);
    let pause = || shard.sys.sleep_until(shard.sys.now().plus_ms(MEMORY_CHECK_INTERVAL_MS));
    let memory = first_of(budget.wait(bytes, pause), responses.until_closed()).await;
    responses.liveness.set_waits_for_memory(false);
    responses.liveness.active(shard.sys.now());
    match memory {
        Either::First(memory) => Some(memory),
        Either::Second(()) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1024 * 1024;
    const NOW: Monotonic = Monotonic(0);

    fn step(
        request: &mut LargeRequest,
        budget: &RequestBudget,
        buffer: &mut BytesMut,
        missing: usize,
        ms: u64,
    ) -> Step {
        request.step(budget, buffer, missing, NOW.plus_ms(ms), &mut 0)
    }

    #[test]
    fn a_large_request_is_received_into_its_place_and_the_size_of_the_next_with_it() {
        let (budget, mut buffer, mut request) =
            (RequestBudget::new(8 * MIB), BytesMut::from(&[0; 100][..]), LargeRequest::default());
        assert_eq!(step(&mut request, &budget, &mut buffer, 900_000, 0), Step::Receive { missing: 900_004 });
        assert!(buffer.capacity() >= 900_104);
        buffer.resize(900_099, 0);
        assert_eq!(step(&mut request, &budget, &mut buffer, 1, 0), Step::Receive { missing: 5 });
        assert_eq!(request.complete(&mut BytesMut::new(), NOW).len(), 1);
        assert!(!request.holds_memory());
    }

    #[test]
    fn a_huge_request_gets_its_whole_buffer_when_its_first_part_has_come() {
        let (budget, mut buffer, mut request) =
            (RequestBudget::new(400 * MIB), BytesMut::new(), LargeRequest::default());
        let len = 100 * MIB;
        assert_eq!(step(&mut request, &budget, &mut buffer, len, 0), Step::Receive { missing: 0 });
        assert!(!request.holds_memory(), "anybody can announce much");
        buffer.resize(QUICK_PROOF_BYTES, 0);
        let rest = len - QUICK_PROOF_BYTES;
        assert_eq!(step(&mut request, &budget, &mut buffer, rest, 0), Step::Receive { missing: rest + SIZE_BYTES });
    }

    #[test]
    fn with_the_memory_used_up_a_quick_request_goes_on_and_a_slow_one_waits() {
        let budget = RequestBudget::new(8 * MIB);
        let _slow = budget.take(6 * MIB, false).expect("three quarters");
        let mut buffer = BytesMut::from(&[0; 8_000][..]);
        let mut quick = LargeRequest::default();
        assert_eq!(step(&mut quick, &budget, &mut buffer, 900_000, 0), Step::Receive { missing: 0 });
        buffer.resize(QUICK_PROOF_BYTES, 0);
        assert_eq!(step(&mut quick, &budget, &mut buffer, 870_000, 1), Step::Receive { missing: 870_004 });

        let mut buffer = BytesMut::from(&[0; 8_000][..]);
        let mut slow = LargeRequest::default();
        assert_eq!(step(&mut slow, &budget, &mut buffer, 900_000, 0), Step::Receive { missing: 0 });
        buffer.resize(16_000, 0);
        assert_eq!(step(&mut slow, &budget, &mut buffer, 892_000, QUICK_PROOF_MS), Step::Wait { bytes: 892_000 });
    }
}
