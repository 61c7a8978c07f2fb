//! The audit log.

/// Bytes of a name in an entry: of a user, a client, a resource or a setting.
pub const AUDIT_NAME_BYTES_MAX: usize = 512;
/// Bytes of its old value, and of its new one.
pub const AUDIT_VALUE_BYTES_MAX: usize = 4 * 1024;

/// Memory for the changes that wait for a slow or full log. It holds about 100,000 usual entries.
pub const AUDIT_CHANGE_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The same for failures and logins.
pub const AUDIT_ATTEMPT_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The failures and logins of one period that get an entry each. The others are summed up at its end.
pub const AUDIT_ATTEMPTS_MAX: usize = 100;
pub const AUDIT_PERIOD_MS: u64 = 10_000;
/// The sums of one period that name a user and an address.
pub const AUDIT_SUMS_MAX: usize = 100;

/// Time until a failed write is repeated.
pub const AUDIT_RETRY_MS: u64 = 1_000;
/// Time for which a process that ends waits for its log.
pub const AUDIT_FLUSH_MS_MAX: u64 = 2_000;

/// Bytes of a request and its response that a shard turns into entries itself.
pub const AUDIT_INLINE_BYTES_MAX: usize = 8 * 1024;
/// Memory in which a request is decoded for its entries, unless its handler has had more.
pub const AUDIT_DECODED_BYTES_MAX: usize = 16 * 1024 * 1024;
