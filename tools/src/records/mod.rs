//! Turns records into text.

pub(crate) mod console_format;
pub(crate) mod deserializer;
pub(crate) mod error;
pub(crate) mod internal_records;
pub(crate) mod print;
