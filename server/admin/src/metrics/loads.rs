//! The counters of all brokers, for the console's history.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use corelane_console::{BrokerLoad, BrokerTime, ClientTime, ClusterLoad, LoadSource, ShardLoad, Traffic};
use corelane_core::base::{BrokerEpoch, NodeId, TopicId};
use corelane_core::limits::PEER_LOAD_RETRY_MS;
use corelane_core::metadata::MetadataImage;
use corelane_server::counters::clients::{ClientShares, ClientSums};
use corelane_server::counters::time_use::ShardTime;
use corelane_server::metrics::peer_format::{PeerLoad, PeerQuery};
use corelane_server::metrics::queries::{MetricsClient, MetricsQuery, Reply};
use corelane_server::metrics::report::LoadReport;
use tokio::spawn;
use tokio::sync::Mutex;

use super::scrape::query_shard;
use super::shards::work_ns;

pub(crate) fn load_source(client: MetricsClient) -> LoadSource {
    let sampler =
        Sampler { client, start: Instant::now(), cluster: None, peers: BTreeMap::new(), times: BTreeMap::new() };
    let sampler = Arc::new(Mutex::new(sampler));
    Arc::new(move || {
        let sampler = Arc::clone(&sampler);
        Box::pin(async move { sampler.lock().await.sample().await })
    })
}

struct Sampler {
    client: MetricsClient,
    start: Instant,
    /// This node and its metadata, from the last shard that has answered.
    cluster: Option<(NodeId, Arc<MetadataImage>)>,
    /// A broker that registers again may run another program, and counts from zero.
    peers: BTreeMap<(NodeId, BrokerEpoch), Peer>,
    /// The answers of the running round.
    times: BTreeMap<NodeId, BrokerTime>,
}

#[derive(Default)]
struct Peer {
    /// The counters of its last answer.
    topics: BTreeMap<TopicId, Traffic>,
    /// The time of its last answer without counters.
    declined_at: Option<Instant>,
}

impl Sampler {
    async fn sample(&mut self) -> ClusterLoad {
        let shards = self.ask_shards().await;
        let Some((node, image)) = self.cluster.clone() else { return ClusterLoad::default() };
        let mut brokers = self.ask_peers(node, &image, shards.iter().position(Option::is_some)).await;
        brokers.insert(node, BrokerLoad::Shards(shards));
        let times = std::mem::take(&mut self.times);
        ClusterLoad { is_only_broker: image.brokers.keys().all(|broker| *broker == node), brokers, times }
    }

    async fn ask_shards(&mut self) -> Vec<Option<ShardLoad>> {
        let (client, start) = (&self.client, self.start);
        // The shard notes the time, because this thread may get its turn much later.
        let query = move |reply: Reply<_>| MetricsQuery::Load(Box::new(move |report| reply((start.elapsed(), report))));
        // As tasks, the time limits of silent shards run together.
        let answers: Vec<_> = (0..client.shards()).map(|shard| spawn(query_shard(client, shard, query))).collect();
        let mut shards = Vec::new();
        let mut times = Vec::new();
        let mut clients = ClientSums::default();
        for answer in answers {
            let answer: Option<(Duration, Box<LoadReport>)> = answer.await.ok().and_then(Result::ok);
            if let Some((_, report)) = &answer {
                self.cluster = Some((report.catalog.broker.node_id, Arc::clone(&report.catalog.image)));
                times.push(report.time);
                clients.add(report.clients.clone());
            }
            shards.push(answer.map(|(at, report)| own_load(at, *report)));
        }
        if let Some((node, _)) = self.cluster.as_ref().filter(|_| times.len() == shards.len()) {
            self.times.insert(*node, broker_time(&times, &clients.heaviest()));
        }
        shards
    }

