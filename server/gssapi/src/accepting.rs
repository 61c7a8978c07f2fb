//! Verifies the tickets of clients. That needs the keytab, which each login reads anew, and no KDC.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::security::kerberos::{Accepted, Acceptor, KerberosError};

use crate::Session;
use crate::files::{keys, settings};
use crate::handles::{Failure, SecurityContext};
use crate::queues::Queues;

/// The values of `errno` for a file that is forbidden or a folder, and for a disk that is broken, full, read-only or
/// over its quota.
const DISK_ERRORS: [i32; 6] = [13, 21, 5, 28, 30, 122];

/// One queue for each listener, so that clients cannot delay the logins of controllers.
static QUEUES: Queues<usize> = Queues::new("the keytab or the replay cache");

/// A ticket that a client has sent.
pub struct TicketCheck {
    pub listener: usize,
    pub acceptor: Arc<Acceptor>,
    /// The file in which the library remembers recent tickets, unless `KRB5RCACHENAME` names another.
    pub replay_cache: Box<Path>,
    pub token: Bytes,
}

/// Verifies a ticket on another thread, and calls `deliver` there.
pub fn accept(check: TicketCheck, deliver: impl FnOnce(Result<Accepted, KerberosError>) + Send + 'static) {
    QUEUES.submit(check.listener, Box::new(move |admitted| deliver(admitted.and_then(|()| verify(&check)))));
}

fn verify(TicketCheck { acceptor, replay_cache, token, .. }: &TicketCheck) -> Result<Accepted, KerberosError> {
    let Acceptor { principal, keytab } = &**acceptor;
    let default_realm = settings()?.default_realm();
    let attempt = |cache| Ok(SecurityContext::accept(&keys(principal, keytab, cache)?, token));
    let own_cache = std::env::var_os("KRB5RCACHENAME").is_none().then(|| format!("file2:{}", replay_cache.display()));
    let outcome = match attempt(own_cache.as_deref())? {
        // An administrator must get in to free the disk. The library's default is a file in /var/tmp.
        Err(Failure { code, .. }) if DISK_ERRORS.contains(&code) => attempt(None)?,
        outcome => outcome,
    };
    let (context, client, reply) = outcome.map_err(|it| it.during(&format!("{principal} refuses the ticket")))?;
    Ok(Accepted { client, default_realm, reply, context: Box::new(Session { context, client: None }) })
}
