//! Answers the admin plane's queries on a shard, or on the control thread.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::Receiver;

use corelane_control::health::Quorum;
use corelane_core::base::{LeaderEpoch, Offset, Timestamp};
use corelane_core::fetch_session::Wanted;
use corelane_core::limits::{METRICS_POLL_MS, RECORD_TIMES_MS_MAX};
use corelane_core::protocol::ApiKey;
use corelane_core::record::header::{HEADER_BYTES, MAGIC};
use corelane_core::record::{BatchHeader, TimestampType};

use super::ask_peers::ask_peers;
use crate::connection::table::Connections;
use crate::counters::load::ShardCounters;
use crate::metrics::queries::{Health, MetricsQuery};
use crate::metrics::report::{ControllerReport, DirectoryReport, LoadReport, ShardReport};
use crate::services::{Services, node_report};
use crate::shard::topology::FIRST_SHARD;
use crate::shard::{Shard, ShardSys};
use crate::storage::{PartitionKey, ReadItem, read};
use crate::sys::Class;
use crate::task_sync::{Either, Mutex, first_of};

/// Answers queries until the node has stopped.
pub(crate) async fn answer_queries<S: ShardSys>(connections: Rc<Connections<S>>, queries: Receiver<MetricsQuery>) {
    let shard = &connections.shard;
    let (offset_peers, query_peers) = (Rc::default(), Rc::default());
    let lookup = Rc::default();
    let class = if shard.is_control() { Class::Light } else { Class::Background };
    loop {
        while let Ok(query) = queries.try_recv() {
            let this = Rc::clone(&connections);
            match query {
                MetricsQuery::Health(reply) => reply(health(&this.services)),
                // These get their own tasks, because they may wait for a disk and health checks must not.
                MetricsQuery::Report(reply) => {
                    shard.sys.spawn_as(class, "report", async move { reply(report(&this).await) })
                }
                MetricsQuery::Load(reply) => {
                    shard.sys.spawn_as(class, "load", async move { reply(load(&this.shard).await) })
                }
                MetricsQuery::RecordTimes(records, reply) => {
                    shard.sys.spawn_as(
                        class,
                        "record times",
                        record_times(Rc::clone(shard), Rc::clone(&lookup), records, reply),
                    );
                }
                MetricsQuery::PeerOffsets(requests, reply) => {
                    shard.sys.spawn_as(
                        class,
                        "peers",
                        ask_peers(Rc::clone(shard), Rc::clone(&offset_peers), requests, reply),
                    );
                }
                MetricsQuery::PeerQueries(requests, reply) => {
                    shard.sys.spawn_as(
                        class,
                        "peers",
                        ask_peers(Rc::clone(shard), Rc::clone(&query_peers), requests, reply),
                    );
                }
            }
        }
        shard.sys.sleep_until(shard.sys.now().plus_ms(METRICS_POLL_MS)).await;
    }
}

/// Replies at the deadline with the times found so far. `lookup` lets a hanging disk hold only one lookup, however many
/// scrapes follow.
async fn record_times<S: ShardSys>(
    shard: Rc<Shard<S>>,
    lookup: Rc<Mutex>,
    records: Vec<(PartitionKey, Offset)>,
    reply: impl FnOnce(Vec<Option<Timestamp>>),
) {
    let sys = &shard.sys;
    let deadline = sys.now().plus_ms(RECORD_TIMES_MS_MAX);
    let Either::First(_guard) = first_of(lookup.lock(), sys.sleep_until(deadline)).await else {
        return reply(vec![None; records.len()]);
    };
    let times = vec![Cell::new(None); records.len()];
    let mut looking = pin!(async {
        for ((partition, offset), time) in records.into_iter().zip(&times).take_while(|_| sys.recent() < deadline) {
            time.set(record_time(&shard, partition, offset).await);
            shard.sys.pace().await;
        }
    });
    let ended = first_of(looking.as_mut(), sys.sleep_until(deadline)).await;
    reply(times.iter().map(Cell::get).collect());
    if let Either::Second(()) = ended {
        looking.await;
    }
}

