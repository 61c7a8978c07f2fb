//! The choice of a broker for requests that any broker can serve.
//!
//! A client may live for only a minute, and its bootstrap broker may be the one that failed. So the clients of a
//! cluster share the addresses of its brokers, and the one that answered last.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use corelane_client::{Address, ConnectionError, RequestError};

use crate::lock;

/// The known addresses for each bootstrap list. A copy of a `Cluster` with another list may use another listener.
#[derive(Clone, Debug, Default)]
pub struct Contacts(Arc<Mutex<BTreeMap<Vec<Address>, Known>>>);

#[derive(Debug)]
struct Known {
    cluster_id: Option<String>,
    addresses: Vec<Address>,
}

impl Contacts {
    /// The addresses in the order in which to try them.
    pub(crate) fn of(&self, bootstrap: &[Address]) -> Vec<Address> {
        lock(&self.0).get(bootstrap).map_or_else(|| bootstrap.to_vec(), |known| known.addresses.clone())
    }

    /// Notes that the broker at `answered` has listed these brokers. It fails for a broker of another cluster than that
    /// of the bootstrap list: addresses get reused, and behind a tunnel `localhost` is another machine.
    pub(crate) fn update(
        &self,
        bootstrap: &[Address],
        answered: Address,
        cluster_id: Option<&str>,
        listed: impl Iterator<Item = Address>,
    ) -> Result<(), RequestError> {
        let mut all = lock(&self.0);
        if !bootstrap.contains(&answered) && all.get(bootstrap).is_some_and(|it| it.cluster_id.as_deref() != cluster_id)
        {
            let error = ConnectionError::Unreachable("this broker belongs to another cluster".to_owned());
            return Err(RequestError::Connection { address: answered.to_string(), error });
        }
        let mut addresses = vec![answered];
        for address in bootstrap.iter().cloned().chain(listed) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        all.insert(bootstrap.to_vec(), Known { cluster_id: cluster_id.map(str::to_owned), addresses });
        Ok(())
    }
}
