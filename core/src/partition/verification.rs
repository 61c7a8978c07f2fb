//! The transactions of a partition that must be confirmed by their coordinators before they begin (KIP-890).

use super::Partition;
use crate::base::{ProducerEpoch, ProducerId};
use crate::log::producers::VerificationGuard;
use crate::record::BatchHeader;

impl Partition {
    /// Whether a transaction of its producer begins here with this batch, and the coordinator has not said that it may. With
    /// `adds` the coordinator learns by being asked that the partition takes part: then it is asked whatever the settings say.
    #[must_use]
    pub fn must_verify(&self, header: &BatchHeader, adds: bool) -> bool {
        (adds || self.settings.verifies_transactions)
            && self.producers.begins_transaction(header)
            && !self.producers.is_verified(header)
    }

    /// The same for what a producer will write next, whatever that is.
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

    /// The coordinator is being asked about a batch. None behind it may come first.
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
