//! The options by which kafka-configs.sh names an entity.

use clap::{ArgAction, ArgGroup, ArgMatches, Args, ValueEnum};

use crate::support::failure::Failure;

const LONG_FORM: [&str; 3] = ["entity_type", "entity_name", "entity_default"];

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("shorthand").multiple(true).conflicts_with_all(LONG_FORM)))]
pub(super) struct EntityOptions {
    /// The type of the entity. The types users and clients may be combined.
    #[arg(long, value_enum, value_name = "KIND")]
    entity_type: Vec<Kind>,
    /// The name or id, once for each type. Omit it to describe all entities of the type.
    #[arg(long, value_name = "NAME")]
    entity_name: Vec<String>,
    /// In place of a name: the defaults of brokers, users, clients or addresses.
    #[arg(long, action = ArgAction::Count)]
    entity_default: u8,
    /// A topic.
    #[arg(long, short = 't', value_name = "TOPIC", group = "shorthand")]
    topic: Option<String>,
    /// A broker.
    #[arg(long, value_name = "ID", group = "shorthand")]
    broker: Option<String>,
    /// The defaults of brokers.
    #[arg(long, group = "shorthand")]
    broker_defaults: bool,
    /// The log levels of a broker.
    #[arg(long, value_name = "ID", group = "shorthand")]
    broker_logger: Option<String>,
    /// A group.
    #[arg(long, value_name = "GROUP", group = "shorthand")]
    group: Option<String>,
    /// A subscription to the metrics of clients.
    #[arg(long, value_name = "NAME", group = "shorthand")]
    client_metrics: Option<String>,
    /// A user.
    #[arg(long, value_name = "NAME", group = "shorthand")]
    user: Option<String>,
    /// The defaults of users.
    #[arg(long, group = "shorthand")]
    user_defaults: bool,
    /// A client id.
    #[arg(long, value_name = "ID", group = "shorthand")]
    client: Option<String>,
    /// The defaults of client ids.
    #[arg(long, group = "shorthand")]
    client_defaults: bool,
    /// An address.
    #[arg(long, value_name = "ADDRESS", group = "shorthand")]
    ip: Option<String>,
    /// The defaults of addresses.
    #[arg(long, group = "shorthand")]
    ip_defaults: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Kind {
    Topics,
    Brokers,
    BrokerLoggers,
    Groups,
    ClientMetrics,
    Users,
    Clients,
    Ips,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Name<'a> {
    Exact(&'a str),
    Default,
    Any,
}

impl<'a> Name<'a> {
    pub(super) fn exact(self) -> Option<&'a str> {
        if let Self::Exact(name) = self { Some(name) } else { None }
    }
}

/// An entity has one part, or a user and a client.
pub(super) type Part<'a> = (Kind, Name<'a>);

impl EntityOptions {
    /// The one or two parts of the entity. Names belong to types by their order, which only `matches` knows.
    pub(super) fn parts(&self, matches: &ArgMatches) -> Result<Vec<Part<'_>>, Failure> {
        let exact: Vec<_> = self.entity_name.iter().map(|name| Name::Exact(name)).collect();
        let defaults = vec![Name::Default; self.entity_default.into()];
        let is_default_first = matches.index_of("entity_default") < matches.index_of("entity_name");
        let names = if is_default_first { [defaults, exact] } else { [exact, defaults] }.concat();
        if names.len() > self.entity_type.len() {
            return Err(Failure::of_usage("each --entity-name and --entity-default needs its own --entity-type"));
        }
        let names = names.into_iter().chain(std::iter::repeat(Name::Any));
        let parts: Vec<_> = self.entity_type.iter().copied().zip(names).chain(self.shorthands()).collect();
        match parts[..] {
            [] => Err(Failure::of_usage("say what: --topic NAME, --broker ID, --user NAME, or another --entity-type")),
            [_] | [(Kind::Users, _), (Kind::Clients, _)] | [(Kind::Clients, _), (Kind::Users, _)] => Ok(parts),
            _ => Err(Failure::of_usage("name one entity; only a user and a client may be combined")),
        }
    }

    /// In the order of Kafka's tool, whose message names the first part.
    fn shorthands(&self) -> impl Iterator<Item = Part<'_>> {
        let named = [
            (Kind::Topics, &self.topic),
            (Kind::Clients, &self.client),
            (Kind::Users, &self.user),
            (Kind::Brokers, &self.broker),
            (Kind::BrokerLoggers, &self.broker_logger),
            (Kind::Ips, &self.ip),
            (Kind::ClientMetrics, &self.client_metrics),
            (Kind::Groups, &self.group),
        ];
        let defaults = [
            (Kind::Clients, self.client_defaults),
            (Kind::Users, self.user_defaults),
            (Kind::Brokers, self.broker_defaults),
            (Kind::Ips, self.ip_defaults),
        ];
        let named = named.into_iter().filter_map(|(kind, name)| Some((kind, Name::Exact(name.as_deref()?))));
        named.chain(defaults.into_iter().filter_map(|(kind, is_given)| is_given.then_some((kind, Name::Default))))
    }
}
