//! Routes each call of a shard to the service that answers it.

use std::rc::Rc;

use corelane_core::base::ShardId;

use super::control;
use super::log_stats::log_stats;
use super::metrics_queries::{next_record_times, peer_counters};
use crate::cluster;
use crate::connection::table::Connections;
use crate::services::{log_moves, node_report, remote_report};
use crate::shard::ShardSys;
use crate::shard::calls::{
    AcquireShared, AlterPartition, AwaitLogs, Call, ChangeShareFeed, Charge, CheckNodes, CheckSharePartitions,
    CloseRevoked, CloseShareFeed, DeleteLogs, DeleteRecords, DescribeQuorum, EpochEnds, GetCheckpointOffsets, Group,
    Join, List, ListGroups, ListTransactions, LowerCheckpoints, MeasureShared, OldestShareLock, Permit, Plan,
    Producers, Publish, Read, RecordTimes, RenewTokenKeys, Reply, ReportLogs, RunMove, Segments, ServingCall,
    ShareState, ShareWaits, TakeStartFacts, TakeTokenKeys, Transaction, WriteCheckpoints, WriteMarkers,
};
use crate::storage::{SegmentsItem, read};
use crate::task_sync::{all_of, collect_paced, each_paced};
use crate::tiering::log_start::record_log_start;

/// Matches a call to its arm. Each arm is a future of its own, so a call that waits takes only the memory that it
/// needs.
macro_rules! route {
    ($call:expr, $connections:ident, $other:pat => $otherwise:expr,
     |$services:ident, $shard:ident| $($name:ident($arguments:pat) => $reply:expr,)*) => {
        match $call {
            $(Call::$name($arguments) => Box::pin(async move {
                #[allow(unused_variables, reason = "most arms need only one of the two")]
                let ($services, $shard) = (&$connections.services, &$connections.shard);
                Reply::$name($reply)
            }),)*
            $other => $otherwise,
        }
    };
}

pub(super) type ServeCall<S> = fn(Rc<Connections<S>>, ShardId, Call) -> ServingCall<<S as crate::sys::Sys>::File>;

