//! Incremental fetch sessions (KIP-227): what a consumer asked for last time need not be said again, and what has not
//! changed need not be answered again.
//!
//! A session lives on the shard of the connection that opened it, and moves with that connection. A client that comes
//! back on another one is told that the session is unknown and opens a new one, which every client must cope with
//! anyway because a broker may evict a session at any time.
//!
//! The sessions of a shard are bounded in number and in bytes. A session with very many partitions in error is
//! not kept either: a client needs no rights to open one.
//!
//! An incremental request takes time only for the partitions that it names, and its response for those that may have news.
//!
//! A request of a few bytes may take memory for every partition of its session while it waits. So a session has each partition
//! once, and a large session serves one request at a time.

pub mod requester;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::base::{LeaderEpoch, Monotonic, Offset};
use crate::limits::{
    FETCH_SESSION_ENTRY_BYTES, FETCH_SESSION_ERRORS_MAX, FETCH_SESSION_SHARED_ENTRIES_MAX, FETCH_SESSIONS_BYTES_MAX,
    FOLLOWER_SESSIONS_MAX,
};
use crate::protocol::ErrorCode;

/// A session is evicted in favour of any newcomer once it was unused for this long, as in Kafka.
const EVICTION_MS: u64 = 120_000;

/// What a client wants of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// First offset wanted.
    pub offset: Offset,
    /// Most bytes of this partition in one answer.
    pub bytes_max: i32,
    /// Epoch the client believes in, to be fenced if it is not the current one.
    pub current_epoch: LeaderEpoch,
    /// Epoch of the last record the client has, to find divergence (KIP-595).
    pub last_fetched_epoch: LeaderEpoch,
    /// First offset of the log of a follower; −1 from consumers.
    pub log_start: Offset,
}

/// What an incremental answer is compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct CachedPartition {
    high_watermark: Offset,
    log_start: Offset,
}

impl CachedPartition {
    /// After an error or a diverging epoch the next answer must mention the partition whatever it says.
    fn by(outcome: &Outcome) -> Option<Self> {
        let Outcome { high_watermark, log_start, .. } = *outcome;
        (!outcome.must_report).then_some(Self { high_watermark, log_start })
    }
}

#[derive(Debug)]
struct Entry {
    /// Its place in the serving order. One that was just served goes to the end, so that all partitions get their turn.
    order: u64,
    wanted: Wanted,
    cached: Option<CachedPartition>,
}

#[derive(Debug)]
struct Session<K> {
    /// Epoch that the next request must carry.
    next_epoch: i32,
    /// Topics are named by id (Fetch 13 and later).
    by_id: bool,
    created: Monotonic,
    used: Monotonic,
    is_of_follower: bool,
    entries: BTreeMap<K, Entry>,
    last_order: u64,
    version: SessionVersion,
    /// Each request that is being served holds a clone.
    usage: Arc<()>,
}

/// Names one state of one session among all that a cache has had. Each request and each response makes a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionVersion(u64);

/// A session on its way to another shard.
#[derive(Debug)]
pub struct ReleasedSession<K> {
    id: i32,
    session: Session<K>,
}

/// The session fields of a Fetch request.
#[derive(Debug)]
pub struct SessionRequest<K> {
    /// Session id; 0 is none.
    pub id: i32,
    /// 0 opens a session, −1 wants none, larger continues one.
    pub epoch: i32,
    /// Topics are named by id (Fetch 13 and later).
    pub by_id: bool,
    /// It comes from a follower, whose session does not compete with those of consumers for the slots.
    pub is_of_follower: bool,
    /// Partitions that are new or whose wishes changed; all of them in a full fetch.
    pub wanted: Vec<(K, Wanted)>,
    /// Partitions to drop from the session.
    pub forgotten: Vec<K>,
}

