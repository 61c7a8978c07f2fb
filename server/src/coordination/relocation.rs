//! Moves the records of coordinators to the partitions where Kafka expects them, before any coordinator loads its log.
//!
//! Directories of the first data format have groups and transactional ids with a negative hash in other partitions
//! ([`corelane_coordinators::coordinator::relocation`]). The run file records whether they were moved. Until then
//! coordinators wait, and clients get COORDINATOR_LOAD_IN_PROGRESS.
//!
//! | step | on the device | a crash here |
//! | --- | --- | --- |
//! | copies appended to the right partition | the originals | the next start copies again; equal records change nothing |
//! | these logs synced | originals and copies | the same |
//! | originals deleted | the copies | remaining originals are not newer, and are deleted; marked tombstones are not copied |
//! | transactions updated with the new partitions of their pending offsets | | the same |
//! | the open originals aborted | the copies, pending | nothing is left to do |
//! | run file replaced | the record of the completed move | the next start skips all this |
//!
//! No commit can interfere, because no coordinator is serving. Partitions are handled one at a time, so this needs the
//! memory of two coordinators. Only a node that takes no members relocates, because it must lead all these partitions.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::{fmt, io};

use corelane_coordinators::coordinator::coordinator_partition;
use corelane_coordinators::coordinator::relocation::{
    Coordinated, Moved, MovedOffsets, Producer, Survey, batches, copies, follow_offsets, records, tombstones,
};
use corelane_coordinators::group::OFFSETS_TOPIC_NAME;
use corelane_coordinators::transaction::TRANSACTION_TOPIC_NAME;
use corelane_core::base::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use corelane_core::compact::CompactCollect;
use corelane_core::fetch_session::Wanted;
use corelane_core::limits::{COORDINATOR_LOAD_BYTES, RESUME_INTERVAL_MS};
use corelane_core::log::names::PartitionDirectory;
use corelane_core::protocol::ErrorCode;
use corelane_core::record::{Batch, EndMarker, ValidBatch};

use crate::shard::calls::{Append, CreateInternalTopic, Read, WriteMarkers};
use crate::shard::{Shard, ShardSys};
use crate::storage::{Acks, AppendItem, Incoming, MarkerItem, PartitionKey, ReadItem, RunFile};
use crate::sys::{Class, OpenMode};

/// Repairs the internal topics on shard 0, before the node accepts connections. If that fails, as on a full disk, the
/// node serves the requests that need no coordinator, and retries until it succeeds.
pub(crate) async fn begin<S: ShardSys>(shard: &Rc<Shard<S>>, run: RunFile) {
    if let Err(error) = mend(shard, &run).await {
        tracing::error!(%error, "groups and transactions wait: their records cannot be moved to where Kafka keeps them");
        let this = Rc::clone(shard);
        shard.sys.spawn_as(Class::Light, "relocation", async move {
            while !this.stopping.get() {
                this.sys.sleep_until(this.sys.now().plus_ms(RESUME_INTERVAL_MS)).await;
                if mend(&this, &run).await.is_ok() {
                    tracing::info!("records of groups and transactions could be moved after all");
                    return;
                }
            }
        });
    }
}

async fn mend<S: ShardSys>(shard: &Rc<Shard<S>>, run: &RunFile) -> io::Result<()> {
    for topic in [OFFSETS_TOPIC_NAME, TRANSACTION_TOPIC_NAME] {
        if shard.catalog().topic_by_name(topic).is_some()
            && let Err(error) = shard.call(shard.sys.control(), CreateInternalTopic(topic)).await
        {
            return Err(io::Error::other(error));
        }
    }
    relocate(shard).await?;
    let run = RunFile { is_relocated: true, ..run.clone() };
    run.write(&shard.sys, &shard.settings.data_directory).await?;
    shard.node().relocated.store(true, Ordering::Release);
    Ok(())
}

