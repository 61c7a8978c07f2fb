//! The quota on changes of the metadata (KIP-599): partitions that a client makes or deletes.
//!
//! Versions of requests whose clients know the error get it for each topic that is too much. To older clients everything is
//! granted, and they wait afterwards. In a cluster the controllers decide on this.

use std::collections::BTreeSet;

use corelane_core::protocol::{ApiError, ErrorCode};
use corelane_core::quota::{ClientLimit, QuotaKind};

use super::state::Quotas;
use crate::request::Request;
use crate::shard::ShardSys;
use crate::shard::calls::Permit;

fn limit<S: ShardSys>(quotas: &Quotas<S>, request: &Request) -> Option<ClientLimit> {
    let meter = request.meter.as_deref()?;
    quotas.shard.catalog().image.quotas.of_client(QuotaKind::ControllerMutation, &meter.user, &meter.client_id)
}

/// Whether the client of a request has such a quota.
pub(crate) fn are_limited<S: ShardSys>(quotas: &Quotas<S>, request: &Request) -> bool {
    limit(quotas, request).is_some()
}

/// Counts changes of topics, each with the number of partitions that come or go. Gives those that may not be made, which only
/// versions from `strict_since` on are told.
pub(crate) async fn refused<S: ShardSys, T: Ord>(
    quotas: &Quotas<S>,
    request: &Request,
    strict_since: i16,
    changes: Vec<(T, usize)>,
) -> BTreeSet<T> {
    let (Some(limit), Some(meter)) = (limit(quotas, request), &request.meter) else { return BTreeSet::new() };
    let counts = changes.iter().map(|(_, partitions)| u32::try_from(*partitions).unwrap_or(u32::MAX)).collect();
    let is_strict = request.version >= strict_since;
    let permits = quotas.shard.call(quotas.keeper_of(&limit), Permit(limit, counts, is_strict)).await;
    meter.owes(permits.wait_ms);
    let refused = changes.into_iter().zip(permits.is_permitted).filter(|(_, is_permitted)| !is_permitted);
    refused.map(|((topic, _), _)| topic).collect()
}

/// Counts partitions that were made without having been asked for. They may be too many, and the client waits afterwards.
pub(crate) async fn count<S: ShardSys>(quotas: &Quotas<S>, request: &Request, partitions: usize) {
    refused(quotas, request, i16::MAX, vec![((), partitions)]).await;
}

/// The answer to a change that is too much, in Kafka's words.
pub(crate) fn refusal() -> ApiError {
    ApiError::new(ErrorCode::THROTTLING_QUOTA_EXCEEDED, "The throttling quota has been exceeded.")
}
