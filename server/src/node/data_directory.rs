//! Data directories at the start: the lock, the identity, the state of the last run, and the removal of leftovers.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use corelane_control::quorum::QuorumState;
use corelane_core::base::{Offset, Uuid};
use corelane_core::log::names::{DirectoryStage, PartitionDirectory};
use corelane_core::log::{CleanShutdown, MetaProperties, PreviousRun, is_reserved_directory_id};
use corelane_core::metadata::{BrokerEpoch, METADATA_TOPIC_NAME};

use crate::error_hints::{StartError, WithRemedy, failed};
use crate::settings::Settings;
use crate::shard::{Shard, ShardSys};
use crate::storage::{
    Availability, CLEAN_SHUTDOWN, Checkpoints, LogDirectories, LogDirectory, MoveFolder, RECOVERY_POINTS, RunFile,
    failed_sync, remove_tree, replay_all,
};
use crate::sys::DirectoryEntry;

pub(super) const LOCK: &str = ".lock";
pub(super) const META_PROPERTIES: &str = "meta.properties";

/// The result of [`acquire_all`].
pub(super) struct AcquiredDirectories<S: ShardSys> {
    /// The directory of the metadata log.
    pub(super) first: AcquiredDirectory<S>,
    /// The other directories that work.
    pub(super) others: Vec<AcquiredDirectory<S>>,
    /// All configured directories, including those that are offline.
    pub(super) directories: LogDirectories,
}

/// A data directory that this node has locked and checked.
pub(super) struct AcquiredDirectory<S: ShardSys> {
    pub(super) path: PathBuf,
    pub(super) meta: MetaProperties,
    pub(super) checkpoints: Checkpoints,
    /// Epoch of the last registration, if the last run ended cleanly.
    pub(super) cleanly_stopped: Option<BrokerEpoch>,
    /// The current content of the run file.
    pub(super) run: RunFile,
    /// The run file does not name this boot yet.
    pub(super) recovers_from_power_loss: bool,
    move_folders: Vec<MoveFolder>,
    /// Held while the node runs.
    #[allow(dead_code)]
    lock: S::File,
}

impl<S: ShardSys> AcquiredDirectory<S> {
    /// Builds the directory's entry for the shards, and moves the checkpoints into it.
    fn take_directory(&mut self, settings: &Settings) -> LogDirectory {
        LogDirectory {
            path: self.path.clone(),
            id: self.meta.directory_id.unwrap_or(Uuid::ZERO),
            checkpoints: std::mem::take(&mut self.checkpoints),
            has_partitions: settings.log_directories.contains(&self.path),
            uses_journal: settings.config.append_engine.uses_journal(self.run.journals_by_default),
            move_folders: std::mem::take(&mut self.move_folders),
            shared: Arc::default(),
        }
    }
}

/// Why a data directory was not acquired.
enum AcquireError {
    /// It belongs to another node, cluster or role, or is in use. The operator must resolve that.
    Refused(StartError),
    /// It cannot be read or written.
    Failed(StartError),
}

impl From<StartError> for AcquireError {
    fn from(error: StartError) -> Self {
        Self::Refused(error)
    }
}

/// Acquires the directory of the metadata log, and those others that work. The last stop counts as clean only if all
/// of them agree, and no log has gone since.
pub(super) async fn acquire_all<S: ShardSys>(shard: &Shard<S>) -> Result<AcquiredDirectories<S>, StartError> {
    let first = acquire(shard, &shard.settings.data_directory).await;
    let mut first = first.map_err(|(AcquireError::Refused(error) | AcquireError::Failed(error))| error)?;
    let mut directories = vec![first.take_directory(&shard.settings)];
    let mut others = Vec::new();
    let mut failure = None;
    for path in shard.settings.directories().skip(1) {
        let acquired = match read_text(&shard.sys, path.join(META_PROPERTIES)).await {
            Ok(_) => acquire(shard, path).await,
            Err(error) => Err(AcquireError::Failed(error)),
        };
        match acquired {
            Ok(mut one) => {
                check_same_node(&first, &others, &one)?;
                directories.push(one.take_directory(&shard.settings));
                others.push(one);
            }
            Err(AcquireError::Failed(error)) => {
                directories.push(offline_directory(path, &error));
                failure = Some(error);
            }
            Err(AcquireError::Refused(error)) => return Err(error),
        }
    }
    let directories = LogDirectories::new(directories);
    let agree = failure.is_none() && others.iter().all(|one| one.cleanly_stopped == first.cleanly_stopped);
    if !agree || (first.cleanly_stopped.is_some() && lacks_folder(shard, &directories).await) {
        first.cleanly_stopped = None;
    }
    failure.filter(|_| directories.ids().is_empty()).map_or(Ok(AcquiredDirectories { first, others, directories }), Err)
}

