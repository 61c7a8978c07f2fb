//! Verifies the tickets of clients. That needs the keytab, which each login reads anew, and no KDC.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::security::kerberos::{Accepted, Acceptor, KerberosError};

use crate::Session;
use crate::files::{keys, settings};
use crate::handles::{Credential, Failure, REPLAY, SecurityContext, Usage};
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
    /// The file in which the library remembers recent tickets beside its default one, unless `KRB5RCACHENAME` is set.
    pub replay_cache: Box<Path>,
    pub token: Bytes,
}

/// Verifies a ticket on another thread, and calls `deliver` there.
pub fn accept(check: TicketCheck, deliver: impl FnOnce(Result<Accepted, KerberosError>) + Send + 'static) {
    QUEUES.submit(check.listener, Box::new(move |admitted| deliver(admitted.and_then(|()| verify(&check)))));
}

fn verify(TicketCheck { acceptor, replay_cache, token, .. }: &TicketCheck) -> Result<Accepted, KerberosError> {
    let Acceptor { principal, keytab } = &**acceptor;
    let krb5 = settings()?;
    let keys = keys(&krb5, principal, keytab)?;
    let attempt = |cache: Option<&str>| {
        let mut store = vec![(c"keytab", keys.name.as_str())];
        store.extend(cache.map(|cache| (c"rcache", cache)));
        // Given a principal, the library would try only the key with the ticket's version. In a keytab that was made
        // from a password, that number is a guess.
        SecurityContext::accept(&Credential::acquire(None, Usage::Accept, &store)?, token)
    };
    let outcome = match std::env::var_os("KRB5RCACHENAME") {
        Some(_) => attempt(None),
        None => with_both_caches(attempt, &format!("file2:{}", replay_cache.display())),
    };
    let (context, client, reply) = outcome.map_err(|it| it.during(&format!("{principal} refuses the ticket")))?;
    let default_realm = krb5.default_realm();
    Ok(Accepted { client, default_realm, reply, context: Box::new(Session { context, client: None }) })
}

/// Verifies a ticket with the node's replay cache, and with the library's default in /var/tmp.
///
/// One cache that stores it is enough, because an administrator must get in to free a full disk. So either may be the
/// only one that knows a ticket, and each login asks both.
fn with_both_caches<T>(attempt: impl Fn(Option<&str>) -> Result<T, Failure>, own_cache: &str) -> Result<T, Failure> {
    match attempt(Some(own_cache)) {
        Ok(accepted) => attempt(None).err().filter(|failure| failure.code == REPLAY).map_or(Ok(accepted), Err),
        Err(Failure { code, .. }) if DISK_ERRORS.contains(&code) => attempt(None),
        Err(failure) => Err(failure),
    }
}
