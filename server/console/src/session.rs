//! Sessions, their cookies, and their connections to the brokers.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use axum::http::HeaderMap;
use axum::http::header::COOKIE;
use corelane_tokio_client::Client;
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};
use tokio::sync::Mutex;
use tokio::time::sleep;

use crate::failure::Result;
use crate::guard::header;
use crate::history::TopicKey;
use crate::limits::{CONNECTION_TIME_MAX, SESSION_TIME_MAX, SESSIONS_MAX};
use crate::text::{Text, hex};
use crate::{Login, Options};

pub(crate) struct Session {
    pub(crate) user: Text,
    /// Each new connection to a broker, and each call to the registry, logs in with it.
    pub(crate) password: String,
    /// The result of the last action, which the next page shows.
    pub(crate) notice: Mutex<String>,
    /// A topic of the history that the user may not describe.
    pub(crate) hidden_topic: Mutex<Option<TopicKey>>,
    client: Arc<Mutex<Option<Client>>>,
    expires: Instant,
}

impl Session {
    pub(crate) fn new(user: Text, password: String) -> Self {
        let expires = Instant::now() + SESSION_TIME_MAX;
        Self {
            user,
            password,
            notice: Mutex::default(),
            hidden_topic: Mutex::default(),
            client: Arc::default(),
            expires,
        }
    }

    /// A client that acts as the user. A timer drops it, so an idle session has no connections, and a revoked password
    /// stops working although brokers never close a connection for that.
    pub(crate) async fn client(&self, options: &Options) -> Result<Client> {
        let mut current = self.client.lock().await;
        if let Some(client) = &*current {
            return Ok(client.clone());
        }
        let client = match &options.login {
            Login::Sasl(mechanisms) => options.connect.log_in(mechanisms, self.user.raw(), &self.password).await?,
            Login::Password(_) => options.connect.client(),
        };
        *current = Some(client.clone());
        let slot = Arc::downgrade(&self.client);
        tokio::spawn(async move {
            sleep(CONNECTION_TIME_MAX).await;
            if let Some(slot) = slot.upgrade() {
                *slot.lock().await = None;
            }
        });
        Ok(client)
    }
}

/// All sessions, oldest first, each with the fingerprint of its token.
#[derive(Default)]
pub(crate) struct Sessions(Vec<(Vec<u8>, Arc<Session>)>);

impl Sessions {
    /// Adds a session and returns its token.
    pub(crate) fn begin(&mut self, session: Session) -> io::Result<String> {
        if self.0.len() >= SESSIONS_MAX {
            let count = |user: &Text| self.0.iter().filter(|(_, other)| other.user == *user).count();
            if let Some((_, evicted)) = self.0.iter().rev().max_by_key(|(_, other)| count(&other.user)).cloned() {
                self.end(&evicted);
            }
        }
        let token = hex(&random::<32>()?);
        self.0.push((fingerprint(&token), Arc::new(session)));
        Ok(token)
    }

    pub(crate) fn find(&mut self, token: &str) -> Option<Arc<Session>> {
        let (now, wanted) = (Instant::now(), fingerprint(token));
        self.0.retain(|(_, session)| session.expires > now);
        self.0.iter().find(|(known, _)| *known == wanted).map(|(_, session)| Arc::clone(session))
    }

    pub(crate) fn end(&mut self, session: &Arc<Session>) {
        self.0.retain(|(_, other)| !Arc::ptr_eq(other, session));
    }

    pub(crate) fn end_all_of(&mut self, user: &Text) {
        self.0.retain(|(_, session)| session.user != *user);
    }
}

/// Secrets are compared by their hashes, so the time of a comparison does not reveal a prefix.
pub(crate) fn fingerprint(secret: &str) -> Vec<u8> {
    digest(&SHA256, secret.as_bytes()).as_ref().to_vec()
}

pub(crate) fn random<const BYTES: usize>() -> io::Result<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    SystemRandom::new().fill(&mut bytes).map_err(|_| io::Error::other("the system gives no random numbers"))?;
    Ok(bytes)
}

/// Browsers share cookies between the ports of a host. The port in the name keeps two consoles apart.
pub(crate) fn cookie_name(headers: &HeaderMap) -> String {
    let port = header(headers, "host").rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
    format!("corelane-session-{}", port.unwrap_or_default())
}

/// The session token of a request, or nothing. Other cookies of the host may hold any bytes.
pub(crate) fn token(headers: &HeaderMap) -> &str {
    let prefix = format!("{}=", cookie_name(headers));
    let mut cookies = headers.get_all(COOKIE).iter().flat_map(|value| value.as_bytes().split(|byte| *byte == b';'));
    cookies.find_map(|cookie| str::from_utf8(cookie).ok()?.trim().strip_prefix(&prefix)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(user: &str) -> Session {
        Session::new(Text::new(user), String::new())
    }

    #[test]
    fn many_logins_evict_only_sessions_of_the_same_user() {
        let mut sessions = Sessions::default();
        let alice = sessions.begin(of("alice")).unwrap();
        let bob: Vec<_> = (0..SESSIONS_MAX).map(|_| sessions.begin(of("bob")).unwrap()).collect();
        assert_eq!([&alice, &bob[0], &bob[1]].map(|token| sessions.find(token).is_some()), [true, false, true]);
    }

    #[test]
    fn a_session_expires() {
        let mut sessions = Sessions::default();
        let token = sessions.begin(Session { expires: Instant::now(), ..of("alice") }).unwrap();
        assert!(sessions.find(&token).is_none());
    }
}
