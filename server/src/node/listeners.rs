//! The listeners of a node, and the shard that each new connection goes to.

use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::rc::Rc;

use corelane_core::base::ShardId;
use corelane_core::config::capacity::SHARD_CONNECTIONS;
use corelane_core::limits::PORT_WAIT_MS_MAX;
use corelane_core::limits::{CONNECTIONS_MAX, CONNECTIONS_MIN};
use corelane_core::quota::Admission;

use crate::connection::table::Connections;
use crate::error_hints::StartError;
use crate::request::handover::Handover;
use crate::request::peer::Origin;
use crate::shard::calls::Mail;
use crate::shard::{Shard, ShardSys};

const REFUSAL_WARNING_INTERVAL_MS: u64 = 10_000;

/// A listener that is open.
pub(super) struct OpenListener<S: ShardSys> {
    /// Its index in the settings.
    pub(super) index: usize,
    pub(super) name: String,
    /// One, or on a core-direct listener one for each shard.
    pub(super) ports: Vec<ListenerPort<S>>,
}

pub(super) struct ListenerPort<S: ShardSys> {
    /// The shard that gets the connections; `None` means the one that has the fewest.
    pub(super) to: Option<ShardId>,
    /// One for each address that the host stands for.
    pub(super) sockets: Vec<S::Listener>,
}

impl<S: ShardSys> OpenListener<S> {
    pub(super) fn port_numbers(&self, shard: &Shard<S>) -> Vec<u16> {
        let port = |listener_port: &ListenerPort<S>| {
            listener_port.sockets.first().map_or(0, |socket| shard.sys.local_address(socket).port())
        };
        self.ports.iter().map(port).collect()
    }

    pub(super) fn addresses(&self, shard: &Shard<S>) -> Vec<SocketAddr> {
        self.ports
            .iter()
            .flat_map(|listener_port| &listener_port.sockets)
            .map(|socket| shard.sys.local_address(socket))
            .collect()
    }
}

/// Opens the listeners that have these indexes in the settings.
pub(super) async fn listen<S: ShardSys>(
    shard: &Shard<S>,
    indexes: Range<usize>,
) -> Result<Vec<OpenListener<S>>, StartError> {
    let settings = &shard.settings;
    let mut all = Vec::new();
    for index in indexes {
        let (listener, addresses) = (&settings.config.listeners[index], &settings.addresses[index]);
        let ports = if settings.config.is_core_direct(index) {
            let last = listener.port.checked_add(shard.sys.shards() - 1);
            if listener.port != 0 && last.is_none() {
                return Err(StartError(format!(
                    "listener {} needs a port for each of {} shards, and there are none after 65535: \
                     begin with a lower one in listeners",
                    listener.name,
                    shard.sys.shards()
                )));
            }
            let mut ports = Vec::new();
            for to in shard.all_shards() {
                ports.push(open_port(shard, &listener.name, addresses, Some(to)).await?);
            }
            ports
        } else {
            vec![open_port(shard, &listener.name, addresses, None).await?]
        };
        all.push(OpenListener { index, name: listener.name.clone(), ports });
    }
    Ok(all)
}

/// Listens on one port of each address. A core-direct listener uses consecutive ports, unless its port is 0.
async fn open_port<S: ShardSys>(
    shard: &Shard<S>,
    name: &str,
    addresses: &[SocketAddr],
    to: Option<ShardId>,
) -> Result<ListenerPort<S>, StartError> {
    let nth = to.map_or(0, |to| to.0);
    let mut sockets: Vec<S::Listener> = Vec::new();
    for address in addresses {
        // With port 0 the kernel chooses a port for the first address, and the other addresses use the same.
        let configured = if address.port() == 0 { 0 } else { address.port().saturating_add(nth) };
        let port = sockets.first().map_or(configured, |first| shard.sys.local_address(first).port());
        let address = SocketAddr::new(address.ip(), port);
        let listening = listen_at(shard, address).await;
        if let Err(error) = &listening
            && address.is_ipv6()
            && !sockets.is_empty()
            && error.kind() != io::ErrorKind::AddrInUse
        {
            tracing::info!(%address, %error, "not listening there: the machine has no IPv6");
            continue;
        }
        let listening = listening.map_err(|error| {
            let remedy = match error.kind() {
                io::ErrorKind::AddrInUse => {
                    "another process listens there; stop it, or choose another port with listeners"
                }
                io::ErrorKind::PermissionDenied => "ports below 1024 need privileges; choose another with listeners",
                io::ErrorKind::AddrNotAvailable => "the machine has no such address; change listeners",
                _ => "change listeners",
            };
            StartError(format!("cannot listen on {address} ({name}): {error}: {remedy}"))
        })?;
        sockets.push(listening);
    }
    Ok(ListenerPort { to, sockets })
}

