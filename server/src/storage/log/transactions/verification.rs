//! Verifies transactions (KIP-890): a batch that would begin one here waits until the coordinator of its transactional
//! id has confirmed that this partition takes part.
//!
//! The batch waits beside the append queue, so it delays no other producer. Later batches of the same producer wait
//! behind it. All of them enter the queue together, in the order in which they came. The partition's state checks them
//! once more when they are admitted, because the transaction may have ended meanwhile.
//!
//! The coordinator's response and the marker that ends the transaction travel separately, so the marker may arrive
//! first. A batch after that marker would begin a transaction that no coordinator ends. So a guard is taken before the
//! coordinator is called, and the marker removes it. The response counts only while the guard exists. Guards live in
//! memory only.
//!
//! An offset commit in a transaction is verified before its coordinator hears of it
//! ([`PartitionLog::verify_transaction`]). The batch that it leads to does not wait here.
//!
//! Each waiting batch belongs to a request in progress, which bounds them as it bounds the queue. They are in the row
//! *queued* of the table in [`append`](crate::storage::log::append): not acknowledged, visible to nobody, gone after a
//! crash.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;

use corelane_coordinators::coordinator::TransactionVerification;
use corelane_core::base::{ProducerEpoch, ProducerId};
use corelane_core::log::producers::VerificationGuard;
use corelane_core::partition::Leadership;
use corelane_core::protocol::ErrorCode;
use corelane_core::record::{AppendError, BatchHeader};
use corelane_core::replication::PartitionKey;

use crate::storage::log::PartitionLog;
use crate::storage::log::append::queue::QueuedBatch;
use crate::storage::log::append::results::ResultSlot;
use crate::storage::log::append::{Acks, Incoming};
use crate::storage::state::State;
use crate::sys::Sys;

/// Asks the coordinator of a transactional id whether a partition takes part in its transaction.
pub(crate) type VerifyWithCoordinator =
    Rc<dyn Fn(TransactionVerification, PartitionKey) -> Pin<Box<dyn Future<Output = Result<(), ErrorCode>>>>>;

/// A transaction that is being verified.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Guarded {
    producer: ProducerId,
    epoch: ProducerEpoch,
    guard: Option<VerificationGuard>,
}

/// The batches of a partition that wait for a coordinator, by transaction.
pub(in crate::storage) struct PendingVerifications {
    waiting: RefCell<BTreeMap<Guarded, VecDeque<QueuedBatch>>>,
    /// Counted here because the partition's state is rebuilt when its log is reopened.
    last_guard: Cell<u64>,
    /// The guards up to this one were lost when the partition's state was rebuilt.
    last_lost_guard: Cell<u64>,
    verify_with_coordinator: VerifyWithCoordinator,
}

impl PendingVerifications {
    pub(in crate::storage) fn new(verify_with_coordinator: VerifyWithCoordinator) -> Self {
        Self {
            waiting: RefCell::default(),
            last_guard: Cell::new(0),
            last_lost_guard: Cell::new(0),
            verify_with_coordinator,
        }
    }

    /// Notes that the partition's state was rebuilt from its files, which have no guards.
    pub(in crate::storage::log) fn note_guards_lost(&self) {
        self.last_lost_guard.set(self.last_guard.get());
    }

    /// Adds a batch behind those of its transaction. True if it is the first of them.
    fn add(&self, guarded: Guarded, queued: QueuedBatch) -> bool {
        let mut waiting = self.waiting.borrow_mut();
        let waiting = waiting.entry(guarded).or_default();
        waiting.push_back(queued);
        waiting.len() == 1
    }

    fn take(&self, guarded: Guarded) -> VecDeque<QueuedBatch> {
        self.waiting.borrow_mut().remove(&guarded).unwrap_or_default()
    }

    /// Maps PRODUCER_FENCED to INVALID_PRODUCER_EPOCH: producers give up after the former, but continue with a newer
    /// epoch after the latter.
    async fn call_coordinator(
        &self,
        verification: TransactionVerification,
        partition: PartitionKey,
    ) -> Result<(), ErrorCode> {
        let answer = (self.verify_with_coordinator)(verification, partition).await;
        answer.map_err(|code| match code {
            ErrorCode::PRODUCER_FENCED => ErrorCode::INVALID_PRODUCER_EPOCH,
            code => code,
        })
    }
}

impl<S: Sys> PartitionLog<S> {
    /// Appends like [`append`](Self::append), after the batch's transaction was verified if that is necessary.
    pub(crate) fn append_verified(
        self: &Rc<Self>,
        batch: Incoming,
        verification: Option<TransactionVerification>,
        acks: Acks,
        follows: bool,
        result: ResultSlot,
    ) {
        let queued = QueuedBatch { follows, ..self.queued(batch, acks, result) };
        match verification {
            Some(verification) if self.needs_verification(&queued, &verification) => {
                self.hold_back(verification, queued)
            }
            _ => self.enqueue(queued),
        }
    }

