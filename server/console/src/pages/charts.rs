//! The charts of the first page and of a topic.

use std::time::Duration;

use askama::Template;
use axum::http::StatusCode;
use axum::response::Response;
use corelane_core::compact::CompactCollect;

use super::load::check_describes_cluster;
use crate::context::Context;
use crate::failure::Result;
use crate::history::{Chart, Load, Moment, Selection, TopicKey, Unit, charts};
use crate::input::Input;
use crate::kafka::{LATEST, Topic, offsets};
use crate::limits::history::{AGE_MAX, INTERVAL, SHARD_VALUES_MAX};
use crate::text::Text;

/// Samples that are further apart were interrupted.
const GAP: Duration = INTERVAL.saturating_mul(3);
/// The pause between two samples of offsets that a viewer causes: this much, and more for each partition.
const PAUSE: Duration = Duration::from_millis(1500);
const PAUSE_PER_PARTITION: Duration = Duration::from_millis(2);

#[derive(Template)]
#[template(path = "topic_rates.html")]
struct Rates<'a> {
    topic: &'a Text,
    has_shards: bool,
}

pub(super) async fn rates(context: Context) -> Result<Response> {
    let topic = Topic::find(&context.client, &context.input.name("topic")?).await?.name;
    context.page("Topics", &topic, Rates { topic: &topic, has_shards: context.console.options.load.is_some() }).await
}

pub(super) async fn of_topic(context: Context) -> Result<Response> {
    let span = span(&context.input)?;
    let topic = Topic::find(&context.client, &context.input.name("topic")?).await?;
    let key = key(&topic);
    let view = View {
        context: &context,
        span,
        selection: Selection::Only([key].into()),
        topics: vec![topic],
        page: Some(key),
    };
    Ok(charts(view.throughput().await))
}

pub(super) async fn of_cluster(context: Context) -> Result<Response> {
    let span = span(&context.input)?;
    let describes_cluster = match check_describes_cluster(&context.client).await {
        Ok(()) => true,
        Err(failure) if failure.status == StatusCode::FORBIDDEN => false,
        Err(failure) => return Err(failure),
    };
    let topics = Topic::all(&context.client).await?;
    let selection = Selection::of_viewer(&context, topics.iter().map(key).collect_set()).await?;
    let mut all = View { context: &context, span, selection, topics, page: None }.throughput().await;
    if describes_cluster && context.console.options.load.is_some() {
        let load = context.console.history.load();
        all.extend([("latency", latency(&load, span)), ("shards", shards(&load, span))]);
    }
    Ok(charts(all))
}

fn is_only_broker(context: &Context) -> bool {
    context.console.history.load().latest().is_some_and(|shard| shard.is_only_broker)
}

fn key(topic: &Topic) -> TopicKey {
    TopicKey::new(topic.id, topic.name.raw())
}

fn span(input: &Input) -> Result<Duration> {
    match input.get("minutes") {
        "5" => Ok(Duration::from_secs(5 * 60)),
        "15" => Ok(Duration::from_secs(15 * 60)),
        "60" | "" => Ok(AGE_MAX),
        _ => Err(input.unknown("minutes", "5, 15 and 60")),
    }
}

fn scope(load: &Load) -> String {
    match load.latest() {
        Some(shard) if shard.is_only_broker => format!("broker {}", shard.node.0),
        Some(shard) => format!("broker {} only", shard.node.0),
        None => "this broker".to_owned(),
    }
}

/// The part of the traffic that one page shows to one viewer.
struct View<'a> {
    context: &'a Context,
    span: Duration,
    selection: Selection,
    /// The page's topics that the viewer may describe.
    topics: Vec<Topic>,
    /// The topic, on the page of a topic.
    page: Option<TopicKey>,
}

