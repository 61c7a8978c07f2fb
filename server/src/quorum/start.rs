//! Opens the replica: reads and checks its files, and starts its tasks.
//!
//! A controller changes its files in this order:
//!
//! | step | a crash here leaves |
//! | --- | --- |
//! | an empty log gets `bootstrap.checkpoint` and its first snapshot | an empty log; the next start writes what is missing |
//! | a recovery writes `recovered-epoch` | a file whose epoch the log has not reached; the next start removes it |
//! | segments before a gap that a snapshot covers are removed | some of them; the next start removes those before a gap |
//! | the log is opened, and its first segment created | a log without the new epoch |
//! | `quorum-state` is written; the only voter names its new epoch there | an epoch without records, which is never used again |
//! | in a cluster, the data directory gets `.corelane_controller` | the same |
//! | the node votes, fetches or appends | a log that has begun |
//!
//! So either of these two files without a segment means that the log was lost. A voter that forgot its log or its vote
//! and kept its identity could help to elect a leader without committed records, so it refuses to start.

use std::fmt::Display;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use corelane_control::quorum::{
    NodeIdentity, PreviousState, QuorumState, Replica, ReplicaConfig, ReplicatedLog, only_voter,
};
use corelane_core::base::{Offset, Uuid};
use corelane_core::log::MetaProperties;
use corelane_core::metadata::{METADATA_TOPIC_NAME, Voter, VoterEndpoint};
use corelane_core::protocol::KafkaString;

use super::store::{self, LogState, MetadataStore, QUORUM_STATE, open_log};
use super::{Quorum, commit_mark, first_files, sender, unfinished_write};
use crate::error_hints::{StartError, WithRemedy};
use crate::metadata::METADATA_PARTITION;
use crate::metadata::first_publication::forget_clean_stop;
use crate::metadata::snapshots::{self, FoundSnapshots, ReadMetadata};
use crate::shard::{Shard, ShardSys};
use crate::storage::truncation;

/// An empty file outside the folder of the metadata log. It shows that a controller of a cluster has run here.
const CONTROLLER_MARK: &str = ".corelane_controller";

const REPLACE_VOTER: &str = "If other controllers run, empty this node's data directories and add it again as a new \
                             voter (docs/operate/cluster.md, \"Replace a dead voter\"). Copy them first: they may have \
                             the only replica of a partition";

const TWO_VOTERS: &str = "two voters survive no failure: while either is down, no leader moves and no topic is \
                          created; three voters survive one";

impl<S: ShardSys> Quorum<S> {
    /// Reads the log. The only voter returns once it leads and the first records of its epoch are committed. Any other
    /// node begins to look for the leader. `endpoints` are the open controller listeners.
    ///
    /// # Errors
    /// The log is damaged, lost or another quorum's, or the disk refuses a write.
    pub(crate) async fn open(
        self: &Rc<Self>,
        meta: &MetaProperties,
        endpoints: Vec<VoterEndpoint>,
    ) -> Result<(), StartError> {
        let shard = &self.shard;
        let settings = &self.shard.settings;
        let node = NodeIdentity {
            id: settings.config.node_id,
            directory_id: meta.directory_id.unwrap_or(Uuid::ZERO),
            cluster_id: KafkaString::copied(&meta.cluster_id),
        };
        let config = ReplicaConfig::new(&settings.config, node, endpoints);
        if shard.has_controller() {
            self.open_as_controller(config).await?;
            match self.status().voters {
                0 if settings.config.cluster.bootstrap_servers.is_empty() => {
                    tracing::warn!("this node knows no voter; set controller.quorum.bootstrap.servers");
                }
                2 => tracing::warn!("{TWO_VOTERS}"),
                _ => {}
            }
        } else {
            self.open_as_broker(config).await.map_err(|error| {
                StartError(format!(
                    "the copy of the cluster's metadata log in {} cannot be used: {}; the controllers have it, so the \
                     folder {METADATA_TOPIC_NAME}-0 can be removed",
                    settings.data_directory.display(),
                    WithRemedy(&error)
                ))
            })?;
        }
        self.start_writing();
        if settings.config.takes_members() {
            shard.sys.spawn("quorum requests", sender::run(Rc::clone(self)));
            shard.sys.spawn("committed offset", commit_mark::keep(Rc::clone(self)));
        }
        while shard.decides_alone() && self.active_epoch().is_none() {
            if let Some(error) = self.opening_error.take() {
                return Err(unusable(&store::directory(shard), &error));
            }
            if let Some(why) = self.fault.borrow().clone() {
                return Err(StartError(why));
            }
            self.advanced.next().await;
        }
        Ok(())
    }

