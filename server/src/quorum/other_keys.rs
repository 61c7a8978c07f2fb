//! Ends the start of a node that has missed a key rotation. It can read no metadata, not even of its own removal.

use std::io;
use std::rc::Rc;

use corelane_core::limits::KEY_RETRY_MS;
use corelane_tls::SessionFailure;

use super::Quorum;
use crate::shard::ShardSys;
use crate::task_sync::all_of;

/// Whether a connection has failed because the two nodes have keys of different generations.
pub(super) fn has_other_keys(error: &io::Error) -> bool {
    matches!(error.get_ref().and_then(|inner| inner.downcast_ref::<SessionFailure>()), Some(SessionFailure::OtherKeys))
}

impl<S: ShardSys> Quorum<S> {
    /// Runs until the node has caught up. A minority of the voters proves nothing: their keys may be the old ones.
    pub(crate) async fn end_if_locked_out(self: Rc<Self>) {
        let sys = &self.shard.sys;
        let own = self.shard.settings.config.node_id;
        loop {
            sys.sleep_until(sys.now().plus_ms(KEY_RETRY_MS)).await;
            if self.is_caught_up() || self.shard.stopping.get() {
                return;
            }
            let voters = self.voter_addresses();
            let others = voters.iter().filter(|(id, _)| *id != own);
            let attempts = all_of(others.map(|(_, address)| self.connect(address)).collect()).await;
            let refusals = attempts.iter().filter(|it| it.as_ref().is_err_and(has_other_keys)).count();
            if 2 * refusals > self.voter_ids().len() {
                return self.fail(format!(
                    "most voters have other keys than node {own}, so it has missed a key rotation: it was removed from \
                     its cluster, or was restored from an older copy. docs/operate/rotate-keys.md tells how it returns"
                ));
            }
        }
    }
}
