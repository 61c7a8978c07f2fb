//! What a group reads: topics by name, and by patterns that the broker evaluates.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regex::RegexSet;

use super::visibility::{Viewer, Visibility};
use super::{ConsumerGroup, Member, RecordKey};
use crate::base::{Timestamp, TopicId};
use crate::group::turn::Turn;
use crate::metadata::{MetadataImage, Topic, TopicChange};
use crate::pattern::of_request;
use crate::protocol::KafkaString;

/// Estimates of what a pattern and a topic that it matches take besides their texts, in bytes.
const PATTERN_BYTES: usize = 192;
const NAME_BYTES: usize = 64;

/// What a pattern matches. It is compiled whenever that is looked at: kept so, it could take a thousand times the memory.
#[derive(Debug)]
pub(super) struct Pattern {
    pub(super) topics: BTreeSet<KafkaString>,
    /// How far the metadata was, and when.
    pub(super) version: i64,
    pub(super) at: Timestamp,
    /// Not known after a load.
    pub(super) viewer: Option<Viewer>,
}

impl Pattern {
    pub(super) fn has(&self, topic: &str) -> bool {
        self.topics.contains(topic)
    }

    pub(super) fn bytes(&self, text: &str) -> usize {
        PATTERN_BYTES + text.len() + self.topics.iter().map(|topic| NAME_BYTES + topic.len()).sum::<usize>()
    }
}

impl ConsumerGroup {
    /// What a pattern matches now. Rights come first, so a client without any has nothing matched.
    fn evaluated(&self, turn: &Turn<'_>, text: &KafkaString, regex: &RegexSet, viewer: Option<Viewer>) -> Pattern {
        let visibility = Visibility::of(turn, viewer.as_ref(), || self.known_topics(turn, text));
        let matched = turn.metadata.topics().filter(|topic| visibility.shows(topic) && regex.is_match(&topic.name));
        let topics = matched.map(|topic| KafkaString::copied(&topic.name)).collect();
        Pattern { topics, version: turn.metadata.position.end_offset.0, at: turn.now.wall, viewer }
    }

    /// A member subscribes to a pattern, which nobody may have done before.
    pub(super) fn add_pattern(
        &mut self,
        turn: &Turn<'_>,
        text: &KafkaString,
        regex: &RegexSet,
        viewer: Option<Viewer>,
    ) {
        if !self.patterns.contains_key(text) {
            self.put_pattern(text.clone(), Some(self.evaluated(turn, text, regex, viewer)));
            self.unwritten.insert(RecordKey::Pattern(text.clone()));
        }
    }

    pub(super) fn put_pattern(&mut self, text: KafkaString, pattern: Option<Pattern>) {
        if let Some(before) = self.patterns.remove(&text) {
            self.bytes -= before.bytes(&text);
        }
        if let Some(pattern) = pattern {
            self.bytes += pattern.bytes(&text);
            self.patterns.insert(text, pattern);
        }
    }

    pub(super) fn drop_unused_pattern(&mut self, text: Option<&KafkaString>) {
        let Some(text) = text else { return };
        if self.patterns.contains_key(text)
            && !self.members.values().any(|member| member.told.pattern.as_ref() == Some(text))
        {
            self.put_pattern(text.clone(), None);
            self.unwritten.insert(RecordKey::Pattern(text.clone()));
        }
    }

    /// Looks at the metadata, if there is something new; whether what the group reads is another than before.
    pub(super) fn has_other_topics(&mut self, turn: &Turn<'_>) -> bool {
        let position = turn.metadata.position.end_offset;
        let seen = self.seen.replace(position);
        if seen == Some(position) {
            return false;
        }
        let has_other_acls = self.has_other_acls(turn);
        let may_be_other = match seen.filter(|_| !has_other_acls).and_then(|seen| turn.history.since(seen)) {
            Some(changes) => self.follow(changes, turn),
            None => self.look_at_all_topics(turn),
        };
        may_be_other && self.hash(turn.metadata) != self.metadata_hash
    }