    fn install(&self, replica: Replica, store: MetadataStore<S>) {
        self.opened.get_or_init(|| (replica.into(), store));
        self.drive(|_| ());
    }

    async fn open_as_broker(&self, config: ReplicaConfig) -> io::Result<()> {
        let shard = &self.shard;
        let sys = &self.shard.sys;
        let partition = open_log(shard, LogState::Unsynced, None).await?;
        let (log, found) = read_uncommitted(shard).await?;
        if partition.machine().log_end() != log.end() {
            // A crash came after a snapshot was stored and before the log was reset to its end.
            truncation::start_over_at(&partition, log.end()).await?;
        }
        let replica = Replica::new(config, log, None, (sys.now(), sys.wall()), 0);
        self.install(replica, MetadataStore::new(shard, partition, found));
        Ok(())
    }

    async fn open_as_controller(&self, config: ReplicaConfig) -> Result<(), StartError> {
        let shard = &self.shard;
        let sys = &self.shard.sys;
        let directory = store::directory(&self.shard);
        let broken = |error: io::Error| unusable(&directory, &error);
        let mut previous = read_previous_state(shard, &directory).await?;
        let mark = shard.settings.data_directory.join(CONTROLLER_MARK);
        let takes_members = shard.settings.config.takes_members();
        let has_run = takes_members && sys.read_file(mark.clone()).await.map_err(broken)?.is_some();
        let (ReadMetadata { recovered, snapshots: found, .. }, voters) =
            self.read_checked(&config, &mut previous, has_run).await?;
        let end = recovered.image.position.end_offset;
        let recovers = config.quorum.recovers;
        let mut recovered_in = self.read_recovery(recovered.image.position.epoch).await.map_err(broken)?;
        let mut replica = if let Some(voters) = voters {
            self.check_alone(&config, &recovered, recovered_in.is_some()).await?;
            // Order: the next start must not trust the end of a log that this one writes to.
            forget_clean_stop(shard).await?;
            Replica::alone(config, recovered, voters, previous.state, (sys.now(), sys.wall()))
        } else {
            if has_run {
                check_complete(shard, end, &previous).await?;
            }
            // Other voters must get in before anything is known to be committed.
            let rights = self.formatted().unwrap_or(recovered.image);
            shard.set_committed(Arc::new(rights));
            let (log, _) = read_uncommitted(shard).await.map_err(broken)?;
            Replica::new(config, log, previous.state, (sys.now(), sys.wall()), sys.random())
        };
        if recovers {
            self.record_recovery(replica.status().epoch).await.map_err(broken)?;
            recovered_in = Some(replica.status().epoch);
        }
        if let Some(epoch) = recovered_in {
            replica.set_recovered_in(epoch);
        }
        found.trim_log(sys, &directory).await.map_err(broken)?;
        // This also reads segments that a snapshot covers.
        let opened = open_log(shard, LogState::Synced, Some(end)).await;
        let partition = opened.map_err(|error| damaged(&directory, &error, has_run))?;
        let log_end = partition.machine().log_end();
        if [end, replica.status().log_end] != [log_end; 2] {
            let message = format!("the log ends at offset {log_end}, and its records or a snapshot reach {end}");
            return Err(damaged(&directory, &io::Error::new(io::ErrorKind::InvalidData, message), has_run));
        }
        self.install(replica, MetadataStore::new(shard, partition, found));
        self.write_state().await.map_err(broken)?;
        if takes_members && !has_run {
            sys.replace_file(&mark, Bytes::new()).await.map_err(broken)?;
        }
        Ok(())
    }

