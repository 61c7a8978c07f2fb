//! Which topics have changed lately, so that a group looks at these instead of at all that there are.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::base::Offset;
use crate::limits::GROUP_TOPIC_CHANGES_MAX;
use crate::metadata::{MetadataDelta, TopicChange};

/// The last changes of topics, oldest first. A group that has not looked for longer than they reach looks at all topics.
#[derive(Debug, Default)]
pub(super) struct TopicHistory {
    /// Each with the position of the metadata after it.
    deltas: VecDeque<(Offset, Arc<MetadataDelta>)>,
    /// Topics in all of them.
    topics: usize,
    /// Position of the metadata before the first of them.
    begins: Offset,
}

impl TopicHistory {
    /// The metadata is at `position`, and what changed until then is not known.
    pub(super) fn restart(&mut self, position: Offset) {
        *self = Self { begins: position, ..Self::default() };
    }

    /// This change has led to `position`.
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

    /// What has changed since the metadata was at `seen`, in order; `None` if that is not known any more.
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
