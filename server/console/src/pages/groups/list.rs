//! The list of all groups, and that of a topic's groups.

use std::collections::BTreeSet;

use askama::Template;
use axum::response::Response;
use corelane_core::compact::{CompactCollect, CompactSort};
use futures_util::{StreamExt, stream};
use tokio::time::timeout;

use super::{Order, requests, same_query};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::format::Count;
use crate::input::Input;
use crate::kafka::Topic;
use crate::lag::{AllGroups, GroupLag, Lag, Trend};
use crate::layout::{self, Pager};
use crate::limits::lag::{DESCRIPTIONS_MAX, RESPONSE_TIME_MAX, ROW_TOPICS_MAX, UNCOMMITTED_GROUPS_MAX};
use crate::pages::topic_page;
use crate::text::Text;

#[derive(Template)]
#[template(path = "groups.html")]
struct Page<'a> {
    input: &'a Input,
    list: List<'a>,
}

#[derive(Template)]
#[template(path = "group_rows.html")]
struct List<'a> {
    input: &'a Input,
    /// The list has only the groups that read this topic, and their lag there.
    of_topic: Option<Text>,
    rows: Vec<Row<'a>>,
    pager: Pager,
    failures: Vec<Failure>,
}

struct Row<'a> {
    group: &'a GroupLag,
    members: Count,
    /// The topics with offsets, and those that are assigned.
    topics: BTreeSet<Text>,
    lag: Lag,
    trend: Trend,
}

pub(in crate::pages) async fn all(context: Context) -> Result<Response> {
    let all = AllGroups::read(&context, false).await?;
    context.page("Groups", "Groups", Page { input: &context.input, list: List::read(&context, &all).await? }).await
}

pub(in crate::pages) async fn of_topic(context: Context) -> Result<Response> {
    let topic = Topic::find(&context.client, &context.input.name("topic")?).await?;
    let all = AllGroups::read(&context, false).await?;
    let page = Page { input: &context.input, list: List::read(&context, &all).await? };
    topic_page::render(&context, &topic, "Groups", page).await
}

pub(in crate::pages) async fn refresh(context: Context) -> Result<Response> {
    let all = AllGroups::read(&context, true).await?;
    layout::html(&List::read(&context, &all).await?)
}

impl<'a> List<'a> {
    async fn read(context: &'a Context, all: &'a AllGroups) -> Result<Self> {
        let input = &context.input;
        let (order, of_topic) = (Order::read(input)?, input.name("topic").ok());
        let mut rows: Vec<_> = all.groups.iter().map(|group| Row::new(group, of_topic.as_ref())).collect();
        let mut failures = all.failures.clone();
        if of_topic.is_some() || input.has("filter") {
            let unread = all.groups.iter().find_map(|group| group.failure.clone());
            failures.extend(unread.map(|failure| failure.about("The topics of some groups are not known")));
            // Only its assignment tells the topics of a group that has never committed.
            let uncommitted = rows.iter_mut().filter(|row| row.topics.is_empty() && row.members.0.is_none());
            let uncommitted = uncommitted.take(UNCOMMITTED_GROUPS_MAX).collect();
            describe(context, all, uncommitted).await;
        }
        rows.retain(|row| {
            let mut names = [&row.group.name].into_iter().chain(&row.topics);
            of_topic.as_ref().is_none_or(|topic| row.topics.contains(topic))
                && names.any(|name| input.admits(name.raw()))
        });
        rows.compact_sort_by_key(|row| (order.key(row.lag), &row.group.name));
        let pager = Pager::paginate(input, &mut rows)?;
        let undescribed = rows.iter_mut().filter(|row| row.members.0.is_none()).collect();
        describe(context, all, undescribed).await;
        for row in &mut rows {
            row.trend = context.console.lag.trend(row.group, of_topic.as_ref());
        }
        Ok(Self { input, of_topic, rows, pager, failures })
    }
}

impl<'a> Row<'a> {
    fn new(group: &'a GroupLag, of_topic: Option<&Text>) -> Self {
        let members = Count((group.state.raw() == "Empty").then_some(0));
        let topics = group.topics.iter().map(|topic| topic.name.clone()).collect_set();
        Self { group, members, topics, lag: group.lag(of_topic), trend: Trend::Unknown }
    }

    /// Adds the members and their topics. They stay unknown if the group cannot be described.
    async fn describe(&mut self, context: &Context, all: &AllGroups) {
        let described = requests::describe(&context.client, &self.group.name, &[self.group.kind]).await;
        let Some(group) = described.ok().flatten().filter(|group| !requests::is_withheld(group)) else { return };
        self.members = Count(Some(group.members.len() as i64));
        let assigned = group.members.iter().flat_map(|member| group.partitions_of(member));
        self.topics
            .extend(assigned.filter(|(topic, _)| all.topics.contains(*topic)).map(|(topic, _)| Text::new(topic)));
    }
}

async fn describe(context: &Context, all: &AllGroups, rows: Vec<&mut Row<'_>>) {
    let calls: Vec<_> = rows.into_iter().map(|row| row.describe(context, all)).collect();
    // The rows that are left show no members.
    let _ = timeout(RESPONSE_TIME_MAX, stream::iter(calls).buffer_unordered(DESCRIPTIONS_MAX).count()).await;
}
