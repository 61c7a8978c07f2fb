//! Text as a range of a received frame.

use std::borrow::Borrow;
use std::fmt;
use std::ops::Deref;

use bytes::Bytes;
use bytestring::ByteString;

/// UTF-8 text in a reference-counted buffer. A clone copies no bytes.
///
/// It compares, orders and hashes as its `str`, so a map with such keys can be queried with a `&str`. Decoded text
/// keeps its whole frame alive, so a value that outlives its request must hold a [copy](Self::copied).
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KafkaString(ByteString);

impl KafkaString {
    /// The empty text.
    pub const EMPTY: Self = Self::from_static("");

    /// Text that lives as long as the program; nothing is copied.
    #[must_use]
    pub const fn from_static(text: &'static str) -> Self {
        Self(ByteString::from_static(text))
    }

    /// A copy of `text`.
    #[must_use]
    pub fn copied(text: &str) -> Self {
        Self(ByteString::from(text))
    }

    /// Wraps `bytes` if they are valid UTF-8. Otherwise copies them and replaces invalid sequences with U+FFFD.
    #[must_use]
    pub fn from_utf8_lossy(bytes: Bytes) -> Self {
        // Names are short, so validating twice costs less than another reference to the frame.
        if std::str::from_utf8(&bytes).is_err() {
            return Self::from(String::from_utf8_lossy(&bytes).into_owned());
        }
        Self(ByteString::try_from(bytes).unwrap_or_default())
    }

    /// The text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    #[must_use]
    pub fn as_bytes(&self) -> &Bytes {
        self.0.as_bytes()
    }
}

impl Deref for KafkaString {
    type Target = str;
    fn deref(&self) -> &str {
        &self.0
    }
}

impl AsRef<str> for KafkaString {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for KafkaString {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl From<&'static str> for KafkaString {
    fn from(text: &'static str) -> Self {
        Self::from_static(text)
    }
}

impl From<String> for KafkaString {
    fn from(text: String) -> Self {
        Self(ByteString::from(text))
    }
}

impl PartialEq<str> for KafkaString {
    fn eq(&self, other: &str) -> bool {
        self.as_str() == other
    }
}

impl PartialEq<&str> for KafkaString {
    fn eq(&self, other: &&str) -> bool {
        self.as_str() == *other
    }
}

impl fmt::Debug for KafkaString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

impl fmt::Display for KafkaString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.as_str(), f)
    }
}
