//! The bounds of authentication, TLS, key stores and authorization.

/// Minimum time between two re-authentications on one connection, as in Kafka.
pub const LOGIN_RENEWAL_MS_MIN: u64 = 1_000;

/// Memory for large login frames on one shard. One frame may exceed it. The separate budget keeps unauthenticated
/// clients from taking memory from authenticated ones.
pub const LOGIN_MEMORY_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Plaintext bytes that are encrypted at once. A connection whose client does not read holds slightly more than this.
pub const TLS_SEND_BYTES: usize = 64 * 1024;

/// Encrypted bytes of a large request that are received at once.
pub const TLS_RECEIVE_BYTES: usize = 64 * 1024;

/// Unsent bytes that a TLS session may generate by itself in reply to its client. The largest case is the server's part
/// of a handshake, with its certificates.
pub const TLS_OUTGOING_BYTES_MAX: usize = 256 * 1024;

/// Size of the JWKS document, which holds the signing keys of bearer tokens.
pub const KEY_DOCUMENT_BYTES_MAX: u64 = 1024 * 1024;

/// Time for one attempt to download it.
pub const KEY_DOWNLOAD_MS_MAX: u64 = 5_000;

/// Time after which it is read again if it is a file.
pub const KEY_FILE_CHECK_INTERVAL_MS: u64 = 5_000;

/// Minimum time between two reloads for an unknown key id. Anybody can send a token with such an id.
pub const KEY_RENEWAL_MS_MIN: u64 = 5_000;

/// Bytes of a key store or a trust store that is read while the broker runs.
pub const STORE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Time for the last record of a TLS session to reach its client.
pub const TLS_FAREWELL_MS_MAX: u64 = 1_000;

/// Iterations of a key store's key derivation. Current tools use 10,000 or fewer.
pub const KEY_STORE_ITERATIONS_MAX: u32 = 10_000_000;

/// Compiled size of a pattern in the rules that name users.
pub const MAPPING_RULE_BYTES_MAX: usize = 1024 * 1024;

/// Groups and classes inside each other, in a pattern of a setting.
pub const JAVA_PATTERN_NESTING_MAX: usize = 48;

/// Matches that one rule replaces in a name. Each search may read the whole name.
pub const JAVA_REPLACEMENTS_MAX: usize = 1_024;

/// Compiled size of a pattern on a command line: for names of topics, or to split a payload file.
pub const ARGUMENT_PATTERN_BYTES_MAX: usize = 10 * 1024 * 1024;

/// Clients whose rights a shard remembers.
pub const KNOWN_CLIENTS_MAX: usize = 4 * 1024;

/// Rights on topics that a shard remembers, of all clients together.
pub const KNOWN_RIGHTS_MAX: usize = 64 * 1024;
