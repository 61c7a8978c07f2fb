//! How a shard answers the calls of the others, and its own.

use std::io;
use std::rc::Rc;

use corelane_core::base::Offset;
use corelane_core::base::ShardId;
use corelane_core::group;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::ListGroupsResponse;
use corelane_core::protocol::messages::list_transactions_response::TransactionState;
use corelane_core::transaction;

use crate::shard::calls::{
    Append, CloseLogs, DeleteLogs, DeleteRecords, EpochEnds, GetCheckpointOffsets, Group, GroupCall, List, ListGroups,
    ListTransactions, LogStats, LowerCheckpoints, Producers, Publish, Read, Segments, Serve, StopServing, Transaction,
    TransactionCall, WriteCheckpoints, WriteMarkers,
};
use crate::shard::{Shard, ShardSys};
use crate::storage::append::AppendResult;
use crate::storage::cleanup::retention::delete_records;
use crate::storage::files::checkpoints::CheckpointOffsets;
use crate::storage::read::segment_times::segment_offsets;
use crate::storage::read::{self, EpochEndResult, ListResult, ReadResult};
use crate::storage::transactions::producers::{ActiveProducer, producers};
use crate::task_sync::all_of;

impl<S: ShardSys> Serve<S> for Append {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) -> Vec<AppendResult> {
        let are_coordinators_in_place = shard.catalog.borrow().start.is_in_place();
        let Self(items, deadline) = self;
        let timeout = async {
            match deadline {
                Some(deadline) => shard.sys.sleep_until(deadline).await,
                None => std::future::pending().await,
            }
        };
        let results = shard.partitions.append(items, are_coordinators_in_place, timeout).await;
        // Consumers get new records before their producer gets its response.
        shard.send_due_notices();
        results
    }
}

impl<S: ShardSys> Serve<S> for Read {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) -> Box<ReadResult<S::File>> {
        Box::new(read::find(shard.partitions.served(self.0.partition), &self.0).await)
    }
}

impl<S: ShardSys> Serve<S> for List {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) -> Vec<ListResult> {
        let found = self.0.into_iter().map(|item| shard.list_offset(item));
        all_of(found.collect()).await
    }
}

impl<S: ShardSys> Serve<S> for Segments {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) -> Vec<Result<Vec<Offset>, ErrorCode>> {
        let found = self.0.into_iter().map(|item| segment_offsets(shard.partitions.served(item.partition), item));
        all_of(found.collect()).await
    }
}

impl<S: ShardSys> Serve<S> for EpochEnds {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) -> Vec<EpochEndResult> {
        self.0.iter().map(|item| read::epoch_end(shard.partitions.served(item.partition), item)).collect()
    }
}

impl<S: ShardSys> Serve<S> for DeleteRecords {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) -> Vec<Result<Offset, ErrorCode>> {
        let deleted = self.0.into_iter().map(|item| {
            let start = delete_records(shard.partitions.served(item.partition), item.before);
            async move { shard.deleted_by_followers(item.partition, start?, item.deadline).await }
        });
        all_of(deleted.collect()).await
    }
}

impl<S: ShardSys> Serve<S> for WriteMarkers {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) -> Vec<Result<(), ErrorCode>> {
        shard.write_markers(self.0, self.1).await
    }
}

impl<S: ShardSys> Serve<S> for Producers {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) -> Vec<Option<Vec<ActiveProducer>>> {
        self.0.into_iter().map(|key| producers(shard.partitions.get(key))).collect()
    }
}

impl<S: ShardSys> Serve<S> for Group {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) -> Box<group::Answer> {
        let GroupCall { partition, context, request } = *self.0;
        Box::new(match shard.groups.get(partition) {
            Some(coordinator) => coordinator.ask_in_turn(&context, request).await,
            None => request.refuse(context.version, ErrorCode::NOT_COORDINATOR),
        })
    }
}

impl<S: ShardSys> Serve<S> for ListGroups {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) -> Vec<ListGroupsResponse> {
        let Self(context, asked) = self;
        let coordinators = shard.groups.all();
        let mut lists = Vec::with_capacity(coordinators.len());
        if !shard.groups.are_all_started(shard, group::OFFSETS_TOPIC_NAME) {
            lists
                .push(ListGroupsResponse { error_code: ErrorCode::COORDINATOR_LOAD_IN_PROGRESS, ..Default::default() });
        }
        for coordinator in coordinators {
            let filters = group::ListGroups { states: asked.states_filter.clone(), types: asked.types_filter.clone() };
            lists.push(coordinator.ask_typed(&context, filters).await);
        }
        lists
    }
}

impl<S: ShardSys> Serve<S> for Transaction {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) -> Box<transaction::Answer> {
        let TransactionCall { partition, request } = *self.0;
        Box::new(match shard.transactions.get(partition) {
            Some(coordinator) => {
                // The coordinator cannot wait for an id. Other requests need one only when an epoch runs out, and are
                // repeated then.
                if matches!(request, transaction::Request::InitProducerId(_)) {
                    shard.producer_ids.await_block(shard).await;
                }
                coordinator.ask(&(), request).await
            }
            None => request.refuse(ErrorCode::NOT_COORDINATOR),
        })
    }
}

impl<S: ShardSys> Serve<S> for ListTransactions {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) -> Result<Vec<TransactionState>, ErrorCode> {
        if !shard.transactions.are_all_started(shard, transaction::TRANSACTION_TOPIC_NAME) {
            return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
        }
        let mut listed = Vec::new();
        for coordinator in shard.transactions.all() {
            listed.extend(coordinator.ask_typed(&(), self.0.clone()).await?);
        }
        Ok(listed)
    }
}

impl<S: ShardSys> Serve<S> for DeleteLogs {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) {
        shard.delete_ahead(&self.0, &self.1).await;
    }
}

impl<S: ShardSys> Serve<S> for Publish {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) {
        shard.apply(self.0, &self.1).await;
    }
}

impl<S: ShardSys> Serve<S> for GetCheckpointOffsets {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) -> Vec<CheckpointOffsets> {
        shard.partitions.checkpoint_offsets(&shard.catalog())
    }
}

impl<S: ShardSys> Serve<S> for WriteCheckpoints {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) -> Result<(), String> {
        shard.write_checkpoints().await
    }
}

impl<S: ShardSys> Serve<S> for LowerCheckpoints {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) -> io::Result<()> {
        shard.lower_checkpoints(self.0).await
    }
}

impl<S: ShardSys> Serve<S> for LogStats {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) {
        shard.log_stats();
    }
}

impl<S: ShardSys> Serve<S> for StopServing {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) {
        shard.stop_serving().await;
    }
}

impl<S: ShardSys> Serve<S> for CloseLogs {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) -> Result<Vec<CheckpointOffsets>, String> {
        shard.close_logs().await
    }
}
