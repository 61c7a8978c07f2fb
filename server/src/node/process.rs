//! One node as a process: checks that it can run on this machine, and runs its shards on their cores.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use corelane_core::base::ShardId;
use corelane_core::compact::CompactSort;
use corelane_core::config::{BrokerConfig, ConfigError, IoEngine, Listener};
use corelane_core::limits::{
    ANSWER_MEMORY_BYTES_MAX, MachineLimits, REQUEST_MEMORY_BYTES_MAX, SERVED_BYTES_FREE, SHARD_ANSWER_MEMORY_BYTES_MIN,
};

use super::{ColdCode, Ready};
use crate::error_hints::StartError;
use crate::inter_node::access::ClusterAccess;
use crate::logging::Logging;
use crate::metrics::queries::MetricsInbox;
use crate::node;
use crate::settings::Settings;
use crate::settings::token_keys::TokenKeys;
use crate::shard::calls::Mail;
use crate::sys::linux::download::download;
use crate::sys::linux::{
    File, Problem, ShardOptions, Socket, cgroup, descriptors_max, let_stop_signals_end_the_process, raise_open_files,
};
use crate::sys::runtime::RuntimeSys;
use crate::sys::{Sys, glommio, tokio};
use crate::tls::TlsListeners;

/// The outside world of a real node.
pub type ProcessSys = RuntimeSys<Mail<File, Socket>>;

/// Called once the node serves. A generic parameter would make the caller's crate compile the whole broker.
pub type OnReady = Box<dyn FnOnce(Ready) + Send>;

/// Runs a node with one shard on each of `cores` until SIGTERM or SIGINT. The shards answer `queries` from the
/// beginning. A second signal ends the process at once, as `kill -9` does. With `is_unpinned`, the kernel places the
/// shards.
///
/// # Errors
/// The node could not start, or could not stop cleanly.
pub fn run(
    config: BrokerConfig,
    cores: &[usize],
    is_unpinned: bool,
    log: Logging,
    queries: Option<Arc<MetricsInbox>>,
    ready: OnReady,
    cold_code: fn() -> ColdCode<ProcessSys>,
) -> Result<(), StartError> {
    let settings = Arc::new(open_settings(config, cores.len(), log)?);
    warn_of_large_buffers(&settings);
    let node =
        Arc::new(Node { settings, queries, cold_code, ready: Mutex::new(Some(ready)), outcome: Mutex::new(Ok(())) });
    run_shards(cores, is_unpinned, &node)?;
    node.outcome.lock().map_or(Ok(()), |mut outcome| std::mem::replace(&mut outcome, Ok(())))
}

/// Checks the machine, resolves the hosts and reads the files that the settings name. It changes nothing outside this
/// process, so the check of a restart calls it too.
///
/// # Errors
/// A node could not start with these settings.
pub fn open_settings(config: BrokerConfig, shards: usize, log: Logging) -> Result<Settings, StartError> {
    raise_open_files().map_err(|problem| StartError(problem.to_string()))?;
    if config.io_engine == IoEngine::IoUring {
        glommio::preflight().map_err(|problems| StartError(IoUringError::Preflight(problems).to_string()))?;
    }
    let addresses = config.listeners.iter().map(resolve).collect::<Result<_, _>>()?;
    check_keytabs(&config).map_err(|error| StartError(error.to_string()))?;
    let machine = MachineLimits { memory_bytes: cgroup::memory_bytes_max(), descriptors: descriptors_max() };
    Ok(Settings {
        data_directory: absolute(config.metadata_log_dir())?,
        log_directories: config.log_dirs.iter().map(|directory| absolute(directory)).collect::<Result<_, _>>()?,
        addresses,
        tls: TlsListeners::open(&config, |path| std::fs::read(path)).map_err(|error| StartError(error.to_string()))?,
        access: ClusterAccess::open(&config, |path| std::fs::read(path))
            .map_err(|error| StartError(error.to_string()))?,
        token_keys: TokenKeys::open(&config, |path| std::fs::read(path), download)
            .map_err(|error| StartError(error.to_string()))?,
        request_memory_bytes_max: request_memory_bytes_max(&config, machine)?,
        request_bytes_free: SERVED_BYTES_FREE,
        answer_memory_bytes_max: machine
            .buffer_bytes(ANSWER_MEMORY_BYTES_MAX.max(shards * SHARD_ANSWER_MEMORY_BYTES_MIN)),
        machine,
        log: Arc::new(log),
        boot_id: boot_id(),
        config,
    })
}

