//! Synchronisation between the tasks of one shard.
//!
//! Single-threaded on purpose: a shard shares nothing, so none of this locks or counts atomically. All queues are
//! served first come, first served; the order in which futures are first polled is the order of arrival, and the
//! produce path relies on it.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use corelane_core::base::Monotonic;
use corelane_core::limits::REQUESTED_AT_ONCE_MAX;

use crate::sys::Sys;

/// A boxed future that stays on its shard.
pub(crate) type LocalBoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// A fair mutex: one task at a time holds it, in order of arrival. It guards work, not data.
#[derive(Clone, Default)]
pub(crate) struct Mutex(Rc<MutexState>);

#[derive(Default)]
struct MutexState {
    /// Tickets issued so far.
    issued: Cell<u64>,
    /// The ticket that may act: it is held if `serving < issued`.
    serving: Cell<u64>,
    /// The waiters, by ascending ticket. The waker is `None` once its future was dropped.
    waiting: RefCell<VecDeque<(u64, Option<Waker>)>>,
}

/// The mutex is held while this lives.
pub(crate) struct MutexGuard(Rc<MutexState>);

impl Mutex {
    /// Waits for the mutex. The position in the queue is taken by this call, not by the first poll.
    pub(crate) fn lock(&self) -> LockMutex {
        let ticket = self.0.issued.get();
        self.0.issued.set(ticket + 1);
        if ticket != self.0.serving.get() {
            self.0.waiting.borrow_mut().push_back((ticket, Some(Waker::noop().clone())));
        }
        LockMutex { state: Some(Rc::clone(&self.0)), ticket }
    }

    pub(crate) fn is_locked(&self) -> bool {
        self.0.serving.get() < self.0.issued.get()
    }
}

impl MutexState {
    /// Hands the mutex to the next waiter that was not dropped.
    fn pass(&self) {
        loop {
            let next = self.serving.get() + 1;
            self.serving.set(next);
            let mut waiting = self.waiting.borrow_mut();
            match waiting.pop_front() {
                None => return,
                Some((ticket, waker)) => {
                    assert_eq!(ticket, next, "tickets are served without a gap");
                    if let Some(waker) = waker {
                        drop(waiting);
                        waker.wake();
                        return;
                    }
                }
            }
        }
    }
}

/// Future of [`Mutex::lock`].
pub(crate) struct LockMutex {
    state: Option<Rc<MutexState>>,
    ticket: u64,
}

impl Future for LockMutex {
    type Output = MutexGuard;
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<MutexGuard> {
        let ticket = self.ticket;
        let state = self.state.take().expect("not polled after completion");
        if state.serving.get() == ticket {
            return Poll::Ready(MutexGuard(state));
        }
        {
            let mut waiting = state.waiting.borrow_mut();
            let entry = waiting.iter_mut().find(|(t, _)| *t == ticket).expect("a waiting ticket is queued");
            entry.1 = Some(context.waker().clone());
        }
        self.state = Some(state);
        Poll::Pending
    }
}

impl Drop for LockMutex {
    fn drop(&mut self) {
        let Some(state) = self.state.take() else { return };
        if state.serving.get() == self.ticket {
            state.pass();
        } else if let Some(entry) = state.waiting.borrow_mut().iter_mut().find(|(t, _)| *t == self.ticket) {
            entry.1 = None;
        }
    }
}

impl Drop for MutexGuard {
    fn drop(&mut self) {
        self.0.pass();
    }
}

/// Shares work between callers. One run is in progress at a time, and it serves all callers that came before it began.
/// Later callers share the next run.
#[derive(Default)]
pub(crate) struct GroupCommit {
    mutex: Mutex,
    /// The number of calls so far.
    requested: Cell<u64>,
    /// Calls up to this number were served.
    served: Cell<u64>,
}

impl GroupCommit {
    /// Returns once `work` that began after this call has succeeded, this caller's or another's.
    ///
    /// # Errors
    /// This caller's own run failed. It then counts for no other caller.
    pub(crate) async fn share<E, F: Future<Output = Result<(), E>>>(&self, work: impl FnOnce() -> F) -> Result<(), E> {
        let mine = self.requested.get() + 1;
        self.requested.set(mine);
        let _guard = self.mutex.lock().await;
        if self.served.get() < mine {
            let serves = self.requested.get();
            work().await?;
            self.served.set(serves);
        }
        Ok(())
    }
}

/// Hands out permits in order of arrival.
#[derive(Default)]
pub(crate) struct Semaphore {
    taken: Cell<usize>,
    mutex: Mutex,
    returned: Signal,
}

