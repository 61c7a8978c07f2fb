//! Record headers as lines of `name=value`, without loss.
//!
//! A line without `=` has a null value. `\xNN` is any byte, `\\` a backslash, and `\e` the empty name.

use corelane_core::record::Header;

use crate::failure::{Failure, Result};
use crate::text::{from_hex, hex, is_invisible, shortened};

pub(super) const EMPTY_NAME: &str = r"\e";

/// One line for each header, cut after `bytes_max`.
pub(crate) fn print<'a>(headers: impl Iterator<Item = Header<'a>>, bytes_max: usize) -> String {
    let start = |bytes: &'a [u8]| bytes.get(..=bytes_max).unwrap_or(bytes);
    let mut text = String::new();
    for header in headers {
        if text.len() > bytes_max {
            break;
        }
        if !text.is_empty() {
            text.push('\n');
        }
        if header.key.is_empty() {
            text.push_str(EMPTY_NAME);
        }
        escape(&mut text, start(header.key), bytes_max, is_special_in_name);
        if let Some(value) = header.value {
            text.push('=');
            escape(&mut text, start(value), bytes_max, |_| false);
        }
    }
    shortened(&text, bytes_max)
}

/// A piece of a name.
pub(super) fn print_name(bytes: &[u8]) -> String {
    let mut text = String::new();
    escape(&mut text, bytes, usize::MAX, is_special_in_name);
    text
}

/// A piece of a value.
pub(super) fn print_value(bytes: &[u8]) -> String {
    let mut text = String::new();
    escape(&mut text, bytes, usize::MAX, |_| false);
    text
}

fn is_special_in_name(character: char) -> bool {
    character == '=' || character.is_whitespace()
}

/// The name and the value of a line.
pub(crate) fn parse(line: &str) -> Result<(Vec<u8>, Option<Vec<u8>>)> {
    let (name, value) = line.split_once('=').map_or((line, None), |(name, value)| (name, Some(value)));
    Ok((if name == EMPTY_NAME { Vec::new() } else { unescape(name)? }, value.map(unescape).transpose()?))
}

/// Stops soon after the text has `bytes_max`.
fn escape(text: &mut String, bytes: &[u8], bytes_max: usize, is_special: fn(char) -> bool) {
    let escaped = |byte: &u8| format!(r"\x{}", hex(&[*byte]));
    for chunk in bytes.utf8_chunks() {
        if text.len() > bytes_max {
            return;
        }
        for character in chunk.valid().chars() {
            if text.len() > bytes_max {
                return;
            }
            if character == '\\' {
                text.push_str(r"\\");
            } else if is_invisible(character) || is_special(character) {
                text.extend(character.to_string().as_bytes().iter().map(escaped));
            } else {
                text.push(character);
            }
        }
        text.extend(chunk.invalid().iter().map(escaped));
    }
}

fn unescape(mut text: &str) -> Result<Vec<u8>> {
    let invalid = || Failure::invalid(r"Headers: write a backslash as \\, and a byte as \x with two hex digits.");
    let mut bytes = Vec::new();
    while let Some((plain, escape)) = text.split_once('\\') {
        bytes.extend(plain.bytes());
        if let Some(rest) = escape.strip_prefix('\\') {
            bytes.push(b'\\');
            text = rest;
        } else {
            let (digits, rest) = escape.strip_prefix('x').and_then(|it| it.split_at_checked(2)).ok_or_else(invalid)?;
            bytes.push(from_hex(digits).ok().and_then(|mut byte| byte.pop()).ok_or_else(invalid)?);
            text = rest;
        }
    }
    bytes.extend(text.bytes());
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_header_is_one_line_that_reads_back() {
        let pieces: [&[u8]; 10] = [b"", b"=", b"\\", b"e", b"x41", b" ", b"\r\n", b"\xc3", b"\xa9", b"\xef\xbb\xbf"];
        let texts: Vec<_> = pieces.iter().flat_map(|first| pieces.map(|second| [*first, second].concat())).collect();
        for key in &texts {
            for value in texts.iter().cloned().map(Some).chain([None]) {
                let line = print([Header { key, value: value.as_deref() }].into_iter(), usize::MAX);
                assert_eq!(line.trim().lines().count(), 1, "{line}");
                assert_eq!(parse(&line).unwrap(), (key.clone(), value), "{line}");
            }
        }
    }

    #[test]
    fn unknown_escapes_are_refused() {
        assert!([r"a=\", r"a=\n", r"a=\x4", r"a=\x  ", r"\x4é"].iter().all(|line| parse(line).is_err()));
    }
}
