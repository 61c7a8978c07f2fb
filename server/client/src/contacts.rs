//! The choice of a broker for requests that any broker can serve.
//!
//! A client may live for only a minute, and its bootstrap broker may be the one that failed. So the clients of a
//! cluster share the addresses of its brokers, and the one that answered last.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use corelane_client::Address;

use crate::lock;

/// The known addresses for each bootstrap list. A copy of a `Cluster` with another list may use another listener.
#[derive(Clone, Debug, Default)]
pub struct Contacts(Arc<Mutex<BTreeMap<Vec<Address>, Vec<Address>>>>);

impl Contacts {
    /// The addresses in the order in which to try them.
    pub(crate) fn of(&self, bootstrap: &[Address]) -> Vec<Address> {
        lock(&self.0).get(bootstrap).cloned().unwrap_or_else(|| bootstrap.to_vec())
    }

    /// Notes that the broker at `answered` has listed these brokers.
    pub(crate) fn update(&self, bootstrap: &[Address], answered: Address, listed: impl Iterator<Item = Address>) {
        let mut addresses = vec![answered];
        for address in bootstrap.iter().cloned().chain(listed) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        lock(&self.0).insert(bootstrap.to_vec(), addresses);
    }
}