    /// Reads a controller's log, of which every record must be whole. Returns it with the result of [`only_voter`].
    async fn read_checked(
        &self,
        config: &ReplicaConfig,
        previous: &mut PreviousState,
        has_run: bool,
    ) -> Result<(ReadMetadata, Option<Vec<Voter>>), StartError> {
        let shard = &self.shard;
        let directory = store::directory(&self.shard);
        let broken = |error: io::Error| unusable(&directory, &error);
        let damaged = |error: io::Error| damaged(&directory, &error, has_run);
        unfinished_write::repair(shard).await.map_err(damaged)?;
        let mut found = snapshots::read(&shard.sys, &directory).await.map_err(damaged)?;
        let has_had_log = has_run || (previous.state.is_some() && shard.settings.config.takes_members());
        if has_had_log && found.snapshots.bases.is_empty() {
            return Err(lost_log(&directory));
        }
        let has_begun = !found.recovered.image.features.is_empty();
        let bootstrap = if has_begun { None } else { first_files::read_bootstrap(shard).await? };
        previous.is_formatted = bootstrap.is_some() || found.recovered.formatted.is_some();
        let voters = only_voter(config, &found.recovered, previous).map_err(|error| broken(io::Error::other(error)))?;
        // A follower may only be behind. Its replica checks the version once it has caught up.
        if let Some(error) = found.wrong_version.take().filter(|_| voters.is_some() || !has_begun) {
            return Err(broken(error));
        }
        if !has_begun {
            let has_bootstrap = bootstrap.is_some();
            self.formatted.replace(found.recovered.formatted.clone().or(bootstrap));
            if found.recovered.image.position.end_offset == Offset(0) {
                let first = voters.as_ref().unwrap_or(&found.recovered.voters);
                first_files::write(shard, first, &found.recovered, has_bootstrap).await.map_err(broken)?;
                found = snapshots::read(&shard.sys, &directory).await.map_err(broken)?;
            }
        }
        Ok((found, voters))
    }
}

/// Reads the log. Only its snapshot, and the records below the committed offset of the last run, are applied.
async fn read_uncommitted<S: ShardSys>(shard: &Shard<S>) -> io::Result<(ReplicatedLog, FoundSnapshots)> {
    let mut log = ReplicatedLog::default();
    let found = snapshots::read_into(&shard.sys, &store::directory(shard), &mut log).await?;
    if let Some((end, epoch)) = commit_mark::read(shard).await {
        log.restore_committed(end, epoch).map_err(io::Error::other)?;
    }
    Ok((log, found))
}

/// Refuses a log that has lost its last batches, or the vote beside it.
async fn check_complete<S: ShardSys>(
    shard: &Shard<S>,
    end: Offset,
    previous: &PreviousState,
) -> Result<(), StartError> {
    let directory = store::directory(shard);
    let marked = commit_mark::read(shard).await.map_or(Offset(0), |(end, _)| end);
    let synced = shard.directories().metadata().checkpoints.recovery_point(METADATA_TOPIC_NAME, METADATA_PARTITION);
    let lost = match marked.max(synced) {
        had if had > end => format!("it ends at offset {end}, and has had records up to offset {had}"),
        _ if previous.state.is_none() => format!("{QUORUM_STATE} is missing, so this node could vote twice"),
        _ => return Ok(()),
    };
    Err(StartError(format!("the metadata log in {} cannot be used: {lost}. {REPLACE_VOTER}", directory.display())))
}

pub(super) fn unusable(directory: &Path, error: &io::Error) -> StartError {
    StartError(format!("the metadata log in {} cannot be used: {}", directory.display(), WithRemedy(error)))
}

fn damaged(directory: &Path, error: &io::Error, has_run: bool) -> StartError {
    match unusable(directory, error) {
        StartError(why) if has_run => StartError(format!("{why}. {REPLACE_VOTER}")),
        error => error,
    }
}

/// A new log under the same cluster id would make the brokers put all their partitions aside.
fn lost_log(directory: &Path) -> StartError {
    StartError(format!(
        "the metadata log in {} is missing, although this node has had one. If a disk is not mounted or the \
         path is wrong, correct only that. {REPLACE_VOTER}. If this is the only controller, restore its files from a \
         backup, or give up all topics and format all nodes again with a new cluster id. If it is no \
         voter, as after another node's --recover-quorum, leave that folder empty, and remove {CONTROLLER_MARK} beside it",
        directory.display()
    ))
}

/// Reads the `quorum-state` file, if it exists.
async fn read_previous_state<S: ShardSys>(shard: &Shard<S>, directory: &Path) -> Result<PreviousState, StartError> {
    let sys = &shard.sys;
    let broken = |error: &dyn Display| StartError(format!("the metadata log in {}: {error}", directory.display()));
    sys.create_directory(directory.to_owned()).await.map_err(|error| broken(&error))?;
    let bytes = sys.read_file(directory.join(QUORUM_STATE)).await.map_err(|error| broken(&error))?;
    let Some(text) = bytes.as_deref().map(String::from_utf8_lossy) else { return Ok(PreviousState::default()) };
    let state = QuorumState::parse(&text).map_err(|error| broken(&error))?;
    Ok(PreviousState { state: Some(state), static_voters: QuorumState::static_voters(&text), is_formatted: false })
}
