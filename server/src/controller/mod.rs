//! The controller of a single node. It decides and records metadata changes on shard 0, one at a time.
//!
//! A change is decided on the current image, appended to the metadata log, synced, and applied by every shard. Only
//! then is it acknowledged. A crash before the sync loses an unacknowledged change; a crash after it finds the change
//! in the log. The log is an ordinary strict partition, so it shares appends, group commit, rolling and recovery with
//! the data path.
//!
//! | step | in memory | in the page cache | on the device | a crash here | reported to |
//! | --- | --- | --- | --- | --- | --- |
//! | decided | the proposed image | – | – | the change is lost | nobody |
//! | refused: the disk is full, or the write fails | the proposed image is the durable one again | a part of the batch at most | likewise | recovery truncates the part; the change is lost | the client: an error |
//! | the log is reopened once there is space | the same | the part is truncated | truncated by the next sync | the same | nobody |
//! | written | the proposed image | the batch | any part of it | the change may survive | nobody |
//! | the sync fails | no more changes are accepted | the batch | unknown | the change may survive; the next start shows it | the client: an error that says so |
//! | synced | the durable image | the batch | the batch | the change survives | nobody |
//! | every shard has the image | the same | the batch | the batch | the change survives | the client |
//!
//! So a refused change never appears later. The one exception is a failed sync, whose outcome is unknown.
//!
//! Changes that free space must work on a full disk. The log reserves space that only they may use
//! ([`Change::FREES_SPACE`]). Other changes are refused before anything is written.

pub(crate) mod decisions;

use std::cell::RefCell;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::base::{LeaderEpoch, NodeId, Offset, Uuid};
use corelane_core::limits::METADATA_RESERVE_BYTES;
use corelane_core::log::MetaProperties;
use corelane_core::log::names::{PartitionDirectory, metadata_snapshot_name};
use corelane_core::metadata::{
    BrokerEpoch, Endpoint, METADATA_TOPIC_NAME, MetadataImage, MetadataLog, MetadataRecord, NodeIdentity, QuorumState,
    Replay, StartingBroker, Voter, VoterEndpoint, bootstrap_checkpoint, formatted_records, voters_snapshot,
};
use corelane_core::partition::Leadership;
use corelane_core::record::{Batch, ValidBatch};

use self::decisions::Change;
use crate::error_hints::{StartError, WithRemedy};
use crate::logging::loggers;
use crate::metadata::log_options::metadata_log;
use crate::metadata::snapshots::{self, Contents, ReadMetadata, Snapshots};
use crate::metadata::{METADATA_PARTITION, publication};
use crate::shard::errors::ChangeError;
use crate::shard::errors::Changed;
use crate::shard::{Shard, ShardSys};
use crate::storage::append::Incoming;
use crate::storage::files::checkpoints::CheckpointOffsets;
use crate::storage::recovery::open;
use crate::storage::{PartitionLog, State};
use crate::task_sync::Mutex;

const QUORUM_STATE: &str = "quorum-state";
const BOOTSTRAP: &str = "bootstrap.checkpoint";
/// The metadata and its log, on shard 0.
pub(crate) struct Controller<S: ShardSys> {
    partition: Rc<PartitionLog<S>>,
    machine: RefCell<MetadataLog>,
    /// Serializes changes, so that each decision is based on durable state.
    mutex: Mutex,
    snapshots: Rc<Snapshots>,
}

