//! Mail between shards: a ring for each ordered pair, and a doorbell for each shard.
//!
//! No operation scans all rings. Flags mark the rings that have mail, and a list holds those that are full.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::task::Waker;

use corelane_core::base::ShardId;
use corelane_core::limits::mailbox_messages;
use corelane_core::ring::{Bell, Consumer, Flags, Producer, ring};
use rustix::event::EventfdFlags;

/// Wakes a shard that sleeps in its ring; costs nothing while it is awake.
#[repr(align(128))]
pub(crate) struct Doorbell {
    pub(crate) bell: Bell,
    /// An eventfd that the shard's ring watches.
    pub(crate) eventfd: Arc<OwnedFd>,
}

impl Doorbell {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self { bell: Bell::new(), eventfd: Arc::new(eventfd()?) })
    }

    /// Signals that something was published for the shard.
    pub(crate) fn ring(&self) {
        if self.bell.strike() {
            signal(&self.eventfd);
        }
    }
}

/// Makes an eventfd.
pub(crate) fn eventfd() -> io::Result<OwnedFd> {
    Ok(rustix::event::eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?)
}

/// Adds one to an eventfd, which wakes its watcher.
pub(crate) fn signal(eventfd: &OwnedFd) {
    // It fails only if the counter is at its maximum, and so already signalled.
    let _ = rustix::io::write(eventfd, &1u64.to_ne_bytes());
}

struct Inbound<M> {
    messages: Consumer<M>,
    /// Struck when messages were taken out. The sender arms it while it waits for capacity.
    capacity_freed: Arc<Bell>,
    is_ready: bool,
}

struct Outbound<M> {
    messages: Producer<M>,
    capacity_freed: Arc<Bell>,
}

/// The part of a mailbox that the shard's driver uses, independent of the message type.
pub(crate) trait Inbox {
    /// The bell that wakes a shard.
    fn doorbell(&self, shard: ShardId) -> &Doorbell;
    /// Drops the wakers of all tasks that wait.
    fn dismiss(&self);
    /// Wakes the tasks that can proceed, and returns whether there were any.
    fn deliver(&self) -> bool;
}

/// One shard's ends of all its rings.
pub(crate) struct Mailbox<M> {
    shard: usize,
    /// The number of data shards, which is also the id of the control thread.
    shards: usize,
    doorbells: Arc<[Doorbell]>,
    /// For each shard, the shards that have posted to it.
    senders: Arc<[Flags]>,
    inbound: RefCell<Vec<Inbound<M>>>,
    outbound: RefCell<Vec<Outbound<M>>>,
    /// The inbound rings that may have mail. They are served round-robin, so that no sender starves.
    ready: RefCell<VecDeque<usize>>,
    /// The outbound rings that were full at the last check, except those between a data shard and the control thread.
    full: RefCell<Vec<ShardId>>,
    defers_wake_ups: Cell<bool>,
    /// The shards whose doorbells are still to be rung.
    unwoken: RefCell<Vec<ShardId>>,
    /// The task that waits for mail.
    reader: RefCell<Option<Waker>>,
    /// Tasks that wait for capacity in a ring.
    writers: RefCell<Vec<(ShardId, Waker)>>,
}

/// The parts of a mailbox, in a form that can be sent to its shard's thread.
pub(crate) struct MailboxParts<M> {
    shard: usize,
    shards: usize,
    doorbells: Arc<[Doorbell]>,
    /// For each shard, the shards that have posted to it.
    senders: Arc<[Flags]>,
    inbound: Vec<Inbound<M>>,
    outbound: Vec<Outbound<M>>,
}

/// Creates a mailbox for each doorbell and the rings between them, including each one's ring to itself. The first
/// `shards` belong to data shards.
pub(crate) fn mailboxes<M: Send>(doorbells: &Arc<[Doorbell]>, shards: usize) -> Vec<MailboxParts<M>> {
    let count = doorbells.len();
    let senders: Arc<[Flags]> = (0..count).map(|_| Flags::new(count)).collect();
    let mut parts: Vec<_> = (0..count)
        .map(|shard| MailboxParts {
            shard,
            shards,
            doorbells: Arc::clone(doorbells),
            senders: Arc::clone(&senders),
            inbound: Vec::new(),
            outbound: Vec::new(),
        })
        .collect();
    for from in 0..count {
        for to in 0..count {
            let (producer, consumer) = ring(mailbox_messages(shards));
            let capacity_freed = Arc::new(Bell::new());
            // Each list is in the order of the other side's number.
            parts[from].outbound.push(Outbound { messages: producer, capacity_freed: Arc::clone(&capacity_freed) });
            parts[to].inbound.push(Inbound { messages: consumer, capacity_freed, is_ready: false });
        }
    }
    parts
}

