//! Loads a share partition: reads its stored state, chooses a new group's start, and rewinds a state that is ahead of
//! its log.
//!
//! A loss of power or an unclean election can shorten a log, and new records then get offsets that the group has
//! finished. No write can lower a state, so a rewind initializes it again. It keeps the state epoch, which belongs to
//! the group coordinator: a reset wins, whether it comes earlier or later.
//!
//! | step | after a kill |
//! | --- | --- |
//! | read the state in its own leader epoch, which changes nothing | the same load |
//! | initialize it at its start, or at the cut if that is lower | finished records from there on come again |
//! | register this leader's epoch | the same |
//! | write the ranges below the cut | nothing is left to do |
//!
//! Leader epochs do not fence an initialization. A leader that is deposed between the first two steps can therefore
//! make its successor repeat records.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use corelane_coordinators::share::partition::{SharePartition, Takeover};
use corelane_coordinators::share::state::{Handover, Initialize, StoredState, Summary};
use corelane_core::base::{LeaderEpoch, Offset, Timestamp};
use corelane_core::config::OffsetReset;
use corelane_core::config::queues::unaware_brokers;
use corelane_core::limits::CATCH_UP_RETRY_MS;
use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::{ApiError, ErrorCode};

use super::budget::Charge;
use super::handover::Inheritance;
use super::persistence::{for_client, state_partition};
use super::state::{Active, Entry, Phase};
use super::{Shares, error_of};
use crate::logging::Printable;
use crate::shard::ShardSys;
use crate::storage::{LedSince, ListItem, ListTarget, PartitionLog};
use crate::task_sync::Mutex;

impl<S: ShardSys> Shares<S> {
    pub(super) async fn load(self: &Rc<Self>, entry: &Entry<S>) {
        match self.read_state(entry).await {
            Ok(_) if self.is_retired(entry) => {}
            Ok((active, handover)) => {
                self.begin_inheritance(entry, &active, handover);
                entry.phase.replace(Phase::Active(Rc::new(active)));
                self.watch_log(entry);
                self.warn_of_short_retention(entry);
            }
            Err(error) => {
                self.back_off(entry, &error);
                // Java's consumer throws if a fetch has this error, so fetches wait for the next attempt instead.
                if error.code != ErrorCode::COORDINATOR_NOT_AVAILABLE {
                    entry.fail(error);
                }
            }
        }
    }

    async fn read_state(self: &Rc<Self>, entry: &Entry<S>) -> Result<(Active<S>, Option<Arc<Handover>>), ApiError> {
        let (log, leader_epoch) = self.led_log(entry.partition).map_err(error_of)?;
        let confirmed_at = Cell::new(self.shard.sys.now());
        entry.is_load_doubted.set(false);
        let mut stored = self.read_within_log(entry, &log, leader_epoch).await.map_err(for_client)?;
        // A group without a start has got no record yet.
        let LedSince { at: since, end, .. } = log.led_since();
        let takeover = (stored.start >= Offset(0)).then(|| Takeover { since, end }.and(entry.takeover.get()));
        if stored.start < Offset(0) {
            // Kafka stores the start only with the first acknowledgement. With `latest`, a restart before that skips
            // all records that have come meanwhile.
            stored.start = self.first_offset(entry, leader_epoch).await?;
            self.write_whole(entry, &stored, leader_epoch).await.map_err(for_client)?;
            self.note_first_start(entry, &log, stored.start);
        } else {
            // The first deliveries must follow an order, a delay or an isolation level that was just confirmed.
            self.shard.try_to_catch_up().await;
            self.apply_settings(&entry.group);
        }
        let active = Active {
            log,
            watcher: self.watcher(entry.key()),
            leader_epoch: Cell::new(leader_epoch),
            machine: RefCell::new(SharePartition::load(
                &stored,
                entry.group.settings.get(),
                takeover,
                self.shard.sys.random(),
                self.shard.sys.now(),
            )),
            charge: Charge::new(&self.budget),
            awaiting: RefCell::default(),
            reading: Mutex::default(),
            admitted: Cell::new((Offset(-1), self.shard.sys.now())),
            doubts: Cell::new(entry.is_load_doubted.get().into()),
            check_at: Cell::new(self.next_check(entry)),
            confirmed_at,
            writes_dead_letters: Cell::new(false),
            awaits_download: Cell::new(None),
            is_draining: Cell::new(false),
            has_put_off_expiry: Cell::new(false),
            inheritance: Inheritance::default(),
        };
        Ok((active, stored.handover))
    }

