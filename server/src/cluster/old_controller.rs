//! Ends a start under an active controller from before format version 5.
//!
//! After an upgrade of all nodes at once, the metadata still has their old registrations. So the check begins only when
//! this process is registered: the controller that has done that has registered itself before.

use std::rc::Rc;

use corelane_control::controller::leader_refusal;
use corelane_core::base::Uuid;
use corelane_core::limits::OLD_CONTROLLER_GRACE_MS;

use crate::quorum::Quorum;
use crate::shard::{Shard, ShardSys};

/// The reason to end the start. Call it once the metadata has this process.
pub(super) async fn refusal<S: ShardSys>(shard: &Shard<S>, quorum: &Quorum<S>) -> Option<String> {
    let own = shard.settings.config.node_id;
    let look = || leader_refusal(&quorum.committed(), quorum.status().leader.filter(|leader| *leader != own)?);
    look()?;
    shard.sys.sleep_until(shard.sys.now().plus_ms(OLD_CONTROLLER_GRACE_MS)).await;
    look()
}

/// The check of a node without a broker. Its start does not wait for its registration.
pub(crate) async fn end_if_refused<S: ShardSys>(shard: Rc<Shard<S>>, quorum: Rc<Quorum<S>>, process: Option<Uuid>) {
    let own = shard.settings.config.node_id;
    while quorum.committed().controller(own).map(|it| it.incarnation_id) != process {
        if shard.stopping.get() {
            return;
        }
        quorum.published.next().await;
    }
    if let Some(why) = refusal(&shard, &quorum).await {
        quorum.fail(why);
    }
}