/// Serves a call of another shard, or of this one. Nothing happens before the first poll.
pub(super) fn serve<S: ShardSys>(
    connections: Rc<Connections<S>>,
    from: ShardId,
    call: Call,
    serve_control: ServeCall<S>,
) -> ServingCall<S::File> {
    route! { call, connections,
        other @ (
            Call::CreateTopics(_) | Call::AutoCreateTopics(_) | Call::CreateOwnTopics(_)
            | Call::CreateInternalTopic(_) | Call::DeleteTopics(_) | Call::CreatePartitions(_) | Call::AlterConfigs(_)
            | Call::IncrementalAlterConfigs(_) | Call::CreateAcls(_) | Call::DeleteAcls(_) | Call::UpdateFeatures(_)
            | Call::AlterScramCredentials(_) | Call::AlterClientQuotas(_) | Call::ChangeToken(_) | Call::Decide(_)
            | Call::DescribeQuorum(_) | Call::AllocateProducerIds(_) | Call::Forward(_) | Call::AlterPartition(_)
            | Call::Join(_) | Call::AwaitFailure(_) | Call::Leave(_) | Call::CloseMetadataLog(_) | Call::CheckNodes(_)
            | Call::MoveLog(_) | Call::RunMove(_) | Call::CatchUp(_) | Call::GetRemoteHistory(_)
            | Call::AppendRemoteRecords(_) | Call::SampleRemoteSegments(_) | Call::ReportWrites(_)
        ) => serve_control(connections, from, other),
        |services, shard|
        Append(append) => services.append(append).await,
        Read(Read(item)) => {
            Box::new(read::find_listing(shard.partitions.served(item.partition), &item, usize::MAX).await)
        },
        Plan(Plan(item, is_first)) => {
            Box::new(read::plan(shard.partitions.served(item.partition), *item, is_first).await)
        },
        List(List(items)) => {
            each_paced(&shard.sys, items.into_iter().map(|item| services.leading.list_offset(item))).await
        },
        Segments(Segments(items)) => {
            let find = |item: SegmentsItem| read::segment_offsets(shard.partitions.in_role(item.partition), item);
            each_paced(&shard.sys, items.into_iter().map(find)).await
        },
        EpochEnds(EpochEnds(items)) => {
            let ends = items.iter().map(|item| read::epoch_end(shard.partitions.in_role(item.partition), item));
            collect_paced(&shard.sys, ends).await
        },
        DeleteRecords(DeleteRecords(items)) => {
            let deleted = items.into_iter().map(|item| {
                let key = item.partition;
                let start = services.leading.delete_records(item);
                async move {
                    let start = start.await?;
                    record_log_start(shard, key, start).await.map(|()| start)
                }
            });
            all_of(collect_paced(&shard.sys, deleted).await).await
        },
        Producers(Producers(keys, account)) => {
            let logs = keys.into_iter().map(|key| shard.partitions.get(key).filter(|_| account.is_open()));
            let charged = logs.map(|log| log?.describe_producers( |bytes| account.charge(bytes)));
            collect_paced(&shard.sys, charged).await
        },
        AwaitLogs(AwaitLogs(keys)) => shard.partitions.count_failed_openings(&keys).await,

        ChangeShareFeed(ChangeShareFeed(session, changes)) => services.shares.change_feed(session, *changes).await,
        AcquireShared(AcquireShared(session, allowance)) => services.shares.acquire(session, allowance).await,
        MeasureShared(MeasureShared(session, bytes_min)) => services.shares.measure(session, bytes_min).await,
        OldestShareLock(OldestShareLock(session)) => services.shares.oldest_lock(session).await,
        ShareWaits(ShareWaits(group, keys)) => services.shares.waits(&group, &keys).await,
        DrainShares(call) => services.shares.drain(call.0).await,
        CloseShareFeed(CloseShareFeed(session, end)) => services.shares.close_feed(session, end).await,
        CheckSharePartitions(CheckSharePartitions(group, keys)) => services.shares.check_state(&group, &keys).await,

        WriteMarkers(WriteMarkers(items, times, unposted)) => {
            services.coordination.write_markers(items, times, unposted).await
        },
        Group(Group(call)) => services.coordination.serve_group(*call).await,
        ListGroups(ListGroups(context, request, account)) => {
            services.coordination.list_groups(&context, *request, &account).await
        },
        Transaction(Transaction(call)) => services.coordination.serve_transaction(*call).await,
        ListTransactions(ListTransactions(filter, account)) => {
            services.coordination.list_transactions(*filter, &account).await
        },
        ShareState(ShareState(index, request)) => services.coordination.serve_share_state(index, *request).await,

        DeleteLogs(DeleteLogs(catalog, delta)) => services.delete_ahead(&catalog, &delta).await,
        Publish(Publish(catalog, delta)) => {
            services.apply(catalog, &delta).await;
            services.catalog_changed.raise();
        },

        Charge(Charge(limit, amount)) => services.quotas.charge_account(&limit, amount),
        Permit(Permit(limit, changes, is_strict)) => services.quotas.permit_changes(&limit, &changes, is_strict),
        RenewTokenKeys(RenewTokenKeys(listener)) => services.key_renewal().renew_on_demand(listener).await,
        TakeTokenKeys(TakeTokenKeys(listener, keys)) => services.security.token_keys.borrow_mut().set(listener, keys),

        TakeStartFacts(TakeStartFacts(facts, node)) => shard.start(facts, node),
        Ping(_) => (),

        ReportLogs(ReportLogs(keys)) => {
            let reports = keys.into_iter().map(|key| cluster::log_reports::report(shard, key));
            collect_paced(&shard.sys, reports).await.into_iter().flatten().collect()
        },
        GetLoads(_) => {
            let logs = shard.partitions.all();
            collect_paced(&shard.sys, logs.into_iter().map(|(key, log)| (*key, log.load.get()))).await
        },
        GetCheckpointOffsets(GetCheckpointOffsets(scope)) => {
            shard.partitions.checkpoint_offsets(&shard.catalog(), &shard.node().storage, scope).await
        },
        WriteCheckpoints(WriteCheckpoints(index, scope)) => services.node().checkpoint_writer.write(index, scope).await,
        LowerCheckpoints(LowerCheckpoints(index, ends)) => services.node().checkpoint_writer.lower(index, ends).await,
        PeerCounters(_) => peer_counters(shard).await,
        RecordTimes(RecordTimes(records)) => next_record_times(shard, records).await,
        RecentRates(_) => shard.counters.rates(&shard.sys),
        PartitionTraffic(_) => cluster::load::traffic_of_shard(shard).await,
        CloseUntrusted(_) => connections.close_untrusted().await,
        CloseRevoked(CloseRevoked(user, hashes, asker)) => connections.close_revoked(&user, &hashes, asker).await,
        MeasureUsage(_) => Box::new(node_report::usage(services, connections.count()).await),
        FirstStoreFailure(_) => remote_report::first_failure(shard),
        RemoteReadsFail(_) => remote_report::are_reads_failing(shard),
        FetchingFollowers(_) => connections.services.leading.fetching_followers().await,
        LogStats(_) => log_stats(&connections),
        StopServing(_) => {
            if shard.is_control() {
                services.control().quorum.hand_over().await;
            }
            services.stop();
            connections.stop().await;
        },
        CloseLogs(_) => services.close_logs().await,
    }
}

