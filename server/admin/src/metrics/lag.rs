//! Measures how far the groups of this broker are behind, in records and in seconds.
//!
//! A replica on this broker answers for its partition while it is in sync. For the others, the leaders are asked.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::UNIX_EPOCH;

use corelane_core::base::{NodeId, Offset, PartitionIndex, Timestamp};
use corelane_core::compact::{CompactCollect, CompactSort};
use corelane_core::limits::{LAGGING_PARTITIONS_MAX, PEER_QUERY_ITEMS_MAX, PEER_RECORD_TIMES_MAX};
use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::ListOffsetsRequest;
use corelane_core::protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use corelane_server::metrics::PartitionKey;
use corelane_server::metrics::peer_format::{PeerQuery, record_times};
use corelane_server::metrics::queries::{MetricsClient, MetricsQuery};
use corelane_server::metrics::report::ShardReport;

use super::scrape::{locate_partitions, query_shard};

/// With these values, ListOffsets returns the high watermark.
const CONSUMER_REPLICA_ID: i32 = -1;
const LATEST_TIMESTAMP: i64 = -1;
/// Records in the first query to a broker. They matter most, and a slow disk can still read so many in time.
const FIRST_RECORDS_MAX: usize = 50;

#[derive(Debug, Default)]
pub(super) struct Lag {
    logs: BTreeMap<PartitionKey, Log>,
    /// By group and topic, the age of the oldest unread record among those whose age is known.
    pub(super) seconds: BTreeMap<(KafkaString, KafkaString), f64>,
    /// Pairs of a group and a partition whose end or committed offset is not known.
    pub(super) unknown_lags: usize,
    /// Other pairs, for which the age of the first unread record is not known.
    pub(super) unknown_ages: usize,
}

#[derive(Clone, Copy, Debug)]
struct Log {
    place: Place,
    /// It is 0 for the log of another broker, which skips deleted records itself.
    start: Offset,
    end: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    Shard(usize),
    Broker(NodeId),
}

/// The next record that a group reads in a partition.
#[derive(Clone, Copy)]
struct Position<'a> {
    group: &'a KafkaString,
    topic: &'a KafkaString,
    key: PartitionKey,
    offset: Offset,
}

type Record = (PartitionKey, Offset);

impl Lag {
    /// The error is a shard of this broker that does not answer.
    pub(super) async fn measure(client: &MetricsClient, shards: &[ShardReport]) -> Result<Self, usize> {
        let mut lag = Self::default();
        let Some(catalog) = shards.first().map(|shard| &shard.catalog) else { return Ok(lag) };
        let (image, node) = (&*catalog.image, catalog.broker.node_id);
        let (locations, mut positions) = (locate_partitions(shards), Vec::new());
        let mut remote = BTreeMap::<NodeId, BTreeSet<PartitionKey>>::new();
        for shard in shards {
            for group in &shard.groups {
                let unread_state = group.share_partitions.iter().filter(|it| !group.completed.contains_key(it));
                lag.unknown_lags += unread_state.filter(|it| image.topic_by_id(it.topic).is_some()).count();
                for (topic, index, offset) in &group.committed {
                    let Some(known) = image.topic(topic) else { continue };
                    let Some(partition) = known.partition(*index) else { continue };
                    let key = PartitionKey { topic: known.id, index: *index };
                    positions.push(Position { group: &group.group, topic, key, offset: *offset });
                    if let Some(&(shard, log)) = locations.get(&key).filter(|_| partition.isr.contains(&node)) {
                        let place = Place::Shard(shard);
                        lag.logs.insert(key, Log { place, start: log.log_start, end: log.high_watermark });
                    } else if let Some(leader) = partition.leader.filter(|leader| *leader != node) {
                        remote.entry(leader).or_default().insert(key);
                    }
                }
            }
        }
        if !remote.is_empty() {
            lag.ask_leaders(client, image, remote).await?;
        }
        let times = look_up(client, lag.first_unread(&positions)).await?;
        lag.add_ages(&positions, &times);
        Ok(lag)
    }

    /// The high watermark of a partition for which a group has committed an offset.
    pub(super) fn end(&self, key: PartitionKey) -> Option<Offset> {
        self.logs.get(&key).map(|log| log.end)
    }

    async fn ask_leaders(
        &mut self,
        client: &MetricsClient,
        image: &MetadataImage,
        remote: BTreeMap<NodeId, BTreeSet<PartitionKey>>,
    ) -> Result<(), usize> {
        let (mut leaders, mut requests) = (Vec::new(), Vec::new());
        for (leader, keys) in remote {
            for keys in Vec::from_iter(keys).chunks(PEER_QUERY_ITEMS_MAX) {
                leaders.push(leader);
                requests.push((leader, list_request(image, keys)));
            }
        }
        let responses = query_shard(client, 0, |reply| MetricsQuery::PeerOffsets(requests, reply)).await?;
        for (leader, response) in leaders.into_iter().zip(responses) {
            for listed in response.iter().flat_map(|response| &response.topics) {
                let Some(topic) = image.topic_id(&listed.name) else { continue };
                for found in listed.partitions.iter().filter(|it| it.error_code.is_none() && it.offset.0 >= 0) {
                    let key = PartitionKey { topic, index: PartitionIndex(found.partition_index) };
                    self.logs.insert(key, Log { place: Place::Broker(leader), start: Offset(0), end: found.offset });
                }
            }
        }
        Ok(())
    }

