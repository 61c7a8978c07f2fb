//! TLS configurations that follow the files of their key store and trust store.
//!
//! Each one is on a list of the process for as long as it is in use, so that no listener or connector can be forgotten.
//! A process that runs for long calls [`renew_changed`] now and then. That compares contents, since file events get
//! lost and a replaced link changes no time stamp.
//!
//! Open connections keep their sessions. A renewal that fails leaves the old configuration in use.

mod rules;

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::{fmt, io};

use corelane_core::base::Timestamp;
use corelane_core::config::{ConfigError, ListenerSecurity};
use corelane_core::security::certificates::{CLUSTER_AUTHORITY, subject_name};

use self::rules::Refused;
pub use self::rules::{Certificates, Purpose};
use super::stores::ReadFile;

/// The settings that name files.
pub const STORE_LOCATIONS: [&str; 2] = ["ssl.keystore.location", "ssl.truststore.location"];

static IN_USE: Mutex<Vec<Weak<dyn Renew>>> = Mutex::new(Vec::new());

/// Makes a configuration from the stores that the settings name.
pub type Build<T> = fn(&ListenerSecurity, ReadFile<'_>) -> Result<(T, Certificates), ConfigError>;

/// A configuration of rustls that is built again when its stores change.
pub struct Renewable<T> {
    purpose: Purpose,
    build: Build<T>,
    /// Shards take this lock for each new connection, so it is held only to copy or replace the pointers.
    current: Mutex<(Arc<T>, Arc<Certificates>)>,
    /// Held during a renewal.
    source: Mutex<Source>,
    is_refused: AtomicBool,
    /// How often a key rotation has changed the files, and whether one has retired an authority.
    rotations: AtomicU64,
    has_retired: AtomicBool,
}

struct Source {
    security: ListenerSecurity,
    /// The hash of the files at the last read, and at the last attempt to use them.
    seen: u64,
    tried: u64,
    /// When a certificate that was refused becomes valid.
    retry_at: Option<Timestamp>,
}

/// The end of a certificate that this process serves or presents. Times are seconds since 1970.
#[derive(Clone, Debug)]
pub struct Expiry {
    /// The listener, or `https` for the console and the registry.
    pub name: String,
    pub certificate_seconds: i64,
    /// The earliest end among its issuers, as far as the two stores have them.
    pub authority_seconds: Option<i64>,
    /// The files have changed, and cannot be used.
    pub is_renewal_refused: bool,
}

impl<T: Send + Sync + 'static> Renewable<T> {
    /// Builds the first configuration.
    ///
    /// # Errors
    /// A setting or file is invalid. The error names it and the remedy.
    pub fn open(
        purpose: Purpose,
        security: &ListenerSecurity,
        read_file: ReadFile<'_>,
        build: Build<T>,
    ) -> Result<Arc<Self>, ConfigError> {
        let files = Files::read(security, read_file);
        let (config, certificates) = build(security, &|path| files.get(path))?;
        let source = Source { security: security.clone(), seen: files.hash, tried: files.hash, retry_at: None };
        let current = Mutex::new((Arc::new(config), Arc::new(certificates)));
        let this = Arc::new(Self {
            purpose,
            build,
            current,
            source: Mutex::new(source),
            is_refused: false.into(),
            rotations: 0.into(),
            has_retired: false.into(),
        });
        let entry: Weak<Self> = Arc::downgrade(&this);
        let mut all = lock(&IN_USE);
        all.retain(|it| it.strong_count() > 0);
        all.push(entry);
        Ok(this)
    }

    /// The configuration for a new connection.
    pub fn config(&self) -> Arc<T> {
        Arc::clone(&lock(&self.current).0)
    }

    /// How often a key rotation has changed its files.
    pub fn rotations(&self) -> u64 {
        self.rotations.load(Ordering::Acquire)
    }

    /// Its certificates, once a key rotation has retired some that it trusted.
    pub fn after_retirement(&self) -> Option<Arc<Certificates>> {
        self.has_retired.load(Ordering::Acquire).then(|| self.certificates())
    }

    /// Whether `--cluster`, `--join` or a key rotation has made its key.
    pub(crate) fn has_cluster_key(&self) -> bool {
        let issuer = self.certificates().chain.get(1).and_then(|issuer| subject_name(issuer));
        issuer.is_some_and(|name| name.contains(CLUSTER_AUTHORITY))
    }

    pub(crate) fn has_certificate(&self) -> bool {
        !self.certificates().chain.is_empty()
    }

    /// Checks that the stores of other settings may replace the present ones.
    ///
    /// # Errors
    /// They may not. The error names the cause and the remedy.
    pub fn check(&self, next: &ListenerSecurity, read_file: ReadFile<'_>, now: Timestamp) -> Result<(), ConfigError> {
        let (_, certificates) = (self.build)(next, read_file)?;
        rules::check(&self.purpose, &self.certificates(), &certificates, next, now).map_err(|refused| refused.error)
    }

    /// Follows these settings from now on, and takes their stores at once. Without `now`, as at a start, they are not
    /// compared with the old ones, which no client has seen.
    pub fn follow(&self, security: &ListenerSecurity, read_file: ReadFile<'_>, now: Option<Timestamp>) {
        let files = Files::read(security, read_file);
        let mut source = lock(&self.source);
        if source.security == *security && source.tried == files.hash {
            return;
        }
        source.security.clone_from(security);
        if let Err(error) = self.renew(&mut source, &files, now) {
            warn(&error.message);
        }
    }

    fn renew(&self, source: &mut Source, files: &Files<'_>, now: Option<Timestamp>) -> Result<(), ConfigError> {
        source.seen = files.hash;
        source.tried = files.hash;
        let replaced = self.replace(&source.security, files, now);
        source.retry_at = replaced.as_ref().err().and_then(|refused| refused.until);
        self.is_refused.store(replaced.is_err(), Ordering::Relaxed);
        replaced.map_err(|refused| refused.error)
    }

    fn replace(&self, security: &ListenerSecurity, files: &Files<'_>, now: Option<Timestamp>) -> Result<(), Refused> {
        let (config, certificates) = (self.build)(security, &|path| files.get(path))?;
        if let Some(now) = now {
            rules::check(&self.purpose, &self.certificates(), &certificates, security, now)?;
        }
        *lock(&self.current) = (Arc::new(config), Arc::new(certificates));
        if let Some(listener) = self.purpose.name() {
            tracing::info!(%listener, "new connections get the renewed certificate and trust store");
        }
        Ok(())
    }
}

