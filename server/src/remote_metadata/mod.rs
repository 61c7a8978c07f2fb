//! Reads and writes `__remote_log_metadata`, on shard 0.
//!
//! A partition of that topic is read when somebody asks for a history in it, and stays in memory. Local segments are
//! deleted because of these histories, so each is either complete or refused. The design is in
//! docs/internals/remote-metadata.md.

mod ahead;
mod failures;
mod leader;
mod reading;
mod runs;
mod sweep;
mod topic;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::PartitionIndex;
use corelane_core::limits::{REMOTE_METADATA_FAILURE_MS, REMOTE_SAMPLE_SEGMENTS_MAX, REMOTE_SEGMENTS_MAX};
use corelane_core::metadata::MetadataDelta;
use corelane_core::remote::METADATA_TOPIC;
use corelane_core::remote::records::{RemoteRecord, metadata_partition, take_batch};
use corelane_core::remote::replay::have_taken_effect;
use corelane_core::remote::segment::{SegmentChange, SegmentState};
use corelane_core::remote::sweep::Evidence;

use self::failures::{Failures, Subject};
use self::leader::Connections;
use self::reading::Replay;
use self::runs::{Job, Runs};
use self::topic::Shape;
pub(crate) use self::topic::creatable;
use crate::catalog::Catalog;
use crate::shard::{Shard, ShardCatalog, ShardSys};
use crate::storage::{Freshness, HistoryResult, MetadataUnavailable, PartitionKey, SampledSegment};
use crate::sys::Class;
use crate::task_sync::{Signal, all_of};

type Outcome<T = ()> = Result<T, MetadataUnavailable>;

/// The node's copy of the metadata topic.
pub(crate) struct RemoteMetadata<S: ShardSys> {
    shard: Rc<Shard<S>>,
    /// The topic as this process first saw it.
    shape: Cell<Option<Shape>>,
    replays: RefCell<BTreeMap<PartitionIndex, Replay>>,
    runs: RefCell<BTreeMap<Job, Runs>>,
    connections: Connections<S>,
    failures: RefCell<Failures>,
    evidence: RefCell<Evidence>,
    tiered_topic_deleted: Signal,
}

impl<S: ShardSys> RemoteMetadata<S> {
    pub(crate) fn new(shard: &Rc<Shard<S>>) -> Rc<Self> {
        Rc::new(Self {
            shard: Rc::clone(shard),
            shape: Cell::default(),
            replays: RefCell::default(),
            runs: RefCell::default(),
            connections: Connections::default(),
            failures: RefCell::default(),
            evidence: RefCell::default(),
            tiered_topic_deleted: Signal::default(),
        })
    }

    /// Starts the periodic tasks, if this is a broker with tiered storage.
    pub(crate) fn start(self: &Rc<Self>) {
        let config = &self.shard.settings.config;
        if let Some(remote) = config.remote.as_ref().filter(|_| config.is_broker) {
            let sys = &self.shard.sys;
            sys.spawn_as(Class::Background, "remote metadata checks", Rc::clone(self).keep_checking());
            sys.spawn_as(Class::Background, "remote sweep", Rc::clone(self).keep_sweeping(remote.task_interval_ms));
        }
    }

    /// Follows a new catalog of the shard.
    pub(crate) fn metadata_changed(&self, before: &Catalog, catalog: &Catalog, delta: &MetadataDelta) {
        if self.shard.storage.remote_tier.is_none() {
            return;
        }
        self.connections.metadata_changed(&catalog.image);
        self.shape.set(self.shape.get().or_else(|| Shape::of(catalog)));
        let gone = delta.topics.iter().filter(|change| catalog.topic_by_id(change.id).is_none());
        for topic in gone.filter_map(|change| before.topic_by_id(change.id)) {
            self.evidence.borrow_mut().note_deleted(topic.image.id, self.shard.sys.recent());
            if topic.settings.log.tiering.is_some() {
                self.tiered_topic_deleted.raise();
            }
        }
    }

    /// The remote segments of a partition.
    pub(crate) async fn history(self: &Rc<Self>, partition: PartitionKey, freshness: Freshness) -> HistoryResult {
        let index = metadata_partition(partition, self.topic().await?.partitions);
        if freshness == Freshness::Uncommitted {
            let history = self.with_replay(index, |replay| Some(replay.uncommitted.as_ref()?.histories.of(partition)));
            return history.ok_or_else(|| in_partition(index, "no uncommitted records were read"));
        }
        self.catch_up(index, freshness).await?;
        Ok(self.with_replay(index, |replay| replay.histories.of(partition)))
    }