/// How a fetch goes on: what to read, and how its answer is put together.
#[derive(Debug)]
pub struct SessionFetch<K> {
    /// The partitions that the request names, in order.
    pub wanted: Vec<(K, Wanted)>,
    /// The partitions that an incremental request drops.
    pub forgotten: Vec<K>,
    kind: Kind,
    _usage: Option<Arc<()>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Sessionless,
    Full { by_id: bool, is_of_follower: bool },
    Incremental { id: i32, before: SessionVersion, after: SessionVersion },
}

impl<K> SessionFetch<K> {
    /// Whether every partition is answered, also those without news.
    #[must_use]
    pub fn is_full(&self) -> bool {
        !matches!(self.kind, Kind::Incremental { .. })
    }

    /// The state of the session that an incremental request has changed.
    #[must_use]
    pub fn continues(&self) -> Option<SessionVersion> {
        if let Kind::Incremental { before, .. } = self.kind { Some(before) } else { None }
    }
}

/// The end of a fetch.
#[derive(Debug, PartialEq, Eq)]
pub struct Finished {
    /// The session id of the response.
    pub id: i32,
    /// For each outcome whether the response mentions its partition.
    pub mentioned: Vec<bool>,
    /// The state of the session, if only this fetch has changed it since the request came.
    pub version: Option<SessionVersion>,
}

/// What became of one partition, as far as the session cares.
#[derive(Clone, Copy, Debug)]
pub struct Outcome {
    /// High watermark in the answer; −1 with an error.
    pub high_watermark: Offset,
    /// Log start in the answer; −1 with an error.
    pub log_start: Offset,
    /// Records are in the answer.
    pub has_records: bool,
    /// An error or a diverging epoch is in the answer.
    pub must_report: bool,
}

/// The sessions of one shard.
#[derive(Debug)]
pub struct SessionCache<K> {
    slots_max: usize,
    /// Partitions in all sessions together.
    entries_max: usize,
    sessions: BTreeMap<i32, Session<K>>,
    versions: u64,
}

impl<K: Ord + Clone> SessionCache<K> {
    /// A cache for at most `slots_max` sessions (`max.incremental.fetch.session.cache.slots`).
    #[must_use]
    pub fn new(slots_max: usize) -> Self {
        let entries_max = FETCH_SESSIONS_BYTES_MAX / FETCH_SESSION_ENTRY_BYTES;
        Self { slots_max, entries_max, sessions: BTreeMap::new(), versions: 0 }
    }

    /// Sessions that live.
    #[must_use]
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Takes the session part of a request apart.
    ///
    /// # Errors
    /// The top-level error of the answer: the session is unknown, its epoch is another, or the naming of topics changed.
    pub fn begin(&mut self, request: SessionRequest<K>, now: Monotonic) -> Result<SessionFetch<K>, ErrorCode> {
        let SessionRequest { id, epoch, by_id, is_of_follower, wanted, forgotten } = request;
        if epoch <= 0 {
            if id != 0 {
                self.sessions.remove(&id);
            }
            let kind = if epoch == 0 { Kind::Full { by_id, is_of_follower } } else { Kind::Sessionless };
            return Ok(SessionFetch { wanted, forgotten: Vec::new(), kind, _usage: None });
        }
        let after = self.next_version();
        let session = self.sessions.get_mut(&id).ok_or(ErrorCode::FETCH_SESSION_ID_NOT_FOUND)?;
        // A client learns from the response whether its epoch was taken, so it has no reason to send the next one before.
        let is_busy = session.entries.len() > FETCH_SESSION_SHARED_ENTRIES_MAX && Arc::strong_count(&session.usage) > 1;
        if session.next_epoch != epoch || is_busy {
            return Err(ErrorCode::INVALID_FETCH_SESSION_EPOCH);
        }
        if session.by_id != by_id {
            return Err(ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR);
        }
        session.used = now;
        session.next_epoch = if epoch == i32::MAX { 1 } else { epoch + 1 };
        let entries_before = session.entries.len();
        for key in &forgotten {
            session.entries.remove(key);
        }
        session.put(&wanted);
        if session.entries.is_empty() {
            self.sessions.remove(&id);
            return Ok(SessionFetch {
                wanted: Vec::new(),
                forgotten: Vec::new(),
                kind: Kind::Sessionless,
                _usage: None,
            });
        }
        let (before, usage) = (std::mem::replace(&mut session.version, after), Some(Arc::clone(&session.usage)));
        if session.entries.len() > entries_before && self.entries() > self.entries_max {
            // The client opens a new session, for which others may have to make room.
            self.end(id);
            return Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
        }
        Ok(SessionFetch { wanted, forgotten, kind: Kind::Incremental { id, before, after }, _usage: usage })
    }

