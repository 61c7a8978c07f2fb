//! Share groups that work off one topic while a producer fills it.
//!
//! - A record whose acceptance or rejection was confirmed is not delivered to that group again.
//! - Each group's lag reaches 0, and by then a member has accepted or rejected every produced record.
//! - The groups can be deleted in the end.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{Monotonic, Timestamp};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use corelane_core::protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use corelane_core::protocol::messages::{
    DeleteGroupsRequest, DescribeShareGroupOffsetsRequest, IncrementalAlterConfigsRequest,
};
use corelane_core::record::{BatchBuilder, BatchOptions};

use super::GroupsPlan;
use super::client::Client;
use super::share_consumer::Consumer;
use crate::cluster::produce_request;

pub(super) const TOPIC: &str = "queue";
const GROUPS: [&str; 2] = ["billing", "shipping"];
const GROUP_RESOURCE: i8 = 32;
/// No record of these runs fails as often as this limit.
const GROUP_SETTINGS: [(&str, &str); 2] =
    [("share.auto.offset.reset", "earliest"), ("share.delivery.count.limit", "25")];

/// Partition and offset.
pub(super) type Position = (i32, i64);

/// The work of one group's members.
#[derive(Default)]
pub(super) struct Ledger {
    /// Records that a member has decided to accept or reject.
    pub(super) processed: BTreeMap<Position, Bytes>,
    /// The time at which the broker first confirmed that.
    pub(super) confirmed: BTreeMap<Position, Monotonic>,
    /// The members may leave.
    pub(super) is_closed: bool,
}

pub(super) async fn run(mut client: Client, plan: GroupsPlan) {
    // A broker that knows the topic then also knows the settings.
    configure(&mut client, &GROUPS, &GROUP_SETTINGS.map(|(name, value)| (name, value.to_owned()))).await;
    client.create_topic(TOPIC, plan.partitions).await;
    let groups = GROUPS.map(|group| (group, Rc::<RefCell<Ledger>>::default()));
    for (group, ledger) in &groups {
        for number in 0..plan.members {
            let name = format!("{group} {number}");
            let consumer = Consumer::new(client.another(&name), group, Rc::clone(ledger));
            client.executor().spawn_client(name.clone(), consumer.run(name));
        }
    }
    let mut produced = BTreeMap::new();
    loop {
        for partition in 0..plan.partitions {
            while produce(&mut client, partition, &mut produced).await.is_none() {
                client.wait_for("a batch to be accepted").await;
            }
            client.pause(300).await;
        }
        if !client.is_restless() {
            break;
        }
    }
    for (group, ledger) in groups {
        await_no_lag(&mut client, group, plan.partitions).await;
        for (position, value) in &produced {
            assert_eq!(ledger.borrow().processed.get(position), Some(value), "{group} has lost {position:?}");
        }
        ledger.borrow_mut().is_closed = true;
        delete(&mut client, group).await;
    }
}

pub(super) async fn configure(client: &mut Client, groups: &[&'static str], settings: &[(&'static str, String)]) {
    let configs = settings.iter().cloned().map(|(name, value)| AlterableConfig {
        name: name.into(),
        value: Some(value.into()),
        ..Default::default()
    });
    let resources = groups.iter().map(|&group| AlterConfigsResource {
        resource_type: GROUP_RESOURCE,
        resource_name: group.into(),
        configs: configs.clone().collect(),
    });
    let request = IncrementalAlterConfigsRequest { resources: resources.collect(), validate_only: false };
    loop {
        match client.call_any(1, &request).await {
            Some(response) if response.responses.iter().all(|it| it.error_code.is_none()) => return,
            other => client.wait_for(&format!("the settings of the groups: {other:?}")).await,
        }
    }
}

/// Sends one batch, and notes its records if it is acknowledged.
async fn produce(client: &mut Client, partition: i32, produced: &mut BTreeMap<Position, Bytes>) -> Option<()> {
    let leader = *client.leaders(TOPIC).await?.1.get(&partition)?;
    let values: Vec<Bytes> =
        (0..client.random.between(1, 6)).map(|_| client.random.bits().to_string().into()).collect();
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for value in &values {
        builder.append(Timestamp(1_750_000_000_000), None, Some(value), &[]);
    }
    let request = produce_request((TOPIC, partition), builder.build().expect("is small").bytes().clone());
    let result = client.call(leader, 9, &request).await?.responses.pop()?.partition_responses.pop()?;
    let positions = (result.base_offset.0..).map(|offset| (partition, offset));
    result.error_code.is_none().then(|| produced.extend(positions.zip(values)))
}

pub(super) async fn await_no_lag(client: &mut Client, group: &'static str, partitions: i32) {
    let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: group.into(), topics: None }];
    let request = DescribeShareGroupOffsetsRequest { groups };
    loop {
        let response = client.call_coordinator(group, 1, &request).await.unwrap_or_default();
        let topics = response.groups.iter().flat_map(|group| &group.topics);
        let lags: Vec<i64> = topics.flat_map(|topic| &topic.partitions).map(|partition| partition.lag).collect();
        if lags.iter().eq((0..partitions).map(|_| &0)) {
            return;
        }
        client.wait_for(&format!("{group} to finish, whose lags are {lags:?}")).await;
    }
}

async fn delete(client: &mut Client, group: &'static str) {
    let request = DeleteGroupsRequest { groups_names: vec![group.into()] };
    loop {
        match client.call_coordinator(group, 2, &request).await.map(|response| response.results[0].error_code) {
            Some(ErrorCode::NONE | ErrorCode::GROUP_ID_NOT_FOUND) => return,
            other => client.wait_for(&format!("the deletion of {group}: {other:?}")).await,
        }
    }
}
