//! Membership in a cluster: the broker registers with the active controller, and sends it heartbeats.
//!
//! All of this runs on the control thread. The controller may be that of this process, as on a single node. Connections
//! to other brokers are in [`crate::inter_node`].
//!
//! A process takes roles only while the metadata have its own registration. While a shard stands still, heartbeats
//! stop, or ask the controller of this process for fencing. They would otherwise keep a broker alive that serves nobody
//! (`shard_pulse`).
//!
//! | state | this broker | the controllers |
//! | --- | --- | --- |
//! | starting | reads the metadata log and opens its logs; it leads, follows and coordinates nothing | may still know an earlier run, or a second process, by its `node.id` |
//! | registered | finds its own registration in the metadata, and follows leaders | know it as fenced: it leads nothing |
//! | ready | has applied the metadata and recovered its logs, and asks to be unfenced | may elect it from now on |
//! | running | serves clients | |
//! | stopping | goes on serving, and requests a controlled shutdown | move its leaderships away, then allow the shutdown |
//!
//! After a clean stop, a registration carries the previous broker epoch. The controllers take that as proof that no
//! data was lost, and may elect the broker on that basis alone. So a stop writes the epoch last, and a start removes it
//! before it changes anything.

mod assignments;
mod catching_up;
pub(crate) mod controller_registration;
pub(crate) mod controllers;
mod disk_balance;
mod drains;
pub(crate) mod forwarding;
mod heartbeats;
mod isr_changes;
pub(crate) mod load;
pub(crate) mod log_reports;
pub(crate) mod membership;
pub(crate) mod old_controller;
mod shard_pulse;
mod size_reports;
mod topic_creation;

use std::rc::Rc;

use corelane_control::controller;
use corelane_core::base::{BrokerEpoch, Offset, Uuid};
use corelane_core::config::queues;
use corelane_core::failover::announced_feature;
use corelane_core::limits::{CONTROLLED_SHUTDOWN_MS_MAX, CONTROLLED_SHUTDOWN_WARNING_MS, HOUSEKEEPING_INTERVAL_MS};
use corelane_core::log::MetaProperties;
use corelane_core::metadata::{METADATA_TOPIC_NAME, cluster_features, healing, operations};
use corelane_core::protocol::messages::BrokerRegistrationRequest;
use corelane_core::protocol::messages::broker_registration_request::{Feature, Listener};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::replication::no_room_feature;

use self::membership::{Cluster, DesiredState};
use crate::error_hints::{StartError, WithRemedy};
use crate::inter_node::access::RIGHTS;
use crate::inter_node::access::lacks_right;
use crate::shard::errors::ChangeError;
use crate::shard::share_calls::Drain;
use crate::shard::{Shard, ShardSys};
use crate::task_sync::{Either, first_of};

/// Joins the cluster: returns when controllers may elect this broker. `cleanly_stopped` is the epoch of its last
/// registration, if nothing was lost since.
///
/// # Errors
/// The controllers reject the broker permanently, or do not register it within
/// `initial.broker.registration.timeout.ms`.
pub(crate) async fn join<S: ShardSys>(
    shard: &Rc<Shard<S>>,
    cluster: Rc<Cluster<S>>,
    meta: &MetaProperties,
    cleanly_stopped: Option<BrokerEpoch>,
) -> Result<(), StartError> {
    let quorum = &cluster.quorum;
    let begun = async {
        let registration = registration(shard, meta, cleanly_stopped);
        let epoch = register_under_leader(shard, &cluster, &registration).await?;
        cluster.broker_epoch.set(epoch);
        // Order: the first image of the only voter has the registration, so the logs are opened in their roles.
        quorum.start_publishing();
        if let Some(versions) = cluster.requests.versions() {
            shard.node().control.controller_versions.get_or_init(|| versions);
        }
        // Only a heartbeat opens the session.
        shard.sys.spawn("heartbeats", heartbeats::send(Rc::clone(shard), Rc::clone(&cluster), registration));
        // The registration is a record of the metadata log, at the offset that is its epoch or after it.
        quorum.published_beyond(Offset(epoch.0)).await;
        if let Some(why) = old_controller::refusal(shard, quorum).await {
            return Err(StartError(why));
        }
        quorum.listen_for_other_leader().await;
        if shard.settings.config.takes_members() {
            assignments::report_losses(shard, &cluster).await;
        }
        cluster.lifecycle.request(DesiredState::Unfenced);
        cluster.lifecycle.granted().await;
        if shard.has_controller() {
            // The first client finds this broker in the metadata.
            quorum.published_beyond(quorum.committed().position.end_offset.plus(-1)).await;
        }
        Ok(())
    };
    match first_of(begun, quorum.failure()).await {
        Either::First(joined) => joined?,
        Either::Second(why) => return Err(StartError(why)),
    }
    if shard.settings.config.takes_members() {
        shard.sys.spawn("drains", drains::follow_controller(Rc::clone(shard), Rc::clone(&cluster)));
        shard.sys.spawn("reports of logs", log_reports::send(Rc::clone(shard), Rc::clone(&cluster)));
        shard.sys.spawn("directories", assignments::report(Rc::clone(shard), Rc::clone(&cluster)));
    }
    if shard.can_balance() {
        shard.sys.spawn("reports of sizes", size_reports::send(Rc::clone(shard), Rc::clone(&cluster)));
    }
    Ok(())
}