/// Serves a call that only the control thread gets, or whose code is as cold.
pub(super) fn serve_control<S: ShardSys>(
    connections: Rc<Connections<S>>,
    from: ShardId,
    call: Call,
) -> ServingCall<S::File> {
    route! { call, connections, _ => unreachable!("`serve` has an arm for every other call"), |services, shard|
        CreateTopics(change) => services.control().change(change, from).await,
        AutoCreateTopics(change) => services.control().change(change, from).await,
        CreateOwnTopics(change) => services.control().change(change, from).await,
        CreateInternalTopic(change) => services.control().create_internal_topic(change, from).await,
        DeleteTopics(change) => services.control().change(change, from).await,
        CreatePartitions(change) => services.control().change(change, from).await,
        AlterConfigs(change) => services.control().change(change, from).await,
        IncrementalAlterConfigs(change) => services.control().change(change, from).await,
        CreateAcls(change) => services.control().change(change, from).await,
        DeleteAcls(change) => services.control().change(change, from).await,
        UpdateFeatures(change) => services.control().update_features(change, from).await,
        AlterScramCredentials(change) => services.control().change(change, from).await,
        AlterClientQuotas(change) => services.control().change(change, from).await,
        ChangeToken(change) => services.control().change(change, from).await,
        Decide(decide) => services.control().decide(decide, from).await,
        DescribeQuorum(DescribeQuorum(request, version)) => services.control().quorum.describe(&request, version),
        AllocateProducerIds(_) => services.control().cluster.allocate_producer_ids(shard).await,
        Forward(forward) => services.control().cluster.forward(forward).await,
        AlterPartition(AlterPartition(request)) => services.control().cluster.alter_partition(shard, request).await,
        Join(Join(meta, cleanly_stopped)) => control::join(&connections, &meta, cleanly_stopped).await,
        AwaitFailure(_) => services.control().quorum.failure().await,
        Leave(_) => {
            super::restart::warn_if_needed(services);
            if shard.settings.config.is_broker {
                cluster::leave(shard, &services.control().cluster).await;
            }
        },
        CloseMetadataLog(_) => {
            let control = services.control();
            control.quorum.close().await.map(|offsets| (offsets, control.cluster.broker_epoch()))
        },
        CatchUp(_) => services.control().cluster.catch_up(shard).await,
        GetRemoteHistory(call) => services.node().remote_metadata.history(call.0, call.1).await,
        AppendRemoteRecords(call) => services.node().remote_metadata.append(call.0).await,
        SampleRemoteSegments(_) => services.node().remote_metadata.sample().await,
        MoveLog(call) => log_moves::request(shard, call).await,
        RunMove(RunMove(id)) => log_moves::run(shard, id).await,
        ReportWrites(call) => services.control().failover.reporting.change(&shard.sys, call).await,
        CheckNodes(CheckNodes(nodes, deadline)) => services.control().failover.check_nodes(&nodes, deadline).await,
    }
}
