//! Reads the offsets of groups. Brokers leave out the topics that the user may not describe.

use std::collections::BTreeMap;

use corelane_client::Destination;
use corelane_core::compact::CompactCollect;
use corelane_core::protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use corelane_core::protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use corelane_core::protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, OffsetFetchRequest, OffsetFetchResponse,
};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_tokio_client::Client;

use super::survey::StoredOffset;
use crate::failure::{Failure, Result, check};

/// The last version of OffsetFetch that is about one group.
pub(super) const ONE_GROUP_VERSION_MAX: i16 = 7;
/// The last version of OffsetFetch and OffsetCommit that names topics.
pub(crate) const BY_NAME_VERSION_MAX: i16 = 9;

type ByTopic = Vec<(String, Vec<StoredOffset>)>;

/// Reads the offsets of one group from its coordinator.
pub(crate) async fn read(client: &Client, group: &str, is_share: bool) -> Result<ByTopic> {
    let coordinator = Destination::Group(group.to_owned());
    if is_share {
        let response = client.call(coordinator, share_request(&[group])).await?;
        return of_share_groups(response).remove(group).ok_or_else(missing)?;
    }
    let request = single_request(group);
    of_single_group(&client.call_until(coordinator, request, ONE_GROUP_VERSION_MAX, |it| it.error_code).await?)
}

pub(super) fn missing() -> Failure {
    Failure::unavailable("The broker's response lacks this group.")
}

pub(super) fn single_request(group: &str) -> OffsetFetchRequest {
    OffsetFetchRequest { group_id: KafkaString::copied(group), topics: None, ..Default::default() }
}

pub(super) fn request(groups: &[&str]) -> OffsetFetchRequest {
    let group = |group_id| OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() };
    let groups = groups.iter().map(|name| group(KafkaString::copied(name))).collect();
    OffsetFetchRequest { groups, ..Default::default() }
}

pub(super) fn share_request(groups: &[&str]) -> DescribeShareGroupOffsetsRequest {
    let group = |group_id| DescribeShareGroupOffsetsRequestGroup { group_id, topics: None };
    DescribeShareGroupOffsetsRequest { groups: groups.iter().map(|name| group(KafkaString::copied(name))).collect() }
}

pub(super) fn of_single_group(response: &OffsetFetchResponse) -> Result<ByTopic> {
    let topics = response.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter();
        of_topic(&topic.name, partitions.map(|it| (it.partition_index, it.error_code, it.committed_offset, -1)))
    });
    check(response.error_code, None).map(|()| topics.collect())
}

pub(super) fn of_groups(response: OffsetFetchResponse) -> BTreeMap<String, Result<ByTopic>> {
    let groups = response.groups.iter().map(|group| {
        let topics = group.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter();
            of_topic(&topic.name, partitions.map(|it| (it.partition_index, it.error_code, it.committed_offset, -1)))
        });
        (group.group_id.to_string(), check(group.error_code, None).map(|()| topics.collect()))
    });
    groups.collect_map()
}

pub(super) fn of_share_groups(response: DescribeShareGroupOffsetsResponse) -> BTreeMap<String, Result<ByTopic>> {
    let groups = response.groups.iter().map(|group| {
        let topics = group.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter();
            of_topic(
                &topic.topic_name,
                partitions.map(|it| (it.partition_index, it.error_code, it.start_offset, it.lag)),
            )
        });
        (group.group_id.to_string(), check(group.error_code, group.error_message.as_ref()).map(|()| topics.collect()))
    });
    groups.collect_map()
}

/// Leaves out the partitions in which the group has no offset.
fn of_topic(name: &str, partitions: impl Iterator<Item = (i32, ErrorCode, i64, i64)>) -> (String, Vec<StoredOffset>) {
    let offsets = partitions.filter_map(|(partition, error, offset, lag)| {
        let known = |number: i64| (number >= 0 && error.is_none()).then_some(number);
        let stored = StoredOffset { partition, offset: known(offset), share_lag: known(lag) };
        (offset >= 0 || !error.is_none()).then_some(stored)
    });
    (name.to_owned(), offsets.collect())
}
