//! Logging to the standard error, with levels that can change while a broker runs.

use corelane_core::config::{AuditConfig, LogLevel, LogLevels, ROOT_LOGGER};
use corelane_server::logging::{LOGGERS, Logging, Printable, recent};
use corelane_server::sys::linux::block_signals;
use corelane_tools::support::output::note;
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::format::debug_fn;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt;

/// The filter when `RUST_LOG` is not set: warnings, operations, the report for SIGUSR1, and the authorizer's denials.
const LOGGED: &str = "warn,corelane::operations=info,corelane::told=info,kafka.authorizer.logger=info";

/// Starts logging and returns the handle that changes its levels.
pub(crate) fn start() -> Logging {
    let wanted = std::env::var("RUST_LOG").ok().filter(|text| !text.is_empty());
    let wanted = wanted.and_then(|text| match text.parse::<Targets>() {
        Ok(targets) => Some(targets),
        Err(error) => {
            note(format!("RUST_LOG={text} is not used: {error}; write it as warn,corelane_server=debug"));
            None
        }
    });
    // `LOGGED` is a valid filter, so the default is never used.
    let targets = wanted.unwrap_or_else(|| LOGGED.parse().unwrap_or_default());
    let levels = levels_of(&targets);
    let (layer, handle) = reload::Layer::new(targets.clone());
    // Any field may contain text from a client, which must not be able to start a new log line.
    let fields = debug_fn(|line, field, value| match field.name() {
        "message" => write!(line, "{}", Printable::field(format_args!("{value:?}"))),
        name => write!(line, "{name}={}", Printable::field(format_args!("{value:?}"))),
    });
    tracing_subscriber::registry()
        .with(tracing_subscriber::fmt::layer().fmt_fields(fields.delimited(" ")).with_writer(std::io::stderr))
        .with(RecentLines)
        .with(layer)
        .init();
    Logging::new(levels, move |levels| {
        // This fails only if the subscriber is gone, when the process is exiting.
        let _ = handle.reload(with_levels(&targets, levels));
    })
}

/// Starts the audit log. Stop signals must not reach its thread.
pub(crate) fn start_audit(config: &AuditConfig) -> std::io::Result<corelane_audit::Running> {
    block_signals()?;
    corelane_audit::start(config)
}

/// Keeps the last warnings and errors for `corelane bundle`.
struct RecentLines;

impl<S: tracing::Subscriber> Layer<S> for RecentLines {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        recent::remember(event, || format!("{:.3}", jiff::Timestamp::now()));
    }
}

/// The effective level of each of the broker's loggers under this filter.
fn levels_of(targets: &Targets) -> LogLevels {
    let level = |logger: &str| {
        let shown = [
            (tracing::Level::TRACE, LogLevel::Trace),
            (tracing::Level::DEBUG, LogLevel::Debug),
            (tracing::Level::INFO, LogLevel::Info),
            (tracing::Level::WARN, LogLevel::Warn),
            (tracing::Level::ERROR, LogLevel::Error),
        ];
        let most = shown.into_iter().find(|(level, _)| targets.would_enable(logger, level));
        most.map_or(LogLevel::Fatal, |(_, level)| level)
    };
    // No target has the root logger's name, so it gets the default level.
    LogLevels::new(level(ROOT_LOGGER), LOGGERS.iter().map(|logger| (*logger, level(logger))))
}

fn with_levels(targets: &Targets, levels: &LogLevels) -> Targets {
    levels.all().fold(targets.clone(), |targets, (logger, level)| {
        let filter = match level {
            LogLevel::Fatal => LevelFilter::OFF,
            LogLevel::Error => LevelFilter::ERROR,
            LogLevel::Warn => LevelFilter::WARN,
            LogLevel::Info => LevelFilter::INFO,
            LogLevel::Debug => LevelFilter::DEBUG,
            LogLevel::Trace => LevelFilter::TRACE,
        };
        if logger == ROOT_LOGGER { targets.with_default(filter) } else { targets.with_target(logger, filter) }
    })
}

#[cfg(test)]
mod tests {
    use corelane_core::config::LogLevelChange;

    use super::*;

    #[test]
    fn levels_come_from_the_targets_and_go_back_there() {
        let targets: Targets =
            "warn,corelane_server::storage=debug,corelane_server::storage::open=trace".parse().unwrap();
        let levels = levels_of(&targets);
        assert_eq!(levels.level(ROOT_LOGGER), Some(LogLevel::Warn));
        assert_eq!(levels.level("corelane_server::api"), Some(LogLevel::Warn));
        assert_eq!(levels.level("corelane_server::storage"), Some(LogLevel::Debug));
        let change = |logger, value| LogLevelChange { logger, operation: 0, value: Some(value) };
        let changes = [change(ROOT_LOGGER, "FATAL"), change("corelane_server::api", "TRACE")];
        let changed = with_levels(&targets, &levels.changed(&changes).unwrap());
        for (target, level, is_shown) in [
            ("elsewhere", tracing::Level::ERROR, false),
            ("corelane_server::connection", tracing::Level::ERROR, false),
            ("corelane_server::api::k00_produce", tracing::Level::TRACE, true),
            ("corelane_server::storage::append", tracing::Level::DEBUG, true),
            ("corelane_server::storage::append", tracing::Level::TRACE, false),
            ("corelane_server::storage::open", tracing::Level::TRACE, true),
        ] {
            assert_eq!(changed.would_enable(target, &level), is_shown, "{target} {level}");
        }
    }
}
