//! Record headers as lines of `name=value`, which [`corelane_client::parse_header_line`] reads back without loss.

use corelane_client::EMPTY_HEADER_NAME;
use corelane_core::record::Header;

use crate::text::{hex, is_invisible, shortened};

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
            text.push_str(EMPTY_HEADER_NAME);
        }
        let is_special = if header.value.is_some() { is_special_in_name } else { is_special_in_lone_name };
        escape(&mut text, start(header.key), bytes_max, is_special);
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

fn is_special_in_lone_name(character: char) -> bool {
    character == ':' || is_special_in_name(character)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_header_is_one_line_that_reads_back() {
        let pieces: [&[u8]; 11] =
            [b"", b":", b"=", b"\\", b"e", b"x41", b" ", b"\r\n", b"\xc3", b"\xa9", b"\xef\xbb\xbf"];
        let texts: Vec<_> = pieces.iter().flat_map(|first| pieces.map(|second| [*first, second].concat())).collect();
        for key in &texts {
            for value in texts.iter().cloned().map(Some).chain([None]) {
                let line = print([Header { key, value: value.as_deref() }].into_iter(), usize::MAX);
                assert_eq!(line.trim().lines().count(), 1, "{line}");
                assert_eq!(corelane_client::parse_header_line(&line).unwrap(), (key.clone(), value), "{line}");
            }
        }
    }
}
