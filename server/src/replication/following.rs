//! The follower's side of replication: one connection and one fetch loop for each leader.
//!
//! Copies get a second connection. Their old records come from the leader's disk, and a response waits for its slowest
//! partition. A partition is always in one fetcher only, and changes it in memory, between two steps. The leader may
//! already wait for it then, so the live connection makes no long polls while copies are fetched.
//! Topics with large fetches get [a third connection](super::bulk).
//!
//! A connection belongs to one registration of its leader, and lasts while that broker leads a partition here. A broker
//! that vanishes closes no connection, so only the metadata shows in time that a request will get no response.

use std::collections::BTreeSet;
use std::io;
use std::rc::Rc;

use corelane_core::base::{BrokerEpoch, LeaderEpoch, NodeId};
use corelane_core::compact::CompactCollect;
use corelane_core::limits::{
    FETCH_CODED_PARTITIONS_MAX, FETCH_STEP_PARTITIONS, REPLICA_BACKOFF_MS_MIN, REPLICA_FETCH_BYTES_MAX,
    REPLICA_RESPONSE_BYTES_MIN, REPLICA_RESPONSE_MS_MAX, REPLICA_STEP_WAIT_MS_MAX, REPLICA_TIMEOUT_MS,
    REPLICA_UNSTORED_RESPONSES_MAX, RESUME_INTERVAL_MS,
};
use corelane_core::metadata::METADATA_VERSION;
use corelane_core::protocol::messages::FetchResponse;
use corelane_core::protocol::messages::fetch_response::PartitionData;
use corelane_core::protocol::wire::{DecodeError, DecodeErrorKind, Reader};
use corelane_core::protocol::{KafkaString, Message};
use corelane_core::replication::{
    Fetcher, FetcherSettings, FollowerTask, NO_ROOM_BYTES, ReplicaRequest, serves_followers_without_room,
};

use super::bulk;
use super::roles::{Following, Leader, Leaders, Traffic};
use super::steps::{self, reported_state};
use super::throttling::{copies_held_back, held_back_from, is_copy, limits_of_copies};
use crate::inter_node::channel::{Channel, malformed};
use crate::request::pacer::in_steps;
use crate::request::wide::may_use_helpers;
use crate::shard::{Shard, ShardSys};
use crate::storage::{PartitionKey, PartitionLog};
use crate::task_sync::{Either, Progress, first_of};

impl<S: ShardSys> Following<S> {
    /// Starts fetching a partition from its leader. The log must already be in the new leader epoch.
    pub(crate) fn follow(&self, log: &PartitionLog<S>, leader: NodeId, epoch: LeaderEpoch) {
        let is_copy = is_copy(&self.shard.catalog(), log.key, self.shard.settings.config.node_id);
        let traffic = if is_copy { Traffic::Copies } else { Traffic::Live };
        let leader = connection_to(&self.shard, &self.leaders, leader, traffic);
        let topic = KafkaString::copied(&log.topic);
        leader.fetcher.borrow_mut().follow(log.key, topic, epoch, reported_state(log));
        leader.changed.raise();
    }
}

/// The connection to a leader; the first partition opens it.
pub(super) fn connection_to<S: ShardSys>(
    shard: &Rc<Shard<S>>,
    all: &Rc<Leaders>,
    id: NodeId,
    traffic: Traffic,
) -> Rc<Leader> {
    if let Some(known) = all.borrow().get(&(id, traffic)) {
        return Rc::clone(known);
    }
    let live = (traffic != Traffic::Live).then(|| connection_to(shard, all, id, Traffic::Live));
    let leader = Leader::new(id, traffic, all, live, Fetcher::new(fetcher_settings(shard, None)));
    all.borrow_mut().insert((id, traffic), Rc::clone(&leader));
    shard.sys.spawn_as(traffic.class(), "replica fetcher", fetch(Rc::clone(shard), Rc::clone(&leader)));
    leader
}

