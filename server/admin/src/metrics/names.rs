//! The names of all metrics, one row each.
//!
//! Kafka itself has no names for Prometheus: they depend on the rules of the exporter in front of it. The first name is
//! that of jmx_exporter's examples and of Strimzi, or of kafka_exporter. The second, after a bar, is that of
//! Confluent's rules, where it differs. Metrics that begin with `corelane_` are our own and have one name.

/// The Prometheus type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// It only grows, until a restart.
    Counter,
    /// It goes up and down.
    Gauge,
    /// Counts by size.
    Histogram,
}

/// One metric.
#[derive(Debug)]
pub(crate) struct Metric {
    pub(crate) name: &'static str,
    pub(crate) confluent_name: &'static str,
    pub(crate) kind: Kind,
    pub(crate) help: &'static str,
}

/// Makes a constant of each row, and a list of all.
macro_rules! metrics {
    ($($prefix:tt {
        $($constant:ident: $kind:ident $name:literal $(| $confluent_name:literal)?, $help:literal;)*
    })*) => {
        $($(pub(crate) const $constant: Metric = Metric {
            name: join!(first $prefix [$name]),
            confluent_name: join!(last $prefix [$name $(, $confluent_name)?]),
            kind: Kind::$kind,
            help: $help,
        };)*)*

        #[cfg(test)]
        const ALL: &[&Metric] = &[$($(&$constant,)*)*];
    };
}

/// Joins the first prefix and name, or the last.
macro_rules! join {
    (first [$prefix:literal $(, $other:literal)?] [$name:literal]) => {
        concat!($prefix, $name)
    };
    (last [$prefix:literal] [$name:literal]) => {
        concat!($prefix, $name)
    };
    (last [$other:literal, $prefix:literal] [$name:literal]) => {
        concat!($prefix, $name)
    };
    (last $prefix:tt [$other:literal, $name:literal]) => {
        join!(last $prefix [$name])
    };
}

