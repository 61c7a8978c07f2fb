//! Measures lag for a page, with the rights of its viewer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use corelane_client::{GroupDescription, GroupType};
use corelane_core::compact::CompactCollect;

use super::figures::positions;
use super::record_times::Lookup;
use super::surveyor::Surveyor;
use super::{GroupLag, GroupOffsets, Lag, Survey, TopicLogs, lock, now_ms, offsets, tails};
use crate::context::Context;
use crate::failure::{Failure, Result, only};
use crate::history::Moment;
use crate::limits::lag::{
    CACHED_GROUP_TIME_MAX, CACHED_SURVEY_TIME_MAX, CACHED_SURVEYS_MAX, PAGE_LOOKUP_TIME_MAX, PAGE_LOOKUP_TIME_MIN,
    REFRESH_LOAD_MAX,
};
use crate::text::Text;

/// The groups and topics that a viewer may describe.
pub(crate) struct AllGroups {
    pub(crate) groups: Vec<GroupLag>,
    pub(crate) topics: BTreeSet<String>,
    /// The reasons why groups are missing.
    pub(crate) failures: Vec<Failure>,
}

impl AllGroups {
    /// The refresh of an open page may get the user's previous survey, if that was costly.
    pub(crate) async fn read(context: &Context, is_refresh: bool) -> Result<Arc<Self>> {
        let (history, user) = (&context.console.lag, &context.session.user);
        if !is_refresh {
            history.lists.remove(user);
        }
        if let Some(all) = history.lists.get(user) {
            return Ok(all);
        }
        let _permit = history.surveys.0.acquire().await;
        let surveyor = Surveyor::new(&context.client);
        let (mut survey, failures) = history.survey(&surveyor, Some(user.raw()), is_refresh).await?;
        let topics = survey.topics.keys().cloned().collect_set();
        let lifetime = survey.cost().div_f64(REFRESH_LOAD_MAX).min(CACHED_SURVEY_TIME_MAX);
        let read = survey.groups.iter().flat_map(|group| &group.topics).map(|(name, _)| name).collect_set();
        survey.topics.retain(|name, _| read.contains(name));
        let groups = measure(context, &surveyor, &mut survey).await;
        Ok(history.lists.insert(user, Self { groups, topics, failures }, lifetime))
    }
}

/// One group with its lag in each partition.
pub(crate) struct OneGroup {
    pub(crate) total: Arc<GroupLag>,
    /// The topics that it reads, as far as the viewer may describe them.
    pub(crate) topics: BTreeMap<String, TopicLogs>,
    /// Its offset and lag by topic and partition.
    pub(crate) partitions: BTreeMap<(Text, i32), (Option<i64>, Lag)>,
}

impl OneGroup {
    /// The total that the user has just measured, if that was costly.
    pub(crate) fn recent_total(context: &Context, name: &Text) -> Option<Arc<GroupLag>> {
        context.console.lag.groups.get(&context.session.user).filter(|total| total.name == *name)
    }

    pub(crate) async fn read(context: &Context, name: &Text, description: &GroupDescription) -> Result<Self> {
        let mut group = GroupOffsets::new(name.raw(), description.kind.name(), &description.state);
        group.topics = offsets::read(&context.client, name.raw(), description.kind == GroupType::Share).await?;
        let named: Vec<_> = group.topics.iter().map(|(topic, _)| topic.clone()).collect();
        let assigned = description.members.iter().flat_map(|member| description.partitions_of(member));
        let wanted = assigned.map(|(topic, _)| topic).chain(&named).collect_set();
        // An assignment may name a hidden topic. Asking for that by name would log a denial at each refresh.
        let surveyor = Surveyor::new(&context.client);
        let mut topics = surveyor.topics((wanted.len() == named.len()).then_some(&named)).await?;
        topics.retain(|topic, _| wanted.contains(topic));
        let mut survey = Survey { groups: vec![group], topics };
        let total = only(measure(context, &surveyor, &mut survey).await)?;
        let lifetime = survey.cost().div_f64(REFRESH_LOAD_MAX).min(CACHED_GROUP_TIME_MAX);
        let total = context.console.lag.groups.insert(&context.session.user, total, lifetime);
        let (times, now_ms) = (lock(&context.console.lag.times), now_ms());
        let all =
            survey.groups.iter().flat_map(|group| positions(&survey, group)).flat_map(|(.., positions)| positions);
        let partitions =
            all.map(|it| ((Text::new(it.topic), it.stored.partition), (it.stored.offset, Lag::of(it, &times, now_ms))));
        Ok(Self { total, partitions: partitions.collect_map(), topics: survey.topics })
    }
}

async fn measure(context: &Context, surveyor: &Surveyor<'_>, survey: &mut Survey) -> Vec<GroupLag> {
    let (history, broker) = (&context.console.lag, context.console.options.lag.broker.as_deref());
    surveyor.read_ranges(survey).await;
    let at = Moment::now();
    let lookup = Lookup { times: &history.times, broker, surveyor: Some(surveyor) };
    let budget = PAGE_LOOKUP_TIME_MAX.saturating_sub(surveyor.start.elapsed()).max(PAGE_LOOKUP_TIME_MIN);
    lookup.run(survey, &|_| Moment::now().since(at) < budget).await;
    let unchecked = lock(&history.times).unchecked_tails(survey, now_ms());
    for (first, tail) in tails::check(surveyor, unchecked).await {
        lock(&history.times).set_tail(first, tail);
    }
    history.record(survey, at, false)
}

/// The surveys of all groups that may run at the same time.
pub(super) struct Permits(tokio::sync::Semaphore);

impl Default for Permits {
    fn default() -> Self {
        Self(tokio::sync::Semaphore::new(CACHED_SURVEYS_MAX))
    }
}
