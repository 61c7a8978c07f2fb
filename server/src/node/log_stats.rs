//! Logs the statistics of a shard, for an operator who sends SIGUSR1.

use crate::connection::table::Connections;
use crate::counters::latency::StageTimes;
use crate::logging::loggers::ON_DEMAND;
use crate::shard::{Shard, ShardSys};
use crate::sys::{Activity, SlowTask};

/// Logs how long requests have spent in each stage, and how the shard has spent its time.
pub(crate) fn log_stats<S: ShardSys>(served: &Connections<S>) {
    let Shard { sys, counters, .. } = &*served.shard;
    let shard = sys.shard().0;
    for times in counters.stages.times() {
        let StageTimes { stage, count, mean, p50, p99, p999, p9999, max } = times;
        let us = format!("avg {mean:.1} p50 {p50:.1} p99 {p99:.1} p99.9 {p999:.1} p99.99 {p9999:.1} max {max:.1}");
        tracing::info!(target: ON_DEMAND, shard, stage, count, us, "stage");
    }
    let Activity { cpu_ns, spun_ns, ticks, stalls, received_bytes, copied_bytes, slow_tasks } = sys.activity();
    let copied_bytes = copied_bytes + counters.copied_bytes.get();
    let (cpu_ms, spun_ms) = (cpu_ns / 1_000_000, spun_ns / 1_000_000);
    tracing::info!(target: ON_DEMAND, shard, cpu_ms, spun_ms, turns = ticks, stalls, received_bytes, copied_bytes, "activity");
    let (connections, moved_away) = (served.count(), served.placement.moved());
    tracing::info!(target: ON_DEMAND, shard, connections, moved_away, "connections");
    for SlowTask { task, count, max_ns } in slow_tasks {
        let max_us = max_ns / 1_000;
        tracing::info!(target: ON_DEMAND, shard, task, count, max_us, "held the shard for more than a millisecond");
    }
}
