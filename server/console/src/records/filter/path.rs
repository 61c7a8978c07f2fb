//! Follows a path through the text of JSON. It builds no tree, so a large record takes no memory.

use std::borrow::Cow;
use std::fmt;

use serde::de::{Deserializer as _, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

#[derive(Clone)]
pub(super) enum Step {
    Member(String),
    Index(usize),
    AnyElement,
}

/// The first value at the end of a path that passes a test. A name also applies to each element of an array.
pub(super) fn find<'a>(json: &'a str, path: &[Step], test: &dyn Fn(&'a str) -> Option<&'a str>) -> Option<&'a str> {
    match path {
        [] => test(json),
        [Step::Member(name), rest @ ..] if json.starts_with('[') => {
            find_element(json, |_, element| find(member(element, name)?, rest, test))
        }
        [Step::Member(name), rest @ ..] => find(member(json, name)?, rest, test),
        [Step::Index(wanted), rest @ ..] => {
            find(find_element(json, |index, element| (index == *wanted).then_some(element))?, rest, test)
        }
        [Step::AnyElement, rest @ ..] => find_element(json, |_, element| find(element, rest, test)),
    }
}

pub(super) fn find_element<'a>(json: &'a str, test: impl Fn(usize, &'a str) -> Option<&'a str>) -> Option<&'a str> {
    let (mut found, mut index) = (None, 0);
    children(json, '[', &mut |_, element| {
        found = found.or_else(|| test(index, element));
        index += 1;
    })?;
    found
}

/// The content of a string, if the JSON is one.
pub(super) fn unquote(json: &str) -> Option<Cow<'_, str>> {
    let inner = json.strip_prefix('"')?.strip_suffix('"')?;
    Some(if inner.contains('\\') { serde_json::from_str(json).map_or(inner.into(), Cow::Owned) } else { inner.into() })
}

/// The last of repeated members counts, as in most parsers.
fn member<'a>(json: &'a str, wanted: &str) -> Option<&'a str> {
    let mut found = None;
    children(json, '{', &mut |name, value| {
        if unquote(name).is_some_and(|name| name == wanted) {
            found = Some(value);
        }
    })?;
    found
}

/// Visits the members or elements. The result is `None` unless the text is JSON that begins with the bracket.
fn children<'a>(json: &'a str, bracket: char, visit: &mut dyn FnMut(&'a str, &'a str)) -> Option<()> {
    let mut parser = json.starts_with(bracket).then(|| serde_json::Deserializer::from_str(json))?;
    parser.deserialize_any(Children(visit)).and_then(|()| parser.end()).ok()
}

struct Children<'v, 'a>(&'v mut dyn FnMut(&'a str, &'a str));

impl<'a> Visitor<'a> for Children<'_, 'a> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_map<M: MapAccess<'a>>(self, mut members: M) -> Result<(), M::Error> {
        while let Some((name, value)) = members.next_entry::<&RawValue, &RawValue>()? {
            self.0(name.get(), value.get());
        }
        Ok(())
    }

    fn visit_seq<S: SeqAccess<'a>>(self, mut elements: S) -> Result<(), S::Error> {
        while let Some(element) = elements.next_element::<&RawValue>()? {
            self.0("", element.get());
        }
        Ok(())
    }
}
