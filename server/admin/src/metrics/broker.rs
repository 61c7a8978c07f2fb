//! The node as a whole: its state, shards, connections and disks.

use corelane_server::metrics::report::ShardReport;
use corelane_server::settings::program_version;

use super::names as n;
use super::page::Page;
use super::scrape::Reports;

pub(super) fn write(page: &mut Page, reports: &Reports, broker_state: u8) {
    let shards = &reports.shards;
    let commit = program_version().split(['(', ')']).nth(1).unwrap_or_default();
    page.metric(&n::INFO).add(&[("version", &env!("CARGO_PKG_VERSION")), ("commit", &commit)], 1);
    page.single(&n::PROCESSOR_IDLE, reports.recent.idle_share);
    page.single(&n::HANDLER_IDLE, reports.recent.idle_share);

    let mut cpu = page.metric(&n::SHARD_CPU_SECONDS);
    for (shard, report) in shards.iter().enumerate() {
        let spun_ns = report.activity.spun_ns;
        let worked_ns = report.activity.cpu_ns.saturating_sub(spun_ns);
        cpu.add(&[("shard", &shard), ("use", &"work")], worked_ns as f64 / 1e9);
        cpu.add(&[("shard", &shard), ("use", &"spin")], spun_ns as f64 / 1e9);
    }
    let mut stalls = page.metric(&n::SHARD_STALLS);
    for (shard, report) in shards.iter().enumerate() {
        stalls.add(&[("shard", &shard)], report.activity.stalls);
    }
    let mut logs = page.metric(&n::WRITE_BEHIND_LOGS);
    for (shard, report) in shards.iter().enumerate() {
        logs.add(&[("shard", &shard)], report.logs_written_behind);
    }
    let mut bytes = page.metric(&n::WRITE_BEHIND_BYTES);
    for (shard, report) in shards.iter().enumerate() {
        bytes.add(&[("shard", &shard)], report.bytes_written_behind);
    }

    page.single(&n::CONTROL_CPU_SECONDS, reports.control.activity.cpu_ns as f64 / 1e9);

    let config = reports.config();
    let mut connections = page.metric(&n::CONNECTIONS);
    for (thread, report) in reports.threads().enumerate() {
        for (index, (listener, count)) in config.listeners.iter().zip(&report.connections).enumerate() {
            if config.is_controller_listener(index) == (thread == shards.len()) {
                connections.add(&[("listener", &listener.name), ("networkProcessor", &thread)], count);
            }
        }
    }
    if config.is_broker {
        write_of_broker(page, shards, broker_state);
    }

    let directories = || shards.iter().flat_map(|shard| &shard.directories);
    let mut size = page.metric(&n::DISK_BYTES);
    for directory in directories() {
        if let Some(space) = directory.space.and_then(|space| space.known()) {
            size.add(&[("directory", &directory.path)], space.total_bytes);
        }
    }
    let mut usable = page.metric(&n::DISK_USABLE_BYTES);
    for directory in directories() {
        if let Some(space) = directory.space.and_then(|space| space.known()) {
            usable.add(&[("directory", &directory.path)], space.usable_bytes);
        }
    }
}

fn write_of_broker(page: &mut Page, shards: &[ShardReport], broker_state: u8) {
    page.single(&n::BROKER_STATE, broker_state);
    let sum = |count: fn(&ShardReport) -> usize| shards.iter().map(count).sum::<usize>();
    page.single(&n::FETCH_SESSIONS, sum(|shard| shard.fetch_sessions));
    let dead_letters = || shards.iter().map(|shard| shard.dead_letters);
    page.single(&n::DEAD_LETTERS_WRITTEN, dead_letters().map(|it| it.written).sum::<u64>());
    page.single(&n::DEAD_LETTERS_INCOMPLETE, dead_letters().map(|it| it.incomplete).sum::<u64>());
    page.single(&n::DEAD_LETTERS_LOST, dead_letters().map(|it| it.lost).sum::<u64>());
    page.single(&n::DEAD_LETTERS_WAITING, dead_letters().map(|it| it.waiting_partitions).sum::<u64>());
    let mut waiting = page.metric(&n::WAITING);
    waiting.add(&[("delayedOperation", &"Fetch")], sum(|shard| shard.waiting_fetches));
    waiting.add(&[("delayedOperation", &"ShareFetch")], sum(|shard| shard.share.waiting_fetches));
    let pending = |shard: &ShardReport| shard.partitions.iter().map(|partition| partition.pending_appends).sum();
    waiting.add(&[("delayedOperation", &"Produce")], sum(pending));
    super::share_fetch::write(page, shards);
}
