//! The output of `--json`. Scripts rely on these names; docs/reference/workloads.md lists them.

use corelane_perf::report::{Report, Window};
use corelane_perf::workload::Workload;
use corelane_perf::workload::outcome::Outcome;
use corelane_perf::workload::result::{Latency, Limit, Slo, Trial};
use serde_json::{Value, json};

use super::settings::RunSettings;

pub(super) fn workload(workload: &Workload, settings: &RunSettings) -> Value {
    let [topic, producer, consumer] = settings.by_kind().map(|(_, settings)| Value::from_iter(settings));
    json!({
        "name": workload.name,
        "topics": workload.topics,
        "partitions": workload.partitions,
        "producers": workload.producers,
        "groups": workload.groups,
        "consumers": workload.consumers,
        "keys": workload.keys.name(),
        "record_bytes": workload.record_bytes,
        "rate": workload.rate,
        "backlog_bytes": workload.backlog_bytes,
        "duration_seconds": workload.duration.as_secs(),
        "warm_up_seconds": workload.warm_up.as_secs(),
        "replication_factor": settings.replication_factor,
        "topic_config": topic,
        "producer_config": producer,
        "consumer_config": consumer,
    })
}

pub(super) fn outcome(workload: &Workload, outcome: &Outcome, slo: &Slo) -> Value {
    let trials = |trials: &[Trial]| trials.iter().map(|each| trial(each, slo)).collect::<Value>();
    let limit = outcome.limit().map(|limit| match limit {
        Limit::Objectives => "objectives",
        Limit::Throughput => "throughput",
        Limit::Generator => "generator",
        Limit::MaxRate => "max-rate",
    });
    let meets_all = outcome.measured.first().is_some_and(|trial| trial.missed(slo).is_empty());
    json!({
        "cluster": outcome.name,
        "workload": workload.name,
        "capacity": outcome.capacity().filter(|_| meets_all),
        "limit": limit,
        "measured": trials(&outcome.measured),
        "steps": trials(&outcome.steps),
    })
}

fn trial(trial: &Trial, slo: &Slo) -> Value {
    json!({
        "rate": trial.rate,
        "started_unix_ms": trial.started_unix_ms,
        "seconds": trial.seconds,
        "published_rate": trial.published_rate(),
        "consumed_rate": trial.consumed_rate(),
        "acknowledged": trial.audit.acknowledged,
        "lost": trial.audit.lost,
        "duplicated": trial.audit.duplicated,
        "unread": trial.audit.unread,
        "expired": trial.audit.expired,
        "unsent": trial.totals.unsent,
        "batch_records": trial.batch_records(),
        "kept_up": trial.fell_behind().is_none(),
        "missed": trial.missed(slo).into_iter().map(|missed| missed.objective.text).collect::<Value>(),
        "generator": {
            "threads": trial.threads,
            "busy": trial.totals.busy,
            "late_p99_ms": trial.totals.late.latency_ms(0.99),
            "is_limit": trial.limit(slo) == Some(Limit::Generator),
        },
        "publish": trial.latency(Latency::Publish).map(latency),
        "end_to_end": trial.latency(Latency::EndToEnd).map(latency),
        "backlog": trial.backlog.map(|backlog| json!({
            "build_seconds": backlog.build.as_secs_f64(),
            "drain_seconds": backlog.drain.map(|time| time.as_secs_f64()),
        })),
        "timeline": trial.timeline.iter().enumerate().map(|(second, [publish, end_to_end])| json!({
            "second": second,
            "publish": window(publish),
            "end_to_end": window(end_to_end),
        })).collect::<Value>(),
    })
}

fn latency(report: &Report) -> Value {
    let quantiles = [("p50", 0.5), ("p95", 0.95), ("p99", 0.99), ("p999", 0.999), ("p9999", 0.9999), ("max", 1.0)];
    let figures = quantiles.map(|(name, quantile)| (format!("{name}_ms"), report.latency_ms(quantile)));
    std::iter::once(("avg_ms".to_owned(), report.mean_ms())).chain(figures).collect()
}

fn window(window: &Window) -> Value {
    let [p50, p99, max] = [window.p50_us, window.p99_us, window.max_us].map(|us| us as f64 / 1e3);
    json!({ "records": window.records, "p50_ms": p50, "p99_ms": p99, "max_ms": max })
}