/// Performs a controlled shutdown: waits until the controllers have moved this broker's leaderships to others.
pub(crate) async fn leave<S: ShardSys>(shard: &Shard<S>, cluster: &Cluster<S>) {
    drains::run(shard, Drain::All).await;
    give_up_leaderships(shard, cluster).await;
    drains::run(shard, Drain::HandOver).await;
}

async fn give_up_leaderships<S: ShardSys>(shard: &Shard<S>, cluster: &Cluster<S>) {
    // Nobody could take over. Kafka's rule would write two records for each partition, and raise every leader epoch.
    if shard.decides_alone() && (!shard.settings.config.takes_members() || shard.catalog().is_only_broker()) {
        return;
    }
    cluster.lifecycle.request(DesiredState::ShutDown);
    // The last controllers of a cluster that is being stopped would wait in vain.
    let lost_majority = async {
        while !(shard.has_controller() && cluster.quorum.has_lost_majority()) {
            shard.sys.sleep_until(shard.sys.now().plus_ms(HOUSEKEEPING_INTERVAL_MS)).await;
        }
    };
    if let Either::Second(()) = first_of(await_release(shard, cluster), lost_majority).await {
        tracing::warn!("a majority of the controllers is missing, so this broker stops without moving its partitions");
    }
}

async fn await_release<S: ShardSys>(shard: &Shard<S>, cluster: &Cluster<S>) {
    let deadline = shard.sys.now().plus_ms(CONTROLLED_SHUTDOWN_MS_MAX);
    let warning = shard.sys.sleep_until(shard.sys.now().plus_ms(CONTROLLED_SHUTDOWN_WARNING_MS));
    if let Either::First(()) = first_of(cluster.lifecycle.granted(), warning).await {
        return;
    }
    tracing::warn!(
        seconds_max = CONTROLLED_SHUTDOWN_MS_MAX / 1_000,
        "the stop waits for the controllers to move this broker's partitions; a second signal ends the process at once"
    );
    if let Either::Second(()) = first_of(cluster.lifecycle.granted(), shard.sys.sleep_until(deadline)).await {
        tracing::warn!("the controllers did not let this broker go in time; it stops all the same");
    }
}

/// The error of a start whose own controller cannot record a decision.
pub(crate) fn unusable_log<S: ShardSys>(shard: &Shard<S>, error: &ChangeError) -> StartError {
    let directory = shard.settings.data_directory.join(format!("{METADATA_TOPIC_NAME}-0"));
    let why = match error {
        ChangeError::NotRecorded(cause) => WithRemedy(cause).to_string(),
        other => other.to_string(),
    };
    StartError(format!("the metadata log in {} cannot be used: {why}", directory.display()))
}

fn registration<S: ShardSys>(
    shard: &Shard<S>,
    meta: &MetaProperties,
    cleanly_stopped: Option<BrokerEpoch>,
) -> BrokerRegistrationRequest {
    let settings = &shard.settings;
    let listeners = settings.config.broker_listeners().filter_map(|index| {
        let listener = settings.config.listeners.get(index)?;
        let (host, port) = shard.catalog().advertised(settings, index, 0)?;
        let security_protocol = settings.config.security.get(index)?.protocol.number();
        Some(Listener { name: listener.name.clone().into(), host: host.into(), port, security_protocol })
    });
    let announced = [
        announced_feature(&settings.config),
        controller::log_reports::announced_feature(&settings.config),
        no_room_feature(&settings.config),
        settings.config.takes_members().then(operations::feature),
        settings.config.takes_members().then(healing::feature),
        Some(queues::feature()),
        controller::tiering::announced_feature(&settings.config),
    ];
    let features = cluster_features().into_iter().chain(announced.into_iter().flatten()).map(|feature| Feature {
        name: feature.name,
        min_supported_version: feature.min_supported_version,
        max_supported_version: feature.max_supported_version,
    });
    BrokerRegistrationRequest {
        broker_id: settings.config.node_id,
        cluster_id: KafkaString::copied(&meta.cluster_id),
        incarnation_id: shard.catalog().start.incarnation_id.unwrap_or(Uuid::ZERO),
        listeners: listeners.collect(),
        features: features.collect(),
        rack: settings.config.rack.clone().map(Into::into),
        is_migrating_zk_broker: false,
        log_dirs: shard.directories().ids(),
        previous_broker_epoch: cleanly_stopped.unwrap_or(BrokerEpoch::NONE),
    }
}