impl Semaphore {
    pub(crate) async fn acquire(self: &Rc<Self>, permits_max: usize) -> Permit {
        let _guard = self.mutex.lock().await;
        while self.taken.get() >= permits_max {
            self.returned.next().await;
        }
        self.taken.set(self.taken.get() + 1);
        Permit(Rc::clone(self))
    }
}

/// Returns its place in a [`Semaphore`] on drop.
pub(crate) struct Permit(Rc<Semaphore>);

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.taken.set(self.0.taken.get() - 1);
        self.0.returned.raise();
    }
}

/// A recurring event. Waiters are woken at its next occurrence.
#[derive(Default)]
pub(crate) struct Signal {
    times: Cell<u64>,
    waiting: RefCell<Vec<Waker>>,
}

impl Signal {
    /// Wakes all waiters.
    pub(crate) fn raise(&self) {
        self.times.set(self.times.get() + 1);
        if !self.waiting.borrow().is_empty() {
            self.waiting.take().into_iter().for_each(Waker::wake);
        }
    }

    /// Resolves at the first [`raise`](Self::raise) after this call.
    pub(crate) fn next(&self) -> impl Future<Output = ()> + '_ {
        let seen = self.times.get();
        std::future::poll_fn(move |context| {
            if self.times.get() != seen {
                return Poll::Ready(());
            }
            let mut waiting = self.waiting.borrow_mut();
            if !waiting.iter().any(|waker| waker.will_wake(context.waker())) {
                waiting.push(context.waker().clone());
            }
            Poll::Pending
        })
    }
}

/// Allows one run of some work for each key. If the work is requested while it runs, it runs once more.
pub(crate) struct InProgress<K> {
    /// Whether each running key was requested again.
    running: RefCell<BTreeMap<K, bool>>,
    ended: Signal,
}

impl<K> Default for InProgress<K> {
    fn default() -> Self {
        Self { running: RefCell::default(), ended: Signal::default() }
    }
}

impl<K: Ord> InProgress<K> {
    /// Whether the caller is to do the work. If not, the task that does it now repeats it.
    pub(crate) fn begin(&self, key: K) -> bool {
        !*self.running.borrow_mut().entry(key).and_modify(|is_due| *is_due = true).or_insert(false)
    }

    /// Whether the work has ended. If not, the caller must repeat it and call this again.
    pub(crate) fn end(&self, key: K) -> bool {
        let was_requested_again = self.running.borrow_mut().remove(&key) == Some(true);
        if was_requested_again {
            self.running.borrow_mut().insert(key, false);
        } else {
            self.ended.raise();
        }
        !was_requested_again
    }

    pub(crate) fn contains(&self, key: &K) -> bool {
        self.running.borrow().contains_key(key)
    }

    /// Waits until nothing runs for this key.
    pub(crate) async fn ended(&self, key: &K) {
        while self.contains(key) {
            self.ended.next().await;
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.running.borrow().is_empty()
    }

    /// Waits until nothing runs.
    pub(crate) async fn all_ended(&self) {
        while !self.is_empty() {
            self.ended.next().await;
        }
    }
}

/// A value that one task leaves for another.
pub(crate) struct Slot<T>(RefCell<SlotState<T>>);

enum SlotState<T> {
    Empty(Option<Waker>),
    Full(Option<T>),
}

impl<T> Default for Slot<T> {
    fn default() -> Self {
        Self(RefCell::new(SlotState::Empty(None)))
    }
}

impl<T> Slot<T> {
    /// Stores the value. Panics if the slot was filled before.
    pub(crate) fn fill(&self, value: T) {
        let before = self.0.replace(SlotState::Full(Some(value)));
        match before {
            SlotState::Empty(Some(waker)) => waker.wake(),
            SlotState::Empty(None) => {}
            SlotState::Full(_) => panic!("a slot is filled once"),
        }
    }

