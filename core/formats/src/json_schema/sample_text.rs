//! Sample strings for the keywords `format` and `pattern`.

use regex_syntax::hir::{Class, Hir, HirKind};

use super::check::Checker;
use super::look_around::LOOK_AROUNDS;
use crate::error::Result;
use crate::json::Json;
use crate::limits::NAME_BYTES_MAX;
use crate::sample::{DATE_TIME, UUID, Walk};

/// A short value that a subschema suggests, as JSON.
pub(super) fn example(schema: &Json) -> Option<Box<str>> {
    let listed = schema.get("examples").and_then(|list| list.as_array()?.first());
    let mut own = listed.into_iter().chain(schema.get("default"));
    if let Some(value) = own.find(|value| (1..=NAME_BYTES_MAX).contains(&value.text_bytes())) {
        return Some(value.to_string().into());
    }
    let text = match schema.get("format")?.as_str()? {
        "date-time" => DATE_TIME,
        "date" => DATE_TIME.split_once('T')?.0,
        "time" => DATE_TIME.split_once('T')?.1,
        "duration" => "PT1S",
        "uuid" => UUID,
        "email" | "idn-email" => "name@example.com",
        "hostname" | "idn-hostname" => "example.com",
        "uri" | "iri" | "url" => "https://example.com/",
        "ipv4" => "192.0.2.1",
        "ipv6" => "2001:db8::1",
        "json-pointer" => "/key",
        "relative-json-pointer" => "0",
        _ => return None,
    };
    Some(Json::from(text).to_string().into())
}

/// A text that matches a pattern, unless its look-around objects.
pub(super) fn matching(
    pattern: &str,
    length_min: usize,
    variant: usize,
    checker: &mut Checker<'_>,
    walk: &mut Walk,
) -> Result<String> {
    walk.charge(pattern.len())?;
    let tree = checker.tree(pattern)?;
    let spare = length_min.saturating_sub(tree.properties().minimum_len().unwrap_or_default());
    let mut writer = Writer { text: String::new(), spare, variant, walk };
    writer.write(&tree).map(|()| writer.text)
}

struct Writer<'a> {
    text: String,
    /// Bytes that optional repetitions should still add.
    spare: usize,
    variant: usize,
    walk: &'a mut Walk,
}

impl Writer<'_> {
    fn write(&mut self, tree: &Hir) -> Result<()> {
        self.walk.charge(0)?;
        match tree.kind() {
            HirKind::Literal(literal) => {
                self.walk.charge(literal.0.len())?;
                self.text += &String::from_utf8_lossy(&literal.0);
            }
            HirKind::Class(Class::Unicode(class)) => {
                let ranges = || class.iter().map(|range| range.start()..=range.end());
                let readable = ('a'..='z').chain('A'..='Z').chain('0'..='9').chain(' '..='/');
                let mut readable = readable.filter(|letter| ranges().take(64).any(|range| range.contains(letter)));
                self.text.extend(readable.nth(self.variant).or_else(|| ranges().flatten().next()));
            }
            HirKind::Repetition(repetition) => {
                (0..repetition.min).try_for_each(|_| self.write(&repetition.sub))?;
                let bytes = repetition.sub.properties().minimum_len().unwrap_or_default().max(1);
                let more = (repetition.min..repetition.max.unwrap_or(u32::MAX)).len().min(self.spare.div_ceil(bytes));
                self.spare = self.spare.saturating_sub(more * bytes);
                (0..more).try_for_each(|_| self.write(&repetition.sub))?;
            }
            HirKind::Capture(group) => {
                let name = group.name.as_deref().unwrap_or_default();
                if !LOOK_AROUNDS.iter().any(|look| name.starts_with(look.group_prefix)) {
                    self.write(&group.sub)?;
                }
            }
            HirKind::Concat(parts) => parts.iter().try_for_each(|part| self.write(part))?,
            HirKind::Alternation(branches) => self.write(&branches[self.variant % branches.len()])?,
            HirKind::Empty | HirKind::Look(_) | HirKind::Class(Class::Bytes(_)) => {}
        }
        Ok(())
    }
}
