//! Keeps settings out of the error messages of a connector.
//!
//! A search for their values would miss those that were encoded, have changed since, or belong to the worker. So a
//! message shows only well-known phrases, error codes, exception classes and names of settings. An ordinary word never
//! passes alone.

use std::collections::{HashMap, HashSet};
use std::sync::LazyLock;

use super::status::Config;
use super::trace::is_exception_class;
use crate::limits::connect::SETTING_WORDS_MAX;

const HIDDEN: &str = "[hidden]";

/// The lines of `phrases.txt`, by their first word. Each has two or more words of an error, in lower case.
static PHRASES: LazyLock<HashMap<&str, Vec<Vec<&str>>>> = LazyLock::new(|| {
    let mut phrases = HashMap::<_, Vec<_>>::new();
    for line in include_str!("phrases.txt").lines() {
        let first = line.split(' ').next().unwrap_or_default();
        phrases.entry(first).or_default().push(line.split(' ').collect());
    }
    phrases
});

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
        let lower = line.to_ascii_lowercase();
        let words: Vec<_> = lower.split_whitespace().map(without_punctuation).collect();
        let mut shown = Vec::new();
        let mut shown_until = 0;
        let mut previous = "";
        for (at, (token, &word)) in line.split_whitespace().zip(&words).enumerate() {
            let rest = words.get(at..).unwrap_or_default();
            let phrases = PHRASES.get(word).into_iter().flatten().filter(|phrase| rest.starts_with(phrase));
            let stands_alone = is_error_code(previous, word) || self.is_identifier(without_punctuation(token));
            let known = phrases.map(Vec::len).max().unwrap_or(usize::from(stands_alone));
            let may_be_value = rest.iter().take(known).flat_map(|it| words_of(it)).all(|it| self.words.contains(it));
            if !may_be_value {
                shown_until = shown_until.max(at + known);
            }
            shown.push(if at < shown_until || token == "…" { token } else { HIDDEN });
            previous = word;
        }
        shown.dedup_by(|a, b| *a == HIDDEN && *b == HIDDEN);
        shown.join(" ")
    }

    /// Whether a word names an exception or a setting. A name such as `password` could be a secret too.
    fn is_identifier(&self, word: &str) -> bool {
        let name = word.trim_matches(['"', '\'', '`']);
        is_exception_class(word) || (self.names.contains(name) && !name.chars().all(char::is_alphanumeric))
    }
}

fn without_punctuation(token: &str) -> &str {
    token.trim_start_matches('(').trim_end_matches([')', '.', ',', ':', ';', '!', '?'])
}

fn words_of(text: &str) -> impl Iterator<Item = &str> {
    text.split(|it: char| !it.is_alphanumeric()).filter(|word| !word.is_empty())
}

/// Whether a word in lower case is an error code of HTTP, of a schema registry or of Oracle.
fn is_error_code(previous: &str, word: &str) -> bool {
    let is_number = |text: &str| matches!(text.len(), 3 | 5) && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_status = matches!(previous, "status" | "code" | "http") && word.starts_with(['4', '5']) && is_number(word);
    is_status || word.strip_prefix("ora-").is_some_and(is_number)
}

/// Whether a value has a `${provider:key}`. Workers return the reference, but messages quote its result.
fn names_provider(value: &str) -> bool {
    value.split("${").skip(1).any(|rest| rest.split_once('}').is_some_and(|(reference, _)| reference.contains(':')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_word_of_a_phrase_passes_alone() {
        let mask = Mask::new(&Config::from([("password".to_owned(), None)]), Messages::Auto);
        for phrase in PHRASES.values().flatten() {
            assert_eq!(mask.apply(&phrase.join(" ")), phrase.join(" "));
            for word in phrase {
                assert_eq!(mask.apply(&format!("Timed out: {word}")), "Timed out: [hidden]");
            }
        }
    }

    #[test]
    fn too_many_values_hide_the_message() {
        let masked = |count| {
            let tables: Vec<_> = (0..count).map(|index| format!("table{index}")).collect();
            Mask::new(&Config::from([("tables".to_owned(), Some(tables.join(",")))]), Messages::Auto).apply("timed out")
        };
        assert_eq!([10_000, SETTING_WORDS_MAX + 1].map(masked), ["timed out", HIDDEN]);
    }
}
