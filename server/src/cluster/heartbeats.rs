//! Heartbeats keep the broker's session with the controllers alive, and carry its desired state.

use std::collections::BTreeSet;
use std::rc::Rc;

use corelane_control::controller::{METADATA_DISK_FULL, floor_mark, readable_mark};
use corelane_core::base::Uuid;
use corelane_core::config::VERSION_WITH_CORDONS;
use corelane_core::limits::{HEARTBEAT_URGENT_MS, LIVENESS_INTERVAL_MS};
use corelane_core::metadata::METADATA_VERSION;
use corelane_core::metadata::operations::NodeState;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{BrokerHeartbeatRequest, BrokerRegistrationRequest};

use super::membership::{Cluster, DesiredState};
use super::shard_pulse::ShardPulse;
use super::unusable_log;
use crate::shard::{Shard, ShardSys};
use crate::task_sync::first_of;

const UNREGISTERED: &str = "the controllers no longer know this registration: somebody has unregistered this broker, or \
                            another one has its node.id; start it again to register anew, unless `corelane cluster \
                            remove` has removed it";

/// Only a heartbeat opens the session, so until then the controllers take another registration of the same id.
const REPLACED: &str = "another node has registered with this node.id at the same moment; a node that got its id from \
                        --join now takes another one, and otherwise you must give one of them another";

/// The cordoned directories. Kafka's controllers expect an empty list if they know the field. Ours would only write a
/// record for it.
fn cordons<S: ShardSys>(shard: &Shard<S>) -> Option<Vec<Uuid>> {
    let catalog = shard.catalog();
    let cordoned = shard.directories().online().filter(|(_, directory)| directory.is_cordoned());
    let ids: Vec<Uuid> = cordoned.map(|(_, directory)| directory.id).collect();
    let had_any = catalog.image.broker(shard.settings.config.node_id).is_some_and(|it| it.cordoned_log_dirs.is_some());
    let is_wanted = !shard.decides_alone() || !ids.is_empty() || had_any;
    (is_wanted && catalog.image.feature_level(METADATA_VERSION) >= VERSION_WITH_CORDONS).then_some(ids)
}

/// The offline directories, and the marks that tell our controllers more about them.
fn with_marks<S: ShardSys>(shard: &Shard<S>, offline: &BTreeSet<Uuid>) -> Vec<Uuid> {
    let directories = shard.directories();
    let readable =
        directories.all().iter().filter(|directory| offline.contains(&directory.id) && !directory.is_broken());
    let full = (shard.has_controller() && directories.metadata().is_full()).then_some(METADATA_DISK_FULL);
    let below_floor = directories.all().iter().filter(|directory| directory.is_below_floor());
    let marks = readable.map(|it| readable_mark(it.id)).chain(below_floor.map(|it| floor_mark(it.id)));
    offline.iter().copied().chain(marks).chain(full).collect()
}

/// A node that is being removed expects to lose its registration.
fn is_leaving<S: ShardSys>(shard: &Shard<S>) -> bool {
    let image = &shard.catalog().image;
    image.operations().state(shard.settings.config.node_id) == NodeState::Leaving || shard.is_removed_in(image)
}

