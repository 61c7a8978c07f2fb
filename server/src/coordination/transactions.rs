//! Runs transaction coordinators, and sends their markers.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;

use corelane_coordinators::coordinator::{AppendId, Now, RequestId, TransactionVerification};
use corelane_coordinators::transaction::{
    Answer, Effect, FreshIds, ListFilter, MarkerRequest, MarkerResult, ProducerIdAndEpoch, Request,
    TRANSACTION_TOPIC_NAME, TopicPartition, TransactionCoordinator, TransactionLoadReport, TransactionLoader,
    TransactionSettings, TransactionVersion,
};
use corelane_core::base::{LeaderEpoch, Monotonic, NodeId, Offset, PartitionIndex, ShardId};
use corelane_core::metadata::{TRANSACTION_VERSION, quoted};
use corelane_core::protocol::messages::list_transactions_response::TransactionState;
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::record::{Batch, EndMarker};

use super::events::free_parts;
use super::{Coordination, Coordinator, Machine, Step, load_error};
use crate::catalog::{Catalog, Topic};
use crate::inter_node::peer_queue::Replicas;
use crate::shard::ShardSys;
use crate::shard::calls::{Transaction, TransactionCall, WriteMarkers};
use crate::storage::{MarkerItem, PartitionKey};
use crate::sys::Class;
use crate::task_sync::all_of;

/// The results of markers that one event reports to the machine.
const RESULTS_PER_EVENT: usize = 32;

impl<S: ShardSys> Machine<S> for TransactionCoordinator {
    const KIND: &'static str = "transactions";
    type Settings = TransactionSettings;
    type Loader = TransactionLoader;
    type Report = TransactionLoadReport;
    type Context = ();
    type Request = Request;
    type Answer = Answer;
    type Effect = Effect;
    type Other = MarkerRequest;

    fn settings(coordination: &Coordination<S>, topic: &Topic) -> Self::Settings {
        let catalog = coordination.shard.catalog();
        let version = TransactionVersion::of_level(catalog.image.feature_level(TRANSACTION_VERSION));
        TransactionSettings::of(&catalog.broker, version, topic.settings.append.max_message_bytes)
    }

    fn loader(settings: Self::Settings, epoch: LeaderEpoch) -> Self::Loader {
        TransactionLoader::new(settings, epoch.0)
    }

    async fn load(_: &S, loader: &mut Self::Loader, batch: &Batch) -> io::Result<()> {
        loader.batch(batch).map_err(load_error)
    }

    fn finish(loader: Self::Loader, now: Now) -> (Self, TransactionLoadReport, Vec<Effect>) {
        loader.finish(now)
    }

    fn set_settings(&mut self, settings: Self::Settings) {
        Self::set_settings(self, settings);
    }

    fn handle(&mut self, now: Now, id: RequestId, (): &(), request: Request, ids: FreshIds<'_>) -> Vec<Effect> {
        let effects = Self::handle(self, now, id, &request, ids);
        if let Some(id) = self.size_warning.take(now) {
            tracing::warn!(
                transactional_id = ?quoted(&id),
                "a transaction does not fit into a batch, so its producer gets UNKNOWN_SERVER_ERROR; raise \
                 max.message.bytes of __transaction_state"
            );
        }
        if self.limit_warning.take(now) {
            tracing::warn!(
                bytes = self.state_bytes(),
                "a partition of __transaction_state has reached its limit of transaction state, so transactions \
                 cannot add partitions; end open transactions"
            );
        }
        effects
    }

    fn request_cost(&self, _: &dyn Fn() -> Now, (): &(), request: &Request) -> usize {
        Self::request_cost(self, request)
    }

    fn append_cost(&self, id: AppendId) -> usize {
        Self::append_cost(self, id).max(1)
    }

    /// The partition's guard copes with a confirmation that its marker has overtaken.
    fn may_delay(answer: &Answer) -> bool {
        matches!(answer, Answer::AddPartitionImplicitly(_))
    }

    fn waits_for_clients(_: &Request) -> bool {
        false
    }

    fn refuse((): &(), request: &Request, code: ErrorCode) -> Answer {
        request.refuse(code)
    }

    fn on_append(&mut self, now: Now, id: AppendId, result: Result<Offset, ErrorCode>) -> Vec<Effect> {
        Self::on_append(self, now, id, result)
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        Self::next_deadline(self)
    }

    fn on_time(&mut self, now: Now, ids: FreshIds<'_>) -> Vec<Effect> {
        Self::on_time(self, now, ids)
    }

