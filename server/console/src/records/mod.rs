//! Reading, decoding and searching records.

mod cursor;
mod decoder;
pub(crate) mod headers;
mod needle;
mod reader;
mod scan;

pub(crate) use self::cursor::{Cursor, Start};
pub(crate) use self::decoder::{Content, Decoder, Part};
pub(crate) use self::reader::{Pacer, Reader};
pub(crate) use self::scan::{Row, Scan};
