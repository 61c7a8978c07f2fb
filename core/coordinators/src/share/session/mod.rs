//! Share sessions: the partitions that a member fetches from one broker, and the epoch of its requests.
//!
//! A request may name a session from any connection, and so from any shard. The connection that has opened a session
//! keeps a handle, and is usually the only one that takes the session's lock. The node's [`SessionDirectory`] is locked
//! only to open or close a session, and to find that of another connection.
//!
//! The end of a session never touches a later session of its member.

mod pace;
mod partitions;
mod readiness;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use corelane_core::base::{Monotonic, NodeId, Offset};
use corelane_core::protocol::{ErrorCode, KafkaString};

pub use self::pace::Pace;
pub use self::partitions::SessionPartitions;
pub use self::readiness::Readiness;
use super::partition::Holder;
use super::settings::DeliverySettings;

/// The epoch of a request that opens a session.
pub const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that closes its session.
pub const FINAL_EPOCH: i32 = -1;

/// Names a session within a process. A later session has a higher id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionId(pub u64);

/// A session as requests name it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionKey {
    /// The broker as the client knows it. On a core-direct listener each shard is one.
    pub broker: NodeId,
    pub member: KafkaString,
    pub group: KafkaString,
}

/// Sessions by their keys.
pub type Sessions = BTreeMap<SessionKey, Arc<Session>>;

#[derive(Debug)]
pub struct Session {
    pub id: SessionId,
    pub key: SessionKey,
    pub readiness: Readiness,
    is_closed: AtomicBool,
    /// The last stretch of time in which its worker held records whose locks have run out since.
    hang: Mutex<Range<Monotonic>>,
    state: Mutex<SessionState>,
}

/// The part of a session that only its requests use.
#[derive(Debug)]
pub struct SessionState {
    /// The epoch of the next ShareFetch or ShareAcknowledge.
    epoch: i32,
    pub partitions: SessionPartitions,
    /// The group's settings, and the end of the metadata log at which they were looked up.
    pub settings: Option<(DeliverySettings, Offset)>,
    pub pace: Pace,
}

impl Session {
    pub fn state(&self) -> MutexGuard<'_, SessionState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn holder(&self) -> Holder {
        Holder { session: self.id, member: self.key.member.clone() }
    }

    /// Notes a lock that has run out, with the time for which it was held.
    pub fn note_expiry(&self, held: Range<Monotonic>) {
        let mut hang = self.hang.lock().unwrap_or_else(PoisonError::into_inner);
        if held.start > hang.end {
            *hang = held;
        } else if held.end >= hang.start {
            *hang = hang.start.min(held.start)..hang.end.max(held.end);
        }
    }

    /// Whether the worker then held an earlier record that it has not finished in time.
    pub fn hung_at(&self, at: Monotonic) -> bool {
        let hang = self.hang.lock().unwrap_or_else(PoisonError::into_inner);
        hang.start < at && at < hang.end
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }

    /// Accepts the epoch of a request that does not open the session.
    ///
    /// # Errors
    /// INVALID_SHARE_SESSION_EPOCH, which leaves the session as it is.
    pub fn advance(&self, epoch: i32) -> Result<(), ErrorCode> {
        let mut state = self.state();
        if epoch == state.epoch {
            state.epoch = epoch.checked_add(1).unwrap_or(1);
        } else if epoch != FINAL_EPOCH {
            return Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH);
        }
        Ok(())
    }

    fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
        self.state().partitions.clear();
    }
}

/// The open sessions of a node.
#[derive(Debug, Default)]
pub struct SessionDirectory {
    brokers: Mutex<BTreeMap<NodeId, Sessions>>,
    next_id: AtomicU64,
    partition_count: Arc<AtomicUsize>,
}

impl SessionDirectory {
    fn brokers(&self) -> MutexGuard<'_, BTreeMap<NodeId, Sessions>> {
        self.brokers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens a session. Also returns the member's earlier one, which is closed now.
    ///
    /// # Errors
    /// SHARE_SESSION_LIMIT_REACHED.
    pub fn open(
        &self,
        key: &SessionKey,
        sessions_max: usize,
        shards: u16,
    ) -> Result<(Arc<Session>, Option<Arc<Session>>), ErrorCode> {
        let (member, group) = (KafkaString::copied(&key.member), KafkaString::copied(&key.group));
        let key = SessionKey { broker: key.broker, member, group };
        let mut brokers = self.brokers();
        let sessions = brokers.entry(key.broker).or_default();
        if sessions.len() >= sessions_max && !sessions.contains_key(&key) {
            return Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED);
        }
        let partitions = SessionPartitions::new(Arc::clone(&self.partition_count));
        let session = Arc::new(Session {
            id: SessionId(self.next_id.fetch_add(1, Ordering::Relaxed)),
            key: key.clone(),
            readiness: Readiness::new(shards),
            is_closed: AtomicBool::new(false),
            hang: Mutex::new(Monotonic(0)..Monotonic(0)),
            state: Mutex::new(SessionState { epoch: 1, partitions, settings: None, pace: Pace::default() }),
        });
        let replaced = sessions.insert(key, Arc::clone(&session));
        drop(brokers);
        Ok((session, replaced.inspect(|replaced| replaced.close())))
    }

    pub fn find(&self, key: &SessionKey) -> Option<Arc<Session>> {
        self.brokers().get(&key.broker)?.get(key).cloned()
    }

    /// Closes a session. False if it was closed or replaced before.
    pub fn close(&self, session: &Session) -> bool {
        let removed = self.brokers().get_mut(&session.key.broker).and_then(|sessions| {
            sessions.get(&session.key).filter(|current| current.id == session.id)?;
            sessions.remove(&session.key)
        });
        removed.inspect(|session| session.close()).is_some()
    }

    pub fn close_all(&self) {
        let brokers = std::mem::take(&mut *self.brokers());
        brokers.values().flat_map(Sessions::values).for_each(|session| session.close());
    }

    pub fn session_count(&self) -> usize {
        self.brokers().values().map(Sessions::len).sum()
    }

    /// The number of partitions in all sessions.
    pub fn partition_count(&self) -> usize {
        self.partition_count.load(Ordering::Relaxed)
    }
}
