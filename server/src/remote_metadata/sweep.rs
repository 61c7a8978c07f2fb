//! Deletes the remote segments of deleted topics.
//!
//! Each broker sweeps the metadata partitions that it leads, so a new leader continues from the records alone.
//! [`corelane_core::remote::sweep`] decides.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::{PartitionIndex, TopicId};
use corelane_core::compact::CompactCollect;
use corelane_core::limits::{
    REMOTE_SWEEP_CALLS_MAX, REMOTE_SWEEP_INTERVAL_MS_MAX, REMOTE_SWEEP_INTERVAL_MS_MIN, REMOTE_SWEEP_SEGMENTS_MAX,
};
use corelane_core::partition::Leadership;
use corelane_core::remote::objects::{ObjectKeys, marker_key};
use corelane_core::remote::records::RemoteRecord;
use corelane_core::remote::segment::{RemoteSegment, SegmentState};
use corelane_core::remote::store::{StoreCall, StoreError};
use corelane_core::remote::sweep::Step;

use super::RemoteMetadata;
use crate::shard::ShardSys;
use crate::storage::{Freshness, MetadataUnavailable, PartitionKey, RemoteTier};
use crate::task_sync::{first_of, for_each_at_most};

/// A partition with segments whose topic is not in this node's image.
struct Orphan {
    /// The metadata partition that lists them.
    listed_in: PartitionIndex,
    partition: PartitionKey,
    topic: Arc<str>,
}

