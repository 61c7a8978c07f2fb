//! Settings of a broker as a member of its cluster, and the rules that Kafka has for them.

use super::access::Access;
use super::broker::{BrokerConfig, Reader};
use super::definition::elements;
use super::listener::{Listener, parse_address};
use super::roles::{BOOTSTRAP_SERVERS, LISTEN, NodeKind, VOTERS};
use crate::base::NodeId;

/// How a broker takes part in its cluster. A single node and a node that is only a controller have the defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterConfig {
    /// The initial addresses of the controllers: `controller.quorum.bootstrap.servers`, else those in
    /// `controller.quorum.voters`. A single node has none.
    pub bootstrap_servers: Vec<(String, u16)>,
    /// The voters, where the settings name them (`controller.quorum.voters`). A single node has none.
    pub voters: Vec<(NodeId, String, u16)>,
    /// Name of the listener of the controllers (the first of `controller.listener.names`), in upper case.
    pub controller_listener: String,
    /// The inter-broker listener, as an index into `listeners`.
    pub inter_broker_listener: usize,
    /// How this node connects to controllers on other nodes.
    pub controllers: Access,
    /// How it connects to the other brokers.
    pub brokers: Access,
    /// Milliseconds between heartbeats to the controllers (`broker.heartbeat.interval.ms`).
    pub heartbeat_interval_ms: u64,
    /// Milliseconds that the first registration may take (`initial.broker.registration.timeout.ms`).
    pub registration_timeout_ms: u64,
    /// Milliseconds for which a follower may lag before it leaves the ISR (`replica.lag.time.max.ms`).
    pub replica_lag_ms_max: u64,
    /// Whether consumers are sent to a replica in their rack (`replica.selector.class`).
    pub reads_by_rack: bool,
    /// Whether evidence of a lost node acts before Kafka's timers (`corelane.fast.failover.enable`).
    pub has_fast_failover: bool,
    /// How followers fetch from leaders.
    pub replica_fetch: ReplicaFetchConfig,
}

/// How followers fetch from leaders (`replica.fetch.*`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaFetchConfig {
    /// Milliseconds that a leader may wait for records (`replica.fetch.wait.max.ms`).
    pub wait_ms_max: u32,
    /// Bytes for which it waits (`replica.fetch.min.bytes`).
    pub bytes_min: u32,
    /// Bytes of a response (`replica.fetch.response.max.bytes`).
    pub response_bytes_max: u32,
    /// Bytes of one partition in it (`replica.fetch.max.bytes`).
    pub partition_bytes_max: u32,
    /// Milliseconds to wait after an error (`replica.fetch.backoff.ms`).
    pub backoff_ms: u64,
}

/// The advice for a setting that a broker of a cluster cannot honour. Removing it on this node alone would break a
/// guarantee of the whole cluster.
pub(super) const REMEDY: &str = "run Apache Kafka on this node, or do without it in the whole cluster";

const HEARTBEAT_INTERVAL: &str = "broker.heartbeat.interval.ms";
const SESSION_TIMEOUT: &str = "broker.session.timeout.ms";

impl BrokerConfig {
    /// The replicas of a new topic whose default in the settings is `wanted`. With
    /// `corelane.replication.factor.capped`, they are no more than the registered brokers, fenced ones included.
    #[must_use]
    pub fn capped_replication_factor(&self, wanted: i16, brokers: usize) -> i16 {
        let is_on = |value: &str| value.trim().eq_ignore_ascii_case("true");
        let is_capped = self.takes_members() && self.set("corelane.replication.factor.capped").is_some_and(is_on);
        if is_capped { wanted.min(i16::try_from(brokers.max(1)).unwrap_or(i16::MAX)) } else { wanted }
    }

    /// The directory of the metadata log: `metadata.log.dir`, else the first of `log.dirs`.
    #[must_use]
    pub fn metadata_log_dir(&self) -> &str {
        let named = self.set("metadata.log.dir").filter(|_| !self.keeps_metadata_in_log_dir);
        named.filter(|name| !name.is_empty()).unwrap_or(&self.log_dir)
    }
}

