//! The services that a node has once. They run on shard 0.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use corelane_core::base::ShardId;
use corelane_core::limits::BROKER_CONNECTIONS_RESERVE;

use super::checkpoint_writer::CheckpointWriter;
use crate::metrics::queries::Phase;
use crate::quota::state::ConnectionQuotas;
use crate::remote_metadata::RemoteMetadata;
use crate::request::peer::Origin;
use crate::security::Security;
use crate::security::key_renewal::KeyRenewal;
use crate::shard::{Shard, ShardSys};

/// The services that only shard 0 has.
pub(crate) struct NodeServices<S: ShardSys> {
    pub(crate) checkpoint_writer: CheckpointWriter<S>,
    pub(crate) key_renewal: Rc<KeyRenewal<S>>,
    pub(crate) connection_quotas: Rc<ConnectionQuotas<S>>,
    pub(crate) connection_counts: ConnectionsPerShard,
    pub(crate) remote_metadata: Rc<RemoteMetadata<S>>,
    pub(crate) phase: Cell<Phase>,
}

impl<S: ShardSys> NodeServices<S> {
    pub(super) fn new(shard: &Rc<Shard<S>>, security: &Rc<Security<S>>) -> Self {
        Self {
            checkpoint_writer: CheckpointWriter::new(shard),
            key_renewal: KeyRenewal::new(security),
            connection_quotas: ConnectionQuotas::new(shard),
            connection_counts: ConnectionsPerShard {
                counts: RefCell::new(vec![0; shard.sys.shards().into()]),
                limit: shard.settings.config.shard_connections_max(),
            },
            remote_metadata: RemoteMetadata::new(shard),
            phase: Cell::default(),
        }
    }

    /// Notes that a connection of a shard has ended.
    pub(crate) fn connection_ended(&self, on: ShardId, origin: Origin) {
        self.connection_counts.ended_on(on);
        self.connection_quotas.connection_left(origin);
    }
}

/// The number of connections that each shard serves.
pub(crate) struct ConnectionsPerShard {
    counts: RefCell<Vec<usize>>,
    limit: usize,
}

impl ConnectionsPerShard {
    /// The shard that has the fewest connections.
    pub(crate) fn least_connected(&self) -> ShardId {
        let counts = self.counts.borrow();
        let least = counts.iter().enumerate().min_by_key(|(_, count)| **count);
        let (shard, _) = least.expect("at least one shard");
        ShardId(u16::try_from(shard).expect("as many as shards"))
    }

    pub(crate) fn total(&self) -> usize {
        self.counts.borrow().iter().sum()
    }

    /// Counts a new connection for a shard. Returns false if the shard is at its limit.
    pub(crate) fn accepted_for(&self, shard: ShardId, is_for_brokers: bool) -> bool {
        let count = &mut self.counts.borrow_mut()[usize::from(shard.0)];
        let has_capacity = *count < self.limit + if is_for_brokers { BROKER_CONNECTIONS_RESERVE } else { 0 };
        *count += usize::from(has_capacity);
        has_capacity
    }

    /// Notes that a connection of a shard has ended.
    pub(crate) fn ended_on(&self, shard: ShardId) {
        self.counts.borrow_mut()[usize::from(shard.0)] -= 1;
    }

    /// Moves a connection's count from `from` to `to`, unless `to` is at its limit. Returns the shard that gets it.
    pub(crate) fn moved(&self, from: ShardId, to: ShardId) -> ShardId {
        let mut counts = self.counts.borrow_mut();
        let to = if counts[usize::from(to.0)] < self.limit { to } else { from };
        counts[usize::from(from.0)] -= 1;
        counts[usize::from(to.0)] += 1;
        to
    }
}
