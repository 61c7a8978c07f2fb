//! Opens the replica: reads the log, and takes its leadership or begins to follow it.
//!
//! A leader changes its files in this order:
//!
//! | step | a crash here leaves |
//! | --- | --- |
//! | an empty log gets `bootstrap.checkpoint` and its first snapshot | an empty log; the next start writes what is missing |
//! | the log is opened, and its first segment created | a log without the new epoch |
//! | `quorum-state` names the new epoch | an epoch without records, which is never used again |
//! | the epoch's first batch is synced | a log that has begun |
//!
//! So `quorum-state` without a segment means that the log was lost.

use std::fmt::Display;
use std::io;
use std::path::Path;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{LeaderEpoch, Offset, Uuid};
use corelane_core::controller::activation_records;
use corelane_core::log::MetaProperties;
use corelane_core::log::names::metadata_snapshot_name;
use corelane_core::metadata::{
    METADATA_TOPIC_NAME, MetadataImage, RecoveredMetadata, Replay, Voter, VoterEndpoint, bootstrap_checkpoint,
    voters_snapshot,
};
use corelane_core::partition::Leadership;
use corelane_core::protocol::KafkaString;
use corelane_core::quorum::{Candidacy, Leader, NodeIdentity, Observer, QuorumState, placeholder_endpoint};

use super::store::{self, MetadataStore, open_log};
use super::{ActiveController, CommitError, Quorum, Role, commit_mark, fetcher};
use crate::error_hints::{StartError, WithRemedy};
use crate::metadata::snapshots::{self, ReadMetadata};
use crate::shard::{Shard, ShardSys};

const QUORUM_STATE: &str = "quorum-state";
const BOOTSTRAP: &str = "bootstrap.checkpoint";

impl<S: ShardSys> Quorum<S> {
    /// Reads the log. A node with a controller returns once it leads and the first records of its epoch are committed;
    /// `endpoints` are its open controller listeners. Any other node begins to fetch.
    ///
    /// # Errors
    /// The log is damaged, lost or another quorum's, or the disk refuses a write.
    pub(crate) async fn open(
        self: &Rc<Self>,
        meta: &MetaProperties,
        endpoints: Vec<VoterEndpoint>,
    ) -> Result<(), StartError> {
        let settings = &self.shard.settings;
        let node = NodeIdentity {
            id: settings.config.node_id,
            directory_id: meta.directory_id.unwrap_or(Uuid::ZERO),
            cluster_id: KafkaString::copied(&meta.cluster_id),
        };
        if let Some(controller) = &settings.config.controller {
            return self.lead(Candidacy { node, endpoints, is_static: controller.is_static }).await;
        }
        self.observe(node).await.map_err(|error| {
            StartError(format!(
                "the copy of the cluster's metadata log in {} cannot be used: {}; the controllers have it, so the \
                 folder {METADATA_TOPIC_NAME}-0 can be removed",
                settings.data_directory.display(),
                WithRemedy(&error)
            ))
        })
    }

    async fn observe(self: &Rc<Self>, node: NodeIdentity) -> io::Result<()> {
        let shard = &self.shard;
        let partition = open_log(shard, Leadership::Theirs(LeaderEpoch(0))).await?;
        let mut observer = Observer::new(node);
        let found = snapshots::read_into(&shard.sys, &store::directory(shard), &mut observer).await?;
        if let Some((end, epoch)) = commit_mark::read(shard).await {
            observer.restore_committed(end, epoch).map_err(io::Error::other)?;
        }
        if partition.machine.borrow().log_end() != observer.log_end() {
            // A crash came after a snapshot was stored and before the log was reset to its end.
            partition.truncate_fully_and_start_at(observer.log_end()).await?;
        }
        self.store.get_or_init(|| MetadataStore::new(shard, partition, found));
        self.role.replace(Role::Observer(Box::new(observer)));
        shard.sys.spawn("metadata log", fetcher::follow(Rc::clone(self)));
        shard.sys.spawn("committed offset", commit_mark::keep(Rc::clone(self)));
        Ok(())
    }

    async fn lead(self: &Rc<Self>, candidacy: Candidacy) -> Result<(), StartError> {
        let (shard, directory) = (&self.shard, store::directory(&self.shard));
        let broken = |error: io::Error| unusable(&directory, &error);
        let quorum_state = read_quorum_state(shard, &directory).await?;
        let mut found = snapshots::read(&shard.sys, &directory).await.map_err(broken)?;
        if quorum_state.is_some() && !found.snapshots.has_segments && shard.settings.config.takes_members() {
            return Err(lost_log(&directory));
        }
        if found.recovered.image.features.is_empty() {
            let bootstrap = read_bootstrap(shard).await?;
            if found.recovered.image.position.end_offset == Offset(0) {
                prepare_empty_log(shard, &candidacy, &found.recovered, bootstrap.is_some()).await?;
                self.formatted.replace(found.recovered.formatted.or(bootstrap));
                found = snapshots::read(&shard.sys, &directory).await.map_err(broken)?;
            } else {
                self.formatted.replace(found.recovered.formatted.take().or(bootstrap));
            }
        }
        let ReadMetadata { recovered, snapshots: found } = found;
        let VoterEndpoint { host, port, .. } =
            candidacy.endpoints.first().cloned().unwrap_or_else(placeholder_endpoint);
        let itself = ActiveController { id: candidacy.node.id, host: host.into(), port };
        let leader = Leader::lead(recovered, quorum_state, candidacy, shard.sys.wall());
        let leader = leader.map_err(|error| broken(io::Error::other(error)))?;

        let partition = open_log(shard, Leadership::Ours(leader.epoch())).await.map_err(broken)?;
        let (log_end, read_end) = (partition.machine.borrow().log_end(), leader.durable_end());
        if log_end != read_end {
            let message = format!("the log ends at offset {log_end}, and its records or a snapshot reach {read_end}");
            return Err(broken(io::Error::new(io::ErrorKind::InvalidData, message)));
        }
        // An epoch is on disk before the first batch of it, so that none is ever used twice.
        let text = Bytes::from(leader.quorum_state());
        shard.sys.replace_file(&directory.join(QUORUM_STATE), text).await.map_err(broken)?;
        self.store.get_or_init(|| MetadataStore::new(shard, partition, found));
        self.role.replace(Role::Leader(Box::new(leader)));
        self.start_writing().await.map_err(|error| match error {
            CommitError::Failed(error) => unusable(&directory, &error),
            CommitError::Dropped => broken(io::Error::other(error)),
        })?;
        self.leader.set(Some(itself));
        Ok(())
    }
}

