//! Recent changes of topics, so that a group need not check all topics after each metadata change.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::base::Offset;
use crate::limits::GROUP_TOPIC_CHANGES_MAX;
use crate::metadata::{MetadataDelta, TopicChange};

/// The latest changes of topics, oldest first. A group that last checked before the oldest one must check all topics.
#[derive(Debug, Default)]
pub(super) struct TopicHistory {
    /// Each delta with the metadata offset after it.
    deltas: VecDeque<(Offset, Arc<MetadataDelta>)>,
    /// The number of topic changes in all deltas.
    topics: usize,
    /// The metadata offset before the first delta.
    begins: Offset,
}

impl TopicHistory {
    /// Clears the history and restarts it at `position`.
    pub(super) fn restart(&mut self, position: Offset) {
        *self = Self { begins: position, ..Self::default() };
    }

    /// Records a delta that advanced the metadata to `position`.
    pub(super) fn push(&mut self, position: Offset, delta: &Arc<MetadataDelta>) {
        if delta.topics.is_empty() {
            return;
        }
        self.topics += delta.topics.len();
        self.deltas.push_back((position, Arc::clone(delta)));
        while self.topics > GROUP_TOPIC_CHANGES_MAX
            && let Some((position, oldest)) = self.deltas.pop_front()
        {
            self.topics -= oldest.topics.len();
            self.begins = position;
        }
    }

    /// Returns the changes since the metadata offset `seen`, in order; `None` if the history does not reach back that
    /// far.
    pub(super) fn since(&self, seen: Offset) -> Option<impl Iterator<Item = &TopicChange>> {
        let known = self.deltas.partition_point(|(position, _)| *position <= seen);
        (seen >= self.begins).then(|| self.deltas.range(known..).flat_map(|(_, delta)| &delta.topics))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::Uuid;

    fn delta(names: &[&str]) -> Arc<MetadataDelta> {
        let change = |name: &&str| TopicChange {
            id: Uuid::ZERO,
            name: (*name).into(),
            before: None,
            after: None,
            partitions: Vec::new(),
        };
        Arc::new(MetadataDelta { topics: names.iter().map(change).collect(), configs: Vec::new() })
    }

    #[test]
    fn what_is_not_known_is_not_guessed() {
        let mut history = TopicHistory::default();
        history.restart(Offset(10));
        history.push(Offset(12), &delta(&["a", "b"]));
        history.push(Offset(13), &delta(&[]));
        history.push(Offset(15), &delta(&["c"]));
        let since = |history: &TopicHistory, seen| {
            let changes = history.since(Offset(seen))?;
            Some(changes.map(|change| change.name.to_string()).collect::<Vec<_>>().concat())
        };
        let changes = [9, 10, 12, 13, 15, 16].map(|seen| since(&history, seen));
        assert_eq!(
            changes,
            [None, Some("abc"), Some("c"), Some("c"), Some(""), Some("")].map(|it| it.map(str::to_owned))
        );

        let many = vec!["d"; GROUP_TOPIC_CHANGES_MAX - 1];
        history.push(Offset(20), &delta(&many));
        assert_eq!((since(&history, 10), since(&history, 12).map(|it| it.len())), (None, Some(many.len() + 1)));
        history.push(Offset(21), &delta(&vec!["e"; GROUP_TOPIC_CHANGES_MAX + 1]));
        assert_eq!((since(&history, 20), since(&history, 21)), (None, Some(String::new())), "too many at once");
    }
}
