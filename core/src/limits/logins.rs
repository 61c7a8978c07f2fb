//! The time for authentication. Kafka allows `connections.max.idle.ms`.
//!
//! Java's consumer advances its connections only inside `poll()`, so each step may take several seconds.

/// Time that a client has for the next step of a SASL login.
pub const LOGIN_MS_MAX: u64 = 10_000;

/// Time for all steps of a SASL login.
pub const LOGIN_TOTAL_MS_MAX: u64 = 60_000;

/// Time for which a node closes the connections of a removed password as they appear. A login ends before.
pub const REVOKED_MS: u64 = 2 * LOGIN_TOTAL_MS_MAX;
/// The passwords of which it remembers that.
pub const REVOKED_LOGINS_MAX: usize = 1_024;

/// Time that a client has for the next step of a TLS handshake.
pub const TLS_HANDSHAKE_MS_MAX: u64 = 10_000;

/// Time for all steps of a TLS handshake.
pub const TLS_HANDSHAKE_TOTAL_MS_MAX: u64 = 30_000;

/// First steps of TLS handshakes that a shard gives to its helper threads at once, and as many later steps. Other
/// background jobs wait behind them.
pub const TLS_HANDSHAKE_JOBS_MAX: usize = 2;

/// Size of a client's Kerberos ticket. Active Directory's tickets list the user's groups, and have less than 64 KiB.
pub const KERBEROS_TICKET_BYTES_MAX: usize = 128 * 1024;

/// Logins that wait for the Kerberos library, for each listener and for each node that this process connects to.
pub const KERBEROS_WAITING_MAX: usize = 2_048;

/// Time of one call of that library after which further logins fail at once, instead of waiting behind it.
pub const KERBEROS_STALL_MS: u64 = 2_000;

/// Listeners and nodes for which a process calls that library at the same time, each on a thread.
pub const KERBEROS_THREADS_MAX: usize = 256;

/// Nodes for which a process keeps tickets.
pub const KERBEROS_TARGETS_MAX: usize = 4_096;

/// Age from which a ticket is replaced if a node refuses it. This spares the KDC a request for each retry.
pub const KERBEROS_TICKET_AGE_MS_MIN: u64 = 5_000;

/// Time between two attempts to renew a ticket. Within these limits, it is a quarter of the ticket's remaining life.
pub const KERBEROS_RENEWAL_PAUSE_MS_MIN: u64 = 1_000;
/// See [`KERBEROS_RENEWAL_PAUSE_MS_MIN`].
pub const KERBEROS_RENEWAL_PAUSE_MS_MAX: u64 = 60_000;

/// Time between two warnings of a shard about refused tickets.
pub const KERBEROS_WARNING_MS_MIN: u64 = 10_000;
