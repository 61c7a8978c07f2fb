//! The charts of the first page and of a topic.

use std::time::Duration;

use askama::Template;
use axum::http::StatusCode;
use axum::response::Response;

use super::load::check_describes_cluster;
use crate::context::Context;
use crate::failure::Result;
use crate::history::{Chart, Load, Selection, TopicKey, Unit, charts};
use crate::input::Input;
use crate::kafka::Topic;
use crate::limits::history::{AGE_MAX, INTERVAL, SHARD_VALUES_MAX};
use crate::text::Text;

/// Samples that are further apart were interrupted.
const GAP: Duration = INTERVAL.saturating_mul(3);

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
    Ok(charts(throughput(&context, &Selection::Only([key(&topic)].into()), span, "")))
}

pub(super) async fn of_cluster(context: Context) -> Result<Response> {
    let span = span(&context.input)?;
    match check_describes_cluster(&context.client).await {
        Ok(()) => {
            let mut all = throughput(&context, &Selection::All, span, "");
            let load = context.console.history.load();
            if context.console.options.load.is_some() {
                all.extend([("latency", latency(&load, span)), ("shards", shards(&load, span))]);
            }
            Ok(charts(all))
        }
        Err(failure) if failure.status == StatusCode::FORBIDDEN => {
            let visible = context.client.metadata(None).await?.topics.into_iter().map(|topic| key(&topic.into()));
            Ok(charts(throughput(&context, &Selection::Only(visible.collect()), span, ", your topics")))
        }
        Err(failure) => Err(failure),
    }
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

/// `restriction` is added to the scope of each chart.
fn throughput(context: &Context, topics: &Selection, span: Duration, restriction: &str) -> Vec<(&'static str, Chart)> {
    let history = &context.console.history;
    let of_cluster = || history.ends().chart(topics, span).scope(&format!("whole cluster{restriction}"));
    if context.console.options.load.is_none() {
        return vec![("records", of_cluster())];
    }
    let load = history.load();
    let sums: Vec<_> = load.samples.recent(span).map(|(at, sample)| (*at, sample.traffic.sum(topics))).collect();
    let [records_in, bytes_in, bytes_out] = columns(sums.iter().map(|(_, sum)| *sum));
    let chart = |unit| Chart::new(unit, sums.iter().map(|(at, _)| *at), GAP).scope(&(scope(&load) + restriction));
    // The broker's counters are finer than the samples of offsets.
    let records = if load.latest().is_some_and(|shard| shard.is_only_broker) {
        chart(Unit::RecordsPerSecond).line("In", records_in)
    } else {
        of_cluster()
    };
    vec![("records", records), ("bytes", chart(Unit::BytesPerSecond).line("In", bytes_in).line("Out", bytes_out))]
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
