//! Watches the files of all key stores and trust stores, on a thread of its own: a read may hang.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io, thread};

use corelane_core::base::Timestamp;
use corelane_core::config::ConfigError;
use corelane_core::limits::{STORE_BYTES_MAX, STORE_POLL_INTERVAL_MS};
use corelane_tls::{Certificates, Rotated};

use crate::panics;

/// Renews the certificates of this process from now on. The thread inherits the caller's cores and signal mask.
///
/// # Errors
/// The thread cannot be started.
pub fn watch_stores() -> io::Result<()> {
    panics::spawn("certificates", || {
        loop {
            thread::sleep(Duration::from_millis(STORE_POLL_INTERVAL_MS));
            // The hook reports a panic. The file that caused it is not tried again.
            let _ = std::panic::catch_unwind(|| corelane_tls::renew_changed(&read, now()));
        }
    })
}

/// Takes the `files` that a key rotation has changed. Returns all certificates in use, each with its user.
///
/// # Errors
/// The files cannot be used.
pub fn reload_stores(files: &[PathBuf], has_retired: bool) -> Result<Vec<(String, Arc<Certificates>)>, ConfigError> {
    let is_changed = |path: &str| files.iter().any(|file| file == Path::new(path));
    corelane_tls::take_rotated(&Rotated { is_changed: &is_changed, has_retired }, &read, now())
}

fn now() -> Timestamp {
    Timestamp(i64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).unwrap_or(i64::MAX))
}

fn read(path: &str) -> io::Result<Vec<u8>> {
    let found = fs::metadata(path)?;
    if !found.is_file() || found.len() > STORE_BYTES_MAX as u64 {
        return Err(io::Error::other(format!("it is no regular file of at most {STORE_BYTES_MAX} bytes")));
    }
    fs::read(path)
}
