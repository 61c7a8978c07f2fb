//! Watches the files of all key stores and trust stores, on a thread of its own: a read may hang.

use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io, thread};

use corelane_core::base::Timestamp;
use corelane_core::limits::{STORE_BYTES_MAX, STORE_POLL_INTERVAL_MS};

use crate::panics;

/// Renews the certificates of this process from now on. The thread inherits the caller's cores and signal mask.
///
/// # Errors
/// The thread cannot be started.
pub fn watch_stores() -> io::Result<()> {
    panics::spawn("certificates", || {
        loop {
            thread::sleep(Duration::from_millis(STORE_POLL_INTERVAL_MS));
            let now_ms = i64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).unwrap_or(i64::MAX);
            // The hook reports a panic. The file that caused it is not tried again.
            let _ = std::panic::catch_unwind(|| corelane_tls::renew_changed(&read, Timestamp(now_ms)));
        }
    })
}

fn read(path: &str) -> io::Result<Vec<u8>> {
    let found = fs::metadata(path)?;
    if !found.is_file() || found.len() > STORE_BYTES_MAX as u64 {
        return Err(io::Error::other(format!("it is no regular file of at most {STORE_BYTES_MAX} bytes")));
    }
    fs::read(path)
}
