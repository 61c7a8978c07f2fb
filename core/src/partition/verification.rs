//! The transactions of a partition that must be confirmed by their coordinators before they begin (KIP-890).

use super::Partition;
use crate::base::{ProducerEpoch, ProducerId};
use crate::log::producers::VerificationGuard;
use crate::record::BatchHeader;

impl Partition {
    /// Whether this batch begins a transaction that the coordinator has not confirmed. With `adds`, the verification
    /// also adds the partition to the transaction, so it is needed whatever the settings are.
    #[must_use]
    pub fn must_verify(&self, header: &BatchHeader, adds: bool) -> bool {
        (adds || self.settings.verifies_transactions)
            && self.producers.begins_transaction(header)
            && !self.producers.is_verified(header)
    }

    /// Like [`must_verify`](Self::must_verify), for the producer's next batch.
    #[must_use]
    pub fn must_verify_producer(&self, producer: ProducerId, epoch: ProducerEpoch, adds: bool) -> bool {
        (adds || self.settings.verifies_transactions) && self.producers.may_begin_transaction(producer, epoch)
    }

    /// See [`guard_verification`](crate::log::producers::ProducerStates::guard_verification).
    pub fn guard_verification(
        &mut self,
        producer: ProducerId,
        epoch: ProducerEpoch,
        adds: bool,
        fresh: VerificationGuard,
    ) -> Option<VerificationGuard> {
        self.producers.guard_verification(producer, epoch, adds, fresh)
    }

    /// Records that a batch waits for verification. No later batch may overtake it.
    pub fn await_verification(&mut self, header: &BatchHeader, adds: bool) {
        self.producers.await_verification(header, adds);
    }

    /// The coordinator says that the transaction of a producer may begin here.
    pub fn verify(&mut self, producer: ProducerId, epoch: ProducerEpoch) {
        self.producers.verify(producer, epoch);
    }

    /// Has the effect on verifications that a marker with this epoch has, and writes nothing.
    pub fn end_verification(&mut self, producer: ProducerId, epoch: ProducerEpoch) {
        self.producers.end_verification(producer, epoch);
    }
}
