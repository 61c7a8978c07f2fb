//! Requests to the other brokers of a cluster, apart from those that fetch replicas.
//!
//! Each shard has one connection to each broker that it asks, with one request on it at a time. A request that waits for its
//! turn and its answer longer than [`PEER_ANSWER_MS_MAX`] fails, so what waits is bounded by what asks.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;

use corelane_core::base::NodeId;
use corelane_core::limits::PEER_ANSWER_MS_MAX;
use corelane_core::protocol::{KafkaString, Request};

use super::access::NodeAccess;
use super::channel::{Channel, within};
use crate::sys::Sys;
use crate::task_sync::Mutex;

/// Host and port.
pub(crate) type Address = (KafkaString, u16);

/// The connections of one shard.
pub(crate) struct Peers<S: Sys>(RefCell<BTreeMap<NodeId, Rc<Peer<S>>>>);

struct Peer<S: Sys> {
    mutex: Mutex,
    open: RefCell<Option<(Address, Channel<S>)>>,
}

impl<S: Sys> Default for Peers<S> {
    fn default() -> Self {
        Self(RefCell::default())
    }
}

impl<S: Sys> Default for Peer<S> {
    fn default() -> Self {
        Self { mutex: Mutex::default(), open: RefCell::default() }
    }
}

impl<S: Sys> Peers<S> {
    /// Asks a broker at its address.
    ///
    /// # Errors
    /// It cannot be reached, does not serve the request, or gives no answer in time.
    pub(crate) async fn ask<R: Request>(
        &self,
        sys: &S,
        access: &NodeAccess,
        client_id: &str,
        id: NodeId,
        address: Address,
        request: &R,
    ) -> io::Result<R::Response> {
        let peer = Rc::clone(self.0.borrow_mut().entry(id).or_default());
        let asked = async {
            let _guard = peer.mutex.lock().await;
            // Taken out meanwhile: if the time is up in the middle, the connection is of no more use.
            let open = peer.open.take().filter(|(to, _)| *to == address);
            let mut channel = match open {
                Some((_, channel)) => channel,
                None => {
                    let client_id = KafkaString::copied(client_id);
                    let mut channel = Channel::open(sys, &address.0, address.1, client_id, access).await?;
                    channel.negotiate().await?;
                    channel
                }
            };
            let response = channel.ask(request).await?;
            *peer.open.borrow_mut() = Some((address, channel));
            Ok(response)
        };
        within(sys, PEER_ANSWER_MS_MAX, asked).await
    }
}
