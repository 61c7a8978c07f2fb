//! The bounds of replays and of the produce form.

use std::time::Duration;

use super::READERS_MAX;

/// Time for which a form waits for the schema of a topic.
pub(crate) const SUBJECT_TIME_MAX: Duration = Duration::from_secs(5);
/// Protobuf messages that the produce form suggests.
pub(crate) const MESSAGE_NAMES_MAX: usize = 200;

/// Replays that are listed, of all users.
pub(crate) const JOBS_MAX: usize = 64;
/// Previews that are known to have started their replay, even after its removal.
pub(crate) const USED_PREVIEWS_MAX: usize = 4096;
/// Replays that run, of all users.
pub(crate) const RUNNING_MAX: usize = 8;
/// Replays that run, of one user.
pub(crate) const RUNNING_OF_USER_MAX: usize = 4;
/// Replays that read at one moment. The other readers remain for searches.
pub(crate) const READING_MAX: usize = READERS_MAX / 2;
/// Bytes of unwritten records in all stopped replays, when another one starts.
pub(crate) const HELD_BYTES_MAX: usize = 32 << 20;
/// Bytes of the query that a replay keeps.
pub(crate) const QUERY_BYTES_MAX: usize = 64 << 10;

/// Bytes of records after which a round stops reading.
pub(crate) const ROUND_BYTES_MAX: usize = 1 << 20;
/// Bytes of one record.
pub(crate) const RECORD_BYTES_MAX: usize = 8 << 20;
/// Time for one read or write. The replay then looks for a new leader.
pub(crate) const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(10);
/// Time for which a replay retries while the cluster is unavailable.
pub(crate) const RETRY_TIME_MAX: Duration = Duration::from_secs(120);
/// The same for a missing topic or record, which a broker may not know yet, and for unconfirmed writes after a cancel.
pub(crate) const SHORT_RETRY_TIME_MAX: Duration = Duration::from_secs(5);
/// Skipped records and batches that a replay lists.
pub(crate) const SKIPS_MAX: usize = 100;

/// Time after which a preview begins no further read.
pub(crate) const SURVEY_TIME_MAX: Duration = Duration::from_millis(300);
/// Reads and matches of a preview, however slow they are.
pub(crate) const SURVEY_READS_MIN: usize = 3;
pub(crate) const SURVEY_MATCHES_MIN: i64 = 50;
/// Records that a preview shows, and topics of origin that it suggests.
pub(crate) const SURVEY_ROWS_MAX: usize = 10;
/// Schemas of keys, and of values, that a preview looks up.
pub(crate) const SURVEY_SCHEMAS_MAX: usize = 32;

const _: () = assert!(RUNNING_MAX < JOBS_MAX && READING_MAX > 0);
