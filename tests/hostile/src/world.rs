//! The unchanged broker in the simulation, and connections for misbehaving clients.

use std::future::Future;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::{Bytes, BytesMut};
use corelane_core::base::{ShardId, Uuid};
use corelane_core::config::{BrokerConfig, LogLevel, LogLevels, Setting};
use corelane_core::limits::{ANSWER_MEMORY_BYTES_MAX, MachineLimits, REQUEST_MEMORY_BYTES_MAX, SERVED_BYTES_FREE};
use corelane_core::log::MetaProperties;
use corelane_core::protocol::messages::RequestHeader;
use corelane_core::protocol::wire::{KafkaString, Writer};
use corelane_core::protocol::{Message, Request};
use corelane_server::TokenKeys;
use corelane_server::logging::Logging;
use corelane_server::settings::{ClusterAccess, Settings};
use corelane_server::sys::Sys;
use corelane_server::tls::TlsListeners;
use corelane_simulation::broker;
use corelane_simulation::client::Link;
use corelane_simulation::machine::{Ended, Machine, Simulation};
use corelane_simulation::network::{End, Network};
use corelane_simulation::signal::Signal;

/// Virtual time that a test may take.
const LIMIT_MS: u64 = 600 * 1000;
/// How often the broker checks whether it must stop.
const LOOK_MS: u64 = 5;
const DIRECTORY: &str = "/data/corelane";
const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9092);
const CONTROLLER_ADDRESS: SocketAddr = SocketAddr::new(ADDRESS.ip(), 9093);

/// Runs a broker during `story`, and then stops it cleanly.
///
/// # Panics
/// If a task of the broker or the story panics, if the broker does not stop, or if either gets stuck.
pub fn with_broker<F: Future<Output = ()> + 'static>(seed: u64, shards: u16, story: impl FnOnce(Clients) -> F) {
    with_broker_of(seed, shards, ANSWER_MEMORY_BYTES_MAX, story);
}

/// The same, with this memory budget for Fetch responses.
///
/// # Panics
/// As [`with_broker`].
pub fn with_broker_of<F: Future<Output = ()> + 'static>(
    seed: u64,
    shards: u16,
    answer_memory_bytes_max: usize,
    story: impl FnOnce(Clients) -> F,
) {
    run(seed, shards, Settings { answer_memory_bytes_max, ..settings(&[]) }, story);
}

/// The same, with additional settings. The only listener is called `PLAINTEXT`, whatever its protocol.
///
/// # Panics
/// As [`with_broker`].
pub fn with_configured_broker<F: Future<Output = ()> + 'static>(
    shards: u16,
    configured: &[(&str, &str)],
    story: impl FnOnce(Clients) -> F,
) {
    run(0, shards, settings(configured), story);
}

/// Runs a node with an open controller listener. `story` gets the clients of the broker, then those of the controller.
///
/// # Panics
/// As [`with_broker`].
pub fn with_controller<F: Future<Output = ()> + 'static>(
    configured: &[(&str, &str)],
    story: impl FnOnce(Clients, Clients) -> F,
) {
    let listeners = format!("PLAINTEXT://{ADDRESS},CONTROLLER://{CONTROLLER_ADDRESS}");
    let combined = [
        ("process.roles", "broker,controller"),
        ("listeners", &listeners),
        ("controller.listener.names", "CONTROLLER"),
        ("corelane.controller.listen", "true"),
    ];
    let addresses = vec![vec![ADDRESS], vec![CONTROLLER_ADDRESS]];
    let settings = Settings { addresses, ..settings(&[&combined, configured].concat()) };
    run(0, 1, settings, |broker| story(broker.clone(), Clients { address: CONTROLLER_ADDRESS, ..broker }));
}

fn run<F: Future<Output = ()> + 'static>(seed: u64, shards: u16, settings: Settings, story: impl FnOnce(Clients) -> F) {
    let simulation = Simulation::new(seed);
    let machine = simulation.machine("node");
    machine.make_directory("/data");
    // Only a single node formats its directory by itself.
    if settings.config.takes_members() {
        let (cluster_id, directory_id) = (Uuid([1; 16]).to_string(), Some(Uuid([2; 16])));
        let meta = MetaProperties { cluster_id, node_id: settings.config.node_id, directory_id };
        machine.make_directory(DIRECTORY);
        machine.put(format!("{DIRECTORY}/meta.properties"), Some(meta.to_text().into()));
    }
    let settings = Arc::new(settings);
    let stop = Signal::default();
    let stop_requested = stop.clone();
    let process = machine.start_node(shards, move |sys| {
        let leads = sys.shard() == ShardId(0);
        let running = broker::run(sys, Arc::clone(&settings), stop_requested.clone(), Signal::default());
        async move {
            let ended = running.await;
            assert!(!leads || ended.is_ok(), "the node ended: {ended:?}");
        }
    });
    let story = story(Clients { network: simulation.network.clone(), address: ADDRESS, machine });
    let outcome = simulation.run(LIMIT_MS, async move {
        story.await;
        stop.raise();
        assert_eq!(process.ended().await, Ended::Clean);
    });
    if let Err(stuck) = outcome {
        panic!("seed {seed}, {shards} shards: {stuck:?}");
    }
}