fn health<S: ShardSys>(services: &Services<S>) -> Health {
    let shard = &services.shard;
    let config = &shard.settings.config;
    let can_be_fenced = config.is_broker && config.takes_members();
    let is_fenced = can_be_fenced && shard.catalog().image.broker(config.node_id).is_none_or(|broker| broker.fenced);
    Health {
        phase: services.node.as_ref().map(|node| node.phase.get()).unwrap_or_default(),
        is_fenced,
        is_inactive: !config.is_broker
            && controller_report(services).is_some_and(|report| !report.has_leader || report.is_failed),
        unopened_logs: shard.partitions.opening_count(),
    }
}

async fn load<S: ShardSys>(shard: &Shard<S>) -> Box<LoadReport> {
    let (mut topics, mut after) = (Vec::new(), None);
    while let Some(last) = shard.counters.traffic.take_recent(after, &mut topics) {
        after = Some(last);
        shard.sys.pace().await;
    }
    Box::new(LoadReport {
        activity: shard.sys.activity(),
        time: shard.counters.time_use.of_shard(shard.sys.scheduler(), shard.sys.recent()),
        clients: shard.counters.time_use.of_clients(shard.sys.recent()),
        produce_times: shard.counters.requests.times_of(ApiKey::Produce),
        traffic: shard.counters.traffic.totals(),
        topics,
        catalog: Arc::clone(&shard.catalog()),
    })
}

/// The same for the console of another broker. It resets nothing, because many may ask.
pub(super) async fn peer_counters<S: ShardSys>(shard: &Shard<S>) -> Box<ShardCounters> {
    let (mut topics, mut after) = (Vec::new(), None);
    while let Some(last) = shard.counters.traffic.list(after, &mut topics) {
        after = Some(last);
        shard.sys.pace().await;
    }
    let (activity, traffic) = (shard.sys.activity(), shard.counters.traffic.totals());
    Box::new(ShardCounters {
        work_ns: activity.cpu_ns.saturating_sub(activity.spun_ns),
        time: shard.counters.time_use.of_shard(shard.sys.scheduler(), shard.sys.recent()),
        clients: shard.counters.time_use.of_clients(shard.sys.recent()),
        produce_times: shard.counters.requests.times_of(ApiKey::Produce),
        traffic: [traffic.messages_in, traffic.bytes_in, traffic.bytes_out],
        topics,
    })
}

async fn report<S: ShardSys>(connections: &Connections<S>) -> Box<ShardReport> {
    let (shard, services) = (&connections.shard, &connections.services);
    let catalog = shard.catalog();
    let mut partitions = Vec::new();
    for (_, log) in &shard.partitions.all() {
        partitions.push(log.report());
        shard.sys.pace_small_step().await;
    }
    let mut groups = Vec::new();
    for coordinator in services.coordination.groups.all() {
        // Each coordinator sorts its own groups, so the cursor must not be a group of the previous one.
        let first = groups.len();
        while let Some(group) = coordinator.progress_after(groups[first..].last()).await {
            groups.push(group);
            shard.sys.pace().await;
        }
    }
    services.coordination.add_share_progress(&mut groups).await;
    let share = services.shares.report().await;
    let usage = node_report::usage(services, connections.count()).await;
    let mut directories = Vec::new();
    if shard.sys.shard() == FIRST_SHARD {
        for (disk, path) in shard.disk_ids().zip(shard.settings.directories()) {
            let is_failing = shard.directories().get(disk).is_some_and(|directory| directory.is_failing());
            let space = shard.sys.disk_space(path.clone()).await.ok();
            directories.push(DirectoryReport { path: path.display().to_string(), space, is_failing });
        }
    }
    let spaces: Vec<_> = directories.iter().map(|directory| directory.space).collect();
    let stages = shard.counters.stages.histograms();
    shard.sys.pace().await;
    let mut topics = Vec::new();
    while shard.counters.traffic.list_counts(&mut topics) {
        shard.sys.pace().await;
    }
    Box::new(ShardReport {
        activity: shard.sys.activity(),
        logs_written_behind: shard.counters.written_behind.logs.get(),
        bytes_written_behind: shard.counters.written_behind.direct_bytes.get(),
        scheduler: shard.sys.scheduler().totals(),
        clients: shard.counters.time_use.of_clients(shard.sys.recent()),
        stages,
        requests: shard.counters.requests.counts(),
        request_times: shard.counters.requests.times(),
        traffic: shard.counters.traffic.totals(),
        topics,
        connections: connections.by_listener(),
        share,
        fetch_sessions: services.fetches.sessions.borrow().len(),
        waiting_fetches: services.fetches.subscriptions.in_use(),
        dead_letters: *shard.counters.dead_letters.borrow(),
        remote: shard.storage.remote_tier.as_ref().map(|tier| tier.counters.report()),
        isr_changes: services.leading.isr_changes.get(),
        partitions,
        unopened: shard.partitions.unopened().into_iter().collect(),
        groups,
        catalog: Arc::clone(&catalog),
        directories,
        controller: controller_report(services),
        node: (shard.sys.shard() == FIRST_SHARD).then(|| node_report::without_rates(shard, &spaces)),
        usage,
        quorum: quorum_health(services),
        at: shard.sys.wall(),
    })
}