impl<T> fmt::Debug for Renewable<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Renewable").field("purpose", &self.purpose).finish_non_exhaustive()
    }
}

/// A [`Renewable`] of a server or a client.
trait Renew: Send + Sync {
    fn purpose(&self) -> &Purpose;
    fn certificates(&self) -> Arc<Certificates>;
    fn is_refused(&self) -> bool;
    fn poll(&self, read_file: ReadFile<'_>, now: Timestamp) -> Result<(), ConfigError>;
    fn take(&self, rotated: &Rotated<'_>, read_file: ReadFile<'_>, now: Timestamp) -> Result<(), ConfigError>;
}

impl<T: Send + Sync + 'static> Renew for Renewable<T> {
    fn purpose(&self) -> &Purpose {
        &self.purpose
    }

    fn certificates(&self) -> Arc<Certificates> {
        Arc::clone(&lock(&self.current).1)
    }

    fn is_refused(&self) -> bool {
        self.is_refused.load(Ordering::Relaxed)
    }

    fn poll(&self, read_file: ReadFile<'_>, now: Timestamp) -> Result<(), ConfigError> {
        // A read may hang, so it holds no lock.
        let security = lock(&self.source).security.clone();
        let files = Files::read(&security, read_file);
        let mut source = lock(&self.source);
        // The first half of a PEM file can be a valid store.
        let is_settled = std::mem::replace(&mut source.seen, files.hash) == files.hash && source.security == security;
        let is_due = source.tried != files.hash || source.retry_at.is_some_and(|at| at <= now);
        if is_settled && is_due { self.renew(&mut source, &files, Some(now)) } else { Ok(()) }
    }

