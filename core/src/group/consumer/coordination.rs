//! The methods of the coordinator that serve groups of the consumer protocol.

use std::sync::Arc;

use super::pattern_search::Match;
use super::{ConsumerGroup, PatternMatches, PatternSearch, check, refused_heartbeat};
use crate::coordinator::{Now, RequestId};
use crate::group::classic::State;
use crate::group::context::{GroupContext, Step, Waiting};
use crate::group::coordinator::{Group, GroupCoordinator, Kind};
use crate::group::log_record::group_tombstone;
use crate::group::message::{Answer, Effect, RequestContext, detached_text};
use crate::limits::GROUPS_MAX;
use crate::protocol::messages::{ConsumerGroupHeartbeatRequest, consumer_group_describe_response};
use crate::protocol::{ApiError, ErrorCode, KafkaString};

impl GroupCoordinator {
    /// The search whose result a heartbeat needs as [`RequestContext::matches`].
    #[must_use]
    pub fn pattern_search(
        &self,
        now: Now,
        origin: &RequestContext,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> PatternSearch {
        let context = GroupContext::new(now, &self.settings, &self.metadata, &self.history);
        let new_group = ConsumerGroup::new(KafkaString::EMPTY);
        let group = match self.groups.get(&request.group_id).map(|group| &group.kind) {
            Some(Kind::Consumer(group)) => group,
            _ => &new_group,
        };
        let searches =
            if request.member_epoch < 0 { Vec::new() } else { group.searches_for(&context, origin, request) };
        let has_new_pattern = searches.iter().any(|search| !group.patterns.contains_key(&search.result.text));
        PatternSearch::new(Arc::clone(&self.metadata), searches, has_new_pattern)
    }

    /// Applies the result of a search that its heartbeat may not have waited for. The group's next heartbeat acts on
    /// it.
    pub fn take_matches(&mut self, now: Now, group_id: &KafkaString, matches: &PatternMatches) -> Vec<Effect> {
        self.with_consumer(now, group_id, |group, context| {
            // The sender of that heartbeat has not been checked for membership.
            let counts =
                |found: &&Match| found.basis.viewer.as_ref().is_none_or(|it| group.subscribes(it, &found.text));
            let matches = PatternMatches(matches.0.iter().filter(counts).cloned().collect());
            group.take_matches(context, &matches);
        });
        self.take_effects()
    }

    pub(in super::super) fn consumer_heartbeat(
        &mut self,
        now: Now,
        id: RequestId,
        origin: &RequestContext,
        request: &ConsumerGroupHeartbeatRequest,
    ) {
        if let Err(error) = self.check_consumer_heartbeat(now, origin, request) {
            return self.answer(id, Answer::ConsumerGroupHeartbeat(refused_heartbeat(error)));
        }
        self.with_consumer(now, &request.group_id, |group, context| group.heartbeat(context, id, origin, request));
    }

    /// Validates a heartbeat and ensures that its group uses the consumer protocol. A join may create or convert the
    /// group.
    fn check_consumer_heartbeat(
        &mut self,
        now: Now,
        origin: &RequestContext,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<(), ApiError> {
        check(&self.settings, origin.version, request)?;
        let group_id = &request.group_id;
        let joins = request.member_epoch == 0;
        if joins && self.bytes > self.settings.state_bytes_max {
            let message = "This coordinator holds as many groups and members as it may.";
            return Err(ApiError::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message));
        }
        let not_found =
            |what: &str| Err(ApiError::new(ErrorCode::GROUP_ID_NOT_FOUND, format!("Group {group_id} {what}")));
        match self.groups.get(group_id).map(|group| (&group.kind, group.is_recorded || group.in_flight > 0)) {
            Some((Kind::Consumer(_), _)) => Ok(()),
            // Pending members do not count, so the group is empty.
            Some((Kind::Classic(group), may_be_recorded)) if joins && group.state == State::Empty => {
                let tombstone = may_be_recorded.then(|| group_tombstone(group_id));
                self.convert(now, group_id, tombstone.into_iter().collect(), |id, _| {
                    Kind::Consumer(Box::new(ConsumerGroup::new(id)))
                });
                Ok(())
            }
            Some((Kind::Classic(group), may_be_recorded)) if joins => {
                let context = GroupContext::new(now, &self.settings, &self.metadata, &self.history);
                let Some(next) = ConsumerGroup::of_classic(&context, group) else {
                    return not_found("is not a consumer group.");
                };
                self.upgrade(now, group_id, may_be_recorded, next);
                Ok(())
            }
            Some(_) => not_found("is not a consumer group."),
            None if !joins => not_found("not found."),
            None if self.groups.len() >= GROUPS_MAX => {
                let message = "This coordinator has as many groups as it may.";
                Err(ApiError::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message))
            }
            None => {
                let id = detached_text(group_id);
                let group = Group::new(Kind::Consumer(Box::new(ConsumerGroup::new(id.clone()))));
                self.bytes += group.bytes();
                self.groups.insert(id, group);
                Ok(())
            }
        }
    }

