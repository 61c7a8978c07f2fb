//! DeleteRecords on the leader: raises the log start, and waits until no election can bring the records back.

use corelane_core::base::{Monotonic, Offset};
use corelane_core::protocol::ErrorCode;

use super::roles::Leading;
use crate::shard::ShardSys;
use crate::storage::PartitionKey;
use crate::storage::retention::{self, DeleteRecordsItem};
use crate::task_sync::{Either, first_of};

impl<S: ShardSys> Leading<S> {
    /// Deletes the records at once, and resolves to the low watermark. The caller then stores the new start.
    ///
    /// # Errors
    /// The offset is out of range, the deadline passed, or another broker leads the partition now.
    pub(crate) fn delete_records(&self, item: DeleteRecordsItem) -> impl Future<Output = Result<Offset, ErrorCode>> {
        let DeleteRecordsItem { partition: key, before, deadline } = item;
        let delete = move || retention::delete_records(self.shard.partitions.in_role(key), before);
        let mut deleted = delete();
        // After an election or a crash, acknowledged records may lie above the high watermark for a while.
        let is_incomplete = self.may_be_behind(key)
            && if before.is_none() { deleted.is_ok() } else { deleted == Err(ErrorCode::OFFSET_OUT_OF_RANGE) };
        async move {
            if is_incomplete {
                self.await_followers(deadline, || Ok(!self.may_be_behind(key))).await?;
                deleted = delete();
            }
            let start = deleted?;
            retention::await_directory(self.shard.partitions.get(key), deadline).await?;
            self.await_followers(deadline, || self.have_followers_deleted(key, start)).await?;
            Ok(start)
        }
    }

    fn have_followers_deleted(&self, key: PartitionKey, start: Offset) -> Result<bool, ErrorCode> {
        if self.shard.partitions.get(key).is_some_and(|log| log.is_alone()) {
            return Ok(true);
        }
        let all = self.replicas.borrow();
        let replicas = all.get(&key).ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
        Ok(replicas.low_watermark(start, &self.shard.catalog().image) >= start)
    }

    /// Checks a condition after each fetch of a follower, and after each change of a partition.
    async fn await_followers(
        &self,
        deadline: Monotonic,
        is_done: impl Fn() -> Result<bool, ErrorCode>,
    ) -> Result<(), ErrorCode> {
        loop {
            let fetched = self.fetched.next();
            if is_done()? {
                return Ok(());
            }
            if let Either::Second(()) = first_of(fetched, self.shard.sys.sleep_until(deadline)).await {
                return Err(ErrorCode::REQUEST_TIMED_OUT);
            }
        }
    }
}
