//! The offsets of a deleted topic never reach the next topic of its name, and no other offsets go with them.

use corelane_core::base::{ProducerId, TopicId, Uuid};
use corelane_core::protocol::records::RemoveTopicRecord;

use super::consumer::id_of;
use super::offsets::commit_in_transaction;
use super::*;

fn removal(topic_id: TopicId) -> MetadataRecord {
    MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id })
}

/// The records that replace the first topic `t` by the second.
fn recreation() -> [MetadataRecord; 2] {
    [removal(id_of(1)), MetadataRecord::topic("t", id_of(2))]
}

impl Broker {
    fn with_topic() -> Self {
        let mut broker = Self::new();
        broker.metadata_records([MetadataRecord::topic("t", id_of(1))]);
        broker.confirm();
        broker
    }

    pub(super) fn forget_deleted_topics(&mut self) {
        let mut after = None;
        while let Some(id) = self.coordinator.group_after(after) {
            let effects = self.coordinator.forget_deleted_topics(self.now(), &id);
            after = Some(id);
            self.perform(effects);
        }
    }

    /// A controller confirms the broker's metadata.
    fn confirm(&mut self) {
        self.coordinator.note_current(&self.metadata);
        self.forget_deleted_topics();
    }

    /// Deletes the offsets of all topics, and leaves a coordinator that takes any name again.
    pub(super) fn delete_all_topics(&mut self) {
        let known = std::mem::take(&mut self.coordinator.known_topics);
        let mut empty = MetadataImage::default();
        empty.position.end_offset = Offset(1);
        self.coordinator.note_current(&Arc::new(empty));
        self.forget_deleted_topics();
        self.coordinator.known_topics = known;
    }

    /// The image after these records, which this shard has not applied.
    fn image_after(&self, records: impl IntoIterator<Item = MetadataRecord>) -> Arc<MetadataImage> {
        let mut image = (*self.metadata).clone();
        for record in records {
            apply(&mut image, &record).unwrap();
            image.position.end_offset = image.position.end_offset.plus(1);
        }
        Arc::new(image)
    }

    /// Commits for the topic `t` of this id.
    fn commit_by_id(&mut self, topic_id: TopicId, offset: i64) -> u64 {
        let mut request = commit_request(-1, "", "t", offset);
        request.topics[0].topic_id = topic_id;
        self.send(10, Request::OffsetCommit(request))
    }

    /// As `fetch`, while the log still has an offset that no client may see.
    fn visible_offset(&self) -> i64 {
        let topic = OffsetFetchRequestTopics { name: "t".into(), partition_indexes: vec![0], ..Default::default() };
        let group = OffsetFetchRequestGroup { group_id: "g".into(), topics: Some(vec![topic]), ..Default::default() };
        self.coordinator.fetched(&group, false).topics[0].partitions[0].committed_offset
    }

    /// The topics in the answer to a fetch of all offsets, and in the metrics.
    fn listed_topics(&self) -> [usize; 2] {
        let group = OffsetFetchRequestGroup { group_id: "g".into(), topics: None, ..Default::default() };
        let fetched = self.coordinator.fetched(&group, false).topics.len();
        [fetched, self.coordinator.progress_after(None).map_or(0, |group| group.committed.len())]
    }
}

#[test]
fn offsets_of_deleted_topics_go_with_them() {
    let mut broker = Broker::with_topic();
    broker.commit_by_id(id_of(1), 5);
    broker.metadata_records([MetadataRecord::topic("u", id_of(3)), removal(id_of(3))]);
    broker.forget_deleted_topics();
    assert_eq!((broker.fetch("t"), broker.listed_topics()), (5, [1, 1]));
    broker.metadata_records([removal(id_of(1))]);
    assert_eq!((broker.visible_offset(), broker.listed_topics()), (-1, [0, 0]), "before the tombstone");
    broker.forget_deleted_topics();
    assert_eq!(broker.crash(0).offsets, 0);
}

#[test]
fn a_commit_that_a_slower_shard_has_checked_is_refused() {
    let mut broker = Broker::with_topic();
    broker.metadata_records(recreation());
    let id = broker.commit_by_id(id_of(1), 5);
    assert_eq!((broker.committed(id), broker.fetch("t")), (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, -1));
}