/// A fetcher leaves half of its bytes to a [sibling](bulk::sibling) that has partitions.
fn fetcher_settings<S: ShardSys>(shard: &Shard<S>, sibling: Option<&Leader>) -> FetcherSettings {
    let (node, catalog) = (shard.settings.config.node_id, shard.catalog());
    let config = shard.settings.config.cluster.replica_fetch;
    let int = |value: u32| i32::try_from(value).unwrap_or(i32::MAX);
    let mut share = fetcher_share_bytes(shard.sys.shards(), catalog.image.brokers.len());
    if sibling.is_some_and(|it| !it.fetcher.borrow().is_empty()) {
        share = (share / 2).max(REPLICA_RESPONSE_BYTES_MIN);
    }
    FetcherSettings {
        replica: node,
        broker_epoch: catalog.broker_epoch,
        metadata_version: catalog.image.feature_level(METADATA_VERSION),
        wait_ms_max: int(config.wait_ms_max),
        bytes_min: int(config.bytes_min),
        bytes_max: int(config.response_bytes_max.min(u32::try_from(share).unwrap_or(u32::MAX))),
        partition_bytes_max: int(config.partition_bytes_max),
        backoff_ms: config.backoff_ms,
        backoff_ms_min: REPLICA_BACKOFF_MS_MIN,
        step_partitions: shard.sys.step_size(FETCH_STEP_PARTITIONS),
        skips_copied: shard.settings.config.remote.as_ref().is_some_and(|it| it.follower_skips_copied),
    }
}

/// The partitions that cannot store records. An ordinary fetch would bring them back into the ISR, where they hold up
/// producers.
#[derive(Default)]
struct Unwritable {
    /// Only their offsets are fetched.
    without_room: BTreeSet<PartitionKey>,
    /// They are not fetched at all.
    offline: BTreeSet<PartitionKey>,
}

fn unwritable_from<S: ShardSys>(shard: &Shard<S>, leader: &Leader) -> Unwritable {
    let catalog = shard.catalog();
    let directories = shard.directories();
    let mut unwritable = Unwritable::default();
    if directories.failing().next().is_none() && shard.node().logs.refused.changes() == 0 {
        return unwritable;
    }
    let serves_offsets = serves_followers_without_room(&catalog.image, leader.id);
    let fetcher = leader.fetcher.borrow();
    let logs = fetcher.partitions().filter_map(|key| shard.partitions.get(key));
    for log in logs.filter(|log| log.is_refused() || directories[log.disk()].is_failing()) {
        if serves_offsets && log.is_intact() && !directories[log.disk()].is_broken() {
            unwritable.without_room.insert(log.key);
        } else {
            unwritable.offline.insert(log.key);
        }
    }
    unwritable
}

/// The registration of a leader, if there is anything to fetch from it.
fn registration_to_follow<S: ShardSys>(shard: &Shard<S>, leader: &Leader) -> Option<BrokerEpoch> {
    let registered = shard.catalog().image.broker(leader.id).map(|broker| broker.broker_epoch);
    registered.filter(|_| !leader.fetcher.borrow().is_empty())
}

/// One fetcher's part of the broker's budget. Each shard may fetch from each other broker.
fn fetcher_share_bytes(shards: u16, brokers: usize) -> usize {
    let fetchers = usize::from(shards) * brokers.saturating_sub(1).max(1);
    (REPLICA_FETCH_BYTES_MAX / fetchers).max(REPLICA_RESPONSE_BYTES_MIN)
}

/// Fetches from one leader until the node stops.
async fn fetch<S: ShardSys>(shard: Rc<Shard<S>>, leader: Rc<Leader>) {
    let client_id: KafkaString =
        format!("broker-{}-fetcher-{}", shard.settings.config.node_id, shard.sys.shard()).into();
    while !shard.stopping.get() {
        let registration = registration_to_follow(&shard, &leader);
        let mut connection = LeaderConnection { client_id: &client_id, channel: None, is_unreachable: false };
        // Order: poll `is_over` first, so that no request is sent to an outdated registration of the leader.
        let is_over = leader.until(|| registration_to_follow(&shard, &leader) != registration);
        if let Either::First(()) = first_of(is_over, connection.fetch(&shard, &leader)).await {
            leader.fetcher.borrow_mut().disconnected();
        }
    }
}

/// The connection to one registration of a leader.
struct LeaderConnection<'a, S: ShardSys> {
    client_id: &'a KafkaString,
    /// Open between two requests, unless the last one failed.
    channel: Option<Channel<S>>,
    /// A failure was logged, and no request has succeeded since.
    is_unreachable: bool,
}

