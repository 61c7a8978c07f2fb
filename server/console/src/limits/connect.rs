//! The bounds of the pages for Kafka Connect.

use std::time::Duration;

/// Clusters that an operator can configure.
pub(crate) const CLUSTERS_MAX: usize = 32;
/// URLs of one cluster.
pub(crate) const WORKERS_MAX: usize = 8;
/// Time for the brokers to confirm the user's right.
pub(crate) const AUTHORIZATION_TIME_MAX: Duration = Duration::from_secs(5);
/// Time after which a read also goes to the next worker.
pub(crate) const HEDGE_DELAY: Duration = Duration::from_millis(500);
/// Time for one worker to answer a read.
pub(crate) const READ_TIME_MAX: Duration = Duration::from_secs(5);
/// Time for a change, with its repetitions. A worker gives a task 5 seconds to stop.
pub(crate) const CHANGE_TIME_MAX: Duration = Duration::from_secs(10);
/// How often a change is sent while the workers rebalance, and the pause in between.
pub(crate) const CHANGE_ATTEMPTS_MAX: usize = WORKERS_MAX;
pub(crate) const CHANGE_PAUSE: Duration = Duration::from_millis(250);
/// Time after which a restart of all failed connectors begins no further one.
pub(crate) const RESTART_ALL_TIME_MAX: Duration = Duration::from_secs(10);
/// Bytes of a worker's response.
pub(crate) const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// Responses that are received at the same time. Further ones wait.
pub(crate) const RESPONSES_MAX: usize = 4;

/// Bytes that are kept of a stack trace, and of one of its lines.
pub(crate) const TRACE_BYTES_MAX: usize = 32 << 10;
pub(crate) const TRACE_LINE_BYTES_MAX: usize = 2 << 10;
/// Lines that are kept of each exception in a trace, so that its causes fit too.
pub(crate) const EXCEPTION_LINES_MAX: usize = 30;
/// Lines of a trace that are no stack frames.
pub(crate) const MESSAGE_LINES_MAX: usize = 64;
/// Distinct words in the settings of one connector. With more, its messages are hidden.
pub(crate) const SETTING_WORDS_MAX: usize = 50_000;
