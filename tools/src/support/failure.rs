//! The error of a command, worded for the user: the problem and its remedy.

use std::process::ExitCode;
use std::{fmt, io};

use corelane_client::{ConnectionError, ErrorCode, RequestError};
use corelane_control::controller::refusal::Refusal;
use corelane_core::text_file::UnmarkedUtf16;

use super::output::note;

#[derive(Debug)]
pub enum Failure {
    /// The reader of the output closed the pipe. The command still exits with success.
    OutputClosed,
    Because {
        what: String,
        remedy: Option<String>,
        /// The broker's error code and message. The message may be empty.
        broker: Option<(ErrorCode, String)>,
        /// The arguments conflict, so nothing was attempted.
        is_of_usage: bool,
        /// TLS or the login failed, and would fail again.
        is_rejection: bool,
    },
}

impl Failure {
    pub fn new(what: impl Into<String>) -> Self {
        Self::Because { what: what.into(), remedy: None, broker: None, is_of_usage: false, is_rejection: false }
    }

    /// A usage error: the arguments conflict or are incomplete.
    pub fn of_usage(what: impl Into<String>) -> Self {
        Self::Because { what: what.into(), remedy: None, broker: None, is_of_usage: true, is_rejection: false }
    }

    pub(crate) fn is_of_usage(&self) -> bool {
        matches!(self, Self::Because { is_of_usage: true, .. })
    }

    pub(crate) fn is_rejection(&self) -> bool {
        matches!(self, Self::Because { is_rejection: true, .. })
    }

    /// The broker's error code, if the failure has one.
    pub(crate) fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Because { broker: Some((code, _)), .. } => Some(*code),
            _ => None,
        }
    }

    /// The controller's reason to refuse an operation, if commands act on it.
    pub(crate) fn refusal(&self) -> Option<Refusal> {
        match self {
            Self::Because { broker: Some((ErrorCode::INVALID_REQUEST, message)), .. } => Refusal::decode(message).0,
            _ => None,
        }
    }

    /// Attaches the broker's error code and message.
    pub fn refused(mut self, code: ErrorCode, message: &str) -> Self {
        if let Self::Because { broker, .. } = &mut self {
            *broker = Some((code, message.to_owned()));
        }
        self
    }

    /// Attaches advice, which is printed on a line of its own.
    pub fn remedy(mut self, advice: impl Into<String>) -> Self {
        if let Self::Because { remedy, .. } = &mut self {
            *remedy = Some(advice.into());
        }
        self
    }

    /// Prefixes the message with its context, such as a file name.
    pub fn during(mut self, doing: &str) -> Self {
        if let Self::Because { what, .. } = &mut self {
            *what = format!("{doing}: {what}");
        }
        self
    }

    /// A broker's error about a topic, with a remedy for the common ones.
    pub(crate) fn of_topic(topic: &str, code: ErrorCode, message: &str) -> Self {
        let text = if message.is_empty() { code.message() } else { message };
        let failure = Self::new(format!("topic {topic}: {text} ({})", code.name())).refused(code, message);
        match code {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => failure.remedy(format!(
                "Create it with `corelane topics create {topic}`, or see what there is with `corelane topics list`."
            )),
            ErrorCode::TOPIC_ALREADY_EXISTS => failure.remedy("With --if-not-exists this is no error."),
            ErrorCode::INVALID_REPLICATION_FACTOR => {
                failure.remedy("Each replica needs its own broker that is not cordoned: lower --replication-factor.")
            }
            _ => failure,
        }
    }
}

/// Returns the first failure and prints the others.
pub fn first_of(failures: Vec<Failure>) -> Result<(), Failure> {
    let mut failures = failures.into_iter();
    let Some(first) = failures.next() else { return Ok(()) };
    for failure in failures {
        note(format!("corelane: {failure}"));
    }
    Err(first)
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OutputClosed => f.write_str("the output is closed"),
            Self::Because { what, remedy: None, .. } => f.write_str(what),
            Self::Because { what, remedy: Some(remedy), .. } => write!(f, "{what}\n{remedy}"),
        }
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        let mut failure = Self::new(error.to_string());
        if let Self::Because { is_rejection, .. } = &mut failure {
            *is_rejection = matches!(error, RequestError::Connection { error: ConnectionError::Refused(_), .. });
        }
        match &error {
            RequestError::Connection { address, error: ConnectionError::Unreachable(_) } => failure.remedy(format!(
                "Is a broker running at {address}? Start one with `corelane start`, or name another with \
                 --bootstrap-server host:port. `corelane profile list` shows whether a profile chose this one."
            )),
            // A listener that requires TLS or SASL causes these errors in a plaintext client.
            RequestError::Connection { error: ConnectionError::Closed(_) | ConnectionError::Frame(_), .. } => failure
                .remedy(
                    "If the broker wants TLS or authentication, say how in a file, and name it with --command-config: \
                     security.protocol, sasl.mechanism and sasl.jaas.config as for Kafka's clients. \
                     A profile applies only to its own brokers; see `corelane profile list`.",
                ),
            _ => failure,
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe { Self::OutputClosed } else { Self::new(error.to_string()) }
    }
}

impl From<UnmarkedUtf16> for Failure {
    fn from(error: UnmarkedUtf16) -> Self {
        Self::new(error.to_string())
    }
}

/// Prints a failure, prefixed by the program's name. A closed output counts as success.
pub fn exit_code(outcome: Result<(), Failure>, program: &str) -> ExitCode {
    match outcome {
        Ok(()) | Err(Failure::OutputClosed) => ExitCode::SUCCESS,
        Err(failure) => {
            note(format!("{program}: {failure}"));
            ExitCode::FAILURE
        }
    }
}

/// A broker's error about a group, with a remedy for the common ones.
pub(crate) fn failure_of_group(group: &str, code: ErrorCode, message: Option<&str>) -> Failure {
    let text = message.filter(|text| !text.is_empty()).unwrap_or(code.message());
    let failure =
        Failure::new(format!("group {group}: {text} ({})", code.name())).refused(code, message.unwrap_or_default());
    match code {
        ErrorCode::GROUP_ID_NOT_FOUND => failure.remedy("`corelane groups list` prints the groups that there are."),
        ErrorCode::NON_EMPTY_GROUP | ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC => {
            failure.remedy(format!("Stop its members first; `corelane groups describe {group} --members` names them."))
        }
        ErrorCode::UNSUPPORTED_VERSION if message.is_none() => failure.remedy(
            "This turns share and streams groups on: \
             corelane cluster features --set share.version=1 --set streams.version=1",
        ),
        _ => failure,
    }
}