impl<S: ShardSys> LeaderConnection<'_, S> {
    /// Sends one request after the other until the node stops. May be dropped at any wait: steps that have begun go on.
    async fn fetch(&mut self, shard: &Rc<Shard<S>>, leader: &Rc<Leader>) {
        let progress = Rc::new(Progress::default());
        while let Some(request) = next_request(shard, leader).await {
            let is_untried = leader.traffic == Traffic::Bulk && self.channel.is_none();
            let silence_ms = if is_untried { bulk::move_ms_max(shard) } else { REPLICA_TIMEOUT_MS };
            let timeout = progress.timeout(&shard.sys, silence_ms, REPLICA_RESPONSE_MS_MAX);
            let answered = match first_of(self.call(shard, leader, request, &progress), timeout).await {
                Either::First(answered) => answered,
                Either::Second(()) => Err(io::ErrorKind::TimedOut.into()),
            };
            let has_response_begun = progress.reset();
            if shard.stopping.get() {
                return;
            }
            match answered {
                Ok(tasks) => {
                    if std::mem::replace(&mut self.is_unreachable, false) {
                        tracing::info!(leader = %leader.id, "leader can be reached again");
                    }
                    bulk::note_response(shard, leader, &tasks);
                    steps::perform_all(shard, leader, tasks).await;
                }
                Err(error) => {
                    if has_response_begun && isolate(shard, leader, &error) {
                        continue;
                    }
                    if !std::mem::replace(&mut self.is_unreachable, true) {
                        let address = shard.inter_broker_address(leader.id);
                        let address = address.map_or("unknown".to_owned(), |(host, port)| format!("{host}:{port}"));
                        tracing::warn!(leader = %leader.id, %address, %error, "partitions cannot be fetched from their leader; trying again");
                    }
                    leader.fetcher.borrow_mut().failed(shard.sys.now(), shard.sys.random());
                    bulk::note_failure(leader, shard.sys.recent());
                }
            }
        }
    }

    /// Sends a request, and returns the steps that follow from its response.
    async fn call(
        &mut self,
        shard: &Shard<S>,
        leader: &Leader,
        request: ReplicaRequest,
        progress: &Rc<Progress>,
    ) -> io::Result<Vec<FollowerTask>> {
        let mut open = match self.channel.take() {
            Some(open) => open,
            None => {
                let (host, port) = shard.inter_broker_address(leader.id)?;
                let access = shard.settings.access.brokers.clone();
                Channel::open(&shard.sys, &host, port, self.client_id.clone(), &access)
                    .await?
                    .for_records(Rc::clone(progress))
            }
        };
        let tasks = match request {
            ReplicaRequest::Fetch(mut request, version) => {
                while !leader.fetcher.borrow().is_filled() {
                    leader.fetcher.borrow_mut().fill(&mut request);
                    shard.sys.pace().await;
                }
                let body = open.call_without_decoding(version, &request).await?;
                drop(request);
                let response = decode(&shard.sys, body, version).await.map_err(malformed)?;
                take_response(&shard.sys, leader, response).await
            }
            ReplicaRequest::ListOffsets(request, version) => {
                let response = open.call_with_version(version, &request).await?;
                leader.fetcher.borrow_mut().listed(response, shard.sys.now())
            }
            ReplicaRequest::EpochEnds(request, version) => {
                let response = Box::pin(open.call_with_version(version, &request)).await?;
                leader.fetcher.borrow_mut().epochs_ended(&response, shard.sys.now())
            }
        };
        self.channel = Some(open);
        Ok(tasks)
    }
}

/// Decodes a response, on a helper thread if it has many partitions. Its size does not show that, but its memory does.
async fn decode(sys: &impl ShardSys, mut body: Reader, version: i16) -> Result<FetchResponse, DecodeError> {
    let mut bounded = body.clone().with_memory(FETCH_CODED_PARTITIONS_MAX * size_of::<PartitionData>(), 0);
    match FetchResponse::decode(&mut bounded, version) {
        Err(DecodeError { kind: DecodeErrorKind::OutOfMemory { .. }, .. }) => {}
        decoded => return decoded,
    }
    let mut decode = move || FetchResponse::decode(&mut body, version);
    if may_use_helpers(sys) { sys.spawn_blocking(decode).await } else { decode() }
}