#[test]
fn a_commit_that_a_faster_shard_has_checked_outlasts_the_deletion() {
    let mut broker = Broker::with_topic();
    broker.commit_by_id(id_of(1), 100);
    let newest = broker.image_after(recreation());
    broker.coordinator.note_newest(&newest);
    broker.acks_at_once = false;
    broker.commit_by_id(id_of(2), 5);
    broker.metadata_records([removal(id_of(1))]);
    broker.forget_deleted_topics();
    broker.acknowledge();
    assert_eq!(broker.fetch("t"), 5);
}

#[test]
fn a_load_finds_a_deletion_that_no_coordinator_has_seen() {
    for is_transactional in [false, true] {
        let mut broker = Broker::with_topic();
        if is_transactional {
            commit_in_transaction(&mut broker, 9, "t", 5);
        } else {
            broker.commit_by_id(id_of(1), 5);
        }
        broker.metadata = broker.image_after(recreation());
        assert_eq!(broker.crash(0).offsets, 1);
        broker.coordinator.on_end_marker(ProducerId(9), true, Offset(100));
        assert_eq!(broker.visible_offset(), -1);
        broker.confirm();
        assert_eq!(broker.crash(0).offsets, 0);
    }
}

#[test]
fn a_load_deletes_nothing_by_metadata_that_may_be_old() {
    for topic_id in [id_of(2), Uuid::ZERO] {
        let mut broker = Broker::new();
        broker.commit_by_id(topic_id, 5);
        broker.metadata_records([MetadataRecord::topic("u", id_of(3))]);
        broker.crash(0);
        broker.forget_deleted_topics();
        broker.metadata_records([MetadataRecord::topic("t", id_of(2))]);
        broker.confirm();
        assert_eq!(broker.fetch("t"), 5);
    }
}

#[test]
fn an_offset_without_a_topic_id_goes_only_on_proof() {
    let loaded = |topic: &str| {
        let mut broker = Broker::new();
        broker.commit_by_id(Uuid::ZERO, 5);
        broker.metadata_records([MetadataRecord::topic(topic, id_of(1))]);
        broker.crash(0);
        broker.confirm();
        broker
    };
    assert_eq!(loaded("u").crash(0).offsets, 0, "no topic has its name");
    let mut broker = loaded("t");
    assert_eq!(broker.fetch("t"), 5);
    broker.metadata_records(recreation());
    broker.forget_deleted_topics();
    assert_eq!(broker.crash(0).offsets, 0);
}

#[test]
fn what_a_transaction_or_an_append_would_commit_goes_with_the_topic() {
    let mut broker = Broker::with_topic();
    commit_in_transaction(&mut broker, 9, "t", 5);
    broker.acks_at_once = false;
    broker.commit_by_id(id_of(1), 6);
    broker.metadata_records([removal(id_of(1))]);
    broker.forget_deleted_topics();
    broker.acknowledge();
    assert_eq!(broker.crash(0).offsets, 0);
}

#[test]
fn a_failed_tombstone_is_written_again() {
    let mut broker = Broker::with_topic();
    broker.commit_by_id(id_of(1), 5);
    broker.acks_at_once = false;
    broker.metadata_records(recreation());
    broker.forget_deleted_topics();
    broker.complete_append(Err(ErrorCode::KAFKA_STORAGE_ERROR));
    assert_eq!((broker.visible_offset(), broker.coordinator.offset_count), (-1, 1));
    broker.acks_at_once = true;
    broker.pass(broker.settings.retention_check_interval_ms);
    assert_eq!(broker.crash(0).offsets, 0);
}

#[test]
fn a_topic_may_be_deleted_while_its_readers_are() {
    let mut broker = Broker::with_topic();
    broker.commit_by_id(id_of(1), 5);
    broker.acks_at_once = false;
    let id = broker.delete();
    broker.metadata_records([removal(id_of(1))]);
    broker.forget_deleted_topics();
    broker.acks_at_once = true;
    broker.acknowledge();
    assert_eq!(broker.deleted(id), ErrorCode::NONE);
    assert_eq!(broker.list(), []);
}
