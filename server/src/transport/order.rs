//! Orders the changes that the connections of a node make to one *subject*, such as the offsets of a group.
//!
//! A client gives a request up by closing its connection, and goes on over another one. The request may then still be
//! in the network, in a socket, or in progress on any shard.
//!
//! | the request of the closed connection | outcome |
//! | --- | --- |
//! | has not begun, and another connection has changed its subject | it is dropped |
//! | has not begun, and nothing else has happened | it is served, because a client need not wait for a response |
//! | is in progress | the next change of its subject waits for its end |
//!
//! The request of an open connection is never dropped, whatever it changes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use corelane_core::base::{Monotonic, ShardId};
use corelane_core::limits::{ORDER_STRIPE_SUBJECTS_MAX, ORDER_STRIPES};

/// The bounds of the time at which a request was sent.
#[derive(Clone, Copy, Debug)]
pub struct SendTime {
    /// When its connection was accepted.
    pub(crate) opened_at: Monotonic,
    /// The request is not older, if its sender waits for each response.
    pub(crate) sent_after: Monotonic,
}

/// A request that changes a subject.
#[derive(Clone, Copy)]
pub(crate) struct Change {
    /// A hash that clients cannot predict.
    pub(crate) subject: u64,
    pub(crate) time: SendTime,
    pub(crate) received_at: Monotonic,
    /// The port of the client. It tells connections apart that were accepted at the same time.
    pub(crate) port: u16,
    pub(crate) shard: ShardId,
    /// Its connection has changed nothing before.
    pub(crate) is_first: bool,
    /// When its connection last began to wait for a close that did not come.
    pub(crate) close_awaited_at: Monotonic,
}

impl Change {
    fn connection(&self) -> ConnectionId {
        (self.time.opened_at, self.port)
    }

    /// Whether the client may have sent this change after it gave that one up.
    fn may_follow(&self, running: &Running) -> bool {
        // A client may open a connection long before it needs it. Within a shard, `waiting_writes` covers that.
        let is_spare = self.is_first && running.shard != self.shard;
        running.open_at < Some(if is_spare { self.received_at } else { self.time.opened_at })
    }
}

type ConnectionId = (Monotonic, u16);

pub(crate) enum Admission<'a> {
    Begin(Admitted<'a>),
    /// It was given up, and could undo a later change.
    Drop,
    /// It would be dropped if its connection were closed, and the close may still be on its way.
    AwaitClose,
    /// An earlier change may have been given up, and is in progress.
    AwaitEarlier,
}

/// The order of all shards. Only the changes of the same few subjects share a lock.
#[derive(Debug)]
pub(crate) struct ChangeOrder {
    stripes: Vec<Mutex<Stripe>>,
    /// Until this time, another node may have served the clients of this one.
    absent_until_ns: AtomicU64,
}

#[derive(Debug, Default)]
struct Stripe {
    latest: BTreeMap<u64, Latest>,
    /// Stands for all subjects that `latest` lacks. It can only drop more requests of closed connections.
    forgotten: Latest,
    /// By subject and connection. A connection has one change at a time.
    running: BTreeMap<(u64, ConnectionId), Running>,
}

/// The last change of a subject.
#[derive(Clone, Copy, Debug, Default)]
struct Latest {
    /// A connection that was accepted after this time has only later requests.
    at: Option<Monotonic>,
    by: Option<ConnectionId>,
    /// When the newest connection was accepted that has changed the subject.
    newest_opened_at: Monotonic,
}

#[derive(Debug)]
struct Running {
    shard: ShardId,
    /// When its connection was last seen open; `None` if it is closed.
    open_at: Option<Monotonic>,
}

/// A change is in progress while this lives.
pub(crate) struct Admitted<'a> {
    stripe: &'a Mutex<Stripe>,
    key: (u64, ConnectionId),
}

