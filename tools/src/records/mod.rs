//! Turns records into text, and reads their JSON back.

pub(crate) mod console_format;
pub(crate) mod deserializer;
pub(crate) mod error;
pub(crate) mod internal_records;
pub(crate) mod json;
pub(crate) mod print;
pub(crate) mod schema;
mod share_state;
