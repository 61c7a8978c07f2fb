//! Consumers that read tiered partitions from their log start, again and again, on any replica.

use std::collections::BTreeMap;

use bytes::Bytes;
use corelane_core::base::Monotonic;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{FetchRequest, ListOffsetsRequest, fetch_response, list_offsets_request};

use super::copies;
use crate::client::Link;
use crate::cluster::clients::{ANSWER_MS, RETRY_MS};
use crate::cluster::committed::{READ_COMMITTED, without_aborted};
use crate::cluster::history::Outcome;
use crate::cluster::logs::{self, Cleanup, ReplicaLog};
use crate::cluster::{Cluster, broker_of};
use crate::promises::Partition;
use crate::random::Random;
use crate::reading::{FETCH_VERSION, request, values};

const LIST_OFFSETS_VERSION: i16 = 7;
const EARLIEST: i64 = -2;
const FETCH_WAIT_MS: i32 = 300;
const PAUSE_MS_MAX: u64 = 2500;
/// Fetches of one pass.
const FETCHES_MAX: u64 = 12;

/// One pass over a replica.
struct Pass<'a> {
    cluster: &'a Cluster,
    partition: Partition,
    broker: usize,
    link: Link,
}

impl Cluster {
    pub(in crate::cluster) fn start_rereaders(&self) {
        self.tiered_partitions().into_iter().for_each(|partition| self.start_rereader(partition));
    }

    pub(super) fn start_rereader(&self, partition: Partition) {
        let cluster = self.clone();
        let mut random = Random::new(self.common.seed, &format!("rereader of {partition:?}"));
        self.executor().spawn_client("rereader", async move {
            while !cluster.clients.finish.is_raised() {
                cluster.executor().sleep_ms(random.below(PAUSE_MS_MAX)).await;
                let Some(is) = cluster.clients.state_of(partition) else { return };
                let broker = broker_of(is.replicas[random.index(is.replicas.len())]);
                if let Some(pass) = cluster.begin_pass(partition, broker) {
                    pass.sample(&mut random).await;
                }
            }
        });
    }

    fn begin_pass(&self, partition: Partition, broker: usize) -> Option<Pass<'_>> {
        Some(Pass { cluster: self, partition, broker, link: self.clients.connect(broker)? })
    }

    /// Checks that each replica of a tiered partition serves `log`, from its own log start on.
    pub(in crate::cluster) async fn compare_served(&self, partition: Partition, log: &ReplicaLog, give_up: Monotonic) {
        let Some(is) = self.clients.state_of(partition).filter(|_| self.is_tiered(partition)) else { return };
        for id in &is.replicas {
            let fault = loop {
                let read = match self.begin_pass(partition, broker_of(*id)) {
                    Some(pass) => pass.read_to(logs::end(log)).await,
                    None => Err("it does not listen".to_owned()),
                };
                match read {
                    Ok((from, mut read)) => {
                        if let Some(departed) = self.clients.departed.borrow().get(&partition) {
                            drop_expired(&mut read, log, departed);
                        }
                        break logs::difference(&read, log, from, Cleanup::Delete);
                    }
                    Err(obstacle) if self.executor().now() >= give_up => break Some(obstacle),
                    Err(_) => self.executor().sleep_ms(RETRY_MS).await,
                }
            };
            if let Some(fault) = fault {
                self.clients.violation(format!("{partition:?}: broker {id} does not serve its log: {fault}"));
            }
        }
    }
}

/// A follower learns of a higher log start with its next fetch, and may serve the uploaded batches below it until then.
fn drop_expired(read: &mut ReplicaLog, log: &ReplicaLog, departed: &BTreeMap<(i64, i32), Bytes>) {
    let Some(start) = log.keys().next() else { return };
    read.retain(|base, (epoch, batch)| base >= start || departed.get(&(*base, *epoch)) != Some(batch));
}

