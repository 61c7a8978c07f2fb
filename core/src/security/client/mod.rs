//! The client side of a SASL login: it builds the requests and checks the responses.
//!
//! The caller owns the connection. It is a tool, a load generator, or a broker that connects to another node.

mod gssapi;
mod scram;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use self::scram::{Exchange, ITERATIONS};
use super::kerberos::{Acceptor, Initiator, KerberosError, KerberosLoginError, Ticket};
use super::sasl::{Hash, Mechanism};
use super::{JaasEntry, JaasError, PLAIN_MODULE, SCRAM_MODULE};
use crate::protocol::ErrorCode;
use crate::protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};

/// The SaslHandshake version from which tokens are wrapped in SaslAuthenticate requests.
pub const HANDSHAKE_VERSION: i16 = 1;

/// The share of a session's lifetime after which the client re-authenticates, as in the Java client.
const RENEWAL_PERCENT: u64 = 85;

const PLAIN: &str = "PLAIN";
const GSSAPI: &str = Mechanism::Gssapi.name();

/// Why a client's login settings cannot be used. The text never contains the value of an option.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CredentialsError {
    #[error("this version cannot authenticate by {0}, only by {known}, {GSSAPI}", known = Credentials::MECHANISMS.join(", "))]
    UnsupportedMechanism(String),
    #[error(transparent)]
    Jaas(#[from] JaasError),
    #[error("{named} cannot run here; the login module of {mechanism} is {expected}")]
    WrongModule { named: String, mechanism: String, expected: &'static str },
    #[error("it has no credentials; add {0}=\"…\" to it")]
    MissingOption(&'static str),
    #[error(transparent)]
    Kerberos(#[from] KerberosLoginError),
}

/// Why a client's login failed. In the texts, "it" is the broker.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientLoginError {
    #[error("it has no authentication by {mechanism}, only by {}; choose one of these", .enabled.join(", "))]
    MechanismNotEnabled { mechanism: &'static str, enabled: Vec<String> },
    #[error("it has no SASL authentication; choose a protocol without SASL, or another listener")]
    NoSasl,
    #[error("it refuses the SASL handshake: {0}")]
    Handshake(ErrorCode),
    #[error("it refuses the login of {name}: {message}; correct the name or the password in {setting}")]
    Rejected { name: String, message: String, setting: String },
    #[error("it refuses the Kerberos ticket of {name}: {message}; its log names the cause")]
    TicketRejected { name: String, message: String },
    #[error("its Kerberos answer is invalid: {0}")]
    Kerberos(#[from] KerberosError),
    #[error("it answers the login in another way than by SCRAM")]
    MalformedScram,
    #[error(
        "it wants the password hashed {0} times, and from {min} to {max} are safe; set the password anew there",
        min = ITERATIONS.start(),
        max = ITERATIONS.end()
    )]
    UnsafeIterations(u32),
    #[error("it does not know this user's password, and is perhaps not the broker that it claims to be")]
    WrongServerSignature,
}

/// The identity of a client, and its proof.
#[derive(Clone, PartialEq, Eq)]
pub enum Credentials {
    Password(Password),
    Kerberos(Arc<Initiator>),
}

/// A client's name, password and mechanism.
#[derive(Clone, PartialEq, Eq)]
pub struct Password {
    /// The hash function of SCRAM; `None` is PLAIN.
    hash: Option<Hash>,
    name: String,
    password: String,
    /// The name is that of a delegation token.
    is_token: bool,
    /// The setting that they came from, for error messages.
    setting: String,
}

/// The password is not shown.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self {
            Self::Password(password) => &password.name,
            Self::Kerberos(initiator) => initiator.name(),
        };
        write!(f, "{name} by {}", self.mechanism())
    }
}

impl Credentials {
    /// Names of the mechanisms that take a name and a password.
    pub const MECHANISMS: [&str; 3] = [PLAIN, Hash::Sha256.mechanism(), Hash::Sha512.mechanism()];

    /// A name and a password that a user has entered. `None` if the mechanism is not one of [`Self::MECHANISMS`].
    #[must_use]
    pub fn new(mechanism: &str, name: &str, password: &str) -> Option<Self> {
        let hash = Hash::ALL.into_iter().find(|hash| hash.mechanism() == mechanism);
        let name = name.to_owned();
        let password = password.to_owned();
        let setting = "your login".to_owned();
        let password = Password { hash, name, password, is_token: false, setting };
        (hash.is_some() || mechanism == PLAIN).then_some(Self::Password(password))
    }

