//! The controller mutation quota (KIP-599), which limits the partitions that a client creates or deletes.
//!
//! Request versions that know the error get it for each topic over the quota. Older clients are granted everything, and
//! are throttled afterwards. The node with the controller enforces this quota.

use std::collections::BTreeSet;

use corelane_core::compact::CompactCollect;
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

/// Charges topic changes, each with its number of created or deleted partitions. Returns the rejected topics. Versions
/// below `strict_since` are never rejected.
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
    refused.map(|((topic, _), _)| topic).collect_set()
}

/// Charges auto-created partitions. They are never rejected, but the client may be throttled afterwards.
pub(crate) async fn count<S: ShardSys>(quotas: &Quotas<S>, request: &Request, partitions: usize) {
    refused(quotas, request, i16::MAX, vec![((), partitions)]).await;
}

/// The error for a change over the quota, with Kafka's message.
pub(crate) fn quota_exceeded() -> ApiError {
    ApiError::new(ErrorCode::THROTTLING_QUOTA_EXCEEDED, "The throttling quota has been exceeded.")
}
