//! What a command can fail with, worded for the person at the terminal: what is wrong, and how to mend it.

use std::fmt;
use std::io;

use corelane_client::{ConnectionError, ErrorCode, RequestError};

/// Why a command failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// Whoever read the output has gone; no failure of ours.
    OutputClosed,
    /// Anything else.
    Because {
        /// What is wrong.
        what: String,
        /// How to mend it, if that can be said.
        remedy: Option<String>,
        /// The code with which a broker refused, and its message, which may be empty.
        broker: Option<(ErrorCode, String)>,
        /// Arguments do not go together; nothing was tried.
        is_of_usage: bool,
    },
}

impl Failure {
    /// A failure that needs no more than to be named.
    pub(crate) fn new(what: impl Into<String>) -> Self {
        Self::Because { what: what.into(), remedy: None, broker: None, is_of_usage: false }
    }

    /// Arguments that do not go together.
    pub(crate) fn of_usage(what: impl Into<String>) -> Self {
        Self::Because { what: what.into(), remedy: None, broker: None, is_of_usage: true }
    }

    /// Whether nothing was tried, because arguments do not go together.
    pub(crate) fn is_of_usage(&self) -> bool {
        matches!(self, Self::Because { is_of_usage: true, .. })
    }

    /// The code with which a broker refused.
    pub(crate) fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Because { broker: Some((code, _)), .. } => Some(*code),
            _ => None,
        }
    }

    /// The same with the code and the message of the broker that refused.
    pub(crate) fn refused(mut self, code: ErrorCode, message: &str) -> Self {
        if let Self::Because { broker, .. } = &mut self {
            *broker = Some((code, message.to_owned()));
        }
        self
    }

    /// The same with advice.
    pub(crate) fn remedy(mut self, advice: impl Into<String>) -> Self {
        if let Self::Because { remedy, .. } = &mut self {
            *remedy = Some(advice.into());
        }
        self
    }

    /// The same, with what was being done in front.
    pub(crate) fn during(mut self, doing: &str) -> Self {
        if let Self::Because { what, .. } = &mut self {
            *what = format!("{doing}: {what}");
        }
        self
    }

    /// What a broker says about a topic.
    pub(crate) fn of_topic(topic: &str, code: ErrorCode, message: &str) -> Self {
        let text = if message.is_empty() { code.message() } else { message };
        let failure = Self::new(format!("topic {topic}: {text} ({})", code.name())).refused(code, message);
        match code {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => failure.remedy(format!(
                "Create it with `corelane topics create {topic}`, or see what there is with `corelane topics list`."
            )),
            ErrorCode::TOPIC_ALREADY_EXISTS => failure.remedy("With --if-not-exists this is no error."),
            ErrorCode::INVALID_REPLICATION_FACTOR => {
                failure.remedy("A cluster of one broker can keep one replica: leave --replication-factor out.")
            }
            _ => failure,
        }
    }
}

/// The first of several failures; the others are told at once.
pub(crate) fn first_of(failures: Vec<Failure>) -> Result<(), Failure> {
    let mut failures = failures.into_iter();
    let Some(first) = failures.next() else { return Ok(()) };
    for failure in failures {
        crate::support::output::note(format!("corelane: {failure}"));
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
        let failure = Self::new(error.to_string());
        match &error {
            RequestError::Connection { address, error: ConnectionError::Unreachable(_) } => failure.remedy(format!(
                "Is a broker running at {address}? Start one with `corelane start`, or name another with \
                 --bootstrap-server host:port."
            )),
            // What a listener with TLS or logins does to others.
            RequestError::Connection { error: ConnectionError::Closed(_) | ConnectionError::Frame(_), .. } => failure
                .remedy(
                    "If the broker wants TLS or a login, say how in a file, and name it with --command-config: \
                     security.protocol, sasl.mechanism and sasl.jaas.config as for Kafka's clients.",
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
