//! Replication of partitions between the brokers of a cluster: performs what `corelane_core::replication` decides.
//!
//! | module | job |
//! | --- | --- |
//! | [`leading`] | what this shard knows of the followers of its partitions; changes of in-sync replicas (ISR) |
//! | `following` | fetches from the leaders of its other partitions |
//! | `steps` | appends what was fetched, and cuts logs |
//! | [`throttling`] | keeps leaders and followers to the rates that are set while replicas are moved |
//! | [`roles`] | the state of leaders and followers |
//!
//! A partition changes its role when the metadata say so, in this order: it stops fetching, its log takes over the new
//! leadership, and only then is it led or fetched again. Each shard replicates the partitions that it owns. A log that is
//! being cut takes over its new leadership when the cut has ended; the metadata do not wait for that.
//!
//! | a record with acks=all | in memory | on the leader | on a follower | who was told |
//! | --- | --- | --- | --- | --- |
//! | appended | in the queue | in the page cache | – | nobody |
//! | fetched | | the same | on its way | nobody |
//! | the follower has appended it | | the same | in the page cache | nobody |
//! | the follower fetches from behind it | high watermark | the same | the same | the leader, by that fetch |
//! | acknowledged | | the same | the same | the producer, and readers |
//!
//! With a strict topic "in the page cache" is "on the device", on both sides.

mod following;
pub(crate) mod leading;
pub(crate) mod roles;
mod steps;
pub(crate) mod throttling;