    /// Registers the leader epoch, and returns a state that knows only records of this log.
    async fn read_within_log(
        &self,
        entry: &Entry<S>,
        log: &PartitionLog<S>,
        epoch: LeaderEpoch,
    ) -> Result<StoredState, ApiError> {
        let inherited = match self.read_inherited(entry, log).await? {
            // Order: the registration overwrites the stored epoch, which is the only trace of the loss.
            Some((stored, end)) if stored.end() > end => return self.rewind(entry, log, epoch, stored, end).await,
            other => other.map(|(stored, end)| (stored.state_epoch, end)),
        };
        let stored = self.read(entry, epoch).await?;
        // The former leader could write until now. The high watermark is no bound: that of a new leader lags.
        let inherited = inherited.filter(|(state_epoch, _)| *state_epoch == stored.state_epoch);
        let end = inherited.map_or(log.machine().log_end(), |(_, end)| end);
        if stored.end() > end { self.rewind(entry, log, epoch, stored, end).await } else { Ok(stored) }
    }

    /// The state, if it is from an earlier leadership, and the offset from which the log's records are newer than it.
    async fn read_inherited(
        &self,
        entry: &Entry<S>,
        log: &PartitionLog<S>,
    ) -> Result<Option<(StoredState, Offset)>, ApiError> {
        if log.led_since().epoch == LeaderEpoch(0) {
            return Ok(None);
        }
        let (partitions, retries) = (vec![state_partition(entry.partition)], self.coordinator.retries());
        let summary = self.coordinator.summaries(&entry.group.id, partitions, retries).await.pop().transpose()?;
        let Some(summary) = summary.filter(|it| it.start >= Offset(0)) else { return Ok(None) };
        if !(LeaderEpoch(0)..log.led_since().epoch).contains(&summary.leader_epoch) {
            return Ok(None);
        }
        let (epoch_end, end) = (end_of_epoch(log, summary.leader_epoch), self.first_unknown_in(summary, log));
        let stored = match self.read(entry, summary.leader_epoch).await {
            Ok(stored) if stored.state_epoch == summary.state_epoch => stored,
            Err(error) if error.code != ErrorCode::FENCED_LEADER_EPOCH => return Err(error),
            _ => return Ok(None),
        };
        let kept_end = stored.end().min(end.unwrap_or(log.machine().log_end()));
        if let Some(first) = epoch_end.filter(|it| *it < kept_end) {
            self.note_possible_skip(entry, log, first..kept_end);
        }
        Ok(end.map(|end| (stored, end)))
    }

    /// The first record that an inherited state cannot know. A wrong answer would repeat finished jobs.
    fn first_unknown_in(&self, summary: Summary, log: &PartitionLog<S>) -> Option<Offset> {
        let (image, log_end) = (&self.shard.catalog().image, log.machine().log_end());
        let LedSince { at: since, end: inherited_end, epoch: first_epoch } = log.led_since();
        let stored = summary.leader_epoch;
        if summary.is_epoch_exact {
            return end_of_epoch(log, stored);
        }
        // The stored epoch may be too low. Kafka and old formats store 0 at a reset, and a Kafka leader goes on in
        // its old epoch after a reassignment. So only epochs without such brokers count as later than the state.
        self.note_brokers(image);
        let last = if stored > LeaderEpoch(0) && image.brokers.len() <= 1 {
            stored
        } else if self.mixed_at.get().is_none() && log.opened_epoch < first_epoch {
            stored.max(log.opened_epoch)
        } else if stored > LeaderEpoch(0) {
            LeaderEpoch(first_epoch.0 - 1)
        } else {
            return (self.mixed_at.get() < Some(since)).then(|| inherited_end.min(log_end));
        };
        end_of_epoch(log, last)
    }

    /// Must see each image that the shard replaces.
    pub(crate) fn note_brokers(&self, image: &MetadataImage) {
        let own = self.shard.settings.config.node_id;
        if image.brokers.len() == 1 {
            self.alone_at.set(Some(self.shard.sys.now()));
        }
        if unaware_brokers(image).iter().any(|id| *id != own) {
            self.mixed_at.set(Some(self.shard.sys.now()));
        }
    }