impl Reader {
    /// Checks how the broker takes part in its cluster. `listeners` are those of the broker.
    pub(super) fn cluster(
        &mut self,
        node_id: NodeId,
        voters: Vec<(NodeId, String, u16)>,
        listeners: &[Listener],
    ) -> ClusterConfig {
        let has_id = self.set.contains_key("node.id") || self.number("broker.id") >= 0;
        if !has_id && matches!(self.kind, NodeKind::Broker | NodeKind::Controller) {
            self.lacks("node.id, a number that no other broker or controller has; add a line like node.id=2");
        }
        let bootstrap_servers = self.controller_addresses(node_id, &voters);
        let controller_listener = self.controller_listener();
        let of_broker = match self.kind {
            NodeKind::Broker | NodeKind::Combined => self.among_brokers(listeners),
            // These settings have no effect there, and may have any value.
            NodeKind::Single | NodeKind::Controller => Self::default().among_brokers(&[]),
        };
        let controllers = self.access_to_controllers();
        let has_fast_failover = self.kind != NodeKind::Single && self.flag("corelane.fast.failover.enable");
        ClusterConfig { bootstrap_servers, voters, controller_listener, controllers, has_fast_failover, ..of_broker }
    }

    /// The addresses at which a node first looks for the active controller.
    fn controller_addresses(&mut self, node_id: NodeId, voters: &[(NodeId, String, u16)]) -> Vec<(String, u16)> {
        if self.kind == NodeKind::Single {
            return Vec::new();
        }
        let is_broker = self.kind == NodeKind::Broker;
        if is_broker && voters.iter().any(|(id, ..)| *id == node_id) {
            self.fail(VOTERS, format!("{node_id} is this broker's node.id; give it one that no controller has"));
        }
        let servers = self.bootstrap_servers();
        if is_broker && [BOOTSTRAP_SERVERS, VOTERS].iter().all(|name| self.text(name).is_empty()) {
            self.lacks(
                "the addresses of its controllers; add a line like controller.quorum.bootstrap.servers=host:9093",
            );
        }
        if servers.is_empty() { voters.iter().map(|(_, host, port)| (host.clone(), *port)).collect() } else { servers }
    }

    /// The settings of a broker that has other brokers beside it, without the addresses of controllers.
    fn among_brokers(&mut self, listeners: &[Listener]) -> ClusterConfig {
        let (heartbeat_ms, session_ms) = (self.number(HEARTBEAT_INTERVAL), self.number(SESSION_TIMEOUT));
        if heartbeat_ms.saturating_mul(2) > session_ms {
            let message = format!(
                "{HEARTBEAT_INTERVAL} is {heartbeat_ms}, and controllers take a silent broker for dead after \
                 {SESSION_TIMEOUT}, which is {session_ms} here; set the first to half of the second at most"
            );
            self.notice(HEARTBEAT_INTERVAL, message);
        }
        let inter_broker_listener = if listeners.is_empty() { 0 } else { self.inter_broker_listener(listeners) };
        ClusterConfig {
            bootstrap_servers: Vec::new(),
            voters: Vec::new(),
            controller_listener: String::new(),
            controllers: Access::plain(),
            brokers: self.access_to_brokers(listeners.get(inter_broker_listener)),
            inter_broker_listener,
            heartbeat_interval_ms: self.at_least(HEARTBEAT_INTERVAL, 1),
            registration_timeout_ms: self.at_least("initial.broker.registration.timeout.ms", 0),
            replica_lag_ms_max: self.at_least("replica.lag.time.max.ms", 0),
            reads_by_rack: self.reads_by_rack(),
            has_fast_failover: false,
            replica_fetch: self.replica_fetch(),
        }
    }

    fn reads_by_rack(&mut self) -> bool {
        const NAME: &str = "replica.selector.class";
        const BY_RACK: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
        let is_by_rack = self.text(NAME).trim() == BY_RACK;
        if !is_by_rack && !self.text(NAME).trim().is_empty() {
            self.fail(NAME, format!("a Java class of your own cannot run here; the only one known is {BY_RACK}"));
        }
        is_by_rack
    }

    /// Reports a missing setting at the line that makes it necessary.
    pub(super) fn lacks(&mut self, what: &str) {
        let (name, node) = match self.kind {
            NodeKind::Single | NodeKind::Broker => ("process.roles", "a broker of a cluster"),
            NodeKind::Combined if !self.set.contains_key(LISTEN) => ("process.roles", "one of several controllers"),
            NodeKind::Combined => (LISTEN, "a node that other brokers can join"),
            NodeKind::Controller => ("process.roles", "a controller"),
        };
        self.fail(name, format!("{node} needs {what}"));
    }

    pub(super) fn at_least(&mut self, name: &str, min: i64) -> u64 {
        let value = self.number(name);
        if value < min {
            self.fail(name, format!("is {value}, and must be at least {min}"));
        }
        u64::try_from(value).unwrap_or_default()
    }