/// Sends heartbeats until the node stops.
pub(super) async fn send<S: ShardSys>(
    shard: Rc<Shard<S>>,
    cluster: Rc<Cluster<S>>,
    registration: BrokerRegistrationRequest,
) {
    let (interval_ms, channel) = (shard.settings.config.cluster.heartbeat_interval_ms, &cluster.heartbeats);
    let pulse = Rc::new(ShardPulse::default());
    if shard.settings.config.takes_members() {
        shard.sys.spawn("pulse of the shards", Rc::clone(&pulse).take(Rc::clone(&shard), interval_ms));
    }
    let mut had_session = false;
    let mut is_unregistered = false;
    // Data directories that the controllers may consider offline.
    let mut known_offline = BTreeSet::new();
    while !shard.stopping.get() {
        // The controller of this process never fences its broker for silence, so that broker asks for it.
        if !shard.has_controller() {
            pulse.all_run().await;
        }
        let is_stuck = (pulse.is_missing() || cluster.quorum.is_disk_hanging()) && !shard.catalog().is_only_broker();
        let changed = cluster.lifecycle.changed.next();
        let desired = cluster.lifecycle.desired.get();
        let offline = cluster.offline.borrow().clone();
        let request = BrokerHeartbeatRequest {
            broker_id: shard.settings.config.node_id,
            broker_epoch: cluster.broker_epoch.get(),
            // The last offset that every shard has applied. Unfencing and controlled shutdown wait for it.
            current_metadata_offset: cluster.quorum.published_end().0 - 1,
            want_fence: desired == DesiredState::Fenced || is_stuck,
            want_shut_down: desired == DesiredState::ShutDown,
            offline_log_dirs: with_marks(&shard, &offline),
            cordoned_log_dirs: cordons(&shard),
        };
        let sent_at = shard.sys.now();
        match channel.decide(&shard, &request, interval_ms, |response| response.error_code).await {
            Ok(response) => match response.error_code {
                ErrorCode::NONE => {
                    had_session = true;
                    if !response.is_fenced {
                        cluster.failover.renew_lease(sent_at);
                    }
                    cluster.lifecycle.on_heartbeat_response(desired, &response);
                    known_offline.extend(&offline);
                }
                // A broker without a registration has nothing to hand over.
                ErrorCode::STALE_BROKER_EPOCH if desired == DesiredState::ShutDown => cluster.lifecycle.grant(desired),
                ErrorCode::STALE_BROKER_EPOCH if shard.decides_alone() && cluster.lifecycle.awaits_unfencing() => {
                    return cluster.quorum.fail(UNREGISTERED.to_owned());
                }
                ErrorCode::STALE_BROKER_EPOCH if is_leaving(&shard) => {}
                ErrorCode::STALE_BROKER_EPOCH if !std::mem::replace(&mut is_unregistered, true) => {
                    if had_session {
                        tracing::error!("{UNREGISTERED}");
                    } else {
                        tracing::warn!("{REPLACED}");
                    }
                }
                error => tracing::debug!(%error, "heartbeat refused"),
            },
            Err(error) if shard.decides_alone() && cluster.lifecycle.awaits_unfencing() => {
                return cluster.quorum.fail(unusable_log(&shard, &error).0);
            }
            // The controller of this process has logged the cause.
            Err(_) if shard.decides_alone() => {}
            Err(error) => {
                tracing::warn!(%error, "heartbeat not answered");
                // The controller may have acted on it all the same.
                known_offline.extend(&offline);
            }
        }
        if !known_offline.is_subset(&offline) {
            // A heartbeat cannot say that a directory works again. The new registration keeps the epoch of the old one.
            let mut working = registration.clone();
            working.log_dirs.retain(|id| !offline.contains(id));
            match channel.decide(&shard, &working, interval_ms, |response| response.error_code).await {
                Ok(response) if response.error_code.is_none() => {
                    tracing::info!("a data directory that had failed takes records again");
                    known_offline = offline;
                }
                Ok(response) => tracing::debug!(error = %response.error_code, "registration refused"),
                Err(error) => tracing::debug!(%error, "registration not answered"),
            }
        }
        // Startup or shutdown waits until the desired state is granted.
        let is_urgent = desired != DesiredState::Fenced && !cluster.lifecycle.is_granted.get();
        let pause_ms = if is_urgent { HEARTBEAT_URGENT_MS } else { interval_ms };
        first_of(changed, pause(&shard, &cluster, pause_ms)).await;
    }
}

/// Waits before the next heartbeat or registration. The wait is short if the active controller acts on evidence.
pub(super) async fn pause<S: ShardSys>(shard: &Shard<S>, cluster: &Cluster<S>, pause_ms: u64) {
    let (sys, end) = (&shard.sys, shard.sys.now().plus_ms(pause_ms));
    let step_ms = if shard.settings.config.cluster.has_fast_failover { LIVENESS_INTERVAL_MS } else { pause_ms };
    loop {
        sys.sleep_until(end.min(sys.now().plus_ms(step_ms))).await;
        if sys.now() >= end || cluster.failover.has_fast_leader() {
            return;
        }
    }
}