impl Pass<'_> {
    fn fail(&self, what: &str) -> ! {
        panic!("{:?} on broker {}: {what}", self.partition, self.broker + 1)
    }

    /// Reads some records, from the log start or a later offset, and searches for one by its time.
    async fn sample(mut self, random: &mut Random) -> Option<()> {
        let start = self.log_start().await?;
        let local_start = copies::local_start(self.cluster.nodes[self.broker].machine(), self.partition);
        let skipped = random.below(2) * random.below((local_start - start).max(1).unsigned_abs());
        let mut offset = start.saturating_add_unsigned(skipped);
        let isolation_level = [0, READ_COMMITTED][random.index(2)];
        let bytes_max = [500, 5000, 1 << 20][random.index(3)];
        for number in 0..FETCHES_MAX {
            let (batches, high_watermark) = self.fetch(offset, isolation_level, bytes_max).await.ok()?;
            if number == 0 {
                self.search(&batches).await;
            }
            offset = offset.max(logs::end(&batches));
            if offset >= high_watermark {
                break;
            }
        }
        Some(())
    }

    /// The log start, and the batches from there to `end`.
    async fn read_to(mut self, end: i64) -> Result<(i64, ReplicaLog), String> {
        let start = self.log_start().await.ok_or("it names no log start")?;
        let mut read = ReplicaLog::new();
        let mut offset = start;
        while offset < end {
            let (batches, _) = self.fetch(offset, 0, 1 << 20).await?;
            if batches.is_empty() {
                return Err(format!("it returns nothing at {offset}"));
            }
            offset = logs::end(&batches);
            read.extend(batches.into_iter().filter(|(base, _)| *base < end));
        }
        Ok((start, read))
    }

    async fn list_offset(&mut self, timestamp: i64) -> Option<i64> {
        let (name, partition_index) = self.partition;
        let requested = list_offsets_request::ListOffsetsPartition { partition_index, timestamp, ..Default::default() };
        let topic = list_offsets_request::ListOffsetsTopic { name: name.into(), partitions: vec![requested] };
        let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
        let answer = self.link.call(LIST_OFFSETS_VERSION, &request);
        let Some(Ok(response)) = self.cluster.executor().within(ANSWER_MS, answer).await else {
            self.link = self.cluster.clients.connect(self.broker)?;
            return None;
        };
        let part = &response.topics[0].partitions[0];
        part.error_code.is_none().then_some(part.offset.0)
    }

    async fn log_start(&mut self) -> Option<i64> {
        let start = match self.list_offset(EARLIEST).await {
            Some(start) => start,
            None => self.log_start_of_follower().await?,
        };
        self.check_log_start(start);
        Some(start)
    }

    /// A follower tells its log start only in the response to a fetch.
    async fn log_start_of_follower(&self) -> Option<i64> {
        let machine = self.cluster.nodes[self.broker].machine();
        let end = logs::end(&logs::read(machine, self.partition)).max(copies::local_start(machine, self.partition));
        let response = self.cluster.clients.call(self.broker, FETCH_VERSION, &request(self.partition, end, 0)).await?;
        let part = response.responses.first()?.partitions.first()?;
        part.error_code.is_none().then_some(part.log_start_offset.0)
    }

    fn check_log_start(&self, start: i64) {
        if !self.cluster.clients.may_start_at(self.partition, start) {
            let allowed = self.cluster.clients.history.borrow().deleted_below(self.partition);
            self.fail(&format!("the log starts at {start}, and retention allows only {allowed}"));
        }
    }

    /// A search for the time of a batch must not pass that batch.
    async fn search(&mut self, batches: &ReplicaLog) {
        let Some((_, (_, batch))) = batches.first_key_value() else { return };
        let timestamp = logs::batch_of(batch).header().max_timestamp().0;
        let end = copies::end_of(batch);
        let clients = &self.cluster.clients;
        let Some(found) = self.list_offset(timestamp).await else { return };
        let is_excused = clients.history.borrow().may_have_lost(self.partition);
        if !(0..end).contains(&found) && !is_excused && !clients.may_start_at(self.partition, end) {
            self.fail(&format!("a search for the time of the batch that ends at {end} finds {found}"));
        }
    }

    /// The batches of one response, and its high watermark.
    async fn fetch(&mut self, offset: i64, isolation_level: i8, bytes_max: i32) -> Result<(ReplicaLog, i64), String> {
        let Cluster { clients, nodes, audit, .. } = self.cluster;
        let machine = nodes[self.broker].machine();
        let mut fetch = FetchRequest { isolation_level, ..request(self.partition, offset, FETCH_WAIT_MS) };
        fetch.topics[0].partitions[0].partition_max_bytes = bytes_max;
        let is_remote = || offset < copies::local_start(machine, self.partition);
        let was_remote = is_remote();
        let sent_at = clients.executor().now();
        let answer = clients.executor().within(ANSWER_MS, self.link.call(FETCH_VERSION, &fetch)).await;
        let response = answer.and_then(Result::ok).ok_or("a fetch has no answer")?;
        let part = response.responses.first().and_then(|it| it.partitions.first()).ok_or("a fetch has failed")?;
        let code = part.error_code;
        if code == ErrorCode::OFFSET_OUT_OF_RANGE {
            if was_remote && is_remote() && !clients.may_start_at(self.partition, offset + 1) {
                self.fail(&format!("a fetch at the remote offset {offset} gets {code}"));
            }
        } else if !code.is_none() && !code.is_retriable() {
            self.fail(&format!("a fetch at {offset} gets {code}, which is not retriable"));
        }
        if !code.is_none() {
            return Err(format!("a fetch at {offset} gets {code}"));
        }
        self.check_log_start(part.log_start_offset.0);
        if let Err(fault) = values(part, offset) {
            self.fail(&format!("from {offset}: {fault}"));
        }
        let batches = logs::parse(part.records.clone().unwrap_or_default());
        audit.borrow_mut().used.remote_reads += usize::from(was_remote && !batches.is_empty());
        let image = clients.controller.image();
        for (offset, value) in logs::records(&batches) {
            clients.history.borrow_mut().shown(self.partition, offset, value, sent_at, &image);
        }
        if isolation_level == READ_COMMITTED {
            self.check_outcomes(&batches, part);
        }
        Ok((batches, part.high_watermark.0))
    }

    fn check_outcomes(&self, batches: &ReplicaLog, part: &fetch_response::PartitionData) {
        let history = self.cluster.clients.history.borrow();
        if !history.keeps_transactions(self.partition) {
            return;
        }
        let delivered = without_aborted(batches.clone(), part);
        for (offset, value) in logs::records(batches) {
            match (history.outcome(self.partition, &value), delivered.contains_key(&offset)) {
                (Some(Outcome::Aborted), true) => {
                    self.fail(&format!("read_committed gets the aborted offset {offset}"))
                }
                (Some(Outcome::Committed), false) => self.fail(&format!("read_committed skips the offset {offset}")),
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_uploaded_batch_below_the_log_is_excused() {
        let batch = |contents: &'static str| (2, Bytes::from(contents));
        let departed = BTreeMap::from([0, 1, 3].map(|base| ((base, 2), Bytes::from("uploaded"))));
        let mut read = ReplicaLog::from([0, 2, 3].map(|base| (base, batch("uploaded"))));
        read.insert(1, batch("other"));
        drop_expired(&mut read, &ReplicaLog::from([(3, batch("uploaded"))]), &departed);
        assert_eq!(Vec::from_iter(read.into_keys()), [1, 2, 3]);
    }
}
