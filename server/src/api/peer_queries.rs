//! Answers the [queries of other brokers](crate::metrics::peer_format), which arrive as DescribeConfigs.

use corelane_core::base::Offset;
use corelane_core::metadata::ConfigResourceKind;
use corelane_core::protocol::messages::DescribeConfigsResponse;
use corelane_core::protocol::messages::describe_configs_response::DescribeConfigsResult;

use super::HandlerResult;
use crate::counters::clients::ClientSums;
use crate::counters::load::add;
use crate::metrics::peer_format::{Lists, PeerLoad, PeerQuery, rows, time_lists};
use crate::request::Request;
use crate::shard::calls::{PeerCounters, RecordTimes};
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionKey;
use crate::task_sync::all_of;

/// The caller has checked that the client has the rights of a broker.
pub(super) async fn serve<S: ShardSys>(shard: &Shard<S>, request: &Request, query: PeerQuery) -> HandlerResult<S> {
    let lists = match query {
        PeerQuery::Load => load(shard).await,
        PeerQuery::Clock => time_lists(&[Some(shard.sys.wall())]),
        PeerQuery::RecordTimes(records) => record_times(shard, records).await,
    };
    let mut result = DescribeConfigsResult {
        resource_type: ConfigResourceKind::BROKER.0,
        resource_name: shard.settings.config.node_id.to_string().into(),
        ..Default::default()
    };
    for (name, numbers) in lists {
        for row in rows(name, &numbers) {
            request.charge(size_of_val(&row) + row.value.as_deref().map_or(0, str::len))?;
            result.configs.push(row);
            shard.sys.pace().await;
        }
    }
    request.respond(&DescribeConfigsResponse { results: vec![result], throttle_time_ms: 0 })
}

async fn load<S: ShardSys>(shard: &Shard<S>) -> Lists {
    let mut load = PeerLoad::new(shard.catalog().broker_epoch, shard.sys.now());
    let mut clients = ClientSums::default();
    for counters in all_of(shard.all_shards().map(|to| shard.call(to, PeerCounters)).collect()).await {
        shard.sys.pace().await;
        load.shard_times.push(counters.time);
        clients.add(counters.clients);
        load.work_ns.push(counters.work_ns);
        add(&mut load.traffic, counters.traffic);
        if let Some(times) = &counters.produce_times {
            load.produce_times.add(times).expect("all histograms have the same bounds");
        }
        for (id, counts) in counters.topics {
            shard.sys.pace_small_step().await;
            add(load.topics.entry(id).or_default(), counts);
        }
    }
    load.clients = clients.heaviest();
    load.lists()
}

async fn record_times<S: ShardSys>(shard: &Shard<S>, records: Vec<(PartitionKey, Offset)>) -> Lists {
    // Only the owner of a partition finds its log.
    let answers = all_of(shard.all_shards().map(|to| shard.call(to, RecordTimes(records.clone()))).collect()).await;
    let times: Vec<_> = (0..records.len()).map(|index| answers.iter().find_map(|times| times[index])).collect();
    time_lists(&times)
}
