//! Replicates partitions between brokers. The decisions are in `corelane_core::replication`.
//!
//! | module | job |
//! | --- | --- |
//! | [`leading`] | tracks the followers of this shard's partitions; changes in-sync replicas (ISR) |
//! | `following` | fetches from the leaders of its other partitions |
//! | `bulk` | moves topics with large fetches to a connection of their own |
//! | `steps` | appends fetched records, and truncates logs |
//! | `deleting` | carries out DeleteRecords on a leader |
//! | `log_starts` | stores and reports the log start offsets of followers |
//! | [`strict_transactions`] | decides which records of transaction coordinators every replica syncs |
//! | [`throttling`] | keeps leaders and followers to the rates that are set while replicas are moved |
//! | [`compaction`] | asks the other replicas how far they have compacted |
//! | [`peer`] | a connection for the questions of one replica to another |
//! | [`roles`] | the state of leaders and followers |
//!
//! `services::role_changes` changes a partition's role in this order: the partition stops fetching, its log applies the
//! new leader epoch, and only then is it led or fetched again. Each shard replicates the partitions that it owns. A log
//! that is being truncated changes its role after the truncation; the publication of metadata does not wait for that.
//!
//! | a record with acks=all | in memory | on the leader | on a follower | reported to |
//! | --- | --- | --- | --- | --- |
//! | appended | in the queue | in the page cache | – | nobody |
//! | fetched | | the same | in flight | nobody |
//! | the follower has appended it | | the same | in the page cache | nobody |
//! | the follower fetches the offset after it | high watermark | the same | the same | the leader, by that fetch |
//! | acknowledged | | the same | the same | the producer, and readers |
//!
//! With a strict topic "in the page cache" is "on the device", on both sides.
//!
//! A log is *alone* while this broker leads it and has its only replica. Nothing here knows such a log, and its appends
//! call nothing here. A reassignment changes that in memory only, between two steps of the shard:
//!
//! | the partition | in memory | in the page cache and on the device | the next start |
//! | --- | --- | --- | --- |
//! | is alone | the high watermark is the log's own end | as in `storage::log::append` | opens it alone if it leads it already, and else like any replica |
//! | gains followers | the high watermark stays, and rises with the ISR, which only this broker can expand | unchanged | begins at the high watermark of the last checkpoint |
//! | gets another leader, or none | the high watermark stays, until a leader names one | unchanged | the same |
//! | loses its last follower | the high watermark rises to the log's own end, which acknowledges the waiting appends | unchanged | as in the first row |
//!
//! Only metadata with this process's own registration can make a log alone. Older metadata may lack a follower.

mod bulk;
pub(crate) mod compaction;
pub(crate) mod confirmation;
mod deleting;
mod following;
pub(crate) mod leading;
mod log_starts;
pub(crate) mod peer;
pub(crate) mod roles;
mod steps;
pub(crate) mod strict_transactions;
pub(crate) mod throttling;
