//! Decodes text files by their byte order mark.

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it seems to be UTF-16 without a byte order mark; save it as UTF-8, or as UTF-16 with the mark")]
pub struct UnmarkedUtf16;

impl UnmarkedUtf16 {
    /// # Errors
    /// The text begins as a Latin letter does in UTF-16. Read as UTF-8, no name in it would be recognised.
    pub fn check(bytes: &[u8]) -> Result<(), Self> {
        if matches!(bytes, [1..=255, 0, ..] | [0, 1..=255, ..]) { Err(Self) } else { Ok(()) }
    }
}

/// The text of a file in UTF-8, or in UTF-16 with a byte order mark.
///
/// Other bytes are read as ISO-8859-1, as Kafka reads its settings. Any byte is legal there, so a comment in some other
/// code page does no harm.
///
/// # Errors
/// The file is UTF-16 without the mark.
pub fn decode_text(bytes: &[u8]) -> Result<String, UnmarkedUtf16> {
    Ok(decode_unicode(bytes)?.unwrap_or_else(|| without_utf8_mark(bytes).iter().copied().map(char::from).collect()))
}

/// Like [`decode_text`], but `None` in place of ISO-8859-1.
///
/// # Errors
/// As there.
pub fn decode_unicode(bytes: &[u8]) -> Result<Option<String>, UnmarkedUtf16> {
    UnmarkedUtf16::check(bytes)?;
    Ok(match bytes {
        [0xff, 0xfe, rest @ ..] => Some(String::from_utf16le_lossy(rest)),
        [0xfe, 0xff, rest @ ..] => Some(String::from_utf16be_lossy(rest)),
        _ => str::from_utf8(without_utf8_mark(bytes)).ok().map(str::to_owned),
    })
}

fn without_utf8_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes)
}
