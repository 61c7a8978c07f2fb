//! The life of a node: start, serve, stop.
//!
//! Shard 0 starts first, and locks the data directories. The control thread reads the metadata log and
//! publishes the catalog. Each shard then opens its partitions. The first client is accepted only when all shards are
//! done. A stop reverses this order. The files change in this order:
//!
//! | moment | on disk | a crash here is seen as |
//! | --- | --- | --- |
//! | start, before anything is written | `.kafka_cleanshutdown` still there | a clean stop: nothing has changed since |
//! | after a clean stop: run file replaced | names this boot; the clean file still there | a clean stop |
//! | a node that is not the only voter waits for the controllers | only its replica of the metadata log changes, which every start checks | a clean stop |
//! | before the first log is opened: clean file removed, directory synced | | an unclean stop on this boot: everything written is there |
//! | after a loss of power: logs are recovered | the run file still names the older boot | a loss of power once more: what is not recovered yet may be anything |
//! | every log recovered, run file replaced | names this boot | an unclean stop on this boot |
//! | stop, logs and indexes synced, checkpoints replaced | | an unclean stop; recovery finds everything in order |
//! | clean file written, directory synced | | a clean stop |

mod absent_members;
mod ask_peers;
mod cold_code;
mod control;
mod data_directory;
mod disk_space;
pub mod keys;
mod listeners;
mod load_file;
pub(crate) mod log_stats;
pub(crate) mod mail;
pub(crate) mod metrics_queries;
mod offline_replay;
pub mod process;
pub mod restart;
pub(crate) mod serve;
mod stop;

use std::future::Future;
use std::iter::once;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use corelane_core::base::{ShardId, Uuid};
use corelane_core::limits::{CHECKPOINT_INTERVAL_MS, HOUSEKEEPING_INTERVAL_MS, LOAD_HALF_LIFE_MS, RESUME_INTERVAL_MS};

use self::data_directory::{AcquiredDirectories, acquire_all, note_recovered, remove_deleted};
use self::listeners::{OpenListener, accept_all, listen};
use self::metrics_queries::answer_queries;
use crate::catalog::StartFacts;
use crate::connection::table::Connections;
use crate::coordination::relocation;
use crate::error_hints::failed;
use crate::metrics::queries::{MetricsInbox, Phase};
use crate::services::{Services, clock_comparison, housekeeping, log_moves};
use crate::settings::Settings;
use crate::shard::calls::{AwaitFailure, Join, Leave, LogStats, Mail, TakeStartFacts};
use crate::shard::node_shared::NodeShared;
use crate::shard::partitions::OpenFailure;
use crate::shard::topology::FIRST_SHARD;
use crate::shard::{Shard, ShardSys};
use crate::storage::{CheckpointScope, DiskId, FailingLogs, NodeStorage, PartitionLog};
use crate::sys::Class;
use crate::task_sync::{Either, Slot, all_of, first_of};

pub use self::cold_code::ColdCode;
pub use self::offline_replay::replay_journals;
pub use crate::error_hints::StartError;

static STOP_IS_REQUESTED: AtomicBool = AtomicBool::new(false);

/// Stops the node in this process, like the `stop` future of [`run`].
pub fn request_stop() {
    STOP_IS_REQUESTED.store(true, Ordering::Relaxed);
}

/// Resolves soon after [`request_stop`], the grant of a restart, or the node's removal.
async fn stop_requested<S: ShardSys>(shard: &Shard<S>) {
    while !STOP_IS_REQUESTED.load(Ordering::Relaxed) && !restart::is_due() {
        if shard.settings.config.takes_members() && shard.is_removed_in(&shard.catalog().image) {
            tracing::warn!("this node was removed from the cluster, and stops; disable its service");
            return;
        }
        shard.sys.sleep_until(shard.sys.now().plus_ms(HOUSEKEEPING_INTERVAL_MS)).await;
    }
}

/// Resolves once it is known that this node is not the only voter.
async fn needs_other_voters<S: ShardSys>(shard: &Shard<S>) {
    while shard.decides_alone() {
        shard.sys.sleep_until(shard.sys.now().plus_ms(HOUSEKEEPING_INTERVAL_MS)).await;
    }
}

/// The facts that a node reports once it has started.
#[derive(Clone, Debug)]
pub struct Ready {
    /// Where it listens: for each listener its name and its addresses.
    pub listening: Vec<(String, Vec<SocketAddr>)>,
    pub cluster_id: String,
    /// Partitions that it opened.
    pub partitions: usize,
    pub is_active_controller: bool,
    pub has_scram_users: bool,
}

