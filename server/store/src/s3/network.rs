//! HTTP/1.1 over TCP or TLS, with connections that are used again. It knows no proxy and no redirect.
//!
//! Timeouts count silence and not duration, so a large part on a slow line succeeds.

use std::error::Error;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::pin::Pin;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use corelane_core::limits::{STORE_CONNECT_MS_MAX, STORE_IDLE_MS_MAX, STORE_SYNC_MS_MAX};
use corelane_core::remote::store::{StoreError, StoreFault};
use corelane_core::security::stores::read_trust_store;
use corelane_tls::{PUBLIC_AUTHORITIES, ServerVerifier};
use hyper::body::{Body, Frame, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{HOST, HeaderValue};
use hyper::{Method, Uri};
use hyper_util::rt::TokioIo;
use object_store::client::{HttpError, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody, HttpService};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

use super::credentials::Variables;
use super::guard::{ForCredentials, is_metadata_address, origin, passing};
use super::watched::Watched;
use crate::lane::Lane;
use crate::{lock, unavailable};

/// Trusts the authorities in `AWS_CA_BUNDLE`, or else those of the system.
pub(super) fn tls(variables: Variables<'_>) -> Result<Arc<ClientConfig>, StoreError> {
    let of_system = || PUBLIC_AUTHORITIES.iter().find(|path| std::fs::exists(path).unwrap_or_default());
    let unusable = |why: String| {
        let remedy = "install the system's CA certificates, or name a PEM file in AWS_CA_BUNDLE";
        StoreError::new(StoreFault::Denied, format!("the store's certificate cannot be verified: {why}; {remedy}"))
    };
    let path = variables("AWS_CA_BUNDLE").or_else(|| of_system().map(|path| (*path).to_owned()));
    let path = path.ok_or_else(|| unusable("no authority is trusted".to_owned()))?;
    let in_file = |why: &dyn std::fmt::Display| unusable(format!("{path}: {why}"));
    let trusted = read_trust_store(&std::fs::read(&path).map_err(|why| in_file(&why))?, None);
    #[expect(deprecated, reason = "it has no post-quantum key exchange, which the server does without")]
    let provider = rustls::crypto::ring::default_provider();
    let verifier = ServerVerifier::new(trusted.map_err(|why| in_file(&why))?, true, &provider);
    let verifier = Arc::new(verifier.map_err(|why| in_file(&why))?);
    let builder = ClientConfig::builder_with_provider(Arc::new(provider)).with_safe_default_protocol_versions();
    let builder = builder.map_err(|why| in_file(&why))?.dangerous().with_custom_certificate_verifier(verifier);
    Ok(Arc::new(builder.with_no_client_auth()))
}

#[derive(Debug)]
pub(super) struct Network {
    tls: Option<Arc<ClientConfig>>,
    lookups: Lane,
    silence_ms_max: u64,
    pause: fn(),
    /// Those that are idle, or still receive a response. The lanes bound their number.
    connections: Mutex<Vec<Connection>>,
}

#[derive(Debug)]
struct Connection {
    origin: String,
    sender: SendRequest<HttpRequestBody>,
    silence_ms_max: Arc<AtomicU64>,
    answered_at: Instant,
}

impl Network {
    pub(super) fn new(tls: Option<Arc<ClientConfig>>, lookups: Lane, silence_ms_max: u64, pause: fn()) -> Self {
        Self { tls, lookups, silence_ms_max, pause, connections: Mutex::default() }
    }

    fn take_idle(&self, origin: &str) -> Option<Connection> {
        let mut connections = lock(&self.connections);
        let idle_max = Duration::from_millis(STORE_IDLE_MS_MAX);
        connections.retain(|connection| !connection.sender.is_closed() && connection.answered_at.elapsed() < idle_max);
        let index = connections.iter().rposition(|found| found.origin == origin && found.sender.is_ready())?;
        Some(connections.remove(index))
    }

    async fn connect(&self, origin: &str, uri: &Uri, is_for_credentials: bool) -> io::Result<Connection> {
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let has_tls = uri.scheme_str() == Some("https");
        let mut addresses =
            self.look_up(host.clone(), uri.port_u16().unwrap_or(if has_tls { 443 } else { 80 })).await?;
        addresses.retain(|address| is_for_credentials || !is_metadata_address(address.ip()));
        let silence_ms_max = Arc::new(AtomicU64::new(self.silence_ms_max));
        let socket = Watched::new(connect_to_any(&addresses).await?, Arc::clone(&silence_ms_max), self.pause);
        let stream: Box<dyn Stream> = if has_tls {
            let tls = self.tls.clone().ok_or_else(|| io::Error::other("no authority is trusted"))?;
            let name = ServerName::try_from(host).map_err(io::Error::other)?;
            Box::new(TlsConnector::from(tls).connect(name, socket).await.map_err(explain_tls)?)
        } else {
            Box::new(socket)
        };
        let (sender, driver) = http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        tokio::spawn(driver);
        Ok(Connection { origin: origin.to_owned(), sender, silence_ms_max, answered_at: Instant::now() })
    }

    async fn look_up(&self, host: String, port: u16) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = host.parse() {
            return Ok(vec![SocketAddr::new(address, port)]);
        }
        let look_up = move || (host, port).to_socket_addrs().map(Vec::from_iter);
        let found = self.lookups.run_blocking(Box::new(|_| look_up().map_err(|error| unavailable(error.to_string()))));
        found.await.map_err(io::Error::other)
    }
}

