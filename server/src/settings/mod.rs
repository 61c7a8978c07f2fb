//! What a node was started with.

pub(crate) mod token_keys;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use corelane_core::config::BrokerConfig;

use self::token_keys::TokenKeys;
use crate::logging::Logging;
use crate::tls::TlsListeners;

pub use crate::inter_node::access::ClusterAccess;

/// Settings of one node, the same on every shard.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The broker's configuration.
    pub config: BrokerConfig,
    /// The data directory with the metadata log, absolute.
    pub data_directory: PathBuf,
    /// Those with partitions, absolute: the same one, or also others.
    pub log_directories: Vec<PathBuf>,
    /// Where to listen: the addresses that each of the configuration's listeners resolved to.
    pub addresses: Vec<Vec<SocketAddr>>,
    /// The keys and certificates of the listeners.
    pub tls: TlsListeners,
    /// How the other nodes of a cluster are reached.
    pub access: ClusterAccess,
    /// The keys by which bearer tokens on the listeners are signed.
    pub token_keys: TokenKeys,
    /// What large requests of all shards together may hold in memory (`queued.max.request.bytes`).
    pub request_memory_bytes_max: usize,
    /// What answers to fetches of all shards together may hold in memory, beyond a little for each.
    pub answer_memory_bytes_max: usize,
    /// What the log shows.
    pub log: Arc<Logging>,
    /// Names this boot of the machine: if it is the same at the next start, the page cache has survived.
    pub boot_id: String,
}

impl Settings {
    /// All data directories, that of the metadata log first.
    pub(crate) fn directories(&self) -> impl Iterator<Item = &PathBuf> {
        let others = self.log_directories.iter().filter(|directory| **directory != self.data_directory);
        std::iter::once(&self.data_directory).chain(others)
    }

    /// Largest request frame.
    pub(crate) fn request_bytes_max(&self) -> usize {
        usize::try_from(self.config.request_max_bytes).unwrap_or(usize::MAX)
    }

    /// Time after which a connection on which nothing happens is closed, if there is a limit: as with Kafka, a negative one
    /// is none.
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
