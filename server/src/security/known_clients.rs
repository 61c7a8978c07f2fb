//! A shard's cache of authorization decisions.
//!
//! Repeated fetches of hundreds of topics must not evaluate the ACLs for each topic each time. A client is cached
//! together with the ACLs that granted its rights. Images share these until an ACL changes, so a cached right cannot
//! outlive them.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::Monotonic;
use corelane_core::limits::{KNOWN_CLIENTS_MAX, KNOWN_RIGHTS_MAX, TOPIC_NAME_BYTES_MAX};
use corelane_core::security::Principal;
use corelane_core::security::acl::{Acls, Client, Operation};

/// A client's address and principal.
type Identity = (IpAddr, Arc<Principal>);

/// The clients of a shard.
#[derive(Default)]
pub(crate) struct KnownClients {
    clients: RefCell<BTreeMap<Identity, Rc<KnownClient>>>,
    /// Remembered rights of all clients.
    rights: Rc<Cell<usize>>,
    /// The start of the current one-second window, and the denials in it.
    denials: Cell<(Monotonic, u32)>,
}

/// A client, under one state of the ACLs.
pub(super) struct KnownClient {
    pub(super) client: Client,
    pub(super) acls: Arc<Acls>,
    /// Topics that it may read, and those that it may write.
    topics: [RefCell<BTreeSet<Box<str>>>; 2],
    rights: Rc<Cell<usize>>,
}

impl KnownClients {
    /// Counts a denial, and returns the number of earlier ones in the same second.
    pub(super) fn count_denial(&self, now: Monotonic) -> u32 {
        let (since, before) = self.denials.get();
        let is_new = now.since_ns(since) >= 1_000_000_000;
        let (since, before) = if is_new { (now, 0) } else { (since, before) };
        self.denials.set((since, before.saturating_add(1)));
        before
    }

    /// The client that acts as `principal` from an address.
    pub(super) fn get(&self, address: IpAddr, principal: Arc<Principal>, acls: &Arc<Acls>) -> Rc<KnownClient> {
        let mut clients = self.clients.borrow_mut();
        let key = (address, principal);
        if let Some(known) = clients.get(&key).filter(|known| Arc::ptr_eq(&known.acls, acls)) {
            return Rc::clone(known);
        }
        if clients.len() >= KNOWN_CLIENTS_MAX || self.rights.get() >= KNOWN_RIGHTS_MAX {
            clients.clear();
            self.rights.set(0);
        }
        let known = Rc::new(KnownClient {
            client: Client::new(&key.1, address),
            acls: Arc::clone(acls),
            topics: [RefCell::default(), RefCell::default()],
            rights: Rc::clone(&self.rights),
        });
        clients.insert(key, Rc::clone(&known));
        known
    }
}

impl KnownClient {
    /// Whether it is known that the client may do this with a topic.
    pub(super) fn may(&self, operation: Operation, topic: &str) -> bool {
        self.topics(operation).is_some_and(|topics| topics.borrow().contains(topic))
    }

    /// Remembers that the client may do this with a topic.
    pub(super) fn remember(&self, operation: Operation, topic: &str) {
        if let Some(topics) = self.topics(operation)
            && topic.len() <= TOPIC_NAME_BYTES_MAX
            && self.rights.get() < KNOWN_RIGHTS_MAX
            && topics.borrow_mut().insert(topic.into())
        {
            self.rights.set(self.rights.get() + 1);
        }
    }

    /// Only the frequent operations, READ and WRITE, are cached.
    fn topics(&self, operation: Operation) -> Option<&RefCell<BTreeSet<Box<str>>>> {
        let [readable, writable] = &self.topics;
        match operation {
            Operation::READ => Some(readable),
            Operation::WRITE => Some(writable),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rights_are_forgotten_with_their_acls_and_when_there_are_too_many() {
        let (clients, acls) = (KnownClients::default(), Arc::new(Acls::default()));
        let me = || Arc::new(Principal::anonymous());
        let here = IpAddr::from([127, 0, 0, 1]);
        let known = clients.get(here, me(), &acls);
        known.remember(Operation::READ, "t");
        known.remember(Operation::DESCRIBE, "t");
        let again = clients.get(here, me(), &acls);
        assert!(again.may(Operation::READ, "t"));
        assert!(
            !again.may(Operation::WRITE, "t")
                && !again.may(Operation::DESCRIBE, "t")
                && !again.may(Operation::READ, "u")
        );
        assert!(!clients.get(IpAddr::from([10, 0, 0, 1]), me(), &acls).may(Operation::READ, "t"), "another address");
        let changed = Arc::new(Acls::default());
        assert!(!clients.get(here, me(), &changed).may(Operation::READ, "t"), "the ACLs have changed");

        let known = clients.get(here, me(), &acls);
        (0..=KNOWN_RIGHTS_MAX).for_each(|n| known.remember(Operation::WRITE, &n.to_string()));
        assert!(clients.rights.get() <= KNOWN_RIGHTS_MAX);
        let clients_of_10 = (0..=KNOWN_CLIENTS_MAX).map(|n| IpAddr::from((n as u128).to_be_bytes()));
        clients_of_10.for_each(|address| drop(clients.get(address, me(), &acls)));
        assert!(clients.clients.borrow().len() <= KNOWN_CLIENTS_MAX);
    }

    #[test]
    fn denials_are_counted_by_the_second() {
        let (clients, begun) = (KnownClients::default(), Monotonic(5_000_000_000));
        let counts = [0, 1, 999, 1000, 1500].map(|ms| clients.count_denial(begun.plus_ms(ms)));
        assert_eq!(counts, [0, 1, 2, 0, 1]);
    }
}
