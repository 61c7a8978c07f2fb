//! Settings of a node's own controller.

use std::ops::Range;

use super::broker::{BrokerConfig, Reader};
use super::definition::elements;
use super::roles::{BOOTSTRAP_SERVERS, LISTEN, NodeKind, VOTERS, names_several_controllers};
use crate::base::NodeId;

/// The settings of a node that has the controller role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerConfig {
    /// The open controller listeners, as indexes into `listeners`. They are its last entries, in the order of
    /// `controller.listener.names`. A single node has none.
    pub listeners: Range<usize>,
    /// The settings name other controllers than this one.
    pub names_others: bool,
    pub quorum: QuorumConfig,
    /// Milliseconds without a heartbeat after which a broker is fenced (`broker.session.timeout.ms`).
    pub session_timeout_ms: u64,
    /// Milliseconds between the records of an idle log, if it gets any (`metadata.max.idle.interval.ms`).
    pub idle_interval_ms: Option<u64>,
    /// Milliseconds between returns to preferred leaders, if they are on (`auto.leader.rebalance.enable`,
    /// `leader.imbalance.check.interval.seconds`).
    pub preferred_election_interval_ms: Option<u64>,
    /// Milliseconds between searches for partitions that may elect uncleanly (`unclean.leader.election.interval.ms`).
    pub unclean_election_interval_ms: u64,
}

/// A controller's part in the metadata quorum (`controller.quorum.*`). A broker has the defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumConfig {
    /// An election is repeated after a random time between this and its double.
    pub election_timeout_ms: u64,
    /// The longest wait for the preferred successors of a leader that has resigned.
    pub election_backoff_max_ms: u64,
    /// A voter that has not fetched for this long starts an election.
    pub fetch_timeout_ms: u64,
    pub request_timeout_ms: u64,
    /// The first wait after a failed request.
    pub retry_backoff_ms: u64,
    /// The node adds itself to the voters (`controller.quorum.auto.join.enable`).
    pub joins_automatically: bool,
    /// A voter with an empty log votes as Kafka's does (`corelane.quorum.empty.voter.may.vote`).
    pub empty_voter_may_vote: bool,
    /// This start makes the node the only voter. No setting turns it on, because it must not outlast one start.
    pub recovers: bool,
}

impl Default for QuorumConfig {
    fn default() -> Self {
        Self {
            election_timeout_ms: 1_000,
            election_backoff_max_ms: 1_000,
            fetch_timeout_ms: 2_000,
            request_timeout_ms: 2_000,
            retry_backoff_ms: 20,
            joins_automatically: false,
            empty_voter_may_vote: false,
            recovers: false,
        }
    }
}

impl BrokerConfig {
    /// Whether other nodes exist or can join: the controllers are elsewhere, or this one's listener is open.
    #[must_use]
    pub fn takes_members(&self) -> bool {
        self.kind() != NodeKind::Single
    }

    /// The roles of this node.
    #[must_use]
    pub fn kind(&self) -> NodeKind {
        match &self.controller {
            None => NodeKind::Broker,
            Some(_) if !self.is_broker => NodeKind::Controller,
            Some(controller) if controller.listeners.is_empty() => NodeKind::Single,
            Some(_) => NodeKind::Combined,
        }
    }

    /// Whether a listener, given as an index into `listeners`, is one of the controller.
    #[must_use]
    pub fn is_controller_listener(&self, index: usize) -> bool {
        self.controller.as_ref().is_some_and(|controller| controller.listeners.contains(&index))
    }

    /// The listeners for clients and other brokers, as indexes into `listeners`.
    #[must_use]
    pub fn broker_listeners(&self) -> Range<usize> {
        0..self.controller.as_ref().map_or(self.listeners.len(), |controller| controller.listeners.start)
    }
}

impl Reader {
    /// Checks the settings of the node's own controller, if it has one.
    pub(super) fn controller(&mut self, node_id: NodeId, listeners: Range<usize>) -> Option<ControllerConfig> {
        if self.kind == NodeKind::Broker {
            return None;
        }
        self.check_voters(node_id);
        if self.kind == NodeKind::Single {
            // Its settings for clusters have no effect, and may have any value.
            let defaults = Self::default().controller_values(listeners);
            return Some(ControllerConfig { idle_interval_ms: None, preferred_election_interval_ms: None, ..defaults });
        }
        Some(self.controller_values(listeners))
    }

