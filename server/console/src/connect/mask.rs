//! Removes the settings of a connector from its error messages.

use std::collections::BTreeMap;
use std::ops::Range;

use percent_encoding::percent_decode_str;

use super::status::Config;
use crate::limits::connect::MASKED_TEXTS_MAX;
use crate::text::Text;

const HIDDEN: &str = "[hidden]";
/// Parts of the names of secrets.
const SECRETS: [&str; 10] =
    ["password", "passwd", "passphrase", "pwd", "secret", "token", "credential", "jaas", "user.info", "authorization"];
/// They separate the parts of URLs, lists, JSON and JAAS entries. Messages often quote only one part.
const SEPARATORS: &str = " \t\r\n,;&=:/@?\"'\\{}[]()";
/// Shorter texts, such as `1`, are in most messages by chance. They are masked only if they are secrets.
const WORD_BYTES_MIN: usize = 4;
/// A text of this length is masked inside of longer words too.
const DISTINCT_BYTES_MIN: usize = 8;

/// The operator's choice of what users see of error messages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Messages {
    /// Masked, or hidden if a config provider supplies a value.
    Auto,
    Masked,
    Hidden,
}

pub(crate) enum Mask {
    /// Hides whole messages, for this reason.
    All(&'static str),
    Values(Values),
}

/// Texts in lower case, and whether each is masked inside of words too.
#[derive(Default)]
pub(crate) struct Values(BTreeMap<String, bool>);

impl Mask {
    pub(super) fn new(config: &Config, messages: Messages) -> Self {
        let mut values = Values::default();
        for (name, value) in config.iter().filter(|(name, _)| *name != "name") {
            let value = value.as_deref().unwrap_or_default().trim();
            if messages == Messages::Auto && names_provider(value) {
                return Self::All("a config provider supplies settings of this connector, so they cannot be masked");
            }
            if values.add_setting(name, value).is_none() {
                return Self::All("this connector has too many settings to mask");
            }
        }
        Self::Values(values)
    }

    pub(super) fn apply(&self, line: &str) -> String {
        if line.is_empty() {
            return String::new();
        }
        let Self::Values(values) = self else { return HIDDEN.to_owned() };
        let lower = line.to_ascii_lowercase();
        let mut is_hidden = vec![false; line.len()];
        for range in values.find(&lower).chain(urls(&lower)).chain(after_secret_name(&lower)) {
            is_hidden.get_mut(range).unwrap_or_default().fill(true);
        }
        let mut shown = String::new();
        for (at, character) in line.char_indices() {
            if is_hidden.get(at) == Some(&false) {
                shown.push(character);
            } else if !shown.ends_with(HIDDEN) {
                shown += HIDDEN;
            }
        }
        shown
    }
}

impl Values {
    /// `None` if there is no room.
    fn add_setting(&mut self, name: &str, value: &str) -> Option<()> {
        self.add(value, is_secret(name))?;
        // The value of a parameter may itself contain separators.
        for parameter in value.split(['?', '&', ';', ' ', '"', '\'']) {
            let (name, value) = parameter.split_once('=').unwrap_or(("", parameter));
            self.add(value, is_secret(name))?;
        }
        let is_separator = |character| SEPARATORS.contains(character);
        for piece in value.split_inclusive(is_separator) {
            let part = piece.trim_end_matches(is_separator);
            // The names of parameters, as in `?user=`, are ordinary words of messages.
            let is_parameter = piece.ends_with('=') && (part == "user" || SECRETS.contains(&part));
            if !is_parameter {
                self.add(part, false)?;
            }
        }
        Some(())
    }

    fn add(&mut self, text: &str, is_secret: bool) -> Option<()> {
        let is_trivial = matches!(text, "" | "true" | "false") || (text.len() < WORD_BYTES_MIN && !is_secret);
        if !is_trivial {
            let is_distinct = text.len() >= if is_secret { WORD_BYTES_MIN } else { DISTINCT_BYTES_MIN };
            for spelling in [text, &Text::new(text).url(), &percent_decode_str(text).decode_utf8_lossy()] {
                *self.0.entry(spelling.to_ascii_lowercase()).or_default() |= is_distinct;
            }
        }
        (self.0.len() <= MASKED_TEXTS_MAX).then_some(())
    }