metrics! {
    ["kafka_server_brokertopicmetrics_"] {
        MESSAGES_IN: Counter "messagesin_total" | "messagesinpersec", "Records appended by clients.";
        BYTES_IN: Counter "bytesin_total" | "bytesinpersec", "Bytes of batches appended by clients.";
        BYTES_OUT: Counter "bytesout_total" | "bytesoutpersec", "Bytes of records sent to consumers.";
        BYTES_REJECTED: Counter "bytesrejected_total" | "bytesrejectedpersec",
            "Bytes of batches refused for their size.";
        PRODUCE_REQUESTS: Counter "totalproducerequests_total" | "totalproducerequestspersec",
            "Partitions of Produce requests.";
        FETCH_REQUESTS: Counter "totalfetchrequests_total" | "totalfetchrequestspersec",
            "Partitions read for Fetch requests.";
        FAILED_PRODUCE: Counter "failedproducerequests_total" | "failedproducerequestspersec",
            "Partitions whose records were refused.";
        FAILED_FETCH: Counter "failedfetchrequests_total" | "failedfetchrequestspersec",
            "Partitions that could not be read.";
        REPLICATION_IN: Counter "replicationbytesin_total" | "replicationbytesinpersec", "Bytes fetched from leaders.";
        REPLICATION_OUT: Counter "replicationbytesout_total" | "replicationbytesoutpersec",
            "Bytes of records sent to followers.";
        REMOTE_COPY_REQUESTS: Counter "remotecopyrequests_total" | "remotecopyrequestspersec",
            "Attempts to upload a segment.";
        REMOTE_COPY_ERRORS: Counter "remotecopyerrors_total" | "remotecopyerrorspersec", "Uploads that failed.";
        REMOTE_COPY_BYTES: Counter "remotecopybytes_total" | "remotecopybytespersec", "Bytes of uploaded segments.";
        REMOTE_FETCH_REQUESTS: Counter "remotefetchrequests_total" | "remotefetchrequestspersec",
            "Downloads from the remote store.";
        REMOTE_FETCH_ERRORS: Counter "remotefetcherrors_total" | "remotefetcherrorspersec", "Downloads that failed.";
        REMOTE_FETCH_BYTES: Counter "remotefetchbytes_total" | "remotefetchbytespersec",
            "Bytes downloaded from the remote store.";
        REMOTE_DELETE_REQUESTS: Counter "remotedeleterequests_total" | "remotedeleterequestspersec",
            "Attempts to delete a remote segment.";
        REMOTE_DELETE_ERRORS: Counter "remotedeleteerrors_total" | "remotedeleteerrorspersec",
            "Deletions of remote segments that failed.";
        REMOTE_INSTALLS: Counter "buildremotelogauxstaterequests_total" | "buildremotelogauxstaterequestspersec",
            "Attempts of followers to begin their log after the remote segments.";
        REMOTE_INSTALL_ERRORS: Counter "buildremotelogauxstateerrors_total" | "buildremotelogauxstateerrorspersec",
            "Attempts of followers to begin after the remote segments that failed.";
        REMOTE_BYTES: Gauge "remotelogsizebytes", "Bytes of the remote segments of partitions led here.";
        REMOTE_SEGMENTS: Gauge "remotelogmetadatacount", "Remote segments of partitions led here.";
        REMOTE_COPY_LAG_BYTES: Gauge "remotecopylagbytes", "Bytes of ended segments that are not uploaded yet.";
        REMOTE_COPY_LAG_SEGMENTS: Gauge "remotecopylagsegments", "Ended segments that are not uploaded yet.";
        REMOTE_DELETE_LAG_BYTES: Gauge "remotedeletelagbytes", "Bytes of remote segments whose deletion is due.";
        REMOTE_DELETE_LAG_SEGMENTS: Gauge "remotedeletelagsegments", "Remote segments whose deletion is due.";
    }
    ["kafka_server_replicamanager_"] {
        LEADER_COUNT: Gauge "leadercount", "Partitions that this broker leads.";
        PARTITION_COUNT: Gauge "partitioncount", "Partitions of which this broker has a replica.";
        UNDER_REPLICATED_PARTITIONS: Gauge "underreplicatedpartitions",
            "Partitions led here that lack a replica in sync.";
        UNDER_MIN_ISR_PARTITIONS: Gauge "underminisrpartitioncount",
            "Partitions led here with fewer replicas in sync than min.insync.replicas.";
        AT_MIN_ISR_PARTITIONS: Gauge "atminisrpartitioncount",
            "Partitions led here with as many replicas in sync as min.insync.replicas.";
        OFFLINE_REPLICAS: Gauge "offlinereplicacount", "Replicas of this broker that take no records.";
        REASSIGNING_PARTITIONS: Gauge "reassigningpartitions", "Partitions led here that move to other brokers.";
        ISR_SHRINKS: Counter "isrshrinks_total" | "isrshrinkspersec", "Times that a replica left those in sync.";
        ISR_EXPANDS: Counter "isrexpands_total" | "isrexpandspersec",
            "Times that a replica came back to those in sync.";
    }
    ["kafka_controller_kafkacontroller_"] {
        ACTIVE_CONTROLLERS: Gauge "activecontrollercount", "1 if this node is the active controller.";
        OFFLINE_PARTITIONS: Gauge "offlinepartitionscount", "Partitions without a leader.";
        TOPICS: Gauge "globaltopiccount", "Topics of the cluster.";
        PARTITIONS: Gauge "globalpartitioncount", "Partitions of the cluster.";
        ACTIVE_BROKERS: Gauge "activebrokercount", "Brokers that serve.";
        FENCED_BROKERS: Gauge "fencedbrokercount", "Registered brokers that do not serve.";
        PREFERRED_REPLICA_IMBALANCE: Gauge "preferredreplicaimbalancecount",
            "Partitions not led by their first replica.";
        LAST_APPLIED_OFFSET: Gauge "lastappliedrecordoffset",
            "Offset of the last metadata record that the controller has applied.";
        LAST_COMMITTED_OFFSET: Gauge "lastcommittedrecordoffset", "Offset of the last committed metadata record.";
        METADATA_ERRORS: Gauge "metadataerrorcount", "1 if an fsync of the metadata log has failed.";
    }
    ["kafka_controller_controllerstats_"] {
        ELECTIONS_FROM_ELR: Counter "electionfromeligibleleaderreplicas_total"
            | "electionfromeligibleleaderreplicaspersec",
            "Times that an eligible leader replica became the leader.";
        UNCLEAN_ELECTIONS: Counter "uncleanleaderelections_total" | "uncleanleaderelectionspersec",
            "Times that a replica out of sync became the leader.";
    }
    ["kafka_log_log_"] {
        LOG_SIZE: Gauge "size", "Bytes of a log on the local disk.";
        LOG_START: Gauge "logstartoffset", "First offset of a log.";
        LOG_END: Gauge "logendoffset", "The offset behind the last record of a log.";
        LOG_SEGMENTS: Gauge "numlogsegments", "Segments of a log.";
    }
    ["kafka_cluster_partition_"] {
        UNDER_REPLICATED: Gauge "underreplicated", "1 if a replica is not in sync.";
        UNDER_MIN_ISR: Gauge "underminisr", "1 if fewer replicas are in sync than min.insync.replicas.";
        AT_MIN_ISR: Gauge "atminisr", "1 if as many replicas are in sync as min.insync.replicas.";
        IN_SYNC_REPLICAS: Gauge "insyncreplicascount", "Replicas in sync.";
        REPLICAS: Gauge "replicascount", "Replicas.";
        STABLE_OFFSET_LAG: Gauge "laststableoffsetlag", "Offsets that readers of committed data do not see yet.";
    }
    ["kafka_log_logmanager_"] {
        OFFLINE_DIRECTORIES: Gauge "offlinelogdirectorycount", "Data directories that take no records.";
    }
    ["kafka_log_logflushstats_"] {
        FLUSH_MS: Gauge "logflushrateandtimems", "Milliseconds that fsyncs of the last minutes took.";
        FLUSH_COUNT: Counter "logflushrateandtimems_count", "Syncs.";
    }
    ["kafka_network_requestmetrics_"] {
        REQUESTS: Counter "requests_total" | "requestspersec",
            "Requests. Those called Fetch are also counted as FetchConsumer or FetchFollower.";
        TOTAL_TIME_MS: Gauge "totaltimems",
            "Milliseconds from the last byte of a request to the last of its response, in the last minutes.";
        TOTAL_TIME_COUNT: Counter "totaltimems_count", "Requests that were answered.";
    }
    ["kafka_network_socketserver_"] {
        PROCESSOR_IDLE: Gauge "networkprocessoravgidle_percent" | "networkprocessoravgidlepercent",
            "Share of the last minute in which shards had nothing to do, 0 to 1.";
    }
    ["kafka_server_kafkarequesthandlerpool_"] {
        HANDLER_IDLE: Gauge "requesthandleravgidle_percent" | "requesthandleravgidlepercent",
            "The same: a shard is both.";
    }
    ["kafka_server_socket_server_metrics_", "kafka_server_socketservermetrics_"] {
        CONNECTIONS: Gauge "connection_count", "Connections.";
    }
    ["kafka_server_kafkaserver_"] {
        BROKER_STATE: Gauge "brokerstate", "1 starting, 2 opening logs, 3 running, 6 handing over, 7 stopping.";
        DISK_READ_BYTES: Gauge "linux_disk_read_bytes", "Bytes that the process had read from devices.";
        DISK_WRITE_BYTES: Gauge "linux_disk_write_bytes", "Bytes that the process had written to devices.";
    }
    ["kafka_server_delayedoperationpurgatory_"] {
        WAITING: Gauge "purgatorysize",
            "Fetches that wait for records, and appends that wait for their acknowledgement.";
    }
    ["kafka_server_fetchsessioncache_"] {
        FETCH_SESSIONS: Gauge "numincrementalfetchsessions", "Fetch sessions.";
    }
    ["kafka_server_sharesessioncache_"] {
        SHARE_SESSIONS: Gauge "sharesessionscount", "Share sessions.";
        SHARE_SESSION_PARTITIONS: Gauge "sharepartitionscount", "Partitions in all share sessions.";
    }
    ["kafka_server_sharegroupmetrics_"] {
        SHARE_ACKNOWLEDGEMENTS: Counter "recordacknowledgements_total" | "recordacknowledgementspersec",
            "Records whose acknowledgement by a share consumer was confirmed.";
    }
    ["corelane_share_"] {
        SHARE_PARTITIONS: Gauge "partitions", "Share partitions in memory.";
        SHARE_RANGES: Gauge "shard_ranges_max", "Locked records and other ranges of offsets on the fullest shard.";
        SHARE_LOCK_TIMEOUTS: Counter "lock_timeouts_total", "Records whose acquisition lock ran out.";
        SHARE_STATE_WRITES: Counter "state_writes_total", "Writes of share partitions to their coordinators.";
        SHARE_FAILED_STATE_WRITES: Counter "failed_state_writes_total", "Those of these writes that failed.";
        SHARE_REWINDS: Counter "rewinds_total", "Share partitions that were set back because their log lost its end.";
        SHARE_LOST_RECORDS: Counter "lost_records_total", "Offsets that ended without an outcome or a dead letter.";
        SHARE_CACHED_BYTES: Gauge "cached_bytes", "Bytes of records that groups with order by key keep in memory.";
        SHARE_FULL_WINDOWS: Gauge "full_windows", "Share partitions whose full window holds records back.";
        SHARE_WINDOW_FULL: Gauge "window_full", "1 if the full window of a waiting share partition holds records back.";
        SHARE_BLOCKING_OFFSET: Gauge "blocking_offset", "The offset that holds back the most records.";
        SHARE_BLOCKED_RECORDS: Gauge "blocked_records", "Records behind the blocking offset.";
        SHARE_BLOCKING_HOLDER: Gauge "blocking_holder", "1, with the member that keeps a full window waiting.";
        SHARE_OVERDUE: Gauge "overdue_seconds", "Time since the oldest undelivered record of a delayed group was due.";
    }
    ["kafka_coordinator_group_groupmetadatamanager_"] {
        GROUPS: Gauge "numgroups", "Groups coordinated here.";
        GROUP_OFFSETS: Gauge "numoffsets", "Offsets that they have committed.";
        GROUPS_STABLE: Gauge "numgroupsstable", "Groups whose members have their partitions.";
        GROUPS_PREPARING: Gauge "numgroupspreparingrebalance", "Groups that wait for members to join.";
        GROUPS_COMPLETING: Gauge "numgroupscompletingrebalance", "Groups that wait for their assignment.";
        GROUPS_EMPTY: Gauge "numgroupsempty", "Groups without members.";
        GROUPS_DEAD: Gauge "numgroupsdead", "Groups that are being deleted.";
    }
    ["kafka_server_raftmetrics_", "kafka_server_raft_metrics_"] {
        RAFT_LEADER: Gauge "current_leader", "Id of the active controller.";
        RAFT_VOTE: Gauge "current_vote", "Id of the controller that this one voted for.";
        RAFT_STATE: Gauge "current_state", "1, with the state in the label current_state.";
        RAFT_EPOCH: Gauge "current_epoch", "Epoch of the metadata log.";
        RAFT_HIGH_WATERMARK: Gauge "high_watermark", "The offset behind the last change of the metadata that counts.";
        RAFT_LOG_END: Gauge "log_end_offset", "The offset behind the last record of the metadata log.";
        RAFT_VOTERS: Gauge "number_of_voters", "Voters of the metadata quorum.";
        RAFT_OBSERVERS: Gauge "number_of_observers", "Nodes that fetch the metadata log and do not vote.";
    }
    ["kafka_"] {
        BROKERS: Gauge "brokers", "Brokers of the cluster.";
        BROKER_INFO: Gauge "broker_info", "1 for each broker.";
        TOPIC_PARTITIONS: Gauge "topic_partitions", "Partitions of a topic.";
    }
    ["kafka_topic_partition_"] {
        CURRENT_OFFSET: Gauge "current_offset", "The offset of the next record.";
        OLDEST_OFFSET: Gauge "oldest_offset", "First offset.";
        LEADER: Gauge "leader", "Id of the leader.";
        PARTITION_REPLICAS: Gauge "replicas", "Replicas.";
        IN_SYNC_REPLICA: Gauge "in_sync_replica", "Replicas in sync.";
        LEADER_IS_PREFERRED: Gauge "leader_is_preferred", "1 if the first replica leads.";
        UNDER_REPLICATED_PARTITION: Gauge "under_replicated_partition", "1 if a replica is not in sync.";
    }
    ["kafka_consumergroup_"] {
        GROUP_LAG: Gauge "lag", "Records that a group has not read; -1 if it has committed nothing for the partition.";
        GROUP_OFFSET: Gauge "current_offset", "The offset that a group has committed; -1 for none.";
        GROUP_LAG_SUM: Gauge "lag_sum", "Records of a topic that a group has not read.";
        GROUP_OFFSET_SUM: Gauge "current_offset_sum", "The offsets that a group has committed for a topic, added up.";
        GROUP_MEMBERS: Gauge "members", "Members of a group.";
    }
    ["process_"] {
        CPU_SECONDS: Counter "cpu_seconds_total", "CPU time of the process.";
        OPEN_FDS: Gauge "open_fds", "Open file descriptors.";
        MAX_FDS: Gauge "max_fds", "File descriptors that the process may open.";
        RESIDENT_BYTES: Gauge "resident_memory_bytes", "Memory of the process, without the page cache.";
        START_TIME: Gauge "start_time_seconds", "When the process was started, in seconds since 1970.";
    }
    ["corelane_"] {
        INFO: Gauge "info", "1, with the version and the commit of the broker.";
        HEALTH_FINDINGS: Gauge "health_findings", "Findings of `corelane cluster status` that this node sees.";
        SHARD_CPU_SECONDS: Counter "shard_cpu_seconds_total",
            "CPU time of a shard that went into work, or into waiting without sleep (corelane.spin.us).";
        CONTROL_CPU_SECONDS: Counter "control_cpu_seconds_total", "CPU time of the control thread.";
        EXPIRED_SESSIONS: Counter "expired_broker_sessions_total", "Times that the session of a broker ran out.";
        SHARD_STALLS: Counter "shard_stalls_total", "Times that a shard looked at nothing new for 10 ms or longer.";
        WRITE_BEHIND_LOGS: Gauge "write_behind_logs", "Busy logs of a shard that bypass the page cache now.";
        WRITE_BEHIND_BYTES: Counter "write_behind_bytes_total", "Bytes of such logs that went by direct I/O.";
        SHARD_DELAY_SECONDS: Histogram "shard_delay_seconds", "Time between two looks of a busy shard for new events.";
        SHARD_TURN_WAIT_SECONDS: Histogram "shard_turn_wait_seconds", "Time that long work waited for its next turn.";
        SHARD_CLASS_SECONDS: Counter "shard_class_seconds_total", "Time that a shard spent on a class of work.";
        CLIENT_TIME_RATIO: Gauge "client_time_ratio",
            "Share of one core that each of the heaviest clients took in the last 15 to 30 s.";
        STAGE_SECONDS: Histogram "request_stage_seconds", "Time that requests, or their records, spent in a stage.";
        DEAD_LETTERS_WRITTEN: Counter "dead_letters_written_total", "Records written to dead-letter topics.";
        DEAD_LETTERS_INCOMPLETE: Counter "dead_letters_incomplete_total",
            "Dead letters written without the key and value that their group asks for.";
        DEAD_LETTERS_LOST: Counter "dead_letters_lost_total",
            "Records that could not be written to their dead-letter topic.";
        DEAD_LETTERS_WAITING: Gauge "dead_letters_waiting_partitions",
            "Share partitions whose dead letters cannot be written now.";
        SYNC_SECONDS: Histogram "sync_seconds", "Time that an fsync of a log took.";
        UNSYNCED_BYTES: Gauge "unsynced_bytes", "Bytes of a topic that are not on the device.";
        UNSYNCED_AGE: Gauge "unsynced_age_seconds", "Age of the oldest record of a topic that is not on the device.";
        GROUPS_BY_TYPE: Gauge "groups", "Groups coordinated here, by type and state.";
        GROUP_STATE: Gauge "consumergroup_state", "1, with the type and the state of a group.";
        GROUP_LAG_SECONDS: Gauge "consumergroup_lag_seconds",
            "Age of the oldest record of a topic that a group has not read.";
        DISK_BYTES: Gauge "disk_bytes", "Size of the file system of a data directory.";
        DISK_USABLE_BYTES: Gauge "disk_usable_bytes", "What of it the broker may still use.";
        CERTIFICATE_EXPIRY: Gauge "certificate_expiry_timestamp_seconds",
            "When the certificate in use, or the first of its authorities, expires, in seconds since 1970.";
        CERTIFICATE_REFUSED: Gauge "certificate_renewal_refused", "1 while a changed store cannot be used.";
        FAILED_LOGINS: Counter "failed_logins_total", "Logins that were refused, by SASL or at the console or registry.";
        AUDIT_LOST: Counter "audit_lost_entries_total", "Entries that the audit log lacks, because it was slow or full.";
        LEFT_OUT: Gauge "metrics_left_out", "Items without a series here: they are too many, or not known.";
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_unique_in_each_dialect() {
        for name in [|metric: &Metric| metric.name, |metric: &Metric| metric.confluent_name] {
            let names: BTreeSet<&str> = ALL.iter().map(|metric| name(metric)).collect();
            assert_eq!(names.len(), ALL.len());
        }
        assert_eq!(BYTES_IN.confluent_name, "kafka_server_brokertopicmetrics_bytesinpersec");
        assert_eq!(CONNECTIONS.confluent_name, "kafka_server_socketservermetrics_connection_count");
        assert_eq!(GROUP_LAG.confluent_name, GROUP_LAG.name);
    }
}
