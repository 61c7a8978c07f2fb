//! Notices that a listener for clients advertises a host which its certificate lacks.
//!
//! Clients can turn that check off, so only a host that the node has chosen itself refuses a join.

use std::path::Path;

use corelane_core::config::{BrokerConfig, Listener};
use corelane_tls::Parts;
use corelane_tools::support::failure::Failure;
use corelane_tools::support::output::note;

pub(super) fn check_chosen(config: &BrokerConfig, host: &str) -> Result<(), Failure> {
    let Some(listener) = mismatched(config).find(|listener| listener.host == host) else { return Ok(()) };
    Err(Failure::new(describe(listener))
        .remedy("Add --host NAME, with a name of this machine that the certificate has."))
}

pub(super) fn note_mismatched(config: &BrokerConfig) {
    for listener in mismatched(config) {
        note(format!(
            "corelane: {}. Add the host to the certificate, or give the node another with --move and --host \
             (docs/operate/cluster.md, \"Change addresses\").",
            describe(listener)
        ));
    }
}

fn describe(Listener { name, host, .. }: &Listener) -> String {
    format!("the certificate of listener {name} lacks the advertised host {host}, so clients would refuse this broker")
}

/// The broker reports a store that cannot be read.
fn mismatched(config: &BrokerConfig) -> impl Iterator<Item = &Listener> {
    let read = |path: &str| std::fs::read(Path::new(path));
    let of_broker = config.advertised.iter().zip(&config.security).take(config.broker_listeners().end);
    let mismatched = of_broker.filter(move |(listener, security)| {
        security.protocol.has_tls() && Parts::read(security, &read).is_ok_and(|parts| parts.lacks_host(&listener.host))
    });
    mismatched.map(|(listener, _)| listener)
}