    fn find(&self, line: &str) -> impl Iterator<Item = Range<usize>> {
        let is_word = move |range: &Range<usize>| {
            let (before, after) = (line.split_at(range.start).0, line.split_at(range.end).1);
            !before.ends_with(|it: char| it.is_ascii_alphanumeric())
                && !after.starts_with(|it: char| it.is_ascii_alphanumeric())
        };
        self.0.iter().filter(move |(text, _)| line.contains(*text)).flat_map(move |(text, &is_distinct)| {
            let ranges = line.match_indices(text).map(|(at, text)| at..at + text.len());
            ranges.filter(move |range| is_distinct || is_word(range))
        })
    }
}

fn is_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    SECRETS.iter().any(|word| name.contains(word)) || (name.ends_with("key") && name != "key")
}

/// Whether a value has a `${provider:key}`. Workers return the reference, but messages quote its result.
fn names_provider(value: &str) -> bool {
    value.split("${").skip(1).any(|rest| rest.split_once('}').is_some_and(|(reference, _)| reference.contains(':')))
}

/// Any URL may come from an earlier setting or from the worker's settings.
fn urls(line: &str) -> impl Iterator<Item = Range<usize>> {
    let mut next = 0;
    line.split(' ').filter_map(move |word| {
        let range = next..next + word.len();
        next = range.end + 1;
        (word.contains("://") || word.contains("jdbc:")).then_some(range)
    })
}

/// The rest of the line after `password=`, `"token":` and the like. The end of such a value cannot be known.
fn after_secret_name(line: &str) -> Option<Range<usize>> {
    line.match_indices(['=', ':']).find_map(|(at, _)| {
        let before = line.split_at(at).0.trim_end_matches([' ', '"', '\'', '\\']);
        let name = before.rsplit(|character| SEPARATORS.contains(character)).next()?;
        (is_secret(name) && !name.ends_with("exception")).then_some(at + 1..line.len())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masked(name: &str, value: &str, line: &str) -> String {
        Mask::new(&Config::from([(name.to_owned(), Some(value.to_owned()))]), Messages::Auto).apply(line)
    }

    #[test]
    fn values_their_parts_and_their_spellings_are_masked() {
        let url = "jdbc:postgresql://db.internal:5432/shop?user=carol&password=p%40ss";
        for (name, value, line, expected) in [
            ("a", url, "Connection to DB.internal:5432 refused", "Connection to §:§ refused"),
            ("a", url, "password p@ss of user \"carol\" in shopping", "password § of user \"§\" in shopping"),
            ("a", "jdbc:sqlserver://h;password=a@b:c;x=1", "login with a@b:c failed", "login with § failed"),
            ("db.password", "é1", "bad login é1.", "bad login §."),
            ("api.key", "a&b c", "sent xa%26b%20cx", "sent x§x"),
            ("a", "first-line\nsecond-line", "got first-line\\nsecond-line", "got §\\n§"),
            ("tasks.max", "1", "task 1 failed", "task 1 failed"),
            ("name", "orders", "orders failed", "orders failed"),
            ("a", "", "no driver for jdbc:oracle:thin:a/b@c or x://y:z@h here", "no driver for § or § here"),
            ("a", "", "sent {\"apiKey\": \"two words\"}", "sent {\"apiKey\":§"),
            ("a", "${topic}-x:y", "no table", "no table"),
            ("a", "${file:/secrets:db}", "anything", "§"),
        ] {
            assert_eq!(masked(name, value, line), expected.replace('§', HIDDEN));
        }
    }

    #[test]
    fn too_many_values_hide_the_message() {
        let tables: Vec<_> = (0..MASKED_TEXTS_MAX).map(|index| format!("table{index}")).collect();
        assert_eq!(masked("tables", &tables.join(","), "anything"), HIDDEN);
    }
}
