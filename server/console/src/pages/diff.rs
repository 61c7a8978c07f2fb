//! The difference between two texts, line by line. It takes linear time, and is not always the shortest.

use crate::limits::DIFF_LOOKAHEAD_LINES_MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Same,
    Removed,
    Added,
}

pub(super) fn diff<'a>(old: &'a str, new: &'a str) -> Vec<(Change, &'a str)> {
    let [mut old, mut new] = [old, new].map(|text| text.lines().collect::<Vec<_>>().into_iter());
    let mut lines = Vec::new();
    while old.len() + new.len() > 0 {
        let common = next_common(old.as_slice(), new.as_slice());
        let (removed, added) = common.unwrap_or((DIFF_LOOKAHEAD_LINES_MAX, DIFF_LOOKAHEAD_LINES_MAX));
        lines.extend(old.by_ref().take(removed).map(|line| (Change::Removed, line)));
        lines.extend(new.by_ref().take(added).map(|line| (Change::Added, line)));
        if common.is_some() {
            lines.extend(old.next().and(new.next()).map(|line| (Change::Same, line)));
        }
    }
    lines
}

/// The fewest lines to skip in both texts to reach a line that they share.
fn next_common(old: &[&str], new: &[&str]) -> Option<(usize, usize)> {
    let mut skips = (0..DIFF_LOOKAHEAD_LINES_MAX).flat_map(|sum| (0..=sum).map(move |left| (left, sum - left)));
    skips.find(|(left, right)| old.get(*left).is_some_and(|line| new.get(*right) == Some(line)))
}

#[cfg(test)]
mod tests {
    use super::Change::{Added, Removed, Same};
    use super::*;

    #[test]
    fn unchanged_lines_are_kept() {
        assert_eq!(diff("a\nb\nc", "a\nx\nc"), [(Same, "a"), (Removed, "b"), (Added, "x"), (Same, "c")]);
    }

    #[test]
    fn a_diff_contains_both_texts() {
        let text = |seed: usize| (0..seed * 9).map(|line| format!("{}\n", line * seed % 101)).collect::<String>();
        for (old, new) in (0..20).flat_map(|old| (0..20).map(move |new| (text(old), text(new)))) {
            let lines = diff(&old, &new);
            let without = |other| lines.iter().filter(move |(change, _)| *change != other).map(|(_, line)| *line);
            assert!(without(Added).eq(old.lines()) && without(Removed).eq(new.lines()));
        }
    }
}