impl<S: ShardSys> Controller<S> {
    /// Reads the metadata log, takes its leadership, registers this broker, and publishes the result to every shard.
    pub(crate) async fn open(
        shard: &Rc<Shard<S>>,
        meta: &MetaProperties,
        cleanly_stopped: Option<BrokerEpoch>,
    ) -> Result<Rc<Self>, StartError> {
        let settings = &shard.settings;
        let root = &settings.data_directory;
        let name = PartitionDirectory::live(METADATA_TOPIC_NAME, METADATA_PARTITION).name();
        let directory = root.join(name);
        let broken = |error: io::Error| {
            StartError(format!("the metadata log in {} cannot be used: {}", directory.display(), WithRemedy(&error)))
        };

        let directory_id = meta.directory_id.unwrap_or(Uuid::ZERO);
        let now = shard.sys.wall();
        let quorum_state = read_quorum_state(shard, &directory).await?;
        let mut found = snapshots::read(&shard.sys, &directory).await.map_err(broken)?;
        let identity = NodeIdentity { id: settings.config.node_id, directory_id, controller: controller_endpoint() };
        if found.recovered.image.position.end_offset == Offset(0) {
            let voters = [identity.voter()];
            write_bootstrap(shard, root, &directory, &voters, &found.recovered.image).await.map_err(broken)?;
            found = snapshots::read(&shard.sys, &directory).await.map_err(broken)?;
        }
        let ReadMetadata { recovered, snapshots: found } = found;
        let acls = recovered.image.acls.len();
        if acls > 0 && settings.config.authorizer.is_none() {
            tracing::warn!(
                target: loggers::CONTROLLER,
                acls,
                "there are ACLs, and nobody looks at them: authorizer.class.name is not set, so everybody may do everything"
            );
        }
        let (machine, state) = MetadataLog::lead(recovered, quorum_state, identity, now)
            .map_err(|error| broken(io::Error::other(error)))?;
        // An epoch is on disk before the first batch of it, so that none is ever used twice.
        let text = Bytes::from(state.to_text());
        shard.sys.replace_file(&directory.join(QUORUM_STATE), text).await.map_err(broken)?;

        let start = shard.catalog().start.clone();
        // Each record is synced before it takes effect.
        let options = metadata_log(shard, &start, 1, Leadership::Ours(machine.leader_epoch()));
        let partition = open::open(&shard.sys, options).await.map_err(broken)?;
        let (log_end, read_end) = (partition.machine.borrow().log_end(), machine.durable().position.end_offset);
        if log_end != read_end {
            let message = format!("the log ends at offset {log_end}, and its records or a snapshot reach {read_end}");
            return Err(broken(io::Error::new(io::ErrorKind::InvalidData, message)));
        }
        let rules = settings.config.metadata_snapshots;
        let snapshots = Rc::new(Snapshots::new(&shard.sys, directory.clone(), rules, found));
        let machine = RefCell::new(machine);
        let controller = Rc::new(Self { partition, machine, mutex: Mutex::default(), snapshots });
        let endpoints = settings.config.listeners.iter().enumerate().filter_map(|(index, listener)| {
            let (host, port) = shard.catalog().advertised(settings, index, 0)?;
            let security_protocol = settings.config.security.get(index)?.protocol.number();
            Some(Endpoint { name: listener.name.clone().into(), host: host.into(), port, security_protocol })
        });
        let broker = StartingBroker {
            id: settings.config.node_id,
            incarnation_id: Uuid::from_random(shard.random_bits()),
            endpoints: endpoints.collect(),
            rack: settings.config.rack.clone(),
            log_dirs: start.directories.ids(),
            cleanly_stopped,
        };
        let is_new = controller.machine.borrow().proposed().features.is_empty();
        let formatted = if is_new { read_formatted(shard, root).await? } else { Vec::new() };
        if !formatted.is_empty() {
            let begun = controller.machine.borrow_mut().begin_with(formatted, now);
            begun.map_err(|error| broken(io::Error::other(error)))?;
        }
        let proposed = controller.machine.borrow_mut().start_broker(&broker, now);
        proposed.map_err(|error| broken(io::Error::other(error)))?;
        controller.record(shard, true).await.map_err(broken)?;
        Ok(controller)
    }

    /// Runs the periodic work of the log and its snapshots. This also tries to reopen the log after a failed write.
    pub(crate) fn run_housekeeping(&self) {
        self.partition.run_housekeeping();
        self.snapshots.tend(&self.partition, || {
            let machine = self.machine.borrow();
            Contents { image: Arc::clone(machine.durable()), voters: machine.voters().to_vec() }
        });
    }

    /// Waits for pending work, syncs the log and returns its offsets.
    ///
    /// # Errors
    /// A write or a sync failed.
    pub(crate) async fn close(&self) -> io::Result<CheckpointOffsets> {
        self.snapshots.close().await;
        self.partition.close().await?;
        Ok(self.partition.checkpoint_offsets())
    }

    /// Epoch of this broker's registration.
    pub(crate) fn broker_epoch(&self, node: NodeId) -> BrokerEpoch {
        self.machine.borrow().durable().broker(node).map(|broker| broker.broker_epoch).unwrap_or_default()
    }

    /// Decides on a change, records it, and publishes it to every shard.
    pub(crate) async fn change<C: Change<S>>(&self, shard: &Rc<Shard<S>>, change: &C) -> Changed<C::Outcome> {
        let _guard = self.mutex.lock().await;
        let image = Arc::clone(self.machine.borrow().proposed());
        let (records, outcome) = change.decide(shard, &image)?;
        if records.is_empty() {
            return Ok(outcome);
        }
        let proposed = self.machine.borrow_mut().propose(&records, shard.sys.wall());
        let recorded = match proposed {
            Ok(_) => self.record(shard, C::FREES_SPACE).await,
            Err(error) => Err(io::Error::other(error)),
        };
        recorded.map_err(|error| {
            tracing::error!(target: loggers::CONTROLLER, %error, "metadata change could not be recorded");
            ChangeError::NotRecorded(Arc::new(error))
        })?;
        Ok(outcome)
    }

