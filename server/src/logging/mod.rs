//! The broker's loggers, and changes of their levels at run time.
//!
//! The logger of an event is the path of its module, unless it is one of [`loggers`].

mod printable;
pub mod recent;

use std::fmt;
use std::sync::{Mutex, PoisonError};

use corelane_core::config::{LogLevelChange, LogLevels};
use corelane_core::protocol::ApiError;

pub use self::printable::Printable;

/// The loggers that are not named after a module, because users select their events by subject.
pub(crate) mod loggers {
    /// Decisions of the authorizer, under Kafka's name.
    pub(crate) const AUTHORIZER: &str = "kafka.authorizer.logger";
    /// The work of self-healing, and when write-behind begins and ends.
    pub(crate) const OPERATIONS: &str = "corelane::operations";
    /// The statistics that SIGUSR1 requests. They have their own logger, so that they can be shown when ordinary info
    /// events are not.
    pub(crate) const ON_DEMAND: &str = "corelane::told";
}

/// The loggers that a broker has besides the root: a path of this crate and all below it, or one of `loggers`.
pub const LOGGERS: &[&str] = &[
    loggers::OPERATIONS,
    loggers::ON_DEMAND,
    "corelane_server",
    "corelane_server::api",
    "corelane_server::connection",
    "corelane_server::controller",
    "corelane_server::coordination",
    "corelane_server::metadata",
    "corelane_server::node",
    "corelane_server::quorum",
    "corelane_server::request",
    "corelane_server::services",
    "corelane_server::storage",
    "corelane_server::sys",
    "corelane_server::transport",
    loggers::AUTHORIZER,
];

/// The log levels of the process. All shards share them, and the data path never takes the lock.
pub struct Logging {
    levels: Mutex<LogLevels>,
    apply: Box<dyn Fn(&LogLevels) + Send + Sync>,
}

impl Logging {
    /// Starts with `levels`. `apply` is called with the new levels after each change.
    pub fn new(levels: LogLevels, apply: impl Fn(&LogLevels) + Send + Sync + 'static) -> Self {
        Self { levels: Mutex::new(levels), apply: Box::new(apply) }
    }

    pub(crate) fn levels(&self) -> LogLevels {
        self.levels.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Makes all of these changes or none. With `validate_only`, only checks them.
    ///
    /// # Errors
    /// Returns Kafka's error code and message for an invalid change.
    pub(crate) fn change(&self, changes: &[LogLevelChange<'_>], validate_only: bool) -> Result<(), ApiError> {
        let mut levels = self.levels.lock().unwrap_or_else(PoisonError::into_inner);
        let changed = levels.changed(changes)?;
        if !validate_only {
            (self.apply)(&changed);
            *levels = changed;
        }
        Ok(())
    }
}

impl fmt::Debug for Logging {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Logging").field("levels", &self.levels()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// A logger that no event belongs to would be set without effect.
    #[test]
    fn every_logger_has_events() {
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
        let others = [loggers::AUTHORIZER, loggers::ON_DEMAND, loggers::OPERATIONS, "corelane_server"];
        for logger in LOGGERS.iter().filter(|logger| !others.contains(logger)) {
            let name = logger.strip_prefix("corelane_server::").unwrap_or_else(|| panic!("{logger}"));
            let is_there = sources.join(format!("{name}.rs")).exists() || sources.join(name).is_dir();
            assert!(is_there, "{logger} names no module");
        }
    }
}
