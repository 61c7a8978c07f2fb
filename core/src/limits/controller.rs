//! The bounds of the controller: its requests, its elections and the registrations of nodes.

/// Partitions that one CreateTopics request may ask for in all, as in Kafka.
pub const CREATE_TOPICS_PARTITIONS_MAX: usize = 10_000;

/// Records of one change of the cluster, which are one atomic batch of the metadata log; Kafka's limit too.
pub const METADATA_CHANGE_RECORDS_MAX: usize = 10_000;

/// ACLs that one DeleteAcls response lists. An ACL counts once for each filter that matches it.
pub const DELETED_ACLS_LISTED_MAX: usize = 10 * METADATA_CHANGE_RECORDS_MAX;

/// Administrative requests that wait in the queue of the controller. Further ones get REQUEST_TIMED_OUT.
pub const CONTROLLER_QUEUE_MAX: usize = 4_096;

/// Periodic elections in one decision, as in Kafka.
pub const PERIODIC_ELECTIONS_MAX: usize = 1_000;

/// Pause before the next such decision while elections remain.
pub const PERIODIC_ELECTIONS_PAUSE_MS: u64 = 10;

/// Registered brokers of a cluster, and also its registered controllers.
pub const REGISTERED_NODES_MAX: usize = 4_096;

/// Listeners, features or directories in the registration of one node.
pub const REGISTRATION_ENTRIES_MAX: usize = 1_024;

/// Bytes of the names and hosts in such a registration.
pub const REGISTRATION_TEXT_BYTES_MAX: usize = 256 * 1024;

/// Length of a setting's name or value in bytes: the longest text that Kafka reads back from its metadata log.
pub const CONFIG_TEXT_BYTES_MAX: usize = i16::MAX as usize;
