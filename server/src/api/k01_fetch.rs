//! Fetch: brings the connection's [subscription](crate::subscription) up to date, waits for more records if there are
//! too few, and reads them.
//!
//! An owner gives a plan: file, position and length. The shard of the connection reads the records, just before it
//! sends them, from the file or from the tail cache.

use corelane_core::base::{BrokerEpoch, Monotonic, NodeId};
use corelane_core::fetch_session::SessionFetch;
use corelane_core::limits::{
    CROWDED_FETCH_WAIT_MS_MAX, FETCH_SESSION_ERRORS_MAX, LIGHT_PARTITIONS_MAX, NOTICE_FETCH_MIN_BYTES_MAX,
};
use corelane_core::protocol::messages::{FetchRequest, FetchResponse};
use corelane_core::protocol::{ErrorCode, KafkaString};

use super::k01_records::{ReadPartition, read_found};
use super::k01_response::respond;
use super::k01_routing::FetchRouter;
use super::{HandlerResult, READ_COMMITTED, k01_session, k01_traffic};
use crate::failover::forced_refresh;
use crate::replication::throttling;
use crate::request::handover::SessionKey;
use crate::request::pacer::in_steps;
use crate::request::{Request, ServeError};
use crate::services::Services;
use crate::shard::notices::Reader;
use crate::shard::{Shard, ShardSys};
use crate::storage::ReadResult;
use crate::subscription::reading::Lease;
use crate::subscription::table::Taken;

/// First version that names topics by id.
const VERSION_WITH_TOPIC_IDS: i16 = 13;
/// First version whose consumers may read from any replica (KIP-392).
const VERSION_WITH_ANY_REPLICA: i16 = 11;
/// The largest request that a shard decodes itself. Clients without a session repeat all their partitions each time.
const DECODED_BYTES_MAX: usize = 64 * 1024;

/// A request that has changed its session.
struct Begun {
    /// Its partitions are in `fetch`.
    body: FetchRequest,
    fetch: Result<SessionFetch<SessionKey>, ErrorCode>,
    has_long_name: bool,
    now: Monotonic,
}

/// Decodes a request and applies it to its session. This waits only for turns and for a helper thread.
async fn begin<S: ShardSys>(services: &Services<S>, request: &Request) -> Result<Begun, ServeError> {
    let sys = &services.shard.sys;
    let mut body: FetchRequest = if request.bytes() > DECODED_BYTES_MAX {
        Box::pin(request.decode_wide(sys)).await?
    } else {
        request.decode()?
    };
    let now = sys.now();
    let is_of_follower = replica(&body).is_some();
    let by_id = request.version >= VERSION_WITH_TOPIC_IDS;
    if is_of_follower && (body.session_epoch == 0 || !request.peer.is_follower.get()) {
        request.peer.is_follower.set(services.security.access(request).may_follow());
    }
    let is_privileged = is_of_follower && body.session_epoch == 0 && request.peer.is_follower.get();
    let has_long_name = k01_session::has_long_name(&body);
    let fetch = k01_session::begin(sys, &services.fetches.sessions, &mut body, by_id, is_privileged, now).await;
    Ok(Begun { body, fetch, has_long_name, now })
}

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    // Order: the next request of the connection may continue or close the session.
    request.peer.blocks_next_request.set(true);
    let begun = begin(services, request).await;
    request.peer.blocks_next_request.set(false);
    let Begun { mut body, fetch, has_long_name, now } = begun?;
    let mut fetch = match fetch {
        Ok(fetch) => fetch,
        Err(code) => return request.respond(&FetchResponse { error_code: code, ..Default::default() }),
    };
    let shard = &services.shard;
    let sessions = &services.fetches.sessions;
    let is_of_follower = replica(&body).is_some();
    if request.peer.has_awaited_memory.take() {
        body.max_wait_ms = body.max_wait_ms.min(CROWDED_FETCH_WAIT_MS_MAX);
    }

    let forces_refresh = !is_of_follower
        && services.failover.is_refresh_due(&request.peer)
        && forced_refresh::suits_consumer(&request.peer.software(), request.version);
    let deadline = if forces_refresh { now } else { now.plus_ms(u64::try_from(body.max_wait_ms).unwrap_or(0)) };
    let quota_bytes = if is_of_follower { usize::MAX } else { services.quotas.fetch_bytes_max(request) };
    let bytes_max = usize::try_from(body.max_bytes).unwrap_or(0).min(shard.settings.fetch_bytes_max()).min(quota_bytes);
    let bytes_min = u64::try_from(body.min_bytes).unwrap_or(0).min(bytes_max as u64);
    let lease = Lease::take(&services.fetches, &request.peer, reader(shard, request, &body, bytes_max));
    let router = || FetchRouter::new(services, request, is_of_follower);
    let (mut read, reservation) = loop {
        lease.subscribe(&mut fetch).await;
        if forces_refresh {
            lease.subscription.table.borrow_mut().touch_all();
        }
        lease.find(router, services.security.logs_each_decision(), bytes_min, deadline).await;
        request.peer.affinity.note(lease.subscription.table.borrow().owners());
        let mut read = lease.take_results(fetch.is_full(), ReadPartition::new).await;
        k01_session::sort(&shard.sys, sessions, &fetch, &mut read).await;
        let reservation = read_found(shard, &lease, &mut read, bytes_max, request.version).await;
        lease.pace().await;
        if !skip_unconvertible(&mut fetch, &read) {
            break (read, reservation);
        }
        shard.sys.yield_now().await;
    };
    if forces_refresh {
        force_refresh(services, request, &mut read);
    }
    // Any client can name partitions that it cannot read, so a subscription with many errors is not kept.
    let errors = read.iter().filter(|partition| !partition.taken.result.error.is_none()).count();
    let errors_max = FETCH_SESSION_ERRORS_MAX.min(lease.subscription.table.borrow().len() / 2);
    let is_worth_keeping = !has_long_name && !forces_refresh && errors <= errors_max;
    if !is_of_follower && request.meter.is_some() && services.quotas.holds_back(request, response_bytes(&read)).await {
        lease.end(is_worth_keeping);
        // As in Kafka, the session stays as it was, and none begins.
        let session_id = if fetch.is_full() { 0 } else { body.session_id };
        return request.respond(&FetchResponse { session_id, ..Default::default() });
    }
    if is_of_follower {
        shard.counters.requests.is_of_follower(request.version);
    }
    in_steps(&shard.sys, read.len(), |step| count(shard, &read[step], is_of_follower)).await;
    let finished = k01_session::finish(&shard.sys, sessions, &mut fetch, &mut read).await;
    lease.subscription.session.set(finished.version);
    lease.end(is_worth_keeping);
    request.peer.fetch_session.set(finished.id);
    free(&shard.sys, &mut fetch.wanted).await;
    free(&shard.sys, &mut fetch.forgotten).await;
    if read.len() > LIGHT_PARTITIONS_MAX {
        shard.sys.pace().await;
    }
    respond(shard, request, finished.id, body.isolation_level == READ_COMMITTED, read, reservation).await
}

