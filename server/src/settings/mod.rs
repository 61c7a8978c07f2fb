//! The settings with which a node was started. They are the same on every shard.

pub(crate) mod token_keys;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use corelane_core::config::BrokerConfig;
use corelane_core::limits::MachineLimits;

use self::token_keys::TokenKeys;
use crate::logging::Logging;
use crate::tls::TlsListeners;

pub use crate::inter_node::access::ClusterAccess;

/// The text of `--version`. The program sets it, so that a new commit does not recompile this crate.
pub static PROGRAM_VERSION: OnceLock<&'static str> = OnceLock::new();

/// The notices that the start has printed about the settings. Clients may read them, so they hold no secret.
pub static START_NOTICES: OnceLock<Vec<String>> = OnceLock::new();

/// The version, and in parentheses the commit if the build knew it.
#[must_use]
pub fn program_version() -> &'static str {
    PROGRAM_VERSION.get().copied().unwrap_or(env!("CARGO_PKG_VERSION"))
}

/// Settings of one node, the same on every shard.
#[derive(Clone, Debug)]
pub struct Settings {
    pub config: BrokerConfig,
    /// The data directory with the metadata log, absolute.
    pub data_directory: PathBuf,
    /// The data directories with partitions, absolute. They may include `data_directory`.
    pub log_directories: Vec<PathBuf>,
    /// Where to listen: the addresses that each of the configuration's listeners resolved to.
    pub addresses: Vec<Vec<SocketAddr>>,
    /// The keys and certificates of the listeners.
    pub tls: TlsListeners,
    /// How the other nodes of a cluster are reached.
    pub access: ClusterAccess,
    /// The keys that verify bearer tokens on the listeners.
    pub token_keys: TokenKeys,
    /// The memory limit for large requests, over all shards (`queued.max.request.bytes`).
    pub request_memory_bytes_max: usize,
    /// The memory that a decoded request may take without counting as large.
    pub request_bytes_free: usize,
    /// The memory limit for fetch responses, over all shards. Each response may use a little beyond it.
    pub answer_memory_bytes_max: usize,
    pub machine: MachineLimits,
    /// The log levels.
    pub log: Arc<Logging>,
    /// Names this boot of the machine: if it is the same at the next start, the page cache has survived.
    pub boot_id: String,
}

impl Settings {
    /// `broker.session.timeout.ms`: the time after which a shard or a disk that stands still counts as failed.
    pub(crate) fn session_ms(&self) -> u64 {
        self.config.value("broker.session.timeout.ms").and_then(|text| text.parse().ok()).unwrap_or(u64::MAX)
    }

    /// All data directories, that of the metadata log first.
    pub(crate) fn directories(&self) -> impl Iterator<Item = &PathBuf> {
        let others = self.log_directories.iter().filter(|directory| **directory != self.data_directory);
        std::iter::once(&self.data_directory).chain(others)
    }

    /// The memory for the cleaner's keys, with the current settings.
    pub(crate) fn cleaner_bytes(&self, current: &BrokerConfig) -> usize {
        let bytes = current.log_cleanup().key_bytes;
        if current.set("log.cleaner.dedupe.buffer.size").is_some() { bytes } else { self.machine.buffer_bytes(bytes) }
    }

    /// Largest request frame.
    pub(crate) fn request_bytes_max(&self) -> usize {
        usize::try_from(self.config.request_max_bytes).unwrap_or(usize::MAX)
    }

    /// The memory of one response.
    pub(crate) fn response_bytes_max(&self) -> usize {
        let bytes = self.config.value("corelane.response.max.bytes").and_then(|text| text.trim().parse().ok());
        bytes.unwrap_or(corelane_core::limits::RESPONSE_BYTES_MAX)
    }

    /// The idle time after which a connection is closed. As in Kafka, a negative setting means no limit.
    pub(crate) fn connection_idle_ms_max(&self) -> Option<u64> {
        let text = self.config.value("connections.max.idle.ms")?;
        text.trim().parse::<i64>().ok().and_then(|ms| u64::try_from(ms).ok())
    }

    /// Largest answer to a fetch.
    pub(crate) fn fetch_bytes_max(&self) -> usize {
        usize::try_from(self.config.fetch_max_bytes).unwrap_or(usize::MAX)
    }

    /// Fetch sessions of all shards.
    pub(crate) fn fetch_sessions_max(&self) -> usize {
        usize::try_from(self.config.fetch_sessions_max).unwrap_or(usize::MAX)
    }
}