impl View<'_> {
    async fn throughput(&self) -> Vec<(&'static str, Chart)> {
        if self.context.console.options.load.is_none() {
            return vec![("records", self.of_cluster().await)];
        }
        // The broker's counters are finer than the samples of offsets.
        let (records, bytes) = self.of_broker();
        let records = if is_only_broker(self.context) { records } else { self.of_cluster().await };
        vec![("records", records), ("bytes", bytes)]
    }

    fn scope(&self, place: &str) -> String {
        match (&self.selection, self.page) {
            (Selection::Only(_), None) => format!("your topics, {place}"),
            _ => place.to_owned(),
        }
    }

    /// Records and bytes.
    fn of_broker(&self) -> (Chart, Chart) {
        let load = self.context.console.history.load();
        let samples = load.samples.recent(self.span);
        let sums: Vec<_> = samples.map(|(at, sample)| (*at, sample.traffic.sum(&self.selection))).collect();
        let [records_in, bytes_in, bytes_out] = columns(sums.iter().map(|(_, sum)| *sum));
        let chart = |unit| Chart::new(unit, sums.iter().map(|(at, _)| *at), GAP).scope(&self.scope(&scope(&load)));
        let records = chart(Unit::RecordsPerSecond).line("In", records_in);
        (records, chart(Unit::BytesPerSecond).line("In", bytes_in).line("Out", bytes_out))
    }

    async fn of_cluster(&self) -> Chart {
        let history = &self.context.console.history;
        let covered = history.ends().covered(self.topics.iter().map(key));
        let place = match (covered, self.topics.len()) {
            (0, _) => return self.watched().await,
            (covered, all) if covered < all => format!("whole cluster, {covered} of {all} topics"),
            _ => "whole cluster".to_owned(),
        };
        history.ends().chart(&self.selection, self.span).scope(&self.scope(&place))
    }

    /// Samples the offsets as the viewer.
    async fn watched(&self) -> Chart {
        let (history, page) = (&self.context.console.history, (self.context.session.user.clone(), self.page));
        let partitions: usize = self.topics.iter().map(|topic| topic.partitions.len()).sum();
        let pause = PAUSE + PAUSE_PER_PARTITION * partitions as u32;
        if history.watched().with(&page, |ends| ends.is_older_than(pause)) {
            let at = Moment::now();
            let found = offsets(&self.context.client, &Vec::from_iter(&self.topics), LATEST, false).await;
            let sums = self
                .topics
                .iter()
                .zip(found)
                .map(|(topic, ends)| (key(topic), topic.partitions.keys().map(|index| ends.of(*index).ok()).sum()));
            history.watched().with(&page, |ends| ends.record(at, sums));
        }
        // The console cannot tell whether the cluster has topics that the viewer does not see.
        let whose = if self.page.is_none() { "your topics, " } else { "" };
        let chart = history.watched().with(&page, |ends| ends.chart(&Selection::All, self.span));
        chart.scope(&format!("{whose}whole cluster, while this page is open"))
    }
}

fn latency(load: &Load, span: Duration) -> Chart {
    let samples = load.samples.recent(span);
    let [p50, p99, p999] = columns(samples.clone().map(|(_, sample)| sample.produce_seconds));
    let chart = Chart::new(Unit::Latency, samples.map(|(at, _)| *at), GAP).scope(&scope(load));
    chart.line("p50", p50).line("p99", p99).line("p99.9", p999)
}

fn columns(rows: impl Iterator<Item = Option<[f64; 3]>> + Clone) -> [Vec<Option<f64>>; 3] {
    std::array::from_fn(|column| rows.clone().map(|row| row?.get(column).copied()).collect())
}

fn shards(load: &Load, span: Duration) -> Chart {
    let samples: Vec<_> = load.samples.recent(span).collect();
    let count = samples.last().map_or(0, |(_, sample)| sample.busy_percent.len());
    let merged = (samples.len() * count).div_ceil(SHARD_VALUES_MAX).max(1);
    let moments = samples.chunks(merged).filter_map(|chunk| Some(chunk.last()?.0));
    let mut chart = Chart::new(Unit::Percent, moments, GAP + INTERVAL * (merged as u32 - 1)).scope(&scope(load));
    for shard in 0..count {
        let peaks = samples.chunks(merged).map(|chunk| {
            let mut values = chunk.iter().map(|(_, sample)| *sample.busy_percent.get(shard)?);
            values.try_fold(0.0, |peak, value| Some(f64::from(value?).max(peak)))
        });
        chart = chart.line(&format!("Shard {shard}"), peaks);
    }
    chart
}