/// Records this boot in the run file, so that the next start trusts the data written from now on. Every log must be
/// recovered first. Otherwise a log whose recovery was interrupted or failed would later count as intact.
pub(super) async fn note_recovered<S: ShardSys>(shard: &Shard<S>, root: &Path, run: &mut RunFile) -> io::Result<()> {
    let logs = shard.checkpoint_offsets(shard.all_shards()).await;
    let catalog = shard.catalog();
    let directories = shard.directories();
    let Some((disk, _)) = directories.online().find(|(_, directory)| directory.path == root) else { return Ok(()) };
    let are_open = directories.logs_in(disk, &logs).iter().all(|log| log.availability == Availability::Open);
    if !are_open || logs.len() < catalog.held_partitions() {
        tracing::warn!("not every log could be recovered; the next start will check all of them again");
        return Ok(());
    }
    run.boot_id.clone_from(&shard.settings.boot_id);
    run.mount_id = shard.sys.mount_id(root.to_owned()).await;
    run.write(&shard.sys, root).await
}

/// Removes the leftover directories of topics that were deleted before a crash.
pub(super) async fn remove_deleted<S: ShardSys>(shard: &Shard<S>, root: &Path) -> io::Result<()> {
    for entry in shard.sys.list(root.to_owned()).await? {
        let stage = PartitionDirectory::parse(&entry.name).map(|directory| directory.stage);
        if entry.is_directory && matches!(stage, Some(DirectoryStage::Deleted(_))) {
            remove_tree(&shard.sys, root.join(entry.name)).await?;
        }
    }
    Ok(())
}

fn offline_directory(path: &Path, error: &StartError) -> LogDirectory {
    let directory = LogDirectory::unread(path);
    directory.take_offline(error);
    directory
}

/// Whether the checkpoints know records of a partition that has no folder. Kafka's controllers take a replica out of
/// the eligible leader replicas only for an unclean stop.
async fn lacks_folder<S: ShardSys>(shard: &Shard<S>, directories: &LogDirectories) -> bool {
    let mut folders = BTreeSet::new();
    for directory in directories.all() {
        folders.extend(shard.sys.list(directory.path.clone()).await.into_iter().flatten().map(|entry| entry.name));
    }
    let mut entries = directories.all().iter().flat_map(|directory| directory.checkpoints.entries());
    entries.any(|((topic, index), offset)| {
        offset > Offset(0)
            && topic != METADATA_TOPIC_NAME
            && !folders.contains(&PartitionDirectory::live(&topic, index).name())
    })
}

/// Rejects a directory of another cluster, and the copy of a directory.
fn check_same_node<S: ShardSys>(
    first: &AcquiredDirectory<S>,
    others: &[AcquiredDirectory<S>],
    one: &AcquiredDirectory<S>,
) -> Result<(), StartError> {
    if one.meta.cluster_id != first.meta.cluster_id {
        return Err(StartError(format!(
            "{} belongs to the cluster {}, and {} to the cluster {}; take the wrong one out of log.dirs",
            first.path.display(),
            first.meta.cluster_id,
            one.path.display(),
            one.meta.cluster_id
        )));
    }
    let is_same = |other: &&AcquiredDirectory<S>| other.meta.directory_id == one.meta.directory_id;
    let Some(other) = std::iter::once(first).chain(others).find(is_same) else { return Ok(()) };
    Err(StartError(format!(
        "{} and {} have the same directory.id in {META_PROPERTIES}, so one is a copy of the other; take the copy out \
         of log.dirs",
        other.path.display(),
        one.path.display()
    )))
}