    fn free_later(&mut self, sys: &S, _: Now) {
        free_parts(sys, self.take_entries());
    }

    fn resign(self, _: Now) -> Vec<Effect> {
        Self::resign(self)
    }

    fn step(effect: Effect) -> Step<Answer, MarkerRequest> {
        match effect {
            Effect::Append(append) => Step::Append(append),
            Effect::Answer(id, answer) => Step::Answer(id, answer),
            Effect::MarkerRequest(mark) => Step::Other(mark),
        }
    }

    fn perform(coordinator: &Rc<Coordinator<S, Self>>, mark: MarkerRequest) {
        let this = Rc::clone(coordinator);
        coordinator.sys.spawn_as(Class::Light, "markers", this.mark(mark));
    }
}

impl<S: ShardSys> Coordinator<S, TransactionCoordinator> {
    pub(crate) fn used_percent(&self) -> u64 {
        self.percent_by(TransactionCoordinator::used_percent)
    }

    /// As [`TransactionCoordinator::list`]. It fails if the coordinator does not serve, or no longer does.
    pub(super) async fn list(
        self: &Rc<Self>,
        filter: Rc<ListFilter>,
        from: KafkaString,
    ) -> Result<(Vec<TransactionState>, Option<KafkaString>), ErrorCode> {
        let now = self.now();
        match (self.inspect(move |machine| machine.list(now, &filter, &from)).await, self.refusal()) {
            (Some(listed), None) => Ok(listed),
            (_, Some(code @ ErrorCode::COORDINATOR_NOT_AVAILABLE)) => Err(code),
            // Clients repeat a list after this code, but not after NOT_COORDINATOR.
            _ => Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS),
        }
    }

    /// Sends markers to the owners of the partitions, and reports each result to the machine.
    async fn mark(self: Rc<Self>, mut mark: MarkerRequest) {
        let Some(coordination) = self.coordination.upgrade() else { return };
        let shard = &coordination.shard;
        let MarkerRequest { producer, committed, coordinator_epoch, version, .. } = mark;
        let catalog = shard.catalog();
        let newest = shard.newest_catalog();
        let mut unknown = Vec::new();
        let mut elsewhere: BTreeMap<(NodeId, Replicas), BTreeSet<TopicPartition>> = BTreeMap::new();
        let mut by_owner: BTreeMap<ShardId, (Vec<TopicPartition>, Vec<MarkerItem>)> = BTreeMap::new();
        for partition in std::mem::take(&mut mark.partitions) {
            self.sys.pace_small_step().await;
            // A newer catalog may have another topic under this name.
            let Some(key) = key_in(&catalog, &partition).filter(|key| key_in(&newest, &partition) == Some(*key)) else {
                unknown.push(partition);
                continue;
            };
            if let Some(leader) = shard.other_leader(key) {
                elsewhere.entry(leader).or_default().insert(partition);
                continue;
            }
            let item = MarkerItem {
                partition: key,
                producer: producer.id,
                epoch: producer.epoch,
                marker: EndMarker { committed, coordinator_epoch },
                raises_epoch: version.raises_epoch(),
            };
            let (names, items) = by_owner.entry(shard.owner_of(key)).or_default();
            names.push(partition);
            items.push(item);
        }
        // A successor may have completed the transaction meanwhile.
        if !self.is_serving() {
            return;
        }
        // Separate tasks, so that a slow leader or follower delays only its own partitions.
        for ((leader, replicas), partitions) in elsewhere {
            let mark = MarkerRequest { partitions, ..mark.clone() };
            self.sys.spawn("markers of another broker", Rc::clone(&self).mark_elsewhere(leader, replicas, mark));
        }
        if !unknown.is_empty() {
            let id = mark.transactional_id.clone();
            self.sys.spawn("markers of unknown partitions", Rc::clone(&self).note_unknown(id, unknown));
        }
        let writes = by_owner.into_iter().map(|(owner, (names, items))| {
            let shard = Rc::clone(shard);
            async move {
                let results = shard.call(owner, WriteMarkers(items, None, None)).await;
                names.into_iter().zip(results)
            }
        });
        let results = all_of(writes.collect()).await;
        let mut marked = results.into_iter().flatten().map(|(partition, result)| (partition, marked(result)));
        self.note_marked(&mark.transactional_id, &mut marked).await;
    }

    /// Reports partitions that this shard does not know. Only a deleted one needs no marker.
    async fn note_unknown(self: Rc<Self>, transactional_id: KafkaString, partitions: Vec<TopicPartition>) {
        let Some(coordination) = self.coordination.upgrade() else { return };
        let current = coordination.shard.current_catalog().await;
        let mut results = partitions.into_iter().map(|partition| {
            let is_gone = current.as_ref().is_some_and(|current| key_in(current, &partition).is_none());
            (partition, if is_gone { MarkerResult::Gone } else { MarkerResult::NotYet })
        });
        self.note_marked(&transactional_id, &mut results).await;
    }

    /// Reports the results of marker writes to the machine.
    pub(super) async fn note_marked(
        self: &Rc<Self>,
        transactional_id: &KafkaString,
        all: &mut dyn Iterator<Item = (TopicPartition, MarkerResult)>,
    ) {
        loop {
            let some: Vec<_> = (&mut *all).take(RESULTS_PER_EVENT).collect();
            let is_last = some.len() < RESULTS_PER_EVENT;
            let id = transactional_id.clone();
            self.advance(move |machine, now| {
                some.into_iter()
                    .flat_map(|(partition, marked)| machine.on_marked(now, &id, &partition, marked))
                    .collect()
            });
            if is_last {
                return;
            }
            self.sys.pace().await;
        }
    }
}

