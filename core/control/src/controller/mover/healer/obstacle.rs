//! The reasons why replicas are not rebuilt. Their texts are stored in the metadata, and name a remedy.

use corelane_core::base::{NodeId, PartitionIndex};
use corelane_core::metadata::healing::{IGNORED, THROTTLE};

/// It concerns all partitions.
#[derive(Debug, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("{IGNORED}")]
    OlderVoter,
    #[error("Node {0} runs Kafka or an older Corelane. Upgrade it.")]
    OlderBroker(NodeId),
    #[error("Several nodes are away, such as {0} and {1}. Start them, or remove those that are gone for good.")]
    SeveralAway(NodeId, NodeId),
    #[error("Maintenance or a rolling restart has not ended. Finish or cancel it.")]
    Maintenance,
    #[error("A balance or a removal has not ended. Finish or cancel it.")]
    Operation,
    #[error("An operator is moving replicas off node {0}. Wait for these moves, or cancel them.")]
    OtherMoves(NodeId),
    #[error("Node {0} has no rack, although others have one. Set its broker.rack.")]
    NoRack(NodeId),
    #[error("The copies do not gain on the producers. Raise {THROTTLE}.")]
    TooSlow,
}

/// It concerns one partition. Its text follows the name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Skip {
    #[error("no leader to copy from. Start the node, or see `corelane cluster elect --unclean`.")]
    NoLeader,
    #[error(
        "an unclean election has happened, or cannot be ruled out, so the absent node may have records that the others \
         lack. Start it, or give them up with `corelane cluster remove`."
    )]
    Diverged,
    #[error("no leader to copy from, so its offline replica may be the last copy. Repair that, and restart its node.")]
    LastCopy,
    #[error(
        "an unclean election has happened, or cannot be ruled out, so its offline replica may have records that the \
         others lack. Repair it, or rebuild it with `corelane cluster move --offline`, which keeps its files."
    )]
    DivergedOnDisk,
    #[error("another reassignment has not ended. Wait for it, or cancel it.")]
    Moving,
    #[error("no other broker takes a replica. Let one join, or end a cordon.")]
    NoBroker,
    #[error("it is tiered, and no other broker has tiered storage. Set remote.log.storage.system.enable=true on one.")]
    NoTiering,
    #[error("a new replica would crowd another rack. Let a broker join the rack of the missing one.")]
    NoRack,
    #[error(
        "too little free space on the brokers that may take a replica. Add a disk or a broker, or free some space."
    )]
    NoRoom,
}

/// For each reason, the first partition and the number of others.
#[derive(Default)]
pub(super) struct Skipped(Vec<(Skip, String, usize)>);

impl Skipped {
    pub(super) fn add(&mut self, why: Skip, topic: &str, index: PartitionIndex) {
        match self.0.iter_mut().find(|(known, ..)| *known == why) {
            Some((.., others)) => *others += 1,
            None => self.0.push((why, format!("{topic}-{index}"), 0)),
        }
    }

    pub(super) fn texts(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(why, first, others)| match others {
            0 => format!("Partition {first}: {why}"),
            _ => format!("Partition {first} and {others} more: {why}"),
        })
    }
}
