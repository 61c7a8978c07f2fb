//! A key or a value, and the text that a decoder made of it.

use std::borrow::Cow;

use axum::http::StatusCode;
use corelane_formats::wire::SchemaId;
use corelane_formats::{Format, TimeField};

use super::{Decoding, times};
use crate::failure::Failure;
use crate::limits::SHOWN_BYTES_MAX;
use crate::text::hex;

pub(crate) struct Content<'a> {
    pub(crate) bytes: Option<&'a [u8]>,
    pub(crate) decoded: Option<Decoded>,
    /// The reason why the bytes are not decoded by their schema, or by the chosen decoder.
    pub(crate) failure: Option<Failure>,
    pub(super) chosen: Decoding,
    pub(super) guessed: Option<Decoding>,
    /// The output of a decoder that needs no schema.
    converted: Option<String>,
}

pub(crate) struct Decoded {
    pub(crate) id: SchemaId,
    /// Avro's times are numbers here.
    pub(crate) json: String,
    /// The name of the Protobuf message.
    pub(crate) message: Option<String>,
    pub(super) format: Format,
    pub(super) times: Vec<TimeField>,
}

impl<'a> Content<'a> {
    pub(super) fn new(bytes: Option<&'a [u8]>, chosen: Decoding) -> Self {
        let (converted, failure) = match bytes.map_or(Ok(None), |bytes| chosen.convert(bytes)) {
            Ok(converted) => (converted, None),
            Err(failure) => (None, Some(failure)),
        };
        Self { bytes, decoded: None, failure, chosen, guessed: None, converted }
    }

    /// Shows bytes that look like a number as one. Exports do without this guess, since scripts read them.
    pub(crate) fn guess(&mut self) {
        let Some(bytes) = self.bytes.filter(|_| self.chosen == Decoding::Auto && self.decoded.is_none()) else {
            return;
        };
        let Some(guessed) = Decoding::guess(bytes) else { return };
        (self.guessed, self.converted) = (Some(guessed), guessed.convert(bytes).ok().flatten());
        // A small 64-bit number begins like the id of schema 0.
        if self.registry_failure().is_none() || bytes.starts_with(&[0; 5]) {
            self.failure = None;
        }
    }

    /// Binary data often begins like a schema id by chance. A registry that refuses or fails is another matter.
    pub(super) fn registry_failure(&self) -> Option<&Failure> {
        self.failure
            .as_ref()
            .filter(|failure| !matches!(failure.status, StatusCode::NOT_FOUND | StatusCode::BAD_REQUEST))
    }

    pub(super) fn is_undecoded(&self) -> bool {
        self.decoded.is_none() && self.converted.is_none()
    }

    /// The decoder's output, or else the bytes themselves.
    pub(crate) fn readable(&self) -> Option<&[u8]> {
        let text = self.decoded.as_ref().map(|decoded| &decoded.json).or(self.converted.as_ref());
        text.map(String::as_bytes).or(self.bytes)
    }

    /// The same as text, unless it is null or to be shown as hex.
    pub(crate) fn text(&self) -> Option<&str> {
        str::from_utf8(self.readable().filter(|_| !self.wants_hex())?).ok()
    }

    /// The input of searches and filters.
    pub(super) fn searched(&self) -> Option<Cow<'_, [u8]>> {
        self.readable().map(|bytes| if self.wants_hex() { hex(bytes).into_bytes().into() } else { bytes.into() })
    }

    pub(super) fn wants_hex(&self) -> bool {
        self.guessed.unwrap_or(self.chosen) == Decoding::Hex
    }

    pub(super) fn times(&self) -> &[TimeField] {
        self.decoded.as_ref().map_or(&[], |decoded| &decoded.times)
    }

    /// The JSON with readable times, if it has any.
    pub(super) fn with_times(&self) -> Option<String> {
        self.decoded.as_ref().filter(|it| !it.times.is_empty()).map(|it| times::spell_out(&it.json, &it.times))
    }

    /// Says how the text was made. Plain text has no label.
    pub(crate) fn label(&self) -> &'static str {
        match (&self.decoded, self.bytes) {
            (Some(decoded), _) => decoded.format.name(),
            (None, None) => "null",
            (None, Some([])) => "empty",
            _ if self.converted.is_some() => self.guessed.unwrap_or(self.chosen).name(),
            _ if self.text().is_none() => "hex",
            _ => "",
        }
    }

    /// The name of the chosen decoder, if it does not fit the bytes.
    pub(crate) fn misfit(&self) -> Option<&'static str> {
        (self.failure.is_some() && self.chosen != Decoding::Auto).then(|| self.chosen.name())
    }

    pub(crate) fn is_shown_in_part(&self) -> bool {
        self.with_times().map_or(self.readable().map_or(0, <[u8]>::len), |json| json.len()) > SHOWN_BYTES_MAX
    }

    pub(crate) fn is_guessed_number(&self) -> bool {
        self.guessed.is_some() && self.converted.is_some()
    }
}