impl Default for ChangeOrder {
    fn default() -> Self {
        let stripes = std::iter::repeat_with(Mutex::default).take(ORDER_STRIPES).collect();
        Self { stripes, absent_until_ns: AtomicU64::new(0) }
    }
}

impl ChangeOrder {
    /// Notes that clients may have made changes at another node until now.
    pub(crate) fn note_absence(&self, now: Monotonic) {
        self.absent_until_ns.fetch_max(now.0, Ordering::Relaxed);
    }

    /// Decides on a change. `is_closed` is called under the lock, so that no successor can come in between.
    pub(crate) fn admit(
        &self,
        change: &Change,
        now: Monotonic,
        may_await_close: bool,
        is_closed: impl FnOnce() -> bool,
    ) -> Admission<'_> {
        let Change { subject, time: SendTime { opened_at, sent_after }, shard, .. } = *change;
        let mutex = &self.stripes[(subject % ORDER_STRIPES as u64) as usize];
        let mut stripe = lock(mutex);
        let latest = stripe.latest.get(&subject).copied().unwrap_or(stripe.forgotten);
        let open_at = (!is_closed()).then_some(now);
        let is_superseded = latest.by != Some(change.connection()) && latest.at >= Some(opened_at);
        if open_at.is_none() && (is_superseded || sent_after.0 < self.absent_until_ns.load(Ordering::Relaxed)) {
            return Admission::Drop;
        }
        // A client that pipelines its requests keeps its `sent_after`, and must not wait for each of them.
        let is_unchecked = change.close_awaited_at < latest.newest_opened_at;
        if may_await_close && is_unchecked && sent_after < latest.newest_opened_at {
            return Admission::AwaitClose;
        }
        let others = stripe.running.range((subject, ConnectionId::default())..);
        if others.take_while(|(key, _)| key.0 == subject).any(|(_, running)| change.may_follow(running)) {
            return Admission::AwaitEarlier;
        }
        let at = latest.at.max(open_at.or(Some(opened_at)));
        let newest_opened_at = latest.newest_opened_at.max(opened_at);
        stripe.remember(subject, Latest { at, by: Some(change.connection()), newest_opened_at });
        let key = (subject, change.connection());
        stripe.running.insert(key, Running { shard, open_at });
        Admission::Begin(Admitted { stripe: mutex, key })
    }
}

impl Stripe {
    fn remember(&mut self, subject: u64, latest: Latest) {
        self.latest.insert(subject, latest);
        if self.latest.len() > ORDER_STRIPE_SUBJECTS_MAX
            && let Some((&subject, &oldest)) = self.latest.iter().min_by_key(|(_, latest)| latest.at)
        {
            self.latest.remove(&subject);
            self.forgotten.at = self.forgotten.at.max(oldest.at);
            self.forgotten.newest_opened_at = self.forgotten.newest_opened_at.max(oldest.newest_opened_at);
        }
    }
}

impl Admitted<'_> {
    /// Notes a time at which the connection was still open, or that it is closed.
    pub(crate) fn set_open_at(&self, open_at: Option<Monotonic>) {
        if let Some(running) = lock(self.stripe).running.get_mut(&self.key) {
            running.open_at = open_at;
        }
    }
}

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        lock(self.stripe).running.remove(&self.key);
    }
}

