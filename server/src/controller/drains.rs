//! Lets leaders [drain](corelane_control::controller::drains) their ordered queues before a decision replaces them.

use std::rc::Rc;

use corelane_control::controller::drains::{Progress, Round};
use corelane_control::controller::{Request, Sender};
use corelane_core::base::Monotonic;
use corelane_core::limits::DRAIN_STEP_MS;
use corelane_core::protocol::ApiKey;
use corelane_core::protocol::messages::ElectLeadersRequest;
use corelane_core::protocol::messages::elect_leaders_request::TopicPartitions;

use super::Controller;
use crate::shard::ShardSys;

impl<S: ShardSys> Controller<S> {
    /// The caller has the permit of the queue, and not the decision lock. It keeps half of the time until
    /// its deadline.
    pub(super) async fn drain(&self, round: Round, deadline: Option<Monotonic>) {
        let sys = &self.shard.sys;
        let end = deadline.map_or(Monotonic(u64::MAX), |deadline| Monotonic(sys.now().0.midpoint(deadline.0)));
        let mut progress = Progress::new(sys.now());
        self.round.replace(round);
        while sys.now() < end && self.pause(DRAIN_STEP_MS).await {
            if progress.is_over(self.round.borrow().locks(), sys.now()) {
                break;
            }
        }
        self.round.take();
    }

    /// Holds the preferred elections of the timer in the queue. Of the lists that come meanwhile, the last one follows.
    pub(super) fn elect_after_drain(self: &Rc<Self>, partitions: Vec<TopicPartitions>) {
        if partitions.is_empty() || self.next_elections.replace(Some(partitions)).is_some() {
            return;
        }
        let this = Rc::clone(self);
        self.shard.sys.spawn("preferred elections", async move {
            let version = *ApiKey::ElectLeaders.versions().end();
            while let Some(partitions) = this.next_elections.replace(Some(Vec::new())).filter(|it| !it.is_empty()) {
                let request = ElectLeadersRequest { topic_partitions: Some(partitions), ..Default::default() };
                if let Err(error) = this.decide(Request::ElectLeaders(request), version, Sender::OwnProcess).await {
                    tracing::debug!(%error, "preferred elections wait for the next check");
                }
            }
            this.next_elections.take();
        });
    }
}
