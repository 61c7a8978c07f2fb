//! Every bound of the console.

pub(crate) mod connect;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod lag;
pub(crate) mod replay;
pub(crate) mod search;

use std::time::Duration;

/// Time for one HTTP request.
pub(crate) const REQUEST_TIME_MAX: Duration = Duration::from_secs(30);
/// Time that a broker may take for a change.
pub(crate) const CHANGE_MS_MAX: i32 = 15_000;
/// Bytes of a form. Percent-encoding can triple a record of 1 MiB.
pub(crate) const FORM_BYTES_MAX: usize = 4 << 20;
/// Bytes of the login form, which anybody may send.
pub(crate) const LOGIN_BYTES_MAX: usize = 8 << 10;
/// Fields of a form, lines of a field, and partitions of a cursor.
pub(crate) const FIELDS_MAX: usize = 50_000;

/// Sessions of all users. A login beyond this ends the oldest session of the user who has the most.
pub(crate) const SESSIONS_MAX: usize = 256;
/// Time from a login to the end of its session.
pub(crate) const SESSION_TIME_MAX: Duration = Duration::from_secs(12 * 3600);
/// Time for which a session keeps its connections. The brokers then check its password again.
pub(crate) const CONNECTION_TIME_MAX: Duration = Duration::from_secs(60);

/// Rows of one page of a list.
pub(crate) const PAGE_ROWS_MAX: usize = 50;
/// Memory for the assignment of a group. Clients make up those of classic groups, and the topologies of streams groups.
pub(crate) const ASSIGNMENT_BYTES_MAX: usize = 16 << 20;
/// Bytes of a key or value in a row of the message list.
pub(crate) const PREVIEW_BYTES_MAX: usize = 240;
/// Bytes of a key, of a value, and of all headers on a record's page.
pub(crate) const SHOWN_BYTES_MAX: usize = 64 << 10;
/// Bytes of indented JSON. Longer JSON is shown as it is, since indentation can make it a hundred times larger.
pub(crate) const INDENTED_BYTES_MAX: usize = 1 << 20;
/// Bytes of a record that the produce form can copy.
pub(crate) const COPIED_BYTES_MAX: usize = 1 << 20;
/// Bytes of one piece of an export. `assets/messages.js` has the same limit for the whole file.
pub(crate) const EXPORT_BYTES_MAX: usize = 32 << 20;

/// Requests that read records or schemas at the same time. Further ones wait.
pub(crate) const READERS_MAX: usize = 4;
/// Threads that parse schemas, make samples and encode values. Further work waits.
pub(crate) const WORKERS_MAX: usize = 2;
/// Bytes of one fetch. From 64 KiB on, a shard sends records from their file and does not copy them.
pub(crate) const FETCH_BYTES_MAX: i32 = 128 << 10;
/// Bytes of a decompressed batch.
pub(crate) const BATCH_BYTES_MAX: usize = 32 << 20;
/// Time after which a step of a scan begins no further read.
pub(crate) const STEP_TIME_MAX: Duration = Duration::from_millis(300);
/// Time for which a reader computes without a pause.
pub(crate) const TIME_SLICE_MAX: Duration = Duration::from_micros(500);
/// Rows that one step returns.
pub(crate) const STEP_ROWS_MAX: usize = 500;
/// Rows that wait for their place in the merged order.
pub(crate) const BUFFERED_ROWS_MAX: usize = 10_000;
/// Offsets that a backward scan reads in one piece.
pub(crate) const WINDOW_OFFSETS_MAX: i64 = 1 << 40;
/// Warnings of one step.
pub(crate) const WARNINGS_MAX: usize = 10;

/// Bytes of a response of the registry.
pub(crate) const REGISTRY_BYTES_MAX: usize = 32 << 20;
/// Schemas that one request keeps.
pub(crate) const CACHED_SCHEMAS_MAX: usize = 64;
/// Bytes of their texts, references included. A parsed schema takes many times the memory of its text.
pub(crate) const CACHED_SCHEMA_BYTES_MAX: usize = 1 << 20;
/// Lines within which a diff looks for the place where two texts agree again.
pub(crate) const DIFF_LOOKAHEAD_LINES_MAX: usize = 64;
