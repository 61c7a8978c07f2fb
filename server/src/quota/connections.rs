//! Enforces connection limits where connections are accepted: on shard 0, and on the control thread.
//!
//! As in Kafka, a listener accepts nothing while the node or the listener has too many connections, or gets them too
//! fast. An address that is over a limit of its own keeps nobody else waiting.

use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::compact::CompactCollect;
use corelane_core::limits::{HELD_CONNECTIONS_MAX, LOGGED_CONNECTIONS_MS};
use corelane_core::protocol::KafkaString;
use corelane_core::quota::{AddressLimit, Admission, CONNECTION_CREATION_RATE, EntityName, QuotaEntity};

use super::state::ConnectionQuotas;
use crate::catalog::Catalog;
use crate::request::peer::Origin;
use crate::shard::ShardSys;

impl<S: ShardSys> ConnectionQuotas<S> {
    /// The names by which limits may refer to an address.
    fn names_of(&self, address: IpAddr) -> Vec<String> {
        let hosts = self.hosts.borrow();
        let of_address =
            hosts.iter().filter(|(_, addresses)| addresses.contains(&address)).map(|(name, _)| name.clone());
        std::iter::once(address.to_string()).chain(of_address).collect()
    }

    /// How many connections an address may have, and its quota for new ones.
    fn limits_of(&self, catalog: &Catalog, address: IpAddr) -> AddressLimit {
        let (limits, quotas) = (&catalog.broker.connection_limits, &catalog.image.quotas);
        if limits.of_hosts.is_empty() && quotas.is_empty() {
            return AddressLimit { count: limits.per_address, per_second: None };
        }
        let names = self.names_of(address);
        let own = limits.of_hosts.iter().find(|(host, _)| names.contains(host)).map(|(_, count)| *count);
        let quota = |name| quotas.get(&QuotaEntity { ip: Some(name), ..Default::default() }, CONNECTION_CREATION_RATE);
        let own_quota = names.iter().find_map(|name| quota(EntityName::Name(KafkaString::copied(name))));
        AddressLimit {
            count: own.unwrap_or(limits.per_address),
            per_second: own_quota.or_else(|| quota(EntityName::Default)),
        }
    }

    /// Waits until a listener may have one more connection. Then admits the new one, unless its address is over a
    /// limit.
    pub(crate) async fn admit(&self, listener: usize, address: IpAddr) -> Admission {
        let window = self.shard.settings.config.quota_window;
        let limits = || Arc::clone(&self.shard.catalog().broker);
        let come = |now| self.counts.borrow_mut().record_arrival(&limits().connection_limits, window, listener, now);
        let open_at = self.shard.sys.now().plus_ms(come(self.shard.sys.now()));
        while self.shard.sys.now() < open_at {
            self.shard.sys.sleep_until(open_at).await;
        }
        while !self.counts.borrow().have_capacity(&limits().connection_limits, listener) {
            self.changed.next().await;
        }
        let (catalog, now) = (self.shard.catalog(), self.shard.sys.now());
        let (of_node, of_address) = (&catalog.broker.connection_limits, self.limits_of(&catalog, address));
        let admission = self.counts.borrow_mut().admit(of_node, window, listener, address, of_address, now);
        let is_news = self.logged_at.get().is_none_or(|at| at.plus_ms(LOGGED_CONNECTIONS_MS) < now);
        if admission != Admission::Admitted && is_news {
            self.logged_at.set(Some(now));
            let why = match admission {
                Admission::TooMany => "it has as many as max.connections.per.ip allows",
                _ => "it is over its quota connection_creation_rate",
            };
            tracing::info!(%address, "connection refused: {why}; others may be refused that are not logged");
        }
        admission
    }

    /// Keeps a refused connection for a while, and closes it then.
    pub(crate) fn hold(self: &Rc<Self>, socket: S::Socket, wait_ms: u64) {
        let held = &self.held;
        if held.get() >= HELD_CONNECTIONS_MAX {
            return;
        }
        held.set(held.get() + 1);
        let this = Rc::clone(self);
        self.shard.sys.spawn("refused connection", async move {
            this.shard.sys.sleep_until(this.shard.sys.now().plus_ms(wait_ms)).await;
            drop(socket);
            let held = &this.held;
            held.set(held.get() - 1);
        });
    }

    /// Notes that a connection that was admitted is gone.
    pub(crate) fn connection_left(&self, origin: Origin) {
        self.counts.borrow_mut().leave(origin.listener, origin.peer);
        self.changed.raise();
    }

    /// Wakes the waiting listeners after a change of limits, and resolves the hosts that the limits name.
    pub(crate) fn limits_changed(self: &Rc<Self>, catalog: &Catalog) {
        self.changed.raise();
        let named = catalog.broker.connection_limits.of_hosts.iter().map(|(host, _)| host.as_str());
        let with_quota = catalog.image.quotas.of_addresses().filter_map(|(host, _)| host.map(KafkaString::as_str));
        // An address in canonical form matches without a lookup.
        let is_host = |name: &&str| !name.parse::<IpAddr>().is_ok_and(|address| address.to_string() == **name);
        let wanted = named.chain(with_quota).filter(is_host).collect_set();
        self.hosts.borrow_mut().retain(|host, _| wanted.contains(host.as_str()));
        for host in wanted {
            if self.hosts.borrow().contains_key(host) {
                continue;
            }
            self.hosts.borrow_mut().insert(host.to_owned(), Vec::new());
            let (this, host) = (Rc::clone(self), host.to_owned());
            self.shard.sys.spawn("look up host", async move {
                match this.shard.sys.resolve(host.clone(), 0).await {
                    Ok(found) => {
                        let found = found.into_iter().map(|address| address.ip()).collect();
                        this.hosts.borrow_mut().insert(host, found);
                    }
                    Err(error) => tracing::warn!(%host, %error, "a limit on connections names an unknown host"),
                }
            });
        }
    }
}
