//! How a cluster is reached, and how a user logs in there.

use std::net::SocketAddr;
use std::sync::Arc;

use corelane_client::{Address, ClientConfig, ConnectionError, RequestError};
use corelane_core::security::client::Credentials;
use corelane_tls::TlsConnector;

use crate::{Client, Contacts};

/// Bytes of a name and a password together.
const LOGIN_BYTES_MAX: usize = 4096;

/// How a cluster is reached.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// The settings of its clients.
    pub config: ClientConfig,
    /// How connections are encrypted, if they are.
    pub tls: Option<TlsConnector>,
    /// The advertised address of the broker in this process, and the address that it listens on. Inside a container,
    /// the advertised one often leads nowhere.
    pub shortcut: Option<(Address, SocketAddr)>,
    /// The brokers that its clients have learned of.
    pub contacts: Contacts,
}

/// The user of a console session, as an extension of its requests to the registry. No HTTP client can send one. Basic
/// authentication would not do: it cannot carry a name with a colon.
#[derive(Clone)]
pub struct SessionLogin {
    /// The user's name.
    pub name: String,
    /// The password that began the session.
    pub password: String,
}

/// Why a user is not logged in.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LoginError {
    /// The broker refuses the login, for this reason.
    #[error("{0}")]
    Refused(String),
    /// The broker could not be asked.
    #[error(transparent)]
    Unavailable(RequestError),
}

impl Cluster {
    /// The cluster of these brokers, without TLS or a login.
    #[must_use]
    pub fn new(bootstrap: Vec<Address>) -> Self {
        Self { config: ClientConfig::new(bootstrap), tls: None, shortcut: None, contacts: Contacts::default() }
    }

    /// A client with the credentials of the settings, if they have any. It connects at its first call.
    #[must_use]
    pub fn client(&self) -> Client {
        Client::new(self.clone())
    }

    /// A client that acts as this user. The mechanisms are tried in order, since a user may have a password for only
    /// one.
    ///
    /// # Errors
    /// The broker refuses the login by every mechanism, or cannot be reached.
    pub async fn log_in(&self, mechanisms: &[String], name: &str, password: &str) -> Result<Client, LoginError> {
        // PLAIN separates its fields by NUL.
        let is_malformed = |text: &str| text.is_empty() || text.contains('\0');
        if is_malformed(name) || is_malformed(password) || name.len() + password.len() > LOGIN_BYTES_MAX {
            return Err(LoginError::Refused("the name or the password is empty, too long, or contains NUL".to_owned()));
        }
        let mut reason = "the broker has no logins by password".to_owned();
        for credentials in mechanisms.iter().filter_map(|mechanism| Credentials::new(mechanism, name, password)) {
            let mut cluster = self.clone();
            cluster.config.credentials = Some(Arc::new(credentials));
            let client = Client::new(cluster);
            match client.metadata(Some(&[])).await {
                Ok(_) => return Ok(client),
                Err(error) if is_login_refused(&error) => reason = error.to_string(),
                Err(error) => return Err(LoginError::Unavailable(error)),
            }
        }
        Err(LoginError::Refused(reason))
    }
}

/// Whether a call of a [`Client`] failed because the broker refused its login. Failures of TLS do not count.
#[must_use]
pub fn is_login_refused(error: &RequestError) -> bool {
    matches!(error, RequestError::Connection { error: ConnectionError::Refused(_), .. })
}
