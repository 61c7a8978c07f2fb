//! Stops the node when the controller asks for its restart, and warns of a stop that the cluster cannot spare.
//!
//! The metadata names the process that is to restart, so its successor never takes the request for its own.

use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, TryRecvError};

use corelane_control::controller::Context;
use corelane_control::controller::maintenance::{FAILURE, Obstacles, PROCESS, Plan};
use corelane_core::base::Uuid;
use corelane_core::limits::{MAINTENANCE_STEP_MS, RESUME_INTERVAL_MS};
use corelane_core::metadata::operations::node_key;

use super::STOP_IS_REQUESTED;
use crate::services::Services;
use crate::shard::{Shard, ShardSys};
use crate::sys::Class;

/// The reason not to restart.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    #[error("{}: {why}", .program.display())]
    Failed { program: PathBuf, why: io::Error },
    #[error("the thread for its check cannot start")]
    NoThread,
}

/// Lets the installed program check the settings on another thread.
pub type Check = Box<dyn Fn(&Plan) -> Receiver<Result<(), CheckError>> + Send + Sync>;

static CHECK: OnceLock<Check> = OnceLock::new();
static IS_GRANTED: AtomicBool = AtomicBool::new(false);

/// Lets the node in this process stop for a restart. After the stop, the caller asks [`is_due`].
pub fn allow(check: Check) {
    CHECK.get_or_init(|| check);
}

/// Whether the node stops for a restart, and for no other reason.
#[must_use]
pub fn is_due() -> bool {
    IS_GRANTED.load(Ordering::Relaxed) && !STOP_IS_REQUESTED.load(Ordering::Relaxed)
}

/// Starts the task, on the control thread.
pub(super) fn watch<S: ShardSys>(services: &Rc<Services<S>>, incarnation: Option<Uuid>) {
    if let Some((check, incarnation)) = CHECK.get().zip(incarnation) {
        services.shard.sys.spawn_as(
            Class::Light,
            "restart",
            await_turn(Rc::clone(services), check, incarnation.to_string()),
        );
    }
}

async fn await_turn<S: ShardSys>(services: Rc<Services<S>>, check: &'static Check, incarnation: String) {
    let shard = &services.shard;
    let control = services.control();
    let [process, failure] = [PROCESS, FAILURE].map(|field| node_key(shard.settings.config.node_id, field));
    let is_asked = || control.quorum.committed().operations().get(&process) == Some(incarnation.as_str());
    // Another node may have failed since the controller's decision.
    let may_stop = || is_asked() && obstacle(&services, true).is_none();
    while !shard.stopping.get() {
        if !is_asked() {
            control.quorum.published.next().await;
            continue;
        }
        if may_stop() {
            let plan = Plan::of(control.quorum.committed().operations()).unwrap_or_default();
            match receive(shard, check(&plan)).await.unwrap_or(Err(CheckError::NoThread)) {
                Ok(()) if may_stop() => {
                    tracing::info!("stopping for a rolling restart");
                    return IS_GRANTED.store(true, Ordering::Relaxed);
                }
                Ok(()) => {}
                Err(error) => {
                    let why = error.to_string();
                    tracing::error!(why, "this node does not restart");
                    control.cluster.store_setting(&failure, &why).await;
                }
            }
        }
        shard.sys.sleep_until(shard.sys.now().plus_ms(RESUME_INTERVAL_MS)).await;
    }
}

/// Waits for the result of another thread. `None` if that has ended without one.
pub(super) async fn receive<S: ShardSys, T>(shard: &Shard<S>, receiver: Receiver<T>) -> Option<T> {
    loop {
        shard.sys.sleep_until(shard.sys.now().plus_ms(MAINTENANCE_STEP_MS)).await;
        match receiver.try_recv() {
            Ok(result) => return Some(result),
            Err(TryRecvError::Disconnected) => return None,
            Err(TryRecvError::Empty) => {}
        }
    }
}

fn obstacle<S: ShardSys>(services: &Services<S>, is_forced: bool) -> Option<String> {
    let shard = &services.shard;
    let control = services.control();
    let image = control.quorum.committed();
    let catalog = shard.catalog();
    let presence = control.failover.presence();
    let context = Context::new(&image, &catalog.broker, shard.sys.now());
    Obstacles::of(&context, shard.settings.config.node_id, &presence).reason(is_forced)
}

/// Runs on the control thread, when a stop begins.
pub(super) fn warn_if_needed<S: ShardSys>(services: &Services<S>) {
    let shard = &services.shard;
    let node = shard.settings.config.node_id;
    let is_alone =
        shard.decides_alone() && (!shard.settings.config.takes_members() || shard.catalog().is_only_broker());
    if !is_alone && let Some(why) = obstacle(services, is_due()) {
        tracing::warn!(
            why,
            "the cluster cannot spare this node, which stops all the same; `corelane cluster maintenance {node}` waits \
             until a stop is safe"
        );
    }
}