/// A controller waits for a leader without a limit, because the others may need its vote.
async fn register_under_leader<S: ShardSys>(
    shard: &Shard<S>,
    cluster: &Cluster<S>,
    registration: &BrokerRegistrationRequest,
) -> Result<BrokerEpoch, StartError> {
    if !shard.has_controller() {
        return register(shard, cluster, registration).await;
    }
    let leader = &cluster.quorum.leader;
    loop {
        leader.found().await;
        if let Either::First(registered) = first_of(register(shard, cluster, registration), leader.lost()).await {
            return registered;
        }
    }
}

/// Registers the broker, and retries after errors that may pass.
async fn register<S: ShardSys>(
    shard: &Shard<S>,
    cluster: &Cluster<S>,
    registration: &BrokerRegistrationRequest,
) -> Result<BrokerEpoch, StartError> {
    let (node, config) = (registration.broker_id, &shard.settings.config.cluster);
    let deadline = shard.sys.now().plus_ms(config.registration_timeout_ms);
    let mut last_reason = None;
    loop {
        let left_ms = deadline.since_ns(shard.sys.now()) / 1_000_000;
        if left_ms == 0 {
            return Err(StartError(format!(
                "the controllers did not register this broker within {} ms (initial.broker.registration.timeout.ms): {}",
                config.registration_timeout_ms,
                last_reason.unwrap_or_else(|| "none of them answered".to_owned())
            )));
        }
        let why = match cluster.requests.decide(shard, registration, left_ms, |response| response.error_code).await {
            Ok(response) => match response.error_code {
                ErrorCode::NONE => return Ok(response.broker_epoch),
                ErrorCode::DUPLICATE_BROKER_REGISTRATION => format!(
                    "the controllers still have a session of broker {node} (DUPLICATE_BROKER_REGISTRATION). If that is the last run of this broker, it ends \
                     within broker.session.timeout.ms (9 s), which this start waits for. If another broker has this \
                     node.id, give one of them another"
                ),
                ErrorCode::UNSUPPORTED_VERSION => format!(
                    "the cluster has finalized a feature that this version does not have: compare \
                     `kafka-features describe` with what broker {node} offers"
                ),
                ErrorCode::INCONSISTENT_CLUSTER_ID => {
                    return Err(StartError(format!(
                        "the controllers belong to another cluster than {}, for which this directory was formatted; \
                         check the controllers' address and their log.dirs. A new broker needs an empty directory, \
                         formatted with the id that `corelane cluster describe` prints",
                        registration.cluster_id
                    )));
                }
                ErrorCode::BROKER_ID_NOT_REGISTERED => return Err(StartError::of_removed_node(node)),
                ErrorCode::INVALID_REGISTRATION => {
                    return Err(StartError(format!(
                        "the controllers refuse this broker's log directories: another broker has the same directory.id in \
                         meta.properties. A copied data directory belongs to the broker that it was copied from; format a \
                         new one for broker {node}"
                    )));
                }
                error if lacks_right(error) => {
                    format!("the controllers do not let broker {node} register ({}); {RIGHTS}", error.name())
                }
                error => format!("the controllers refuse broker {node}: {error}"),
            },
            Err(error) if shard.decides_alone() => return Err(unusable_log(shard, &error)),
            Err(error) => error.to_string(),
        };
        if last_reason.as_ref() != Some(&why) {
            tracing::warn!(%why, "not registered yet");
            last_reason = Some(why);
        }
        heartbeats::pause(shard, cluster, config.heartbeat_interval_ms.min(REGISTRATION_RETRY_MS)).await;
    }
}

/// Milliseconds between two attempts to register. Kafka waits for a whole heartbeat interval. A shorter pause notices
/// sooner that the previous session has expired.
const REGISTRATION_RETRY_MS: u64 = 500;
