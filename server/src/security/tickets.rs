//! Checks the Kerberos ticket of a client, and tells the operator why tickets are refused.

use std::cell::Cell;
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::base::Monotonic;
use corelane_core::config::KerberosConfig;
use corelane_core::limits::{KERBEROS_TICKET_BYTES_MAX, KERBEROS_WARNING_MS_MIN, LOGIN_MS_MAX};
use corelane_core::security::kerberos::KerberosError;
use corelane_core::security::sasl::{Step, gssapi};

use crate::request::peer::Peer;
use crate::shard::{Shard, ShardSys};
use crate::sys::TicketCheck;
use crate::task_sync::{Either, first_of};

/// The file in the directory of the metadata log in which the Kerberos library remembers recent tickets.
const REPLAY_CACHE: &str = ".corelane_replay_cache";

/// The ticket checks of one shard.
#[derive(Default)]
pub(crate) struct Tickets {
    next_warning_at: Cell<Monotonic>,
}

impl Tickets {
    /// Begins `exchange` with the client's first message.
    pub(crate) async fn check<S: ShardSys>(
        &self,
        shard: &Shard<S>,
        peer: &Peer,
        config: &KerberosConfig,
        exchange: &mut gssapi::Exchange,
        token: &[u8],
    ) -> Result<Step, KerberosError> {
        let sys = &shard.sys;
        let accepted = if token.len() > KERBEROS_TICKET_BYTES_MAX {
            Err(KerberosError::fatal(format!("the ticket has more than {KERBEROS_TICKET_BYTES_MAX} bytes")))
        } else {
            let check = TicketCheck {
                listener: peer.origin.listener,
                acceptor: Arc::clone(&config.acceptor),
                replay_cache: shard.settings.data_directory.join(REPLAY_CACHE).into(),
                // The check may outlive the login, and must not keep its whole frame.
                token: Bytes::copy_from_slice(token),
            };
            match first_of(sys.accept_ticket(check), sys.sleep_until(sys.now().plus_ms(LOGIN_MS_MAX))).await {
                Either::First(accepted) => accepted,
                Either::Second(()) => Err(KerberosError::retriable("the keytab or the replay cache hangs".to_owned())),
            }
        };
        let step = accepted.and_then(|accepted| exchange.begin(accepted, &config.rules));
        // The client is not told the cause, which often lies with the broker.
        if let Err(why) = &step
            && sys.now() >= self.next_warning_at.get()
        {
            self.next_warning_at.set(sys.now().plus_ms(KERBEROS_WARNING_MS_MIN));
            tracing::warn!(peer = %peer.origin.peer, %why, "Kerberos authentication failed; level info logs each case");
        }
        step
    }
}