    /// # Errors
    /// A client cannot log in by this mechanism.
    pub fn check_mechanism(mechanism: &str) -> Result<(), CredentialsError> {
        if mechanism == GSSAPI || Self::MECHANISMS.contains(&mechanism) {
            return Ok(());
        }
        Err(CredentialsError::UnsupportedMechanism(mechanism.to_owned()))
    }

    /// Reads a login module's options. `text` is the value of `setting`, and `service` that of
    /// `sasl.kerberos.service.name`.
    ///
    /// # Errors
    /// The mechanism is unsupported, or the JAAS entry is invalid or incomplete.
    pub fn read(mechanism: &str, setting: &str, text: &str, service: Option<&str>) -> Result<Self, CredentialsError> {
        Self::check_mechanism(mechanism)?;
        let entry = JaasEntry::parse(text)?;
        if mechanism == GSSAPI {
            return Ok(Self::Kerberos(Arc::new(Initiator::read(&entry, service)?)));
        }
        let hash = Hash::ALL.into_iter().find(|hash| hash.mechanism() == mechanism);
        let module = if hash.is_some() { SCRAM_MODULE } else { PLAIN_MODULE };
        let JaasEntry { module: named, mut options } = entry;
        // In Java, both modules only hand a name and a password to the mechanism.
        if named != PLAIN_MODULE && named != SCRAM_MODULE {
            return Err(CredentialsError::WrongModule { named, mechanism: mechanism.to_owned(), expected: module });
        }
        let mut option = |name: &'static str| {
            let value = options.remove(name).filter(|value| !value.is_empty());
            value.ok_or(CredentialsError::MissingOption(name))
        };
        let (name, password) = (option("username")?, option("password")?);
        let is_token =
            hash.is_some() && options.get("tokenauth").is_some_and(|value| value.eq_ignore_ascii_case("true"));
        Ok(Self::Password(Password { hash, name, password, is_token, setting: setting.to_owned() }))
    }

    /// How a login module's line is written, for errors about one that is missing.
    #[must_use]
    pub fn example(mechanism: &str) -> String {
        let module = match mechanism {
            GSSAPI => return Acceptor::EXAMPLE.to_owned(),
            PLAIN => PLAIN_MODULE,
            _ => SCRAM_MODULE,
        };
        format!("{module} required username=\"NAME\" password=\"PASSWORD\";")
    }

    /// The mechanism's name.
    #[must_use]
    pub const fn mechanism(&self) -> &'static str {
        match self {
            Self::Password(Password { hash: Some(hash), .. }) => hash.mechanism(),
            Self::Password(_) => PLAIN,
            Self::Kerberos(_) => GSSAPI,
        }
    }
}

/// A login in progress.
pub struct Login {
    credentials: Arc<Credentials>,
    exchange: Exchange,
    /// Present once the client has sent a ticket.
    kerberos: Option<gssapi::Exchange>,
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "login of {:?}", self.credentials)
    }
}

/// The next step after a response.
pub enum LoginStep {
    /// Send this request.
    Next(SaslAuthenticateRequest),
    /// Get a Kerberos ticket for the broker's host, and pass it to [`Login::present`].
    GetTicket(Arc<Initiator>),
    /// The login succeeded. If the session expires, the client must re-authenticate after this many milliseconds.
    Done(Option<u64>),
}

impl Login {
    /// Begins a login. `nonce` is random.
    #[must_use]
    pub fn new(credentials: Arc<Credentials>, nonce: u128) -> Self {
        Self { credentials, exchange: Exchange::new(nonce), kerberos: None }
    }

    /// The first request, to be sent in [`HANDSHAKE_VERSION`].
    #[must_use]
    pub fn handshake(&self) -> SaslHandshakeRequest {
        SaslHandshakeRequest { mechanism: self.credentials.mechanism().into() }
    }