/// Locks a data directory, and checks that it fits this node's id and role.
async fn acquire<S: ShardSys>(shard: &Shard<S>, root: &Path) -> Result<AcquiredDirectory<S>, AcquireError> {
    let sys = &shard.sys;
    let config = &shard.settings.config;
    let is_of_cluster = !shard.has_controller();
    let broken = |error: &io::Error| {
        let message = format!("the data directory {} cannot be used: {}", root.display(), WithRemedy(error));
        AcquireError::Failed(StartError(message))
    };
    // An empty directory may be the mount point of a missing disk, whose logs would then be created again elsewhere.
    if config.takes_members() || shard.settings.directories().count() > 1 {
        refuse_unformatted(shard, root).await?;
    }
    for ancestor in root.ancestors().collect::<Vec<_>>().into_iter().rev().filter(|path| path.parent().is_some()) {
        sys.create_directory(ancestor.to_owned()).await.map_err(|error| broken(&error))?;
    }
    let mut run = RunFile::read(sys, root).await.map_err(|error| broken(&error))?;
    refuse_other_role(shard, root, &run).await?;
    if !is_of_cluster && root == shard.settings.data_directory {
        refuse_foreign(sys, root, config.is_broker).await?;
    }
    let lock = match sys.lock(root.join(LOCK)).await {
        Ok(lock) => lock,
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            return Err(AcquireError::Refused(StartError(format!(
                "the data directory {} is in use by another broker; stop that one, or name another with log.dirs",
                root.display()
            ))));
        }
        Err(error) => return Err(broken(&error)),
    };
    let is_new = sys.read_file(root.join(META_PROPERTIES)).await.map_err(|error| broken(&error))?.is_none();
    let meta = load_or_create_identity(shard, root).await?;
    let names = sys.list(root.to_owned()).await.map_err(|error| broken(&error))?;
    let is_failure_noted = names.iter().any(|entry| entry.name == failed_sync::NAME);
    let mut has_failed_sync = is_failure_noted || run.boot_id == failed_sync::NO_BOOT;
    if run != RunFile::default() || names.iter().any(shows_use) {
        has_failed_sync |= !sync_copied_files(sys, root).await;
    } else {
        run.journals_by_default = true;
        if config.takes_members() {
            // This start may create partitions, and end before it records its boot.
            run.write(sys, root).await.map_err(|error| broken(&error))?;
        }
    }

    let clean = sys.read_file(root.join(CLEAN_SHUTDOWN)).await.map_err(|error| broken(&error))?;
    let clean = clean.and_then(|bytes| CleanShutdown::parse(&String::from_utf8_lossy(&bytes)));
    has_failed_sync &= clean.is_none();
    if has_failed_sync {
        distrust_page_cache(sys, root, &mut run).await.map_err(|error| broken(&error))?;
    }
    if is_failure_noted {
        sys.remove_file(root.join(failed_sync::NAME)).await.map_err(|error| broken(&error))?;
    }
    let mount_id = sys.mount_id(root.to_owned()).await;
    let found = if clean.is_some() { PreviousRun::Stopped } else { run.previous(&shard.settings.boot_id, mount_id) };
    if found == PreviousRun::OtherBoot && !has_failed_sync && !run.boot_id.is_empty() {
        tracing::warn!(directory = %root.display(),
            "the last run did not stop cleanly, and had another boot or mount; records that were not fsynced may be lost");
    }
    let previous = replay_all(sys, root, &names, found).await.map_err(|error| broken(&error))?;
    if previous != found {
        run.boot_id.clear();
    }
    let checkpoints = Checkpoints::read(sys, root, previous).await.map_err(|error| broken(&error))?;
    if has_failed_sync {
        checkpoints.note_failed_sync();
    }

    // Only existing single nodes can have coordinator records that need relocation.
    run.is_relocated |= is_new || config.takes_members();
    run.is_of_cluster = is_of_cluster;
    let others_before = std::mem::replace(&mut run.other_directories, shard.settings.directories().count() - 1);
    let recovers_from_power_loss = previous == PreviousRun::OtherBoot;
    if !recovers_from_power_loss {
        run.boot_id.clone_from(&shard.settings.boot_id);
        run.mount_id = mount_id;
        run.write(sys, root).await.map_err(|error| broken(&error))?;
    }
    let is_whole = previous == found && others_before <= run.other_directories;
    let cleanly_stopped = clean.filter(|_| is_whole).map(|clean| BrokerEpoch(clean.broker_epoch));
    let path = root.to_owned();
    let move_folders = names.iter().filter_map(|entry| MoveFolder::parse(root, &entry.name)).collect();
    Ok(AcquiredDirectory {
        path,
        meta,
        checkpoints,
        cleanly_stopped,
        run,
        recovers_from_power_loss,
        move_folders,
        lock,
    })
}

/// A directory may have been copied or restored a moment ago. Its record of a clean stop and its checkpoints then say
/// nothing about the device. Returns false if a writeback has failed, now or since the last such sync.
async fn sync_copied_files<S: ShardSys>(sys: &S, root: &Path) -> bool {
    let synced = sys.sync_file_system(root.to_owned()).await;
    // The error may concern another program's file, and a node must start on a full disk.
    if let Err(error) = &synced {
        tracing::warn!(directory = %root.display(), %error,
            "the file system could not be fsynced; if you have just copied this directory, check the disk and copy it again");
    }
    synced.is_ok()
}