    fn controller_values(&mut self, listeners: Range<usize>) -> ControllerConfig {
        let imbalance_ms = self.at_least("leader.imbalance.check.interval.seconds", 1).saturating_mul(1_000);
        ControllerConfig {
            listeners,
            names_others: self.names_other_controllers(),
            quorum: self.quorum(),
            session_timeout_ms: self.at_least("broker.session.timeout.ms", 1),
            idle_interval_ms: Some(self.at_least("metadata.max.idle.interval.ms", 0)).filter(|ms| *ms > 0),
            preferred_election_interval_ms: self.flag("auto.leader.rebalance.enable").then_some(imbalance_ms),
            unclean_election_interval_ms: self.at_least("unclean.leader.election.interval.ms", 1),
        }
    }

    fn quorum(&mut self) -> QuorumConfig {
        // Kafka accepts 0, with which a voter would do nothing but time out.
        let mut ms = |name: &str| self.at_least(&format!("controller.quorum.{name}.ms"), 0).max(1);
        QuorumConfig {
            election_timeout_ms: ms("election.timeout"),
            election_backoff_max_ms: ms("election.backoff.max"),
            fetch_timeout_ms: ms("fetch.timeout").max(2),
            request_timeout_ms: ms("request.timeout"),
            retry_backoff_ms: ms("retry.backoff"),
            joins_automatically: self.flag("controller.quorum.auto.join.enable"),
            empty_voter_may_vote: self.flag("corelane.quorum.empty.voter.may.vote"),
            recovers: false,
        }
    }

    pub(super) fn names_other_controllers(&self) -> bool {
        names_several_controllers(|name| self.text(name))
    }

