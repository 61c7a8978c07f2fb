//! Every bound of the registry. Those of a single schema are in `corelane_formats::limits`.

use std::time::Duration;

const MIB: usize = 1024 * 1024;

/// Bytes of a request's body.
pub(crate) const BODY_BYTES_MAX: usize = MIB;
/// Bytes of a subject's name.
pub(crate) const SUBJECT_BYTES_MAX: usize = 1024;
/// Bytes of a list in a response. A longer one must be asked for in pages.
pub(crate) const LIST_BYTES_MAX: usize = 8 * MIB;
/// Length of a chain of references.
pub(crate) const REFERENCE_DEPTH_MAX: usize = 100;

/// Time in which a request is answered.
pub(crate) const REQUEST_TIME_MAX: Duration = Duration::from_secs(30);
/// Time for which a call to the brokers is repeated after temporary errors, such as a change of leader.
pub(crate) const RETRY_TIME_MAX: Duration = Duration::from_secs(10);
/// Requests that parse and compare schemas at the same time. Further ones wait.
pub(crate) const WORKERS_MAX: usize = 2;

/// Logins that are remembered, each with its connections. One more replaces the oldest.
pub(crate) const LOGINS_MAX: usize = 64;
/// Time after which the broker checks a password again.
pub(crate) const LOGIN_AGE_MAX: Duration = Duration::from_secs(60);
/// Logins that the broker is asked about at the same time.
pub(crate) const LOGIN_ATTEMPTS_MAX: usize = 4;

/// Bytes that one fetch asks for.
pub(crate) const FETCH_BYTES_MAX: i32 = 1024 * 1024;
/// Bytes of a batch after decompression.
pub(crate) const BATCH_BYTES_MAX: usize = 16 * MIB;
/// Memory of the state above which nothing is added.
pub(crate) const STATE_BYTES_MAX: usize = 256 * MIB;
/// Memory of the state above which a topic that others have filled is not read further.
pub(crate) const LOADED_BYTES_MAX: usize = 2 * STATE_BYTES_MAX;
/// Unusable records that the log names each time the topic is loaded.
pub(crate) const WARNINGS_MAX: usize = 20;