/// Keeps the evidence of a [failed sync](failed_sync) until every log is recovered.
async fn distrust_page_cache<S: ShardSys>(sys: &S, root: &Path, run: &mut RunFile) -> io::Result<()> {
    failed_sync::NO_BOOT.clone_into(&mut run.boot_id);
    run.write(sys, root).await?;
    tracing::warn!(directory = %root.display(),
        "the disk has failed a write or an fsync, so the unsynced records of its logs are checked and written again");
    Ok(())
}

/// Whether a name shows that a broker has served from its data directory.
fn shows_use(entry: &DirectoryEntry) -> bool {
    entry.name == RECOVERY_POINTS
        || PartitionDirectory::parse(&entry.name).is_some_and(|folder| folder.topic != METADATA_TOPIC_NAME)
}

/// Rejects a directory without `meta.properties`.
async fn refuse_unformatted<S: ShardSys>(shard: &Shard<S>, root: &Path) -> Result<(), StartError> {
    let path = root.join(META_PROPERTIES);
    let settings = &shard.settings;
    let holds_cluster = shard.has_controller() && settings.config.takes_members() && root == settings.data_directory;
    match shard.sys.read_file(path.clone()).await {
        Ok(Some(_)) => Ok(()),
        Ok(None) if holds_cluster => Err(StartError(format!(
            "{} is not formatted. For a new cluster, run `corelane format --standalone --cluster-id ID` with the settings of \
             this start (--config, --override); with controller.quorum.voters, leave --standalone out. To join other \
             controllers, use --no-initial-controllers instead. If this controller has run before, mount its disk or \
             correct log.dirs: a new directory would know no topics",
            root.display()
        ))),
        Ok(None) => Err(StartError(format!(
            "{} is not formatted; if its disk is mounted, run `corelane format --ignore-formatted --cluster-id ID` with the \
             settings of this start (--config, --override); `corelane cluster describe` prints the ID of a running cluster. \
             To go on without a disk that is gone, take it out of log.dirs",
            root.display()
        ))),
        Err(error) => Err(failed(&path, "cannot be read", &error)),
    }
}

/// Rejects a single node's directory on a broker of a cluster, and the reverse. A single node writes its own metadata
/// log, and a broker copies that of the controllers.
async fn refuse_other_role<S: ShardSys>(shard: &Shard<S>, root: &Path, run: &RunFile) -> Result<(), StartError> {
    let quorum_state = root.join(format!("{METADATA_TOPIC_NAME}-0")).join("quorum-state");
    // Errors in these files are reported where the files are used.
    let Ok(meta) = MetaProperties::parse(&read_text(&shard.sys, root.join(META_PROPERTIES)).await?) else {
        return Ok(());
    };
    let state = QuorumState::parse(&read_text(&shard.sys, quorum_state).await?);
    let leader = state.ok().and_then(|state| state.leader);
    let led_itself = leader == Some(meta.node_id);
    let is_first = root == shard.settings.data_directory;
    let root = root.display();
    let config = &shard.settings.config;
    // Kafka writes no run file, and its directories need no relocation.
    let needs_relocation = is_first && !run.boot_id.is_empty() && !run.is_relocated;
    let leads_alone = !config.takes_members() || config.cluster.voters.len() == 1;
    match config.controller {
        None if led_itself => Err(StartError(format!(
            "{root} holds the cluster of a single node, whose topics another cluster cannot take over; name an empty \
             directory with log.dirs and run `corelane format`, or go on as a single node with process.roles=broker,controller"
        ))),
        // In a quorum of several controllers, the metadata log decides whether this node is a voter.
        Some(_) if leads_alone && (run.is_of_cluster || (leader.is_some() && !led_itself)) => Err(StartError(format!(
            "{root} belongs to a node of the cluster {}; set process.roles=broker or name its controllers, or name another directory with log.dirs",
            meta.cluster_id
        ))),
        Some(_) if needs_relocation && config.takes_members() => Err(StartError(format!(
            "{root} has the first data format, whose groups and transactions must be moved before other brokers join; \
             start it once as a single node, with process.roles=broker,controller and without corelane.controller.listen"
        ))),
        _ => Ok(()),
    }
}

/// The text of a file; empty if there is none.
async fn read_text<S: ShardSys>(sys: &S, path: PathBuf) -> Result<String, StartError> {
    let bytes = sys.read_file(path.clone()).await.map_err(|error| failed(&path, "cannot be read", &error))?;
    Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default())
}

