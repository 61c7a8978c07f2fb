//! Serves the calls of shards to the coordinators here.

use corelane_core::group::{self, RequestContext};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::list_transactions_response::TransactionState;
use corelane_core::protocol::messages::{ListGroupsRequest, ListGroupsResponse};
use corelane_core::transaction::{self, ListFilter};

use super::Coordination;
use crate::shard::ShardSys;
use crate::shard::calls::{GroupCall, TransactionCall};

impl<S: ShardSys> Coordination<S> {
    pub(crate) async fn serve_group(&self, call: GroupCall) -> Box<group::Answer> {
        let GroupCall { partition, context, request } = call;
        Box::new(match self.groups.get(partition) {
            Some(coordinator) => coordinator.prepare_and_call(&context, request).await,
            None => request.refuse(context.version, ErrorCode::NOT_COORDINATOR),
        })
    }

    pub(crate) async fn list_groups(
        &self,
        context: &RequestContext,
        request: ListGroupsRequest,
    ) -> Vec<ListGroupsResponse> {
        let coordinators = self.groups.all();
        let mut lists = Vec::with_capacity(coordinators.len());
        if !self.groups.are_all_started(&self.shard, group::OFFSETS_TOPIC_NAME) {
            lists
                .push(ListGroupsResponse { error_code: ErrorCode::COORDINATOR_LOAD_IN_PROGRESS, ..Default::default() });
        }
        for coordinator in coordinators {
            let filters =
                group::ListGroups { states: request.states_filter.clone(), types: request.types_filter.clone() };
            lists.push(coordinator.call_typed(context, filters).await);
        }
        lists
    }

    pub(crate) async fn serve_transaction(&self, call: TransactionCall) -> Box<transaction::Answer> {
        let TransactionCall { partition, request } = call;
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

    pub(crate) async fn list_transactions(&self, filter: ListFilter) -> Result<Vec<TransactionState>, ErrorCode> {
        if !self.transactions.are_all_started(&self.shard, transaction::TRANSACTION_TOPIC_NAME) {
            return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
        }
        let mut listed = Vec::new();
        for coordinator in self.transactions.all() {
            listed.extend(coordinator.call_typed(&(), filter.clone()).await?);
        }
        Ok(listed)
    }
}
