//! The tickets that keytabs have bought. They stay in memory, so most logins need no KDC.
//!
//! One thread replaces each ticket at half of its life. So a slow KDC delays no login between nodes, and an outage may
//! last that long. Each target has its own tickets: the library locks a credential while it waits for the KDC.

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
static KEPT: Mutex<BTreeMap<Target, Kept>> = Mutex::new(BTreeMap::new());
static CHANGED: Condvar = Condvar::new();

struct Kept {
    credential: Credential,
    since: Instant,
    renewal_at: Instant,
    expires_at: Instant,
    is_refused: Arc<AtomicBool>,
    /// Order: it is destroyed after the credential.
    _cache: MemoryCache,
}

impl Kept {
    fn is_usable(&self) -> bool {
        !self.is_refused.load(Ordering::Relaxed)
            || self.since.elapsed() < Duration::from_millis(KERBEROS_TICKET_AGE_MS_MIN)
    }
}

/// The name of a ticket cache in this process.
struct MemoryCache(String);

impl Drop for MemoryCache {
    fn drop(&mut self) {
        let _ = Krb5::new().inspect(|krb5| krb5.destroy_cache(&self.0));
    }
}

/// Begins a login with the kept ticket, or else with a new one.
pub(crate) fn ticket_for(target: &Target) -> Result<Ticket, Failure> {
    let Some(kept) = lock().remove(target) else { return buy(target) };
    // An expired ticket fails here without a request to the KDC.
    let begun = kept.is_usable().then(|| begin(target, &kept.credential, Arc::clone(&kept.is_refused)).ok()).flatten();
    let ticket = match begun {
        Some((ticket, _)) => Ok(ticket),
        // The refusal may have had another cause, so the next login tries the old ticket again.
        None => buy(target).inspect_err(|_| kept.is_refused.store(false, Ordering::Relaxed)),
    };
    keep(target, kept);
    ticket
}

/// Asks the KDC.
fn buy(target: &Target) -> Result<Ticket, Failure> {
    let (initiator, _) = target;
    let cache = MemoryCache(name_in_memory());
    let path = initiator.keytab.as_deref().unwrap_or_default();
    check_keytab(initiator.name(), path)?;
    let keytab = format!("FILE:{path}");
    let store = [(c"client_keytab", keytab.as_str()), (c"ccache", &cache.0)];
    let log_in = || Credential::acquire(initiator.principal.as_deref(), Usage::Initiate, &store);
    let credential = unless_refused(initiator.name(), path, log_in)?;
    let is_refused = Arc::default();
    let (ticket, life) = begin(target, &credential, Arc::clone(&is_refused))?;
    let since = Instant::now();
    let renewal_at = since + (life / 2).max(PAUSE_MIN);
    keep(target, Kept { credential, since, renewal_at, expires_at: since + life, is_refused, _cache: cache });
    Ok(ticket)
}

/// Of two tickets for a target, the younger one stays.
fn keep(target: &Target, kept: Kept) {
    static RENEWER: OnceLock<()> = OnceLock::new();
    RENEWER.get_or_init(|| {
        if let Err(error) = thread::Builder::new().name("corelane-krb5".to_owned()).spawn(renew) {
            tracing::warn!(%error, "no thread renews Kerberos tickets; a login replaces an expired one");
        }
    });
    let mut all = lock();
    let unwanted = if all.get(target).is_some_and(|other| other.since > kept.since) {
        Some(kept)
    } else {
        all.insert(target.clone(), kept)
    };
    let evicted = (all.len() > KERBEROS_TARGETS_MAX).then(|| all.pop_first());
    CHANGED.notify_one();
    // To destroy a cache, the library reads `krb5.conf`.
    drop(all);
    drop((unwanted, evicted));
}

fn renew() {
    loop {
        let (target, left) = next_due();
        let Err(failure) = buy(&target) else { continue };
        let host = &target.1;
        let why = &failure.text;
        if !left.is_zero() {
            tracing::warn!(host, seconds_left = left.as_secs(), why, "a Kerberos ticket is not renewed");
            continue;
        }
        tracing::warn!(host, why, "a Kerberos ticket is not renewed, and has expired");
        // That node has left the cluster.
        if failure.code == UNKNOWN_SERVICE {
            let removed = lock().remove(&target);
            drop(removed);
        }
    }
}

/// Waits until a ticket is due, and plans its next attempt. Returns its target and the rest of its life.
fn next_due() -> (Target, Duration) {
    let mut all = lock();
    loop {
        let now = Instant::now();
        let pause = match all.iter_mut().min_by_key(|(_, kept)| kept.renewal_at) {
            Some((target, kept)) if kept.renewal_at <= now => {
                let left = kept.expires_at.saturating_duration_since(now);
                let overdue = now.saturating_duration_since(kept.expires_at);
                kept.renewal_at = now + ((left + overdue) / 4).clamp(PAUSE_MIN, PAUSE_MAX);
                return (target.clone(), left);
            }
            Some((_, kept)) => kept.renewal_at - now,
            None => Duration::MAX,
        };
        all = CHANGED.wait_timeout(all, pause).unwrap_or_else(PoisonError::into_inner).0;
    }
}

fn lock() -> MutexGuard<'static, BTreeMap<Target, Kept>> {
    KEPT.lock().unwrap_or_else(PoisonError::into_inner)
}
