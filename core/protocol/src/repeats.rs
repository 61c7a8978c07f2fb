//! Removes repeated names from requests. A name has a few bytes, and its result may take megabytes.

use std::collections::BTreeSet;

use crate::wire::{EncodeError, Writer};

type Written = Result<(), EncodeError>;

/// Keeps the first of all elements for which `write` gives the same bytes.
pub(crate) fn keep_first<T>(list: &mut Vec<T>, write: impl Fn(&mut Writer, &T) -> Written) {
    if list.len() > 1 {
        let mut elements = list.iter();
        let mut is_first = firsts(&mut |writer| elements.next().map(|it| write(writer, it))).into_iter();
        list.retain(|_| is_first.next() == Some(true));
    }
}

/// For each element that `write_next` writes, whether it is new. One that cannot be written counts as new.
fn firsts(write_next: &mut dyn FnMut(&mut Writer) -> Option<Written>) -> Vec<bool> {
    let (mut writer, mut ranges) = (Writer::new(), Vec::new());
    let mut start = 0;
    while let Some(written) = write_next(&mut writer) {
        ranges.push(written.ok().map(|()| start..writer.len()));
        start = writer.len();
    }
    let bytes = writer.into_bytes();
    let mut seen = BTreeSet::new();
    ranges.into_iter().map(|range| range.is_none_or(|range| seen.insert(bytes.get(range)))).collect()
}