fn lock(stripe: &Mutex<Stripe>) -> MutexGuard<'_, Stripe> {
    stripe.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPEN: bool = false;
    const CLOSED: bool = true;

    /// A change of subject 0, on the connection that was accepted at that time.
    fn change(opened_ns: u64) -> Change {
        let at = Monotonic(opened_ns);
        let time = SendTime { opened_at: at, sent_after: at };
        let close_awaited_at = Monotonic(0);
        Change { subject: 0, time, received_at: at, port: 1, shard: ShardId(0), is_first: true, close_awaited_at }
    }

    fn admit(order: &ChangeOrder, change: Change, now_ns: u64, is_closed: bool) -> Admission<'_> {
        order.admit(&change, Monotonic(now_ns), false, || is_closed)
    }

    #[test]
    fn only_a_closed_connection_loses_its_change_and_only_to_another_one() {
        let order = ChangeOrder::default();
        assert!(matches!(admit(&order, change(1), 2, OPEN), Admission::Begin(_)));
        assert!(matches!(admit(&order, change(1), 3, CLOSED), Admission::Begin(_)));
        assert!(matches!(admit(&order, change(5), 6, OPEN), Admission::Begin(_)));
        assert!(matches!(admit(&order, change(4), 7, CLOSED), Admission::Drop));
        assert!(matches!(admit(&order, Change { subject: 1, ..change(4) }, 7, CLOSED), Admission::Begin(_)));
        assert!(matches!(order.admit(&change(4), Monotonic(7), true, || OPEN), Admission::AwaitClose));
        assert!(matches!(admit(&order, change(4), 8, OPEN), Admission::Begin(_)));
    }

    #[test]
    fn a_connection_waits_for_its_close_once_for_each_newer_one() {
        let order = ChangeOrder::default();
        let pipelined = Change { close_awaited_at: Monotonic(7), ..change(1) };
        assert!(matches!(admit(&order, change(5), 6, OPEN), Admission::Begin(_)));
        assert!(matches!(order.admit(&pipelined, Monotonic(8), true, || OPEN), Admission::Begin(_)));
        assert!(matches!(admit(&order, change(9), 10, OPEN), Admission::Begin(_)));
        assert!(matches!(order.admit(&pipelined, Monotonic(11), true, || OPEN), Admission::AwaitClose));
    }

    #[test]
    fn the_later_of_two_closed_connections_wins() {
        let order = ChangeOrder::default();
        assert!(matches!(admit(&order, change(1), 10, CLOSED), Admission::Begin(_)));
        assert!(matches!(admit(&order, change(3), 11, CLOSED), Admission::Begin(_)));
        assert!(matches!(admit(&order, change(2), 12, CLOSED), Admission::Drop));
    }

    #[test]
    fn a_change_waits_until_an_earlier_one_has_ended_or_is_known_to_have_its_client() {
        let order = ChangeOrder::default();
        let Admission::Begin(earlier) = admit(&order, change(2), 3, OPEN) else { panic!("it is the first") };
        assert!(matches!(admit(&order, change(4), 5, OPEN), Admission::AwaitEarlier));
        let spare = Change { received_at: Monotonic(5), shard: ShardId(1), ..change(1) };
        assert!(matches!(admit(&order, spare, 5, OPEN), Admission::AwaitEarlier));
        earlier.set_open_at(Some(Monotonic(6)));
        assert!(matches!(admit(&order, change(4), 7, OPEN), Admission::Begin(_)));
        earlier.set_open_at(None);
        assert!(matches!(admit(&order, change(1), 8, OPEN), Admission::AwaitEarlier));
        drop(earlier);
        assert!(matches!(admit(&order, change(1), 9, OPEN), Admission::Begin(_)));
    }

    #[test]
    fn a_closed_connection_from_before_an_absence_changes_nothing() {
        let order = ChangeOrder::default();
        order.note_absence(Monotonic(2));
        assert!(matches!(admit(&order, change(1), 4, CLOSED), Admission::Drop));
        assert!(matches!(admit(&order, change(3), 4, CLOSED), Admission::Begin(_)));
    }

    #[test]
    fn a_forgotten_subject_is_still_protected() {
        let order = ChangeOrder::default();
        for number in 0..=ORDER_STRIPE_SUBJECTS_MAX as u64 {
            let other = Change { subject: number * ORDER_STRIPES as u64, ..change(2) };
            assert!(matches!(admit(&order, other, 3 + number, OPEN), Admission::Begin(_)));
        }
        assert!(!lock(&order.stripes[0]).latest.contains_key(&0));
        assert!(matches!(admit(&order, change(1), 9_999, CLOSED), Admission::Drop));
    }
}
