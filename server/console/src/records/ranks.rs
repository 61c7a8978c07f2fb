//! The order in which a new scan reads the partitions of a large topic.
//!
//! A merge needs a timestamp of each partition before its first row. One ListOffsets for each broker supplies them, in
//! place of one fetch for each partition. A partition without an answer keeps the first rank, and is fetched.

use std::collections::BTreeMap;

use corelane_core::base::NodeId;
use corelane_core::protocol::messages::ListOffsetsRequest;
use corelane_core::protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

use super::{Cursor, Reader, Start};
use crate::kafka::{Topic, ask_each};
use crate::limits::search::FEW_PARTITIONS_MAX;

/// Asks ListOffsets for the record with the largest timestamp (KIP-734).
const MAX_TIMESTAMP: i64 = -3;

impl Cursor {
    pub(crate) async fn rank_partitions(&mut self, reader: &Reader<'_>, start: Start) {
        let timestamp = match start {
            _ if self.ranges().count() <= FEW_PARTITIONS_MAX => return,
            Start::Newest => MAX_TIMESTAMP,
            Start::Time(time) => time,
            Start::Oldest | Start::Offset(_) => 0,
            Start::Live => return,
        };
        let responses = ask_each(reader.client, self.requests(&reader.topic, timestamp)).await;
        let topics = responses.into_iter().filter_map(|(_, response)| response.ok()).flat_map(|it| it.topics);
        for found in topics.flat_map(|topic| topic.partitions) {
            let is_known = found.error_code.is_none() && found.timestamp.0 >= 0;
            match self.0.get_mut(&found.partition_index).filter(|_| is_known) {
                // The last record may be older than that. The partition is then read early, which does no harm.
                Some(unread) if start == Start::Newest => unread.rank = -found.timestamp.0,
                Some(unread) if found.offset.0 == unread.low => unread.rank = found.timestamp.0,
                _ => {}
            }
        }
    }

    fn requests(&self, topic: &Topic, timestamp: i64) -> Vec<(NodeId, ListOffsetsRequest)> {
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for (&partition_index, partition) in self.ranges().filter_map(|it| topic.partitions.get_key_value(&it.0)) {
            let wanted = ListOffsetsPartition { partition_index, timestamp, ..Default::default() };
            by_leader.entry(partition.leader_id).or_default().push(wanted);
        }
        let request = |(leader, partitions)| {
            let topics = vec![ListOffsetsTopic { name: (&topic.name).into(), partitions }];
            (leader, ListOffsetsRequest { replica_id: -1, topics, ..Default::default() })
        };
        by_leader.into_iter().map(request).collect()
    }
}
