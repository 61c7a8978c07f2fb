//! One shard's state and its driver, the task that wakes all other tasks of the shard.
//!
//! The driver ticks whenever the tasks that it woke have run. A tick polls completions, timers, mail and finished jobs.
//! If a tick woke no task and none ran since the previous tick, the shard is idle. The driver then sleeps in the
//! shard's own ring until a completion, a doorbell or the next timer. So the executor never parks while tasks are
//! runnable. Nothing depends on the executor's own rings, which it polls only between batches of up to 100 ms.
//!
//! Therefore a task must be woken on its own shard. Other threads reach a shard by mail. The only exception is the
//! watchdog, which wakes the driver of a stalled shard.

use std::cell::{Cell, Ref, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::BytesMut;
use corelane_core::base::{Monotonic, ShardId};

use super::ring::{CompletionEffects, IoRequest, Key, Ring};
use super::spin::Spin;
use super::watchdog::{Names, Pulse};
use super::zero_copy::Budget;
use crate::sys::Activity;
use crate::sys::linux::file::read_rest;
use crate::sys::linux::mailbox::Inbox;
use crate::sys::linux::slow_tasks::SlowTasks;
use crate::sys::linux::workers::Lane;
use crate::sys::linux::{File, Host, Resources, ShardOptions, clock, panics};

/// Longest sleep of a shard. No wake-up relies on it; it only bounds the cost of a bug.
const SLEEP_MAX: Duration = Duration::from_millis(250);
/// Sends of one turn that are system calls of their own. With so few, the ring would save no call.
const DIRECT_SENDS_MAX: usize = 2;
/// A send in the ring waits for no further task or write of its turn after this time.
const QUEUED_SEND_NS_MAX: u64 = 100_000;
/// How often an ending shard drops its wakers. It takes several rounds, because one task may wait for another.
const DISMISSAL_ROUNDS: u32 = 16;

/// The state that the tasks of one shard share.
pub(in crate::sys) struct Shard {
    pub(in crate::sys) id: ShardId,
    mailbox: Rc<dyn Inbox>,
    pub(super) resources: Resources,
    pub(super) pulse: Arc<Pulse>,
    names: Names,
    ring: RefCell<Ring>,
    /// A bit for each place in the ring's table of buffers that is taken.
    pub(super) registered_buffers: Cell<u64>,
    /// `None` if zero-copy sends are off.
    pub(super) zero_copy_budget: Option<Rc<Budget>>,
    /// Deadlines in order. The number distinguishes timers with the same deadline.
    timers: RefCell<BTreeMap<(Monotonic, u64), Waker>>,
    /// Tasks that resume at the next tick.
    yielded: RefCell<Vec<Waker>>,
    /// The number of the next timer.
    next_number: Cell<u64>,
    /// The previous tick left submissions to this one.
    deferred: Cell<bool>,
    /// Sends that have begun since the last tick.
    sends: Cell<usize>,
    /// When the oldest send was put into the ring that is not submitted.
    sends_queued_at: Cell<Option<Monotonic>>,
    spin: Spin,
    /// How often a task was polled.
    polls: Cell<u64>,
    /// When the last poll or tick ended.
    left_at: Cell<Monotonic>,
    slow_tasks: SlowTasks,
}

impl Shard {
    pub(super) fn new(
        id: ShardId,
        mailbox: Rc<dyn Inbox>,
        resources: Resources,
        pulse: Arc<Pulse>,
        ring: Ring,
        options: ShardOptions,
    ) -> Rc<Self> {
        Rc::new(Self {
            id,
            mailbox,
            resources,
            pulse,
            names: Names::default(),
            ring: RefCell::new(ring),
            registered_buffers: Cell::new(0),
            zero_copy_budget: options.zero_copy_sends.then(Rc::default),
            timers: RefCell::default(),
            yielded: RefCell::default(),
            next_number: Cell::new(0),
            deferred: Cell::new(false),
            sends: Cell::new(0),
            sends_queued_at: Cell::new(None),
            spin: Spin::new(options.spin),
            polls: Cell::new(0),
            left_at: Cell::new(clock::now()),
            slow_tasks: SlowTasks::default(),
        })
    }

    /// Runs a task on this shard's executor.
    pub(super) fn spawn(self: &Rc<Self>, name: &'static str, task: impl Future<Output = ()> + 'static) {
        let shard = Rc::clone(self);
        let name_index = self.names.index(name);
        let flow = self.resources.scheduler.flow();
        let watched = async move {
            let mut task = pin!(task);
            poll_fn(|context| {
                shard.polls.set(shard.polls.get() + 1);
                shard.pulse.enter(name_index);
                let outer = shard.resources.scheduler.enter(&flow, clock::recent());
                let polled = catch_unwind(AssertUnwindSafe(|| task.as_mut().poll(context)));
                shard.pulse.leave();
                shard.resources.scheduler.leave(outer, clock::now());
                shard.left(name);
                polled.unwrap_or_else(|panic| panics::abort(&format!("task {name} of shard {}", shard.id), &*panic))
            })
            .await;
        };
        glommio::spawn_local(watched).detach();
    }

    /// Records the duration of a poll that has just ended. It counts from the end of the previous poll or tick: the
    /// executor does almost nothing in between, so one clock read is enough.
    fn left(&self, name: &'static str) {
        let now = clock::recent();
        self.slow_tasks.record(name, now.since_ns(self.left_at.replace(now)));
        self.submit_late_sends();
        self.left_at.set(clock::recent());
    }

    /// Called after each task, and before each write.
    pub(super) fn submit_late_sends(&self) {
        if self.sends_queued_at.get().is_some_and(|at| clock::recent().since_ns(at) > QUEUED_SEND_NS_MAX) {
            self.submit_sends();
            clock::now();
        }
    }

    /// Makes the next sends system calls of their own.
    pub(super) fn send_directly(&self) {
        self.sends.set(0);
    }

    /// Counts a small send. Returns whether the caller is to put it into the ring, with the others of this turn.
    pub(super) fn queues_send(&self) -> bool {
        let queues = self.sends.replace(self.sends.get() + 1) >= DIRECT_SENDS_MAX;
        if queues {
            self.sends_queued_at.update(|at| at.or(Some(clock::recent())));
        }
        queues
    }

    /// Performs the sends that are in the ring. The next tick takes their results.
    pub(super) fn submit_sends(&self) {
        if self.sends_queued_at.take().is_some() {
            self.ring.borrow_mut().enter().expect("the shard's own ring can be entered");
        }
    }

    pub(super) fn ring(&self) -> Ref<'_, Ring> {
        self.ring.borrow()
    }

    pub(super) fn activity(&self) -> Activity {
        let received = self.ring.borrow().received();
        Activity {
            cpu_ns: clock::thread_cpu_ns(),
            spun_ns: self.spin.spun_ns(),
            ticks: self.pulse.ticks(),
            stalls: self.pulse.stalls(),
            received_bytes: received.bytes,
            copied_bytes: received.copied_bytes,
            slow_tasks: self.slow_tasks.list(),
        }
    }

    /// Drives the shard until `done`.
    pub(super) async fn drive(self: Rc<Self>, done: impl Fn() -> bool) {
        let mut polls_seen = 0;
        let mut slept = false;
        let mut looked_at = self.left_at.get();
        poll_fn(|context| {
            self.pulse.set_driver(Some(context.waker().clone()));
            Poll::Ready(())
        })
        .await;
        poll_fn(|context| {
            if done() {
                self.pulse.set_driver(None);
                return Poll::Ready(());
            }
            self.pulse.tick();
            let ran = std::mem::replace(&mut polls_seen, self.polls.get()) != self.polls.get();
            if ran {
                self.resources.scheduler.record_round(self.left_at.get().since_ns(looked_at));
            }
            let woken = self.tick(ran);
            if slept && ran {
                // Nothing wakes a task between the sleep and here, so a task was runnable during the sleep. Either
                // another thread woke it, or the driver overlooked one of its own wake-ups.
                tracing::error!(shard = self.id.0, "a shard slept although a task could run");
                assert!(!corelane_core::test_assertions::are_on(), "a shard slept although a task could run");
            }
            let idle = !woken && !ran;
            slept = idle && !self.spins() && self.sleep();
            let now = clock::now();
            if !idle {
                self.spin.busy(now);
            }
            looked_at = if idle { now } else { self.left_at.get() };
            self.left_at.set(now);
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
    }

    /// Drops the remaining tasks. A waiting task keeps the shard alive, and the shard keeps the task's waker, so
    /// neither would be freed otherwise.
    pub(super) async fn dismiss(&self) {
        let mut rounds = DISMISSAL_ROUNDS;
        poll_fn(|context| {
            self.drop_wakers();
            rounds -= 1;
            if rounds == 0 {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
    }

    /// Drops every waker, so that tasks that wait for nothing else are dropped by the executor.
    fn drop_wakers(&self) {
        let operations = self.ring.borrow_mut().dismiss();
        let timers = self.timers.take();
        let yielded = self.yielded.take();
        drop((operations, timers, yielded));
        self.resources.scheduler.dismiss();
        self.resources.jobs.dismiss();
        self.resources.direct_reads.dismiss();
        self.mailbox.dismiss();
    }

    /// Polls every source of events once. Returns whether any task was woken.
    ///
    /// Submissions other than sends are deferred for one tick. Usually the shard is idle by then, and the call that
    /// sleeps submits them too. Submitting writes at once was no faster with strict topics.
    fn tick(&self, ran: bool) -> bool {
        self.send_directly();
        self.submit_sends();
        let mut ring = self.ring.borrow_mut();
        let waiting = ring.has_submissions();
        if ring.is_due() || (waiting && ran && self.deferred.get()) {
            ring.enter().expect("the shard's own ring can be entered");
            self.deferred.set(false);
        } else {
            self.deferred.set(waiting);
        }
        drop(ring);
        let mut woken = self.reap_completions();
        woken |= self.fire_timers();
        woken |= self.mailbox.deliver();
        woken |= self.resources.jobs.wake_finished();
        let mut yielded = self.yielded.take();
        woken |= !yielded.is_empty();
        yielded.drain(..).for_each(Waker::wake);
        // The next turn needs the memory again.
        yielded.append(&mut self.yielded.borrow_mut());
        self.yielded.replace(yielded);
        woken
    }

    /// Returns whether there were any completions, since each may have woken a task.
    fn reap_completions(&self) -> bool {
        let mut any = false;
        loop {
            let effects = self.ring.borrow_mut().next();
            let Some(effects) = effects else { return any };
            any = true;
            finish(effects);
        }
    }

    fn fire_timers(&self) -> bool {
        if self.timers.borrow().is_empty() {
            return false;
        }
        let now = clock::now();
        let mut woken = false;
        loop {
            let due = {
                let mut timers = self.timers.borrow_mut();
                match timers.first_entry() {
                    Some(first) if first.key().0 <= now => first.remove(),
                    _ => return woken,
                }
            };
            due.wake();
            woken = true;
        }
    }

    /// Whether to poll once more instead of sleeping.
    fn spins(&self) -> bool {
        if !self.spin.is_on() || !self.spin.goes_on(clock::now()) {
            return false;
        }
        let mut ring = self.ring.borrow_mut();
        if ring.has_submissions() {
            ring.enter().expect("the shard's own ring can be entered");
        }
        drop(ring);
        std::hint::spin_loop();
        true
    }

    /// Sleeps in the ring until the next event. Returns whether it slept.
    fn sleep(&self) -> bool {
        let doorbell = self.mailbox.doorbell(self.id);
        doorbell.bell.arm();
        // Mail and results that were published before the bell was armed did not ring it.
        let idle = !self.mailbox.deliver() && !self.resources.jobs.wake_finished();
        if idle {
            let next = self.timers.borrow().first_key_value().map(|((due, _), _)| due.since_ns(clock::now()));
            let timeout = next.map_or(SLEEP_MAX, |ns| Duration::from_nanos(ns).min(SLEEP_MAX));
            self.pulse.sleep();
            self.ring.borrow_mut().wait(timeout).expect("the shard's own ring can be entered");
            self.pulse.tick();
        }
        doorbell.bell.disarm();
        idle
    }

    fn number(&self) -> u64 {
        self.next_number.replace(self.next_number.get() + 1)
    }

    /// Resolves at `due`.
    pub(super) fn sleep_until(self: &Rc<Self>, due: Monotonic) -> Sleep {
        Sleep { shard: Rc::clone(self), due, number: None }
    }
}

impl Host for Shard {
    fn resources(&self) -> &Resources {
        &self.resources
    }

    async fn read_cold(
        self: &Rc<Self>,
        file: File,
        position: u64,
        len: usize,
        buffer: BytesMut,
    ) -> std::io::Result<BytesMut> {
        if self.ring.borrow().has_spare_workers() {
            return super::file::read(Rc::clone(self), file, position, len, buffer).await;
        }
        // A disk may hang. Reads must not wait for its syncs, nor the syncs of other disks for its reads.
        self.work(Lane::Quick, move || read_rest(&file, position, len, buffer)).await
    }

    /// Resolves at the shard's next tick, after completions, timers and mail were polled.
    fn yield_now(self: &Rc<Self>) -> impl Future<Output = ()> + 'static {
        let shard = Rc::clone(self);
        let mut ticks = None;
        poll_fn(move |context| {
            let now = shard.pulse.ticks();
            if *ticks.get_or_insert(now) != now {
                return Poll::Ready(());
            }
            shard.yielded.borrow_mut().push(context.waker().clone());
            Poll::Pending
        })
    }
}

/// Applies the effects of a completion. The shard must not be borrowed, because waking and dropping may run task code.
fn finish(effects: CompletionEffects) {
    if let Some(waker) = effects.waker {
        waker.wake();
    }
    drop(effects.unneeded);
    drop(effects.abandoned);
    drop(effects.returned);
}

/// The future of a ring operation. If it is dropped early, the ring keeps the request until it completes.
pub(super) struct Operation {
    shard: Rc<Shard>,
    key: Option<Key>,
}

impl Operation {
    pub(super) fn start(shard: &Rc<Shard>, request: IoRequest) -> Self {
        let key = shard.ring.borrow_mut().start(request);
        Self { shard: Rc::clone(shard), key: Some(key) }
    }

    /// Also submits the operation, so that no system call overtakes it.
    pub(super) fn start_now(shard: &Rc<Shard>, request: IoRequest) -> Self {
        let operation = Self::start(shard, request);
        shard.sends_queued_at.set(Some(clock::recent()));
        shard.submit_sends();
        operation
    }
}

impl Future for Operation {
    type Output = (std::io::Result<u32>, IoRequest);

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let key = self.key.expect("not polled again after it has resolved");
        let polled = self.shard.ring.borrow_mut().poll(key, context.waker());
        match polled {
            Ok(output) => {
                self.key = None;
                Poll::Ready(output)
            }
            Err(old) => {
                drop(old);
                Poll::Pending
            }
        }
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        if let Some(key) = self.key.take() {
            // If this is a send, no later one may overtake it.
            self.shard.submit_sends();
            let effects = self.shard.ring.borrow_mut().abandon(key);
            finish(effects);
        }
    }
}

/// Resolves at an instant.
pub(super) struct Sleep {
    shard: Rc<Shard>,
    due: Monotonic,
    number: Option<u64>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if clock::now() >= self.due {
            return Poll::Ready(());
        }
        let number = self.number.unwrap_or_else(|| self.shard.number());
        self.number = Some(number);
        let old = self.shard.timers.borrow_mut().insert((self.due, number), context.waker().clone());
        drop(old);
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(number) = self.number {
            let old = self.shard.timers.borrow_mut().remove(&(self.due, number));
            drop(old);
        }
    }
}
