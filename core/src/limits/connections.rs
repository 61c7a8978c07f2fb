//! The bounds of connections, of their buffers and of their quotas.

use super::QUICK_PROOF_BYTES;

/// Milliseconds after which the next address of a host is tried beside one that has not answered (RFC 8305).
pub const CONNECT_ATTEMPT_DELAY_MS: u64 = 250;

/// Host names that a shard looks up at the same time, each on a thread.
pub const NAME_LOOKUPS_MAX: usize = 16;

/// Requests of one connection that may be in progress; one more is not read until the oldest is answered.
pub const PIPELINE_REQUESTS_MAX: usize = 64;

/// Bytes of batches that are collected for one write per partition while more input is available. This is less than a
/// client usually has in flight (five requests of 128 KiB); otherwise client and broker would wait for each other.
pub const GATHERED_BYTES_MAX: usize = 256 * 1024;

/// Missing bytes from which the rest of a frame is received directly into its own buffer, not through a shared one.
pub const EXACT_RECEIVE_BYTES_MIN: usize = 32 * 1024;

/// Bytes of small requests that are received at once: about five batches of the default size.
pub const READ_AHEAD_BYTES: usize = 80 * 1024;

/// Size from which a request is worth a buffer of [`READ_AHEAD_BYTES`], all of which it keeps until it is served.
pub const READ_AHEAD_REQUEST_BYTES_MIN: usize = 4 * 1024;

/// Unanswered requests from which a connection does not read ahead. This bounds the buffers that they keep.
pub const READ_AHEAD_REQUESTS_MAX: usize = 8;

/// Buffers of large requests that a shard keeps for the next ones, with enough memory.
pub const SPARE_BUFFER_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Such a buffer is freed if no request takes it for this long.
pub const SPARE_BUFFER_MS: u64 = 1_000;

/// Connections of one shard, by default.
pub const CONNECTIONS_MAX: usize = 16 * 1024;

/// Accounts of clients with quotas that a shard keeps.
pub const QUOTA_ACCOUNTS_MAX: usize = 16 * 1024;

/// Refused connections that are held open for a while, so that their clients do not reconnect at once. Further ones are
/// closed.
pub const HELD_CONNECTIONS_MAX: usize = 1024;

/// Milliseconds by which the close of a connection may follow its last request. After a stall, TCP sends them one round
/// trip apart.
pub const CLOSE_WAIT_MS: u64 = 50;

/// Locks that the order of a node's changes is split into.
pub const ORDER_STRIPES: usize = 64;

/// Subjects whose last change is remembered under one of those locks.
pub const ORDER_STRIPE_SUBJECTS_MAX: usize = 256;

/// Milliseconds after which a change looks again whether the one before it has ended.
pub const ORDER_CHECK_INTERVAL_MS_MAX: u64 = 16;

const _: () = assert!(EXACT_RECEIVE_BYTES_MIN <= READ_AHEAD_BYTES);
const _: () = assert!(QUICK_PROOF_BYTES <= EXACT_RECEIVE_BYTES_MIN);
