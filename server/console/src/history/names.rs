//! The topics that the totals of the history include, also deleted ones. ACLs apply to their names.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use super::{Moment, TopicKey};
use crate::limits::history::{AGE_MAX, NAMES_MAX};

/// A name outlasts its samples, because a ring drops old samples only when it gets a new one.
const RETENTION: Duration = AGE_MAX.saturating_add(Duration::from_secs(600));

#[derive(Default)]
pub(super) struct Names {
    /// Each name has the time of its last sample.
    topics: HashMap<TopicKey, (Box<str>, Moment)>,
    /// The last time at which a name found no place.
    overflow: Option<Moment>,
}

impl Names {
    pub(super) fn record<'a>(&mut self, at: Moment, topics: impl Iterator<Item = (TopicKey, &'a str)>) {
        self.topics.retain(|_, (_, last)| at.since(*last) <= RETENTION);
        self.overflow.take_if(|last| at.since(*last) > RETENTION);
        for (key, name) in topics {
            if let Some((_, last)) = self.topics.get_mut(&key) {
                *last = at;
            } else if self.topics.len() < NAMES_MAX {
                self.topics.insert(key, (name.into(), at));
            } else {
                self.overflow = Some(at);
            }
        }
    }

    pub(super) fn contains(&self, key: TopicKey) -> bool {
        self.topics.contains_key(&key)
    }

    /// All other topics, unless some names are not known.
    pub(super) fn except(&self, keys: &BTreeSet<TopicKey>) -> Option<impl Iterator<Item = (TopicKey, &str)>> {
        let others = self.topics.iter().filter(|(key, _)| !keys.contains(key));
        self.overflow.is_none().then(|| others.map(|(key, (name, _))| (*key, &**name)))
    }
}
