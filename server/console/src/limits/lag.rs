//! The bounds of measuring lag, and of its history.

use std::time::Duration;

/// Time for one response of a broker. A survey asks a silent broker only once.
pub(crate) const RESPONSE_TIME_MAX: Duration = Duration::from_secs(3);
/// Groups of one broker that a survey lists.
pub(crate) const SURVEY_GROUPS_MAX: usize = 50_000;
/// Offsets after which a survey reads no further group.
pub(crate) const SURVEY_OFFSETS_MAX: usize = 250_000;
/// Time after which it reads no further group.
pub(crate) const SURVEY_TIME_MAX: Duration = Duration::from_secs(15);
/// Groups whose offsets one request reads.
pub(crate) const REQUEST_GROUPS_MAX: usize = 50;
/// The same for share groups. Apache Kafka can take 100 ms for each, and must not pass for silent.
pub(crate) const REQUEST_SHARE_GROUPS_MAX: usize = 4;
/// Partitions of one request, so that it occupies a shard only briefly.
pub(crate) const REQUEST_PARTITIONS_MAX: usize = 400;
/// Remembered denials of a group to a user.
pub(crate) const DENIALS_MAX: usize = 100_000;

/// Offsets whose record time is remembered.
pub(crate) const RECORD_TIMES_MAX: usize = 40_000;
/// Offsets that one survey adds to them.
pub(crate) const SURVEY_RECORD_TIMES_MAX: usize = RECORD_TIMES_MAX / 2;
/// Estimated CPU time after which a background sample begins no further lookup of a record's time.
pub(crate) const SAMPLE_LOOKUP_TIME_MAX: Duration = Duration::from_millis(50);
/// Searches for such times that share their requests.
pub(crate) const SEARCHES_MAX: usize = 100;
/// Time after which a page begins no further lookup. Its next refresh continues.
pub(crate) const PAGE_LOOKUP_TIME_MAX: Duration = Duration::from_millis(300);
/// The time above includes the survey. After a long one, lookups still get this much.
pub(crate) const PAGE_LOOKUP_TIME_MIN: Duration = Duration::from_millis(80);
/// Requests in the search for one record's time. A search needs about twelve.
pub(crate) const SEARCH_ROUNDS_MAX: usize = 64;
/// Unread offsets of a partition that are checked for being only transaction markers.
pub(crate) const TAIL_OFFSETS_MAX: i64 = 32;
/// Bytes that this check reads of a partition.
pub(crate) const TAIL_BYTES_MAX: i32 = 4 << 10;

/// Points of the history, of 24 bytes each. Beyond this, it keeps fewer samples of the hour.
pub(crate) const POINTS_MAX: usize = 400_000;
/// Pairs of a group and a topic in one sample.
pub(crate) const SAMPLE_POINTS_MAX: usize = 25_000;
/// The part of a core that background samples may take, by their estimated cost.
pub(crate) const SAMPLING_LOAD_MAX: f64 = 0.003;

/// Users whose last survey is kept for the refreshes of their pages, and surveys that run at the same time.
pub(crate) const CACHED_SURVEYS_MAX: usize = 4;
/// Time for which it is kept.
pub(crate) const CACHED_SURVEY_TIME_MAX: Duration = Duration::from_secs(20);
/// Time for which the measurement of one group also serves its charts.
pub(crate) const CACHED_GROUP_TIME_MAX: Duration = Duration::from_secs(5);
/// The part of a core that one user's refreshes should take, by their estimated cost.
pub(crate) const REFRESH_LOAD_MAX: f64 = 0.02;
/// Groups that the health section names.
pub(crate) const BEHIND_GROUPS_MAX: usize = 10;
/// Topics that a row of the list of groups names.
pub(crate) const ROW_TOPICS_MAX: usize = 3;
/// Bytes of a cell that lists partitions, tasks or clients.
pub(crate) const CELL_BYTES_MAX: usize = 1 << 10;
/// Members on the page of a group.
pub(crate) const MEMBERS_MAX: usize = 1_000;
/// Blocking records of a share group whose keys a refresh fetches, and the time for that.
pub(crate) const WAIT_KEYS_MAX: usize = 3;
pub(crate) const WAIT_KEYS_TIME_MAX: Duration = Duration::from_secs(1);
/// Groups that a list describes at the same time.
pub(crate) const DESCRIPTIONS_MAX: usize = 3;
/// Groups without offsets whose assignment is read in the search for a topic.
pub(crate) const UNCOMMITTED_GROUPS_MAX: usize = 200;