/// Loads the Kerberos library if the settings need it. A start does not depend on the KDC.
fn check_keytabs(config: &BrokerConfig) -> Result<(), ConfigError> {
    const SETTING: &str = "gssapi.sasl.jaas.config";
    for security in &config.security {
        let Some(acceptor) = security.kerberos().map(|it| &it.acceptor) else { continue };
        let checked = corelane_gssapi::check_keytab(&acceptor.principal, &acceptor.keytab);
        checked.map_err(|why| security.error(SETTING, &why.message))?;
    }
    // Other connections use the keytab of one of the node's own listeners.
    let access = &config.cluster.controllers;
    if let Some(initiator) = access.kerberos().filter(|_| config.controller.is_none()) {
        corelane_gssapi::check_initiator(initiator).map_err(|why| access.security.error(SETTING, &why.message))?;
    }
    Ok(())
}

fn warn_of_large_buffers(settings: &Settings) {
    let buffer_bytes = settings.request_memory_bytes_max.saturating_add(settings.cleaner_bytes(&settings.config));
    if let Some(limit_bytes) = settings.machine.memory_bytes.filter(|limit| buffer_bytes > limit / 2) {
        tracing::warn!(
            buffer_bytes,
            limit_bytes,
            "queued.max.request.bytes and log.cleaner.dedupe.buffer.size take over half of the memory limit, so the \
             broker may run out of memory; lower or remove these settings, or raise the limit"
        );
    }
}

/// The inputs that all shards share, and the outcome of the node.
struct Node {
    settings: Arc<Settings>,
    queries: Option<Arc<MetricsInbox>>,
    cold_code: fn() -> ColdCode<ProcessSys>,
    ready: Mutex<Option<OnReady>>,
    outcome: Mutex<Result<(), StartError>>,
}

/// Runs the shards with io_uring, or on epoll where that cannot be used.
fn run_shards(cores: &[usize], is_unpinned: bool, node: &Arc<Node>) -> Result<(), StartError> {
    let config = &node.settings.config;
    let options = ShardOptions {
        has_control_thread: true,
        is_unpinned,
        direct_read_bytes: node.settings.machine.direct_read_bytes(u16::try_from(cores.len()).unwrap_or(u16::MAX)),
        zero_copy_sends: config.zero_copy_sends,
        spin: Duration::from_micros(config.spin_us.into()),
        // A timeout of 0 would select the system's default.
        peer_timeout: node.settings.connection_idle_ms_max().map(|ms| Duration::from_millis(ms.max(1))),
    };
    if config.io_engine != IoEngine::Epoll {
        match run_with_io_uring(cores, options, node) {
            Err(why) if config.io_engine == IoEngine::Auto => {
                tracing::warn!("the broker uses epoll, which is slower than io_uring; {why}");
            }
            ended => return ended.map_err(|error| StartError(error.to_string())),
        }
    }
    if !options.spin.is_zero() {
        tracing::warn!("corelane.spin.us has no effect without io_uring");
    }
    if options.zero_copy_sends {
        tracing::warn!("corelane.send.zero.copy has no effect without io_uring");
    }
    let node = Arc::clone(node);
    let ran = tokio::run_shards(cores, options, move |sys| run_shard(Arc::clone(&node), sys));
    ran.map_err(|error| StartError(format!("the shards could not be started: {error}")))
}