    fn next_version(&mut self) -> SessionVersion {
        self.versions += 1;
        SessionVersion(self.versions)
    }

    fn session_of(&self, fetch: &SessionFetch<K>) -> Option<&Session<K>> {
        if let Kind::Incremental { id, .. } = fetch.kind { self.sessions.get(&id) } else { None }
    }

    /// All partitions of the session that an incremental fetch has just continued, by their keys.
    #[must_use]
    pub fn partitions(&self, fetch: &SessionFetch<K>) -> Vec<(K, Wanted)> {
        let entries = self.session_of(fetch).into_iter().flat_map(|session| &session.entries);
        entries.map(|(key, entry)| (key.clone(), entry.wanted)).collect()
    }

    /// Puts the partitions of an incremental response into the order in which they are served.
    pub fn sort<T>(&self, fetch: &SessionFetch<K>, partitions: &mut [T], key: impl Fn(&T) -> &K) {
        if let Some(session) = self.session_of(fetch) {
            partitions.sort_by_cached_key(|partition| session.entries.get(key(partition)).map(|entry| entry.order));
        }
    }

    /// Ends a session, as if it were evicted.
    pub fn end(&mut self, id: i32) {
        self.sessions.remove(&id);
    }

    /// Partitions in all sessions together.
    fn entries(&self) -> usize {
        self.sessions.values().map(|session| session.entries.len()).sum()
    }

    /// Ends a fetch. `told` has the partitions of a full response in their order. For an incremental one, it has at least those
    /// that may have news, in the order of [`sort`](Self::sort).
    ///
    /// `random_id` must be positive; it becomes the id of a new session.
    pub fn finish<'a>(
        &mut self,
        fetch: &SessionFetch<K>,
        outcomes: impl ExactSizeIterator<Item = (&'a K, Outcome)> + Clone,
        now: Monotonic,
        random_id: i32,
    ) -> Finished
    where
        K: 'a,
    {
        let has_many_errors =
            || outcomes.clone().filter(|(_, outcome)| outcome.must_report).count() > FETCH_SESSION_ERRORS_MAX;
        let without_session = |id| Finished { id, mentioned: vec![true; outcomes.len()], version: None };
        let version = self.next_version();
        match fetch.kind {
            Kind::Sessionless => without_session(0),
            Kind::Full { by_id, is_of_follower } => {
                let size = fetch.wanted.len();
                if size == 0 || has_many_errors() || !self.free_capacity(size, is_of_follower, now) {
                    return without_session(0);
                }
                let mut id = random_id.max(1);
                while self.sessions.contains_key(&id) {
                    id = id.checked_add(1).unwrap_or(1);
                }
                let (entries, usage) = (BTreeMap::new(), Arc::default());
                let (next_epoch, created, used) = (1, now, now);
                let mut session = Session {
                    next_epoch,
                    by_id,
                    created,
                    used,
                    is_of_follower,
                    entries,
                    last_order: 0,
                    version,
                    usage,
                };
                session.put(&fetch.wanted);
                for (key, outcome) in outcomes.clone() {
                    session.entries.entry(key.clone()).and_modify(|entry| entry.cached = CachedPartition::by(&outcome));
                }
                self.sessions.insert(id, session);
                Finished { version: Some(version), ..without_session(id) }
            }
            Kind::Incremental { id, after, .. } => {
                let Some(session) = self.sessions.get_mut(&id) else { return without_session(id) };
                let mentioned = outcomes.clone().map(|(key, outcome)| session.remember(key, &outcome)).collect();
                let is_alone = std::mem::replace(&mut session.version, version) == after;
                if has_many_errors() {
                    self.end(id);
                }
                Finished { id, mentioned, version: is_alone.then_some(version) }
            }
        }
    }