    /// Matches patterns against all topics. Whether there may be others that the group reads.
    fn look_at_all_topics(&mut self, turn: &Turn<'_>) -> bool {
        let texts: Vec<KafkaString> = self.patterns.keys().cloned().collect();
        for text in texts {
            // One that another broker took and this one cannot read matches what it did.
            let Ok(regex) = of_request(&text) else { continue };
            let viewer = self.patterns.get(&text).and_then(|pattern| pattern.viewer.clone());
            let now = self.evaluated(turn, &text, &regex, viewer);
            if self.patterns.get(&text).is_some_and(|before| before.topics != now.topics) {
                self.unwritten.insert(RecordKey::Pattern(text.clone()));
            }
            self.put_pattern(text, Some(now));
        }
        true
    }

    /// Matches patterns against the topics that came or went. Whether the group reads one of those that are another now, or
    /// have another number of partitions.
    fn follow<'a>(&mut self, changes: impl Iterator<Item = &'a TopicChange>, turn: &Turn<'_>) -> bool {
        let mut changed: BTreeMap<&str, Option<&Arc<Topic>>> = BTreeMap::new();
        for change in changes {
            // What counts is how a topic was when the group looked last, which the first of its changes says.
            changed.entry(&change.name).or_insert(change.before.as_ref());
        }
        let facts = |topic: &Arc<Topic>| (topic.id, topic.partition_count());
        changed.retain(|name, before| before.map(facts) != turn.metadata.topic(name).map(facts));

        let mut reads_one =
            self.members.values().any(|member| changed.keys().any(|name| member.told.names.contains(*name)));
        for (text, pattern) in &mut self.patterns {
            let is_there = |name: &str| turn.metadata.topic_id(name).is_some();
            reads_one |= changed.keys().any(|name| pattern.has(name));
            let open: Vec<&str> = changed.keys().copied().filter(|name| pattern.has(name) != is_there(name)).collect();
            if !open.is_empty()
                && let Ok(regex) = of_request(text)
            {
                let visibility = Visibility::of(turn, pattern.viewer.as_ref(), BTreeSet::new);
                let shows = |name| turn.metadata.topic(name).is_some_and(|topic| visibility.shows(topic));
                for name in open {
                    let name_bytes = NAME_BYTES + name.len();
                    if pattern.topics.remove(name) {
                        self.bytes -= name_bytes;
                    } else if shows(name) && regex.is_match(name) {
                        pattern.topics.insert(KafkaString::copied(name));
                        self.bytes += name_bytes;
                    } else {
                        continue;
                    }
                    reads_one = true;
                    self.unwritten.insert(RecordKey::Pattern(text.clone()));
                }
            }
            (pattern.version, pattern.at) = (turn.metadata.position.end_offset.0, turn.now.wall);
        }
        reads_one
    }

    /// The topics that a member reads and that there are.
    pub(super) fn topics_of<'a>(
        &'a self,
        member: &'a Member,
        metadata: &'a MetadataImage,
    ) -> impl Iterator<Item = TopicId> + use<'a> {
        let matched = member.told.pattern.as_ref().and_then(|text| self.patterns.get(text));
        let names = member.told.names.iter().chain(matched.into_iter().flat_map(|pattern| &pattern.topics));
        names.filter_map(|name| metadata.topic_id(name))
    }

    /// Partitions of each topic that somebody reads.
    pub(super) fn counts(&self, metadata: &MetadataImage) -> BTreeMap<TopicId, i32> {
        let names = self.members.values().flat_map(|member| &member.told.names);
        let names: BTreeSet<&KafkaString> = names.chain(self.patterns.values().flat_map(|it| &it.topics)).collect();
        let topics = names.into_iter().filter_map(|name| metadata.topic(name));
        topics.map(|topic| (topic.id, i32::try_from(topic.partition_count()).unwrap_or(i32::MAX))).collect()
    }

    /// Stands for the topics that the group reads: their identities and how many partitions they have. FNV-1a.
    pub(super) fn hash(&self, metadata: &MetadataImage) -> i64 {
        let counts = self.counts(metadata);
        let bytes = counts.iter().flat_map(|(topic, count)| topic.0.into_iter().chain(count.to_be_bytes()));
        let hash = bytes
            .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3));
        hash.cast_signed()
    }
}
