//! Tries the addresses that a start would listen on.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, ToSocketAddrs};

use corelane_core::config::BrokerConfig;
use corelane_server::settings::Settings;
use corelane_tools::support::failure::Failure;

/// The addresses of the HTTP services, each with its setting.
fn of_http(config: &BrokerConfig) -> Vec<(&'static str, &(String, u16))> {
    let web = config.web.as_ref();
    let all = [
        ("corelane.admin.address", config.admin_address.as_ref()),
        ("corelane.console.address", web.and_then(|web| web.console_address.as_ref())),
        ("corelane.registry.address", web.and_then(|web| web.registry_address.as_ref())),
    ];
    all.into_iter().filter_map(|(setting, address)| Some((setting, address?))).collect()
}

fn all_ports(config: &BrokerConfig) -> Vec<u16> {
    let http = of_http(config).into_iter().map(|(_, (_, port))| *port);
    config.listeners.iter().map(|it| it.port).chain(http).collect()
}

/// The ports of a node with these settings, separated by commas.
pub(super) fn listed(config: &BrokerConfig) -> String {
    Vec::from_iter(all_ports(config).iter().map(u16::to_string)).join(",")
}

/// Whether another process listens on one of these ports of localhost.
pub(super) fn is_any_taken(config: &BrokerConfig) -> bool {
    let bind = |port| TcpListener::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    all_ports(config).into_iter().any(|port| bind(port).is_err_and(|error| error.kind() == ErrorKind::AddrInUse))
}

/// `own` lists the ports that the running node will free. Without it, any port in use may be one of them.
pub(super) fn check(settings: &Settings, own: Option<&str>) -> Result<(), Failure> {
    let mut taken: Vec<SocketAddr> = Vec::new();
    let mut bind = |address: SocketAddr| {
        let port = address.port();
        let overlaps = |it: &SocketAddr| {
            it.port() == port
                && it.is_ipv4() == address.is_ipv4()
                && (it.ip() == address.ip() || it.ip().is_unspecified() || address.ip().is_unspecified())
        };
        if port != 0 && taken.iter().any(overlaps) {
            return Err(io::Error::other("another setting names this port too"));
        }
        taken.push(address);
        let is_own = own.is_none_or(|own| own.split(',').any(|it| it.parse() == Ok(port)));
        match TcpListener::bind(address) {
            Err(error) if error.kind() == ErrorKind::AddrInUse && is_own => Ok(()),
            bound => bound.map(drop),
        }
    };
    // A start needs only the first address of a host, because the machine may lack IPv6.
    for address in settings.addresses.iter().filter_map(|all| all.first()) {
        bind(*address).map_err(|error| refusal(&address.to_string(), &error, "listeners"))?;
    }
    for (setting, (host, port)) in of_http(&settings.config) {
        let found = (host.as_str(), *port).to_socket_addrs();
        let bound = found.and_then(|all| all.min_by_key(SocketAddr::is_ipv6).map_or(Ok(()), &mut bind));
        bound.map_err(|error| refusal(&format!("{host}:{port}"), &error, setting))?;
    }
    Ok(())
}

fn refusal(address: &str, error: &io::Error, setting: &str) -> Failure {
    Failure::new(format!("cannot listen on {address}: {error}; change {setting}"))
}