impl<M: Send> Mailbox<M> {
    pub(crate) fn new(parts: MailboxParts<M>) -> Self {
        Self {
            shard: parts.shard,
            shards: parts.shards,
            doorbells: parts.doorbells,
            senders: parts.senders,
            inbound: RefCell::new(parts.inbound),
            outbound: RefCell::new(parts.outbound),
            ready: RefCell::default(),
            full: RefCell::default(),
            defers_wake_ups: Cell::new(false),
            unwoken: RefCell::default(),
            reader: RefCell::default(),
            writers: RefCell::default(),
        }
    }

    pub(crate) fn shards(&self) -> usize {
        self.shards
    }

    pub(crate) fn post(&self, to: ShardId, mail: M) -> Result<(), M> {
        let messages = &mut self.outbound.borrow_mut()[usize::from(to.0)].messages;
        messages.push(mail)?;
        self.senders[usize::from(to.0)].raise(self.shard);
        if !self.defers_wake_ups.get() || messages.is_full() {
            self.doorbell(to).ring();
        } else if !self.unwoken.borrow().contains(&to) {
            self.unwoken.borrow_mut().push(to);
        }
        if messages.is_full() && self.is_held_back_by(to) && !self.full.borrow().contains(&to) {
            self.full.borrow_mut().push(to);
        }
        Ok(())
    }

    pub(crate) fn defer_wake_ups(&self, defers: bool) {
        self.defers_wake_ups.set(defers);
    }

    pub(crate) fn wake_receivers(&self) {
        self.unwoken.borrow_mut().drain(..).for_each(|to| self.doorbell(to).ring());
    }

    /// See [`Sys::is_held_back_by`](crate::sys::Sys::is_held_back_by).
    fn is_held_back_by(&self, to: ShardId) -> bool {
        (self.shard == self.shards) == (usize::from(to.0) == self.shards)
    }

    /// A shard whose ring takes no message now, and holds this one back.
    pub(crate) fn full_ring(&self) -> Option<ShardId> {
        let mut full = self.full.borrow_mut();
        full.retain(|to| self.capacity(*to) == 0);
        full.first().copied()
    }

    pub(crate) fn capacity(&self, to: ShardId) -> usize {
        self.outbound.borrow_mut()[usize::from(to.0)].messages.free_slots()
    }

    /// Whether the ring has capacity. If not, `waker` is woken when it has.
    pub(crate) fn poll_capacity(&self, to: ShardId, waker: &Waker) -> bool {
        if self.capacity(to) > 0 {
            return true;
        }
        self.outbound.borrow()[usize::from(to.0)].capacity_freed.arm();
        if self.capacity(to) > 0 {
            return true;
        }
        let mut writers = self.writers.borrow_mut();
        if !writers.iter().any(|(ring, known)| *ring == to && known.will_wake(waker)) {
            writers.push((to, waker.clone()));
        }
        false
    }

    /// Takes the next message. If there is none, `waker` is woken when one arrives.
    pub(crate) fn poll_mail(&self, waker: &Waker) -> Option<(ShardId, M)> {
        let taken = self.take();
        let old = if taken.is_some() { None } else { self.reader.replace(Some(waker.clone())) };
        drop(old);
        taken
    }

    /// Whether a message has come.
    pub(crate) fn has_mail(&self) -> bool {
        let (mut inbound, mut ready) = (self.inbound.borrow_mut(), self.ready.borrow_mut());
        self.senders[self.shard].take(|from| {
            if !std::mem::replace(&mut inbound[from].is_ready, true) {
                ready.push_back(from);
            }
        });
        while let Some(from) = ready.front().copied() {
            if !inbound[from].messages.is_empty() {
                return true;
            }
            inbound[from].is_ready = false;
            ready.pop_front();
        }
        false
    }

    fn take(&self) -> Option<(ShardId, M)> {
        if !self.has_mail() {
            return None;
        }
        let mut ready = self.ready.borrow_mut();
        let from = *ready.front()?;
        ready.rotate_left(1);
        let inbound = &mut self.inbound.borrow_mut()[from];
        let (from, mail) = (ShardId(from as u16), inbound.messages.pop()?);
        if inbound.capacity_freed.strike() {
            self.doorbell(from).ring();
        }
        Some((from, mail))
    }
}

impl<M: Send> Inbox for Mailbox<M> {
    fn doorbell(&self, shard: ShardId) -> &Doorbell {
        &self.doorbells[usize::from(shard.0)]
    }

    fn dismiss(&self) {
        let reader = self.reader.take();
        let writers = self.writers.take();
        drop((reader, writers));
    }

    fn deliver(&self) -> bool {
        let mut woken = false;
        if self.reader.borrow().is_some() && self.has_mail() {
            let reader = self.reader.take();
            if let Some(waker) = reader {
                waker.wake();
                woken = true;
            }
        }
        if !self.writers.borrow().is_empty() {
            let writers = self.writers.take();
            for (to, waker) in writers {
                if self.poll_capacity(to, &waker) {
                    waker.wake();
                    woken = true;
                }
            }
        }
        woken
    }
}
