//! The partitions of this shard that other brokers lead: one connection to each leader, over which they are fetched.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;
use std::rc::Rc;

use corelane_core::base::{LeaderEpoch, Monotonic, NodeId};
use corelane_core::limits::{REPLICA_ANSWER_MS_MAX, RESUME_INTERVAL_MS};
use corelane_core::metadata::METADATA_VERSION;
use corelane_core::partition::Leadership;
use corelane_core::protocol::KafkaString;
use corelane_core::replication::{
    Fetcher, FetcherSettings, FollowerLog, FollowerStep, FollowerTask, LeaderOffsets, ReplicaRequest, split_records,
    truncation_point,
};

use super::roles::Leader;
use crate::cluster::access::{RIGHTS, lacks_right};
use crate::cluster::channel::{Channel, within};
use crate::cluster::peers::Address;
use crate::shard::{Shard, ShardSys};
use crate::storage::{PartitionKey, PartitionLog, State};
use crate::task_sync::{Signal, all_of, first_of};

impl<S: ShardSys> Shard<S> {
    /// Fetches a partition from its leader from now on. Its log has taken over the leadership.
    pub(crate) fn follow(self: &Rc<Self>, log: &PartitionLog<S>, leader: NodeId, epoch: LeaderEpoch) {
        let leader = self.leader(leader);
        let topic = KafkaString::copied(&log.topic);
        leader.fetcher.borrow_mut().follow(log.key, topic, epoch, state_of(log));
        leader.changed.raise();
    }

    /// The connection to a leader; the first partition opens it.
    fn leader(self: &Rc<Self>, id: NodeId) -> Rc<Leader> {
        if let Some(known) = self.following.leaders.borrow().get(&id) {
            return Rc::clone(known);
        }
        let fetcher = RefCell::new(Fetcher::new(self.fetcher_settings()));
        let leader = Rc::new(Leader { id, fetcher, changed: Signal::default(), is_forbidden: Default::default() });
        self.following.leaders.borrow_mut().insert(id, Rc::clone(&leader));
        self.sys.spawn("replica fetcher", fetch(Rc::clone(self), Rc::clone(&leader)));
        leader
    }

    fn fetcher_settings(&self) -> FetcherSettings {
        let (node, catalog) = (self.settings.config.node_id, self.catalog());
        let config = self.settings.config.cluster.as_ref().map(|cluster| cluster.replica_fetch);
        let config = config.expect("only brokers of a cluster follow others");
        let int = |value: u32| i32::try_from(value).unwrap_or(i32::MAX);
        FetcherSettings {
            replica: node,
            broker_epoch: catalog.broker_epoch,
            metadata_version: catalog.image.feature_level(METADATA_VERSION),
            wait_ms_max: int(config.wait_ms_max),
            bytes_min: int(config.bytes_min),
            bytes_max: int(config.response_bytes_max),
            partition_bytes_max: int(config.partition_bytes_max),
            backoff_ms: config.backoff_ms,
        }
    }

    /// The partitions whose data directory has failed, and when to look again. Their fetches would bring them back into
    /// the ISR, where they hold up producers until the next heartbeat removes them.
    fn offline_from(&self, leader: &Leader) -> Option<(BTreeSet<PartitionKey>, Monotonic)> {
        let catalog = self.catalog();
        let directories = &catalog.start.directories;
        directories.failing().next()?;
        let is_offline =
            |key: &PartitionKey| self.partitions.get(*key).is_some_and(|log| directories.has_failed_under(&log));
        let offline = leader.fetcher.borrow().partitions().filter(is_offline).collect();
        Some((offline, self.sys.now().plus_ms(RESUME_INTERVAL_MS)))
    }

    /// Where a broker can be reached by others.
    pub(crate) fn inter_broker_address(&self, id: NodeId) -> io::Result<Address> {
        let config = &self.settings.config;
        let listener = config.cluster.as_ref().and_then(|cluster| config.listeners.get(cluster.inter_broker_listener));
        let catalog = self.catalog();
        let broker = catalog.image.broker(id).filter(|broker| !broker.fenced);
        let endpoint = broker
            .zip(listener)
            .and_then(|(broker, listener)| broker.end_points.iter().find(|endpoint| *endpoint.name == *listener.name));
        let endpoint = endpoint.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "it is not registered now"))?;
        Ok((endpoint.host.clone(), endpoint.port))
    }
}

/// What the next fetch says of a log.
fn state_of<S: ShardSys>(log: &PartitionLog<S>) -> FollowerLog {
    let machine = log.machine.borrow();
    let last_epoch = machine.epochs().latest().map_or(LeaderEpoch::NONE, |last| last.epoch);
    FollowerLog { start: machine.log_start(), end: machine.log_end(), last_epoch }
}