    /// Verifies a transaction before anything of it is written here, unless it is open or verified already.
    pub(crate) async fn verify_transaction(&self, verification: TransactionVerification) -> Result<(), ErrorCode> {
        let TransactionVerification { producer, epoch, adds, .. } = verification;
        if !self.machine.borrow().must_verify_producer(producer, epoch, adds) {
            return Ok(());
        }
        let guarded = self.take_guard(&verification);
        self.verification.call_coordinator(verification, self.key).await?;
        // Another commit of the same transaction may have begun it meanwhile.
        if !self.machine.borrow().must_verify_producer(producer, epoch, adds) {
            return Ok(());
        }
        self.accept_answer(guarded).map_err(|error| match error.code {
            ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::KAFKA_STORAGE_ERROR => ErrorCode::NOT_COORDINATOR,
            code => code,
        })
    }

    /// Lets a transaction continue here without asking its coordinator.
    pub(crate) fn trust_transaction(&self, producer: ProducerId, epoch: ProducerEpoch) {
        self.machine.change(|machine| machine.verify(producer, epoch));
    }

    /// Ends the verification of a transaction, as its marker would.
    pub(crate) fn end_verification(&self, producer: ProducerId, epoch: ProducerEpoch) {
        self.machine.change(|machine| machine.end_verification(producer, epoch));
    }

    fn needs_verification(&self, queued: &QueuedBatch, verification: &TransactionVerification) -> bool {
        let TransactionVerification { producer, epoch, adds, .. } = *verification;
        let machine = self.machine.borrow();
        let guarded = Guarded { producer, epoch, guard: machine.producers().guard(producer, epoch) };
        let begins = |header: BatchHeader| machine.must_verify(&header, adds);
        self.verification.waiting.borrow().contains_key(&guarded) || queued.header().is_some_and(begins)
    }

    fn take_guard(&self, verification: &TransactionVerification) -> Guarded {
        let TransactionVerification { producer, epoch, adds, .. } = *verification;
        let fresh = VerificationGuard(self.verification.last_guard.get() + 1);
        self.verification.last_guard.set(fresh.0);
        Guarded {
            producer,
            epoch,
            guard: self.machine.change(|machine| machine.guard_verification(producer, epoch, adds, fresh)),
        }
    }

    fn hold_back(self: &Rc<Self>, verification: TransactionVerification, queued: QueuedBatch) {
        let guarded = self.take_guard(&verification);
        if let Some(header) = queued.header() {
            self.machine.change(|machine| machine.await_verification(&header, verification.adds));
        }
        if self.verification.add(guarded, queued) {
            self.sys.spawn("claim", Rc::clone(self).verify_waiting(verification, guarded));
        }
    }

    /// Queues or refuses the waiting batches of a transaction, as its coordinator says.
    async fn verify_waiting(self: Rc<Self>, verification: TransactionVerification, guarded: Guarded) {
        let answer = self.verification.call_coordinator(verification, self.key).await;
        let waiting = self.verification.take(guarded);
        match answer.map_err(|code| self.not_in_transaction(code)).and_then(|()| self.accept_answer(guarded)) {
            Ok(()) => waiting.into_iter().for_each(|queued| self.enqueue(queued)),
            Err(error) => waiting.into_iter().for_each(|queued| queued.refuse(error.clone())),
        }
    }

    /// Lets a transaction begin that its coordinator has confirmed, unless it has ended since the request was sent.
    fn accept_answer(&self, Guarded { producer, epoch, guard }: Guarded) -> Result<(), AppendError> {
        // A log loses its guards when it is truncated or a write fails. The producer can try again then.
        if matches!(self.machine.borrow().leadership(), Leadership::Theirs(_)) {
            return Err(self.led_elsewhere());
        }
        if self.state.get() != State::Serving {
            return Err(self.unavailable());
        }
        if guard.is_some_and(|guard| guard.0 <= self.verification.last_lost_guard.get()) {
            let message = format!("{} was opened again while the transaction was being verified", self.name);
            return Err(AppendError::new(ErrorCode::KAFKA_STORAGE_ERROR, message));
        }
        let checked = self.machine.borrow().producers().check_guard(producer, epoch, guard);
        checked.map_err(|code| self.not_in_transaction(code))?;
        self.trust_transaction(producer, epoch);
        Ok(())
    }

    fn not_in_transaction(&self, code: ErrorCode) -> AppendError {
        AppendError::new(code, format!("{} does not take part in the transaction: {code}", self.name))
    }
}
