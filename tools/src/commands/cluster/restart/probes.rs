//! Finds the ways in which this machine reaches a broker, and tries them again after its restart.
//!
//! Each probe opens a new connection. It asks for the broker's own settings, which any other broker refuses. The
//! command has credentials for one security protocol, so a listener with another one only has to accept a connection.

use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use corelane_client::Address;
use corelane_control::health::StartReport;
use corelane_core::base::NodeId;
use corelane_core::config::{Listener, list_elements};
use corelane_core::limits::RESTART_PROBE_MS_MAX;

use super::listed;
use super::session::Session;
use crate::cluster::settings::{self, Settings};
use crate::support::failure::Failure;

// The names of probes. Any other one is that of a listener, in upper case.
/// The broker answers at its address in the metadata.
const METADATA: &str = "metadata";
/// It answers there or at a bootstrap address, such as a tunnel.
const BOOTSTRAP: &str = "bootstrap";
const FOLLOWERS: &str = "followers";
const STORE: &str = "store";
/// Precedes a listener that only accepts a connection.
const TCP: &str = "tcp:";

const ADVERTISED: &str = "advertised.listeners";
const LISTENERS: &str = "listeners";
const PROTOCOLS: &str = "listener.security.protocol.map";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A broker that has answered.
pub(super) struct Broker {
    id: NodeId,
    pub(super) reached_at: Address,
    in_metadata: Address,
    settings: Settings,
    /// Kafka gives the default.
    pub(super) report: StartReport,
}

impl Broker {
    /// `probes` are those that it has passed before.
    pub(super) fn reach(session: &mut Session, id: NodeId, probes: &[String]) -> Result<Self, Failure> {
        let in_metadata = session.address_of(id)?;
        let ask = |address: &Address| Ok((address.clone(), describe(session, id, address)?));
        let others = if probes.iter().any(|it| it == METADATA) { &[] } else { session.bootstrap() };
        let mut others = others.iter().filter(|address| **address != in_metadata);
        let (reached_at, settings) =
            ask(&in_metadata).or_else(|failure: Failure| others.find_map(|it| ask(it).ok()).ok_or(failure))?;
        let report = settings.text(StartReport::KEY).and_then(StartReport::parse).unwrap_or_default();
        Ok(Self { id, reached_at, in_metadata, settings, report })
    }

    /// The probes that it passes now.
    pub(super) fn survey(&self, session: &Session) -> Vec<String> {
        let mut probes = vec![if self.reached_at == self.in_metadata { METADATA } else { BOOTSTRAP }.to_owned()];
        let listeners = self.listeners();
        let own = listeners.iter().find(|(_, address)| *address == self.in_metadata);
        let own_protocol = own.map(|(name, _)| self.protocol(name));
        for (name, address) in listeners.iter().filter(|(name, it)| !name.contains(' ') && connect(it).is_ok()) {
            let answers = own_protocol == Some(self.protocol(name)) && describe(session, self.id, address).is_ok();
            probes.push(if answers { name.clone() } else { format!("{TCP}{name}") });
        }
        probes.extend(self.report.absent_followers.is_empty().then(|| FOLLOWERS.to_owned()));
        probes.extend(self.report.store_failure.is_none().then(|| STORE.to_owned()));
        probes
    }

    pub(super) fn pass(&self, session: &Session, probe: &str) -> Result<(), Failure> {
        let name = match probe {
            METADATA | BOOTSTRAP => return Ok(()),
            FOLLOWERS => return self.check_followers(),
            STORE => return self.check_store(),
            _ => probe.strip_prefix(TCP).unwrap_or(probe),
        };
        let answer = match (self.address_of(name), probe.starts_with(TCP)) {
            (Some(address), true) => connect(&address),
            (Some(address), false) if address == self.reached_at => Ok(()),
            (Some(address), false) => describe(session, self.id, &address).map(drop),
            // An operator closes the plaintext listener through a secure one.
            (None, true) => Ok(()),
            (None, false) => Err(Failure::new("the node no longer advertises it")),
        };
        answer.map_err(|failure| failure.during(&format!("listener {name}")))
    }

    /// The listener of this probe, if the broker passes it only because that listener is gone.
    pub(super) fn closed_listener<'a>(&self, probe: &'a str) -> Option<&'a str> {
        probe.strip_prefix(TCP).filter(|name| self.address_of(name).is_none())
    }

    fn check_followers(&self) -> Result<(), Failure> {
        match &self.report.absent_followers[..] {
            [] => Ok(()),
            ids => Err(Failure::new(format!(
                "its followers on {} do not fetch from it; check its inter-broker listener, and their logs",
                listed(ids)
            ))),
        }
    }

    fn check_store(&self) -> Result<(), Failure> {
        let failure = self.report.store_failure.as_ref();
        failure.map_or(Ok(()), |why| Err(Failure::new(format!("it cannot use the remote store: {why}"))))
    }

    fn address_of(&self, listener: &str) -> Option<Address> {
        self.listeners().into_iter().find(|(name, _)| name == listener).map(|(_, address)| address)
    }

    /// The advertised listeners.
    fn listeners(&self) -> Vec<(String, Address)> {
        let advertised = self.settings.text(ADVERTISED).filter(|text| !text.trim().is_empty());
        let text = advertised.or(self.settings.text(LISTENERS)).unwrap_or_default();
        let locate = |it: Listener| {
            let host = if it.is_everywhere() { self.in_metadata.host.clone() } else { it.host };
            (it.name, Address { host, port: it.port })
        };
        list_elements(text).filter_map(|it| Listener::parse(it).ok()).map(locate).collect()
    }

    fn protocol(&self, listener: &str) -> Option<String> {
        let entries = list_elements(self.settings.text(PROTOCOLS)?);
        let mut entries = entries.filter_map(|entry| entry.rsplit_once(':'));
        entries.find(|(name, _)| name.trim().eq_ignore_ascii_case(listener)).map(|(_, it)| it.trim().to_uppercase())
    }
}

fn describe(session: &Session, id: NodeId, address: &Address) -> Result<Settings, Failure> {
    let keys = [ADVERTISED, LISTENERS, PROTOCOLS, StartReport::KEY];
    let mut admin = session.connect(vec![address.clone()]);
    let answer = admin.within(RESTART_PROBE_MS_MAX, |admin| settings::some_of_connected(admin, id, &keys));
    answer.map_err(|failure| failure.during("it does not answer"))
}

fn connect(address: &Address) -> Result<(), Failure> {
    let mut peers = (address.host.as_str(), address.port).to_socket_addrs().unwrap_or_default();
    let accepts = peers.any(|peer| TcpStream::connect_timeout(&peer, CONNECT_TIMEOUT).is_ok());
    if accepts { Ok(()) } else { Err(Failure::new(format!("it accepts no connection at {address}"))) }
}
