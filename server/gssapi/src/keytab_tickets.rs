//! Caches the Kerberos tickets that were requested with a keytab, so that most logins need no KDC.
//!
//! One thread replaces each ticket at half of its lifetime. So a slow KDC delays no login between nodes, and the KDC
//! may be down for the other half. Each target has its own credential, because the library locks a credential while it
//! waits for the KDC.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use corelane_core::limits::{
    KERBEROS_RENEWAL_PAUSE_MS_MAX, KERBEROS_RENEWAL_PAUSE_MS_MIN, KERBEROS_TARGETS_MAX, KERBEROS_TICKET_AGE_MS_MIN,
};
use corelane_core::security::kerberos::Ticket;

use crate::files::check_keytab;
use crate::handles::{Credential, Failure, Usage};
use crate::initiating::{Target, UNKNOWN_SERVICE, begin};
use crate::krb5::{Krb5, name_in_memory};
use crate::refused::unless_refused;

const PAUSE_MIN: Duration = Duration::from_millis(KERBEROS_RENEWAL_PAUSE_MS_MIN);
const PAUSE_MAX: Duration = Duration::from_millis(KERBEROS_RENEWAL_PAUSE_MS_MAX);

/// A login takes its entry out while it uses it.
static TICKETS: Mutex<BTreeMap<Target, CachedTicket>> = Mutex::new(BTreeMap::new());
static CHANGED: Condvar = Condvar::new();

struct CachedTicket {
    credential: Credential,
    obtained_at: Instant,
    renewal_at: Instant,
    expires_at: Instant,
    /// A broker has refused a login with this ticket.
    is_refused: Arc<AtomicBool>,
    /// Order: it is destroyed after the credential.
    _cache: MemoryCache,
}

impl CachedTicket {
    fn is_usable(&self) -> bool {
        !self.is_refused.load(Ordering::Relaxed)
            || self.obtained_at.elapsed() < Duration::from_millis(KERBEROS_TICKET_AGE_MS_MIN)
    }
}

/// The name of a ticket cache in this process.
struct MemoryCache(String);

impl Drop for MemoryCache {
    fn drop(&mut self) {
        let _ = Krb5::new().inspect(|krb5| krb5.destroy_cache(&self.0));
    }
}

/// Begins a login with the cached ticket, or else with a new one.
pub(crate) fn ticket_for(target: &Target) -> Result<Ticket, Failure> {
    let Some(cached) = lock().remove(target) else { return request_from_kdc(target) };
    // An expired ticket fails here without a request to the KDC.
    let begun =
        cached.is_usable().then(|| begin(target, &cached.credential, Arc::clone(&cached.is_refused)).ok()).flatten();
    let ticket = match begun {
        Some((ticket, _)) => Ok(ticket),
        // The refusal may have had another cause, so the next login tries the old ticket again.
        None => request_from_kdc(target).inspect_err(|_| cached.is_refused.store(false, Ordering::Relaxed)),
    };
    insert(target, cached);
    ticket
}

/// Begins a login with a new ticket, and caches that.
fn request_from_kdc(target: &Target) -> Result<Ticket, Failure> {
    let initiator = &target.initiator;
    let cache = MemoryCache(name_in_memory());
    let path = initiator.keytab.as_deref().unwrap_or_default();
    check_keytab(initiator.name(), path)?;
    let keytab = format!("FILE:{path}");
    let store = [(c"client_keytab", keytab.as_str()), (c"ccache", &cache.0)];
    let log_in = || Credential::acquire(initiator.principal.as_deref(), Usage::Initiate, &store);
    let credential = unless_refused(initiator.name(), path, log_in)?;
    let is_refused = Arc::default();
    let (ticket, lifetime) = begin(target, &credential, Arc::clone(&is_refused))?;
    let obtained_at = Instant::now();
    let renewal_at = obtained_at + (lifetime / 2).max(PAUSE_MIN);
    insert(
        target,
        CachedTicket {
            credential,
            obtained_at,
            renewal_at,
            expires_at: obtained_at + lifetime,
            is_refused,
            _cache: cache,
        },
    );
    Ok(ticket)
}

/// Caches a ticket, unless its target has a newer one.
fn insert(target: &Target, cached: CachedTicket) {
    static RENEWER: OnceLock<()> = OnceLock::new();
    RENEWER.get_or_init(|| {
        if let Err(error) = thread::Builder::new().name("corelane-krb5".to_owned()).spawn(renew) {
            tracing::warn!(%error, "no thread renews Kerberos tickets; a login replaces an expired one");
        }
    });
    let mut tickets = lock();
    let unwanted = if tickets.get(target).is_some_and(|other| other.obtained_at > cached.obtained_at) {
        Some(cached)
    } else {
        tickets.insert(target.clone(), cached)
    };
    let evicted = (tickets.len() > KERBEROS_TARGETS_MAX).then(|| tickets.pop_first());
    CHANGED.notify_one();
    // Order: unlock first. The library reads `krb5.conf` when it destroys a cache.
    drop(tickets);
    drop((unwanted, evicted));
}

fn renew() {
    loop {
        let DueTicket { target, lifetime_left } = next_due();
        let Err(failure) = request_from_kdc(&target) else { continue };
        let host = &target.host;
        let why = &failure.text;
        if !lifetime_left.is_zero() {
            tracing::warn!(host, seconds_left = lifetime_left.as_secs(), why, "a Kerberos ticket is not renewed");
            continue;
        }
        tracing::warn!(host, why, "a Kerberos ticket is not renewed, and has expired");
        // The KDC no longer knows the principal, so its node has left the cluster.
        if failure.code == UNKNOWN_SERVICE {
            let removed = lock().remove(&target);
            drop(removed);
        }
    }
}

struct DueTicket {
    target: Target,
    lifetime_left: Duration,
}

/// Waits until a ticket is due, and schedules a retry in case its renewal fails.
fn next_due() -> DueTicket {
    let mut tickets = lock();
    loop {
        let now = Instant::now();
        let pause = match tickets.iter_mut().min_by_key(|(_, cached)| cached.renewal_at) {
            Some((target, cached)) if cached.renewal_at <= now => {
                let lifetime_left = cached.expires_at.saturating_duration_since(now);
                let overdue = now.saturating_duration_since(cached.expires_at);
                cached.renewal_at = now + ((lifetime_left + overdue) / 4).clamp(PAUSE_MIN, PAUSE_MAX);
                return DueTicket { target: target.clone(), lifetime_left };
            }
            Some((_, cached)) => cached.renewal_at - now,
            None => Duration::MAX,
        };
        tickets = CHANGED.wait_timeout(tickets, pause).unwrap_or_else(PoisonError::into_inner).0;
    }
}

fn lock() -> MutexGuard<'static, BTreeMap<Target, CachedTicket>> {
    TICKETS.lock().unwrap_or_else(PoisonError::into_inner)
}
