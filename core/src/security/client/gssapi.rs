//! The client's side of GSSAPI after its ticket (RFC 4752). It always asks for the broker's proof of identity.

use bytes::Bytes;

use crate::security::kerberos::{Context, KerberosError, NO_SECURITY_LAYER};

pub(super) struct Exchange {
    context: Box<dyn Context>,
    expected: Expected,
}

/// The broker's next message.
enum Expected {
    Proof,
    Offer,
    End,
}

impl Exchange {
    pub(super) fn new(context: Box<dyn Context>) -> Self {
        Self { context, expected: Expected::Proof }
    }

    /// The answer to a message of the broker, or `None` once the client has logged in.
    pub(super) fn step(&mut self, message: &[u8]) -> Result<Option<Bytes>, KerberosError> {
        match self.expected {
            Expected::Proof => {
                self.context.confirm(message)?;
                self.expected = Expected::Offer;
                Ok(Some(Bytes::new()))
            }
            Expected::Offer => {
                let offer = self.context.unwrap(message)?;
                if !matches!(*offer, [layers, _, _, _] if layers & NO_SECURITY_LAYER[0] != 0) {
                    return Err(KerberosError::fatal("the broker requires a security layer of GSSAPI".to_owned()));
                }
                self.expected = Expected::End;
                self.context.wrap(&NO_SECURITY_LAYER).map(Some)
            }
            Expected::End => Ok(None),
        }
    }

    pub(super) fn refused(&mut self) {
        self.context.discard_ticket();
    }
}