    /// Handles the SaslHandshake response.
    ///
    /// # Errors
    /// The broker rejected the handshake.
    pub fn begin(&mut self, answer: &SaslHandshakeResponse) -> Result<LoginStep, ClientLoginError> {
        match answer.error_code {
            ErrorCode::NONE => {}
            ErrorCode::UNSUPPORTED_SASL_MECHANISM => {
                let enabled = answer.mechanisms.iter().map(ToString::to_string).collect();
                return Err(ClientLoginError::MechanismNotEnabled { mechanism: self.credentials.mechanism(), enabled });
            }
            ErrorCode::ILLEGAL_SASL_STATE => return Err(ClientLoginError::NoSasl),
            error => return Err(ClientLoginError::Handshake(error)),
        }
        let token = match &*self.credentials {
            Credentials::Kerberos(initiator) => return Ok(LoginStep::GetTicket(Arc::clone(initiator))),
            Credentials::Password(Password { hash: Some(_), name, is_token, .. }) => {
                self.exchange.first(name, *is_token)
            }
            Credentials::Password(Password { name, password, .. }) => format!("\0{name}\0{password}").into(),
        };
        Ok(LoginStep::Next(SaslAuthenticateRequest { auth_bytes: token }))
    }

    /// Goes on after [`LoginStep::GetTicket`].
    pub fn present(&mut self, ticket: Ticket) -> LoginStep {
        self.kerberos = Some(gssapi::Exchange::new(ticket.context));
        LoginStep::Next(SaslAuthenticateRequest { auth_bytes: ticket.token })
    }

    /// Handles a SaslAuthenticate response. SCRAM hashes the password here, which takes milliseconds.
    ///
    /// # Errors
    /// The broker rejected the login, or cannot be trusted.
    pub fn step(&mut self, answer: SaslAuthenticateResponse) -> Result<LoginStep, ClientLoginError> {
        if !answer.error_code.is_none() {
            let message = answer.error_message.unwrap_or_default();
            let message = if message.is_empty() { answer.error_code.to_string() } else { message.to_string() };
            return Err(self.rejected(message));
        }
        let next = match (&*self.credentials, &mut self.kerberos) {
            (Credentials::Password(Password { hash: Some(hash), password, .. }), _) => {
                self.exchange.step(*hash, password, &answer.auth_bytes)?
            }
            (Credentials::Password(_), _) => None,
            (Credentials::Kerberos(_), Some(exchange)) => exchange.step(&answer.auth_bytes)?,
            (Credentials::Kerberos(initiator), None) => return Ok(LoginStep::GetTicket(Arc::clone(initiator))),
        };
        let Some(token) = next else {
            let lifetime_ms = u64::try_from(answer.session_lifetime_ms).ok().filter(|ms| *ms > 0);
            return Ok(LoginStep::Done(lifetime_ms.map(|ms| ms.saturating_mul(RENEWAL_PERCENT) / 100)));
        };
        Ok(LoginStep::Next(SaslAuthenticateRequest { auth_bytes: token }))
    }

    fn rejected(&mut self, message: String) -> ClientLoginError {
        match &*self.credentials {
            Credentials::Password(Password { name, setting, .. }) => {
                ClientLoginError::Rejected { name: name.clone(), message, setting: setting.clone() }
            }
            Credentials::Kerberos(initiator) => {
                self.kerberos.iter_mut().for_each(gssapi::Exchange::refused);
                ClientLoginError::TicketRejected { name: initiator.name().to_owned(), message }
            }
        }
    }
}

/// Derives a client's nonces from one random seed.
#[derive(Clone)]
pub struct Nonces {
    seed: u128,
    drawn: u64,
}

/// The seed would reveal every nonce.
impl fmt::Debug for Nonces {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Nonces").field("drawn", &self.drawn).finish_non_exhaustive()
    }
}

impl Nonces {
    /// `seed` must be random and secret.
    #[must_use]
    pub fn new(seed: u128) -> Self {
        Self { seed, drawn: 0 }
    }

    pub fn draw(&mut self) -> u128 {
        self.drawn += 1;
        let text: Bytes = [&self.seed.to_be_bytes()[..], &self.drawn.to_be_bytes()].concat().into();
        let digest = Hash::Sha256.digest(&text);
        digest.iter().take(16).fold(0, |bits, byte| bits << 8 | u128::from(*byte))
    }
}

#[cfg(test)]
mod tests;