    /// Replaces a classic group by its upgraded form. Members that wait for a rebalance are told to rejoin.
    fn upgrade(&mut self, now: Now, id: &KafkaString, may_be_recorded: bool, next: ConsumerGroup) {
        let metadata = Arc::clone(&self.metadata);
        let mut context = GroupContext::new(now, &self.settings, &metadata, &self.history);
        if let Some(Kind::Classic(group)) = self.groups.get_mut(id).map(|group| &mut group.kind) {
            let before = group.bytes();
            group.disband(&mut context, ErrorCode::REBALANCE_IN_PROGRESS);
            self.bytes = self.bytes - before + group.bytes();
        }
        for step in context.steps {
            if let Step::Answer(request_id, answer) = step {
                self.answer(request_id, answer);
            }
        }
        let tombstone = may_be_recorded.then(|| group_tombstone(id));
        self.convert(now, id, tombstone.into_iter().collect(), |_, _| Kind::Consumer(Box::new(next)));
    }

    pub(in super::super) fn describe_consumer(&mut self, now: Now, id: RequestId, group_id: KafkaString) {
        let described = self.with_consumer(now, &group_id, |group, context| group.describe(context));
        let answer = described.unwrap_or_else(|| {
            let what = if self.groups.contains_key(&group_id) { "is not a consumer group." } else { "not found." };
            consumer_group_describe_response::DescribedGroup {
                error_code: ErrorCode::GROUP_ID_NOT_FOUND,
                error_message: Some(format!("Group {group_id} {what}").into()),
                group_id,
                ..Default::default()
            }
        });
        self.answer(id, Answer::DescribeConsumerGroup(answer));
    }

    /// Sends an answer once all in-flight appends of the group are in the log.
    pub(in super::super) fn answer_when_written(&mut self, id: &KafkaString, waiting: Waiting) {
        let group = self.groups.get(id);
        let last = group.filter(|group| group.in_flight > 0).map(|group| group.last_append);
        let is_written = group.is_none_or(|group| !matches!(&group.kind, Kind::Consumer(group) if !group.is_written()));
        match last.and_then(|last| self.appends.get_mut(last)) {
            // The write that was just attempted failed before it reached the log.
            _ if !is_written => self.answer(waiting.request_id, waiting.error_answer(ErrorCode::UNKNOWN_SERVER_ERROR)),
            Some(pending) => pending.waiting.push(waiting),
            None => self.answer(waiting.request_id, *waiting.answer),
        }
    }

    /// Fails all answers that wait for the group's appends, because one of those appends has failed.
    pub(in super::super) fn refuse_waiting(&mut self, id: &KafkaString, code: ErrorCode) {
        let of_group = self.appends.changes_mut().filter(|pending| pending.group == *id);
        let refused: Vec<_> = of_group.flat_map(|pending| pending.waiting.drain(..)).collect();
        for waiting in refused {
            self.answer(waiting.request_id, waiting.error_answer(code));
        }
    }
}
