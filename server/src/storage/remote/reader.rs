//! The remote part of one log: its history, and the state of its reads.

use std::cell::RefCell;
use std::rc::{Rc, Weak};

use corelane_core::remote::history::RemoteHistory;
use corelane_core::replication::PartitionKey;

use super::lookup::LogReads;
use super::{Freshness, HistoryResult, MetadataUnavailable, RemoteTier};
use crate::storage::state::MachineView;
use crate::sys::Sys;
use crate::task_sync::Mutex;

/// The log above a [`RemoteReader`].
pub(in crate::storage) trait RemoteObserver {
    fn is_closed(&self) -> bool;

    /// A lookup that had to wait is worth repeating.
    fn download_ended(&self);
}

/// Reads the remote segments of one log.
pub(crate) struct RemoteReader<S: Sys> {
    pub(super) sys: S,
    pub(super) key: PartitionKey,
    pub(super) topic: String,
    pub(super) name: String,
    /// The log's offsets and leader epochs, which decide on the copies that belong to it.
    pub(super) machine: MachineView,
    pub(super) observer: Weak<dyn RemoteObserver>,
    pub(crate) tier: Rc<RemoteTier<S>>,
    /// `None` until the metadata topic has been read.
    history: RefCell<Option<RemoteHistory>>,
    pub(super) reads: LogReads,
    /// An upload holds this mutex from its last check of the log start until its copy is recorded as finished.
    pub(crate) finishing: Mutex,
}

impl<S: Sys> RemoteReader<S> {
    pub(in crate::storage) fn new(
        tier: Rc<RemoteTier<S>>,
        topic: &str,
        key: PartitionKey,
        machine: MachineView,
        observer: Weak<dyn RemoteObserver>,
    ) -> Rc<Self> {
        Rc::new(Self {
            sys: tier.sys.clone(),
            key,
            topic: topic.to_owned(),
            name: format!("{topic}-{}", key.index),
            machine,
            observer,
            tier,
            history: RefCell::default(),
            reads: LogReads::default(),
            finishing: Mutex::default(),
        })
    }

    /// The remote segments as last loaded.
    pub(crate) fn history(&self) -> Option<RemoteHistory> {
        self.history.borrow().clone()
    }

    /// Loads the remote segments from the metadata topic.
    pub(crate) async fn load_history(&self, freshness: Freshness) -> HistoryResult {
        Ok(self.note_history(self.ask_for_history(freshness).await?))
    }

    /// Loads the remote segments from the metadata topic, without keeping the result.
    pub(super) async fn ask_for_history(&self, freshness: Freshness) -> HistoryResult {
        let load = self.tier.load_history.get();
        let load = load.ok_or_else(|| MetadataUnavailable("tiered storage is off on this broker".to_owned()))?;
        load(self.key, freshness).await
    }

    /// Keeps `history` unless a newer one has overtaken it. Returns the one that is kept.
    pub(crate) fn note_history(&self, history: RemoteHistory) -> RemoteHistory {
        let mut known = self.history.borrow_mut();
        let newest = known.take().filter(|known| known.version() > history.version()).unwrap_or(history);
        known.insert(newest).clone()
    }

    /// Whether the log is closed or gone.
    pub(super) fn is_closed(&self) -> bool {
        self.observer.upgrade().is_none_or(|log| log.is_closed())
    }
}