    fn replica_fetch(&mut self) -> ReplicaFetchConfig {
        const WAIT: &str = "replica.fetch.wait.max.ms";
        let (wait_ms, lag_ms) = (self.number(WAIT), self.number("replica.lag.time.max.ms"));
        if wait_ms > lag_ms {
            // A follower without new records would leave the ISR between two fetches.
            self.fail(WAIT, format!("is {wait_ms}, and can be at most replica.lag.time.max.ms, which is {lag_ms}"));
        }
        let mut small = |name| u32::try_from(self.at_least(name, 0)).unwrap_or(u32::MAX);
        ReplicaFetchConfig {
            wait_ms_max: small(WAIT),
            bytes_min: small("replica.fetch.min.bytes"),
            response_bytes_max: small("replica.fetch.response.max.bytes"),
            partition_bytes_max: small("replica.fetch.max.bytes"),
            backoff_ms: self.at_least("replica.fetch.backoff.ms", 0),
        }
    }

    fn bootstrap_servers(&mut self) -> Vec<(String, u16)> {
        let mut servers = Vec::new();
        for text in elements(self.text(BOOTSTRAP_SERVERS)).map(str::to_owned).collect::<Vec<_>>() {
            match parse_address(&text) {
                Some(address) => servers.push(address),
                None => self.fail(BOOTSTRAP_SERVERS, format!("`{text}` is not of the form host:port")),
            }
        }
        servers
    }

    /// The voters that the settings name. A single node has no use for their addresses.
    pub(super) fn voters(&mut self) -> Vec<(NodeId, String, u16)> {
        if self.kind == NodeKind::Single {
            return Vec::new();
        }
        let parse = |text: &str| {
            let (id, address) = text.split_once('@')?;
            let (host, port) = parse_address(address)?;
            Some((NodeId(id.parse::<i32>().ok().filter(|id| *id >= 0)?), host, port))
        };
        let mut voters = Vec::new();
        for text in elements(self.text(VOTERS)).map(str::to_owned).collect::<Vec<_>>() {
            match parse(&text) {
                Some(voter) => voters.push(voter),
                None => self.fail(VOTERS, format!("`{text}` is not of the form id@host:port")),
            }
        }
        voters
    }

    /// The name of the listener by which brokers reach the controllers.
    fn controller_listener(&mut self) -> String {
        const NAME: &str = "controller.listener.names";
        const MAP: &str = "listener.security.protocol.map";
        let names = self.controller_listener_names();
        if self.kind != NodeKind::Broker {
            return names.into_iter().next().unwrap_or_else(|| "CONTROLLER".to_owned());
        }
        let Some(first) = names.first() else {
            self.lacks("the name of its controllers' listener; add a line like controller.listener.names=CONTROLLER");
            return String::new();
        };
        if names.len() > 1 {
            self.notice(NAME, format!("a broker reaches controllers by the first of {NAME}, which is {first}"));
        }
        let first = first.clone();
        if self.controllers().is_some_and(|(_, protocol)| protocol.is_none()) {
            self.fail(NAME, format!("{first} has no protocol; add {first}:PLAINTEXT to {MAP}"));
        }
        first
    }

