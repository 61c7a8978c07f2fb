//! The broker side of the SASL mechanisms. The server handles the framing of their messages.

pub mod gssapi;
mod new_user;
mod oauthbearer;
mod plain;
pub mod scram;

use bytes::Bytes;

pub use new_user::{NewUser, NewUserError};
pub use plain::PlainUsers;
pub use scram::{Hash, ScramCredential, salt_password, salt_text};

use super::Principal;
use super::oauth::Bearer;
use super::tokens::TokenLogin;
use crate::base::Timestamp;

/// A way to log in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    /// Name and password as they are (RFC 4616).
    Plain,
    /// A proof that the client knows the password (RFC 5802).
    Scram(Hash),
    /// A token that an identity provider has signed (RFC 7628).
    OauthBearer,
    /// A Kerberos ticket (RFC 4752).
    Gssapi,
}

impl Mechanism {
    /// All that this version has.
    pub const ALL: [Self; 5] =
        [Self::Plain, Self::Scram(Hash::Sha256), Self::Scram(Hash::Sha512), Self::OauthBearer, Self::Gssapi];

    /// Its name in the protocol and in `sasl.enabled.mechanisms`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(hash) => hash.mechanism(),
            Self::OauthBearer => "OAUTHBEARER",
            Self::Gssapi => "GSSAPI",
        }
    }

    /// The mechanism of this name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }
}

/// The users and tokens that logins are checked against.
pub trait Users {
    /// The users of PLAIN on this listener.
    fn plain(&self) -> &PlainUsers;

    /// The credential of a user for SCRAM.
    fn scram(&self, name: &str, hash: Hash) -> Option<ScramCredential>;

    /// A stable secret that only the brokers of this cluster know. Salts for unknown users are derived from it.
    fn secret(&self) -> &[u8];

    /// The delegation token that the client logs in by, if there is one ([`Exchange::token_id`]).
    fn token(&self) -> Option<&TokenLogin> {
        None
    }

    /// Validates a bearer token.
    ///
    /// # Errors
    /// The reason why it is invalid, for the broker's log.
    fn bearer(&self, _token: &str) -> Result<Bearer, &'static str> {
        Err("the listener takes no tokens")
    }
}

/// A login in progress.
pub enum Exchange {
    /// By PLAIN, which has one step.
    Plain,
    /// By SCRAM.
    Scram(scram::Exchange),
    /// By OAUTHBEARER.
    OauthBearer(oauthbearer::Exchange),
    /// By GSSAPI.
    Gssapi(gssapi::Exchange),
}

/// The result of a client's message.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this challenge, and wait for the client's next message.
    Continue(Bytes),
    /// The login succeeded: the principal, the final message for the client, and when its credential expires.
    Done(Principal, Bytes, Option<Timestamp>),
}

/// Why a login failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct LoginError {
    /// The message for the client. It does not reveal whether the user exists.
    pub client_message: String,
    /// The reason, for the broker's log. It contains no text from the client.
    pub reason: &'static str,
}

impl Exchange {
    /// Begins a login. `nonce` is random.
    #[must_use]
    pub fn new(mechanism: Mechanism, nonce: u128) -> Self {
        match mechanism {
            Mechanism::Plain => Self::Plain,
            Mechanism::Scram(hash) => Self::Scram(scram::Exchange::new(hash, nonce)),
            Mechanism::OauthBearer => Self::OauthBearer(oauthbearer::Exchange::default()),
            Mechanism::Gssapi => Self::Gssapi(gssapi::Exchange::default()),
        }
    }

    /// The id of the delegation token that this message logs in with, if any. Deriving the token's credential is slow,
    /// so the caller does it before [`step`](Self::step).
    #[must_use]
    pub fn token_id(&self, message: &[u8]) -> Option<(String, Hash)> {
        match self {
            Self::Scram(exchange) => exchange.token_id(message),
            Self::Plain | Self::OauthBearer(_) | Self::Gssapi(_) => None,
        }
    }

    /// The account that this message claims, if it is the first of PLAIN or SCRAM. A token has its id for a name.
    #[must_use]
    pub fn claimed_name(&self, message: &[u8]) -> Option<String> {
        match self {
            Self::Plain => match Vec::from_iter(message.splitn(4, |byte| *byte == 0))[..] {
                [_, name, _] => Some(String::from_utf8_lossy(name).into_owned()),
                _ => None,
            },
            Self::Scram(exchange) => exchange.claimed_name(message),
            Self::OauthBearer(_) | Self::Gssapi(_) => None,
        }
    }

    /// Takes the client's next message.
    ///
    /// # Errors
    /// The login has failed and cannot go on.
    pub fn step(&mut self, message: &Bytes, users: &dyn Users) -> Result<Step, LoginError> {
        match self {
            Self::Plain => users.plain().check(message).map(|user| Step::Done(user, Bytes::new(), None)),
            Self::Scram(exchange) => exchange.step(message, users),
            Self::OauthBearer(exchange) => exchange.step(message, users),
            Self::Gssapi(exchange) => exchange.step(message),
        }
    }
}

/// Compares in constant time.
pub(in crate::security) fn are_equal(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len() && a.iter().zip(b).fold(0, |differences, (a, b)| differences | (a ^ b)) == 0
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;
    use std::time::Instant;

    use super::are_equal;

    /// CVE-2021-38153. With a megabyte, a comparison that stops at the first difference is a thousand times faster.
    #[test]
    fn an_early_difference_takes_as_long_to_find_as_a_late_one() {
        let secret = vec![0_u8; 1 << 20];
        let shortest_time = |difference_at: usize| {
            let mut guess = secret.clone();
            guess[difference_at] = 1;
            let time = |_| {
                let begun = Instant::now();
                assert!(!are_equal(black_box(&secret), black_box(&guess)));
                begun.elapsed()
            };
            (0..20).map(time).min().unwrap()
        };
        assert!(shortest_time(0) * 20 > shortest_time(secret.len() - 1));
    }
}
