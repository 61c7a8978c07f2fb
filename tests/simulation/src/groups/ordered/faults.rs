//! Kills and restarts brokers, moves leaders, and makes the writes of share state fail.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use corelane_core::limits::SHARE_STATE_CALL_MS_MAX;
use corelane_core::protocol::ApiKey;

use super::{Event, LOCK_MS, PARTITIONS, Phase, Run, TOPIC, draw_partition};
use crate::disk::Crash;
use crate::network::{Fate, api_of};
use crate::random::Random;

impl Run {
    pub(super) async fn strike(self: Rc<Self>) {
        let (script, mut random) = (&self.script, Random::new(self.case.seed, "faults of order"));
        let (executor, outage) = (script.executor(), self.intercept_writes());
        let draw_outage =
            |random: &mut Random| if random.chance(700) { Event::WriteLost } else { Event::WriteUnanswered };
        executor.sleep_ms(2 * LOCK_MS).await;
        for round in 0..self.case.handovers {
            self.hand_over(round, &mut random).await;
        }
        if self.case.has_long_outage {
            // Each node still leads a partition, so some writes cross the network.
            outage.set(Some(draw_outage(&mut random)));
            let end = executor.now().plus_ms(2 * SHARE_STATE_CALL_MS_MAX + 3 * LOCK_MS);
            while executor.now() < end && !self.ledger.borrow().tally.contains_key(&Event::WriteFailed) {
                executor.sleep_ms(LOCK_MS).await;
            }
            outage.set(outage.get().filter(|_| random.chance(500)));
        }
        let mut kills = 0;
        while kills < self.case.broker_kills {
            if random.chance(400) {
                outage.set(outage.get().or(Some(draw_outage(&mut random))));
            }
            executor.trace(format_args!("fault of state writes: {:?}", outage.get()));
            // Some faults hit the takeover that follows the last one.
            executor.sleep_ms(random.between(100, 3 * LOCK_MS)).await;
            let leader = script.leader((TOPIC, draw_partition(&mut random))).filter(|_| random.chance(800));
            let broker = leader.unwrap_or(random.index(3));
            let crash = random.chance(850).then_some(Crash::Kill);
            executor.trace(format_args!("fault: broker {} ends by {crash:?}", broker + 1));
            script.stop(broker, crash).await;
            self.ledger.borrow_mut().broker_ends[broker] += 1;
            self.count(if crash.is_some() { Event::BrokerKilled } else { Event::BrokerRestarted });
            kills += u64::from(crash.is_some());
            // The changes that the broker could not store have ended with it.
            outage.set(None);
            executor.sleep_ms(random.below(LOCK_MS)).await;
            script.start(broker).await;
            if random.chance(400) {
                executor.sleep_ms(random.below(2 * LOCK_MS)).await;
                self.move_leaders().await;
            }
        }
        executor.sleep_ms(2 * LOCK_MS).await;
        self.phase.set(Phase::Calm);
    }

    async fn move_leaders(&self) {
        let leaders = || (0..PARTITIONS).map(|index| self.script.leader((TOPIC, index))).collect::<Vec<_>>();
        let before = leaders();
        self.script.executor().trace(format_args!("fault: the first replicas lead"));
        self.script.controller().prefer_first_replicas().await;
        self.script.executor().sleep_ms(100).await;
        if leaders() != before {
            self.count(Event::LeaderMoved);
        }
    }

    /// Returns a switch that loses the writes between brokers, or only their responses.
    fn intercept_writes(&self) -> Rc<Cell<Option<Event>>> {
        let switch = Rc::new(Cell::new(None));
        let (outage, ledger) = (Rc::clone(&switch), Rc::clone(&self.ledger));
        let unanswered = RefCell::new(BTreeSet::new());
        self.script.network().intercept(move |sent| {
            let is_write = sent.is_request && api_of(sent.slices) == Some(ApiKey::WriteShareGroupState);
            let event = match outage.get() {
                Some(Event::WriteLost) if is_write => Event::WriteLost,
                Some(_) if is_write => {
                    unanswered.borrow_mut().insert(sent.connection);
                    return Fate::Sent;
                }
                _ if !sent.is_request && unanswered.borrow_mut().remove(&sent.connection) => Event::WriteUnanswered,
                _ => return Fate::Sent,
            };
            ledger.borrow_mut().count(event);
            Fate::Lost
        });
        switch
    }
}