/// Listens, and waits for the port if it is in use. The kernel tears an io_uring down after its process has ended, so a
/// killed broker may hold its port for a moment.
async fn listen_at<S: ShardSys>(shard: &Shard<S>, address: SocketAddr) -> io::Result<S::Listener> {
    let deadline = shard.sys.now().plus_ms(PORT_WAIT_MS_MAX);
    loop {
        match shard.sys.listen(address) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && shard.sys.now() < deadline => {
                shard.sys.sleep_until(shard.sys.now().plus_ms(1)).await;
            }
            other => return other,
        }
    }
}

/// Starts the tasks that accept connections.
pub(super) fn accept_all<S: ShardSys>(connections: &Rc<Connections<S>>, listeners: Vec<OpenListener<S>>) {
    for OpenListener { index, ports, .. } in listeners {
        for ListenerPort { to, sockets } in ports {
            for socket in sockets {
                connections.shard.sys.spawn("accept", accept(Rc::clone(connections), socket, index, to));
            }
        }
    }
}

/// Accepts connections and hands each to shard `to`, or to the one that has the fewest. The control thread
/// keeps its own.
async fn accept<S: ShardSys>(
    connections: Rc<Connections<S>>,
    listener: S::Listener,
    index: usize,
    to: Option<ShardId>,
) {
    let (shard, services) = (&connections.shard, &connections.services);
    let quotas = services.connection_quotas().expect("only threads with listeners accept");
    let is_for_brokers = shard.settings.config.connection_limits.spared == Some(index);
    let mut warn_at = shard.sys.now();
    loop {
        // This task is light: behind all waiting logins, it would let the backlog overflow.
        shard.sys.pace().await;
        let (socket, peer) = match shard.sys.accept(&listener).await {
            Ok(accepted) => accepted,
            Err(error) => {
                // The usual cause is the limit on open files. Logs close some, and connections that end free more.
                shard.storage.open_files.close_files_after(&error);
                tracing::warn!(%error, "connection could not be accepted");
                shard.sys.sleep_until(shard.sys.now().plus_ms(100)).await;
                continue;
            }
        };
        if S::descriptor(&socket).is_some_and(|number| shard.settings.machine.is_reserved(number, is_for_brokers))
            && let Some(count) = services.node.as_ref().map(|node| node.connection_counts.total())
            && count >= CONNECTIONS_MIN
        {
            drop(socket);
            shard.storage.open_files.free_descriptors();
            if warn_at <= shard.sys.now() {
                warn_at = shard.sys.now().plus_ms(REFUSAL_WARNING_INTERVAL_MS);
                tracing::warn!(
                    %peer, connections = count,
                    "connection refused: the last file descriptors are kept for logs; look for a client that leaks \
                     connections, or raise the limit: LimitNOFILE in systemd, `ulimit -Hn` in a shell"
                );
            }
            continue;
        }
        let origin = Origin { listener: index, peer: peer.ip(), port: peer.port(), opened_at: shard.sys.now() };
        let admission = quotas.admit(index, origin.peer).await;
        if shard.stopping.get() {
            return;
        }
        match admission {
            Admission::Admitted => {}
            Admission::TooMany => continue,
            Admission::TooFast(wait_ms) => {
                quotas.hold(socket, wait_ms);
                continue;
            }
        }
        let (to, has_capacity) = match &services.node {
            Some(node) => {
                let to = to.unwrap_or_else(|| node.connection_counts.least_connected());
                (to, node.connection_counts.accepted_for(to, is_for_brokers))
            }
            None => (
                shard.sys.shard(),
                connections.count() < shard.settings.config.shard_connections_max().max(CONNECTIONS_MAX),
            ),
        };
        if !has_capacity {
            tracing::warn!(%peer, "connection refused: shard {} is full, and none has fewer that may take it; raise {SHARD_CONNECTIONS}", to.0);
            quotas.connection_left(origin);
            continue;
        }
        let handover = Handover::new(socket, origin, shard.sys.now());
        if to == shard.sys.shard() {
            (connections.adopt)(&connections, handover);
        } else {
            shard.outbox.post(to, Mail::Adopt(Box::new(handover)));
        }
    }
}
