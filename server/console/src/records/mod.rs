//! Reading, decoding and searching records.
//!
//! A `Query` becomes a `Cursor` of unread offsets. A `Search` visits the matches of one partition, and a `Scan` merges
//! those of all partitions into `Rows`.

mod content;
mod cursor;
mod decoder;
mod decoding;
mod filter;
pub(crate) mod headers;
mod marked;
mod matcher;
mod needle;
mod outcome;
#[cfg(test)]
mod properties;
mod query;
mod ranks;
mod reader;
mod rows;
mod scan;
mod search;
mod spelling;
mod times;

pub(crate) use self::content::Content;
pub(crate) use self::cursor::Cursor;
pub(crate) use self::decoder::{Decoder, Part};
pub(crate) use self::decoding::Decoding;
pub(crate) use self::marked::{Marked, View};
pub(crate) use self::matcher::Matcher;
pub(crate) use self::outcome::State;
pub(crate) use self::query::{Query, Start};
pub(crate) use self::reader::{Pacer, Reader};
pub(crate) use self::rows::{Row, Rows};
pub(crate) use self::scan::Scan;
pub(crate) use self::search::{Found, Search};
