//! Accepts connections and serves their requests, within bounds of number and time.

use std::io;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::middleware::{from_fn, from_fn_with_state};
use corelane_core::limits::{ADMIN_CONNECTION_MS_MAX, ADMIN_REQUEST_MS_MAX, SCRAPE_MS_MAX};
use corelane_tls::Renewable;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use crate::responses::{ErrorForm, Responses, plain_error, respond};
use crate::{host, test_panics};

/// Pause after a failed accept: usually there are no descriptors left, and the shards need the next ones.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// One host and port at which HTTP is served.
pub(crate) struct Endpoint {
    listeners: Vec<TcpListener>,
    permits: Arc<Semaphore>,
    /// The first of the addresses that it listens on.
    pub(crate) address: SocketAddr,
    pub(crate) tls: Option<Arc<Renewable<ServerConfig>>>,
    pub(crate) has_login: bool,
    pub(crate) error: ErrorForm,
    /// Time that the last response of a connection may take.
    pub(crate) response_time_max: Duration,
}

impl Endpoint {
    /// Listens on every address of a host: `localhost` has two where there is IPv6. An error begins with `name`.
    pub(crate) fn bind(name: &str, (host, port): &(String, u16), connections_max: usize) -> io::Result<Self> {
        let (address, listeners) = listen(host, *port).map_err(|error| {
            io::Error::new(
                error.kind(),
                format!("{name}{host}:{port} cannot be listened on: {error}; name another one"),
            )
        })?;
        let (permits, response_time_max) =
            (Arc::new(Semaphore::new(connections_max)), Duration::from_millis(SCRAPE_MS_MAX));
        Ok(Self { listeners, permits, address, tls: None, has_login: false, error: plain_error, response_time_max })
    }

    /// Serves the connections of all its addresses, for ever.
    pub(crate) async fn serve(mut self, router: Router) {
        let router = test_panics::add_to(router).layer(from_fn_with_state(Responses::new(self.error), respond));
        let listeners = std::mem::take(&mut self.listeners);
        let this = Arc::new(self);
        let accepting = listeners.into_iter().filter_map(|listener| {
            // An attacker who controls a DNS name could make a browser read a local listener for a foreign page.
            let is_guarded = !this.has_login && listener.local_addr().is_ok_and(|address| address.ip().is_loopback());
            let router = if is_guarded { router.clone().layer(from_fn(host::only_local)) } else { router.clone() };
            let listener = tokio::net::TcpListener::from_std(listener).ok()?;
            Some(tokio::spawn(Arc::clone(&this).accept(listener, router)))
        });
        for task in accepting.collect::<Vec<_>>() {
            // It ends only with the process.
            let _ = task.await;
        }
    }

    async fn accept(self: Arc<Self>, listener: tokio::net::TcpListener, router: Router) {
        while let Ok(permit) = Arc::clone(&self.permits).acquire_owned().await {
            match listener.accept().await {
                Ok((stream, peer)) => {
                    let (this, router) = (Arc::clone(&self), router.clone());
                    tokio::spawn(async move {
                        this.serve_connection(stream, peer, router).await;
                        drop(permit);
                    });
                }
                Err(error) => {
                    tracing::debug!(%error, "connection to the admin plane could not be accepted");
                    sleep(ACCEPT_RETRY).await;
                }
            }
        }
    }

    async fn serve_connection(&self, stream: TcpStream, peer: SocketAddr, router: Router) {
        // This fails only for a client that has gone.
        let _ = stream.set_nodelay(true);
        let Some(tls) = &self.tls else { return self.serve_requests(stream, peer, router).await };
        let tls = TlsAcceptor::from(tls.config());
        let handshake = timeout(Duration::from_millis(ADMIN_REQUEST_MS_MAX), tls.accept(stream)).await;
        match handshake.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(stream) => self.serve_requests(stream, peer, router).await,
            Err(error) => tracing::debug!(%peer, %error, "TLS handshake with an HTTP client failed"),
        }
    }

    /// Serves a connection until the client closes it or is silent, or its time is up.
    async fn serve_requests(&self, stream: impl AsyncRead + AsyncWrite + Unpin, peer: SocketAddr, router: Router) {
        let router = TowerToHyperService::new(router);
        let service = service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(peer);
            router.call(request)
        });
        let mut builder = http1::Builder::new();
        // Otherwise hyper may copy a body into a buffer of its own, where it would not count against the budget.
        builder.writev(true);
        builder.timer(TokioTimer::new()).header_read_timeout(Duration::from_millis(ADMIN_REQUEST_MS_MAX));
        let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
        // Errors are the client's: it sent no HTTP, or has gone.
        if timeout(Duration::from_millis(ADMIN_CONNECTION_MS_MAX), connection.as_mut()).await.is_err() {
            connection.as_mut().graceful_shutdown();
            let _ = timeout(self.response_time_max, connection).await;
        }
    }
}

fn listen(host: &str, port: u16) -> io::Result<(SocketAddr, Vec<TcpListener>)> {
    let mut listeners: Vec<TcpListener> = Vec::new();
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    for address in (host, port).to_socket_addrs()? {
        match TcpListener::bind(address) {
            Ok(listener) => {
                listener.set_nonblocking(true)?;
                listeners.push(listener);
            }
            // The host may have an address of a protocol that the machine lacks.
            Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => failure = error,
            Err(error) => return Err(error),
        }
    }
    Ok((listeners.first().ok_or(failure)?.local_addr()?, listeners))
}
