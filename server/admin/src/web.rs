//! Serves the console and the schema registry, inside a broker or in front of one.
//!
//! Each has a thread of its own. So neither delays a health check, and a search in the console does not delay the
//! registry that producers wait for.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use axum::Router;
use corelane_console::{CallError, ConnectClusters, LagSources, LocalBroker, Login, Registry, Shards, random_password};
use corelane_core::config::{ConfigError, ListenerSecurity, Setting};
use corelane_server::metrics::queries::MetricsClient;
use corelane_tls::{Certificates, Parts, Purpose, ReadFile, Renewable};
use corelane_tokio_client::{Attempts, Cluster};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::sign::SingleCertAndKey;

use crate::connections::Endpoint;
use crate::metrics::{Positions, load_source, shard_totals};
use crate::panics;
use crate::responses::{ErrorForm, PANICKED, plain_error};

/// Connections to the console, and to the registry. One more waits until another has ended.
const CONSOLE_CONNECTIONS_MAX: usize = 64;
const REGISTRY_CONNECTIONS_MAX: usize = 256;
/// A little more than the time that both allow a request.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(35);

/// The settings of the console and the schema registry.
#[derive(Default)]
pub struct WebOptions {
    /// Host and port of the console.
    pub console_address: Option<(String, u16)>,
    /// The password of `admin`, for a console without `mechanisms`. Without one, a random one is made.
    pub console_password: Option<String>,
    /// How fast all searches together may read.
    pub search_bytes_per_second: u64,
    /// The settings of the Kafka Connect clusters.
    pub kafka_connect: Vec<Setting>,
    /// Host and port of the registry.
    pub registry_address: Option<(String, u16)>,
    /// The topic that stores the schemas.
    pub registry_topic: String,
    /// The SASL mechanisms by which users log in at the brokers, if they do.
    pub mechanisms: Vec<String>,
    /// The key store for HTTPS.
    pub https: Option<ListenerSecurity>,
    /// The broker in this process is the whole cluster.
    pub is_single_node: bool,
}

/// A console and a registry whose files are read, and whose ports are not open yet.
pub struct PreparedWeb {
    options: WebOptions,
    tls: Option<Arc<Renewable<ServerConfig>>>,
    kafka_connect: ConnectClusters,
}

/// A console and a registry that listen. Their clients wait until [`serve`](Self::serve) is called.
pub struct Web {
    options: WebOptions,
    shards: Option<MetricsClient>,
    console_login: Login,
    kafka_connect: ConnectClusters,
    console: Option<Server>,
    registry: Option<Server>,
}

/// How a program reaches the console and the registry.
#[derive(Default)]
pub struct WebEndpoints {
    /// `None` if the console is off.
    pub console_url: Option<String>,
    /// `None` if the registry is off.
    pub registry_url: Option<String>,
    /// The password of the console's `admin`. `None` if users log in with their Kafka passwords.
    pub admin_password: Option<String>,
}

/// A thread that waits for the routes of its endpoint.
struct Server {
    name: &'static str,
    address: SocketAddr,
    has_login: bool,
    runtime: Handle,
    routes: oneshot::Sender<Router>,
}

impl PreparedWeb {
    /// Reads every file that the options name.
    ///
    /// # Errors
    /// The key store cannot be used, or a setting for Connect is invalid.
    pub fn new(options: WebOptions) -> io::Result<Self> {
        let open = |security| Renewable::open(Purpose::Https, security, &|path| fs::read(path), configure_https);
        let tls = options.https.as_ref().map(open).transpose().map_err(io::Error::other)?;
        let of_console = if options.console_address.is_some() { &options.kafka_connect[..] } else { &[] };
        let kafka_connect = ConnectClusters::open(of_console).map_err(io::Error::other)?;
        Ok(Self { options, tls, kafka_connect })
    }
}

impl Web {
    /// Opens the ports and starts the threads, which inherit the caller's cores and signal mask. `shards` are those of
    /// the broker in this process.
    ///
    /// # Errors
    /// An address cannot be listened on.
    pub fn listen(prepared: PreparedWeb, shards: Option<MetricsClient>) -> io::Result<Self> {
        let PreparedWeb { options, tls, kafka_connect } = prepared;
        let start = |name, address, connections_max, has_login, error: ErrorForm| {
            let mut endpoint = Endpoint::bind(&format!("the {name}'s address "), address, connections_max)?;
            endpoint.tls.clone_from(&tls);
            endpoint.has_login = has_login;
            endpoint.error = error;
            endpoint.response_time_max = RESPONSE_TIME_MAX;
            Server::start(name, endpoint)
        };
        let has_users = !options.mechanisms.is_empty();
        let console = |address| start("console", address, CONSOLE_CONNECTIONS_MAX, true, plain_error);
        let registry = |address| {
            start("registry", address, REGISTRY_CONNECTIONS_MAX, has_users, corelane_registry::error_response)
        };
        let console = options.console_address.as_ref().map(console).transpose()?;
        let registry = options.registry_address.as_ref().map(registry).transpose()?;
        let console_login = if has_users {
            Login::Sasl(options.mechanisms.clone())
        } else {
            Login::Password(options.console_password.clone().map_or_else(random_password, Ok)?)
        };
        Ok(Self { options, shards, console_login, kafka_connect, console, registry })
    }

    /// Where they are, as in `console on http://127.0.0.1:8080`.
    #[must_use]
    pub fn locations(&self) -> String {
        self.servers().map(|it| format!("{} on {}", it.name, self.url(it))).collect::<Vec<_>>().join(", ")
    }