async fn free<T>(sys: &impl ShardSys, items: &mut Vec<T>) {
    in_steps(sys, items.len(), |step| items.truncate(items.len() - step.len())).await;
}

/// Refuses one partition, so that the client [asks for metadata](crate::failover::clients). A hint at the leader would
/// spare it that. The subscription takes the records for delivered, so it must not be kept.
fn force_refresh<S: ShardSys>(services: &Services<S>, request: &Request, read: &mut [ReadPartition<S::File>]) {
    let served = read.iter_mut().filter(|partition| partition.taken.result.error.is_none());
    if let Some(partition) = served.min_by_key(|partition| partition.records.len()) {
        let key = partition.taken.key.clone();
        let wanted = partition.taken.wanted;
        let result = ReadResult::failed(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        *partition = ReadPartition::new(Taken { key, wanted, partition: None, result });
    }
    services.failover.note_informed(&request.peer);
}

fn reader<S: ShardSys>(shard: &Shard<S>, request: &Request, body: &FetchRequest, bytes_max: usize) -> Reader {
    let replica = replica(body);
    let reads_by_rack = shard.settings.config.cluster.reads_by_rack;
    let has_rack = reads_by_rack && replica.is_none() && !body.rack_id.is_empty();
    Reader {
        version: request.version,
        committed_only: body.isolation_level == READ_COMMITTED,
        from_any_replica: replica.is_none() && request.version >= VERSION_WITH_ANY_REPLICA,
        replica,
        rack: has_rack.then(|| KafkaString::copied(&body.rack_id)),
        bytes_max: i32::try_from(bytes_max).unwrap_or(i32::MAX),
        takes_records: body.min_bytes <= NOTICE_FETCH_MIN_BYTES_MAX,
    }
}

/// The follower that sent the request; `None` for a consumer.
fn replica(body: &FetchRequest) -> Option<(NodeId, Option<BrokerEpoch>)> {
    let state = &body.replica_state;
    if state.replica_id >= 0 {
        let epoch = Some(state.replica_epoch).filter(|epoch| *epoch >= 0);
        return Some((NodeId(state.replica_id), epoch.map(BrokerEpoch)));
    }
    (body.replica_id >= 0).then_some((NodeId(body.replica_id), None))
}

/// Advances the offsets of an old client past batches that convert to no message, which it would otherwise fetch for
/// ever. Returns whether there were any. Such a client has no session.
fn skip_unconvertible<File>(fetch: &mut SessionFetch<SessionKey>, read: &[ReadPartition<File>]) -> bool {
    let mut any = false;
    for ((_, wanted), partition) in fetch.wanted.iter_mut().zip(read) {
        if let Some(next) = partition.skip_to.filter(|next| *next > wanted.offset) {
            wanted.offset = next;
            any = true;
        }
    }
    any
}

/// Estimates the size of the response. Partitions without records are small and mostly omitted, so they are ignored.
fn response_bytes<File>(read: &[ReadPartition<File>]) -> usize {
    const PARTITION_BYTES: usize = 40;
    let records = read.iter().map(|partition| partition.records.len()).filter(|bytes| *bytes > 0);
    records.map(|bytes| bytes + PARTITION_BYTES).sum()
}

/// Counts the records of a response, for the metrics and the throttle of followers.
fn count<S: ShardSys>(shard: &Shard<S>, read: &[ReadPartition<S::File>], is_of_follower: bool) {
    let with_records = read.iter().filter(|partition| !partition.records.is_empty());
    let sent = with_records.filter_map(|partition| Some((partition.taken.partition?, partition.records.len())));
    if is_of_follower {
        throttling::count_sent(shard, sent.clone());
    }
    k01_traffic::count(shard, sent, is_of_follower);
}
