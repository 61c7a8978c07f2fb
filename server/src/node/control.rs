//! The start of the control thread: the quorum replica first, then the controller, then the broker's membership.

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::{BrokerEpoch, Offset, Uuid};
use corelane_core::limits::{HOUSEKEEPING_INTERVAL_MS, RESUME_INTERVAL_MS};
use corelane_core::log::MetaProperties;
use corelane_core::metadata::{Endpoint, VoterEndpoint};

use super::absent_members;
use super::listeners::{OpenListener, accept_all, listen};
use crate::cluster::controller_registration::{self, Incarnation};
use crate::cluster::{self, old_controller, unusable_log};
use crate::connection::table::Connections;
use crate::controller::Controller;
use crate::controller::decisions::RetakeShortened;
use crate::error_hints::StartError;
use crate::metadata::publication;
use crate::shard::errors::ChangeError;
use crate::shard::topology::FIRST_SHARD;
use crate::shard::{Shard, ShardSys};
use crate::task_sync::{Either, first_of};

/// Starts the roles of the node, and returns when it can serve. Returns the addresses of the controller listeners,
/// and whether this node leads the quorum.
pub(super) async fn join<S: ShardSys>(
    connections: &Rc<Connections<S>>,
    meta: &MetaProperties,
    cleanly_stopped: Option<BrokerEpoch>,
) -> Result<(Vec<(String, Vec<SocketAddr>)>, bool), StartError> {
    let (shard, control) = (&connections.shard, connections.services.control());
    let (config, quorum) = (&shard.settings.config, &control.quorum);
    let listeners = listen(shard, config.controller.as_ref().map_or(0..0, |it| it.listeners.clone())).await?;
    let listening = listeners.iter().map(|listener| (listener.name.clone(), listener.addresses(shard))).collect();
    let endpoints: Vec<Endpoint> = listeners.iter().filter_map(|listener| endpoint(shard, listener)).collect();
    quorum.open(meta, endpoints.iter().map(voter_endpoint).collect()).await?;
    shard.sys.spawn("housekeeping", run_housekeeping(Rc::clone(connections)));
    if config.cluster.has_fast_failover {
        shard.sys.spawn("failure detector", Rc::clone(&control.failover).run());
    }
    let mut process = shard.catalog().start.incarnation_id;
    if shard.has_controller() {
        let incarnation = Incarnation { id: Uuid::from_random(shard.random_bits()), endpoints };
        process.get_or_insert(incarnation.id);
        start_controller(connections, incarnation, listeners).await?;
    }
    // A new node may have to trust further keys before it can serve.
    super::keys::watch(connections, process);
    if config.has_cluster_keys() {
        shard.sys.spawn("other keys", Rc::clone(quorum).end_if_locked_out());
    }
    // A broker that decides alone registers first.
    if !(config.is_broker && shard.decides_alone()) {
        quorum.start_publishing();
    }
    if config.is_broker {
        cluster::join(shard, Rc::clone(&control.cluster), meta, cleanly_stopped).await?;
        let shortened = Arc::clone(&shard.node().logs.shortened);
        // Every other start has begun new leader epochs.
        let keeps_epochs = cleanly_stopped.is_some() && shard.decides_alone() && shard.catalog().is_only_broker();
        if keeps_epochs && shortened.changes() > 0 {
            control
                .change(RetakeShortened(shortened), FIRST_SHARD)
                .await
                .map_err(|error| unusable_log(shard, &error))?;
        }
    } else if let Either::Second(why) = first_of(quorum.published_beyond(Offset(0)), quorum.failure()).await {
        return Err(StartError(why));
    } else {
        let check = old_controller::end_if_refused(Rc::clone(shard), Rc::clone(quorum), process);
        shard.sys.spawn("old controller", check);
    }
    super::restart::watch(&connections.services, process);
    Ok((listening, quorum.active_epoch().is_some()))
}

