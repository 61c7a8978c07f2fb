//! The crate's one error type. Every error is the fault of the input, and is shown to the user who sent it.

use std::fmt;

use crate::limits::MESSAGE_BYTES_MAX;

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Says what is wrong with a schema or a record, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error(Box<Details>);

/// Boxed, so that results keep the frames of recursive functions small.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Details {
    path: String,
    message: String,
    is_in_reference: bool,
}

impl Error {
    pub(crate) fn new(message: impl fmt::Display) -> Self {
        let message = format!("{:.MESSAGE_BYTES_MAX$}", message.to_string());
        Self(Box::new(Details { path: String::new(), message, is_in_reference: false }))
    }

    /// Adds the enclosing field or index to the path.
    pub(crate) fn within(mut self, segment: impl fmt::Display) -> Self {
        prepend(&mut self.0.path, segment);
        self
    }

    /// Names only the innermost reference. A long chain of them would push the reason out of the message.
    pub(crate) fn in_reference(self, name: &str) -> Self {
        let mut error =
            if self.0.is_in_reference { self } else { Self::new(format!("in the reference '{name:.80}': {self}")) };
        error.0.is_in_reference = true;
        error
    }
}

/// Puts a segment in front of a path. A long path keeps its end.
pub(crate) fn prepend(path: &mut String, segment: impl fmt::Display) {
    if path.len() < MESSAGE_BYTES_MAX {
        path.insert_str(0, &format!("/{segment:.80}"));
    } else if !path.starts_with('…') {
        path.insert(0, '…');
    }
}

impl fmt::Display for Error {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Details { path, message, .. } = &*self.0;
        if path.is_empty() { out.write_str(message) } else { write!(out, "at {path}: {message}") }
    }
}

impl std::error::Error for Error {}

macro_rules! bail {
    ($($message:tt)+) => { return Err($crate::Error::new(format_args!($($message)+))) };
}

macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => { if !$condition { $crate::error::bail!($($message)+) } };
}

pub(crate) use {bail, ensure};
