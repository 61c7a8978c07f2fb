//! Resets the offsets of a group in one topic. The user sees the new offsets first, and can edit each.

use askama::Template;
use axum::response::Response;
use corelane_core::protocol::messages::OffsetCommitRequest;
use corelane_core::protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};

use super::groups::{check_inactive, committed, coordinator};
use crate::context::Context;
use crate::failure::{Failure, Result, only};
use crate::format::{Count, parse_time};
use crate::input::Input;
use crate::kafka::{EARLIEST, LATEST, Offsets, Topic, no_retry};
use crate::text::Text;

/// The last version of OffsetCommit that names topics.
const COMMIT_VERSION_MAX: i16 = 9;

#[derive(Template)]
#[template(path = "offset_reset.html")]
struct Preview<'a> {
    input: &'a Input,
    group: &'a Text,
    topic: Text,
    rows: Result<Vec<Row>>,
}

struct Row {
    partition: i32,
    start: Count,
    end: Count,
    committed: Count,
    new: Option<i64>,
}

enum Target {
    Earliest,
    Latest,
    Time(Offsets),
    Shift(i64),
}

pub(super) async fn preview(context: Context) -> Result<Response> {
    let group = context.input.name("group")?;
    let topic = Topic::find(&context.client, &context.input.name("topic")?).await?;
    let rows = plan(&context, &group, &topic).await;
    context.page("Groups", &group, Preview { input: &context.input, group: &group, topic: topic.name, rows }).await
}

async fn plan(context: &Context, group: &Text, topic: &Topic) -> Result<Vec<Row>> {
    let Context { client, input, .. } = context;
    let target = match input.get("to") {
        "" | "latest" => Target::Latest,
        "earliest" => Target::Earliest,
        "time" => Target::Time(topic.offsets(client, parse_time(input.required("time")?.raw())?).await),
        "shift" => Target::Shift(input.number("shift")?),
        _ => return Err(input.unknown("to", "latest, earliest, time, shift")),
    };
    let committed = committed(client, group).await?;
    let (starts, ends) = (topic.offsets(client, EARLIEST).await, topic.offsets(client, LATEST).await);
    let rows = topic.partitions.keys().map(|&partition| {
        let (start, end) = (starts.of(partition)?, ends.of(partition)?);
        let committed = committed.get(&(topic.name.clone(), partition)).copied();
        let new = match &target {
            Target::Earliest => Some(start),
            Target::Latest => Some(end),
            Target::Time(found) => Some(found.of(partition).map(|offset| if offset < 0 { end } else { offset })?),
            Target::Shift(shift) => committed.map(|offset| offset.saturating_add(*shift).max(start).min(end)),
        };
        Ok(Row { partition, start: Count(Some(start)), end: Count(Some(end)), committed: Count(committed), new })
    });
    rows.collect()
}

pub(super) async fn apply(context: Context) -> Result<Response> {
    let Context { client, input, .. } = &context;
    let (group, topic) = (input.name("group")?, Topic::find(client, &input.name("topic")?).await?);
    let (starts, ends) = (topic.offsets(client, EARLIEST).await, topic.offsets(client, LATEST).await);
    let mut partitions = Vec::new();
    for &index in topic.partitions.keys() {
        let Some(committed_offset) = input.optional_number(&format!("partition-{index}"))? else { continue };
        let (start, end) = (starts.of(index)?, ends.of(index)?);
        if !(start..=end).contains(&committed_offset) {
            return Err(Failure::invalid(format!("Partition {index}: choose an offset from {start} to {end}.")));
        }
        partitions.push(OffsetCommitRequestPartition {
            partition_index: index,
            committed_offset,
            ..Default::default()
        });
    }
    if partitions.is_empty() {
        return Err(Failure::invalid("Fill in the new offset of at least one partition."));
    }
    let topics = vec![OffsetCommitRequestTopic { name: (&topic.name).into(), partitions, ..Default::default() }];
    let request = OffsetCommitRequest { group_id: (&group).into(), topics, ..Default::default() };
    let response = client.call_until(coordinator(&group), request, COMMIT_VERSION_MAX, no_retry).await?;
    only(response.topics)?.partitions.iter().try_for_each(|partition| check_inactive(partition.error_code))?;
    let notice = format!("Reset the offsets of group {group} in topic {}.", topic.name);
    context.done(notice, &format!("/group?group={}", group.url())).await
}
