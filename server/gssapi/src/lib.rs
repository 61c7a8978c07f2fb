//! Kerberos through the system's GSS-API library, for nodes and commands.
//!
//! The library is loaded on first use, so neither the build nor a node without Kerberos needs it. Calls that read files
//! or ask the KDC run on threads of this crate. Those of a [`Context`] only compute.

mod accepting;
mod files;
mod handles;
mod initiating;
mod keytab_tickets;
mod krb5;
mod library;
mod queues;
mod refused;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use corelane_core::security::kerberos::{Context, KerberosError};

pub use accepting::{TicketCheck, accept};
pub use files::{check_keytab, default_realm};
use handles::{Name, SecurityContext};
pub use initiating::{check_initiator, get_ticket};

/// One login, on either side.
struct Session {
    context: SecurityContext,
    client: Option<ClientSide>,
}

struct ClientSide {
    broker: Name,
    /// Shared with the cached ticket.
    is_refused: Arc<AtomicBool>,
}

impl Context for Session {
    fn confirm(&mut self, reply: &[u8]) -> Result<(), KerberosError> {
        let client = self.client.as_ref().ok_or_else(|| KerberosError::fatal("a broker gets no reply".to_owned()))?;
        self.context.confirm(&client.broker, reply).map_err(|it| it.during("the broker does not prove its identity"))
    }

    fn wrap(&mut self, message: &[u8]) -> Result<Bytes, KerberosError> {
        self.context.wrap(message).map_err(|failure| failure.during("a message cannot be signed"))
    }

    fn unwrap(&mut self, token: &[u8]) -> Result<Bytes, KerberosError> {
        self.context.unwrap(token).map_err(|failure| failure.during("a signature is wrong"))
    }

    fn discard_ticket(&mut self) {
        self.client.iter().for_each(|client| client.is_refused.store(true, Ordering::Relaxed));
    }
}