/// Runs one shard of a node, or its control thread, until the node has stopped.
///
/// On shard 0, `stop` resolving begins the stop, and `ready` is called once connections are accepted; on the others
/// neither is used.
///
/// # Errors
/// On shard 0: the node could not start, or could not make its data durable at the stop.
pub async fn run<S: ShardSys>(
    sys: S,
    cold: ColdCode<S>,
    settings: Arc<Settings>,
    queries: Option<Arc<MetricsInbox>>,
    stop: impl Future<Output = ()>,
    ready: impl FnOnce(Ready),
) -> Result<(), StartError> {
    let shard = Shard::new(sys.clone(), settings);
    let services = Services::new(Rc::clone(&shard), queries, cold.handlers);
    let connections = Connections::new(&services);
    let (weak, own) = (Rc::downgrade(&connections), sys.shard());
    shard.calls.serve_locally_with(move |call| match weak.upgrade() {
        Some(connections) => serve::serve(connections, own, call, cold.serve_control),
        // The shard's tasks are being dropped.
        None => Box::pin(std::future::pending()),
    });
    let exit = Rc::new(Slot::default());
    sys.spawn("mail", mail::deliver(Rc::clone(&connections), Rc::clone(&exit), cold.serve_control));
    if let Some(queries) = services.metrics.take_queries(sys.shard()) {
        sys.spawn("questions", answer_queries(Rc::clone(&connections), queries));
    }
    if shard.is_control() {
        // It starts at the call `Join`.
        exit.take().await;
        return Ok(());
    }
    sys.spawn("feeds", Rc::clone(&services.fetches).keep_feeding());
    sys.spawn("held feeds", Rc::clone(&services.fetches).keep_waking());
    sys.spawn_as(Class::Heavy, "crowd", Rc::clone(&services.fetches).keep_waking_crowd());
    sys.spawn("housekeeping", run_housekeeping(Rc::clone(&connections)));
    sys.spawn_as(Class::Background, "producer expiry", housekeeping::expire_producers(Rc::clone(&shard)));
    sys.spawn("unopened logs", open_unopened(Rc::clone(&services)));
    for directory in shard.disk_ids() {
        sys.spawn_as(Class::Background, "retention", housekeeping::retain(Rc::clone(&services), directory));
        sys.spawn_as(Class::Background, "cleaner", housekeeping::clean(Rc::clone(&services), directory));
    }
    (cold.start_tiering)(&shard, &services.leading);
    sys.spawn("in-sync replicas", Rc::clone(&services.leading).keep_isr());
    if sys.shard() != FIRST_SHARD {
        exit.take().await;
        return Ok(());
    }
    let result = (cold.lead)(&connections, Box::pin(stop), Box::new(ready)).await;
    for other in (1..=sys.control().0).map(ShardId) {
        shard.outbox.post(other, Mail::Exit);
        shard.outbox.flushed(other).await;
    }
    result
}

