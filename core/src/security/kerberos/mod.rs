//! Kerberos as the SASL mechanism GSSAPI sees it (RFC 4752). The system's library does the cryptography, behind
//! [`Context`].

mod login;
mod names;

use bytes::Bytes;

pub use login::{Acceptor, Initiator, KerberosLoginError, TicketCache};
pub use names::{NameRuleError, NameRules};

/// The four bytes by which both sides agree on no security layer. TLS protects the connection, or nothing does.
pub(super) const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];

/// The keys that a client and a broker share after a ticket. No method waits for the KDC.
pub trait Context: Send {
    /// On the client: checks the broker's reply to the ticket.
    ///
    /// # Errors
    /// The broker does not have the key of its service.
    fn confirm(&mut self, reply: &[u8]) -> Result<(), KerberosError>;

    /// Signs a message.
    ///
    /// # Errors
    /// The library fails.
    fn wrap(&mut self, message: &[u8]) -> Result<Bytes, KerberosError>;

    /// Returns the message that the other side has signed.
    ///
    /// # Errors
    /// The signature is wrong.
    fn unwrap(&mut self, token: &[u8]) -> Result<Bytes, KerberosError>;

    /// On the client: the broker has refused the ticket, so a later login needs a new one.
    fn discard_ticket(&mut self) {}
}

/// A client's first message.
pub struct Ticket {
    pub token: Bytes,
    pub context: Box<dyn Context>,
}

/// A ticket that the broker has verified.
pub struct Accepted {
    /// The client's principal, such as `alice@EXAMPLE.COM`.
    pub client: String,
    /// The default realm of this machine, if it has one.
    pub default_realm: Option<String>,
    /// The broker's proof of its identity. It is empty unless the client asks for one.
    pub reply: Bytes,
    pub context: Box<dyn Context>,
}

/// Why Kerberos has failed. The text may quote names from the other side, and is not for that side to read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct KerberosError {
    pub message: String,
    /// Another attempt may succeed without a change of settings.
    pub is_retriable: bool,
}

impl KerberosError {
    #[must_use]
    pub fn fatal(message: String) -> Self {
        Self { message, is_retriable: false }
    }

    #[must_use]
    pub fn retriable(message: String) -> Self {
        Self { message, is_retriable: true }
    }
}

/// A context for tests, whose signature is a prefix.
#[cfg(test)]
pub(super) struct Signing;

#[cfg(test)]
impl Context for Signing {
    fn confirm(&mut self, reply: &[u8]) -> Result<(), KerberosError> {
        self.unwrap(reply).map(drop)
    }

    fn wrap(&mut self, message: &[u8]) -> Result<Bytes, KerberosError> {
        Ok([b"signed", message].concat().into())
    }

    fn unwrap(&mut self, token: &[u8]) -> Result<Bytes, KerberosError> {
        let message = token.strip_prefix(b"signed").map(Bytes::copy_from_slice);
        message.ok_or_else(|| KerberosError::fatal("it is not signed".to_owned()))
    }
}