/// Fetches from one leader until the node stops.
async fn fetch<S: ShardSys>(shard: Rc<Shard<S>>, leader: Rc<Leader>) {
    let client_id: KafkaString =
        format!("broker-{}-fetcher-{}", shard.settings.config.node_id, shard.sys.shard()).into();
    let mut channel: Option<Channel<S>> = None;
    let mut is_unreachable = false;
    while !shard.stopping.get() {
        let changed = leader.changed.next();
        leader.fetcher.borrow_mut().set_settings(shard.fetcher_settings());
        let (held_back, held_until): (Vec<_>, Vec<_>) =
            shard.held_back_from(&leader).into_iter().chain(shard.offline_from(&leader)).unzip();
        leader.fetcher.borrow_mut().hold_back(held_back.into_iter().flatten().collect());
        let request = leader.fetcher.borrow_mut().next_request(shard.sys.now());
        let Some(request) = request else {
            let retry_at = leader.fetcher.borrow().retry_at().into_iter().chain(held_until).min();
            match retry_at {
                Some(at) => {
                    first_of(changed, shard.sys.sleep_until(at)).await;
                }
                None => changed.await,
            }
            continue;
        };
        let asked = async {
            let mut open = match channel.take() {
                Some(open) => open,
                None => {
                    let (host, port) = shard.inter_broker_address(leader.id)?;
                    let access = shard.catalog().access.brokers.clone();
                    Channel::open(&shard.sys, &host, port, client_id.clone(), &access).await?
                }
            };
            let now = || shard.sys.now();
            let tasks = match request {
                ReplicaRequest::Fetch(request, version) => {
                    let response = open.ask_in(version, &request).await?;
                    leader.fetcher.borrow_mut().fetched(response, now())
                }
                ReplicaRequest::ListOffsets(request, version) => {
                    let response = open.ask_in(version, &request).await?;
                    leader.fetcher.borrow_mut().listed(response, now())
                }
            };
            Ok((open, tasks))
        };
        match within(&shard.sys, REPLICA_ANSWER_MS_MAX, asked).await {
            Ok((open, tasks)) => {
                channel = Some(open);
                if std::mem::replace(&mut is_unreachable, false) {
                    tracing::info!(leader = %leader.id, "leader can be reached again");
                }
                all_of(tasks.into_iter().map(|task| perform(&shard, &leader, task)).collect()).await;
            }
            Err(error) => {
                if !std::mem::replace(&mut is_unreachable, true) {
                    tracing::warn!(leader = %leader.id, %error, "partitions cannot be fetched from their leader; trying again");
                }
                leader.fetcher.borrow_mut().failed(shard.sys.now());
            }
        }
    }
}

/// Performs a step on the log of a partition, and reports it to the fetcher.
async fn perform<S: ShardSys>(shard: &Rc<Shard<S>>, leader: &Leader, task: FollowerTask) {
    let FollowerTask { partition: key, leader_epoch, step } = task;
    let Some(log) = shard.partitions.get(key) else { return };
    // The metadata may have named another leader since the request.
    if log.machine.borrow().leadership() != Leadership::Theirs(leader_epoch) {
        return;
    }
    let performed = match step {
        FollowerStep::Append { from, records, offsets } => {
            // A log that was opened again after a failed write may end elsewhere.
            let end = log.machine.borrow().log_end();
            if from == end {
                append(shard, &log, leader_epoch, records, offsets).await
            } else {
                Err(format!("the log ends at offset {end}, and was fetched from {from}"))
            }
        }
        FollowerStep::TakeOver(offsets) => {
            take_over(&log, offsets).await;
            Ok(())
        }
        FollowerStep::Truncate(leader_end) => {
            let to = {
                let machine = log.machine.borrow();
                truncation_point(machine.epochs(), machine.log_end(), leader_end)
            };
            tracing::info!(partition = %log.name, offset = %to, "cut back to where the leader's log agrees");
            let is_below_start = to < log.machine.borrow().log_start();
            let cut = if is_below_start { log.begin_anew(to).await } else { log.truncate_to(to).await };
            cut.map_err(|error| error.to_string())
        }
        FollowerStep::BeginAnew(offset) => {
            tracing::info!(partition = %log.name, %offset, "begun anew: the leader has nothing before that any more");
            log.begin_anew(offset).await.map_err(|error| error.to_string())
        }
        FollowerStep::Refused(error) if lacks_right(error) && !leader.is_forbidden.replace(true) => {
            let (partition, error) = (&log.name, error.name());
            tracing::warn!(%partition, leader = %leader.id, error, "leader does not let this broker fetch; {RIGHTS}");
            return;
        }
        FollowerStep::Refused(error) => {
            tracing::debug!(partition = %log.name, %error, "leader refuses to answer");
            return;
        }
    };
    let mut fetcher = leader.fetcher.borrow_mut();
    match performed {
        Ok(()) => fetcher.performed(key, leader_epoch, state_of(&log)),
        Err(error) => {
            tracing::warn!(partition = %log.name, %error, "what was fetched could not be stored");
            if matches!(log.state(), State::Fenced | State::Closed) {
                fetcher.stop(key, leader_epoch);
            } else {
                fetcher.performed(key, leader_epoch, state_of(&log));
                fetcher.retry(key, leader_epoch, shard.sys.now().plus_ms(shard.fetcher_settings().backoff_ms));
            }
        }
    }
}

async fn append<S: ShardSys>(
    shard: &Rc<Shard<S>>,
    log: &Rc<PartitionLog<S>>,
    leader_epoch: LeaderEpoch,
    records: bytes::Bytes,
    offsets: LeaderOffsets,
) -> Result<(), String> {
    let records = split_records(records, offsets, state_of(log), leader_epoch).map_err(|fault| fault.to_string())?;
    if let Some(offset) = records.begin_anew {
        log.begin_anew(offset).await.map_err(|error| error.to_string())?;
    }
    let bytes = records.batches.iter().map(|batch| batch.bytes().len()).sum();
    log.append_replicated(records.batches).await.map_err(|error| error.message)?;
    shard.count_received(log.key, bytes);
    log.traffic.add(|it| &it.replication_bytes_in, bytes as u64);
    take_over(log, offsets).await;
    Ok(())
}

/// Takes over the leader's high watermark and log start.
async fn take_over<S: ShardSys>(log: &Rc<PartitionLog<S>>, offsets: LeaderOffsets) {
    let offsets = offsets.taken_over(state_of(log));
    log.set_replicated(offsets.high_watermark);
    if offsets.log_start > log.machine.borrow().log_start()
        && let Err(error) = log.advance_log_start(offsets.log_start).await
    {
        tracing::warn!(partition = %log.name, %error, "segments that the leader has deleted could not be removed");
    }
}
