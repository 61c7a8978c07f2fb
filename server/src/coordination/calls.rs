//! Serves the calls of shards to the coordinators here.

use std::rc::Rc;

use corelane_coordinators::group::{self, RequestContext};
use corelane_coordinators::transaction::{self, ListFilter};
use corelane_core::base::PartitionIndex;
use corelane_core::partition::Leadership;
use corelane_core::protocol::messages::list_transactions_response::TransactionState;
use corelane_core::protocol::messages::{ListGroupsRequest, ListGroupsResponse};
use corelane_core::protocol::{ErrorCode, Weigh};

use super::Coordination;
use crate::request::memory_budget::responses::Account;
use crate::shard::ShardSys;
use crate::shard::calls::{GroupCall, TransactionCall};
use crate::storage::PartitionKey;

impl<S: ShardSys> Coordination<S> {
    pub(crate) async fn serve_group(&self, call: GroupCall) -> Box<group::Answer> {
        let GroupCall { partition, context, request, account } = call;
        let _describing = if is_description(&request) {
            let guard = self.describing.lock().await;
            self.shard.sys.pace_small_step().await;
            Some(guard)
        } else {
            None
        };
        // Once the account has stopped, no client sees the answer.
        let answer = match self.groups.get(partition).filter(|_| account.is_open()) {
            // Its successor may have later offsets.
            Some(coordinator)
                if matches!(request, group::Request::OffsetFetch { .. })
                    && self.leading.may_be_outdated(coordinator.log()).await =>
            {
                request.refuse(context.version, ErrorCode::NOT_COORDINATOR)
            }
            Some(coordinator) => coordinator.prepare_and_call(&context, request, &account).await,
            None if self.will_coordinate_groups(partition) => {
                request.refuse(context.version, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)
            }
            None => request.refuse(context.version, ErrorCode::NOT_COORDINATOR),
        };
        account.charge(read_bytes(&answer));
        Box::new(answer)
    }

    /// Whether FindCoordinator may name this shard already, while it still opens logs. librdkafka never asks for its
    /// offsets again after NOT_COORDINATOR.
    fn will_coordinate_groups(&self, index: PartitionIndex) -> bool {
        let catalog = self.shard.newest_catalog();
        let Some(topic) = catalog.topic_by_name(group::OFFSETS_TOPIC_NAME) else { return false };
        let key = PartitionKey { topic: topic.image.id, index };
        matches!(catalog.leadership(key), Leadership::Ours(_))
            && !self.shard.partitions.is_offline(key)
            && !self.shard.stopping.get()
    }

    pub(crate) async fn list_groups(
        &self,
        context: &RequestContext,
        request: ListGroupsRequest,
        account: &Account,
    ) -> Vec<ListGroupsResponse> {
        let coordinators = self.groups.all();
        let mut lists = Vec::with_capacity(coordinators.len());
        if !self.groups.are_all_started(&self.shard, group::OFFSETS_TOPIC_NAME) {
            lists
                .push(ListGroupsResponse { error_code: ErrorCode::COORDINATOR_LOAD_IN_PROGRESS, ..Default::default() });
        }
        for coordinator in coordinators {
            let mut page = group::ListGroups {
                states: request.states_filter.clone(),
                types: request.types_filter.clone(),
                after: None,
            };
            loop {
                self.shard.sys.pace().await;
                let mut list = coordinator.call_typed(context, page.clone()).await;
                if list.error_code == ErrorCode::NOT_COORDINATOR {
                    // It has resigned during a wait. Clients repeat a list only after this code.
                    list.error_code = ErrorCode::COORDINATOR_LOAD_IN_PROGRESS;
                }
                if !account.charge(list.weight_bytes()) {
                    return lists;
                }
                page.after = list.groups.get(group::LISTED_GROUPS_MAX - 1).map(|last| last.group_id.clone());
                lists.push(list);
                if page.after.is_none() {
                    break;
                }
            }
        }
        lists
    }

    pub(crate) async fn serve_transaction(&self, call: TransactionCall) -> Box<transaction::Answer> {
        let TransactionCall { partition, request } = call;
        let request = match request {
            // A `StopWaiting` could overtake it during the wait for ids.
            transaction::Request::MayWait { request, .. }
                if matches!(*request, transaction::Request::InitProducerId(_)) && self.producer_ids.left() == 0 =>
            {
                *request
            }
            request => request,
        };
        Box::new(match self.transactions.get(partition) {
            Some(coordinator) => {
                // The coordinator cannot wait for an id. Other requests need one only when an epoch runs out, and are
                // repeated then.
                if matches!(request, transaction::Request::InitProducerId(_)) {
                    self.producer_ids.await_block().await;
                }
                coordinator.call(&(), request).await
            }
            None => request.refuse(ErrorCode::NOT_COORDINATOR),
        })
    }

    pub(crate) async fn list_transactions(
        &self,
        filter: ListFilter,
        account: &Account,
    ) -> Result<Vec<TransactionState>, ErrorCode> {
        if !self.transactions.are_all_started(&self.shard, transaction::TRANSACTION_TOPIC_NAME) {
            return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
        }
        let filter = Rc::new(filter);
        let mut listed = Vec::new();
        for coordinator in self.transactions.all() {
            let mut next = Some(Default::default());
            while let Some(from) = next {
                self.shard.sys.pace().await;
                let (list, rest) = coordinator.list(Rc::clone(&filter), from).await?;
                if !account.charge(list.weight_bytes()) {
                    return Ok(listed);
                }
                listed.extend(list);
                next = rest;
            }
        }
        Ok(listed)
    }
}

fn is_description(request: &group::Request) -> bool {
    use group::Request::*;
    matches!(request, DescribeGroup(_) | DescribeConsumerGroup(_) | DescribeShareGroup(_) | DescribeStreamsGroup(_))
}

/// The memory of the answer to a request that only reads. Other requests must not stop, so they count as 0.
fn read_bytes(answer: &group::Answer) -> usize {
    use group::Answer::*;
    match answer {
        OffsetFetch(group) => group.weight_bytes(),
        DescribeGroup(group) => group.weight_bytes(),
        DescribeConsumerGroup(group) => group.weight_bytes(),
        DescribeShareGroup(group) => group.weight_bytes(),
        DescribeStreamsGroup(group) => group.weight_bytes(),
        ListGroups(list) => list.weight_bytes(),
        ListStatePartitions(partitions) => partitions.as_deref().map_or(0, size_of_val),
        JoinGroup(_)
        | SyncGroup(_)
        | Heartbeat(_)
        | LeaveGroup(_)
        | OffsetCommit(_)
        | TxnOffsetCommit(_)
        | OffsetDelete(_)
        | DeleteGroup(_)
        | ConsumerGroupHeartbeat(_)
        | ShareGroupHeartbeat(_)
        | ChangeShareOffsets(_)
        | StreamsGroupHeartbeat(_) => 0,
    }
}