    /// Writes and syncs the proposed records, then publishes the new image and waits until every shard has it. With
    /// `may_use_reserve`, the write may use the space that is reserved for a full disk.
    async fn record(&self, shard: &Rc<Shard<S>>, may_use_reserve: bool) -> io::Result<()> {
        let mut is_changed = false;
        loop {
            let append = self.machine.borrow_mut().next_append().map_err(io::Error::other)?;
            let Some(append) = append else { break };
            let mut bytes = append.bytes;
            let len = bytes.len() as u64;
            let mut reserved = self.partition.reserve_ahead(len + METADATA_RESERVE_BYTES).await;
            if !may_use_reserve && self.partition.disk_is_full().await {
                reserved = Err(io::ErrorKind::StorageFull.into());
            }
            if let Err(error) = reserved
                && !may_use_reserve
            {
                self.machine.borrow_mut().refused();
                let message = format!("{}; deleting topics or records gives room, too", WithRemedy(&error));
                return Err(io::Error::new(error.kind(), message));
            }
            let batch = Batch::split_from(&mut bytes).map_err(io::Error::other)?;
            // The log is strict, so the append completes once the batch is synced.
            let appended = self.partition.append(Incoming::Valid(ValidBatch::internal(batch))).await;
            match appended {
                Ok(appended) => assert_eq!(appended.base_offset, append.base_offset, "one writer, one log"),
                Err(error) if self.partition.state() == State::Fenced => {
                    self.machine.borrow_mut().fail();
                    let message = "; the next start shows whether the change was kept";
                    return Err(io::Error::other(error.message + message));
                }
                // At most a part of the batch is in the log, and it is truncated before the next write.
                Err(error) => {
                    self.machine.borrow_mut().refused();
                    return Err(io::Error::other(error.message));
                }
            }
            self.snapshots.appended(len);
            self.machine.borrow_mut().synced();
            is_changed = true;
        }
        if is_changed {
            let (image, delta) = self.machine.borrow_mut().publish();
            let catalog = publication::next_catalog(shard, image, &delta).await;
            publication::publish(shard, catalog, Arc::new(delta)).await;
        }
        self.run_housekeeping();
        Ok(())
    }
}

/// The controller endpoint to record in the metadata log. Nothing listens there: a single node calls its controller
/// directly.
pub(crate) fn controller_endpoint() -> VoterEndpoint {
    VoterEndpoint { listener: "CONTROLLER".to_owned(), host: "localhost".to_owned(), port: 9093 }
}

/// Reads the `quorum-state` file, which names the last leader, if it exists.
async fn read_quorum_state<S: ShardSys>(
    shard: &Rc<Shard<S>>,
    directory: &Path,
) -> Result<Option<QuorumState>, StartError> {
    let sys = &shard.sys;
    let broken =
        |error: &dyn std::fmt::Display| StartError(format!("the metadata log in {}: {error}", directory.display()));
    sys.create_directory(directory.to_owned()).await.map_err(|error| broken(&error))?;
    let bytes = sys.read_file(directory.join(QUORUM_STATE)).await.map_err(|error| broken(&error))?;
    let parse = |bytes: Bytes| QuorumState::parse(&String::from_utf8_lossy(&bytes));
    bytes.map(parse).transpose().map_err(|error| broken(&error))
}

/// Reads the users and the metadata version that `format` has stored for a new metadata log.
async fn read_formatted<S: ShardSys>(shard: &Rc<Shard<S>>, root: &Path) -> Result<Vec<MetadataRecord>, StartError> {
    let path = root.join(BOOTSTRAP);
    let broken = |error: &dyn std::fmt::Display| StartError(format!("{} cannot be used: {error}", path.display()));
    let Some(bytes) = shard.sys.read_file(path.clone()).await.map_err(|error| broken(&error))? else {
        return Ok(Vec::new());
    };
    let mut replay = Replay::new();
    // It has the form of a snapshot.
    let name = metadata_snapshot_name(Offset(0), LeaderEpoch(0));
    replay.snapshot(&name, bytes).map_err(|error| broken(&error))?;
    Ok(formatted_records(replay.image()))
}

/// Writes the files that Kafka expects beside a new metadata log. An existing `bootstrap.checkpoint` stays, because it
/// may hold users. Kafka 4.4 formats users into the first snapshot instead. That snapshot is replaced last, so a crash
/// loses none.
async fn write_bootstrap<S: ShardSys>(
    shard: &Rc<Shard<S>>,
    root: &Path,
    directory: &Path,
    voters: &[Voter],
    first_snapshot: &MetadataImage,
) -> io::Result<()> {
    let now = shard.sys.wall();
    let path = root.join(BOOTSTRAP);
    if !first_snapshot.features.is_empty() || shard.sys.read_file(path.clone()).await?.is_none() {
        let bootstrap = bootstrap_checkpoint(&formatted_records(first_snapshot), now).map_err(io::Error::other)?;
        shard.sys.replace_file(&path, bootstrap).await?;
    }
    let snapshot = voters_snapshot(voters, now).map_err(io::Error::other)?;
    let name = metadata_snapshot_name(Offset(0), LeaderEpoch(0));
    shard.sys.replace_file(&directory.join(name), snapshot).await
}