    /// Waits for the value and takes it. One task waits.
    pub(crate) fn take(self: Rc<Self>) -> impl Future<Output = T> {
        std::future::poll_fn(move |context| match &mut *self.0.borrow_mut() {
            SlotState::Full(value) => Poll::Ready(value.take().expect("a slot is emptied once")),
            SlotState::Empty(waker) => {
                *waker = Some(context.waker().clone());
                Poll::Pending
            }
        })
    }
}

/// The result of whichever of two futures ended first.
pub(crate) enum Either<A, B> {
    First(A),
    Second(B),
}

/// Waits for whichever ends first and drops the other; the first has precedence.
pub(crate) async fn first_of<A, B>(a: impl Future<Output = A>, b: impl Future<Output = B>) -> Either<A, B> {
    let (mut a, mut b) = (std::pin::pin!(a), std::pin::pin!(b));
    std::future::poll_fn(move |context| {
        if let Poll::Ready(value) = a.as_mut().poll(context) {
            return Poll::Ready(Either::First(value));
        }
        b.as_mut().poll(context).map(Either::Second)
    })
    .await
}

/// Runs two futures to their ends. The first one is polled first.
pub(crate) async fn both_of<A, B>(a: impl Future<Output = A>, b: impl Future<Output = B>) -> (A, B) {
    let mut a = std::pin::pin!(a);
    let mut b = std::pin::pin!(b);
    match first_of(a.as_mut(), b.as_mut()).await {
        Either::First(first) => (first, b.await),
        Either::Second(second) => (a.await, second),
    }
}

/// Runs a number of futures that a client controls, and returns their results in order. Only some exist at a time,
/// because each takes far more memory than its part of the request.
/// They begin in turns, so other work may overtake them.
pub(crate) async fn each_paced<F: Future>(sys: &impl Sys, futures: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    let mut futures = futures.into_iter();
    let mut results = Vec::new();
    loop {
        let mut begun = Vec::new();
        for future in futures.by_ref().take(REQUESTED_AT_ONCE_MAX) {
            let mut next = (Box::pin(future), None);
            let mut turn = sys.pace_small_step();
            std::future::poll_fn(|context| {
                let polled = Pin::new(&mut turn).poll(context);
                // The earlier ones go on during a wait, because they may hold something that other tasks need.
                let due = if polled.is_ready() { std::slice::from_mut(&mut next) } else { begun.as_mut_slice() };
                _ = poll_all(due, context);
                polled
            })
            .await;
            begun.push(next);
        }
        if begun.is_empty() {
            return results;
        }
        std::future::poll_fn(|context| poll_all(&mut begun, context)).await;
        results.extend(begun.into_iter().filter_map(|(_, result)| result));
    }
}

/// Collects in turns. Each item may take a few microseconds.
pub(crate) async fn collect_paced<T>(sys: &impl Sys, items: impl Iterator<Item = T>) -> Vec<T> {
    let mut collected = Vec::with_capacity(items.size_hint().0);
    for item in items {
        collected.push(item);
        sys.pace_small_step().await;
    }
    collected
}

/// Runs `work` for each item, in order and several at a time.
pub(crate) async fn for_each_at_most<T, F: Future<Output = ()>>(at_once: usize, items: Vec<T>, work: impl Fn(T) -> F) {
    let workers = items.len().min(at_once);
    let items = RefCell::new(items.into_iter());
    let next = || items.borrow_mut().next();
    let worker = |_| async {
        while let Some(item) = next() {
            work(item).await;
        }
    };
    all_of((0..workers).map(worker).collect()).await;
}

/// Runs all futures at once and gives their results in order. The first poll of each happens in order.
pub(crate) async fn all_of<F: Future>(futures: Vec<F>) -> Vec<F::Output> {
    let mut futures: Vec<_> = futures.into_iter().map(|future| (Box::pin(future), None)).collect();
    std::future::poll_fn(move |context| {
        std::task::ready!(poll_all(&mut futures, context));
        Poll::Ready(futures.iter_mut().map(|(_, result)| result.take().expect("each future has ended")).collect())
    })
    .await
}

/// A future, and its result once it has ended.
type Running<F> = (Pin<Box<F>>, Option<<F as Future>::Output>);

fn poll_all<F: Future>(futures: &mut [Running<F>], context: &mut Context<'_>) -> Poll<()> {
    let mut all = Poll::Ready(());
    for (future, result) in futures {
        if result.is_none() {
            match future.as_mut().poll(context) {
                Poll::Ready(value) => *result = Some(value),
                Poll::Pending => all = Poll::Pending,
            }
        }
    }
    all
}

/// The time of the last step of some work, for a timeout that each step renews.
#[derive(Default)]
pub(crate) struct Progress(Cell<Option<Monotonic>>);

impl Progress {
    pub(crate) fn step(&self, now: Monotonic) {
        self.0.set(Some(now));
    }

    /// Forgets the steps so far, and returns whether there were any.
    pub(crate) fn reset(&self) -> bool {
        self.0.take().is_some()
    }

