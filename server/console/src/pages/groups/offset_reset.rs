//! Resets the offsets of a group in one topic. The user sees the new offsets first, and can edit each.

use askama::Template;
use axum::response::Response;
use corelane_core::compact::CompactCollect;

use super::requests;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::format::Count;
use crate::input::Input;
use crate::kafka::{EARLIEST, LATEST, Offsets, Topic};
use crate::lag::offsets;
use crate::text::Text;
use crate::typed_time;

#[derive(Template)]
#[template(path = "offset_reset.html")]
struct Preview<'a> {
    input: &'a Input,
    group: &'a Text,
    topic: Text,
    is_share: bool,
    rows: Result<Vec<Row>>,
}

struct Row {
    partition: i32,
    start: Count,
    end: Count,
    current: Count,
    new: Option<i64>,
}

enum Target {
    Earliest,
    Latest,
    Time(Offsets),
    Shift(i64),
}

pub(in crate::pages) async fn preview(context: Context) -> Result<Response> {
    let group = context.input.name("group")?;
    let topic = Topic::find(&context.client, &context.input.name("topic")?).await?;
    let is_share = requests::is_share_group(&context.client, &group).await?;
    let rows = plan(&context, &group, is_share, &topic).await;
    let preview = Preview { input: &context.input, group: &group, topic: topic.name, is_share, rows };
    context.page("Groups", &group, preview).await
}

async fn plan(context: &Context, group: &Text, is_share: bool, topic: &Topic) -> Result<Vec<Row>> {
    let Context { client, input, .. } = context;
    let target = match input.get("to") {
        "" | "latest" => Target::Latest,
        "earliest" => Target::Earliest,
        "time" => Target::Time(topic.offsets(client, typed_time::first_ms(input.required("time")?.raw())?).await),
        "shift" => Target::Shift(input.number("shift")?),
        _ => return Err(input.unknown("to", "latest, earliest, time, shift")),
    };
    let stored = offsets::read(client, group.raw(), is_share).await?;
    let stored = stored.into_iter().filter(|(name, _)| name == topic.name.raw()).flat_map(|(_, offsets)| offsets);
    let current = stored.filter_map(|it| Some((it.partition, it.offset?))).collect_map();
    let (starts, ends) = (topic.offsets(client, EARLIEST).await, topic.offsets(client, LATEST).await);
    let rows = topic.partitions.keys().map(|&partition| {
        let (start, end) = (starts.of(partition)?, ends.of(partition)?);
        let current = current.get(&partition).copied();
        let new = match &target {
            Target::Earliest => Some(start),
            Target::Latest => Some(end),
            Target::Time(found) => Some(found.of(partition).map(|offset| if offset < 0 { end } else { offset })?),
            Target::Shift(shift) => current.map(|offset| offset.saturating_add(*shift).max(start).min(end)),
        };
        Ok(Row { partition, start: Count(Some(start)), end: Count(Some(end)), current: Count(current), new })
    });
    rows.collect()
}

pub(in crate::pages) async fn apply(context: Context) -> Result<Response> {
    let Context { client, input, .. } = &context;
    let (group, topic) = (input.name("group")?, Topic::find(client, &input.name("topic")?).await?);
    let (starts, ends) = (topic.offsets(client, EARLIEST).await, topic.offsets(client, LATEST).await);
    let mut partitions = Vec::new();
    for &index in topic.partitions.keys() {
        let Some(offset) = input.optional_number(&format!("partition-{index}"))? else { continue };
        let (start, end) = (starts.of(index)?, ends.of(index)?);
        if !(start..=end).contains(&offset) {
            return Err(Failure::invalid(format!("Partition {index}: choose an offset from {start} to {end}.")));
        }
        partitions.push((index, offset));
    }
    if partitions.is_empty() {
        return Err(Failure::invalid("Fill in the new offset of at least one partition."));
    }
    if requests::is_share_group(client, &group).await? {
        requests::set_start_offsets(client, &group, &topic.name, partitions).await?;
    } else {
        requests::commit(client, &group, &topic.name, partitions).await?;
    }
    let notice = format!("Reset the offsets of group {group} in topic {}.", topic.name);
    context.done(notice, &format!("/group?group={}", group.url())).await
}