    /// The records whose times are needed. Not all may be looked up, so the largest lag of each group in each topic
    /// comes first.
    fn first_unread(&self, positions: &[Position<'_>]) -> BTreeMap<Place, Vec<Record>> {
        let mut unread = Vec::new();
        for of_topic in positions.chunk_by(|a, b| (a.group, a.topic) == (b.group, b.topic)) {
            let behind = of_topic.iter().filter_map(|position| {
                let log = self.logs.get(&position.key)?;
                let record = log.unread(position)?;
                Some((log.end.0 - record.1.0, log.place, record))
            });
            let mut behind: Vec<_> = behind.collect();
            behind.compact_sort_by_key(|(records, ..)| Reverse(*records));
            unread.extend(behind.into_iter().enumerate());
        }
        unread.compact_sort_by_key(|(rank, _)| *rank);
        let (mut wanted, mut seen) = (BTreeMap::<_, Vec<_>>::new(), BTreeSet::new());
        for (_, (_, place, record)) in unread {
            let records = wanted.entry(place).or_default();
            let limit = if matches!(place, Place::Shard(_)) { LAGGING_PARTITIONS_MAX } else { PEER_RECORD_TIMES_MAX };
            if records.len() < limit && seen.insert(record) {
                records.push(record);
            }
        }
        wanted
    }

    fn add_ages(&mut self, positions: &[Position<'_>], times: &BTreeMap<Record, Timestamp>) {
        let now_ms = UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as i64);
        // The oldest known age, and whether another is unknown.
        let mut ages = BTreeMap::<_, (i64, bool)>::new();
        for position in positions {
            let (age_ms, has_unknown) = ages.entry((position.group, position.topic)).or_default();
            let Some(log) = self.logs.get(&position.key) else {
                self.unknown_lags += 1;
                *has_unknown = true;
                continue;
            };
            let Some(record) = log.unread(position) else { continue };
            if let Some(time) = times.get(&record) {
                *age_ms = now_ms.saturating_sub(time.0).max(*age_ms);
            } else {
                self.unknown_ages += 1;
                *has_unknown = true;
            }
        }
        // A lower bound can still raise an alert, but 0 would claim that the group has read everything.
        let known = ages.into_iter().filter(|(_, (age_ms, has_unknown))| *age_ms > 0 || !has_unknown);
        self.seconds =
            known.map(|((group, topic), (ms, _))| ((group.clone(), topic.clone()), ms as f64 / 1e3)).collect_map();
    }
}

impl Log {
    fn unread(&self, position: &Position<'_>) -> Option<Record> {
        let offset = position.offset.max(self.start);
        (offset < self.end).then_some((position.key, offset))
    }
}

/// `keys` is sorted.
fn list_request(image: &MetadataImage, keys: &[PartitionKey]) -> ListOffsetsRequest {
    let latest = |key: &PartitionKey| ListOffsetsPartition {
        partition_index: key.index.0,
        timestamp: LATEST_TIMESTAMP,
        ..Default::default()
    };
    let topics = keys.chunk_by(|one, next| one.topic == next.topic).filter_map(|keys| {
        let name = KafkaString::copied(&image.topic_by_id(keys.first()?.topic)?.name);
        Some(ListOffsetsTopic { name, partitions: keys.iter().map(latest).collect() })
    });
    ListOffsetsRequest { replica_id: CONSUMER_REPLICA_ID, topics: topics.collect(), ..Default::default() }
}

/// Asks all shards and brokers at the same time.
async fn look_up(
    client: &MetricsClient,
    wanted: BTreeMap<Place, Vec<Record>>,
) -> Result<BTreeMap<Record, Timestamp>, usize> {
    let (mut local, mut asked, mut requests) = (Vec::new(), Vec::new(), Vec::new());
    for (place, records) in wanted {
        match place {
            Place::Shard(shard) => {
                let copy = records.clone();
                local.push((records, query_shard(client, shard, |reply| MetricsQuery::RecordTimes(copy, reply))));
            }
            Place::Broker(broker) => {
                let (first, rest) = records.split_at(records.len().min(FIRST_RECORDS_MAX));
                for part in [first].into_iter().chain(rest.chunks(PEER_QUERY_ITEMS_MAX)) {
                    asked.push(part.to_vec());
                    requests.push((broker, PeerQuery::RecordTimes(part.to_vec()).request(broker)));
                }
            }
        }
    }
    let mut times = Vec::new();
    if !requests.is_empty() {
        let responses = query_shard(client, 0, |reply| MetricsQuery::PeerQueries(requests, reply)).await?;
        for (records, response) in asked.into_iter().zip(responses) {
            times.extend(records.into_iter().zip(response.as_ref().map(record_times).unwrap_or_default()));
        }
    }
    for (records, answer) in local {
        let found = answer.await?;
        times.extend(records.into_iter().zip(found));
    }
    Ok(times.into_iter().filter_map(|(record, time)| Some((record, time?))).collect_map())
}
