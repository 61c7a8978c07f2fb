//! Gets the tickets by which nodes and commands log in.
//!
//! Tickets from a keytab stay in memory until they expire or a broker refuses them, so most logins need no KDC. Each
//! target has its own: the library locks a credential while it waits for the KDC.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use corelane_core::limits::{KERBEROS_TARGETS_MAX, KERBEROS_TICKET_AGE_MS_MIN};
use corelane_core::security::kerberos::{Initiator, KerberosError, Ticket, TicketCache};

use crate::handles::{Credential, Failure, Krb5, Name, SecurityContext, Usage};
use crate::library::library;
use crate::queues::Queues;
use crate::{ClientSide, Session, check_keytab};

/// A client, and the host that it connects to.
type Target = (Arc<Initiator>, String);

static QUEUES: Queues<Target> = Queues::new("the KDC, or for DNS");
/// Only the thread of a target's queue uses its entry.
static KEPT: Mutex<BTreeMap<Target, Kept>> = Mutex::new(BTreeMap::new());

/// The tickets that a keytab has bought.
struct Kept {
    credential: Credential,
    since: Instant,
    is_refused: Arc<AtomicBool>,
    /// Order: it is destroyed after the credential.
    _cache: MemoryCache,
}

/// The name of a ticket cache in this process.
struct MemoryCache(String);

impl MemoryCache {
    fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(format!("MEMORY:corelane-{}", NEXT.fetch_add(1, Ordering::Relaxed)))
    }
}

impl Drop for MemoryCache {
    fn drop(&mut self) {
        Krb5::new().inspect(|krb5| krb5.destroy_cache(&self.0));
    }
}

/// Gets a ticket for the broker on `host` on another thread, and calls `deliver` there.
pub fn get_ticket(
    initiator: Arc<Initiator>,
    host: String,
    deliver: impl FnOnce(Result<Ticket, KerberosError>) + Send + 'static,
) {
    let target = (initiator, host);
    let key = target.clone();
    // The logins behind a failed one would each wait as long for the KDC.
    let fetch = move |()| ticket_for(&target).inspect_err(|error| QUEUES.fail_waiting(&target, error));
    QUEUES.submit(key, Box::new(move |admitted| deliver(admitted.and_then(fetch))));
}

/// Checks the library and the keytab of a client, without the KDC. It blocks.
///
/// # Errors
/// The text names the cause.
pub fn check_initiator(initiator: &Initiator) -> Result<(), KerberosError> {
    match initiator {
        Initiator { principal: Some(principal), keytab: Some(keytab), cache: None, .. } => {
            check_keytab(principal, keytab)
        }
        _ => library().map(drop),
    }
}

fn ticket_for(target: &Target) -> Result<Ticket, KerberosError> {
    let (initiator, host) = target;
    library()?;
    let what = format!("{} gets no Kerberos ticket for {}/{host}", initiator.name(), initiator.service);
    let cached = initiator.cache.as_ref().map(|cache| from_cache(target, cache));
    match (cached, &initiator.keytab) {
        (Some(Ok(ticket)), _) => Ok(ticket),
        (_, Some(keytab)) => {
            check_keytab(initiator.name(), keytab)?;
            from_keytab(target, keytab).map_err(|failure| failure.during(&what))
        }
        (Some(Err(failure)), None) => Err(failure.during(&what)),
        (None, None) => Err(KerberosError::fatal(format!("{what}: it has no credentials"))),
    }
}

fn from_cache(target: &Target, cache: &TicketCache) -> Result<Ticket, Failure> {
    let store = match cache {
        TicketCache::Default => None,
        TicketCache::Named(name) => Some((c"ccache", name.as_str())),
    };
    let credential = Credential::acquire(target.0.principal.as_deref(), Usage::Initiate, store.as_slice());
    let credential = credential.map_err(|it| Failure { text: format!("{}; run kinit", it.text), ..it })?;
    begin(target, &credential, Arc::default())
}

fn from_keytab(target: &Target, keytab: &str) -> Result<Ticket, Failure> {
    let lock = || KEPT.lock().unwrap_or_else(PoisonError::into_inner);
    let use_and_keep = |kept: Kept| {
        let ticket = begin(target, &kept.credential, Arc::clone(&kept.is_refused))?;
        let mut all = lock();
        if all.len() >= KERBEROS_TARGETS_MAX {
            all.pop_first();
        }
        all.insert(target.clone(), kept);
        Ok(ticket)
    };
    let is_usable = |kept: &Kept| {
        !kept.is_refused.load(Ordering::Relaxed)
            || kept.since.elapsed() < Duration::from_millis(KERBEROS_TICKET_AGE_MS_MIN)
    };
    let kept = lock().remove(target);
    // An expired ticket fails here without a request to the KDC.
    if let Some(Ok(ticket)) = kept.filter(is_usable).map(use_and_keep) {
        return Ok(ticket);
    }
    let cache = MemoryCache::new();
    let store = [(c"client_keytab", &*format!("FILE:{keytab}")), (c"ccache", &cache.0)];
    let credential = Credential::acquire(target.0.principal.as_deref(), Usage::Initiate, &store)?;
    use_and_keep(Kept { credential, since: Instant::now(), is_refused: Arc::default(), _cache: cache })
}

fn begin((initiator, host): &Target, credential: &Credential, is_refused: Arc<AtomicBool>) -> Result<Ticket, Failure> {
    let broker = Name::of_service(&initiator.service, host)?;
    let (context, token) = SecurityContext::initiate(credential, &broker)?;
    Ok(Ticket { token, context: Box::new(Session { context, client: Some(ClientSide { broker, is_refused }) }) })
}