fn unusable(directory: &Path, error: &io::Error) -> StartError {
    StartError(format!("the metadata log in {} cannot be used: {}", directory.display(), WithRemedy(error)))
}

/// A new log under the same cluster id would make the brokers put all their partitions aside.
fn lost_log(directory: &Path) -> StartError {
    StartError(format!(
        "the metadata log in {} is missing, although {QUORUM_STATE} shows that this node has had one; restore its \
         files from a backup, or format all nodes again with a new cluster id",
        directory.display()
    ))
}

/// Reads the `quorum-state` file, which names the last leader, if it exists.
async fn read_quorum_state<S: ShardSys>(shard: &Shard<S>, directory: &Path) -> Result<Option<QuorumState>, StartError> {
    let sys = &shard.sys;
    let broken = |error: &dyn Display| StartError(format!("the metadata log in {}: {error}", directory.display()));
    sys.create_directory(directory.to_owned()).await.map_err(|error| broken(&error))?;
    let bytes = sys.read_file(directory.join(QUORUM_STATE)).await.map_err(|error| broken(&error))?;
    let parse = |bytes: Bytes| QuorumState::parse(&String::from_utf8_lossy(&bytes));
    bytes.map(parse).transpose().map_err(|error| broken(&error))
}

/// Reads the levels and users that `format` has stored in `bootstrap.checkpoint`, if that file exists.
async fn read_bootstrap<S: ShardSys>(shard: &Shard<S>) -> Result<Option<MetadataImage>, StartError> {
    let path = shard.settings.data_directory.join(BOOTSTRAP);
    let broken = |error: &dyn Display| StartError(format!("{} cannot be used: {error}", path.display()));
    let Some(bytes) = shard.sys.read_file(path.clone()).await.map_err(|error| broken(&error))? else {
        return Ok(None);
    };
    let mut replay = Replay::new();
    // It has the form of a snapshot.
    replay.snapshot(&first_snapshot_name(), bytes).map_err(|error| broken(&error))?;
    Ok(Some(replay.image().clone()))
}

fn first_snapshot_name() -> String {
    metadata_snapshot_name(Offset(0), LeaderEpoch(0))
}

/// Checks that this node may begin a log, and writes the files that Kafka expects beside a new one.
async fn prepare_empty_log<S: ShardSys>(
    shard: &Shard<S>,
    candidacy: &Candidacy,
    found: &RecoveredMetadata,
    has_bootstrap: bool,
) -> Result<(), StartError> {
    let (root, directory) = (&shard.settings.data_directory, store::directory(shard));
    let is_formatted = has_bootstrap || found.formatted.is_some();
    if is_formatted && found.voters.is_empty() && !candidacy.is_static && shard.settings.config.takes_members() {
        return Err(StartError(format!(
            "{} was formatted without voters, as for a controller that joins a running quorum \
             (--no-initial-controllers), and this version runs only one voter; format it again with --standalone, or \
             name this node in controller.quorum.voters",
            root.display()
        )));
    }
    let voters = candidacy.voters(found).map_err(|error| unusable(&directory, &io::Error::other(error)))?;
    write_first_files(shard, &voters, found, has_bootstrap).await.map_err(|error| unusable(&directory, &error))
}

/// Writes the first snapshot with the voters, and `bootstrap.checkpoint` unless it exists.
///
/// Kafka 4.4 formats its records into the first snapshot. They move to `bootstrap.checkpoint`, where Kafka 4.3 and
/// earlier releases of Corelane expect them, before that snapshot is replaced. Otherwise the voters come first, so that
/// a crash leaves nothing that looks like `--no-initial-controllers`.
async fn write_first_files<S: ShardSys>(
    shard: &Shard<S>,
    voters: &[Voter],
    found: &RecoveredMetadata,
    has_bootstrap: bool,
) -> io::Result<()> {
    let (sys, settings) = (&shard.sys, &shard.settings);
    let mut files = Vec::new();
    if found.formatted.is_some() || found.voters != voters {
        files.push((store::directory(shard).join(first_snapshot_name()), voters_snapshot(voters, sys.wall())));
    }
    if found.formatted.is_some() || !has_bootstrap {
        let records = activation_records(&MetadataImage::default(), found.formatted.as_ref(), &settings.config);
        files.push((settings.data_directory.join(BOOTSTRAP), bootstrap_checkpoint(&records, sys.wall())));
    }
    if found.formatted.is_some() {
        files.reverse();
    }
    for (path, contents) in files {
        sys.replace_file(&path, contents.map_err(io::Error::other)?).await?;
    }
    Ok(())
}