fn settings(configured: &[(&str, &str)]) -> Settings {
    let mut all = vec![Setting::built_in("listeners", &format!("PLAINTEXT://{ADDRESS}"))];
    all.extend(configured.iter().map(|(name, value)| Setting::built_in(name, value)));
    let (config, _notices) = BrokerConfig::from_settings(&all).expect("is a configuration");
    Settings {
        config,
        data_directory: PathBuf::from(DIRECTORY),
        log_directories: vec![PathBuf::from(DIRECTORY)],
        addresses: vec![vec![ADDRESS]],
        tls: TlsListeners::default(),
        access: ClusterAccess::default(),
        token_keys: TokenKeys::default(),
        request_memory_bytes_max: REQUEST_MEMORY_BYTES_MAX,
        request_bytes_free: SERVED_BYTES_FREE,
        answer_memory_bytes_max: ANSWER_MEMORY_BYTES_MAX,
        machine: MachineLimits::default(),
        log: Arc::new(Logging::new(LogLevels::new(LogLevel::Warn, []), |_| {})),
        boot_id: "boot".into(),
    }
}

/// Opens connections to the broker.
#[derive(Clone)]
pub struct Clients {
    network: Network,
    address: SocketAddr,
    machine: Machine,
}

impl Clients {
    /// Messages that the broker's shards have posted to each other so far.
    #[must_use]
    pub fn mail_count(&self) -> usize {
        self.machine.mail_count()
    }

    /// A client that keeps to the protocol.
    pub async fn honest(&self) -> Link {
        Link::connect(&self.network, self.address).await
    }

    /// Opens a connection for arbitrary bytes.
    pub async fn raw(&self) -> Raw {
        loop {
            match self.network.connect(self.address) {
                Ok(end) => return Raw { clients: self.clone(), end },
                Err(_nobody_yet) => self.sleep_ms(LOOK_MS).await,
            }
        }
    }

    /// Lets virtual time pass.
    pub async fn sleep_ms(&self, ms: u64) {
        self.network.executor().sleep_ms(ms).await;
    }

    /// The output of `future`, if it completes in time.
    pub async fn within_ms<T>(&self, ms: u64, future: impl Future<Output = T>) -> Option<T> {
        let mut future = pin!(future);
        let mut late = pin!(self.network.executor().sleep_ms(ms));
        std::future::poll_fn(|context| {
            if let Poll::Ready(value) = future.as_mut().poll(context) {
                return Poll::Ready(Some(value));
            }
            late.as_mut().poll(context).map(|()| None)
        })
        .await
    }

    /// Runs a task beside the story.
    pub fn spawn(&self, name: &str, task: impl Future<Output = ()> + 'static) {
        self.network.executor().spawn_client(name, task);
    }
}

/// A connection for arbitrary bytes. Dropping it closes it.
pub struct Raw {
    clients: Clients,
    end: End,
}

impl Raw {
    /// Sends the bytes unchanged, and waits while the socket buffers are full. Returns false if the connection is gone.
    pub async fn send(&self, bytes: impl Into<Bytes>) -> bool {
        self.clients.network.send(self.end.clone(), vec![bytes.into()]).await.is_ok()
    }

    /// Receives until the broker closes the connection.
    ///
    /// # Panics
    /// If it does not close it within `ms`.
    pub async fn received_until_closed(&self, ms: u64) -> Vec<u8> {
        let mut all = Vec::new();
        let closed = self.clients.within_ms(ms, async {
            while let Some(bytes) = self.receive().await {
                all.extend_from_slice(&bytes);
            }
        });
        let closed = closed.await.is_some();
        assert!(closed, "the connection is still open after {ms} ms");
        all
    }

    /// Receives at least one byte, or `None` if the connection has ended.
    pub async fn receive(&self) -> Option<Bytes> {
        let (received, bytes) = self.clients.network.receive(self.end.clone(), BytesMut::new(), 0).await;
        received.is_ok_and(|count| count > 0).then(|| bytes.freeze())
    }

    /// Resets the connection.
    pub fn reset(&self) {
        self.clients.network.reset(&self.end);
    }

    /// Shuts down the sending half only.
    pub fn finish_sending(&self) {
        self.clients.network.finish_sending(&self.end);
    }
}

/// Encodes a request with its size prefix, for a raw connection.
///
/// # Panics
/// If the version cannot encode the request.
pub fn frame<R: Request>(version: i16, correlation_id: i32, request: &R) -> Vec<u8> {
    let mut body = Writer::new();
    request.encode(&mut body, version).expect("the version carries the request");
    frame_of(R::API as i16, version, correlation_id, R::API.request_header_version(version), &body.into_bytes())
}

/// A frame with any header and any body.
///
/// # Panics
/// If the body is too large for a frame.
#[must_use]
pub fn frame_of(key: i16, version: i16, correlation_id: i32, header_version: i16, body: &[u8]) -> Vec<u8> {
    let header = RequestHeader {
        request_api_key: key,
        request_api_version: version,
        correlation_id,
        client_id: Some(KafkaString::from_static("hostile")),
    };
    let mut writer = Writer::new();
    header.encode(&mut writer, header_version).expect("is a header");
    let header = writer.into_bytes();
    let size = i32::try_from(header.len() + body.len()).expect("fits in a frame");
    [&size.to_be_bytes(), &header[..], body].concat()
}
