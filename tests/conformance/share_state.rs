//! The five APIs of share coordinators in each version. tests/protocol compares them with Kafka's.

use corelane_coordinators::share::state::{
    Initialize, Operation, Outcome, Request, StateEpoch, StateKey, StatePartition, StateRequest, StoredState, Summary,
    Write,
};
use corelane_core::base::{LeaderEpoch, Offset, PartitionIndex};
use corelane_core::protocol::messages::{
    DeleteShareGroupStateRequest, FindCoordinatorRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
};
use corelane_core::protocol::{ApiKey, ErrorCode};
use corelane_simulation::client::Link;

use crate::{create, text};

/// Sends `R` in the version under test if it is the API under test, and otherwise in its newest.
async fn call<R: StateRequest>(
    link: &mut Link,
    tested: (ApiKey, i16),
    key: &StateKey,
    operation: Operation,
) -> Result<Outcome, ErrorCode> {
    let version = if R::API == tested.0 { tested.1 } else { *R::VERSIONS.end() };
    let request = R::of(&Request { key: key.clone(), operation });
    loop {
        let response = link.call(version, &request).await.expect("is answered");
        match R::answer(&response, key.partition).expect("has the partition").map_err(|error| error.code) {
            Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS) => {}
            answer => return answer,
        }
    }
}

pub(crate) async fn life_of_a_share_partition(api: ApiKey, version: i16, link: &mut Link) {
    let topic = create(link, format!("{}-{version}", api.name()), 1).await.id;
    let key = &StateKey { partition: StatePartition { topic, index: PartitionIndex(0) }, group: text("g") };
    let coordinator_keys = vec![text(&format!("g:{topic}:0"))];
    let found = link.call(6, &FindCoordinatorRequest { key_type: 2, coordinator_keys, ..Default::default() }).await;
    assert_eq!(found.expect("is answered").coordinators[0].error_code, ErrorCode::NONE);

    let (tested, state_epoch, leader_epoch, start) = ((api, version), StateEpoch(2), LeaderEpoch(3), Offset(7));
    let initialize = Operation::Initialize(Initialize { state_epoch, start: Offset(0) });
    assert_eq!(call::<InitializeShareGroupStateRequest>(link, tested, key, initialize).await, Ok(Outcome::Done));
    let write =
        Operation::Write(Write { state_epoch, leader_epoch, start, delivery_complete_count: 4, batches: vec![] });
    assert_eq!(call::<WriteShareGroupStateRequest>(link, tested, key, write).await, Ok(Outcome::Done));
    let read = call::<ReadShareGroupStateRequest>(link, tested, key, Operation::Read(leader_epoch)).await;
    assert_eq!(read, Ok(Outcome::State(StoredState { state_epoch, start, batches: vec![], handover: None })));

    let lacks_count = matches!(tested, (ApiKey::WriteShareGroupState | ApiKey::ReadShareGroupStateSummary, 0));
    let delivery_complete_count = if lacks_count { -1 } else { 4 };
    let summarize = Operation::Summarize { asks_if_exact: true };
    let summary = call::<ReadShareGroupStateSummaryRequest>(link, tested, key, summarize).await;
    let expected = Summary { state_epoch, leader_epoch, is_epoch_exact: false, start, delivery_complete_count };
    assert_eq!(summary, Ok(Outcome::Summary(expected)));

    assert_eq!(call::<DeleteShareGroupStateRequest>(link, tested, key, Operation::Delete).await, Ok(Outcome::Done));
    let read = call::<ReadShareGroupStateRequest>(link, tested, key, Operation::Read(leader_epoch)).await;
    assert_eq!(read, Err(ErrorCode::INVALID_REQUEST));
}
