//! A client that deletes the oldest records of partitions, as Kafka Streams does, and checks that they are gone.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    DeleteRecordsRequest, ListOffsetsRequest, delete_records_request, list_offsets_request,
};

use super::broker_of;
use super::clients::Clients;
use crate::promises::Partition;
use crate::random::Random;

const DELETE_RECORDS_VERSION: i16 = 2;
const LIST_OFFSETS_VERSION: i16 = 7;
/// The timestamp that asks for the start of a log.
const EARLIEST: i64 = -2;
/// Time that the leader may wait for its followers.
const DELETE_TIMEOUT_MS: i32 = 3000;
/// Longest pause before a request.
const PAUSE_MS_MAX: u64 = 8000;
/// Requests out of a thousand that go to any broker, as those of a client with old metadata do.
const TO_ANY_PER_MILLE: u64 = 300;
/// Most acknowledged records that a request leaves.
const KEPT_RECORDS_MAX: i64 = 40;

impl Clients {
    /// Deletes records of a partition now and then, until `finish` is raised.
    pub(super) async fn keep_deleting(self, mut random: Random, partition: Partition) {
        loop {
            self.executor().sleep_ms(random.below(PAUSE_MS_MAX)).await;
            if self.finish.is_raised() {
                return;
            }
            // The last acknowledged batch stays. A new replica learns the producer's sequence number from it.
            let kept = i64::try_from(random.below(KEPT_RECORDS_MAX.unsigned_abs())).expect("is small");
            let before = self.history.borrow().last_acknowledged(partition) - kept;
            let leader = self.leader(partition).filter(|_| !random.chance(TO_ANY_PER_MILLE));
            let broker = leader.unwrap_or_else(|| random.index(self.brokers.len()));
            if before > 0 {
                self.delete_records(broker, partition, before).await;
            }
        }
    }

    /// Sends DeleteRecords to a broker. After a success, checks that the leader no longer has the records.
    pub(super) async fn delete_records(&self, broker: usize, partition: Partition, before: i64) -> Option<ErrorCode> {
        let requested = delete_records_request::DeleteRecordsPartition { partition_index: partition.1, offset: before };
        let topic =
            delete_records_request::DeleteRecordsTopic { name: partition.0.into(), partitions: vec![requested] };
        let request = DeleteRecordsRequest { topics: vec![topic], timeout_ms: DELETE_TIMEOUT_MS };
        self.history.borrow_mut().may_delete(partition, before);
        let at_first = self.state_of(partition)?;
        let code = self.call(broker, DELETE_RECORDS_VERSION, &request).await?.topics[0].partitions[0].error_code;
        self.executor().trace(format_args!("{partition:?}: deletion below {before} by broker {broker}: {code}"));
        self.deletions.set(self.deletions.get() + usize::from(code.is_none()));
        // As in Kafka, the records may come back with the election of a replica that was not alive.
        if code.is_none()
            && at_first.isr.iter().any(|id| broker_of(*id) == broker)
            && let Some(start) = self.log_start(partition).await.filter(|start| *start < before)
            && self.state_of(partition).is_some_and(|now| now.leader_epoch == at_first.leader_epoch)
        {
            self.violation(format!(
                "{partition:?}: broker {} says that it has deleted the records below {before}, and the leader serves them \
                 from {start} on",
                broker + 1
            ));
        }
        Some(code)
    }

    /// The first offset that the leader serves.
    pub(super) async fn log_start(&self, partition: Partition) -> Option<i64> {
        let is = self.state_of(partition)?;
        let requested = list_offsets_request::ListOffsetsPartition {
            partition_index: partition.1,
            current_leader_epoch: is.leader_epoch.0,
            timestamp: EARLIEST,
            ..Default::default()
        };
        let topic = list_offsets_request::ListOffsetsTopic { name: partition.0.into(), partitions: vec![requested] };
        let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
        let response = self.call(broker_of(is.leader?), LIST_OFFSETS_VERSION, &request).await?;
        let part = &response.topics[0].partitions[0];
        part.error_code.is_none().then_some(part.offset.0)
    }
}