/// Moves the records that are in the wrong partition.
///
/// # Errors
/// A partition cannot be read or written. Completed moves stay, and the next call continues.
async fn relocate<S: ShardSys>(shard: &Rc<Shard<S>>) -> io::Result<()> {
    let mut moved = MovedOffsets::new();
    let mut originals = Vec::new();
    let offsets = InternalTopic::find(shard, Coordinated::Groups, OFFSETS_TOPIC_NAME).await;
    if let Some(topic) = &offsets {
        for source in topic.indexes() {
            for Follower { producer, targets, is_alone } in topic.relocate(source, &MovedOffsets::new()).await? {
                moved.entry(producer.0).or_default().extend(targets.into_iter().map(|target| (source, target)));
                if is_alone {
                    originals.push((source, producer));
                }
            }
        }
    }
    if let Some(topic) = InternalTopic::find(shard, Coordinated::Transactions, TRANSACTION_TOPIC_NAME).await {
        for source in topic.indexes() {
            topic.relocate(source, &moved).await?;
        }
    }
    if let Some(topic) = &offsets {
        topic.abort(&originals).await?;
    }
    Ok(())
}

/// A producer whose open transaction has offsets that were copied.
struct Follower {
    producer: Producer,
    /// The partitions to which its offsets may have moved.
    targets: Vec<PartitionIndex>,
    /// Nothing of its transaction stays in the old partition.
    is_alone: bool,
}

/// An internal topic, as this start finds it.
struct InternalTopic<'a, S: ShardSys> {
    shard: &'a Rc<Shard<S>>,
    kind: Coordinated,
    name: &'static str,
    id: TopicId,
    partitions: i32,
    /// First offset of each partition whose log is open.
    log_starts: BTreeMap<PartitionIndex, Offset>,
}

impl<'a, S: ShardSys> InternalTopic<'a, S> {
    async fn find(shard: &'a Rc<Shard<S>>, kind: Coordinated, name: &'static str) -> Option<Self> {
        let catalog = shard.catalog();
        let topic = catalog.topic_by_name(name)?;
        let checkpoint_offsets = shard.checkpoint_offsets(shard.all_shards()).await;
        let log_starts =
            checkpoint_offsets.into_iter().filter(|mark| mark.topic == name).map(|mark| (mark.index, mark.log_start));
        let partitions = i32::try_from(topic.image.partition_count()).ok()?;
        Some(Self { shard, kind, name, id: topic.image.id, partitions, log_starts: log_starts.collect_map() })
    }

    fn indexes(&self) -> impl Iterator<Item = PartitionIndex> + use<S> {
        (0..self.partitions).map(PartitionIndex)
    }

    fn key(&self, index: PartitionIndex) -> PartitionKey {
        PartitionKey { topic: self.id, index }
    }

    fn failed(&self, index: PartitionIndex, what: &dyn fmt::Display) -> io::Error {
        io::Error::other(format!("{}-{index}: {what}", self.name))
    }

    /// Moves the records of partition `source` that belong to other partitions.
    async fn relocate(&self, source: PartitionIndex, moved: &MovedOffsets) -> io::Result<Vec<Follower>> {
        let is_here = |id: &str| coordinator_partition(id, self.partitions) == source;
        // If pending offsets have moved, transactions that stay in this partition need an update too.
        let wanted = |id: &str| !is_here(id) || !moved.is_empty();
        let mut found = Survey::new(&wanted);
        self.read(source, &mut found).await?;
        let changed = follow_offsets(&mut found, moved).map_err(|error| self.failed(source, &error))?;
        self.append(source, &records(&found, &changed, &is_here)).await?;
        found.forget(&is_here);
        if found.is_empty() {
            return Ok(Vec::new());
        }
        let targets: Vec<PartitionIndex> = found.targets(self.partitions).into_iter().collect();
        for target in &targets {
            let goes_there = |id: &str| coordinator_partition(id, self.partitions) == *target;
            let mut there = Survey::new(&goes_there);
            self.read(*target, &mut there).await?;
            let copies = copies(self.kind, &found, &there, &goes_there);
            tracing::info!(from = source.0, to = target.0, records = copies.len(), "records of {} moved", self.name);
            self.append(*target, &copies).await?;
            self.sync(*target).await?;
        }
        self.append(source, &tombstones(self.kind, &found, self.shard.sys.wall())).await?;
        self.sync(source).await?;
        let follower = |(producer, is_alone)| Follower { producer, targets: targets.clone(), is_alone };
        Ok(found.open_producers().map(follower).collect())
    }

