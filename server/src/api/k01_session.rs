//! Converts the partitions of a Fetch to the keys of its session.
//!
//! This happens before authorization, so memory is bounded: the partitions of a topic share one copy of its name, and
//! no session keeps a name that is too long for a topic.

use std::sync::Arc;

use corelane_core::base::{LeaderEpoch, Monotonic, Offset, PartitionIndex, Uuid};
use corelane_core::fetch_session::{SessionCache, SessionFetch, SessionRequest, Wanted};
use corelane_core::limits::TOPIC_NAME_BYTES_MAX;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::FetchRequest;

use crate::request::handover::SessionKey;
use crate::storage::PartitionKey;

/// The session epoch of a fetch that wants no session.
const SESSIONLESS: i32 = -1;

/// Opens or continues the session of a request. The error is that of the whole response.
pub(super) fn begin(
    sessions: &mut SessionCache<SessionKey>,
    body: &FetchRequest,
    by_id: bool,
    is_of_follower: bool,
    now: Monotonic,
) -> Result<SessionFetch<SessionKey>, ErrorCode> {
    let mut epoch = body.session_epoch;
    if has_long_name(body) {
        if epoch > 0 {
            // The client repeats it as a full fetch, which gets an error for each such partition.
            sessions.end(body.session_id);
            return Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
        }
        epoch = SESSIONLESS;
    }
    let mut wanted = Vec::with_capacity(body.topics.iter().map(|topic| topic.partitions.len()).sum());
    for topic in &body.topics {
        let key = keys_of(&topic.topic, topic.topic_id, by_id);
        wanted.extend(topic.partitions.iter().map(|partition| {
            let options = Wanted {
                offset: Offset(partition.fetch_offset),
                bytes_max: partition.partition_max_bytes,
                current_epoch: LeaderEpoch(partition.current_leader_epoch),
                last_fetched_epoch: LeaderEpoch(partition.last_fetched_epoch),
                log_start: Offset(partition.log_start_offset),
            };
            (key(partition.partition), options)
        }));
    }
    let mut forgotten = Vec::new();
    for topic in body.forgotten_topics_data.iter().filter(|topic| topic.topic.len() <= TOPIC_NAME_BYTES_MAX) {
        forgotten.extend(topic.partitions.iter().copied().map(keys_of(&topic.topic, topic.topic_id, by_id)));
    }
    sessions.begin(SessionRequest { id: body.session_id, epoch, by_id, is_of_follower, wanted, forgotten }, now)
}

/// Whether a request has a name that is too long for a topic.
pub(super) fn has_long_name(body: &FetchRequest) -> bool {
    body.topics.iter().any(|topic| topic.topic.len() > TOPIC_NAME_BYTES_MAX)
}

/// Makes the keys of a topic's partitions. A key has no name if the client uses topic ids, and the id zero otherwise.
fn keys_of(name: &str, id: Uuid, by_id: bool) -> impl Fn(i32) -> SessionKey + use<> {
    let (name, topic): (Option<Arc<str>>, _) = if by_id { (None, id) } else { (Some(name.into()), Uuid::ZERO) };
    move |index| (name.clone(), PartitionKey { topic, index: PartitionIndex(index) })
}
