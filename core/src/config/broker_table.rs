//! Kafka's broker settings, and the effect of each in this broker. Those that begin with `corelane.` are our own.

use super::definition::Effect::{Acts, DefaultOnly, Idle};
use super::definition::{Definition, boolean, class, double, int, list, long, password, short, string};

const THREADS: &str = "one thread per core replaces Kafka's thread pools and queues (see --cores)";
const SOCKETS: &str = "the kernel sizes socket buffers, and the accept backlog is fixed";
const SHARE_CLASSES: &str = "the storage of share state and the writer of dead letters are built in";
const PATTERNS: &str = "patterns are evaluated whenever the metadata changes";
pub(super) const WARMUP: &str = "the sticky assignor uses no warm-up tasks, as in Kafka 4.4";
pub(super) const OFFLOAD: &str = "the kind and size of a group decide where its assignor runs";
const APPENDS: &str = "group records are written to the log at once";
const COMMITS: &str = "an offset commit does not wait for other brokers";
const OFFSETS: &str = "coordinators load their records in pieces of a fixed size";
pub(super) const SINGLE_NODE: &str = "a single node has no other brokers or controllers";
pub(super) const CONTROLLERS: &str = "only controllers use it";
pub(super) const BROKERS: &str = "only brokers apply it";
pub(super) const ALWAYS_LISTENS: &str = "a node that is only a controller always opens its listeners";
const METADATA_APPENDS: &str = "metadata records are written to the log at once";
const LISTENER_ORDER: &str = "listeners begin to accept connections in a fixed order";
const FIXED: &str = "its value is fixed in this version";
const UNBUILT: &str = "this version does not implement it";
const HANDOVER: &str = "a broker always hands its partitions over before it stops";
const PURGATORY: &str = "there is no purgatory for waiting requests";
const NO_RETRY: &str = "a partition waits at the transaction coordinator and does not retry";
const METRICS: &str = "there are no JMX metrics";
const ONE_MOVE: &str = "a broker moves one replica at a time between its data directories";
const QUOTA_CALLBACK: &str = "Kafka's own rules decide whose quota holds";
const CLEANER_PIECES: &str = "logs are compacted in pieces of a fixed size";
const CHECKPOINTS: &str = "checkpoints are written every 60 s";
const IDLE_LOG: &str = "the idle metadata log of a single node gets no records";
pub(super) const ZOOKEEPER: &str = "there is no ZooKeeper";
const STORE_THREAD: &str = "one thread serves the object store";
const REMOTE_CACHE: &str = "remote indexes share the memory of corelane.remote.cache.bytes with remote records";
const REMOTE_WAIT: &str = "a fetch without other records always waits at least 500 ms for remote ones";
const NO_COPY_LAG: &str = "uploads are never delayed on purpose";
const CUSTOM_METADATA: &str = "uploads have no custom metadata";
const NO_JARS: &str = "tiered storage is built in, and loads no Java class";
pub(super) const METADATA_CLIENT: &str = "brokers reach __remote_log_metadata as they reach each other";
pub(super) const PREALLOCATION: &str = "log files grow as records arrive; their space is not preallocated";
const BROKER_LOGIN: &str = "it belongs to login modules of Java's";
const KERBEROS: &str = "a node renews its Kerberos tickets at half of their life";
const OAUTHBEARER: &str = "this broker gets no bearer tokens for itself";
const JAVA_TLS: &str = "it chooses a part of Java";
const ONE_SEARCH: &str = "the number of partitions in one response is fixed";
const EARLY_LISTENERS: &str = "all listeners accept connections together, after recovery";
const UNSTABLE: &str = "there are no unstable versions to enable";

