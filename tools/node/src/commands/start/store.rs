//! Starts the object store of tiered storage. Without tiering, nothing starts.

use corelane_core::config::BrokerConfig;
use corelane_server::sys::linux::{block_signals, give_way, install_store, let_shards_go_first};
use corelane_store::{BlockingStore, Priority, Store, StoreThread};
use corelane_tools::support::failure::Failure;

use crate::own_store::Evidence;

/// Checks that the source of credentials is complete. The store is not contacted: a node starts while it is down.
pub(super) fn open(config: &BrokerConfig) -> Result<Option<Store>, Failure> {
    let priority = Priority { at_start: let_shards_go_first, pause: give_way };
    let remote = config.remote.as_ref().filter(|_| config.is_broker);
    remote.map(|remote| Store::open(&remote.store, priority)).transpose().map_err(|error| Failure::new(error.message))
}

/// A running node must not give up its store for one that it cannot use.
pub(super) fn check(config: &BrokerConfig) -> Result<(), Failure> {
    let Some(remote) = config.remote.as_ref().filter(|_| config.is_broker) else { return Ok(()) };
    let checked = BlockingStore::open(&remote.store).and_then(|it| Evidence::of(config).check(&remote.store, &it));
    checked.map_err(|error| {
        Failure::new(format!("the remote store cannot be used: {error}"))
            .remedy("If the settings are right, wait for the store, or run `corelane cluster restart --manual`.")
    })
}

/// Call this on the main thread: the store's threads inherit its cores.
pub(super) fn start(store: Store) -> Result<(), Failure> {
    block_signals()?;
    let thread = StoreThread::start(store).map_err(|error| Failure::new(error.message))?;
    install_store(Box::new(move |call, cancelled, answer| thread.submit(call, cancelled, answer)));
    Ok(())
}
