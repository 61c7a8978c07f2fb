//! Broker-wide retention intervals and cleaner limits.

use super::broker::BrokerConfig;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LogCleanupConfig {
    /// Delay of the first check after a start (`log.initial.task.delay.ms`).
    pub initial_delay_ms: u64,
    /// Interval between retention checks (`log.retention.check.interval.ms`).
    pub retention_interval_ms: u64,
    /// Whether logs are compacted at all (`log.cleaner.enable`).
    pub cleans: bool,
    /// Pause of the cleaner when no log needs compaction (`log.cleaner.backoff.ms`).
    pub cleaner_backoff_ms: u64,
    /// Bytes of memory for keys, of all shards together (`log.cleaner.dedupe.buffer.size`).
    pub key_bytes: usize,
    /// The share of that memory which is filled (`log.cleaner.io.buffer.load.factor`).
    pub key_load: f64,
    /// Limit on the cleaner's reads and writes (`log.cleaner.io.max.bytes.per.second`).
    pub bytes_per_second: f64,
}

impl BrokerConfig {
    /// The current retention and cleaner settings.
    #[must_use]
    pub fn log_cleanup(&self) -> LogCleanupConfig {
        let text = |name| self.value(name).unwrap_or_default();
        let ms = |name| text(name).parse().unwrap_or(0);
        let share = |name| text(name).parse().unwrap_or(f64::MAX);
        LogCleanupConfig {
            initial_delay_ms: ms("log.initial.task.delay.ms"),
            retention_interval_ms: ms("log.retention.check.interval.ms").max(1),
            cleans: text("log.cleaner.enable") == "true",
            cleaner_backoff_ms: ms("log.cleaner.backoff.ms"),
            key_bytes: text("log.cleaner.dedupe.buffer.size").parse().unwrap_or(0),
            key_load: share("log.cleaner.io.buffer.load.factor"),
            bytes_per_second: share("log.cleaner.io.max.bytes.per.second"),
        }
    }
}
