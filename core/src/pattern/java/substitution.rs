//! Java's `replaceFirst` and `replaceAll`.

use regex::{Regex, RegexBuilder};

use super::Undecided;
use super::translation::{Anchors, Group, translate};
use crate::limits::JAVA_REPLACEMENTS_MAX;
use crate::pattern::PatternError;

/// A pattern, and the text for its matches.
#[derive(Clone, Debug)]
pub struct Substitution {
    pattern: Regex,
    anchors: Anchors,
    replacement: Vec<Part>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplacementError {
    #[error(transparent)]
    Pattern(#[from] PatternError),
    #[error("the replacement names a group that the pattern has not; write \\$ for a dollar")]
    UnknownGroup,
    #[error("the replacement names a group inside a repeated group, whose text differs in Java; capture it outside")]
    StaleGroup,
    #[error("the replacement ends with a backslash; write two")]
    LastBackslash,
}

#[derive(Clone, Debug)]
enum Part {
    Character(char),
    Group(usize),
}

impl Substitution {
    /// In `replacement`, `$1` and `${name}` refer to groups, and a backslash escapes the next character.
    ///
    /// # Errors
    /// The pattern is refused or needs more than `bytes_max` bytes, or the replacement does not fit it.
    pub fn new(pattern: &str, replacement: &str, bytes_max: usize) -> Result<Self, ReplacementError> {
        let translation = translate(pattern)?;
        let pattern = RegexBuilder::new(&translation.pattern).size_limit(bytes_max).build();
        Ok(Self {
            pattern: pattern.map_err(PatternError::from)?,
            anchors: translation.anchors,
            replacement: parse(replacement, &translation.groups)?,
        })
    }

    /// The number of capturing groups.
    #[must_use]
    pub fn group_count(&self) -> usize {
        self.pattern.captures_len() - 1
    }

    /// Replaces the first match, or all. As in Java, an empty match directly after another match counts too.
    ///
    /// # Errors
    /// Java may give another text, or there are too many matches.
    pub fn apply(&self, text: &str, replaces_all: bool) -> Result<String, Undecided> {
        self.anchors.check(text)?;
        let mut replaced = String::new();
        let mut copied = 0;
        let mut from = 0;
        let mut count = 0;
        while from <= text.len()
            && (replaces_all || count == 0)
            && let Some(captures) = self.pattern.captures_at(text, from)
            && let Some(found) = captures.get(0)
        {
            count += 1;
            if count > JAVA_REPLACEMENTS_MAX {
                return Err(Undecided("a pattern matches it too often"));
            }
            replaced.push_str(&text[copied..found.start()]);
            for part in &self.replacement {
                match part {
                    Part::Character(plain) => replaced.push(*plain),
                    Part::Group(number) => replaced.push_str(captures.get(*number).map_or("", |it| it.as_str())),
                }
            }
            copied = found.end();
            from = copied;
            if found.is_empty() {
                let next = text[copied..].chars().next();
                if replaces_all && next.is_some_and(|next| next.len_utf16() > 1) {
                    return Err(Undecided("Java would search between the halves of one of its characters"));
                }
                from += next.map_or(1, char::len_utf8);
            }
        }
        Ok(replaced + &text[copied..])
    }
}

fn parse(replacement: &str, groups: &[Group]) -> Result<Vec<Part>, ReplacementError> {
    let mut parts = Vec::new();
    let mut chars = replacement.chars();
    while let Some(next) = chars.next() {
        parts.push(match next {
            '\\' => Part::Character(chars.next().ok_or(ReplacementError::LastBackslash)?),
            '$' => {
                let (number, rest) = reference(chars.as_str(), groups).ok_or(ReplacementError::UnknownGroup)?;
                if number > 0 && groups[number - 1].may_be_stale {
                    return Err(ReplacementError::StaleGroup);
                }
                chars = rest.chars();
                Part::Group(number)
            }
            _ => Part::Character(next),
        });
    }
    Ok(parts)
}

/// The group that `text` begins with, and the rest. Digits belong to the number while the pattern has such a group.
fn reference<'a>(mut text: &'a str, groups: &[Group]) -> Option<(usize, &'a str)> {
    if let Some(named) = text.strip_prefix('{') {
        let (name, rest) = named.split_once('}')?;
        return Some((groups.iter().position(|group| group.name.as_deref() == Some(name))? + 1, rest));
    }
    let mut number = None;
    while let Some(digit) = text.chars().next().and_then(|next| next.to_digit(10)) {
        let longer = number.unwrap_or(0) * 10 + digit as usize;
        if longer > groups.len() {
            break;
        }
        number = Some(longer);
        text = &text[1..];
    }
    Some((number?, text))
}
