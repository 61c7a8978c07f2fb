//! Reads a record header from a line of text, as the console's form and its exports have it.
//!
//! A line is `name=value`, or `name: value` as in HTTP. A name alone has a null value. `\xNN` is any byte, `\\` a
//! backslash, and `\e` the empty name.

/// The spelling of a header's empty name.
pub const EMPTY_HEADER_NAME: &str = r"\e";

/// Why a line is no header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeaderLineError {
    #[error(r"write a backslash as \\, and a byte as \x with two hex digits")]
    Escape,
    /// Most likely the line has another separator, and all of it would become the name.
    #[error(r"write each as name=value. If a name really has a space or a colon, write \x20 or \x3a")]
    Name,
}

/// The name and the value of a line.
///
/// # Errors
/// The line has an unknown escape, or its name is doubtful.
pub fn parse_header_line(line: &str) -> Result<(Vec<u8>, Option<Vec<u8>>), HeaderLineError> {
    let parts = line.split_once(": ").filter(|(name, _)| !name.contains('=')).or_else(|| line.split_once('='));
    let (name, value) = parts.map_or((line, None), |(name, value)| (name, Some(value)));
    if name.contains(char::is_whitespace) || (value.is_none() && name.contains(':')) {
        return Err(HeaderLineError::Name);
    }
    Ok((if name == EMPTY_HEADER_NAME { Vec::new() } else { unescape(name)? }, value.map(unescape).transpose()?))
}

fn unescape(mut text: &str) -> Result<Vec<u8>, HeaderLineError> {
    let mut bytes = Vec::new();
    while let Some((plain, escape)) = text.split_once('\\') {
        let (byte, rest) = escaped_byte(escape).ok_or(HeaderLineError::Escape)?;
        bytes.extend(plain.bytes().chain([byte]));
        text = rest;
    }
    bytes.extend(text.bytes());
    Ok(bytes)
}

/// The byte that the text after a backslash begins with, and the rest.
fn escaped_byte(text: &str) -> Option<(u8, &str)> {
    if let Some(rest) = text.strip_prefix('\\') {
        return Some((b'\\', rest));
    }
    let (digits, rest) = text.strip_prefix('x')?.split_at_checked(2).filter(|(digits, _)| !digits.starts_with('+'))?;
    Some((u8::from_str_radix(digits, 16).ok()?, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_separator_ends_the_name() {
        for (line, name, value) in [
            ("Content-Type: text/plain; charset=utf-8", "Content-Type", Some("text/plain; charset=utf-8")),
            ("reason=error: late", "reason", Some("error: late")),
            ("urn:trace=7", "urn:trace", Some("7")),
            (r"a\x3a\x20b", "a: b", None),
        ] {
            assert_eq!(parse_header_line(line), Ok((name.into(), value.map(Vec::from))), "{line}");
        }
    }

    #[test]
    fn unknown_escapes_and_doubtful_names_are_refused() {
        for line in [r"a=\", r"a=\n", r"a=\x4", r"a=\x  ", r"a=\x+1", r"\x4é"] {
            assert_eq!(parse_header_line(line), Err(HeaderLineError::Escape), "{line}");
        }
        for line in ["Content-Type:text/plain", "a = b", "a b", "a : b"] {
            assert_eq!(parse_header_line(line), Err(HeaderLineError::Name), "{line}");
        }
    }
}