#[derive(Debug, thiserror::Error)]
enum SweepError {
    #[error(transparent)]
    Metadata(#[from] MetadataUnavailable),
    #[error(transparent)]
    Store(#[from] StoreError),
}

type Steps = [(Step, Arc<RemoteSegment>)];

impl<S: ShardSys> RemoteMetadata<S> {
    pub(super) async fn keep_sweeping(self: Rc<Self>, interval_ms: u64) {
        let sys = &self.shard.sys;
        let Some(tier) = &self.shard.storage.remote_tier else { return };
        let interval_ms = interval_ms.clamp(REMOTE_SWEEP_INTERVAL_MS_MIN, REMOTE_SWEEP_INTERVAL_MS_MAX);
        let mut deleted = self.tiered_topic_deleted.next();
        let mut is_failing = false;
        loop {
            let due = sys.now().plus_ms(interval_ms);
            sys.sleep_until(sys.now().plus_ms(REMOTE_SWEEP_INTERVAL_MS_MIN)).await;
            first_of(deleted, sys.sleep_until(due)).await;
            deleted = self.tiered_topic_deleted.next();
            if self.shard.stopping.get() {
                return;
            }
            let failure = Box::pin(self.sweep(tier)).await.err().filter(|_| !self.shard.stopping.get());
            if let Some(error) = failure.as_ref().filter(|_| !is_failing) {
                tracing::warn!(%error, "unwanted remote segments could not be deleted; that is tried again");
            }
            is_failing = failure.is_some();
        }
    }

    async fn sweep(self: &Rc<Self>, tier: &RemoteTier<S>) -> Result<(), SweepError> {
        self.forget_empty_histories();
        let indexes = self.shape.get().into_iter().flat_map(|shape| shape.indexes());
        let led: Vec<_> = indexes.filter(|index| self.leads(*index)).collect();
        let outcomes = self.catch_up_all(&led, Freshness::Current).await;
        let mut orphans = Vec::new();
        for (index, _) in led.into_iter().zip(outcomes).filter(|(_, outcome)| outcome.is_ok()) {
            self.find_orphans(index, &mut orphans);
            self.shard.sys.pace().await;
        }
        self.gather_evidence(orphans.iter().map(|orphan| orphan.partition.topic).collect_set()).await;
        let mut failure = None;
        let mut unwritable = BTreeSet::new();
        for orphan in orphans {
            if unwritable.contains(&orphan.listed_in) {
                continue;
            }
            match self.sweep_partition(tier, &orphan).await {
                Ok(()) => self.shard.sys.pace().await,
                Err(error @ SweepError::Store(_)) => failure = Some(error),
                Err(error) => {
                    unwritable.insert(orphan.listed_in);
                    failure = Some(error);
                }
            }
        }
        failure.map_or(Ok(()), Err)
    }

    fn forget_empty_histories(&self) {
        let catalog = self.catalog();
        for replay in self.replays.borrow_mut().values_mut() {
            replay.histories.forget_empty(&|partition| !catalog.has_partition(partition));
        }
    }

    fn leads(&self, index: PartitionIndex) -> bool {
        let catalog = self.catalog();
        let Ok(Some(shape)) = self.known_topic(&catalog) else { return false };
        let leadership = catalog.leadership(PartitionKey { topic: shape.id, index });
        matches!(leadership, Leadership::Ours(_)) && !self.shard.stopping.get()
    }

    fn find_orphans(&self, listed_in: PartitionIndex, orphans: &mut Vec<Orphan>) {
        let catalog = self.catalog();
        self.with_replay(listed_in, |replay| {
            let unwanted = replay.histories.iter().filter(|(key, ..)| catalog.image.topic_by_id(key.topic).is_none());
            orphans.extend(unwanted.map(|(partition, topic, _)| Orphan {
                listed_in,
                partition,
                topic: Arc::clone(topic),
            }));
        });
    }

    /// Asks the controller about those of these topics that are not known to be deleted.
    async fn gather_evidence(&self, mut topics: BTreeSet<TopicId>) {
        let sys = &self.shard.sys;
        self.evidence.borrow_mut().forget(&topics, sys.now());
        topics.retain(|topic| !self.evidence.borrow().is_deleted(*topic));
        if !topics.is_empty() {
            let Some(current) = self.shard.current_catalog().await else { return };
            topics.retain(|topic| current.topic_by_id(*topic).is_none());
        }
        self.evidence.borrow_mut().confirm(&topics, sys.now());
    }

    async fn sweep_partition(self: &Rc<Self>, tier: &RemoteTier<S>, orphan: &Orphan) -> Result<(), SweepError> {
        let sys = &self.shard.sys;
        let topic = orphan.partition.topic;
        if self.catalog().image.topic_by_id(topic).is_some() {
            return Ok(());
        }
        let verdict = self.evidence.borrow().verdict(topic);
        let history = self.with_replay(orphan.listed_in, |replay| replay.histories.of(orphan.partition));
        let now = sys.wall();
        let mut steps = Vec::new();
        for segment in history.segments() {
            steps.extend(verdict.step(segment, now).map(|step| (step, Arc::clone(segment))));
            sys.pace_small_step().await;
        }
        let mut failure = None;
        for steps in steps.chunks(REMOTE_SWEEP_SEGMENTS_MAX) {
            let finished = history.segments().rfind(|segment| segment.state == SegmentState::CopyFinished);
            self.check_marker(tier, finished.map(|it| tier.keys(&orphan.topic, orphan.partition, it))).await?;
            if !self.leads(orphan.listed_in) {
                return Ok(());
            }
            self.record(orphan, steps, SegmentState::DeletionStarted).await?;
            let (deleted, error) = delete_objects(tier, orphan, steps).await;
            failure = error.or(failure);
            if deleted.is_empty() {
                break;
            }
            self.check_marker(tier, None).await?;
            self.record(orphan, &deleted, SegmentState::DeletionFinished).await?;
        }
        if let Some(error) = failure {
            return Err(error.into());
        }
        let segments = steps.iter().filter(|(step, _)| *step == Step::Delete).count();
        if segments > 0 {
            let partition = format!("{}-{}", orphan.topic, orphan.partition.index);
            tracing::info!(%partition, segments, "deleted the remote segments of a topic that is gone");
        }
        Ok(())
    }

    /// A deletion in an empty mount point or in another bucket succeeds, and would leave the objects for ever.
    /// A store that only Kafka has written to gets its marker if it has the manifest of `witness`.
    async fn check_marker(&self, tier: &RemoteTier<S>, witness: Option<ObjectKeys>) -> Result<(), StoreError> {
        let key = marker_key(&tier.store.key_prefix, &self.shard.cluster_id());
        let history = self.shard.history_id();
        if tier.has_marker(key.clone(), history.as_deref()).await? {
            return Ok(());
        }
        if let Some(witness) = witness
            && tier.has(witness.manifest).await?
        {
            return tier.put_marker(key, history.as_deref()).await;
        }
        let error = StoreError::foreign(&tier.store, &key);
        tier.counters.deletions.note(key, self.shard.sys.now(), Some(error.to_string()));
        Err(error)
    }

    async fn record(self: &Rc<Self>, orphan: &Orphan, steps: &Steps, state: SegmentState) -> Result<(), SweepError> {
        let broker = self.shard.settings.config.node_id;
        let now = self.shard.sys.wall();
        let due = steps.iter().filter(|(step, segment)| *step == Step::Delete && segment.state < state);
        let records: Vec<_> = due
            .map(|(_, segment)| RemoteRecord {
                topic: orphan.topic.to_string(),
                partition: orphan.partition,
                change: segment.update(state, broker, now),
            })
            .collect();
        if !records.is_empty() {
            Box::pin(self.append(records)).await?;
        }
        Ok(())
    }
}

/// Returns the steps whose objects are gone, and the error of another one.
async fn delete_objects<S: ShardSys>(
    tier: &RemoteTier<S>,
    orphan: &Orphan,
    steps: &Steps,
) -> (Vec<(Step, Arc<RemoteSegment>)>, Option<StoreError>) {
    let deleted = &RefCell::new(Vec::new());
    let failure = &RefCell::new(None);
    let delete = move |(step, segment): (Step, Arc<RemoteSegment>)| async move {
        let keys = tier.keys(&orphan.topic, orphan.partition, &segment);
        // The manifest goes first, so that no reader finds one without its records.
        match tier.call(StoreCall::Delete { keys: vec![keys.manifest, keys.indexes, keys.log] }).await {
            Ok(_) => deleted.borrow_mut().push((step, segment)),
            Err(error) => *failure.borrow_mut() = Some(error),
        }
    };
    for_each_at_most(REMOTE_SWEEP_CALLS_MAX, steps.to_vec(), delete).await;
    (deleted.take(), failure.take())
}