    /// Their URLs, and the console's login.
    #[must_use]
    pub fn endpoints(&self) -> WebEndpoints {
        WebEndpoints {
            console_url: self.console.as_ref().map(|server| self.url(server)),
            registry_url: self.registry.as_ref().map(|server| self.url(server)),
            admin_password: match (&self.console, &self.console_login) {
                (Some(_), Login::Password(password)) => Some(password.clone()),
                _ => None,
            },
        }
    }

    /// Tells the operator the console's random password. `password_source` names the way to set one.
    #[must_use]
    pub fn password_notice(&self, password_source: &str) -> Option<String> {
        match (&self.console, &self.console_login, &self.options.console_password) {
            (Some(_), Login::Password(password), None) => Some(format!(
                "log in to the console as admin with the password {password} ({password_source} sets one)"
            )),
            _ => None,
        }
    }

    /// The other notices about access, which hold no secret.
    #[must_use]
    pub fn notices(&self, password_source: &str) -> Vec<String> {
        let mut notices = Vec::new();
        if let (Some(_), Login::Sasl(_), Some(_)) = (&self.console, &self.console_login, &self.options.console_password)
        {
            notices.push(format!("{password_source} has no effect: users log in with their Kafka passwords"));
        }
        for Server { name, has_login, .. } in self.servers().filter(|server| !server.address.ip().is_loopback()) {
            if !has_login {
                notices.push(format!(
                    "other machines can use the {name} without a login (see docs/operate/schema-registry.md)"
                ));
            } else if self.options.https.is_none() {
                notices.push(format!(
                    "passwords reach the {name} unencrypted; turn on HTTPS (see docs/reference/configuration.md)"
                ));
            }
        }
        notices
    }

    /// Begins to serve, as clients of this cluster. It returns at once. With `inter_broker`, a console whose users
    /// log in as themselves records lag while nobody looks.
    pub fn serve(self, cluster: Cluster, inter_broker: Option<Cluster>) {
        let WebOptions { registry_topic, mechanisms, search_bytes_per_second, https, .. } = self.options;
        let shards = self.shards;
        let attempts = Attempts::default();
        let registry = self.registry.map(|server| {
            let (cluster, attempts) = (cluster.clone(), attempts.clone());
            let topic = registry_topic.clone();
            let router = corelane_registry::router(corelane_registry::Options { cluster, mechanisms, attempts, topic });
            calls_on(server.serve(router.clone()), router)
        });
        if let Some(server) = self.console {
            let broker = shards.clone().map(|client| Box::new(Positions::new(client)) as Box<dyn LocalBroker>);
            let (router, sampling) = corelane_console::router(corelane_console::Options {
                connect: cluster,
                login: self.console_login,
                kafka_connect: self.kafka_connect,
                attempts,
                registry,
                registry_topic,
                lag: LagSources { broker, is_single_node: self.options.is_single_node, inter_broker },
                load: shards.clone().map(load_source),
                shards: shards.map(|metrics_client| -> Shards {
                    Arc::new(move || Box::pin(shard_totals(metrics_client.clone())))
                }),
                search_bytes_per_second,
                is_https: https.is_some(),
            });
            server.serve(router).spawn(sampling);
        }
    }

    fn url(&self, server: &Server) -> String {
        let scheme = if self.options.https.is_some() { "https" } else { "http" };
        format!("{scheme}://{}", server.address)
    }

    fn servers(&self) -> impl Iterator<Item = &Server> {
        self.console.iter().chain(&self.registry)
    }
}

impl Server {
    fn start(name: &'static str, endpoint: Endpoint) -> io::Result<Self> {
        let runtime = panics::runtime(name)?;
        let (routes, router) = oneshot::channel();
        let Endpoint { address, has_login, .. } = endpoint;
        let server = Self { name, address, has_login, runtime: runtime.handle().clone(), routes };
        panics::spawn(name, move || {
            if let Ok(router) = router.blocking_recv() {
                runtime.block_on(endpoint.serve(router));
            }
        })?;
        Ok(server)
    }

    fn serve(self, router: Router) -> Handle {
        // The thread does not end before it has them.
        let _ = self.routes.send(router);
        self.runtime
    }
}

/// Runs the console's calls on the registry's thread, which owns the registry's connections to the brokers.
fn calls_on(runtime: Handle, router: Router) -> Registry {
    let service = TowerToHyperService::new(router);
    Arc::new(move |request| {
        // Dropping the set cancels the call.
        let mut call = JoinSet::new();
        call.spawn_on(service.call(request), &runtime);
        Box::pin(async move {
            match call.join_next().await {
                Some(Ok(Ok(response))) => Ok(response),
                Some(Err(error)) if error.is_panic() => Err(CallError::Panicked(PANICKED)),
                _ => Err(CallError::RegistryStopped),
            }
        })
    })
}

fn configure_https(
    security: &ListenerSecurity,
    read_file: ReadFile<'_>,
) -> Result<(ServerConfig, Certificates), ConfigError> {
    let Parts { provider, versions, key } = Parts::read(security, read_file)?;
    let missing = "HTTPS needs a key and a certificate; name a PEM, PKCS#12 or JKS file here";
    let key = key.ok_or_else(|| security.error("ssl.keystore.location", missing))?;
    let builder = ServerConfig::builder_with_provider(provider).with_protocol_versions(&versions);
    let builder = builder.map_err(|error| security.error("ssl.enabled.protocols", &error.to_string()))?;
    let certificates = Certificates::new(security, Some(&key), None);
    Ok((builder.with_no_client_auth().with_cert_resolver(Arc::new(SingleCertAndKey::from(key))), certificates))
}
