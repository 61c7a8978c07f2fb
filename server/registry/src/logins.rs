//! Turns HTTP Basic credentials into a Kafka client of that user. The broker checks the password.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use corelane_audit::{Actor, Protocol};
use corelane_core::security::Principal;
use corelane_tokio_client::{Attempts, Client, Cluster, LoginError, SessionLogin};
use ring::digest::{Digest, SHA256, digest};
use tokio::sync::Semaphore;

use crate::error::{Code, Result};
use crate::limits::{LOGIN_AGE_MAX, LOGIN_ATTEMPTS_MAX, LOGINS_MAX};

pub(crate) struct Logins {
    cluster: Cluster,
    mechanisms: Vec<String>,
    /// Everybody's client, if there are no logins.
    shared: Option<Client>,
    /// Oldest first.
    recent: Mutex<VecDeque<Login>>,
    attempts: Attempts,
    permits: Semaphore,
}

struct Login {
    /// Digests are compared, so that the time of a comparison tells nothing about a password.
    credentials: Digest,
    at: Instant,
    client: Client,
}

impl Logins {
    pub(crate) fn new(cluster: Cluster, mechanisms: Vec<String>, attempts: Attempts) -> Self {
        let shared = mechanisms.is_empty().then(|| cluster.client());
        Self {
            cluster,
            mechanisms,
            shared,
            recent: Mutex::default(),
            attempts,
            permits: Semaphore::new(LOGIN_ATTEMPTS_MAX),
        }
    }

    /// The client of a request, with the name of its user.
    pub(crate) async fn client(&self, request: &Parts) -> Result<(Client, String)> {
        if let Some(client) = &self.shared {
            return Ok((client.clone(), Principal::anonymous().name.to_string()));
        }
        if let Some(SessionLogin { name, password }) = request.extensions.get() {
            return Ok((self.log_in(name, password).await?, name.clone()));
        }
        let text = basic_credentials(&request.headers).unwrap_or_default();
        let (name, password) = text.split_once(':').ok_or_else(|| {
            Code::Unauthorized.because("Send the name and the password of a Kafka user by HTTP Basic authentication.")
        })?;
        let address = request.extensions.get().map(SocketAddr::ip);
        let attempt = self.attempts.begin(name, password, address, Instant::now());
        let attempt = attempt.map_err(|error| Code::TooManyLogins.because(error.to_string()))?;
        let result = self.log_in(name, password).await;
        match &result {
            Ok(_) => attempt.accept(),
            Err(error) if error.code == Code::Unauthorized => {
                attempt.refuse();
                corelane_audit::failed_login(Protocol::Http, Actor::new(Some(name), address, None), "registry");
            }
            Err(_) => {}
        }
        Ok((result?, name.to_owned()))
    }

    async fn log_in(&self, name: &str, password: &str) -> Result<Client> {
        let credentials = digest(&SHA256, format!("{}:{name}{password}", name.len()).as_bytes());
        if let Some(client) = self.find(&credentials) {
            return Ok(client);
        }
        let _permit = self.permits.acquire().await;
        if let Some(client) = self.find(&credentials) {
            return Ok(client);
        }
        let client = self.cluster.log_in(&self.mechanisms, name, password).await.map_err(|error| match error {
            LoginError::Refused(reason) => Code::Unauthorized.because(format!("The login failed: {reason}")),
            LoginError::Unavailable(error) => error.into(),
        })?;
        let mut recent = self.recent();
        if recent.len() == LOGINS_MAX {
            recent.pop_front();
        }
        recent.push_back(Login { credentials, at: Instant::now(), client: client.clone() });
        Ok(client)
    }

    fn find(&self, credentials: &Digest) -> Option<Client> {
        let mut recent = self.recent();
        recent.retain(|login| login.at.elapsed() < LOGIN_AGE_MAX);
        recent.iter().find(|login| login.credentials.as_ref() == credentials.as_ref()).map(|login| login.client.clone())
    }

    fn recent(&self) -> MutexGuard<'_, VecDeque<Login>> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn basic_credentials(headers: &HeaderMap) -> Option<String> {
    let (scheme, encoded) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    String::from_utf8(BASE64.decode(encoded.trim()).ok()?).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))
}