    /// Checks that static voters include this node, and that a single node names no other controller.
    fn check_voters(&mut self, node_id: NodeId) {
        let ids = elements(self.text(VOTERS)).map(|voter| voter.split_once('@').and_then(|(id, _)| id.parse().ok()));
        let ids: Vec<Option<i32>> = ids.collect();
        let twice = ids.iter().enumerate().find_map(|(index, id)| id.filter(|_| ids[..index].contains(id)));
        if self.kind == NodeKind::Single && self.names_other_controllers() {
            let name = if ids.len() > 1 { VOTERS } else { BOOTSTRAP_SERVERS };
            self.fail(name, format!("it names several controllers, and {LISTEN}=false hides this one from them"));
        } else if let Some(id) = twice {
            self.fail(VOTERS, format!("it names node {id} twice"));
        } else if !ids.is_empty() && !ids.contains(&Some(node_id.0)) {
            self.fail(VOTERS, format!("it does not name this controller; add {node_id}@host:port, or correct node.id"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{BROKER, Effect, Listener, SecurityProtocol, WebAccess, parse_properties};

    /// The minimal settings of a node that is only a controller.
    const LEAST: &str =
        "process.roles=controller\nnode.id=7\nlisteners=CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\n";
    /// A single node that names a controller listener.
    const SINGLE: &str = "process.roles=broker,controller\nlisteners=CONTROLLER://c:9093,PLAINTEXT://b:9092\n\
                          controller.listener.names=CONTROLLER\n\
                          listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n";
    const OPEN: &str = "corelane.controller.listen=true\n";

    fn read(text: &str) -> Result<(BrokerConfig, Vec<String>), Vec<String>> {
        match BrokerConfig::from_settings(&parse_properties("f", text).unwrap()) {
            Ok((config, notices)) => Ok((config, notices.iter().map(ToString::to_string).collect())),
            Err(errors) => Err(errors.iter().map(ToString::to_string).collect()),
        }
    }

    fn texts(listeners: &[Listener]) -> Vec<String> {
        listeners.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_controller_has_kafkas_defaults() {
        let (config, notices) = read(LEAST).unwrap();
        assert_eq!(notices, [""; 0]);
        assert_eq!((config.kind(), config.is_broker, config.takes_members()), (NodeKind::Controller, false, true));
        assert_eq!((config.broker_listeners(), config.is_controller_listener(0)), (0..0, true));
        let expected = ControllerConfig {
            listeners: 0..1,
            names_others: false,
            quorum: QuorumConfig::default(),
            session_timeout_ms: 9_000,
            idle_interval_ms: Some(500),
            preferred_election_interval_ms: Some(300_000),
            unclean_election_interval_ms: 300_000,
        };
        assert_eq!(config.controller, Some(expected));
    }

    #[test]
    fn the_settings_of_controllers_act() {
        let set = "controller.quorum.voters=7@c:1\nbroker.session.timeout.ms=3000\nmetadata.max.idle.interval.ms=0\n\
                   leader.imbalance.check.interval.seconds=2\nunclean.leader.election.interval.ms=5\n\
                   unclean.leader.election.enable=true\ndelete.topic.enable=false\nmetadata.log.dir=/m\n\
                   controller.quorum.fetch.timeout.ms=700\ncontroller.quorum.auto.join.enable=true\n";
        let (config, notices) = read(&format!("{LEAST}{set}")).unwrap();
        assert_eq!((notices, config.metadata_log_dir()), (Vec::new(), "/m"));
        let expected = ControllerConfig {
            listeners: 0..1,
            names_others: false,
            quorum: QuorumConfig { fetch_timeout_ms: 700, joins_automatically: true, ..QuorumConfig::default() },
            session_timeout_ms: 3_000,
            idle_interval_ms: None,
            preferred_election_interval_ms: Some(2_000),
            unclean_election_interval_ms: 5,
        };
        assert_eq!(config.controller, Some(expected));
        let (off, _) = read(&format!("{LEAST}auto.leader.rebalance.enable=false")).unwrap();
        assert_eq!(off.controller.unwrap().preferred_election_interval_ms, None);
    }

    #[test]
    fn a_controller_advertises_what_kafka_would() {
        for (more, expected) in [
            ("", "CONTROLLER://:9093"),
            ("controller.quorum.voters=7@v:1", "CONTROLLER://v:1"),
            ("controller.quorum.voters=6@u:2,7@v:1", "CONTROLLER://v:1"),
            ("controller.quorum.voters=7@v:1\nadvertised.listeners=CONTROLLER://a:2", "CONTROLLER://a:2"),
            ("controller.quorum.voters=7@v:1\nlisteners=CONTROLLER://l:3", "CONTROLLER://l:3"),
        ] {
            assert_eq!(texts(&read(&format!("{LEAST}{more}")).unwrap().0.advertised), [expected], "{more}");
        }
    }

    #[test]
    fn a_controller_serves_no_clients_and_says_so() {
        let more = "listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncorelane.console.address=localhost:1\n\
                    log.retention.hours=1\ninter.broker.listener.name=OTHER\nremote.log.storage.system.enable=true";
        let (config, notices) = read(&format!("{}{more}", LEAST.replace("listeners=CONTROLLER://:9093", ""))).unwrap();
        assert_eq!(texts(&config.listeners), ["CONTROLLER://:9093"]);
        assert!(config.web.is_none());
        let expected = [
            "f:6: corelane.console.address has no effect: only brokers apply it",
            "f:7: log.retention.hours has no effect: only brokers apply it",
            "f:8: inter.broker.listener.name has no effect: only brokers apply it",
            "f:5: listener PLAINTEXT://:9092 is not opened: a node that is only a controller serves no clients",
        ];
        assert_eq!(notices, expected);
    }

    #[test]
    fn a_single_node_opens_its_controller_listener_only_when_it_is_told_to() {
        let (single, notices) = read(SINGLE).unwrap();
        assert_eq!((single.kind(), single.takes_members()), (NodeKind::Single, false));
        assert_eq!(texts(&single.listeners), ["PLAINTEXT://b:9092"]);
        assert!(notices.len() == 1 && notices[0].contains("corelane.controller.listen=true"), "{notices:?}");

        let (combined, notices) = read(&format!("{SINGLE}{OPEN}corelane.console.address=localhost:1")).unwrap();
        assert_eq!((combined.kind(), notices), (NodeKind::Combined, Vec::new()));
        assert_eq!(texts(&combined.listeners), ["PLAINTEXT://b:9092", "CONTROLLER://c:9093"]);
        assert_eq!((combined.broker_listeners(), combined.is_controller_listener(1)), (0..1, true));
        assert_eq!(combined.cluster.bootstrap_servers, []);
        assert_eq!(combined.connection_limits.spared, None, "max.connections holds for the only listener of clients");
        assert_eq!(combined.web.unwrap().access, WebAccess::Listener(0));
    }

    #[test]
    fn settings_that_name_several_controllers_open_the_listener() {
        for line in ["controller.quorum.voters=1@a:1,2@b:1", "controller.quorum.bootstrap.servers=a:1,b:1"] {
            let (config, notices) = read(&format!("{SINGLE}{line}")).unwrap();
            assert_eq!((config.kind(), notices), (NodeKind::Combined, Vec::new()), "{line}");
            assert_eq!(config.cluster.bootstrap_servers.len(), 2);
            let errors = read(&format!("{SINGLE}{line}\ncorelane.controller.listen=false")).unwrap_err();
            assert!(errors[0].contains("corelane.controller.listen=false"), "{errors:?}");
        }
    }

    #[test]
    fn only_a_node_that_takes_members_is_checked_for_a_cluster() {
        let plain = read(SINGLE).unwrap().0;
        for line in [
            "broker.heartbeat.interval.ms=0",
            "broker.session.timeout.ms=-1",
            "replica.lag.time.max.ms=1",
            "replica.selector.class=my.Selector",
            "inter.broker.listener.name=CONTROLLER",
            "security.inter.broker.protocol=SSL",
            "controller.quorum.voters=1@nowhere",
            "controller.listener.names=CONTROLLER,OTHER",
            "advertised.listeners=PLAINTEXT://b:9092,CONTROLLER://0.0.0.0:9093",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL",
            "corelane.core.direct.listeners=PLAINTEXT",
        ] {
            let (single, _) = read(&format!("{SINGLE}{line}")).unwrap_or_else(|errors| panic!("{errors:?}"));
            assert_eq!((&single.cluster, &single.controller), (&plain.cluster, &plain.controller), "{line}");
            assert_eq!(
                read(&format!("{SINGLE}{OPEN}{line}")).map(drop).map_err(|errors| errors.len()),
                Err(1),
                "{line}"
            );
        }
        let (single, _) = read(&format!("{SINGLE}log.dirs=/d\nmetadata.log.dir=/m")).unwrap();
        assert_eq!(single.metadata_log_dir(), "/m");
    }

    #[test]
    fn controller_listeners_have_security_of_their_own() {
        let more = "listener.security.protocol.map=CONTROLLER:SASL_SSL,PLAINTEXT:PLAINTEXT\n\
                    listener.name.controller.sasl.enabled.mechanisms=SCRAM-SHA-512\n\
                    listener.name.controller.ssl.keystore.location=own";
        let (config, _) = read(&format!("{SINGLE}{OPEN}{more}")).unwrap();
        assert_eq!(config.security[1].protocol, SecurityProtocol::SaslSsl);
        assert_eq!(config.security[1].value("ssl.keystore.location"), Some("own"));
        assert!(config.sasl(1).is_some());
        assert_eq!(config.cluster.controllers.security.protocol, SecurityProtocol::SaslSsl);
        assert_eq!(config.cluster.controllers.credentials, None, "the only controller needs no login of its own");
        let errors = read(&format!("{SINGLE}{more}\ncontroller.quorum.voters=1@a:1,2@b:1")).unwrap_err();
        assert!(errors[0].contains("needs sasl.mechanism.controller.protocol"), "{errors:?}");
    }

    #[test]
    fn what_a_controller_cannot_do_is_refused_with_the_remedy() {
        for (text, expected) in [
            (
                format!("{LEAST}controller.quorum.voters=6@a:1,8@b:1"),
                "f:5: controller.quorum.voters: it does not name this controller; add 7@host:port",
            ),
            (
                format!("{LEAST}controller.quorum.voters=7@a:1,8@b:1,8@c:1"),
                "f:5: controller.quorum.voters: it names node 8 twice",
            ),
            (
                format!("{LEAST}create.topic.policy.class.name=a.Policy"),
                "f:5: create.topic.policy.class.name: this version does not implement it",
            ),
            (LEAST.replace("node.id=7", ""), "f:1: process.roles: a controller needs node.id"),
            (
                LEAST.replace("controller.listener.names=CONTROLLER", ""),
                "f:1: process.roles: a controller needs a listener for brokers; add lines like controller.listener.names=",
            ),
            (
                format!("{LEAST}controller.listener.names=CONTROLLER,B"),
                "f:5: controller.listener.names: B is not among `listeners`; add one like B://:9093",
            ),
            (
                OPEN.to_owned(),
                "f:1: corelane.controller.listen: a node that other brokers can join needs a listener for brokers",
            ),
            (
                format!("{OPEN}listeners=PLAINTEXT://:1,SSL://:2,C://:3\ncontroller.listener.names=C"),
                "f:2: listeners: C://:3 has no protocol; add C:PLAINTEXT",
            ),
        ] {
            let errors = read(&text).unwrap_err();
            assert!(errors.len() == 1 && errors[0].starts_with(expected), "{text}: {errors:?}");
        }
    }

    #[test]
    fn no_reason_denies_that_the_node_is_a_controller() {
        for row in BROKER {
            for kind in [NodeKind::Combined, NodeKind::Controller] {
                let Effect::Idle(reason) = row.effect_on(kind) else { continue };
                assert!(!reason.contains("single node") && !reason.contains("only controllers"), "{}", row.name);
            }
        }
    }
}
