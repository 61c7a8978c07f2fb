//! The door between the crate and the network. Each guard admits one origin, and checks before any name is looked up.
//!
//! It follows no redirect, and repeats a request that may succeed soon. Every failure leaves it as a `StoreError`
//! inside the crate's error.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use corelane_core::config::S3Config;
use corelane_core::limits::{
    STORE_DOCUMENT_BYTES_MAX, STORE_RETRIES_MAX, STORE_RETRY_MS_MAX, STORE_RETRY_PAUSE_MS_MAX, STORE_WRITE_RETRIES_MAX,
    STORE_WRITE_RETRY_MS_MAX,
};
use corelane_core::remote::store::{StoreError, StoreFault};
use futures_util::TryStreamExt;
use hyper::Method;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};
use url::{Host, Url};

use super::listing::without_foreign_keys;
use super::refusal::{Refusal, is_error};
use crate::unavailable;

const FIRST_PAUSE_MS: u64 = 100;

/// Marks a read that confirms a write, and is repeated as often as one.
#[derive(Clone, Copy)]
pub(super) struct ForWrite;

/// Marks a request that may go to an address of the machine's own metadata services.
#[derive(Clone, Copy)]
pub(super) struct ForCredentials;

#[derive(Clone, Debug)]
pub(super) struct Guard {
    network: HttpClient,
    /// Scheme, host and port.
    origin: String,
    /// `None` for a source of credentials.
    bucket: Option<S3Config>,
}

impl Guard {
    pub(super) fn of_bucket(network: HttpClient, url: &Url, config: &S3Config) -> Result<Self, StoreError> {
        if address(url).is_some_and(is_metadata_address) {
            let why =
                "rsm.config.storage.s3.endpoint.url has the address of a metadata service; name the store instead";
            return Err(StoreError::new(StoreFault::NoBucket, why));
        }
        Ok(Self { network, origin: url.origin().ascii_serialization(), bucket: Some(config.clone()) })
    }

    pub(super) fn of_credentials(network: HttpClient, url: &Url) -> Self {
        Self { network, origin: url.origin().ascii_serialization(), bucket: None }
    }

    async fn send(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let origin = origin(&request);
        if origin != self.origin {
            let why = format!("{origin} is not contacted, because the settings name only {}", self.origin);
            return Err(lasting(StoreError::new(StoreFault::Denied, why)));
        }
        if self.bucket.is_none() {
            request.extensions_mut().insert(ForCredentials);
        }
        let method = request.method().clone();
        let uri = request.uri().clone();
        let (head, body) = self.network.execute(request).await?.into_parts();
        let is_object = self.bucket.is_some() && method == Method::GET && uri.query().is_none();
        if is_object && head.status.is_success() {
            return Ok(HttpResponse::from_parts(head, body));
        }
        let document = self.read_document(body).await?;
        // S3 sends the status before it joins the parts of an upload, so a 200 can have an error.
        if !head.status.is_success() || (self.bucket.is_some() && is_error(&document)) {
            let refusal = Refusal::new(&method, uri.path(), &head, &document);
            let error = match &self.bucket {
                Some(config) => refusal.of_bucket(config),
                None => refusal.of_credentials(&self.origin),
            };
            return Err(if refusal.may_pass() { passing(error) } else { lasting(error) });
        }
        if self.bucket.is_some() && method == Method::GET {
            return Ok(HttpResponse::from_parts(head, Bytes::from(without_foreign_keys(&document)).into()));
        }
        // The crate panics if the instance's token or role does not fit into its next request.
        let is_word = |text: &[u8]| text.iter().all(|byte| byte.is_ascii_alphanumeric() || b"+=,.@_-/".contains(byte));
        let is_reused = ["/api/token", "/security-credentials/"].iter().any(|end| uri.path().ends_with(end));
        if self.bucket.is_none() && is_reused && (document.len() > 4_096 || !is_word(&document)) {
            return Err(lasting(unavailable(format!("{origin} does not answer like an instance metadata service"))));
        }
        Ok(HttpResponse::from_parts(head, document.into()))
    }

    async fn read_document(&self, body: HttpResponseBody) -> Result<Bytes, HttpError> {
        let mut document = Vec::new();
        let mut pieces = body.bytes_stream();
        while let Some(piece) = pieces.try_next().await? {
            if (document.len() + piece.len()) as u64 > STORE_DOCUMENT_BYTES_MAX {
                let why = format!("{} answers with more than {STORE_DOCUMENT_BYTES_MAX} bytes", self.origin);
                return Err(lasting(unavailable(why)));
            }
            document.extend_from_slice(&piece);
        }
        Ok(document.into())
    }
}

#[async_trait]
impl HttpService for Guard {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_write = self.bucket.is_some()
            && ([Method::PUT, Method::POST].contains(request.method())
                || request.extensions().get::<ForWrite>().is_some());
        let retries_max = if is_write { STORE_WRITE_RETRIES_MAX } else { STORE_RETRIES_MAX };
        let patience = Duration::from_millis(if is_write { STORE_WRITE_RETRY_MS_MAX } else { STORE_RETRY_MS_MAX });
        let began = Instant::now();
        for attempt in 0..retries_max {
            let result = self.send(request.clone()).await;
            let has_time = began.elapsed() < patience || (is_write && attempt == 0);
            match result {
                Err(error) if error.kind() == HttpErrorKind::Request && has_time => {}
                ended => return ended,
            }
            tokio::time::sleep(pause_after(attempt)).await;
        }
        self.send(request).await
    }
}

/// It grows, and half of it is random, so that the requests which a store has refused together do not return together.
fn pause_after(attempt: u32) -> Duration {
    let half_ms = (FIRST_PAUSE_MS << attempt).min(STORE_RETRY_PAUSE_MS_MAX) / 2;
    Duration::from_millis(half_ms + RandomState::new().hash_one(attempt) % half_ms)
}

impl HttpConnector for Guard {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

/// An error after which the request is repeated.
pub(super) fn passing(error: StoreError) -> HttpError {
    HttpError::new(HttpErrorKind::Request, error)
}

fn lasting(error: StoreError) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error)
}

pub(super) fn origin(request: &HttpRequest) -> String {
    let uri = request.uri();
    format!("{}://{}", uri.scheme_str().unwrap_or_default(), uri.authority().map_or("", |authority| authority.as_str()))
}

/// The host of a URL, unless it is a name.
pub(super) fn address(url: &Url) -> Option<IpAddr> {
    match url.host()? {
        Host::Domain(_) => None,
        Host::Ipv4(address) => Some(address.into()),
        Host::Ipv6(address) => Some(address.into()),
    }
}

/// Clouds serve credentials on link-local addresses, and AWS also in `fd00:ec2::/32`.
pub(super) fn is_metadata_address(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => matches!(address.segments(), [0xfd00, 0xec2, ..] | [0xfe80, ..]),
    }
}