async fn lead<S: ShardSys>(
    connections: &Rc<Connections<S>>,
    stop: impl Future<Output = ()>,
    ready: impl FnOnce(Ready),
) -> Result<(), StartError> {
    let (shard, node) = (&connections.shard, connections.services.node());
    let (root, config, control) = (shard.settings.data_directory.clone(), &shard.settings.config, shard.sys.control());
    let mut stopped = pin!(first_of(stop, stop_requested(shard)));
    let AcquiredDirectories { mut first, mut others, directories } = acquire_all(shard).await?;
    let listeners = listen(shard, config.broker_listeners()).await?;
    let facts = Arc::new(StartFacts {
        hash_key: shard.sys.random(),
        recorded_loads: load_file::read(shard).await,
        cluster_id: first.meta.cluster_id.clone(),
        cluster_node: config.is_broker.then_some(config.node_id),
        incarnation_id: config.is_broker.then(|| Uuid::from_random(shard.random_bits())),
        ports: listeners.iter().map(|listener| listener.port_numbers(shard)).collect(),
        cleanly_stopped: first.cleanly_stopped,
    });
    for (disk, directory) in directories.of_partitions() {
        node.checkpoint_writer.note(disk, directory.checkpoints.entries());
    }
    let shared = Arc::new(NodeShared {
        storage: Arc::new(NodeStorage::new(directories, config, shard.settings.machine)),
        relocated: AtomicBool::new(first.run.is_relocated),
        ..NodeShared::default()
    });
    let take_facts = |to| shard.call(to, TakeStartFacts(Arc::clone(&facts), Arc::clone(&shared)));
    // Order: the catalogs come from the control thread, so all threads have the facts before it starts.
    all_of(shard.all_shards().chain([control]).map(take_facts).collect()).await;
    for (_, directory) in shard.directories().online() {
        if let Err(error) = remove_deleted(shard, &directory.path).await {
            tracing::warn!(path = %directory.path.display(), %error, "files of deleted topics could not be removed");
        }
    }

    let mut joined = pin!(shard.call(control, Join(first.meta.clone(), first.cleanly_stopped)));
    let ((controller_listeners, is_active_controller), is_stopped) =
        match first_of(joined.as_mut(), stopped.as_mut()).await {
            Either::First(joined) => (joined?, false),
            // No client has been served yet. Other controllers may not answer for a long time.
            Either::Second(_) => match first_of(needs_other_voters(shard), joined).await {
                Either::First(()) => return Ok(()),
                Either::Second(joined) => (joined?, true),
            },
        };
    let stopped = async {
        if !is_stopped {
            stopped.await;
        }
    };

    for one in once(&mut first).chain(&mut others).filter(|one| one.recovers_from_power_loss) {
        let noted = note_recovered(shard, &one.path, &mut one.run).await;
        match noted.map_err(|error| failed(&one.path, "cannot be written", &error)) {
            Err(error) if one.path != root => tracing::warn!(%error, "the next start will check its logs again"),
            noted => noted?,
        }
    }
    if !first.run.is_relocated {
        relocation::begin(shard, first.run).await;
    }

    let listening = listeners.iter().map(|listener| (listener.name.clone(), listener.addresses(shard)));
    let listening = listening.chain(controller_listeners).collect();
    disk_space::reserve_and_watch(shard).await;
    log_moves::resume(shard).await;
    start_tasks(connections, listeners);
    let partitions = shard.catalog().held_partitions();
    node.phase.set(Phase::Running);
    let has_scram_users = shard.catalog().image.scram_credentials().next().is_some();
    ready(Ready { listening, cluster_id: first.meta.cluster_id, partitions, is_active_controller, has_scram_users });

    let failure = match first_of(stopped, shard.call(control, AwaitFailure)).await {
        Either::First(()) => {
            node.phase.set(Phase::HandingOver);
            // The leaderships move away first, so that clients never wait for a broker that is gone.
            shard.call(control, Leave).await;
            None
        }
        Either::Second(why) => Some(StartError(why)),
    };
    node.phase.set(Phase::Stopping);
    let closed = stop::close(shard, node).await;
    failure.map_or(closed, Err)
}

/// Starts the tasks that run until the node stops: those that accept connections, and the periodic ones.
fn start_tasks<S: ShardSys>(connections: &Rc<Connections<S>>, listeners: Vec<OpenListener<S>>) {
    let (shard, services) = (&connections.shard, &connections.services);
    accept_all(connections, listeners);
    shard.sys.spawn_as(Class::Background, "tell", log_stats_on_signal(Rc::clone(shard)));
    services.node().checkpoint_writer.note_logs_opened();
    services.node().remote_metadata.start();
    if shard.settings.config.is_broker && shard.settings.config.takes_members() {
        shard.sys.spawn_as(Class::Background, "clock comparison", clock_comparison::run(Rc::clone(shard)));
    }
    for (disk, _) in shard.directories().online() {
        shard.sys.spawn("checkpoints", write_checkpoints(Rc::clone(services), disk));
        // The metadata log notices a failure of its own directory.
        if disk != DiskId::METADATA {
            shard.sys.spawn("directory probe", probe_directory(Rc::clone(shard), disk));
        }
    }
    for listener in shard.settings.config.broker_listeners() {
        services.node().key_renewal.start(listener);
    }
}

/// Makes every shard log its statistics on each SIGUSR1.
async fn log_stats_on_signal<S: ShardSys>(shard: Rc<Shard<S>>) {
    loop {
        if let Err(error) = shard.sys.stats_signal().await {
            tracing::warn!(%error, "SIGUSR1 cannot be received");
            return;
        }
        for to in shard.all_shards() {
            shard.call(to, LogStats).await;
        }
    }
}

