//! The bounds of the history and its charts.
//!
//! They add up to 45 MB, plus 32 KB for each shard: 15 MB for the topics of samples, 0.7 MB for end offsets, 18 MB for
//! names, and 11 MB for watched charts. Each other broker adds about 100 KB, 6 KB for each of its shards, and 80
//! bytes for each of its topics.

use std::time::Duration;

/// Time for which a sample is kept.
pub(crate) const AGE_MAX: Duration = Duration::from_secs(3600);
/// Time between two samples of the shards.
pub(crate) const INTERVAL: Duration = Duration::from_secs(5);
/// Samples of one ring.
pub(crate) const SAMPLES_MAX: usize = (AGE_MAX.as_secs() / INTERVAL.as_secs()) as usize;
/// Topics of one sample. It keeps the busiest; an idle topic needs no place.
pub(crate) const SAMPLE_TOPICS_MAX: usize = 500;
/// Topics whose last end offsets are remembered.
pub(crate) const ENDS_MAX: usize = 20_000;
/// Topics of the last hour whose names are remembered. Beyond this, nobody sees the totals.
pub(crate) const NAMES_MAX: usize = 50_000;
/// Names in one request that checks a viewer's rights.
pub(crate) const REQUEST_NAMES_MAX: usize = 400;
/// Charts that are sampled as their viewer. One more replaces the one that nobody has seen for longest.
pub(crate) const WATCHED_MAX: usize = 16;
/// Lines in the chart of the shards of a cluster. Beyond this, it shows the busiest shard of each broker.
pub(crate) const SHARD_LINES_MAX: usize = 64;
/// Values in the chart of the shards. Beyond this, a value is the peak of several samples.
pub(crate) const SHARD_VALUES_MAX: usize = 20_000;
/// Time over which the traffic of topics is compared.
pub(crate) const RANKING_SPAN: Duration = Duration::from_secs(15);
/// Topics in the table of the busiest.
pub(crate) const BUSIEST_TOPICS_MAX: usize = 10;
/// Partitions in the table of the busiest.
pub(crate) const BUSIEST_PARTITIONS_MAX: usize = 10;
/// Rows in the table of the heaviest clients.
pub(crate) const HEAVIEST_CLIENTS_MAX: usize = 10;