impl<S: ShardSys> Coordination<S> {
    /// Sends a request to the shard that coordinates a transactional id.
    pub(crate) async fn call_transaction_coordinator(
        self: &Rc<Self>,
        transactional_id: &str,
        request: Request,
    ) -> Answer {
        let Some((partition, owner)) = self.transaction_coordinator(transactional_id) else {
            return request.refuse(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        };
        let call = Transaction(Box::new(TransactionCall { partition, request }));
        *self.shard.call(owner, call).await
    }

    /// The partition that a transactional id maps to, and the shard that coordinates it. `None` until the first search
    /// for a coordinator has created the topic.
    pub(crate) fn transaction_coordinator(&self, transactional_id: &str) -> Option<(PartitionIndex, ShardId)> {
        self.shard.coordinator_of(TRANSACTION_TOPIC_NAME, transactional_id)
    }

    /// Verifies that a partition is in a transaction, or adds it if the client leaves that to the broker (KIP-890).
    pub(crate) async fn verify_partition(
        self: Rc<Self>,
        verification: TransactionVerification,
        partition: PartitionKey,
    ) -> Result<(), ErrorCode> {
        let catalog = self.shard.newest_catalog();
        let topic = catalog.topic_by_id(partition.topic).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
        let partition = TopicPartition { topic: topic.image.name.to_string().into(), index: partition.index };
        match self.other_transaction_coordinator(&verification.transactional_id) {
            Some(coordinator) => self.verify_elsewhere(coordinator, &verification, &partition).await,
            None => self.verify_here(verification, partition).await,
        }
    }

    /// As [`verify_partition`](Self::verify_partition), for a transactional id that this broker coordinates.
    pub(crate) async fn verify_here(
        self: &Rc<Self>,
        verification: TransactionVerification,
        partition: TopicPartition,
    ) -> Result<(), ErrorCode> {
        let TransactionVerification { transactional_id, producer, epoch, adds } = verification;
        let producer = ProducerIdAndEpoch { id: producer, epoch };
        let id = transactional_id.clone();
        let request = if adds {
            let wait_ms_max = self.shard.catalog().broker.add_partition_timeout_ms();
            Request::AddPartitionImplicitly { transactional_id, producer, partition, wait_ms_max }
        } else {
            Request::VerifyPartition { transactional_id, producer, partition }
        };
        match self.call_transaction_coordinator(&id, request).await {
            Answer::AddPartitionImplicitly(answer) | Answer::VerifyPartition(answer) => answer,
            _ => unreachable!("an answer has the name of its request"),
        }
    }
}

fn key_in(catalog: &Catalog, partition: &TopicPartition) -> Option<PartitionKey> {
    let key = PartitionKey { topic: catalog.image.topic_id(&partition.topic)?, index: partition.index };
    catalog.has_partition(key).then_some(key)
}

/// Maps the result of a marker write to its meaning for the transaction.
pub(super) fn marked(result: Result<(), ErrorCode>) -> MarkerResult {
    match result {
        Ok(()) => MarkerResult::Written,
        // A later producer epoch has written there, which is only possible after this transaction has ended.
        Err(ErrorCode::INVALID_PRODUCER_EPOCH) => MarkerResult::Written,
        Err(ErrorCode::TRANSACTION_COORDINATOR_FENCED) => MarkerResult::Fenced,
        // The owner may not have opened the log yet. Only the metadata shows that a partition is deleted.
        Err(_) => MarkerResult::NotYet,
    }
}
