//! The roles of a node (`process.roles`), and the settings that each kind of node uses.

use super::definition::elements;
use super::properties::Setting;

/// Opens the controller listeners of a node that is both broker and controller. Released settings files name such a
/// listener, and an upgrade must not open its port. Settings that name several controllers open it too.
pub(super) const LISTEN: &str = "corelane.controller.listen";
pub(super) const VOTERS: &str = "controller.quorum.voters";
pub(super) const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers";

/// `value` gives the text of a setting.
pub(super) fn names_several_controllers<'a>(value: impl Fn(&'static str) -> &'a str) -> bool {
    [VOTERS, BOOTSTRAP_SERVERS].into_iter().any(|name| elements(value(name)).count() > 1)
}

/// The roles of a node, and whether other nodes can reach its controller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodeKind {
    /// A broker with its own controller, which no other node can reach.
    #[default]
    Single,
    /// A broker whose controllers are other nodes.
    Broker,
    /// A broker and a controller that other nodes can reach.
    Combined,
    /// Only a controller.
    Controller,
}

impl NodeKind {
    /// The kind that `settings` ask for. Invalid values are reported when the settings are checked.
    pub(super) fn of(settings: &[Setting]) -> Self {
        let value =
            |name: &str| settings.iter().rfind(|setting| setting.name == name).map_or("", |setting| &setting.value);
        let has_role = |wanted| elements(value("process.roles")).any(|role| role == wanted);
        match (has_role("broker"), has_role("controller")) {
            (true, false) => Self::Broker,
            (false, true) => Self::Controller,
            _ if value(LISTEN).trim().eq_ignore_ascii_case("true") => Self::Combined,
            _ if value(LISTEN).trim().is_empty() && names_several_controllers(value) => Self::Combined,
            _ => Self::Single,
        }
    }

    pub(super) fn opens_controller_listeners(self) -> bool {
        matches!(self, Self::Combined | Self::Controller)
    }
}

/// Beginnings of the names of settings that only brokers apply.
const OF_BROKERS: &[&str] = &[
    "add.partitions.",
    "auto.create.topics.",
    "broker.heartbeat.",
    "broker.rack",
    "compression.",
    "cordoned.",
    "corelane.connections.",
    "corelane.console.",
    "corelane.log.dir.",
    "corelane.registry.",
    "corelane.remote.",
    "corelane.web.",
    "fetch.max.bytes",
    "follower.fetch.",
    "group.",
    "initial.broker.",
    "inter.broker.",
    "log.clean",
    "log.flush.",
    "log.index.",
    "log.local.",
    "log.message.",
    "log.retention.",
    "log.roll.",
    "log.segment.",
    "max.decompressed.",
    "max.incremental.",
    "message.max.bytes",
    "offset",
    "producer.id.",
    "remote.list.",
    "remote.log.manager.",
    "remote.log.metadata.",
    "remote.log.storage.manager.",
    "replica.",
    "sasl.mechanism.inter.broker.",
    "security.inter.broker.",
    "telemetry.",
    "transaction",
];

/// Whether a node that is only a controller has no use for this broker setting.
pub(super) fn is_of_brokers(name: &str) -> bool {
    // A controller checks the settings of groups against these.
    let is_of_group_configs =
        super::group_table::TIMED_KINDS.iter().any(|kind| name.starts_with(&format!("group.{kind}.")))
            && [".ms", ".limit", ".locks", ".replicas"].iter().any(|ending| name.ends_with(ending));
    !is_of_group_configs && OF_BROKERS.iter().any(|beginning| name.starts_with(beginning))
}