/// Writes the checkpoints now and then, so that a start after a crash of the machine has less to check.
async fn write_checkpoints<S: ShardSys>(services: Rc<Services<S>>, disk: DiskId) {
    let shard = &services.shard;
    while !shard.stopping.get() {
        shard.sys.sleep_until(shard.sys.now().plus_ms(CHECKPOINT_INTERVAL_MS)).await;
        if let Err(error) = services.node().checkpoint_writer.write(disk, CheckpointScope::All).await
            && !shard.stopping.get()
        {
            let path = shard.directories()[disk].path.display().to_string();
            tracing::warn!(%path, %error, "checkpoints could not be written; a recovery will take longer");
        }
    }
}

async fn probe_directory<S: ShardSys>(shard: Rc<Shard<S>>, disk: DiskId) {
    while !shard.stopping.get() {
        shard.directories()[disk].check(&shard.sys).await;
        shard.sys.sleep_until(shard.sys.now().plus_ms(RESUME_INTERVAL_MS)).await;
    }
}

/// Tries again to open and to lead partitions, as after a full disk.
async fn open_unopened<S: ShardSys>(services: Rc<Services<S>>) {
    let shard = &services.shard;
    while !shard.stopping.get() {
        shard.sys.sleep_until(shard.sys.now().plus_ms(RESUME_INTERVAL_MS)).await;
        services.open_unopened().await;
        services.lead_delayed().await;
    }
}

/// Finds the data directories that fail writes, so that new logs avoid them and other brokers lead their partitions.
fn check_directories<S: ShardSys>(services: &Services<S>, logs: &[Rc<PartitionLog<S>>]) {
    let shard = &services.shard;
    let session_ms = shard.settings.session_ms();
    let mut failing = vec![FailingLogs::default(); shard.disk_ids().count()];
    let mut count = |disk: DiskId, is_broken: bool| {
        failing[disk.index()].all += 1;
        failing[disk.index()].broken += usize::from(is_broken);
    };
    // A log that is refused for its content says nothing about the device. Only its own partition is handed over.
    for log in logs.iter().filter(|log| !log.is_refused()) {
        if log.sample_stall_ms() > session_ms {
            count(log.disk(), log.is_failing() && !log.local.lacks_space());
        } else if log.is_failing() || services.leading.delayed.borrow().contains(&log.key) {
            count(log.disk(), !log.local.lacks_space());
        }
    }
    for log in shard.partitions.open_failures().iter().filter(|log| log.cause == OpenFailure::Device) {
        count(log.disk, !log.lacks_space);
    }
    for (disk, logs) in shard.storage.disks().iter().zip(failing) {
        disk.note_failing(logs);
    }
}

/// Periodically syncs logs whose flush interval has passed, and measures the shard's load.
async fn run_housekeeping<S: ShardSys>(connections: Rc<Connections<S>>) {
    let (shard, services) = (&connections.shard, &connections.services);
    let mut loads_halved_at = shard.sys.now();
    loop {
        shard.sys.sleep_until(shard.sys.now().plus_ms(HOUSEKEEPING_INTERVAL_MS)).await;
        let now = shard.sys.now();
        if corelane_core::test_assertions::are_on() {
            for (_, log) in &shard.partitions.all() {
                shard.sys.pace_small_step().await;
                log.assert_changes_are_known();
            }
        }
        if now >= loads_halved_at.plus_ms(LOAD_HALF_LIFE_MS) {
            // The loads of all shards are compared, so their timers must not drift apart.
            loads_halved_at = loads_halved_at.plus_ms(LOAD_HALF_LIFE_MS);
            for (_, log) in &shard.partitions.all() {
                shard.sys.pace_small_step().await;
                log.load.halve();
            }
        }
        let mut due = shard.storage.due_logs.take();
        due.extend(services.leading.delayed.borrow().iter());
        let mut logs = Vec::with_capacity(due.len());
        for key in due {
            shard.sys.pace_small_step().await;
            let Some(log) = shard.partitions.get(key) else { continue };
            log.run_housekeeping();
            if log.is_refused() {
                shard.node().logs.refused.add(log.key);
            }
            logs.push(log);
        }
        let now = shard.sys.recent();
        check_directories(services, &logs);
        services.fetches.subscriptions.drop_unread_records(now);
        if let Some(tier) = &shard.storage.remote_tier {
            tier.tend_reads(now);
        }
        services.shares.run_housekeeping().await;
        connections.run_housekeeping();
        connections.check_load();
        shard.counters.advance_window(&shard.sys, now);
        shard.storage.open_files.close_released();
        shard.sys.drop_unused_read_ahead();
        shard.report_file_shortage();
    }
}
