//! Removal of offsets and groups: OffsetDelete, DeleteGroups and expiry.

use std::collections::BTreeSet;
use std::ops::Bound;

use corelane_core::base::PartitionIndex;
use corelane_core::compact::{CompactCollect, CompactSort};
use corelane_core::limits::{EXPIRY_LOOK_MAX, GROUP_APPENDS_MAX};
use corelane_core::protocol::messages::delete_groups_response::DeletableGroupResult;
use corelane_core::protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use corelane_core::protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::record::header::HEADER_BYTES;

use super::classic::ClassicGroup;
use super::context::{Draft, OffsetChange, OnAppend};
use super::coordinator::GroupCoordinator;
use super::kind::{GroupKind, Reads, Retention};
use super::log_record::{CommittedOffset, OffsetKey, offset_tombstone};
use super::message::{Answer, Request, RequestContext};
use crate::coordinator::{Now, RequestId};

/// The pause between two slices of the scan for expired offsets, which lets other work run.
const EXPIRY_PAUSE_MS: u64 = 1;

type TopicPartition = (KafkaString, PartitionIndex);

/// The records that get tombstones.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Offsets,
    /// The offsets and the group itself.
    Group,
}

impl GroupCoordinator {
    pub(super) fn delete_offsets(
        &mut self,
        now: Now,
        id: RequestId,
        origin: &RequestContext,
        request: OffsetDeleteRequest,
    ) {
        let read = match self.topics_that_are_read(&request) {
            Ok(read) => read,
            Err(code) => {
                let answer = Request::OffsetDelete(request).refuse(origin.version, code);
                return self.answer(id, answer);
            }
        };
        let Some(group) = self.groups.get(&request.group_id) else { return };
        let mut gone = Vec::new();
        let mut response = OffsetDeleteResponse::default();
        for topic in &request.topics {
            let is_read = read.contains(&topic.name);
            let code = if is_read { ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC } else { ErrorCode::NONE };
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let index = PartitionIndex(partition.partition_index);
                if !is_read && group.offsets.knows(&topic.name, index) {
                    gone.push((super::message::detached_text(&topic.name), index));
                }
                partitions.push(OffsetDeleteResponsePartition { partition_index: index.0, error_code: code });
            }
            response.topics.push(OffsetDeleteResponseTopic { name: topic.name.clone(), partitions });
        }
        // Each tombstone has a copy of the group's id, so a repeated partition must not get a second one.
        gone.compact_sort();
        gone.dedup();
        let group_id = request.group_id.clone();
        let answer = Answer::OffsetDelete(response);
        if gone.is_empty() {
            return self.answer(id, answer);
        }
        let on_append = OnAppend::Answer {
            id,
            answer: Box::new(answer),
            request: Box::new(Request::OffsetDelete(request)),
            version: origin.version,
        };
        self.append_tombstones(now, &group_id, gone, on_append, Scope::Offsets);
    }

    /// The topics of a request that the group reads.
    fn topics_that_are_read(&self, request: &OffsetDeleteRequest) -> Result<BTreeSet<KafkaString>, ErrorCode> {
        let reads = self.check_offset_delete(&request.group_id)?;
        Ok(request.topics.iter().map(|topic| &topic.name).filter(|name| reads(name)).cloned().collect_set())
    }

    fn check_offset_delete(&self, group_id: &str) -> Result<Reads<'_>, ErrorCode> {
        if group_id.is_empty() {
            return Err(ErrorCode::INVALID_GROUP_ID);
        }
        let group = self.living(group_id)?;
        group.check_offset_delete().map(|()| group.read_topics())
    }

    /// The group, unless it is missing or being deleted.
    fn living(&self, id: &str) -> Result<&dyn GroupKind, ErrorCode> {
        let group = self.groups.get(id).map(|group| &*group.kind);
        group.filter(|group| !group.is_dead()).ok_or(ErrorCode::GROUP_ID_NOT_FOUND)
    }

    pub(super) fn delete(&mut self, now: Now, id: RequestId, origin: &RequestContext, group_id: KafkaString) {
        if let Err(code) = self.living(&group_id).and_then(GroupKind::check_deletion) {
            let answer = Request::DeleteGroup(group_id).refuse(origin.version, code);
            return self.answer(id, answer);
        }
        if self.with_kind(now, &group_id, |group, context| group.defer_deletion(context, id)) == Some(false) {
            self.begin_deletion(now, &group_id, Some(id));
        }
    }

    /// Appends tombstones for all of a group's offsets, including in-flight ones, and last for the group itself.
    pub(super) fn begin_deletion(&mut self, now: Now, group_id: &KafkaString, request_id: Option<RequestId>) {
        let Some(group) = self.groups.get(group_id) else { return };
        let offsets = &group.offsets;
        let all = offsets
            .topics()
            .flat_map(|topic| offsets.partitions(topic).into_iter().map(|partition| (topic.clone(), partition)))
            .collect();
        self.with_any(now, group_id, |group, _| group.begin_deletion());
        self.append_tombstones(now, group_id, all, OnAppend::Deleted { request_id }, Scope::Group);
    }

    /// Appends tombstones for these offsets and, with [`Scope::Group`], for the group, in as many batches as needed.
    /// `on_append` belongs to the last batch.
    pub(super) fn append_tombstones(
        &mut self,
        now: Now,
        group_id: &KafkaString,
        gone: Vec<TopicPartition>,
        on_append: OnAppend,
        scope: Scope,
    ) {
        let mut drafts = vec![(Ok(Vec::new()), Vec::new())];
        let mut bytes = HEADER_BYTES;
        let offsets = gone.into_iter().map(|(topic, partition)| {
            let key = OffsetKey { group: group_id.clone(), topic: topic.clone(), partition };
            (offset_tombstone(&key), Some(OffsetChange { topic, partition, committed: None }))
        });
        let tombstones =
            self.groups.get(group_id).filter(|_| scope == Scope::Group).map(|group| group.kind.tombstones());
        let group = tombstones.into_iter().flatten().map(|record| (record, None));
        for (record, change) in offsets.chain(group) {
            let size = record.as_ref().map_or(0, |record| record.size_bytes_max());
            if bytes + size > self.settings.batch_bytes_max && bytes > HEADER_BYTES {
                drafts.push((Ok(Vec::new()), Vec::new()));
                bytes = HEADER_BYTES;
            }
            bytes += size;
            let Some((records, changes)) = drafts.last_mut() else { continue };
            match (records.as_mut(), record) {
                (Ok(records), Ok(record)) => records.push(record),
                (Ok(_), Err(error)) => *records = Err(error),
                (Err(_), _) => {}
            }
            changes.extend(change);
        }
        let last = drafts.pop();
        for (records, changes) in drafts {
            self.begin_append(now, group_id, Draft { records, producer: None, changes, on_append: OnAppend::Removed });
        }
        if let Some((records, changes)) = last {
            self.begin_append(now, group_id, Draft { records, producer: None, changes, on_append });
        }
    }

    /// Handles the result of the last append of a group's deletion.
    pub(super) fn deleted(
        &mut self,
        now: Now,
        id: &KafkaString,
        request_id: Option<RequestId>,
        result: Result<(), ErrorCode>,
    ) {
        let code = match result {
            Ok(()) => {
                // Offsets remain if an earlier batch of tombstones failed.
                let is_empty = self.groups.get(id).is_none_or(|group| group.offsets.is_empty());
                // This empty placeholder is dropped once it has no offsets and no appends in flight.
                let nothing = ClassicGroup::new(super::message::detached_text(id), now.wall);
                self.set_kind(id, Box::new(nothing));
                if is_empty { ErrorCode::NONE } else { ErrorCode::COORDINATOR_NOT_AVAILABLE }
            }
            Err(code) => {
                self.with_any(now, id, |group, _| group.end_deletion());
                code
            }
        };
        if let Some(request_id) = request_id {
            let result = DeletableGroupResult { group_id: id.clone(), error_code: code };
            self.answer(request_id, Answer::DeleteGroup(result));
        }
    }

    /// Looks for offsets that have expired, some groups at a time.
    pub(super) fn expire(&mut self, now: Now) {
        let from = self.expiry_from.take().map_or(Bound::Unbounded, Bound::Excluded);
        let ids: Vec<_> =
            self.groups.range((from, Bound::Unbounded)).take(EXPIRY_LOOK_MAX).map(|(id, _)| id.clone()).collect();
        let is_last = ids.len() < EXPIRY_LOOK_MAX;
        let mut looked = 0;
        for id in &ids {
            if self.append_count() >= GROUP_APPENDS_MAX {
                break;
            }
            looked += 1 + self.groups.get(id).map_or(0, |group| group.offsets.count());
            self.expire_group(now, id);
            self.expiry_from = Some(id.clone());
            if looked >= EXPIRY_LOOK_MAX {
                break;
            }
        }
        let is_done = is_last && (ids.is_empty() || self.expiry_from.as_ref() == ids.last());
        let wait_ms = if is_done { self.settings.retention_check_interval_ms } else { EXPIRY_PAUSE_MS };
        if is_done {
            self.expiry_from = None;
        }
        self.expiry_at = now.monotonic.plus_ms(wait_ms.max(1));
    }

    fn expire_group(&mut self, now: Now, id: &KafkaString) {
        if self.groups.get(id).is_none_or(|group| group.kind.is_dead()) {
            return;
        }
        // An earlier append of their tombstones may have failed.
        self.delete_outdated_offsets(now, id);
        let Some(group) = self.groups.get(id) else { return };
        let since = match group.kind.retention() {
            Retention::Unlimited => return,
            Retention::SinceCommit => None,
            Retention::SinceEmpty(since) => Some(since),
        };
        let is_over = |committed: &CommittedOffset| {
            let by_retention = || since.unwrap_or(committed.committed_at) + self.settings.offsets_retention_ms;
            committed.expires_at.unwrap_or_else(by_retention) <= now.wall
        };
        let mut gone = Vec::new();
        let mut is_all = group.in_flight == 0 && !group.offsets.has_open_transactions();
        for (topic, partitions) in group.offsets.committed() {
            for (partition, stored) in partitions {
                if is_over(&stored.committed)
                    && !group.offsets.is_in_flight(topic, *partition)
                    && !group.offsets.is_unstable(topic, *partition)
                {
                    gone.push((topic.clone(), *partition));
                } else {
                    is_all = false;
                }
            }
        }
        if !gone.is_empty() {
            // Subscriptions are checked last, because decoding them is slow and offsets in use are rarely old enough to
            // get here.
            let before = gone.len();
            let reads = group.kind.read_topics();
            gone.retain(|(topic, _)| !reads(topic));
            is_all &= gone.len() == before;
        }
        if is_all && group.kind.is_empty() {
            self.begin_deletion(now, id, None);
        } else if !gone.is_empty() {
            self.append_tombstones(now, id, gone, OnAppend::Removed, Scope::Offsets);
        }
    }
}
