//! The charts of the first page and of a topic.

use std::collections::BTreeMap;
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
use crate::limits::history::{AGE_MAX, INTERVAL, SHARD_LINES_MAX, SHARD_VALUES_MAX};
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
    let topic = Topic::find(&context.client, &context.input.name("topic")?).await?;
    let page = Rates { topic: &topic.name, has_shards: context.console.options.load.is_some() };
    super::topic_page::render(&context, &topic, "Rates", page).await
}

pub(super) async fn of_topic(context: Context) -> Result<Response> {
    let span = span(&context.input)?;
    let topic = Topic::find(&context.client, &context.input.name("topic")?).await?;
    let key = topic.key();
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
    let selection = Selection::of_viewer(&context, topics.iter().map(Topic::key).collect_set()).await?;
    let mut all = View { context: &context, span, selection, topics, page: None }.throughput().await;
    if describes_cluster && context.console.options.load.is_some() {
        let load = context.console.history.load();
        all.extend([("latency", latency(&load, span)), ("shards", shards(&load, span))]);
    }
    Ok(charts(all))
}

fn is_only_broker(context: &Context) -> bool {
    context.console.history.load().is_only_broker
}

fn span(input: &Input) -> Result<Duration> {
    match input.get("minutes") {
        "5" => Ok(Duration::from_secs(5 * 60)),
        "15" => Ok(Duration::from_secs(15 * 60)),
        "60" | "" => Ok(AGE_MAX),
        _ => Err(input.unknown("minutes", "5, 15 and 60")),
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
        // Counters are finer than the samples of offsets, but only these cover brokers of any kind.
        let (records, bytes) = self.of_counters();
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
    fn of_counters(&self) -> (Chart, Chart) {
        let load = self.context.console.history.load();
        let samples = load.samples.recent(self.span);
        let sums: Vec<_> = samples.map(|(at, sample)| (*at, sample.traffic.sum(&self.selection))).collect();
        let [records_in, bytes_in, bytes_out] = columns(sums.iter().map(|(_, sum)| *sum));
        let chart = |unit| Chart::new(unit, sums.iter().map(|(at, _)| *at), GAP).scope(&self.scope(&load.scope));
        let records = chart(Unit::RecordsPerSecond).line("In", records_in);
        (records, chart(Unit::BytesPerSecond).line("In", bytes_in).line("Out", bytes_out))
    }

    async fn of_cluster(&self) -> Chart {
        let history = &self.context.console.history;
        let covered = history.ends().covered(self.topics.iter().map(Topic::key));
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
            let sums =
                self.topics.iter().zip(found).map(|(topic, ends)| {
                    (topic.key(), topic.partitions.keys().map(|index| ends.of(*index).ok()).sum())
                });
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
    let chart = Chart::new(Unit::Latency, samples.map(|(at, _)| *at), GAP).scope(&load.scope);
    chart.line("p50", p50).line("p99", p99).line("p99.9", p999)
}

fn columns(rows: impl Iterator<Item = Option<[f64; 3]>> + Clone) -> [Vec<Option<f64>>; 3] {
    std::array::from_fn(|column| rows.clone().map(|row| row?.get(column).copied()).collect())
}

fn shards(load: &Load, span: Duration) -> Chart {
    let samples: Vec<_> = load.samples.recent(span).collect();
    // A broker that has stopped keeps its lines.
    let mut counts = BTreeMap::<_, usize>::new();
    for (id, shards) in samples.iter().flat_map(|(_, sample)| &sample.busy_percent).filter(|it| !it.1.is_empty()) {
        counts.insert(*id, shards.len());
    }
    let is_single = load.is_only_broker && counts.len() == 1;
    let is_crowded = !is_single && counts.values().sum::<usize>() > SHARD_LINES_MAX;
    let mut lines = Vec::new();
    for (id, count) in counts {
        if is_crowded {
            lines.push((format!("Broker {id}, busiest"), id, 0..usize::MAX));
            continue;
        }
        let name = |shard| if is_single { format!("Shard {shard}") } else { format!("Broker {id}, shard {shard}") };
        lines.extend((0..count).map(|shard| (name(shard), id, shard..shard + 1)));
    }
    let merged = (samples.len() * lines.len()).div_ceil(SHARD_VALUES_MAX).max(1);
    let moments = samples.chunks(merged).filter_map(|chunk| Some(chunk.last()?.0));
    let mut chart = Chart::new(Unit::Percent, moments, GAP + INTERVAL * (merged as u32 - 1)).scope(&load.scope);
    for (name, id, shards) in lines {
        let peaks = samples.chunks(merged).map(|chunk| {
            let values = chunk.iter().map(|(_, sample)| {
                peak(sample.busy_percent.get(&id)?.iter().take(shards.end).skip(shards.start).copied())
            });
            peak(values).map(f64::from)
        });
        chart = chart.line(&name, peaks);
    }
    chart
}

/// The peak is unknown if a value is.
fn peak(values: impl Iterator<Item = Option<f32>>) -> Option<f32> {
    values.reduce(|peak, value| Some(peak?.max(value?)))?
}
