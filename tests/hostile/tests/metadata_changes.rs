//! A metadata change costs the broker as much with thousands of topics as with a few.
//!
//! The test counts the allocations and bytes of the broker, its clients and the simulated machine on one thread, so
//! other load does not affect it. `tests/start/test_metadata_changes.py` measures CPU time instead.
//!
//! `CORELANE_TOPICS=n` compares with n topics instead of 2,000. `tests/run --full` uses 20,000.

use std::cell::RefCell;
use std::rc::Rc;

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    ConsumerGroupHeartbeatRequest, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    FindCoordinatorRequest, IncrementalAlterConfigsRequest, create_partitions_request, create_topics_request,
    delete_topics_request, incremental_alter_configs_request,
};
use corelane_hostile::allocation::Mark;
use corelane_hostile::world::{Clients, with_broker};
use corelane_simulation::client::Link;

const FEW: usize = 20;
const MANY: usize = 2_000;
/// Topics that one request creates.
const AT_ONCE: usize = 500;
const ROUNDS: usize = 15;
const GROUP: &str = "followers";
const KINDS: [&str; 5] = ["create", "set", "grow", "follow a pattern", "delete"];

async fn create(link: &mut Link, names: impl Iterator<Item = String>) {
    let topic = |name: String| create_topics_request::CreatableTopic {
        name: name.into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: names.map(topic).collect(), ..Default::default() };
    let answer = link.call(7, &request).await.expect("is answered");
    assert!(answer.topics.iter().all(|topic| topic.error_code.is_none()));
}

async fn set_retention(link: &mut Link, topic: &str) {
    let config = incremental_alter_configs_request::AlterableConfig {
        name: "retention.ms".into(),
        config_operation: 0,
        value: Some("77".into()),
    };
    let resource = incremental_alter_configs_request::AlterConfigsResource {
        resource_type: 2,
        resource_name: topic.to_owned().into(),
        configs: vec![config],
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let answer = link.call(1, &request).await.expect("is answered");
    assert_eq!(answer.responses[0].error_code, ErrorCode::NONE);
}

async fn grow(link: &mut Link, topic: &str) {
    let topic =
        create_partitions_request::CreatePartitionsTopic { name: topic.to_owned().into(), count: 2, assignments: None };
    let request = CreatePartitionsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
    let answer = link.call(3, &request).await.expect("is answered");
    assert_eq!(answer.results[0].error_code, ErrorCode::NONE);
}

async fn delete(link: &mut Link, topic: &str) {
    let topic = delete_topics_request::DeleteTopicState { name: Some(topic.to_owned().into()), ..Default::default() };
    let request = DeleteTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
    let answer = link.call(6, &request).await.expect("is answered");
    assert_eq!(answer.responses[0].error_code, ErrorCode::NONE);
}

/// Sends a heartbeat of a member with a pattern subscription, and returns its epoch.
async fn beat(link: &mut Link, epoch: i32) -> i32 {
    let joins = epoch == 0;
    let request = ConsumerGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: "member".into(),
        member_epoch: epoch,
        rebalance_timeout_ms: if joins { 30_000 } else { -1 },
        subscribed_topic_regex: joins.then(|| "new-.*".into()),
        topic_partitions: joins.then(Vec::new),
        ..Default::default()
    };
    loop {
        let answer = link.call(1, &request).await.expect("is answered");
        // The coordinator may still be loading.
        if answer.error_code.is_none() {
            return answer.member_epoch;
        }
    }
}

/// The median allocations and bytes of each kind of change, on a broker with `topics` topics.
fn costs(shards: u16, topics: usize) -> [[usize; 2]; KINDS.len()] {
    let samples = Rc::new(RefCell::new(vec![Vec::new(); KINDS.len()]));
    let taken = Rc::clone(&samples);
    with_broker(1, shards, move |clients: Clients| async move {
        let mut link = clients.honest().await;
        for first in (0..topics).step_by(AT_ONCE) {
            create(&mut link, (first..topics.min(first + AT_ONCE)).map(|topic| format!("other-{topic}"))).await;
        }
        // This creates the coordinator.
        let request = FindCoordinatorRequest { coordinator_keys: vec![GROUP.into()], ..Default::default() };
        link.call(4, &request).await.expect("is answered");
        let mut epoch = beat(&mut link, 0).await;
        let note = |kind: usize, mark: Mark| {
            taken.borrow_mut()[kind].push([mark.allocations(), mark.allocated_bytes()]);
        };
        for round in 0..ROUNDS {
            let topic = format!("new-{round}");
            let mark = Mark::here();
            create(&mut link, std::iter::once(topic.clone())).await;
            note(0, mark);
            let mark = Mark::here();
            set_retention(&mut link, &topic).await;
            note(1, mark);
            let mark = Mark::here();
            grow(&mut link, &topic).await;
            note(2, mark);
            let mark = Mark::here();
            epoch = beat(&mut link, epoch).await;
            note(3, mark);
            let mark = Mark::here();
            delete(&mut link, &topic).await;
            note(4, mark);
        }
    });
    let median = |values: &Vec<[usize; 2]>| {
        [0, 1].map(|unit| {
            let mut values: Vec<usize> = values.iter().map(|both| both[unit]).collect();
            values.sort_unstable();
            values[values.len() / 2]
        })
    };
    let samples = samples.borrow();
    std::array::from_fn(|kind| median(&samples[kind]))
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_change_costs_as_much_beside_thousands_of_topics_as_beside_a_few() {
    let topics = std::env::var("CORELANE_TOPICS").map_or(MANY, |text| text.parse().expect("a number of topics"));
    for shards in [1, 2] {
        let (few, many) = (costs(shards, FEW), costs(shards, topics));
        for (kind, (few, many)) in KINDS.iter().zip(few.iter().zip(&many)) {
            let summary = format!(
                "{shards} shards, {kind}: {} allocations of {} bytes beside {FEW} topics, {} of {} beside {topics}",
                few[0], few[1], many[0], many[1]
            );
            // A map with many more entries has a few more levels.
            assert!(many[0] <= few[0] + few[0] / 4 + 16 && many[1] <= few[1] + few[1] / 2 + 16 * 1024, "{summary}");
        }
    }
}