/// Rejects a directory that has files but no broker identity, or topics but no metadata log. Runs before anything is
/// written to it.
async fn refuse_foreign<S: ShardSys>(sys: &S, root: &Path, is_broker: bool) -> Result<(), StartError> {
    let entries = sys.list(root.to_owned()).await.map_err(|error| failed(root, "cannot be listed", &error))?;
    if entries.iter().any(|entry| entry.name == META_PROPERTIES) {
        let partitions = entries.iter().filter(|entry| entry.is_directory);
        let partitions = partitions.filter_map(|entry| PartitionDirectory::parse(&entry.name));
        let live: Vec<_> = partitions.filter(|directory| directory.stage == DirectoryStage::Live).collect();
        // Without the metadata every topic would be unknown and its directories put aside, as if their data were lost.
        let is_metadata = |directory: &PartitionDirectory| directory.topic == METADATA_TOPIC_NAME;
        return match live.iter().find(|directory| !is_metadata(directory)) {
            // Its checkpoints would drop the offsets of these logs.
            Some(topic) if !is_broker => Err(StartError(format!(
                "{} has partitions (as {}), and this node is only a controller; set process.roles=broker,controller, or \
                 move the partitions to other brokers first",
                root.display(),
                topic.name()
            ))),
            Some(topic) if !live.iter().any(is_metadata) => Err(StartError(format!(
                "{} has topics (as {}) and no metadata log ({METADATA_TOPIC_NAME}-0), so nobody knows what they are; if a \
                 Kafka with ZooKeeper wrote them, migrate it to KRaft first; if its metadata.log.dir was another directory, \
                 set that again; else name another directory with log.dirs",
                root.display(),
                topic.name()
            ))),
            _ => Ok(()),
        };
    }
    // A crash during the very first start, or mkfs, leaves only these.
    let ours = |name: &str| name == LOCK || name == "lost+found" || name.ends_with(".tmp");
    match entries.iter().find(|entry| !ours(&entry.name)) {
        None => Ok(()),
        Some(foreign) => Err(StartError(format!(
            "{} has no {META_PROPERTIES} and is not empty (it holds {}); name an empty directory, or that of a broker, with log.dirs",
            root.display(),
            foreign.name
        ))),
    }
}

/// Reads `meta.properties`, or creates it in a new directory.
async fn load_or_create_identity<S: ShardSys>(shard: &Shard<S>, root: &Path) -> Result<MetaProperties, StartError> {
    let sys = &shard.sys;
    let node_id = shard.settings.config.node_id;
    let path = root.join(META_PROPERTIES);
    let random = || u128::from(sys.random()) << 64 | u128::from(sys.random());
    let bytes = sys.read_file(path.clone()).await.map_err(|error| failed(&path, "cannot be read", &error))?;
    if let Some(bytes) = bytes {
        let meta = MetaProperties::parse(&String::from_utf8_lossy(&bytes))
            .map_err(|error| StartError(format!("{}: {error}", path.display())))?;
        if meta.node_id != node_id {
            return Err(StartError(format!(
                "{} belongs to node {}, and this is node {node_id}; set node.id={} or name another directory with log.dirs",
                root.display(),
                meta.node_id,
                meta.node_id
            )));
        }
        if meta.directory_id.is_some_and(is_reserved_directory_id) && shard.settings.config.takes_members() {
            return Err(StartError(format!(
                "{}: Kafka reserves this directory.id; remove the line, and the next start draws another",
                path.display()
            )));
        }
        if meta.directory_id.is_some() {
            return Ok(meta);
        }
        // An old Kafka wrote no directory id. As in Kafka, one is generated.
        let meta = MetaProperties { directory_id: Some(Uuid::from_random(random())), ..meta };
        let text = Bytes::from(meta.to_text());
        sys.replace_file(&path, text).await.map_err(|error| failed(&path, "cannot be written", &error))?;
        return Ok(meta);
    }
    // The directory and its ancestors may be new, created by this start or by one that was killed. Files synced in it
    // survive a loss of power only if these directory entries do.
    for parent in root.ancestors().skip(1) {
        match sys.sync_directory(parent.to_owned()).await {
            // We cannot have made a name in a directory that we may not even open.
            Err(error) if error.kind() != io::ErrorKind::PermissionDenied => {
                return Err(failed(parent, "cannot be synced", &error));
            }
            _ => {}
        }
    }
    let cluster_id = Uuid::from_random(random()).to_string();
    let meta = MetaProperties { cluster_id, node_id, directory_id: Some(Uuid::from_random(random())) };
    let text = Bytes::from(meta.to_text());
    sys.replace_file(&path, text).await.map_err(|error| failed(&path, "cannot be written", &error))?;
    Ok(meta)
}
