//! Chooses the first voters of a controller in a container, which has no format step of its own.
//!
//! Containers share one default cluster id. Controllers that each made themselves the only voter would look like one
//! cluster and be several. So a node starts alone only if its variables name no other controller.

use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};

use clap::Parser;
use corelane_core::config::{BrokerConfig, Listener, Notice, SettingSource, list_elements};
use corelane_tools::storage::NewCluster;
use corelane_tools::support::failure::Failure;
use corelane_tools::support::output::note;

pub(super) const INITIAL_CONTROLLERS: &str = "KAFKA_INITIAL_CONTROLLERS";
const VOTERS: &str = "controller.quorum.voters";
const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers";
const AUTO_JOIN: &str = "controller.quorum.auto.join.enable";

const FORM_OR_JOIN: &str = "For a new cluster, give all its controllers the same \
    KAFKA_INITIAL_CONTROLLERS=id@host:port:directory,... (`corelane format random-uuid` prints a directory id), or the \
    same KAFKA_CONTROLLER_QUORUM_VOTERS=id@host:port,...\n\
    To join controllers that run, set KAFKA_CONTROLLER_QUORUM_AUTO_JOIN_ENABLE=true.";
const OPEN_LISTENER: &str = "To form one cluster, set KAFKA_CORELANE_CONTROLLER_LISTEN=true on all its controllers.";

/// The options of `corelane format` that the variables stand for.
#[derive(Parser)]
struct FormatOptions {
    #[command(flatten)]
    cluster: NewCluster,
}

/// Whether `initial`, the value of [`INITIAL_CONTROLLERS`], makes this node one of several controllers.
pub(super) fn names_others(config: &BrokerConfig, initial: Option<&str>) -> bool {
    let own = format!("{}@", config.node_id);
    let has_other = list_elements(initial.unwrap_or_default()).any(|voter| !voter.starts_with(&own));
    has_other && config.controller.is_some() && elements(config, VOTERS).next().is_none()
}

/// The options for a new metadata directory. Without any, the voters are static, or this node is the only one.
///
/// # Errors
/// The variables name other controllers, and do not say whether this node forms a cluster with them or joins theirs.
pub(super) fn first_voters(config: &BrokerConfig, initial: Option<&str>) -> Result<Option<NewCluster>, Failure> {
    if config.controller.is_none() || elements(config, VOTERS).next().is_some() {
        return Ok(None);
    }
    match initial {
        Some(list) if config.takes_members() => return options(&format!("--initial-controllers={list}")).map(Some),
        Some(_) if names_others(config, initial) => {
            let what = format!("{INITIAL_CONTROLLERS} names other controllers, and this node is hidden from them");
            return Err(Failure::new(what).remedy(OPEN_LISTENER));
        }
        Some(_) => return Ok(None),
        None => {}
    }
    let servers: Vec<&str> = elements(config, BOOTSTRAP_SERVERS).collect();
    if servers.len() <= 1 && servers.iter().all(|server| is_this_node(config, server)) {
        return Ok(None);
    }
    let named = format!("{BOOTSTRAP_SERVERS} names {}", servers.join(", "));
    let joins = config.set(AUTO_JOIN).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    match (config.takes_members(), joins) {
        (true, true) => {
            note(format!(
                "corelane: this controller is new, and waits to join those at {}; a new cluster needs \
                 {INITIAL_CONTROLLERS} instead",
                servers.join(", ")
            ));
            options("--no-initial-controllers").map(Some)
        }
        (true, false) => Err(Failure::new(format!("this controller is new, and {named}, but nothing says who votes"))
            .remedy(FORM_OR_JOIN)),
        (false, true) => Err(Failure::new(format!("{named}, and this node is hidden from it")).remedy(OPEN_LISTENER)),
        // Files for a single node may name it by an address that it cannot recognize, such as that of a service.
        (false, false) => {
            note(format!("corelane: {named}, but this node starts a cluster of its own. {OPEN_LISTENER}"));
            Ok(None)
        }
    }
}

/// Reports `initial` if static voters override it.
pub(super) fn notice(config: &BrokerConfig, initial: Option<&str>) -> Option<Notice> {
    (initial.is_some() && elements(config, VOTERS).next().is_some()).then(|| {
        Notice::new(
            SettingSource::Environment(INITIAL_CONTROLLERS.into()),
            format!("it has no effect: {VOTERS} names the voters"),
        )
    })
}

fn options(argument: &str) -> Result<NewCluster, Failure> {
    let parsed = FormatOptions::try_parse_from(["format", argument]);
    parsed.map(|options| options.cluster).map_err(|error| Failure::new(error.to_string()))
}

fn elements<'a>(config: &'a BrokerConfig, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    list_elements(config.set(name).unwrap_or_default())
}

/// Whether `server` is the address of one of this node's listeners. The name of a container that has not started yet
/// does not resolve, and so counts as another node.
fn is_this_node(config: &BrokerConfig, server: &str) -> bool {
    let listeners = |name| elements(config, name).filter_map(|text| Listener::parse(text).ok());
    let Ok(named) = Listener::parse(&format!("CONTROLLER://{server}")) else { return false };
    if listeners("advertised.listeners").any(|it| it.port == named.port && it.host == named.host) {
        return true;
    }
    let resolve = |it: &Listener| (it.host.as_str(), it.port).to_socket_addrs().into_iter().flatten();
    // Only an address of this machine can be bound.
    let is_local = |address: SocketAddr| UdpSocket::bind((address.ip(), 0)).is_ok();
    listeners("listeners").filter(|it| it.port == named.port).any(|listener| {
        resolve(&named).any(|address| {
            if listener.is_everywhere() { is_local(address) } else { resolve(&listener).any(|own| own == address) }
        })
    })
}
