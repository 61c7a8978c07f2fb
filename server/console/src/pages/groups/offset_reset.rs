//! Resets the offsets of a group in one topic. The user sees the new offsets first, and can edit each.

use std::collections::BTreeMap;

use askama::Template;
use axum::response::Response;
use corelane_client::{GroupDescription, GroupType};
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
    topic: &'a Topic,
    is_share: bool,
    rows: Result<Vec<Row>>,
}

impl Preview<'_> {
    /// The group's offsets as the page shows them, as lines of `partition:offset`.
    fn shown_offsets(&self) -> String {
        let rows = self.rows.iter().flatten();
        rows.filter_map(|row| Some(format!("{}:{}\n", row.partition, row.current.0?))).collect()
    }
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
    let is_share = describe(&context, &group).await?.kind == GroupType::Share;
    let rows = plan(&context, &group, is_share, &topic).await;
    let preview = Preview { input: &context.input, group: &group, topic: &topic, is_share, rows };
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
    let current = current_offsets(context, group, is_share, topic).await?;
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
    let (group, topic) = (input.name("group")?, Topic::shown(&context).await?);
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
    let description = describe(&context, &group).await?;
    if !description.members.is_empty() {
        return Err(requests::has_members());
    }
    let is_share = description.kind == GroupType::Share;
    if input.name("shown").is_ok() {
        check_unmoved(input, &current_offsets(&context, &group, is_share, &topic).await?, &partitions)?;
    }
    if is_share {
        requests::set_start_offsets(client, &group, &topic.name, partitions).await?;
    } else {
        requests::commit(client, &group, &topic.name, partitions).await?;
    }
    let notice = format!("Reset the offsets of group {group} in topic {}.", topic.name);
    context.done(notice, &format!("/group?group={}", group.url())).await
}

/// Fails for a group that does not exist, which a commit would create.
async fn describe(context: &Context, group: &Text) -> Result<GroupDescription> {
    requests::describe(&context.client, group, &GroupType::ALL).await?.ok_or_else(|| requests::missing(group))
}

async fn current_offsets(context: &Context, group: &Text, is_share: bool, topic: &Topic) -> Result<BTreeMap<i32, i64>> {
    let stored = offsets::read(&context.client, group.raw(), is_share).await?;
    let stored = stored.into_iter().filter(|(name, _)| name == topic.name.raw()).flat_map(|(_, offsets)| offsets);
    Ok(stored.filter_map(|it| Some((it.partition, it.offset?))).collect_map())
}

/// Fails if a consumer, or somebody else's reset, has moved one of the partitions since the preview.
fn check_unmoved(input: &Input, current: &BTreeMap<i32, i64>, partitions: &[(i32, i64)]) -> Result<()> {
    let pair = |line: &str| line.split_once(':').and_then(|(left, right)| left.parse().ok().zip(right.parse().ok()));
    let shown: BTreeMap<i32, i64> = input.lines("shown")?.into_iter().filter_map(pair).collect_map();
    match partitions.iter().find(|(index, _)| shown.get(index) != current.get(index)) {
        Some((index, _)) => Err(Failure::outdated(format!(
            "The group's offset in partition {index} has changed since this preview. Press Preview again."
        ))),
        None => Ok(()),
    }
}
