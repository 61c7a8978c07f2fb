//! The bounds of requests to single brokers, and of the pages on health and transactions.

use std::time::Duration;

/// Time that a broker has for a request that it answers from memory.
pub(crate) const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);
/// Time that a broker has to list all topics.
pub(crate) const METADATA_TIME_MAX: Duration = Duration::from_secs(8);
/// Time that a broker has to find a timestamp in its logs.
pub(crate) const LOOKUP_TIME_MAX: Duration = Duration::from_secs(20);
/// Time for which a page waits for an answer that it can do without.
pub(crate) const GLANCE_TIME_MAX: Duration = Duration::from_millis(400);
/// Brokers that the list of faults names one by one.
pub(crate) const NAMED_BROKERS_MAX: usize = 5;
/// Findings of one kind that it shows.
pub(crate) const ALIKE_FINDINGS_MAX: usize = 5;
/// Groups that it names one by one.
pub(crate) const NAMED_GROUPS_MAX: usize = 3;
/// Partitions whose producers one request reads.
pub(crate) const PRODUCER_PARTITIONS_MAX: usize = 1_000;
/// Open transactions that the list describes, and that a search keeps for each broker.
pub(crate) const OPEN_TRANSACTIONS_MAX: usize = 20_000;