/// Every broker configuration, sorted by name.
pub static BROKER: &[Definition] = &[
    int("add.partitions.to.txn.retry.backoff.max.ms").default("100").at_least(0).acts(),
    int("add.partitions.to.txn.retry.backoff.ms").default("20").at_least(1).idle(NO_RETRY),
    list("advertised.listeners").acts(),
    class("alter.config.policy.class.name").of_controllers(DefaultOnly),
    int("alter.log.dirs.replication.quota.window.num").default("11").at_least(1).idle(FIXED),
    int("alter.log.dirs.replication.quota.window.size.seconds").default("1").at_least(1).idle(FIXED),
    string("authorizer.class.name").default("").acts(),
    boolean("auto.create.topics.enable").default("true").acts(),
    boolean("auto.leader.rebalance.enable").default("true").idle(SINGLE_NODE).of_controllers(Acts),
    int("background.threads").default("10").at_least(1).cluster_wide().idle(THREADS),
    int("broker.heartbeat.interval.ms").default("2000").idle(SINGLE_NODE).acts_in_cluster(),
    int("broker.id").default("-1").acts(),
    string("broker.rack").acts(),
    int("broker.session.timeout.ms").default("9000").idle(SINGLE_NODE).of_controllers(Acts),
    class("client.quota.callback.class").idle(QUOTA_CALLBACK),
    int("compression.gzip.level").default("-1").between_or(1, 9, -1).cluster_wide().acts(),
    int("compression.lz4.level").default("9").between(1, 17).cluster_wide().acts(),
    string("compression.type")
        .default("producer")
        .one_of(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"])
        .cluster_wide()
        .acts(),
    int("compression.zstd.level").default("3").between(-131_072, 22).cluster_wide().acts(),
    list("config.providers").default("").cluster_wide().acts(),
    int("connection.failed.authentication.delay.ms").default("100").at_least(0).acts(),
    long("connections.max.idle.ms").default("600000").acts(),
    long("connections.max.reauth.ms").default("0").acts(),
    boolean("controlled.shutdown.enable").default("true").idle(SINGLE_NODE).idle_in_cluster(HANDOVER),
    list("controller.listener.names").acts(),
    long("controller.performance.always.log.threshold.ms").default("2000").at_least(0).internal().idle(METRICS),
    long("controller.performance.sample.period.ms").default("60000").at_least(100).internal().idle(METRICS),
    int("controller.quorum.append.linger.ms")
        .default("25")
        .at_least(0)
        .idle(SINGLE_NODE)
        .of_controllers(Idle(METADATA_APPENDS)),
    boolean("controller.quorum.auto.join.enable").default("false").idle(SINGLE_NODE).of_controllers(Acts),
    list("controller.quorum.bootstrap.servers").default("").acts(),
    int("controller.quorum.election.backoff.max.ms").default("1000").at_least(0).idle(SINGLE_NODE).of_controllers(Acts),
    int("controller.quorum.election.timeout.ms").default("1000").at_least(0).idle(SINGLE_NODE).of_controllers(Acts),
    int("controller.quorum.fetch.max.bytes").default("1048576").at_least(1).idle(SINGLE_NODE).idle_in_cluster(FIXED),
    int("controller.quorum.fetch.snapshot.max.bytes")
        .default("1048576")
        .at_least(1)
        .idle(SINGLE_NODE)
        .idle_in_cluster(FIXED),
    int("controller.quorum.fetch.timeout.ms")
        .default("2000")
        .at_least(0)
        .idle(SINGLE_NODE)
        .idle_in_cluster(FIXED)
        .acts_on_controller(),
    int("controller.quorum.request.timeout.ms")
        .default("2000")
        .at_least(0)
        .idle(SINGLE_NODE)
        .idle_in_cluster(FIXED)
        .acts_on_controller(),
    int("controller.quorum.retry.backoff.ms")
        .default("20")
        .at_least(0)
        .idle(SINGLE_NODE)
        .idle_in_cluster(FIXED)
        .acts_on_controller(),
    list("controller.quorum.voters").default("").acts(),
    int("controller.quota.window.num").default("11").at_least(1).acts(),
    int("controller.quota.window.size.seconds").default("1").at_least(1).acts(),
    int("controller.socket.timeout.ms").default("30000").idle(SINGLE_NODE).idle_in_cluster(FIXED),
    list("cordoned.log.dirs").default("").per_broker().acts(),
    string("corelane.admin.address").default("").acts(),
    string("corelane.append.engine").default("auto").one_of(&["auto", "inline", "direct", "journal", "behind"]).acts(),
    boolean("corelane.audit.enable").default("true").acts(),
    string("corelane.audit.file").default("").acts(),
    long("corelane.audit.file.bytes").default("67108864").at_least(65_536).acts(),
    int("corelane.audit.files").default("10").between(2, 1_000).acts(),
    boolean("corelane.audit.logins.enable").default("false").acts(),
    int("corelane.broker.max.producers").at_least(1_000).cluster_wide().acts(),
    boolean("corelane.connections.move").default("true").acts(),
    string("corelane.console.address").default("").acts(),
    password("corelane.console.password").acts(),
    long("corelane.console.search.bytes.per.second").default("67108864").at_least(1_048_576).acts(),
    boolean("corelane.controller.listen").default("false").acts().of_controllers(Acts),
    int("corelane.coordinator.limit.percent").default("100").between(100, 100_000).cluster_wide().acts(),
    list("corelane.core.direct.listeners").default("").acts(),
    boolean("corelane.fast.failover.enable").default("true").idle(SINGLE_NODE).acts_in_cluster().of_controllers(Acts),
    string("corelane.io.engine").default("auto").one_of(&["auto", "io_uring", "epoll"]).acts(),
    int("corelane.journal.bytes").default("67108864").between(65_536, 1_073_741_824).acts(),
    long("corelane.log.dir.min.free.bytes").default("-1").at_least(-1).cluster_wide().acts(),
    int("corelane.metadata.limit.percent").default("100").at_least(1).cluster_wide().acts().of_controllers(Acts),
    list("corelane.oauthbearer.allowed.urls").default("").acts(),
    boolean("corelane.oauthbearer.unsigned.tokens").default("false").acts(),
    int("corelane.partition.max.producers").default("10000").at_least(10_000).cluster_wide().acts(),
    boolean("corelane.quorum.empty.voter.may.vote").default("false").idle(SINGLE_NODE).of_controllers(Acts),
    string("corelane.registry.address").default("").acts(),
    string("corelane.registry.topic").default("_schemas").acts(),
    long("corelane.remote.cache.bytes").at_least(1_048_576).acts(),
    string("corelane.remote.credentials").acts(),
    boolean("corelane.remote.metadata.skip.lost").default("false").acts(),
    boolean("corelane.replication.factor.capped").default("false").idle(SINGLE_NODE).acts_in_cluster(),
    int("corelane.response.max.bytes").default("268435456").at_least(1_048_576).acts(),
    boolean("corelane.send.zero.copy").default("false").acts(),
    int("corelane.shard.max.connections").default("16384").at_least(64).acts(),
    int("corelane.spin.us").default("0").between(0, 1_000_000).acts(),
    string("corelane.web.client.config").acts(),
    string("corelane.web.listener.name").acts(),
    password("corelane.web.ssl.key.password").acts(),
    string("corelane.web.ssl.keystore.location").acts(),
    password("corelane.web.ssl.keystore.password").acts(),
    int("corelane.write.behind.bytes").default("268435456").between(0, 1_073_741_824).acts(),
    class("create.topic.policy.class.name").of_controllers(DefaultOnly),
    int("default.replication.factor").default("1").acts(),
    long("delegation.token.expiry.check.interval.ms").default("3600000").at_least(1).acts(),
    long("delegation.token.expiry.time.ms").default("86400000").at_least(1).acts(),
    long("delegation.token.max.lifetime.ms").default("604800000").at_least(1).acts(),
    password("delegation.token.secret.key").acts(),
    int("delete.records.purgatory.purge.interval.requests").default("1").idle(PURGATORY),
    boolean("delete.topic.enable").default("true").acts().of_controllers(Acts),
    list("early.start.listeners").idle(EARLY_LISTENERS).idle_on_controller(LISTENER_ORDER),
    boolean("errors.deadletterqueue.auto.create.topics.enable").default("false").since_4_4().acts(),
    string("errors.deadletterqueue.topic.name.prefix").default("dlq.").since_4_4().acts(),
    int("fetch.max.bytes").default("57671680").at_least(1024).acts(),
    int("fetch.purgatory.purge.interval.requests").default("1000").idle(PURGATORY),
    boolean("follower.fetch.last.tiered.offset.enable")
        .default("false")
        .cluster_wide()
        .idle(SINGLE_NODE)
        .acts_in_cluster(),
    int("group.consumer.assignment.interval.ms").default("1000").at_least(0).cluster_wide().acts(),
    boolean("group.consumer.assignor.offload.enable").default("true").internal().since_4_4().idle(OFFLOAD),
    list("group.consumer.assignors").default("uniform,range").one_of(&["uniform", "range"]).acts(),
    int("group.consumer.heartbeat.interval.ms").default("5000").at_least(1).acts(),
    int("group.consumer.max.assignment.interval.ms").default("15000").at_least(0).acts(),
    int("group.consumer.max.heartbeat.interval.ms").default("15000").at_least(1).acts(),
    int("group.consumer.max.session.timeout.ms").default("60000").at_least(1).acts(),
    int("group.consumer.max.size").default("2147483647").at_least(1).acts(),
    string("group.consumer.migration.policy")
        .default("bidirectional")
        .one_of_ignoring_case(&["DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"])
        .acts(),
    int("group.consumer.min.assignment.interval.ms").default("0").at_least(0).acts(),
    int("group.consumer.min.heartbeat.interval.ms").default("5000").at_least(1).acts(),
    int("group.consumer.min.session.timeout.ms").default("45000").at_least(1).acts(),
    int("group.consumer.regex.refresh.interval.ms").default("600000").at_least(10_000).internal().idle(PATTERNS),
    int("group.consumer.session.timeout.ms").default("45000").at_least(1).acts(),
    int("group.coordinator.append.linger.ms").default("-1").at_least(-1).idle(APPENDS),
    int("group.coordinator.background.threads").default("2").at_least(1).idle(THREADS),
    int("group.coordinator.cached.buffer.max.bytes").default("1048588").at_least(524_288).cluster_wide().idle(APPENDS),
    list("group.coordinator.rebalance.protocols")
        .default("classic,consumer,streams")
        .one_of(&["consumer", "classic", "share", "streams"])
        .acts(),
    int("group.coordinator.threads").default("4").at_least(1).idle(THREADS),
    int("group.initial.rebalance.delay.ms").default("3000").acts(),
    int("group.max.session.timeout.ms").default("1800000").acts(),
    int("group.max.size").default("2147483647").at_least(1).acts(),
    int("group.min.session.timeout.ms").default("6000").acts(),
    int("group.share.assignment.interval.ms").default("1000").at_least(0).cluster_wide().acts(),
    boolean("group.share.assignor.offload.enable").default("true").internal().since_4_4().idle(OFFLOAD),
    list("group.share.assignors").default("simple").idle("simple is the only assignor of share groups"),
    int("group.share.delivery.count.limit").default("5").between(2, 10).acts(),
    string("group.share.dlq.manager.class.name")
        .default("org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager")
        .internal()
        .since_4_4()
        .idle(SHARE_CLASSES),
    int("group.share.heartbeat.interval.ms").default("5000").at_least(1).acts(),
    int("group.share.initialize.retry.interval.ms").default("30000").at_least(1).internal().acts(),
    int("group.share.max.assignment.interval.ms").default("15000").at_least(0).acts(),
    int("group.share.max.delivery.count.limit").default("10").between(5, 25).acts(),
    int("group.share.max.heartbeat.interval.ms").default("15000").at_least(1).acts(),
    int("group.share.max.partition.max.record.locks").default("4000").between(2000, 10_000).acts(),
    int("group.share.max.record.lock.duration.ms").default("60000").between(30_000, 3_600_000).acts(),
    int("group.share.max.session.timeout.ms").default("60000").at_least(1).acts(),
    int("group.share.max.share.sessions").default("2000").at_least(1).acts(),
    int("group.share.max.size").default("200").between(1, 1000).acts(),
    int("group.share.min.assignment.interval.ms").default("0").at_least(0).acts(),
    int("group.share.min.delivery.count.limit").default("2").between(2, 5).acts(),
    int("group.share.min.heartbeat.interval.ms").default("5000").at_least(1).acts(),
    int("group.share.min.partition.max.record.locks").default("100").between(100, 2000).acts(),
    int("group.share.min.record.lock.duration.ms").default("15000").between(1000, 30_000).acts(),
    int("group.share.min.session.timeout.ms").default("45000").at_least(1).acts(),
    int("group.share.partition.max.record.locks").default("2000").between(100, 10_000).acts(),
    string("group.share.persister.class.name")
        .default("org.apache.kafka.server.share.persister.DefaultStatePersister")
        .internal()
        .idle(SHARE_CLASSES),
    int("group.share.record.lock.duration.ms").default("30000").between(1000, 3_600_000).acts(),
    int("group.share.session.timeout.ms").default("45000").at_least(1).acts(),
    long("group.streams.acceptable.recovery.lag").default("10000").at_least(0).internal().since_4_4().acts(),
    int("group.streams.assignment.interval.ms").default("1000").at_least(0).cluster_wide().acts(),
    boolean("group.streams.assignor.offload.enable").default("true").internal().since_4_4().idle(OFFLOAD),
    list("group.streams.assignors").default("sticky").since_4_4().idle("sticky is the only task assignor"),
    int("group.streams.heartbeat.interval.ms").default("5000").at_least(1).acts(),
    int("group.streams.initial.rebalance.delay.ms").default("3000").at_least(0).acts(),
    int("group.streams.max.assignment.interval.ms").default("15000").at_least(0).acts(),
    int("group.streams.max.heartbeat.interval.ms").default("15000").at_least(1).acts(),
    int("group.streams.max.session.timeout.ms").default("60000").at_least(1).acts(),
    int("group.streams.max.size").default("2147483647").at_least(1).acts(),
    int("group.streams.max.standby.replicas").default("2").at_least(0).acts(),
    int("group.streams.max.warmup.replicas").default("20").at_least(0).internal().since_4_4().idle(WARMUP),
    int("group.streams.min.assignment.interval.ms").default("0").at_least(0).acts(),
    int("group.streams.min.heartbeat.interval.ms").default("5000").at_least(1).acts(),
    int("group.streams.min.session.timeout.ms").default("45000").at_least(1).acts(),
    int("group.streams.min.task.offset.interval.ms").default("15000").at_least(1).internal().since_4_4().acts(),
    int("group.streams.num.standby.replicas").default("0").at_least(0).acts(),
    int("group.streams.num.warmup.replicas").default("2").at_least(0).internal().since_4_4().idle(WARMUP),
    list("group.streams.rack.aware.assignment.tags").default("").since_4_4().acts(),
    int("group.streams.session.timeout.ms").default("45000").at_least(1).acts(),
    int("group.streams.task.offset.interval.ms").default("60000").at_least(1).internal().since_4_4().acts(),
    class("group.streams.topology.description.plugin.class").since_4_4().idle("topology descriptions are not stored"),
    int("initial.broker.registration.timeout.ms").default("60000").idle(SINGLE_NODE).acts_in_cluster(),
    string("inter.broker.listener.name").acts(),
    long("internal.metadata.delete.delay.millis").default("60000").internal().idle(FIXED),
    int("internal.metadata.log.segment.bytes").internal().acts(),
    int("internal.metadata.max.batch.size.in.bytes").default("8388608").internal().idle(FIXED),
    int("kafka.metrics.polling.interval.secs").default("10").at_least(1).idle(METRICS),
    list("kafka.metrics.reporters").default("").idle(METRICS),
    long("leader.imbalance.check.interval.seconds").default("300").at_least(1).idle(SINGLE_NODE).of_controllers(Acts),
    string("listener.security.protocol.map")
        .default("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT")
        .per_broker()
        .acts(),
    list("listeners").default("PLAINTEXT://:9092").per_broker().acts(),
    long("log.cleaner.backoff.ms").default("15000").at_least(0).cluster_wide().acts(),
    long("log.cleaner.dedupe.buffer.size").default("134217728").cluster_wide().acts(),
    long("log.cleaner.delete.retention.ms").default("86400000").at_least(0).cluster_wide().acts(),
    boolean("log.cleaner.enable").default("true").acts(),
    double("log.cleaner.io.buffer.load.factor").default("0.9").cluster_wide().acts(),
    int("log.cleaner.io.buffer.size").default("524288").at_least(0).cluster_wide().idle(CLEANER_PIECES),
    double("log.cleaner.io.max.bytes.per.second").default("1.7976931348623157E308").cluster_wide().acts(),
    long("log.cleaner.max.compaction.lag.ms").default("9223372036854775807").at_least(1).cluster_wide().acts(),
    double("log.cleaner.min.cleanable.ratio").default("0.5").ratio(0.0, 1.0).cluster_wide().acts(),
    long("log.cleaner.min.compaction.lag.ms").default("0").at_least(0).cluster_wide().acts(),
    int("log.cleaner.threads").default("1").at_least(0).cluster_wide().idle(THREADS),
    list("log.cleanup.policy").default("delete").one_of(&["compact", "delete"]).cluster_wide().acts(),
    list("log.dir").default("/tmp/kafka-logs").acts(),
    long("log.dir.failure.timeout.ms").default("30000").at_least(1).idle(SINGLE_NODE).idle_in_cluster(UNBUILT),
    list("log.dirs").acts(),
    long("log.flush.interval.messages").default("9223372036854775807").at_least(1).cluster_wide().acts(),
    long("log.flush.interval.ms").cluster_wide().acts(),
    int("log.flush.offset.checkpoint.interval.ms").default("60000").at_least(0).idle(CHECKPOINTS),
    long("log.flush.scheduler.interval.ms").default("9223372036854775807").acts(),
    int("log.flush.start.offset.checkpoint.interval.ms").default("60000").at_least(0).idle(CHECKPOINTS),
    int("log.index.interval.bytes").default("4096").at_least(0).cluster_wide().acts(),
    int("log.index.size.max.bytes").default("10485760").at_least(4).cluster_wide().acts(),
    long("log.initial.task.delay.ms").default("30000").at_least(0).internal().acts(),
    long("log.local.retention.bytes").default("-2").at_least(-2).cluster_wide().acts(),
    long("log.local.retention.ms").default("-2").at_least(-2).cluster_wide().acts(),
    long("log.message.timestamp.after.max.ms").default("3600000").at_least(0).cluster_wide().acts(),
    long("log.message.timestamp.before.max.ms").default("9223372036854775807").at_least(0).cluster_wide().acts(),
    string("log.message.timestamp.type")
        .default("CreateTime")
        .one_of(&["CreateTime", "LogAppendTime"])
        .cluster_wide()
        .acts(),
    boolean("log.preallocate").default("false").cluster_wide().idle(PREALLOCATION),
    long("log.remote.copy.lag.bytes").default("-1").at_least(-1).since_4_4().idle(NO_COPY_LAG),
    long("log.remote.copy.lag.ms").default("0").at_least(-1).since_4_4().idle(NO_COPY_LAG),
    long("log.retention.bytes").default("-1").cluster_wide().acts(),
    long("log.retention.check.interval.ms").default("300000").at_least(1).acts(),
    int("log.retention.hours").default("168").acts(),
    int("log.retention.minutes").acts(),
    long("log.retention.ms").cluster_wide().acts(),
    int("log.roll.hours").default("168").at_least(1).acts(),
    int("log.roll.jitter.hours").default("0").at_least(0).acts(),
    long("log.roll.jitter.ms").cluster_wide().acts(),
    long("log.roll.ms").cluster_wide().acts(),
    int("log.segment.bytes").default("1073741824").at_least(1_048_576).cluster_wide().acts(),
    long("log.segment.delete.delay.ms").default("60000").at_least(0).cluster_wide().acts(),
    int("max.connection.creation.rate").default("2147483647").at_least(0).cluster_wide().acts(),
    int("max.connections").default("2147483647").at_least(0).cluster_wide().acts(),
    int("max.connections.per.ip").default("2147483647").at_least(0).cluster_wide().acts(),
    string("max.connections.per.ip.overrides").default("").cluster_wide().acts(),
    int("max.decompressed.message.bytes").default("2147483639").between(1, 2_147_483_639).since_4_4(),
    int("max.incremental.fetch.session.cache.slots").default("1000").at_least(0).acts(),
    int("max.request.partition.size.limit").default("2000").at_least(1).idle(ONE_SEARCH),
    int("message.max.bytes").default("1048588").at_least(0).cluster_wide().acts(),
    string("metadata.log.dir").acts(),
    long("metadata.log.max.record.bytes.between.snapshots").default("20971520").at_least(1).acts(),
    long("metadata.log.max.snapshot.interval.ms").default("3600000").at_least(0).acts(),
    int("metadata.log.segment.bytes").default("1073741824").at_least(8_388_608).acts(),
    long("metadata.log.segment.ms").default("604800000").acts(),
    int("metadata.max.idle.interval.ms").default("500").at_least(0).idle(IDLE_LOG).of_controllers(Acts),
    long("metadata.max.retention.bytes").default("104857600").acts(),
    long("metadata.max.retention.ms").default("604800000").acts(),
    list("metric.reporters").default("org.apache.kafka.common.metrics.JmxReporter").cluster_wide().idle(METRICS),
    int("metrics.num.samples").default("2").at_least(1).idle(METRICS),
    string("metrics.recording.level").default("INFO").idle(METRICS),
    long("metrics.sample.window.ms").default("30000").at_least(1).idle(METRICS),
    int("min.insync.replicas").default("1").at_least(1).cluster_wide().acts(),
    int("node.id").at_least(0).acts(),
    int("num.io.threads").default("8").at_least(1).cluster_wide().idle(THREADS),
    int("num.network.threads").default("3").at_least(1).cluster_wide().idle(THREADS),
    int("num.partitions").default("1").at_least(1).acts(),
    int("num.recovery.threads.per.data.dir").default("2").at_least(1).cluster_wide().idle(THREADS),
    int("num.replica.alter.log.dirs.threads").idle(ONE_MOVE),
    int("num.replica.fetchers").default("1").at_least(1).cluster_wide().idle(THREADS),
    int("offset.metadata.max.bytes").default("4096").acts(),
    int("offsets.commit.timeout.ms").default("5000").at_least(1).idle(COMMITS).idle_in_cluster(FIXED),
    int("offsets.load.buffer.size").default("5242880").at_least(1).idle(OFFSETS),
    long("offsets.retention.check.interval.ms").default("600000").at_least(1).acts(),
    int("offsets.retention.minutes").default("10080").at_least(1).acts(),
    int("offsets.topic.compression.codec").default("0").between(0, 4).acts(),
    int("offsets.topic.num.partitions").default("50").at_least(1).acts(),
    short("offsets.topic.replication.factor").default("3").at_least(1).idle(SINGLE_NODE).acts_in_cluster(),
    int("offsets.topic.segment.bytes").default("104857600").at_least(1).acts(),
    class("principal.builder.class")
        .default("org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder")
        .per_broker()
        .acts(),
    list("process.roles").one_of(&["broker", "controller"]).acts(),
    int("producer.id.expiration.check.interval.ms").default("600000").at_least(1).internal().idle(FIXED),
    int("producer.id.expiration.ms").default("86400000").at_least(1).cluster_wide().acts(),
    int("producer.purgatory.purge.interval.requests").default("1000").idle(PURGATORY),
    long("queued.max.request.bytes").default("-1").acts(),
    int("queued.max.requests").default("500").at_least(1).idle(THREADS),
    int("quota.window.num").default("11").at_least(1).acts(),
    int("quota.window.size.seconds").default("1").at_least(1).acts(),
    int("remote.fetch.max.wait.ms").default("500").at_least(1).cluster_wide().idle(REMOTE_WAIT),
    long("remote.list.offsets.request.timeout.ms").default("30000").at_least(1).cluster_wide().acts(),
    long("remote.log.index.file.cache.total.size.bytes")
        .default("1073741824")
        .at_least(1)
        .cluster_wide()
        .idle(REMOTE_CACHE),
    long("remote.log.index.file.cache.ttl.ms").default("900000").at_least(-1).internal().idle(REMOTE_CACHE),
    int("remote.log.manager.copier.thread.pool.size").default("10").at_least(1).cluster_wide().idle(STORE_THREAD),
    long("remote.log.manager.copy.max.bytes.per.second")
        .default("9223372036854775807")
        .at_least(1)
        .cluster_wide()
        .acts(),
    int("remote.log.manager.copy.quota.window.num").default("11").at_least(1).idle(FIXED),
    int("remote.log.manager.copy.quota.window.size.seconds").default("1").at_least(1).idle(FIXED),
    int("remote.log.manager.expiration.thread.pool.size").default("10").at_least(1).cluster_wide().idle(STORE_THREAD),
    long("remote.log.manager.fetch.max.bytes.per.second")
        .default("9223372036854775807")
        .at_least(1)
        .cluster_wide()
        .acts(),
    int("remote.log.manager.fetch.quota.window.num").default("11").at_least(1).idle(FIXED),
    int("remote.log.manager.fetch.quota.window.size.seconds").default("1").at_least(1).idle(FIXED),
    int("remote.log.manager.follower.thread.pool.size").default("2").at_least(1).cluster_wide().idle(STORE_THREAD),
    long("remote.log.manager.task.interval.ms").default("30000").at_least(1).acts(),
    long("remote.log.manager.task.retry.backoff.max.ms").default("30000").at_least(1).internal().idle(FIXED),
    long("remote.log.manager.task.retry.backoff.ms").default("500").at_least(1).internal().idle(FIXED),
    double("remote.log.manager.task.retry.jitter").default("0.2").ratio(0.0, 0.5).internal().idle(FIXED),
    int("remote.log.manager.thread.pool.size").default("2").at_least(1).idle(STORE_THREAD),
    int("remote.log.metadata.custom.metadata.max.bytes").default("128").at_least(0).idle(CUSTOM_METADATA),
    string("remote.log.metadata.manager.class.name")
        .default("org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager")
        .non_empty()
        .acts(),
    string("remote.log.metadata.manager.class.path").idle(NO_JARS),
    string("remote.log.metadata.manager.impl.prefix").default("rlmm.config.").non_empty().acts(),
    string("remote.log.metadata.manager.listener.name").non_empty().idle(METADATA_CLIENT),
    int("remote.log.reader.max.pending.tasks").default("100").at_least(1).idle(STORE_THREAD),
    int("remote.log.reader.threads").default("10").at_least(1).cluster_wide().idle(STORE_THREAD),
    string("remote.log.storage.manager.class.name").non_empty().acts(),
    string("remote.log.storage.manager.class.path").idle(NO_JARS),
    string("remote.log.storage.manager.impl.prefix").default("rsm.config.").non_empty().acts(),
    boolean("remote.log.storage.system.enable").default("false").acts(),
    int("replica.fetch.backoff.ms").default("1000").at_least(0).idle(SINGLE_NODE).acts_in_cluster(),
    int("replica.fetch.max.bytes").default("1048576").at_least(0).idle(SINGLE_NODE).acts_in_cluster(),
    int("replica.fetch.min.bytes").default("1").idle(SINGLE_NODE).acts_in_cluster(),
    int("replica.fetch.response.max.bytes").default("10485760").at_least(0).idle(SINGLE_NODE).acts_in_cluster(),
    int("replica.fetch.wait.max.ms").default("500").idle(SINGLE_NODE).acts_in_cluster(),
    long("replica.high.watermark.checkpoint.interval.ms").default("5000").idle(SINGLE_NODE).idle_in_cluster(FIXED),
    long("replica.lag.time.max.ms").default("30000").idle(SINGLE_NODE).acts_in_cluster(),
    string("replica.selector.class").idle(SINGLE_NODE).acts_in_cluster(),
    int("replica.socket.receive.buffer.bytes").default("65536").idle(SINGLE_NODE).idle_in_cluster(SOCKETS),
    int("replica.socket.timeout.ms").default("30000").idle(SINGLE_NODE).idle_in_cluster(FIXED),
    int("replication.quota.window.num").default("11").at_least(1).idle(SINGLE_NODE).idle_in_cluster(FIXED),
    int("replication.quota.window.size.seconds").default("1").at_least(1).idle(SINGLE_NODE).idle_in_cluster(FIXED),
    int("request.timeout.ms").default("30000").idle(SINGLE_NODE).idle_in_cluster(FIXED),
    class("sasl.client.callback.handler.class").idle(BROKER_LOGIN),
    list("sasl.enabled.mechanisms").default("GSSAPI").per_broker().acts(),
    password("sasl.jaas.config").per_broker().acts(),
    string("sasl.kerberos.kinit.cmd").default("/usr/bin/kinit").per_broker().idle(KERBEROS),
    long("sasl.kerberos.min.time.before.relogin").default("60000").per_broker().idle(KERBEROS),
    list("sasl.kerberos.principal.to.local.rules").default("DEFAULT").per_broker().acts(),
    string("sasl.kerberos.service.name").per_broker().acts(),
    double("sasl.kerberos.ticket.renew.jitter").default("0.05").per_broker().idle(KERBEROS),
    double("sasl.kerberos.ticket.renew.window.factor").default("0.8").per_broker().idle(KERBEROS),
    class("sasl.login.callback.handler.class").idle(BROKER_LOGIN),
    class("sasl.login.class").idle(BROKER_LOGIN),
    int("sasl.login.connect.timeout.ms").idle(BROKER_LOGIN),
    int("sasl.login.read.timeout.ms").idle(BROKER_LOGIN),
    short("sasl.login.refresh.buffer.seconds").default("300").per_broker().idle(BROKER_LOGIN),
    short("sasl.login.refresh.min.period.seconds").default("60").per_broker().idle(BROKER_LOGIN),
    double("sasl.login.refresh.window.factor").default("0.8").per_broker().idle(BROKER_LOGIN),
    double("sasl.login.refresh.window.jitter").default("0.05").per_broker().idle(BROKER_LOGIN),
    long("sasl.login.retry.backoff.max.ms").default("10000").idle(BROKER_LOGIN),
    long("sasl.login.retry.backoff.ms").default("100").idle(BROKER_LOGIN),
    string("sasl.mechanism.controller.protocol").default("GSSAPI").idle(SINGLE_NODE).acts_in_cluster(),
    string("sasl.mechanism.inter.broker.protocol").default("GSSAPI").per_broker().idle(SINGLE_NODE).acts_in_cluster(),
    boolean("sasl.oauthbearer.allow.unverified.audience").default("false").since_4_4().acts(),
    boolean("sasl.oauthbearer.allow.unverified.issuer").default("false").since_4_4().acts(),
    string("sasl.oauthbearer.assertion.algorithm")
        .default("RS256")
        .one_of_ignoring_case(&["ES256", "RS256"])
        .idle(OAUTHBEARER),
    string("sasl.oauthbearer.assertion.claim.aud").idle(OAUTHBEARER),
    int("sasl.oauthbearer.assertion.claim.exp.seconds").default("300").between(0, 86_400).idle(OAUTHBEARER),
    string("sasl.oauthbearer.assertion.claim.iss").idle(OAUTHBEARER),
    boolean("sasl.oauthbearer.assertion.claim.jti.include").default("false").idle(OAUTHBEARER),
    int("sasl.oauthbearer.assertion.claim.nbf.seconds").default("60").between(0, 3600).idle(OAUTHBEARER),
    string("sasl.oauthbearer.assertion.claim.sub").idle(OAUTHBEARER),
    string("sasl.oauthbearer.assertion.file").idle(OAUTHBEARER),
    string("sasl.oauthbearer.assertion.private.key.file").idle(OAUTHBEARER),
    password("sasl.oauthbearer.assertion.private.key.passphrase").idle(OAUTHBEARER),
    string("sasl.oauthbearer.assertion.template.file").idle(OAUTHBEARER),
    string("sasl.oauthbearer.client.credentials.client.id").idle(OAUTHBEARER),
    password("sasl.oauthbearer.client.credentials.client.secret").idle(OAUTHBEARER),
    int("sasl.oauthbearer.clock.skew.seconds").default("30").acts(),
    list("sasl.oauthbearer.expected.audience").default("").acts(),
    string("sasl.oauthbearer.expected.issuer").acts(),
    long("sasl.oauthbearer.jwks.endpoint.refresh.ms").default("3600000").acts(),
    long("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms").default("10000").acts(),
    long("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms").default("100").acts(),
    string("sasl.oauthbearer.jwks.endpoint.url").acts(),
    class("sasl.oauthbearer.jwt.retriever.class")
        .default("org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever")
        .idle(OAUTHBEARER),
    class("sasl.oauthbearer.jwt.validator.class")
        .default("org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator")
        .acts(),
    string("sasl.oauthbearer.scope").idle(OAUTHBEARER),
    string("sasl.oauthbearer.scope.claim.name").default("scope").acts(),
    string("sasl.oauthbearer.sub.claim.name").default("sub").acts(),
    string("sasl.oauthbearer.token.endpoint.url").idle(OAUTHBEARER),
    class("sasl.server.callback.handler.class").acts(),
    int("sasl.server.max.receive.size").default("524288").acts(),
    string("security.inter.broker.protocol")
        .default("PLAINTEXT")
        .one_of(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"])
        .idle(SINGLE_NODE)
        .acts_in_cluster(),
    string("security.providers").idle(JAVA_TLS),
    long("server.max.startup.time.ms")
        .default("9223372036854775807")
        .at_least(0)
        .internal()
        .idle(SINGLE_NODE)
        .idle_in_cluster(UNBUILT),
    int("share.coordinator.append.linger.ms").default("-1").at_least(-1).idle(APPENDS),
    int("share.coordinator.cached.buffer.max.bytes").default("1048588").at_least(524_288).cluster_wide().idle(APPENDS),
    int("share.coordinator.cold.partition.snapshot.interval.ms").default("300000").at_least(1).internal().acts(),
    int("share.coordinator.load.buffer.size").default("5242880").at_least(1).idle(OFFSETS),
    int("share.coordinator.snapshot.update.records.per.snapshot").default("500").between(0, 500).acts(),
    int("share.coordinator.state.topic.compression.codec").default("0").between(0, 4).acts(),
    short("share.coordinator.state.topic.min.isr").default("2").at_least(1).idle(SINGLE_NODE).acts_in_cluster(),
    int("share.coordinator.state.topic.num.partitions").default("50").at_least(1).acts(),
    int("share.coordinator.state.topic.prune.interval.ms").default("300000").at_least(1).internal().acts(),
    short("share.coordinator.state.topic.replication.factor")
        .default("3")
        .at_least(1)
        .idle(SINGLE_NODE)
        .acts_in_cluster(),
    int("share.coordinator.state.topic.segment.bytes").default("104857600").at_least(1).acts(),
    int("share.coordinator.threads").default("1").at_least(1).idle(THREADS),
    int("share.coordinator.write.timeout.ms").default("5000").at_least(1).idle(FIXED),
    int("share.fetch.purgatory.purge.interval.requests").default("1000").idle(PURGATORY),
    long("socket.connection.setup.timeout.max.ms").default("30000").idle(SINGLE_NODE).idle_in_cluster(FIXED),
    long("socket.connection.setup.timeout.ms").default("10000").idle(SINGLE_NODE).idle_in_cluster(FIXED),
    int("socket.listen.backlog.size").default("50").at_least(1).idle(SOCKETS),
    int("socket.receive.buffer.bytes").default("102400").idle(SOCKETS),
    int("socket.request.max.bytes").default("104857600").at_least(1).acts(),
    int("socket.send.buffer.bytes").default("102400").idle(SOCKETS),
    boolean("ssl.allow.dn.changes").default("false").acts(),
    boolean("ssl.allow.san.changes").default("false").acts(),
    list("ssl.cipher.suites").default("").per_broker().acts(),
    string("ssl.client.auth").default("none").one_of(&["required", "requested", "none"]).per_broker().acts(),
    list("ssl.enabled.protocols").default("TLSv1.2,TLSv1.3").per_broker().acts(),
    string("ssl.endpoint.identification.algorithm").default("https").per_broker().idle(SINGLE_NODE).acts_in_cluster(),
    class("ssl.engine.factory.class").per_broker().idle(JAVA_TLS),
    password("ssl.key.password").per_broker().acts(),
    string("ssl.keymanager.algorithm").default("SunX509").per_broker().idle(JAVA_TLS),
    password("ssl.keystore.certificate.chain").per_broker().acts(),
    password("ssl.keystore.key").per_broker().acts(),
    string("ssl.keystore.location").per_broker().acts(),
    password("ssl.keystore.password").per_broker().acts(),
    string("ssl.keystore.type").default("JKS").per_broker().acts(),
    string("ssl.principal.mapping.rules").default("DEFAULT").acts(),
    string("ssl.protocol").default("TLSv1.3").per_broker().idle(JAVA_TLS),
    string("ssl.provider").per_broker().idle(JAVA_TLS),
    string("ssl.secure.random.implementation").per_broker().idle(JAVA_TLS),
    string("ssl.trustmanager.algorithm").default("PKIX").per_broker().idle(JAVA_TLS),
    password("ssl.truststore.certificates").per_broker().acts(),
    string("ssl.truststore.location").per_broker().acts(),
    password("ssl.truststore.password").per_broker().acts(),
    string("ssl.truststore.type").default("JKS").per_broker().acts(),
    int("telemetry.max.bytes").default("1048576").at_least(1).acts(),
    int("transaction.abort.timed.out.transaction.cleanup.interval.ms").default("10000").at_least(1).acts(),
    int("transaction.max.timeout.ms").default("900000").at_least(1).acts(),
    boolean("transaction.partition.verification.enable").default("true").cluster_wide().acts(),
    int("transaction.remove.expired.transaction.cleanup.interval.ms").default("3600000").at_least(1).acts(),
    int("transaction.state.log.load.buffer.size").default("5242880").at_least(1).idle(OFFSETS),
    int("transaction.state.log.min.isr").default("2").at_least(1).idle(SINGLE_NODE).acts_in_cluster(),
    int("transaction.state.log.num.partitions").default("50").at_least(1).acts(),
    short("transaction.state.log.replication.factor").default("3").at_least(1).idle(SINGLE_NODE).acts_in_cluster(),
    int("transaction.state.log.segment.bytes").default("104857600").at_least(1).acts(),
    boolean("transaction.two.phase.commit.enable").default("false").acts(),
    int("transactional.id.expiration.ms").default("604800000").at_least(1).acts(),
    boolean("unclean.leader.election.enable").default("false").cluster_wide().idle(SINGLE_NODE).of_controllers(Acts),
    long("unclean.leader.election.interval.ms")
        .default("300000")
        .at_least(1)
        .internal()
        .idle(SINGLE_NODE)
        .of_controllers(Acts),
    boolean("unstable.api.versions.enable").default("false").internal().idle(UNSTABLE),
    boolean("unstable.feature.versions.enable").default("false").internal().idle(UNSTABLE),
];

/// Stands for all settings that hold the controller's operations.
pub(super) static OPERATION: Definition = string(crate::metadata::operations::PREFIX).acts();

/// Dynamic-only broker settings, sorted by name. kafka-reassign-partitions sets Kafka's while it moves replicas.
pub(super) static THROTTLES: &[Definition] = &[
    long("corelane.self.healing.after.ms").at_least(1_000).cluster_wide().acts(),
    long("corelane.self.healing.throttled.rate").at_least(1).cluster_wide().acts(),
    long("follower.replication.throttled.rate").at_least(0).cluster_wide().idle(SINGLE_NODE).acts_in_cluster(),
    long("leader.replication.throttled.rate").at_least(0).cluster_wide().idle(SINGLE_NODE).acts_in_cluster(),
    long("replica.alter.log.dirs.io.max.bytes.per.second").at_least(0).cluster_wide().acts(),
];
