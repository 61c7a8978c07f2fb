//! Keeps the offsets of a deleted topic away from the next topic of its name.
//!
//! An offset has the id of its topic, and ids never return. So an image that is at least as new as an offset shows
//! whether its topic is deleted, whoever missed the deletion. Such an offset is refused or hidden at once, and gets its
//! tombstone later.
//!
//! | offset | an image is new enough once |
//! | --- | --- |
//! | committed here | the caller has passed it by [`note_newest`](GroupCoordinator::note_newest) |
//! | loaded | a controller has confirmed it after the load, by [`note_current`](GroupCoordinator::note_current) |
//!
//! Old records have no topic id. A load gives them the id that their name has then. If it has none, only a confirmed
//! image without that name proves the deletion.

use std::ops::Bound;
use std::sync::Arc;

use corelane_core::base::{Offset, TopicId, Uuid};
use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::KafkaString;

use super::context::OnAppend;
use super::coordinator::GroupCoordinator;
use super::message::Effect;
use super::removal::Scope;
use crate::coordinator::Now;

/// The newest metadata that a coordinator has seen. Assignments follow its shard's image, which may be older.
#[derive(Debug, Default)]
pub(super) struct KnownTopics {
    image: Arc<MetadataImage>,
    /// The image is at least as new as the loaded offsets.
    is_confirmed: bool,
}

/// The topic that has a name now.
#[derive(Clone, Copy)]
pub(super) enum Namesake {
    Topic(TopicId),
    Missing {
        is_confirmed: bool,
    },
    /// The coordinator has no metadata.
    Unknown,
}

impl KnownTopics {
    pub(super) fn advance(&mut self, image: &Arc<MetadataImage>) {
        if image.position.end_offset > self.image.position.end_offset {
            self.image = Arc::clone(image);
        }
    }

    pub(super) fn namesake(&self, name: &str) -> Namesake {
        match self.image.topic_id(name) {
            Some(id) => Namesake::Topic(id),
            None if self.image.position.end_offset == Offset(0) => Namesake::Unknown,
            None => Namesake::Missing { is_confirmed: self.is_confirmed },
        }
    }
}

impl Namesake {
    /// Zero if there is no such topic.
    pub(super) fn id(self) -> TopicId {
        if let Self::Topic(id) = self { id } else { Uuid::ZERO }
    }

    /// Whether an offset of this name with the topic id `stored` belongs to a deleted topic.
    pub(super) fn outdates(self, stored: TopicId) -> bool {
        match self {
            Self::Topic(id) => stored != Uuid::ZERO && stored != id,
            Self::Missing { is_confirmed } => stored != Uuid::ZERO || is_confirmed,
            Self::Unknown => false,
        }
    }
}

impl GroupCoordinator {
    /// Takes an image that is at least as new as the one by which the next request was checked.
    pub fn note_newest(&mut self, image: &Arc<MetadataImage>) {
        self.known_topics.advance(image);
    }

    /// Takes an image with all changes that were committed before the end of the load. Tombstones wait for it.
    pub fn note_current(&mut self, image: &Arc<MetadataImage>) {
        self.known_topics.advance(image);
        self.known_topics.is_confirmed = true;
    }

    /// The id of the group that follows `after`, or of the first group.
    #[must_use]
    pub fn group_after(&self, after: Option<KafkaString>) -> Option<KafkaString> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.groups.range((from, Bound::Unbounded)).next().map(|(id, _)| id.clone())
    }

    /// Removes what a group has of deleted topics.
    pub fn forget_deleted_topics(&mut self, now: Now, id: &KafkaString) -> Vec<Effect> {
        // A dead group has its tombstones already.
        if self.groups.get(id).is_some_and(|group| !group.kind.is_dead()) {
            self.delete_outdated_offsets(now, id);
            self.with_kind(now, id, |group, context| group.on_topics_deleted(context));
        }
        self.take_effects()
    }

    pub(super) fn delete_outdated_offsets(&mut self, now: Now, id: &KafkaString) {
        let Some(group) = self.groups.get(id).filter(|_| self.known_topics.is_confirmed) else { return };
        let mut gone = Vec::new();
        for topic in group.offsets.topics() {
            let outdated = group.offsets.outdated(topic, self.known_topics.namesake(topic));
            gone.extend(outdated.into_iter().map(|partition| (topic.clone(), partition)));
        }
        if !gone.is_empty() {
            self.append_tombstones(now, id, gone, OnAppend::Removed, Scope::Offsets);
        }
    }
}