/// Hands a response to its fetcher, and returns the steps that follow.
async fn take_response(sys: &impl ShardSys, leader: &Leader, mut response: FetchResponse) -> Vec<FollowerTask> {
    let count = response.responses.iter().map(|topic| topic.partitions.len()).sum();
    if count > sys.step_size(FETCH_STEP_PARTITIONS) && response.error_code.is_none() {
        let topics = response.responses.drain(..);
        let mut rest = topics.flat_map(|topic| std::iter::repeat(topic.topic_id).zip(topic.partitions));
        let taken = in_steps(sys, count, |step| {
            for (topic, data) in rest.by_ref().take(step.len()) {
                leader.fetcher.borrow_mut().fetched_partition(topic, data, sys.recent());
            }
        });
        taken.await;
    }
    leader.fetcher.borrow_mut().fetched(response, sys.now())
}

/// Reports a response that broke off. Returns whether one partition is the cause, so that the others go on at once.
fn isolate<S: ShardSys>(shard: &Shard<S>, leader: &Leader, error: &io::Error) -> bool {
    let Some(key) = leader.fetcher.borrow_mut().broke_off(shard.sys.now(), shard.sys.random()) else { return false };
    if let Some(log) = shard.partitions.get(key)
        && leader.warned.borrow_mut().insert(key)
    {
        tracing::warn!(
            partition = %log.name, leader = %leader.id, %error,
            "replica cannot follow its leader: responses with its records break off; check the leader's log and disk"
        );
    }
    true
}

/// Waits for the next request to a leader. Returns `None` if the node stops.
async fn next_request<S: ShardSys>(shard: &Rc<Shard<S>>, leader: &Leader) -> Option<ReplicaRequest> {
    let bytes_max = fetcher_settings(shard, bulk::sibling(leader).as_deref()).bytes_max;
    let response_bytes = usize::try_from(bytes_max).unwrap_or(0).max(REPLICA_RESPONSE_BYTES_MIN);
    // One response may exceed the requested size. Even then, one slow append must not stop the other partitions.
    let has_capacity = |(responses, bytes)| responses <= 1 || bytes < REPLICA_UNSTORED_RESPONSES_MAX * response_bytes;
    leader.until(|| has_capacity(leader.unstored.get())).await;
    while !shard.stopping.get() {
        if leader.is_live_in_long_poll() && !leader.fetcher.borrow().is_empty() {
            shard.sys.sleep_until(shard.sys.now().plus_ms(REPLICA_STEP_WAIT_MS_MAX.into())).await;
            continue;
        }
        bulk::move_partitions(shard, leader).await;
        let sibling = bulk::sibling(leader);
        let changed = leader.changed.next();
        let mut settings = fetcher_settings(shard, sibling.as_deref());
        if leader.expects_copies() || sibling.is_some_and(|it| it.leaving.is_pending(shard.sys.recent())) {
            settings.wait_ms_max = settings.wait_ms_max.min(REPLICA_STEP_WAIT_MS_MAX.into());
        }
        leader.fetcher.borrow_mut().set_settings(settings);
        let Unwritable { without_room, offline } = unwritable_from(shard, leader);
        let mut limits = limits_of_copies(shard, leader);
        limits.extend(without_room.into_iter().map(|key| (key, NO_ROOM_BYTES)));
        leader.fetcher.borrow_mut().set_lower_limits(limits);
        let offline = (!offline.is_empty()).then(|| (offline, shard.sys.now().plus_ms(RESUME_INTERVAL_MS)));
        let (held_back, held_until): (Vec<_>, Vec<_>) =
            held_back_from(shard, leader).into_iter().chain(copies_held_back(shard, leader)).chain(offline).unzip();
        leader.fetcher.borrow_mut().hold_back(held_back.into_iter().flatten().collect_set());
        let request = leader.fetcher.borrow_mut().next_request(shard.sys.now());
        if request.is_some() {
            return request;
        }
        let retry_at = leader.fetcher.borrow().retry_at().into_iter().chain(held_until).min();
        match retry_at {
            Some(at) => {
                first_of(changed, shard.sys.sleep_until(at)).await;
            }
            None => changed.await,
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fetchers_of_a_broker_share_one_budget_down_to_a_minimum() {
        assert_eq!(fetcher_share_bytes(1, 1), 256 << 20);
        assert_eq!(fetcher_share_bytes(64, 3), 2 << 20);
        assert_eq!(fetcher_share_bytes(64, 50), 128 << 10);
    }
}