    fn take(&self, rotated: &Rotated<'_>, read_file: ReadFile<'_>, now: Timestamp) -> Result<(), ConfigError> {
        let security = lock(&self.source).security.clone();
        if !STORE_LOCATIONS.iter().filter_map(|name| security.set(name)).any(rotated.is_changed) {
            return Ok(());
        }
        let files = Files::read(&security, read_file);
        self.renew(&mut lock(&self.source), &files, Some(now))?;
        self.has_retired.fetch_or(rotated.has_retired, Ordering::Release);
        self.rotations.fetch_add(1, Ordering::Release);
        Ok(())
    }
}

/// The change that a step of a key rotation has made.
pub struct Rotated<'a> {
    /// Tells its files by their paths.
    pub is_changed: &'a dyn Fn(&str) -> bool,
    /// An authority is no longer trusted.
    pub has_retired: bool,
}

/// Renews at once the configurations that use those files. Returns the certificates of all, each with its user.
///
/// # Errors
/// The files cannot be used.
pub fn take_rotated(
    rotated: &Rotated<'_>,
    read_file: ReadFile<'_>,
    now: Timestamp,
) -> Result<Vec<(String, Arc<Certificates>)>, ConfigError> {
    let take = |it: Arc<dyn Renew>| {
        it.take(rotated, read_file, now)?;
        Ok((it.purpose().name().unwrap_or("a client").to_owned(), it.certificates()))
    };
    in_use().into_iter().map(take).collect()
}

/// Renews the configurations whose files have changed, and are the same as at the last call. Warns once of each change
/// that cannot be used.
pub fn renew_changed(read_file: ReadFile<'_>, now: Timestamp) {
    let mut told = BTreeSet::new();
    for renewable in in_use() {
        if let Err(error) = renewable.poll(read_file, now)
            && told.insert(error.message.clone())
        {
            warn(&error.message);
        }
    }
}

fn warn(error: &str) {
    tracing::warn!(%error, "the stores cannot be renewed; the old certificates stay in use");
}

/// The certificates in use, one for each name.
#[must_use]
pub fn expiries() -> Vec<Expiry> {
    let mut all: Vec<Expiry> = Vec::new();
    for renewable in in_use() {
        let (certificates, is_renewal_refused) = (renewable.certificates(), renewable.is_refused());
        let (Some(name), Some(own)) = (renewable.purpose().name(), certificates.chain.first()) else { continue };
        // A listener shares its stores with the connections to the same listener of other nodes.
        if let Some(known) = all.iter_mut().find(|it| it.name == name) {
            known.is_renewal_refused |= is_renewal_refused;
        } else if let Some(certificate_seconds) = rules::end_seconds(own) {
            all.push(Expiry {
                name: name.to_owned(),
                certificate_seconds,
                authority_seconds: certificates.authority_end_seconds(),
                is_renewal_refused,
            });
        }
    }
    all
}

/// Whether a listener of this process has this certificate.
pub(crate) fn is_own(certificate: &[u8]) -> bool {
    let mut listeners = in_use().into_iter().filter(|it| matches!(it.purpose(), Purpose::Listener { .. }));
    listeners.any(|it| it.certificates().chain.first().is_some_and(|own| own.as_slice() == certificate))
}

fn in_use() -> Vec<Arc<dyn Renew>> {
    lock(&IN_USE).iter().filter_map(Weak::upgrade).collect()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// One read of the stores, so that the hash is that of the bytes which are used.
struct Files<'a> {
    contents: Vec<(&'a str, io::Result<Vec<u8>>)>,
    hash: u64,
    read_other: ReadFile<'a>,
}

impl<'a> Files<'a> {
    fn read(security: &'a ListenerSecurity, read_file: ReadFile<'a>) -> Self {
        let (mut contents, mut hasher) = (Vec::new(), DefaultHasher::new());
        for path in STORE_LOCATIONS.iter().filter_map(|name| security.set(name)) {
            let content = read_file(path);
            content.as_ref().ok().hash(&mut hasher);
            contents.push((path, content));
        }
        Self { contents, hash: hasher.finish(), read_other: read_file }
    }

    fn get(&self, path: &str) -> io::Result<Vec<u8>> {
        match self.contents.iter().find(|(known, _)| *known == path) {
            Some((_, Ok(bytes))) => Ok(bytes.clone()),
            Some((_, Err(error))) => Err(io::Error::new(error.kind(), error.to_string())),
            None => (self.read_other)(path),
        }
    }
}

#[cfg(test)]
mod tests;
