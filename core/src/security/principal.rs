//! The name under which a client acts.

use std::fmt;

use bytes::Bytes;

use crate::protocol::KafkaString;
use crate::protocol::wire::{EncodeError, Reader, Writer};

/// The type of every principal that Kafka's listeners produce.
const USER: &str = "User";
/// Version of the format in which brokers send a principal to controllers.
const FORM_VERSION: i16 = 0;

/// A user, as access control lists and quotas name it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal {
    /// Its name, without the type.
    pub name: KafkaString,
    /// The user logged in with a delegation token, and may not create other tokens.
    pub is_by_token: bool,
}

impl Principal {
    /// A user that has logged in by other means than a token.
    #[must_use]
    pub const fn user(name: KafkaString) -> Self {
        Self { name, is_by_token: false }
    }

    /// The principal of unauthenticated clients.
    #[must_use]
    pub const fn anonymous() -> Self {
        Self::user(KafkaString::from_static("ANONYMOUS"))
    }

    /// Serializes the principal for an Envelope request, so that the controller knows the original client.
    ///
    /// # Errors
    /// The name is too long for a message.
    pub fn to_bytes(&self) -> Result<Bytes, EncodeError> {
        let mut writer = Writer::new();
        writer.i16(FORM_VERSION);
        writer.string(USER, true)?;
        writer.string(&self.name, true)?;
        writer.bool(self.is_by_token);
        // No tagged fields.
        writer.unsigned_varint(0);
        Ok(writer.into_bytes())
    }

    /// Reads the principal of an Envelope request. `None` if it is malformed, or is no user: a principal of another
    /// type must not get the rights of the user with its name.
    #[must_use]
    pub fn from_bytes(bytes: Bytes) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        if reader.i16().ok()? != FORM_VERSION || *reader.string(true).ok()? != *USER {
            return None;
        }
        // Caches keep principals, and must not keep the frame.
        let name = KafkaString::copied(&reader.string(true).ok()?);
        let is_by_token = reader.bool().ok()?;
        // The number of tagged fields. None is known.
        reader.unsigned_varint().ok()?;
        Some(Self { name, is_by_token })
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{USER}:{}", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controllers_read_what_a_broker_of_kafka_writes() {
        let anonymous = Principal::anonymous();
        assert_eq!(anonymous.to_string(), "User:ANONYMOUS");
        assert_eq!(&anonymous.to_bytes().unwrap()[..], b"\x00\x00\x05User\x0aANONYMOUS\x00\x00");
    }

    #[test]
    fn only_whole_users_are_read() {
        let principal = Principal { name: "alice".into(), is_by_token: true };
        let bytes = principal.to_bytes().unwrap();
        assert_eq!(Principal::from_bytes(bytes.clone()), Some(principal));
        for length in 0..bytes.len() {
            assert_eq!(Principal::from_bytes(bytes.slice(..length)), None);
        }
        for other in [&b"\x00\x00\x06Group\x06alice\x00\x00"[..], b"\x00\x01\x05User\x06alice\x00\x00"] {
            assert_eq!(Principal::from_bytes(Bytes::from_static(other)), None);
        }
    }
}