#[async_trait]
impl HttpService for Network {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let origin = origin(&request);
        let uri = request.uri().clone();
        let is_for_credentials = request.extensions().get::<ForCredentials>().is_some();
        let mut connection = match self.take_idle(&origin) {
            Some(connection) => connection,
            None => {
                let connected = self.connect(&origin, &uri, is_for_credentials).await;
                connected.map_err(|error| failed(&format!("{origin} cannot be reached"), &error))?
            }
        };
        // A store may be silent while it joins the parts of an upload.
        let joins_parts = request.method() == Method::POST && uri.query().is_some_and(|it| it.starts_with("uploadId="));
        connection.silence_ms_max.store(if joins_parts { STORE_SYNC_MS_MAX } else { self.silence_ms_max }, Relaxed);
        if let Some(host) = uri.authority().and_then(|authority| HeaderValue::from_str(authority.as_str()).ok()) {
            request.headers_mut().insert(HOST, host);
        }
        if request.body().is_end_stream() && [Method::PUT, Method::POST].contains(request.method()) {
            // Without it, some servers answer 411.
            request.headers_mut().insert(hyper::header::CONTENT_LENGTH, HeaderValue::from_static("0"));
        }
        *request.uri_mut() = uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
        let response = connection.sender.send_request(request).await;
        let response = response.map_err(|error| failed(&format!("{origin} does not answer"), &error))?;
        lock(&self.connections).push(Connection { answered_at: Instant::now(), ..connection });
        Ok(response.map(|body| HttpResponseBody::new(Received { body, origin })))
    }
}

/// Gives each address a share of the time, so that one without a route does not hide the others.
async fn connect_to_any(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let share = Duration::from_millis(STORE_CONNECT_MS_MAX) / addresses.len().clamp(1, 2) as u32;
    let mut failure = io::Error::other("its name has no address, or only that of a metadata service");
    let mut timeouts = 0;
    for address in addresses {
        match timeout(share, TcpStream::connect(*address)).await {
            Ok(Ok(socket)) => return socket.set_nodelay(true).map(|()| socket),
            Ok(Err(error)) => failure = error,
            Err(_) if timeouts > 0 => return Err(io::ErrorKind::TimedOut.into()),
            Err(_) => {
                timeouts += 1;
                failure = io::ErrorKind::TimedOut.into();
            }
        }
    }
    Err(failure)
}

fn explain_tls(error: io::Error) -> io::Error {
    let remedy = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(_)) => "check the host's name, or name its authority in AWS_CA_BUNDLE",
        Some(rustls::Error::InvalidMessage(_)) => "if the store has no TLS, its URL must begin with http://",
        _ => return error,
    };
    io::Error::other(format!("{error}; {remedy}"))
}

/// Names the innermost cause: hyper's own messages say little.
fn failed(what: &str, error: &(dyn Error + 'static)) -> HttpError {
    let cause = std::iter::successors(Some(error), |&cause| cause.source()).last().unwrap_or(error);
    passing(unavailable(format!("{what}: {cause}")))
}

struct Received {
    body: Incoming,
    origin: String,
}

impl Body for Received {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        frame.map_err(|error| failed(&format!("the answer of {} broke off", self.origin), &error))
    }
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}