/// Only the leader knows which voters are away.
fn quorum_health<S: ShardSys>(services: &Services<S>) -> Quorum {
    match controller_report(services) {
        Some(report) if report.is_active => {
            let away = services.control().quorum.members().into_iter().filter(|it| it.is_voter && !it.is_live);
            Quorum::Led { voters: report.voters, away: away.map(|member| member.id).collect() }
        }
        Some(report) if !report.has_leader => Quorum::Lost,
        _ => Quorum::Unknown,
    }
}

/// The state of the node's controller, if it has one and this is the control thread.
fn controller_report<S: ShardSys>(services: &Services<S>) -> Option<ControllerReport> {
    let control = services.control.as_ref().filter(|_| services.shard.has_controller())?;
    let status = control.quorum.status();
    let counters = control.controller.borrow().as_ref().map(|it| it.counters()).unwrap_or_default();
    Some(ControllerReport {
        is_active: control.active_controller().is_some(),
        has_leader: control.quorum.leader.is_known(),
        role: status.role,
        voted: status.voted,
        voters: status.voters,
        is_failed: status.is_failed,
        leader: status.leader,
        epoch: status.epoch,
        high_watermark: status.high_watermark,
        log_end: status.log_end,
        applied_end: status.applied.end_offset,
        observers: control.quorum.observer_count(),
        expired_sessions: counters.expired_sessions,
        unclean_elections: counters.unclean_elections,
        elections_from_elr: counters.elections_from_elr,
    })
}

/// The timestamps of the first records at or after these offsets. A record that is yet to come has the latest time.
pub(super) async fn next_record_times<S: ShardSys>(
    shard: &Shard<S>,
    records: Vec<(PartitionKey, Offset)>,
) -> Vec<Option<Timestamp>> {
    let mut times = Vec::new();
    for (partition, offset) in records {
        times.push(match shard.partitions.get(partition).map(|log| log.report()) {
            Some(log) if offset.max(log.log_start) >= log.high_watermark => Some(Timestamp(i64::MAX)),
            Some(log) => record_time(shard, partition, offset.max(log.log_start)).await,
            None => None,
        });
        shard.sys.pace().await;
    }
    times
}

/// The timestamp of the batch that contains an offset. With CreateTime it is that of the batch's first record.
///
/// A metric starts no download, so a remote record has the largest timestamp of its segment.
async fn record_time<S: ShardSys>(shard: &Shard<S>, partition: PartitionKey, offset: Offset) -> Option<Timestamp> {
    let log = shard.partitions.served(partition).ok()?;
    if log.machine().is_remote(offset) {
        return log.remote_reader().max_timestamp(offset);
    }
    let wanted = Wanted {
        offset,
        bytes_max: 1,
        current_epoch: LeaderEpoch::NONE,
        last_fetched_epoch: LeaderEpoch::NONE,
        log_start: Offset(-1),
    };
    let item = ReadItem {
        partition,
        wanted,
        committed_only: false,
        from_any_replica: true,
        follower: None,
        is_held_back: false,
    };
    let range = read::find(Ok(log), &item).await.range?;
    let bytes = shard.storage.read(&range.batches, HEADER_BYTES).await.ok()?;
    let header = BatchHeader::parse(&bytes).filter(|header| header.magic() == MAGIC)?;
    Some(match header.attributes().timestamp_type() {
        TimestampType::LogAppendTime => header.max_timestamp(),
        TimestampType::CreateTime => header.base_timestamp(),
    })
}
