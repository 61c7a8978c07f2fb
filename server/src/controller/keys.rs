//! Runs the [steps](corelane_control::controller::keys) of a key rotation.

use std::rc::Rc;

use corelane_control::controller::{Context, keys};
use corelane_core::limits::KEY_ROTATION_STEP_MS;

use super::Controller;
use crate::shard::ShardSys;

impl<S: ShardSys> Controller<S> {
    pub(super) async fn rotate_keys(self: Rc<Self>) {
        while self.is_active() && !self.shard.stopping.get() {
            if !self.quorum.proposed().operations().is_rotating_keys() {
                self.quorum.published.next().await;
                continue;
            }
            let voters = Vec::from_iter(self.quorum.members().iter().filter(|it| it.is_voter).map(|it| it.id));
            // The next step repeats one that has failed.
            let _ = self.step(move |context: &Context<'_>| (keys::step(context.image, &voters), ())).await;
            self.pause(KEY_ROTATION_STEP_MS).await;
        }
    }
}