    /// Asks through a shard that has just answered. A fenced broker serves no client, so it is left out.
    async fn ask_peers(
        &mut self,
        node: NodeId,
        image: &MetadataImage,
        shard: Option<usize>,
    ) -> BTreeMap<NodeId, BrokerLoad> {
        self.peers.retain(|(id, epoch), _| image.broker(*id).is_some_and(|broker| broker.broker_epoch == *epoch));
        let (mut loads, mut asked) = (BTreeMap::new(), Vec::new());
        for broker in image.brokers.values().filter(|broker| !broker.fenced && broker.broker_id != node) {
            let key = (broker.broker_id, broker.broker_epoch);
            let declined_at = self.peers.entry(key).or_default().declined_at;
            loads.insert(key.0, if declined_at.is_some() { BrokerLoad::Unreported } else { BrokerLoad::Silent });
            if declined_at.is_none_or(|at| at.elapsed() > Duration::from_millis(PEER_LOAD_RETRY_MS)) {
                asked.push(key);
            }
        }
        let Some(shard) = shard.filter(|_| !asked.is_empty()) else { return loads };
        let requests = asked.iter().map(|(id, _)| (*id, PeerQuery::Load.request(*id))).collect();
        let responses = query_shard(&self.client, shard, |reply| MetricsQuery::PeerQueries(requests, reply)).await;
        for (key, response) in asked.into_iter().zip(responses.unwrap_or_default()) {
            let Some(response) = response else { continue };
            let (peer, load) = (self.peers.entry(key).or_default(), PeerLoad::of(&response));
            peer.declined_at = load.is_none().then(Instant::now);
            if let Some(load) = load.as_ref().filter(|load| !load.shard_times.is_empty()) {
                self.times.insert(key.0, broker_time(&load.shard_times, &load.clients));
            }
            loads.insert(key.0, load.map_or(BrokerLoad::Unreported, |load| peer.update(load, image)));
        }
        loads
    }
}

impl Peer {
    /// The broker has added up the requests and the traffic of its shards. They are booked to the first.
    fn update(&mut self, load: PeerLoad, image: &MetadataImage) -> BrokerLoad {
        let (epoch, at) = (load.epoch, Duration::from_nanos(load.at.0));
        let shard = |&work_ns: &u64| Some(ShardLoad { epoch, at, work_ns, ..ShardLoad::default() });
        let mut shards: Vec<_> = load.work_ns.iter().map(shard).collect();
        let Some(Some(first)) = shards.first_mut() else { return BrokerLoad::Unreported };
        first.produce_times = Some(load.produce_times);
        first.traffic = load.traffic;
        let mut known = load.topics;
        // A topic that is not in our metadata yet counts in the next sample.
        known.retain(|id, now| {
            let Some(topic) = image.topic_by_id(*id) else { return false };
            let before = self.topics.get(id).copied().unwrap_or_default();
            if *now != before {
                let recent = std::array::from_fn(|index| now[index].saturating_sub(before[index]));
                first.topics.push((*id, Arc::clone(&topic.name), recent));
            }
            true
        });
        self.topics = known;
        BrokerLoad::Shards(shards)
    }
}

fn broker_time(shards: &[ShardTime], clients: &ClientShares) -> BrokerTime {
    let shards = shards.iter().map(|&ShardTime { delay_p99_ns, delay_max_ns, turn_wait_p99_ns, used_ppm }| {
        corelane_console::ShardTime { delay_p99_ns, delay_max_ns, turn_wait_p99_ns, used_ppm }
    });
    let clients = clients.iter().map(|(client, ppm)| ClientTime {
        user: client.user.to_string(),
        id: client.id.to_string(),
        address: client.address,
        is_broker: client.is_broker(),
        used_ppm: *ppm,
    });
    BrokerTime { shards: shards.collect(), clients: clients.collect() }
}

fn own_load(at: Duration, report: LoadReport) -> ShardLoad {
    let LoadReport { activity, produce_times, traffic, topics, catalog, .. } = report;
    let topics = topics.into_iter().filter_map(|it| {
        let name = Arc::clone(&catalog.image.topic_by_id(it.topic)?.name);
        Some((it.topic, name, [it.messages_in, it.bytes_in, it.bytes_out]))
    });
    ShardLoad {
        // The history ends with this process.
        epoch: BrokerEpoch::NONE,
        at,
        work_ns: work_ns(&activity),
        produce_times,
        traffic: [traffic.messages_in, traffic.bytes_in, traffic.bytes_out],
        topics: topics.collect(),
    }
}