/// The reason why io_uring cannot be used, with its remedy. No shard has run.
#[derive(Debug, thiserror::Error)]
enum IoUringError {
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Preflight(Vec<Problem>),
    #[error("the shards could not be started: {0}")]
    Start(#[source] io::Error),
}

fn run_with_io_uring(cores: &[usize], options: ShardOptions, node: &Arc<Node>) -> Result<(), IoUringError> {
    glommio::preflight().map_err(IoUringError::Preflight)?;
    let node = Arc::clone(node);
    let ran = glommio::run_shards(cores, options, move |sys| {
        glommio::leave_locked_memory_for_rings();
        run_shard(Arc::clone(&node), sys)
    });
    ran.map_err(IoUringError::Start)
}

/// Runs one shard until the node has stopped.
async fn run_shard(node: Arc<Node>, sys: ProcessSys) {
    let stop_requested = sys.stop_requested();
    let leads = sys.shard() == ShardId(0);
    let stop = async move {
        match stop_requested.await {
            Ok(signal) => {
                tracing::info!(?signal, "stopping; another signal ends the broker at once")
            }
            Err(error) => tracing::error!(%error, "signals cannot be received; stopping"),
        }
        // No restart may follow this stop.
        node::request_stop();
        if let Err(error) = let_stop_signals_end_the_process() {
            tracing::warn!(%error, "another signal will not end the broker at once");
        }
    };
    let announce = |facts| {
        if let Some(ready) = node.ready.lock().ok().and_then(|mut ready| ready.take()) {
            ready(facts);
        }
    };
    let ended =
        node::run(sys, (node.cold_code)(), Arc::clone(&node.settings), node.queries.clone(), stop, announce).await;
    if leads && let Ok(mut outcome) = node.outcome.lock() {
        *outcome = ended;
    }
}

/// The memory budget for large requests. As in Kafka, it must fit the largest request. A value that is not positive
/// selects the default.
fn request_memory_bytes_max(config: &BrokerConfig, machine: MachineLimits) -> Result<usize, StartError> {
    let configured = config.value("queued.max.request.bytes").and_then(|text| text.trim().parse::<i64>().ok());
    let Some(configured) = configured.and_then(|bytes| u64::try_from(bytes).ok()).filter(|bytes| *bytes > 0) else {
        return Ok(machine.buffer_bytes(REQUEST_MEMORY_BYTES_MAX));
    };
    let largest = u64::from(config.request_max_bytes);
    if configured < largest {
        return Err(StartError(format!(
            "queued.max.request.bytes is {configured}, which is less than one request may have: socket.request.max.bytes is \
             {largest}; raise the first or lower the second"
        )));
    }
    Ok(usize::try_from(configured).unwrap_or(usize::MAX))
}

/// Resolves a listener's host. An empty host means every address of the machine.
fn resolve(listener: &Listener) -> Result<Vec<SocketAddr>, StartError> {
    if listener.host == "localhost" {
        // Listen on both, whatever the hosts file says: clients differ in which they try first.
        let both = [IpAddr::from(Ipv4Addr::LOCALHOST), IpAddr::from(Ipv6Addr::LOCALHOST)];
        return Ok(both.map(|ip| SocketAddr::new(ip, listener.port)).to_vec());
    }
    let host = if listener.host.is_empty() { "::" } else { &listener.host };
    let found = (host, listener.port).to_socket_addrs().map_err(|error| {
        StartError(format!("the host {host:?} of listener {} has no address: {error}; change listeners", listener.name))
    })?;
    let mut addresses: Vec<SocketAddr> = found.collect();
    if listener.host.is_empty() {
        addresses.push(SocketAddr::from(([0, 0, 0, 0], listener.port)));
    }
    // IPv4 comes first: with port 0 the first bind picks the port, and IPv4 works on machines without IPv6.
    addresses.compact_sort_by_key(SocketAddr::is_ipv6);
    addresses.dedup();
    Ok(addresses)
}

fn absolute(directory: &str) -> Result<PathBuf, StartError> {
    std::path::absolute(Path::new(directory)).map_err(|error| {
        StartError(format!("the data directory {directory:?} has no absolute path: {error}; change log.dirs"))
    })
}

/// The kernel's boot id. If it cannot be read, every start counts as a start after a reboot.
pub(super) fn boot_id() -> String {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").map(|id| id.trim().to_owned()).unwrap_or_default()
}
