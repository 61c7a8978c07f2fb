//! Zero-copy sends (`IORING_OP_SENDMSG_ZC`).
//!
//! Such a send completes twice. The result comes at once, and says how many bytes the socket has queued. The caller
//! then goes on, as after any other send. The notification comes when the kernel no longer reads the memory, usually
//! with the peer's acknowledgement. The ring keeps the [`Message`] until then, even if the socket was closed.

use std::cell::Cell;
use std::io;
use std::rc::{Rc, Weak};
use std::sync::Once;

use bytes::Bytes;

use super::net::Endpoint;
use crate::sys::linux::socket::{SEND_BYTES_MAX, SEND_SLICES_MAX};

/// Smaller sends are copied, because each notification has a fixed cost.
const SEND_BYTES_MIN: usize = 32 * 1024;
/// A send with smaller slices on average is copied, because each slice pins a page.
const SLICE_BYTES_MIN: usize = 2 * 1024;
/// Bytes of a shard's sends that may wait for notifications. Further sends are copied.
pub(super) const LENT_BYTES_MAX: usize = 32 << 20;

/// The memory that a shard has lent to the kernel.
#[derive(Default)]
pub(super) struct Budget {
    pub(super) lent_bytes: Cell<usize>,
}

impl Budget {
    /// Returns `None` if the send is to be copied.
    pub(super) fn lend(self: &Rc<Self>, endpoint: &Rc<Endpoint>, slices: &[Bytes]) -> Option<Rc<Loan>> {
        let bytes: usize = slices.iter().map(Bytes::len).sum();
        let is_large = bytes >= SEND_BYTES_MIN.max(slices.len() * SLICE_BYTES_MIN);
        (is_large && self.lent_bytes.get() + bytes <= LENT_BYTES_MAX).then(|| {
            self.lent_bytes.update(|lent| lent + bytes);
            endpoint.loans.update(|loans| loans + 1);
            Rc::new(Loan { budget: Rc::clone(self), endpoint: Rc::downgrade(endpoint), bytes })
        })
    }
}

/// The share of one send in the budget. All its bytes count until its last notification, because a part of a buffer
/// keeps the whole buffer alive.
pub(super) struct Loan {
    budget: Rc<Budget>,
    /// Weak, so that a silent peer does not keep the socket open.
    endpoint: Weak<Endpoint>,
    bytes: usize,
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.budget.lent_bytes.update(|lent| lent - self.bytes);
        if let Some(endpoint) = self.endpoint.upgrade() {
            endpoint.loans.update(|loans| loans - 1);
        }
    }
}

/// The header of one attempt to send, and all memory that it points to.
pub(super) struct Message {
    pub(super) header: libc::msghdr,
    _vectors: Vec<libc::iovec>,
    _slices: Vec<Bytes>,
    _loan: Rc<Loan>,
}

impl Message {
    /// Covers as much of `slices` as a send with a copy would.
    pub(super) fn new(slices: &[Bytes], loan: Rc<Loan>) -> Rc<Self> {
        let mut bytes_left = SEND_BYTES_MAX;
        let fitting = |slice: &Bytes| {
            let bytes = slice.len().min(bytes_left);
            bytes_left -= bytes;
            (bytes > 0).then(|| slice.slice(..bytes))
        };
        let slices: Vec<_> = slices.iter().take(SEND_SLICES_MAX).filter_map(fitting).collect();
        let vector = |slice: &Bytes| libc::iovec { iov_base: slice.as_ptr().cast_mut().cast(), iov_len: slice.len() };
        let mut vectors: Vec<_> = slices.iter().map(vector).collect();
        // SAFETY: a header has only integers and raw pointers, for which zero is valid.
        let mut header: libc::msghdr = unsafe { std::mem::zeroed() };
        header.msg_iov = vectors.as_mut_ptr();
        header.msg_iovlen = vectors.len() as _;
        Rc::new(Self { header, _vectors: vectors, _slices: slices, _loan: loan })
    }
}

/// Whether nothing was sent, and a copy may succeed. The first such error is logged.
pub(super) fn falls_back(error: &io::Error) -> bool {
    static LOGGED: Once = Once::new();
    let falls_back = matches!(error.raw_os_error(), Some(libc::ENOMEM | libc::ENOBUFS | libc::EOPNOTSUPP));
    if falls_back {
        LOGGED.call_once(|| tracing::info!(%error, "some zero-copy sends are copied; locked memory may be short"));
    }
    falls_back
}