/// The only voter is the active controller at once. Any other waits for its election.
async fn start_controller<S: ShardSys>(
    connections: &Rc<Connections<S>>,
    incarnation: Incarnation,
    listeners: Vec<OpenListener<S>>,
) -> Result<(), StartError> {
    let (shard, control) = (&connections.shard, connections.services.control());
    let quorum = &control.quorum;
    if shard.decides_alone() {
        let absent = absent_members::find(shard, &quorum.committed())?;
        let controller = Controller::activate(shard, quorum, &control.failover, &incarnation, Default::default()).await;
        let controller = controller.map_err(|error| unusable_log(shard, &error))?;
        absent_members::fence(&controller, absent).await.map_err(|error| unusable_log(shard, &error))?;
        control.controller.replace(Some(controller));
        shard.sys.spawn("controller listeners", accept_with_metadata(Rc::clone(connections), listeners));
    } else {
        // Nothing is committed before the voters can reach each other.
        accept(connections, listeners);
    }
    if shard.settings.config.takes_members() {
        let registration =
            controller_registration::keep(Rc::clone(shard), Rc::clone(&control.cluster), incarnation.clone());
        shard.sys.spawn("controller registration", registration);
        shard.sys.spawn("controller", activate_when_elected(Rc::clone(connections), incarnation));
    }
    Ok(())
}

/// Starts a controller for each epoch that this node leads.
async fn activate_when_elected<S: ShardSys>(connections: Rc<Connections<S>>, incarnation: Incarnation) {
    let (shard, control) = (&connections.shard, connections.services.control());
    let quorum = &control.quorum;
    loop {
        quorum.activation(control.active_controller().and(quorum.active_epoch())).await;
        let earlier = control.controller.borrow().as_ref().map(|it| it.counters()).unwrap_or_default();
        match Controller::activate(shard, quorum, &control.failover, &incarnation, earlier).await {
            Ok(controller) => {
                controller.start_fencing();
                shard.node().change_order.note_absence(shard.sys.now());
                control.controller.replace(Some(controller));
            }
            Err(ChangeError::NotController) => {}
            // The controller has logged the cause.
            Err(_) => {
                quorum.resign();
                shard.sys.sleep_until(shard.sys.now().plus_ms(RESUME_INTERVAL_MS)).await;
            }
        }
    }
}

/// The advertised address of a controller listener.
fn endpoint<S: ShardSys>(shard: &Shard<S>, listener: &OpenListener<S>) -> Option<Endpoint> {
    let config = &shard.settings.config;
    let advertised = config.advertised.get(listener.index)?;
    let port = if advertised.port == 0 { *listener.port_numbers(shard).first()? } else { advertised.port };
    let security_protocol = config.security.get(listener.index)?.protocol.number();
    Some(Endpoint { name: listener.name.clone().into(), host: advertised.host.clone().into(), port, security_protocol })
}

fn voter_endpoint(endpoint: &Endpoint) -> VoterEndpoint {
    VoterEndpoint { listener: endpoint.name.to_string(), host: endpoint.host.to_string(), port: endpoint.port }
}

/// Accepts connections once this thread knows the users and the ACLs. The shards may still be opening their logs.
async fn accept_with_metadata<S: ShardSys>(connections: Rc<Connections<S>>, listeners: Vec<OpenListener<S>>) {
    while publication::is_first(&connections.shard) {
        connections.services.catalog_changed.next().await;
    }
    accept(&connections, listeners);
    if let Some(controller) = connections.services.control().active_controller() {
        controller.start_fencing();
    }
}

fn accept<S: ShardSys>(connections: &Rc<Connections<S>>, listeners: Vec<OpenListener<S>>) {
    for listener in &listeners {
        connections.services.control().key_renewal.start(listener.index);
    }
    accept_all(connections, listeners);
}

/// Looks after the metadata log, the connections and the data directories.
async fn run_housekeeping<S: ShardSys>(connections: Rc<Connections<S>>) {
    let (shard, control) = (&connections.shard, connections.services.control());
    let takes_members = shard.settings.config.takes_members();
    // A single node has only the log to look after.
    let interval_ms = if takes_members { HOUSEKEEPING_INTERVAL_MS } else { RESUME_INTERVAL_MS };
    loop {
        shard.sys.sleep_until(shard.sys.now().plus_ms(interval_ms)).await;
        control.quorum.run_housekeeping();
        connections.run_housekeeping();
        shard.report_file_shortage();
        if takes_members {
            control.cluster.check_directories(shard.directories());
        }
    }
}
