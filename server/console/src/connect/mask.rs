//! Keeps settings out of the error messages of a connector.
//!
//! A search for their values would miss those that were encoded, have changed since, or belong to the worker. So a
//! message shows only words of a fixed vocabulary, and of these only the ones that are in no value and in no quotes.

use std::collections::HashSet;

use super::status::Config;
use super::vocabulary::{is_error_code, is_exception_class, is_ordinary};
use crate::limits::connect::SETTING_WORDS_MAX;

const HIDDEN: &str = "[hidden]";
/// Parts of the names of secrets.
const SECRETS: [&str; 10] =
    ["password", "passwd", "passphrase", "pwd", "secret", "token", "credential", "jaas", "user.info", "authorization"];
/// They separate the parts of URLs, lists, JSON and JAAS entries. Messages often quote only one part.
const SEPARATORS: &str = ",;&=:/@?\"'`\\{}[]()";
const QUOTES: [char; 3] = ['"', '\'', '`'];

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
    Words(Settings),
}

#[derive(Default)]
pub(crate) struct Settings {
    /// A message may say which setting is wrong.
    names: HashSet<String>,
    /// The words of all values, in lower case.
    words: HashSet<String>,
}

impl Mask {
    pub(super) fn new(config: &Config, messages: Messages) -> Self {
        let mut settings = Settings::default();
        for (name, value) in config.iter().filter(|(name, _)| *name != "name") {
            let value = value.as_deref().unwrap_or_default();
            if messages == Messages::Auto && names_provider(value) {
                return Self::All("a config provider supplies settings of this connector, so they cannot be masked");
            }
            settings.names.insert(name.clone());
            for word in words_of(value) {
                settings.words.insert(word.to_ascii_lowercase());
                if settings.words.len() > SETTING_WORDS_MAX {
                    return Self::All("this connector has too many settings to mask");
                }
            }
        }
        Self::Words(settings)
    }

    pub(super) fn apply(&self, line: &str) -> String {
        match self {
            Self::Words(settings) => settings.mask(line),
            Self::All(_) if line.is_empty() => String::new(),
            Self::All(_) => HIDDEN.to_owned(),
        }
    }
}

impl Settings {
    fn mask(&self, line: &str) -> String {
        let (open, secret) = line.split_at(secret_start(line).unwrap_or(line.len()));
        let (mut shown, mut previous, mut quote) = (Vec::new(), String::new(), None);
        for token in open.split_whitespace() {
            let word = without_punctuation(token);
            let lower = word.to_ascii_lowercase();
            let is_known = is_ordinary(&lower) || is_error_code(&previous, &lower) || is_exception_class(word);
            let name = word.trim_matches(QUOTES);
            let is_name = self.names.contains(name) && !self.words.contains(&name.to_ascii_lowercase());
            let is_shown = quote.is_none() && (is_name || (is_known && !self.words.contains(&lower)));
            shown.push(if is_shown || token == "…" { token } else { HIDDEN });
            // The apostrophe of "can't" is no quote.
            if !is_known {
                quote = open_quote(quote, token);
            }
            previous = lower;
        }
        shown.extend((!secret.is_empty()).then_some(HIDDEN));
        shown.dedup_by(|a, b| *a == HIDDEN && *b == HIDDEN);
        shown.join(" ")
    }
}

fn without_punctuation(token: &str) -> &str {
    token.trim_start_matches('(').trim_end_matches([')', '.', ',', ':', ';', '!', '?'])
}

/// The quote that is open after a token.
fn open_quote(before: Option<char>, token: &str) -> Option<char> {
    let token = without_punctuation(token).replace(['“', '”'], "\"").replace(['‘', '’'], "'");
    token.char_indices().filter(|(_, it)| QUOTES.contains(it)).fold(before, |open, (at, quote)| {
        let (left, right) = (token.split_at(at).0, token.split_at(at + 1).1);
        let is_in_word = left.ends_with(char::is_alphanumeric) && right.starts_with(char::is_alphanumeric);
        match open {
            None if is_in_word && right == "s" => None,
            None => Some(quote),
            Some(_) if is_in_word || left.ends_with('\\') => open,
            Some(_) => open.filter(|open| *open != quote),
        }
    })
}

fn is_separator(character: char) -> bool {
    character.is_whitespace() || SEPARATORS.contains(character)
}

/// The parts of a value, except the names of a login's parameters, as in `?user=`.
fn words_of(value: &str) -> impl Iterator<Item = &str> {
    let parts = value.split_inclusive(is_separator).filter(|part| !matches!(*part, "user=" | "password="));
    let parts = parts.map(|part| part.trim_end_matches(is_separator));
    // A message may name the table `events` of the value `public.events`.
    let pieces = parts.clone().filter(|part| !is_class(part)).flat_map(|it| it.split(|it: char| !it.is_alphanumeric()));
    let pieces = pieces.filter(|piece| is_ordinary(&piece.to_ascii_lowercase()));
    parts.chain(pieces).chain(value.split_whitespace()).map(without_punctuation)
}

/// The packages of a plugin, such as `connect`, are in the stack frames anyway.
fn is_class(part: &str) -> bool {
    ["org.", "io.", "com."].iter().any(|domain| part.starts_with(domain))
        && part.rsplit_once('.').is_some_and(|(_, name)| name.starts_with(char::is_uppercase))
}

/// Whether a value has a `${provider:key}`. Workers return the reference, but messages quote its result.
fn names_provider(value: &str) -> bool {
    value.split("${").skip(1).any(|rest| rest.split_once('}').is_some_and(|(reference, _)| reference.contains(':')))
}

/// The position after `password=`, `"token":` and the like. The end of such a value cannot be known.
fn secret_start(line: &str) -> Option<usize> {
    line.match_indices(['=', ':']).find_map(|(at, _)| {
        let before = line.split_at(at).0.trim_end_matches([' ', '"', '\'', '\\']);
        let name = before.rsplit(is_separator).next()?.to_ascii_lowercase();
        let is_secret = SECRETS.iter().any(|word| name.contains(word)) || (name.ends_with("key") && name != "key");
        (is_secret && !name.ends_with("exception")).then_some(at + 1)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_values_hide_the_message() {
        let masked = |count| {
            let tables: Vec<_> = (0..count).map(|index| format!("table{index}")).collect();
            Mask::new(&Config::from([("tables".to_owned(), Some(tables.join(",")))]), Messages::Auto).apply("failed")
        };
        assert_eq!([10_000, SETTING_WORDS_MAX + 1].map(masked), ["failed", HIDDEN]);
    }
}
