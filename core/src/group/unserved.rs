//! A group from the log whose protocol this broker does not support. Its records stay untouched. Clients can fetch its
//! offsets, but cannot join it, commit as a member or delete it.

use std::collections::BTreeSet;

use super::context::GroupContext;
use super::coordinator::GroupCoordinator;
use super::kind::{Committer, GroupKind, Reads, Retention};
use super::log_record::{OtherKind, OtherPart};
use super::message::detached_text;
use crate::base::Monotonic;
use crate::coordinator::LogRecord;
use crate::protocol::wire::EncodeError;
use crate::protocol::{ErrorCode, KafkaString};

#[derive(Debug)]
pub(super) struct UnservedGroup {
    id: KafkaString,
    kind: OtherKind,
    members: BTreeSet<KafkaString>,
}

impl GroupCoordinator {
    pub(super) fn replay_other(&mut self, kind: OtherKind, id: &KafkaString, part: OtherPart, exists: bool) {
        if part == OtherPart::Group && !exists {
            return self.replay_end::<UnservedGroup>(id);
        }
        let new = |id| UnservedGroup { id, kind, members: BTreeSet::new() };
        self.replay_part(id, exists, new, |group| match part {
            OtherPart::Member(member) if exists => _ = group.members.insert(detached_text(&member)),
            OtherPart::Member(member) => _ = group.members.remove(&member),
            OtherPart::Group | OtherPart::Detail => {}
        });
    }
}

impl GroupKind for UnservedGroup {
    fn id(&self) -> &KafkaString {
        &self.id
    }

    fn type_name(&self) -> &'static str {
        match self.kind {
            OtherKind::Streams => "streams",
        }
    }

    fn state_name(&self) -> &'static str {
        if self.is_empty() { "Empty" } else { "Unknown" }
    }

    fn member_count(&self) -> usize {
        self.members.len()
    }

    fn bytes(&self) -> usize {
        512 + 128 * self.members.len()
    }

    fn resume(&mut self, _: &mut GroupContext<'_>) {}

    fn wake(&self) -> Option<Monotonic> {
        None
    }

    fn on_time(&mut self, _: &mut GroupContext<'_>) {}

    fn check_commit(&mut self, _: &GroupContext<'_>, committer: &Committer<'_>) -> Result<(), ErrorCode> {
        if self.is_empty() && !committer.is_member() { Ok(()) } else { Err(ErrorCode::UNKNOWN_MEMBER_ID) }
    }

    fn check_offset_delete(&self) -> Result<(), ErrorCode> {
        if self.is_empty() { Ok(()) } else { Err(ErrorCode::NON_EMPTY_GROUP) }
    }

    fn read_topics(&self) -> Reads<'_> {
        Box::new(|_| false)
    }

    fn retention(&self) -> Retention {
        Retention::Unlimited
    }

    fn check_deletion(&self) -> Result<(), ErrorCode> {
        Err(if self.is_empty() { ErrorCode::GROUP_DELETION_FAILED } else { ErrorCode::NON_EMPTY_GROUP })
    }

    fn tombstones(&self) -> Vec<Result<LogRecord, EncodeError>> {
        Vec::new()
    }

    fn begin_deletion(&mut self) {}

    fn end_deletion(&mut self) {}

    fn is_dead(&self) -> bool {
        false
    }

    #[cfg(test)]
    fn assert_consistent(&self) {}
}