    async fn rewind(
        &self,
        entry: &Entry<S>,
        log: &PartitionLog<S>,
        epoch: LeaderEpoch,
        mut stored: StoredState,
        end: Offset,
    ) -> Result<StoredState, ApiError> {
        if !self.led_log(entry.partition).is_ok_and(|(_, current)| current == epoch) {
            return Err(error_of(ErrorCode::FENCED_LEADER_EPOCH));
        }
        // Order: an initialization that fails may still be stored, and no later load would tell of it.
        self.note_rewind(entry, log, end..stored.end());
        stored.cut(end);
        let initialize = Initialize { state_epoch: stored.state_epoch, start: stored.start };
        let partitions = vec![(state_partition(entry.partition), initialize)];
        self.coordinator.initialize(&entry.group.id, partitions).await.pop().transpose()?;
        if self.read(entry, epoch).await?.end() > end {
            // A reset has come in between, or a write of the former leader. The next load sees it.
            return Err(error_of(ErrorCode::FENCED_STATE_EPOCH));
        }
        self.write_whole(entry, &stored, epoch).await.map(|()| stored)
    }

    async fn write_whole(&self, entry: &Entry<S>, stored: &StoredState, epoch: LeaderEpoch) -> Result<(), ApiError> {
        let partition = state_partition(entry.partition);
        self.coordinator.write(&entry.group.id, entry.group.keys, partition, stored.to_write(epoch)).await
    }

    /// Gives a group its current settings. Without a controller, only a start that skips no record may be chosen.
    async fn confirm_settings(self: &Rc<Self>, entry: &Entry<S>, epoch: LeaderEpoch) -> Result<(), ApiError> {
        let sys = &self.shard.sys;
        let mut has_warned = false;
        loop {
            let is_current = self.shard.current_catalog().await.is_some();
            self.apply_settings(&entry.group);
            if self.shard.stopping.get() || !self.led_log(entry.partition).is_ok_and(|(_, led)| led == epoch) {
                return Err(error_of(ErrorCode::NOT_LEADER_OR_FOLLOWER));
            }
            if is_current || entry.group.settings.get().offset_reset == OffsetReset::Earliest {
                return Ok(());
            }
            if !std::mem::replace(&mut has_warned, true) {
                let group = Printable::name(&entry.group.id);
                tracing::warn!(%group, "a new share group waits for a controller to confirm share.auto.offset.reset");
            }
            sys.sleep_until(sys.now().plus_ms(CATCH_UP_RETRY_MS)).await;
        }
    }

    async fn first_offset(self: &Rc<Self>, entry: &Entry<S>, current_epoch: LeaderEpoch) -> Result<Offset, ApiError> {
        let partition = entry.partition;
        let timeout_ms = self.shard.catalog().broker.remote.as_ref().map_or(0, |it| it.list_offsets_timeout_ms);
        let list = async |target| {
            let deadline = self.shard.sys.now().plus_ms(timeout_ms);
            let item =
                ListItem { partition, target, current_epoch, committed_only: false, is_follower: false, deadline };
            let found = self.leading.list_offset(item).await;
            match found.error {
                ErrorCode::NONE => Ok(found.offset),
                // Java's consumer throws if a fetch has this error.
                ErrorCode::REQUEST_TIMED_OUT => Err(error_of(ErrorCode::KAFKA_STORAGE_ERROR)),
                error => Err(error_of(error)),
            }
        };
        // The end is read first, because records may come during the wait or the search.
        let end = list(ListTarget::Latest).await?;
        let now = self.shard.sys.wall();
        self.confirm_settings(entry, current_epoch).await?;
        match entry.group.settings.get().offset_reset {
            OffsetReset::Earliest => list(ListTarget::Earliest).await,
            OffsetReset::Latest => Ok(end),
            OffsetReset::ByDuration { age_ms } => {
                // Kafka fails a partition without a young record, so every request tries all idle partitions again.
                let found = list(ListTarget::AtOrAfter((now + -age_ms).max(Timestamp(0)))).await?;
                Ok(if found < Offset(0) { end } else { found })
            }
        }
    }
}

fn end_of_epoch<S: ShardSys>(log: &PartitionLog<S>, epoch: LeaderEpoch) -> Option<Offset> {
    let machine = log.machine();
    machine.epochs().end_of(epoch, machine.log_end()).map(|it| it.end_offset)
}