    /// The index of the inter-broker listener in `listeners`.
    fn inter_broker_listener(&mut self, listeners: &[Listener]) -> usize {
        const NAME: &str = "inter.broker.listener.name";
        const PROTOCOL: &str = "security.inter.broker.protocol";
        if self.set.contains_key(NAME) && self.set.contains_key(PROTOCOL) {
            self.fail(PROTOCOL, format!("{NAME} says it already; remove this line"));
        }
        let by = if self.set.contains_key(NAME) { NAME } else { PROTOCOL };
        let wanted = self.text(by).to_ascii_uppercase();
        let controllers = self.controller_listener_names();
        let mut advertised: Vec<&str> = match self.set.get("advertised.listeners") {
            Some((value, _)) => {
                elements(value).filter_map(|text| text.split_once("://")).map(|(name, _)| name).collect()
            }
            None => listeners.iter().map(|listener| listener.name.as_str()).collect(),
        };
        advertised.retain(|name| !controllers.contains(&name.to_ascii_uppercase()));
        if advertised.iter().any(|name| name.eq_ignore_ascii_case(&wanted)) {
            return listeners.iter().position(|listener| listener.name == wanted).unwrap_or_default();
        }
        let names = advertised.join(" or ");
        if names.is_empty() {
            self.fail("advertised.listeners", format!("none is advertised to other brokers; add {wanted}://host:port"));
        } else if self.set.contains_key(by) {
            self.fail(by, format!("no listener {wanted} is advertised to other brokers; name {names}"));
        } else {
            self.lacks(&format!("{NAME}, the listener by which brokers reach each other; set it to {names}"));
        }
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{BROKER, BrokerConfig, Effect, parse_properties};

    /// The minimal settings of a broker of a cluster.
    const LEAST: &str = "process.roles=broker\nnode.id=2\ncontroller.quorum.bootstrap.servers=c1:9093\ncontroller.listener.names=CONTROLLER\n";

    fn read(text: &str) -> Result<(BrokerConfig, Vec<String>), Vec<String>> {
        match BrokerConfig::from_settings(&parse_properties("f", text).unwrap()) {
            Ok((config, notices)) => Ok((config, notices.iter().map(ToString::to_string).collect())),
            Err(errors) => Err(errors.iter().map(ToString::to_string).collect()),
        }
    }

    #[test]
    fn what_is_not_set_has_kafkas_default() {
        let (config, notices) = read(LEAST).unwrap();
        assert_eq!(notices, [""; 0]);
        assert_eq!((config.node_id, config.log_dirs.len()), (NodeId(2), 1));
        let expected = ClusterConfig {
            bootstrap_servers: vec![("c1".to_owned(), 9093)],
            voters: Vec::new(),
            controller_listener: "CONTROLLER".to_owned(),
            inter_broker_listener: 0,
            controllers: config.cluster.controllers.clone(),
            brokers: config.cluster.brokers.clone(),
            heartbeat_interval_ms: 2_000,
            registration_timeout_ms: 60_000,
            replica_lag_ms_max: 30_000,
            reads_by_rack: false,
            has_fast_failover: true,
            replica_fetch: ReplicaFetchConfig {
                wait_ms_max: 500,
                bytes_min: 1,
                response_bytes_max: 10 << 20,
                partition_bytes_max: 1 << 20,
                backoff_ms: 1_000,
            },
        };
        assert_eq!((config.cluster, config.controller), (expected, None));
    }

    #[test]
    fn controllers_are_dialled_at_the_bootstrap_servers_or_else_at_the_voters() {
        let voters = "process.roles=broker\nbroker.id=4\ncontroller.listener.names=c,d\n\
                      controller.quorum.voters=1@a:9093, 2@[::1]:9094\n";
        let (config, notices) = read(voters).unwrap();
        let cluster = config.cluster;
        assert_eq!(cluster.bootstrap_servers, [("a".to_owned(), 9093), ("::1".to_owned(), 9094)]);
        assert_eq!(cluster.voters[1], (NodeId(2), "::1".to_owned(), 9094));
        assert_eq!(cluster.controller_listener, "C");
        assert_eq!(notices.len(), 1, "one of two names is used: {notices:?}");
        let both = format!("{voters}controller.quorum.bootstrap.servers=b:1,c:2");
        let cluster = read(&both).unwrap().0.cluster;
        assert_eq!((cluster.bootstrap_servers.len(), cluster.voters.len()), (2, 2));
        assert_eq!(cluster.bootstrap_servers[0], ("b".to_owned(), 1));
    }

    #[test]
    fn brokers_reach_each_other_by_the_listener_that_is_named_or_by_that_of_the_protocol() {
        let map = "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,EXTERNAL:PLAINTEXT,INTERNAL:PLAINTEXT\n";
        for (listeners, index) in [
            ("listeners=EXTERNAL://h:1,PLAINTEXT://h:2", 1),
            ("listeners=EXTERNAL://h:1,PLAINTEXT://h:2\nsecurity.inter.broker.protocol=PLAINTEXT", 1),
            ("listeners=EXTERNAL://h:1,INTERNAL://h:2\ninter.broker.listener.name=internal", 1),
            ("listeners=EXTERNAL://h:1,PLAINTEXT://h:2\ninter.broker.listener.name=EXTERNAL", 0),
        ] {
            let (config, _) = read(&format!("{LEAST}{map}{listeners}")).unwrap();
            assert_eq!(config.cluster.inter_broker_listener, index, "{listeners}");
        }
    }

    #[test]
    fn what_kafka_refuses_is_refused_with_the_remedy() {
        let rest = |name: &str| -> String {
            LEAST.lines().filter(|line| !line.starts_with(name)).map(|line| format!("{line}\n")).collect()
        };
        for (text, expected) in [
            (
                rest("node.id"),
                "f:1: process.roles: a broker of a cluster needs node.id, a number that no other broker or controller has; add a line like node.id=2",
            ),
            (
                rest("controller.quorum"),
                "f:1: process.roles: a broker of a cluster needs the addresses of its controllers; add a line like controller.quorum.bootstrap.servers=host:9093",
            ),
            (
                rest("controller.quorum") + "controller.quorum.voters=\ncontroller.quorum.bootstrap.servers=",
                "f:1: process.roles: a broker of a cluster needs the addresses of its controllers; add a line like controller.quorum.bootstrap.servers=host:9093",
            ),
            (
                rest("controller.listener"),
                "f:1: process.roles: a broker of a cluster needs the name of its controllers' listener; add a line like controller.listener.names=CONTROLLER",
            ),
            (
                format!("{LEAST}controller.quorum.voters=1@c1:9093,2@c2:9093"),
                "f:5: controller.quorum.voters: 2 is this broker's node.id; give it one that no controller has",
            ),
            (
                format!("{LEAST}controller.quorum.voters=c1:9093"),
                "f:5: controller.quorum.voters: `c1:9093` is not of the form id@host:port",
            ),
            (
                format!("{LEAST}controller.quorum.bootstrap.servers=c1"),
                "f:5: controller.quorum.bootstrap.servers: `c1` is not of the form host:port",
            ),
            (
                format!("{LEAST}listeners=PLAINTEXT://h:9092,CONTROLLER://h:9093"),
                "f:5: listeners: CONTROLLER://h:9093 is the listener of controllers; remove it here, a broker opens none",
            ),
            (
                format!("{LEAST}listener.security.protocol.map=PLAINTEXT:PLAINTEXT"),
                "f:4: controller.listener.names: CONTROLLER has no protocol; add CONTROLLER:PLAINTEXT to listener.security.protocol.map",
            ),
            (
                format!("{LEAST}inter.broker.listener.name=REPLICATION"),
                "f:5: inter.broker.listener.name: no listener REPLICATION is advertised to other brokers; name PLAINTEXT",
            ),
            (
                format!("{LEAST}inter.broker.listener.name=PLAINTEXT\nsecurity.inter.broker.protocol=PLAINTEXT"),
                "f:6: security.inter.broker.protocol: inter.broker.listener.name says it already; remove this line",
            ),
            (
                format!(
                    "{LEAST}listeners=A://h:1,B://h:2\nlistener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT,CONTROLLER:PLAINTEXT"
                ),
                "f:1: process.roles: a broker of a cluster needs inter.broker.listener.name, the listener by which brokers reach each other; set it to A or B",
            ),
            (
                format!("{LEAST}replica.fetch.wait.max.ms=500\nreplica.lag.time.max.ms=400"),
                "f:5: replica.fetch.wait.max.ms: is 500, and can be at most replica.lag.time.max.ms, which is 400",
            ),
            (
                format!("{LEAST}broker.heartbeat.interval.ms=0"),
                "f:5: broker.heartbeat.interval.ms: is 0, and must be at least 1",
            ),
        ] {
            assert_eq!(read(&text).unwrap_err(), [expected], "{text}");
        }
    }

    #[test]
    fn what_a_whole_cluster_promises_is_not_dropped_on_one_node() {
        let everywhere = "run Apache Kafka on this node, or do without it in the whole cluster";
        let expected = format!("f:5: max.decompressed.message.bytes: this version does not implement it; {everywhere}");
        assert_eq!(read(&format!("{LEAST}max.decompressed.message.bytes=5")).unwrap_err(), [expected]);
        let direct = "listeners=PLAINTEXT://h:1,DIRECT://h:2\ncorelane.core.direct.listeners=DIRECT\n\
                      listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,DIRECT:PLAINTEXT";
        let [error] = &read(&format!("{LEAST}{direct}")).unwrap_err()[..] else { panic!("one error") };
        assert!(error.starts_with("f:6: corelane.core.direct.listeners: each shard would be"), "{error}");
    }

    #[test]
    fn leftovers_of_security_do_nothing_beside_plain_listeners() {
        let leftovers = "ssl.client.auth=required\nsasl.enabled.mechanisms=PLAIN\nsuper.users=User:a";
        let (_, notices) = read(&format!("{LEAST}{leftovers}")).unwrap();
        assert_eq!(notices.len(), 3, "{notices:?}");
    }

    #[test]
    fn no_reason_of_a_single_node_is_given_in_a_cluster() {
        for row in BROKER {
            let Effect::Idle(reason) = row.effect_on(NodeKind::Broker) else { continue };
            assert!(!reason.contains("single node"), "{}", row.name);
        }
        let acting = format!(
            "{LEAST}replica.lag.time.max.ms=10000\ndefault.replication.factor=3\noffsets.topic.replication.factor=3"
        );
        assert_eq!(read(&acting).unwrap().1, [""; 0]);
        let (_, notices) = read(&format!("{LEAST}unclean.leader.election.enable=true")).unwrap();
        assert_eq!(notices, ["f:5: unclean.leader.election.enable has no effect: only controllers use it"]);
    }
}
