//! The contents of the [marker object](super::objects::marker_key). Clusters with the same id share its key, so it
//! lists the history ids of those that use the store.

use bytes::Bytes;

use crate::limits::STORE_MARKER_HISTORIES_MAX;

const HEAD: &str = "This store has the remote segments of a Corelane cluster. Do not remove this object.\n";
const HISTORY: &str = "history ";

/// Whether a marker may be that of the cluster with this history id. A missing id on either side proves nothing.
#[must_use]
pub fn may_be_of(contents: &[u8], history: Option<&str>) -> bool {
    let text = String::from_utf8_lossy(contents);
    let named = histories(&text);
    named.is_empty() || history.is_none_or(|own| named.contains(&own))
}

/// The marker that follows `contents`, which are empty if there is none.
#[must_use]
pub fn with_history(contents: &[u8], history: Option<&str>) -> Bytes {
    let text = String::from_utf8_lossy(contents);
    let others = histories(&text).into_iter().filter(|other| Some(*other) != history);
    let mut marker = HEAD.to_owned();
    for id in history.into_iter().chain(others).take(STORE_MARKER_HISTORIES_MAX) {
        marker.extend([HISTORY, id, "\n"]);
    }
    marker.into()
}

fn histories(text: &str) -> Vec<&str> {
    text.lines().filter_map(|line| line.strip_prefix(HISTORY)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_marker_that_names_other_histories_is_foreign() {
        let first = with_history(b"", Some("a"));
        let shared = with_history(&first, Some("b"));
        assert!(!may_be_of(&first, Some("b")) && !may_be_of(&shared, Some("c")));
        assert!(may_be_of(&shared, Some("a")) && may_be_of(&shared, Some("b")));
        assert!(may_be_of(&first, None) && may_be_of(&with_history(b"", None), Some("a")));
    }
}
