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
    // The decoder of `encoding_rs` would link the tables of all legacy encodings.
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        // Half a code unit at the end becomes U+FFFD, like any other damage.
        String::from_utf16_lossy(&Vec::from_iter(bytes.chunks(2).map(|pair| pair.try_into().map_or(0xfffd, unit))))
    };
    Ok(match bytes {
        [0xff, 0xfe, rest @ ..] => Some(utf16(rest, u16::from_le_bytes)),
        [0xfe, 0xff, rest @ ..] => Some(utf16(rest, u16::from_be_bytes)),
        _ => str::from_utf8(without_utf8_mark(bytes)).ok().map(str::to_owned),
    })
}

fn without_utf8_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes)
}