    /// Aborts transactions in the partitions that all their offsets have left. Elsewhere, the regular marker ends them
    /// later.
    async fn abort(&self, originals: &[(PartitionIndex, Producer)]) -> io::Result<()> {
        let catalog = self.shard.catalog();
        let epoch = |index| catalog.topic_by_id(self.id)?.image.partition(index).map(|found| found.leader_epoch);
        for (index, (producer, generation)) in originals {
            let item = MarkerItem {
                partition: self.key(*index),
                producer: *producer,
                epoch: *generation,
                marker: EndMarker { committed: false, coordinator_epoch: epoch(*index).map_or(0, |epoch| epoch.0) },
                raises_epoch: false,
            };
            let owner = self.shard.owner_of(item.partition);
            let written = self.shard.call(owner, WriteMarkers(vec![item], None, None)).await;
            if let Some(Err(code)) = written.into_iter().next() {
                return Err(self.failed(*index, &format!("an offset that was moved cannot be aborted: {code}")));
            }
            self.sync(*index).await?;
        }
        Ok(())
    }

    /// Reads a partition from its start to its end.
    async fn read(&self, index: PartitionIndex, survey: &mut Survey<'_>) -> io::Result<()> {
        let partition = self.key(index);
        let sys = &self.shard.sys;
        let log_start = self.log_starts.get(&index);
        let mut offset = *log_start.ok_or_else(|| self.failed(index, &"its log is not open"))?;
        let mut verified = Ok(());
        loop {
            let wanted = Wanted {
                offset,
                bytes_max: i32::try_from(COORDINATOR_LOAD_BYTES).unwrap_or(i32::MAX),
                current_epoch: LeaderEpoch::NONE,
                last_fetched_epoch: LeaderEpoch::NONE,
                log_start: Offset(-1),
            };
            let item = ReadItem {
                partition,
                wanted,
                committed_only: false,
                from_any_replica: false,
                follower: None,
                is_held_back: false,
            };
            let found = self.shard.call(self.shard.owner_of(partition), Read(Box::new(item))).await;
            if found.error != ErrorCode::NONE {
                return Err(self.failed(index, &found.error));
            }
            let Some(range) = found.range else { break };
            let len = usize::try_from(range.whole_bytes).map_err(io::Error::other)?;
            let mut bytes = self.shard.storage.read(&range.batches, len).await?;
            let before = offset;
            while !bytes.is_empty() {
                sys.pace().await;
                let batch = Batch::split_readable(&mut bytes).map_err(|error| self.failed(index, &error))?;
                if batch.header().last_offset() >= offset {
                    verified = verified.and(batch.verify());
                    survey.batch(&batch).map_err(|error| self.failed(index, &error))?;
                    offset = batch.header().last_offset().plus(1);
                }
            }
            assert!(offset > before, "what was found holds the wanted offset");
        }
        // Damage in a partition from which nothing is copied must not hold up all coordinators.
        if survey.is_empty() { Ok(()) } else { verified.map_err(|error| self.failed(index, &error)) }
    }

    /// Appends records and waits until they are acknowledged.
    async fn append(&self, index: PartitionIndex, moved: &[Moved]) -> io::Result<()> {
        let partition = self.key(index);
        for batch in batches(moved).map_err(io::Error::other)? {
            let batch = Incoming::Valid(ValidBatch::internal(batch));
            let append = Append(
                vec![AppendItem {
                    partition,
                    batch,
                    verification: None,
                    acks: Acks::All,
                    forces_refresh: false,
                    follows: false,
                }],
                None,
            );
            let results = self.shard.call(self.shard.owner_of(partition), append).await;
            if let Some(Err(error)) = results.into_iter().next() {
                return Err(self.failed(index, &error.message));
            }
        }
        Ok(())
    }

    /// Syncs all segments of a partition and its directory.
    async fn sync(&self, index: PartitionIndex) -> io::Result<()> {
        let sys = &self.shard.sys;
        let name = PartitionDirectory::live(self.name, index).name();
        let directory = self.shard.settings.data_directory.join(name);
        for entry in sys.list(directory.clone()).await? {
            if entry.name.ends_with(".log") {
                let log = sys.open(directory.join(entry.name), OpenMode::Write).await?;
                sys.sync_data(&log).await?;
            }
        }
        sys.sync_directory(directory).await
    }
}
