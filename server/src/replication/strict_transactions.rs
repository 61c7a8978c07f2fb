//! Decides which records of a plain `__transaction_state` are synced: those that name a partition of a strict topic.
//!
//! Such a partition keeps its records and markers through a loss of power. A coordinator that forgot the transaction
//! would leave it open for ever, and one that forgot its commit would abort it in the remaining partitions.
//!
//! | replica | syncs the record before it |
//! | --- | --- |
//! | the coordinator | confirms the partition, answers the producer, or sends a marker |
//! | a follower | fetches again |
//! | a new coordinator | ends its load |
//!
//! A sync covers all earlier records too. The record that completes a transaction names no partition. If it is lost,
//! the markers are written again.

use corelane_coordinators::transaction::{TRANSACTION_TOPIC_NAME, has_topic};
use corelane_core::record::Batch;

use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionLog;

/// Whether a batch needs a sync that the settings of its log do not ask for.
pub(crate) fn needs_sync<S: ShardSys>(shard: &Shard<S>, log: &PartitionLog<S>, batch: &Batch) -> bool {
    if log.topic != TRANSACTION_TOPIC_NAME || log.machine().settings().is_strict() {
        return false;
    }
    let catalog = shard.catalog();
    // A follower may not know a new topic yet.
    let may_be_strict = |name: &str| catalog.topic_by_name(name).is_none_or(|topic| topic.settings.log.is_strict());
    has_topic(batch, &may_be_strict).unwrap_or(true)
}
