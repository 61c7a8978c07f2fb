//! The audit log of a process: administrative changes and logins.
//!
//! Any thread adds entries to a bounded `backlog`, and one thread writes them to the `output`. So a slow or full log
//! holds no caller. Until [`start`], entries are dropped.
//!
//! | step | in memory | in the page cache | on the device | told |
//! | --- | --- | --- | --- | --- |
//! | the change is made | its entry | nothing | nothing | the client, next |
//! | the thread writes | nothing | the line | nothing | |
//! | the backlog is empty | nothing | the line | the line, if it goes to a file | |

mod backlog;
mod entry;
mod output;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

use corelane_core::config::AuditConfig;
use corelane_core::limits::{AUDIT_FLUSH_MS_MAX, AUDIT_RETRY_MS};

use self::backlog::Backlog;
use self::entry::Line;
pub use self::entry::{Actor, Entry};
use self::output::Output;
pub use self::output::check_file;

static LOG: OnceLock<Log> = OnceLock::new();
static FAILED_LOGINS: [AtomicU64; 2] = [const { AtomicU64::new(0) }; 2];

struct Log {
    backlog: Mutex<Backlog>,
    has_lines: Condvar,
    is_written: Condvar,
    has_logins: bool,
}

/// The protocol of a login.
#[derive(Clone, Copy, Debug)]
pub enum Protocol {
    Kafka,
    /// At the console or the registry.
    Http,
}

/// Writes the remaining entries when it is dropped, unless that takes too long.
#[derive(Debug)]
#[must_use]
pub struct Running(());

/// Starts the thread, unless the log is turned off. It inherits the caller's cores and signal mask.
///
/// # Errors
/// The file cannot be opened, or the thread cannot start.
pub fn start(config: &AuditConfig) -> io::Result<Running> {
    if config.is_on {
        let output = Output::open(config)?;
        let log = LOG.get_or_init(|| Log {
            backlog: Mutex::default(),
            has_lines: Condvar::new(),
            is_written: Condvar::new(),
            has_logins: config.has_logins,
        });
        thread::Builder::new().name("audit".to_owned()).spawn(|| log.write_to(output))?;
    }
    Ok(Running(()))
}

#[must_use]
pub fn is_on() -> bool {
    LOG.get().is_some()
}

/// Adds the entry of a change, or of an attempt at one.
pub fn record(actor: &Arc<Actor>, entry: Entry) {
    let Some(log) = LOG.get() else { return };
    let line = Line::now(Some(Arc::clone(actor)), entry);
    log.backlog().push(line, Instant::now());
    log.has_lines.notify_one();
}

/// Counts a failed login, and adds its entry. `actor` has the account that the client has claimed.
pub fn failed_login(protocol: Protocol, actor: Actor, method: &str) {
    FAILED_LOGINS[protocol as usize].fetch_add(1, Ordering::Relaxed);
    record(&Arc::new(actor), Entry::login(method).failed("AUTHENTICATION_FAILED"));
}

/// Adds the entry of a successful login, if those are turned on.
pub fn login(actor: impl FnOnce() -> Actor, method: &str) {
    if LOG.get().is_some_and(|log| log.has_logins) {
        record(&Arc::new(actor()), Entry::login(method));
    }
}

/// Failed logins since the start. They count also while the log is off.
#[must_use]
pub fn failed_logins(protocol: Protocol) -> u64 {
    FAILED_LOGINS[protocol as usize].load(Ordering::Relaxed)
}

/// Entries since the start that the log lacks.
#[must_use]
pub fn lost_entries() -> u64 {
    LOG.get().map_or(0, |log| log.backlog().lost)
}

impl Log {
    fn backlog(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn write_to(&self, mut output: Output) {
        loop {
            let next = self.backlog().pop(Instant::now());
            if let Some(line) = next {
                // Later entries wait in the backlog, so a disk that is full for a moment loses none.
                while output.write(&line).is_err() {
                    thread::sleep(Duration::from_millis(AUDIT_RETRY_MS));
                }
                continue;
            }
            let doubtful = output.sync();
            let mut backlog = self.backlog();
            backlog.mark_gap(doubtful);
            if backlog.rest() {
                self.is_written.notify_all();
                match backlog.next_sums_at() {
                    Some(at) => drop(self.has_lines.wait_timeout(backlog, at.duration_since(Instant::now()))),
                    None => drop(self.has_lines.wait(backlog)),
                }
            }
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let Some(log) = LOG.get() else { return };
        let mut backlog = log.backlog();
        backlog.end_period();
        log.has_lines.notify_one();
        let patience = Duration::from_millis(AUDIT_FLUSH_MS_MAX);
        drop(log.is_written.wait_timeout_while(backlog, patience, |backlog| backlog.has_unwritten));
    }
}