    /// Takes a session out, for the shard that its connection moves to.
    pub fn release(&mut self, id: i32) -> Option<ReleasedSession<K>> {
        self.sessions.remove(&id).map(|session| ReleasedSession { id, session })
    }

    /// Takes a session over. One whose id is taken, or for which there is no room, is forgotten as if it were evicted.
    pub fn adopt(&mut self, released: ReleasedSession<K>, now: Monotonic) {
        let ReleasedSession { id, mut session } = released;
        if !self.sessions.contains_key(&id) && self.free_capacity(session.entries.len(), session.is_of_follower, now) {
            session.version = self.next_version();
            self.sessions.insert(id, session);
        }
    }

    /// Makes room for a session of `size` partitions; false if every other has a better claim.
    fn free_capacity(&mut self, size: usize, is_of_follower: bool, now: Monotonic) -> bool {
        if size > self.entries_max || self.slots_max == 0 {
            return false;
        }
        let slots_max = if is_of_follower { FOLLOWER_SESSIONS_MAX } else { self.slots_max };
        let is_peer = |session: &Session<K>| session.is_of_follower == is_of_follower;
        if self.sessions.values().filter(|session| is_peer(session)).count() >= slots_max
            && self.evict(size, now, is_peer).is_none()
        {
            return false;
        }
        let mut entries = self.entries();
        while entries + size > self.entries_max {
            let evicted = match self.evict(size, now, |other| is_of_follower || !other.is_of_follower) {
                // As in Kafka, a follower has a better claim than any consumer.
                None if is_of_follower => self.evict_largest_of_consumers(),
                evicted => evicted,
            };
            let Some(evicted) = evicted else { return false };
            entries -= evicted.entries.len();
        }
        true
    }

    /// Takes out one of the `candidates` that has a worse claim than a new session of `size` partitions.
    fn evict(&mut self, size: usize, now: Monotonic, candidates: impl Fn(&Session<K>) -> bool) -> Option<Session<K>> {
        let old = |since: Monotonic| now.since_ns(since) > EVICTION_MS * 1_000_000;
        let idle = self.sessions.iter().filter(|(_, s)| candidates(s) && old(s.used)).min_by_key(|(_, s)| s.used);
        let smaller = || {
            let old_enough = self.sessions.iter().filter(|(_, s)| candidates(s) && old(s.created));
            old_enough.min_by_key(|(_, s)| s.entries.len()).filter(|(_, s)| s.entries.len() < size)
        };
        let id = *idle.or_else(smaller)?.0;
        self.sessions.remove(&id)
    }

    fn evict_largest_of_consumers(&mut self) -> Option<Session<K>> {
        let id = *self.sessions.iter().filter(|(_, s)| !s.is_of_follower).max_by_key(|(_, s)| s.entries.len())?.0;
        self.sessions.remove(&id)
    }
}

impl<K: Ord + Clone> Session<K> {
    /// Adds partitions, or changes what is wanted of them. If one is named again, the last mention counts, as in Kafka.
    fn put(&mut self, wanted: &[(K, Wanted)]) {
        for (key, wanted) in wanted {
            self.last_order += 1;
            let new = Entry { order: self.last_order, wanted: *wanted, cached: None };
            self.entries.entry(key.clone()).or_insert(new).wanted = *wanted;
        }
    }

    /// Keeps what is told of a partition, and puts it behind the others if it has brought records. True if that is news.
    fn remember(&mut self, key: &K, outcome: &Outcome) -> bool {
        let Some(entry) = self.entries.get_mut(key) else { return true };
        if outcome.has_records {
            self.last_order += 1;
            entry.order = self.last_order;
        }
        let before = std::mem::replace(&mut entry.cached, CachedPartition::by(outcome));
        outcome.has_records || outcome.must_report || before != entry.cached
    }
}
