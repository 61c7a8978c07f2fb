//! One HTTP request to one worker. It uses no proxy and follows no redirect.

use std::fmt::Display;

use axum::body::{Body, Bytes};
use axum::http::header::{ACCEPT, AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HOST};
use axum::http::{HeaderValue, Method, Request, StatusCode, Uri};
use corelane_tls::TlsConnector;
use corelane_tokio_client::secure;
use futures_util::StreamExt;
use hyper::client::conn::http1::handshake;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::failure::{Failure, Result};
use crate::limits::connect::RESPONSE_BYTES_MAX;

pub(super) struct Worker {
    url: Uri,
    host: String,
    port: u16,
    pub(super) tls: Option<TlsConnector>,
    pub(super) authorization: Option<HeaderValue>,
}

/// A response whose body is not read yet.
pub(super) struct Reply {
    pub(super) status: StatusCode,
    body: Body,
    /// Dropping it closes the connection.
    _connection: JoinSet<hyper::Result<()>>,
}

impl Worker {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let url: Uri = text.parse().ok().filter(|_| !text.contains(['?', '#']))?;
        let default_port = match url.scheme_str()? {
            "http" => 80,
            "https" => 443,
            _ => return None,
        };
        let host = url.host().filter(|host| !host.is_empty())?;
        let port = if url.authority()?.as_str() == host { default_port } else { url.port_u16()? };
        Some(Self { host: host.trim_matches(['[', ']']).to_owned(), port, url, tls: None, authorization: None })
    }

    pub(super) fn is_https(&self) -> bool {
        self.url.scheme_str() == Some("https")
    }

    pub(super) fn url(&self) -> String {
        self.url.to_string().trim_end_matches('/').to_owned()
    }

    /// Sends a request without a body. The caller limits the time.
    pub(super) async fn send(&self, method: Method, path: &str) -> Result<Reply> {
        let mut request = Request::builder()
            .uri(format!("{}{path}", self.url.path().trim_end_matches('/')))
            .header(HOST, self.url.authority().map_or("", |authority| authority.as_str()))
            .header(ACCEPT, "application/json");
        if method != Method::GET {
            request = request.header(CONTENT_TYPE, "application/json").header(CONTENT_LENGTH, 0);
        }
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request.method(method).body(Body::empty()).map_err(Failure::invalid)?;
        let unreachable = |error| self.failure(format!("cannot be reached: {error}"));
        let stream = TcpStream::connect((self.host.as_str(), self.port)).await.map_err(unreachable)?;
        let socket = secure(stream, self.tls.as_ref(), &self.host).await.map_err(unreachable)?;
        let broken = |error| self.failure(format!("sent no HTTP response: {error}"));
        let (mut sender, driver) = handshake(TokioIo::new(socket)).await.map_err(broken)?;
        let mut connection = JoinSet::new();
        connection.spawn(driver);
        let response = sender.send_request(request).await.map_err(broken)?;
        Ok(Reply { status: response.status(), body: Body::new(response.into_body()), _connection: connection })
    }

    pub(super) async fn body(&self, reply: Reply) -> Result<Bytes> {
        let (mut chunks, mut bytes) = (reply.body.into_data_stream(), Vec::new());
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|_| self.failure("broke off its response"))?;
            if bytes.len() + chunk.len() > RESPONSE_BYTES_MAX {
                return Err(self.failure(format!("sent more than {} MiB", RESPONSE_BYTES_MAX >> 20)));
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes.into())
    }

    /// Explains a status other than success. The browser never gets that status: 401 would end the user's session.
    pub(super) fn refusal(&self, status: StatusCode) -> Failure {
        let advice = match status.as_u16() {
            300..400 => "The console follows no redirect; configure the final URL",
            400 => "Check its URL, and whether it accepts the characters in the connector's name",
            401 | 403 => "Check the username and password that the console has for this cluster",
            404 => "It may still be starting, or the URL is not that of Kafka Connect",
            409 => "The workers are rebalancing; try again in a moment",
            _ => "Its log has the cause",
        };
        self.failure(format!("answered {status}. {advice}"))
    }

    pub(super) fn failure(&self, predicate: impl Display) -> Failure {
        Failure::new(StatusCode::BAD_GATEWAY, format!("Worker {} {predicate}.", self.url()))
    }
}
