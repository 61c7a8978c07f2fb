//! Heartbeats keep the broker's session with the controllers alive, and carry its desired state.

use std::collections::BTreeSet;
use std::rc::Rc;

use corelane_core::limits::HEARTBEAT_URGENT_MS;
use corelane_core::metadata::METADATA_VERSION;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{BrokerHeartbeatRequest, BrokerRegistrationRequest};

use super::controllers::ControllerChannel;
use super::membership::{Cluster, DesiredState};
use crate::shard::{Shard, ShardSys};
use crate::task_sync::first_of;

/// First `metadata.version` with log directories that get no new partitions (`cordoned.log.dirs`).
const VERSION_WITH_CORDONS: i16 = 30;

/// Sends heartbeats until the node stops.
pub(super) async fn send<S: ShardSys>(
    shard: Rc<Shard<S>>,
    cluster: Rc<Cluster<S>>,
    registration: BrokerRegistrationRequest,
) {
    let interval_ms = cluster.config.heartbeat_interval_ms;
    // Its own connection: nothing else may delay a heartbeat.
    let channel = ControllerChannel::new(&shard.sys, shard.settings.config.node_id, &cluster.leader, &cluster.access);
    let mut is_unregistered = false;
    // Data directories that the controllers consider offline.
    let mut known_offline = BTreeSet::new();
    while !shard.stopping.get() {
        let changed = cluster.lifecycle.changed.next();
        let desired = cluster.lifecycle.desired.get();
        let offline = cluster.offline.borrow().clone();
        let request = BrokerHeartbeatRequest {
            broker_id: shard.settings.config.node_id,
            broker_epoch: cluster.broker_epoch.get(),
            // The last offset that every shard has applied. Unfencing and controlled shutdown wait for it.
            current_metadata_offset: cluster.published_end.get().0 - 1,
            want_fence: desired == DesiredState::Fenced,
            want_shut_down: desired == DesiredState::ShutDown,
            offline_log_dirs: offline.iter().copied().collect(),
            // Controllers that know the field expect an empty list.
            cordoned_log_dirs: (shard.catalog().image.feature_level(METADATA_VERSION) >= VERSION_WITH_CORDONS)
                .then(Vec::new),
        };
        match channel.call(&request, interval_ms, |response| response.error_code).await {
            Ok(response) => match response.error_code {
                ErrorCode::NONE => {
                    cluster.lifecycle.on_heartbeat_response(desired, &response);
                    known_offline.extend(&offline);
                }
                ErrorCode::STALE_BROKER_EPOCH if !std::mem::replace(&mut is_unregistered, true) => tracing::error!(
                    "the controllers no longer know this registration: somebody has unregistered this broker, or another one \
                     has its node.id; start it again to register anew"
                ),
                error => tracing::debug!(%error, "heartbeat refused"),
            },
            Err(error) => tracing::warn!(%error, "heartbeat not answered"),
        }
        if !known_offline.is_subset(&offline) {
            // A heartbeat cannot say that a directory works again. The new registration keeps the epoch of the old one.
            let mut working = registration.clone();
            working.log_dirs.retain(|id| !offline.contains(id));
            match channel.call(&working, interval_ms, |response| response.error_code).await {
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
        first_of(changed, shard.sys.sleep_until(shard.sys.now().plus_ms(pause_ms))).await;
    }
}
