//! The name under which a client acts.

use std::fmt;

use bytes::Bytes;

use crate::protocol::KafkaString;
use crate::protocol::wire::{EncodeError, Writer};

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
}