    /// Resolves after `step_ms` without a step, and after `total_ms` at the latest.
    pub(crate) async fn timeout<S: Sys>(&self, sys: &S, step_ms: u64, total_ms: u64) {
        let begun = sys.now();
        let due = || self.0.get().unwrap_or(begun).plus_ms(step_ms).min(begun.plus_ms(total_ms));
        let mut reached = begun;
        while due() > reached {
            reached = due();
            sys.sleep_until(reached).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll_once<F: Future>(future: Pin<&mut F>) -> Poll<F::Output> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn a_mutex_is_granted_in_the_order_of_the_lock_calls() {
        let mutex = Mutex::default();
        let mut first = Box::pin(mutex.lock());
        let mut second = Box::pin(mutex.lock());
        let mut third = Box::pin(mutex.lock());
        assert!(poll_once(third.as_mut()).is_pending());
        assert!(poll_once(second.as_mut()).is_pending());
        let Poll::Ready(guard) = poll_once(first.as_mut()) else { panic!("nobody was before the first") };
        assert!(poll_once(second.as_mut()).is_pending());
        drop(guard);
        assert!(poll_once(third.as_mut()).is_pending());
        assert!(poll_once(second.as_mut()).is_ready());
        // The guard of the second was dropped at once.
        assert!(poll_once(third.as_mut()).is_ready());
    }

    #[test]
    fn a_waiter_that_goes_away_does_not_stop_the_queue() {
        let mutex = Mutex::default();
        let Poll::Ready(guard) = poll_once(Box::pin(mutex.lock()).as_mut()) else { panic!() };
        let second = mutex.lock();
        let mut third = Box::pin(mutex.lock());
        drop(second);
        drop(guard);
        assert!(poll_once(third.as_mut()).is_ready());
        // This future is dropped while it holds the mutex, without ever being polled.
        drop(mutex.lock());
        assert!(poll_once(Box::pin(mutex.lock()).as_mut()).is_ready());
    }

    #[test]
    fn a_run_serves_the_callers_that_came_before_it_began() {
        let (commit, begun, end) = (GroupCommit::default(), Cell::new(0), Signal::default());
        let work = || {
            begun.set(begun.get() + 1);
            let ended = end.next();
            async {
                ended.await;
                Ok::<(), ()>(())
            }
        };
        let mut first = Box::pin(commit.share(work));
        assert!(poll_once(first.as_mut()).is_pending());
        // Both come during the first run, so that run does not cover their changes.
        let (mut second, mut third) = (Box::pin(commit.share(work)), Box::pin(commit.share(work)));
        assert!(poll_once(second.as_mut()).is_pending() && poll_once(third.as_mut()).is_pending());
        end.raise();
        assert!(poll_once(first.as_mut()).is_ready());
        assert!(poll_once(second.as_mut()).is_pending() && poll_once(third.as_mut()).is_pending());
        assert_eq!(begun.get(), 2);
        end.raise();
        assert!(poll_once(second.as_mut()).is_ready() && poll_once(third.as_mut()).is_ready());
        assert_eq!(begun.get(), 2, "one for both");
    }

    #[test]
    fn work_that_fails_serves_nobody() {
        let commit = GroupCommit::default();
        let held = commit.mutex.lock();
        let mut first = Box::pin(commit.share(|| std::future::ready(Err(1))));
        let mut second = Box::pin(commit.share(|| std::future::ready(Err(2))));
        assert!(poll_once(first.as_mut()).is_pending() && poll_once(second.as_mut()).is_pending());
        drop(held);
        assert_eq!(poll_once(first.as_mut()), Poll::Ready(Err(1)));
        assert_eq!(poll_once(second.as_mut()), Poll::Ready(Err(2)));
    }

    #[test]
    fn a_signal_wakes_only_those_who_waited_before_it() {
        let signal = Signal::default();
        let mut waiting = Box::pin(signal.next());
        assert!(poll_once(waiting.as_mut()).is_pending());
        signal.raise();
        assert!(poll_once(waiting.as_mut()).is_ready());
        assert!(poll_once(Box::pin(signal.next()).as_mut()).is_pending());
    }

    #[test]
    fn all_results_come_in_order() {
        let slots = [Rc::new(Slot::default()), Rc::new(Slot::default())];
        let mut all = Box::pin(all_of(slots.iter().map(|slot| Rc::clone(slot).take()).collect()));
        slots[1].fill(2);
        assert!(poll_once(all.as_mut()).is_pending());
        slots[0].fill(1);
        assert!(matches!(poll_once(all.as_mut()), Poll::Ready(values) if values == [1, 2]));
    }
}