    /// Appends records of one partition with `acks=all`, and reads them back. Returns the history that has them. After
    /// an error, any of them may still take effect.
    pub(crate) async fn append(self: &Rc<Self>, records: Vec<RemoteRecord>) -> HistoryResult {
        let partition = records.first().map(|record| record.partition);
        let partition = partition.filter(|first| records.iter().all(|record| record.partition == *first));
        let partition =
            partition.ok_or_else(|| MetadataUnavailable("an append needs records of one partition".into()))?;
        let index = metadata_partition(partition, self.topic().await?.partitions);
        // Records that cannot be read back would only pile up.
        self.catch_up(index, Freshness::WithinMs(REMOTE_METADATA_FAILURE_MS)).await?;
        let written = self.write(index, &records).await;
        self.note(Subject::Write(index), &written);
        written?;
        self.catch_up(index, Freshness::Current).await?;
        let history = self.with_replay(index, |replay| replay.histories.of(partition));
        if have_taken_effect(&records, &history) {
            return Ok(history);
        }
        Err(in_partition(index, "a record has had no effect, because another broker has changed its segment"))
    }

    /// A few finished copies of topics that exist, with the topics' names. There are none only if no topic has any.
    pub(crate) async fn sample(self: &Rc<Self>) -> Result<Vec<SampledSegment>, MetadataUnavailable> {
        let indexes: Vec<_> = self.topic().await?.indexes().collect();
        let outcomes = self.catch_up_all(&indexes, Freshness::Current).await;
        let catalog = self.catalog();
        let mut sample = Vec::new();
        for (index, _) in indexes.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok()) {
            self.with_replay(*index, |replay| {
                let wanted = replay.histories.iter().filter(|(key, ..)| catalog.has_partition(*key));
                let newest = wanted.filter_map(|(key, topic, history)| {
                    let segment = history.segments().rfind(|it| it.state == SegmentState::CopyFinished)?;
                    Some(SampledSegment { topic: topic.to_string(), partition: key, segment: Arc::clone(segment) })
                });
                sample.extend(newest.take(REMOTE_SAMPLE_SEGMENTS_MAX - sample.len()));
            });
        }
        match outcomes.into_iter().find_map(Result::err) {
            Some(error) if sample.is_empty() => Err(error),
            _ => Ok(sample),
        }
    }

    async fn catch_up_all(self: &Rc<Self>, indexes: &[PartitionIndex], freshness: Freshness) -> Vec<Outcome> {
        all_of(indexes.iter().map(|index| self.catch_up(*index, freshness)).collect()).await
    }

    async fn write(&self, index: PartitionIndex, mut records: &[RemoteRecord]) -> Outcome {
        let adds = records.iter().filter(|record| matches!(record.change, SegmentChange::Add(_))).count();
        if let Some(tier) = &self.shard.storage.remote_tier {
            tier.counters.listed_segments.set(self.segments());
        }
        if adds > 0 && self.segments() + adds > REMOTE_SEGMENTS_MAX {
            return Err(MetadataUnavailable(format!(
                "{METADATA_TOPIC} lists {REMOTE_SEGMENTS_MAX} remote segments, and a broker holds no more; lower the \
                 retention of tiered topics, and raise their segment.bytes and local.retention.ms"
            )));
        }
        while !records.is_empty() {
            let batch =
                take_batch(&mut records, self.shard.sys.wall()).map_err(|error| MetadataUnavailable(error.0))?;
            // A replay drops a record that a retry has repeated.
            self.with_retries(index, &|leader| Box::pin(self.produce(leader, batch.clone()))).await?;
        }
        Ok(())
    }

    /// The newest metadata that any shard has. A caller on another shard may be ahead of this shard's catalog.
    fn catalog(&self) -> ShardCatalog {
        self.shard.newest_catalog()
    }
}

fn in_partition(index: PartitionIndex, cause: &str) -> MetadataUnavailable {
    MetadataUnavailable(format!("{METADATA_TOPIC}-{index}: {cause}"))
}
