//! The object store of tiered storage: its threads, buffers, connections and timeouts.

/// Calls of each kind that a node has begun or queued. One more fails at once.
pub const STORE_CALLS_MAX: usize = 4_096;

/// Reads that run at once.
pub const STORE_READS_MAX: usize = 32;

/// Small writes and deletions that run at once.
pub const STORE_WRITES_MAX: usize = 8;

/// Segments that are uploaded at once.
pub const STORE_UPLOADS_MAX: usize = 4;

/// Size of a part of an upload to a bucket. S3 needs at least 5 MiB, and a segment of 2 GiB has 256.
pub const STORE_PART_BYTES: usize = 8 * 1024 * 1024;

/// Parts that a node holds in memory.
pub const STORE_PARTS_MAX: usize = 4;

/// An upload reads, verifies and sends this much, and then obeys its pace.
pub const STORE_STEP_BYTES: usize = 256 * 1024;

/// Threads for each kind of blocking work: reads of a directory store, its writes, and local files.
pub const STORE_THREADS_MAX: usize = 4;

/// Time to look up the store's name, connect, and shake hands.
pub const STORE_CONNECT_MS_MAX: u64 = 5_000;

/// A request fails after this time without a byte in either direction, and so does a read of a directory.
pub const STORE_SILENCE_MS_MAX: u64 = 20_000;

/// Time for a write or a sync in a directory, and for a store to join the parts of an upload.
pub const STORE_SYNC_MS_MAX: u64 = 120_000;

/// A read or a deletion is repeated this often. Longer waits are the caller's, where the simulator sees them.
pub const STORE_RETRIES_MAX: u32 = 2;

/// Neither is repeated after this time.
pub const STORE_RETRY_MS_MAX: u64 = 10_000;

/// A request of a write is repeated this often, as Amazon advises. Its caller would send the whole object again.
pub const STORE_WRITE_RETRIES_MAX: u32 = 10;

/// After this time, such a request is repeated only if its first attempt has taken that long.
pub const STORE_WRITE_RETRY_MS_MAX: u64 = 60_000;

/// The pause between two attempts doubles up to this.
pub const STORE_RETRY_PAUSE_MS_MAX: u64 = 2_000;

/// A download that breaks off is resumed this often.
pub const STORE_RESUMES_MAX: u32 = 10;

/// History ids in the marker of a store. A cluster whose id has dropped out is recognized by its segments again.
pub const STORE_MARKER_HISTORIES_MAX: usize = 64;

/// Topics whose objects a command looks for in a store that lacks the cluster's marker.
pub const STORE_WITNESSES_MAX: usize = 200;

/// An unused connection is closed after this time, before S3 closes it.
pub const STORE_IDLE_MS_MAX: u64 = 15_000;

/// Size of a response that is no object: an error, credentials, or a page of a listing.
pub const STORE_DOCUMENT_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// A file with credentials is read again after this time.
pub const STORE_CREDENTIALS_AGE_MS_MAX: u64 = 1_000;

const _: () = assert!(STORE_PART_BYTES.is_multiple_of(STORE_STEP_BYTES) && STORE_UPLOADS_MAX <= STORE_PARTS_MAX);
