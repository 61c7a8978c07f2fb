//! Makes text from clients safe to log: one line of bounded length.

use std::fmt::{self, Write};

use corelane_core::limits::{LOGGED_FIELD_BYTES_MAX, LOGGED_NAME_BYTES_MAX};

/// Shows a value with its control characters escaped. A long one is truncated, and ends in `…`.
#[derive(Clone, Copy, Debug)]
pub struct Printable<T> {
    value: T,
    bytes_max: usize,
}

impl<T: fmt::Display> Printable<T> {
    /// The name of a client or of a resource.
    pub const fn name(value: T) -> Self {
        Self { value, bytes_max: LOGGED_NAME_BYTES_MAX }
    }

    /// The message of a line, or one of its fields.
    pub const fn field(value: T) -> Self {
        Self { value, bytes_max: LOGGED_FIELD_BYTES_MAX }
    }
}

impl<T: fmt::Display> fmt::Display for Printable<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(Escaping { out: f, bytes_left: Some(self.bytes_max) }, "{}", self.value)
    }
}

struct Escaping<W> {
    out: W,
    /// `None` once the text is truncated.
    bytes_left: Option<usize>,
}

impl<W: Write> Write for Escaping<W> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for c in text.chars() {
            let Some(bytes_left) = self.bytes_left else { break };
            // Some readers also end a line at the separators of lines and paragraphs.
            let escaped = (c.is_control() || matches!(c, '\u{2028}' | '\u{2029}')).then(|| c.escape_default());
            self.bytes_left = bytes_left.checked_sub(escaped.as_ref().map_or(c.len_utf8(), ExactSizeIterator::len));
            match (self.bytes_left, escaped) {
                (None, _) => self.out.write_char('…')?,
                (_, Some(escaped)) => write!(self.out, "{escaped}")?,
                (_, None) => self.out.write_char(c)?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_on_its_line_and_is_cut() {
        let most = "a".repeat(LOGGED_NAME_BYTES_MAX);
        for (name, shown) in [
            ("CN=Zoë\\, \"x\"".to_owned(), "CN=Zoë\\, \"x\"".to_owned()),
            ("a\r\nb\u{1b}[0m\u{85}\u{2028}".to_owned(), r"a\r\nb\u{1b}[0m\u{85}\u{2028}".to_owned()),
            (most.clone(), most.clone()),
            (most.repeat(100), format!("{most}…")),
            ("\n".repeat(1_000), r"\n".repeat(LOGGED_NAME_BYTES_MAX / 2) + "…"),
        ] {
            assert_eq!(Printable::name(&name).to_string(), shown);
        }
    }
}
