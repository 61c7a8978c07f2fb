//! The toy's handlers for requests of producers, consumers and followers.

use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId};
use corelane_core::protocol::messages::{
    FetchRequest, FetchResponse, InitProducerIdResponse, MetadataResponse, ProduceRequest, ProduceResponse,
    fetch_request, fetch_response, metadata_response, produce_response,
};
use corelane_core::protocol::{ApiKey, ErrorCode};
use corelane_core::record::Batch;
use corelane_server::sys::Sys as _;

use super::log::Order;
use super::replica::Replica;
use super::{Mistake, Toy};
use crate::requests::{ReceivedRequest, Served};

impl Toy {
    pub(super) async fn listen(self: Rc<Self>) {
        let listener = self.sys.listen(self.settings.address).expect("the address is free");
        loop {
            let Ok((socket, _peer)) = self.sys.accept(&listener).await else { return };
            let Ok(connection) = self.sys.adopt(socket) else { continue };
            self.sys.spawn("connection", Rc::clone(&self).serve(Served::new(&self.sys, connection)));
        }
    }

    async fn serve(self: Rc<Self>, mut connection: Served) {
        while let Ok(Some(received)) = connection.next().await {
            if !self.is_registered() {
                return;
            }
            let Some(answer) = self.answer(&received).await else { return };
            if connection.respond(answer).await.is_err() {
                return;
            }
        }
    }

    /// Whether it has applied the metadata up to its registration. Before that, it may still act as a former leader.
    fn is_registered(&self) -> bool {
        let epoch = self.broker_epoch.get();
        epoch >= 0 && self.applied.get() > epoch
    }

    async fn answer(&self, received: &ReceivedRequest) -> Option<Bytes> {
        Some(match received.api {
            ApiKey::Metadata => received.answer(&self.metadata()),
            ApiKey::InitProducerId => {
                let producer_id = i64::try_from(self.sys.random() >> 1).ok()?;
                received.answer(&InitProducerIdResponse {
                    producer_id: ProducerId(producer_id),
                    producer_epoch: ProducerEpoch(0),
                    ..Default::default()
                })
            }
            ApiKey::Produce => received.answer(&self.produce(&received.decode().ok()?).await?),
            ApiKey::Fetch => received.answer(&self.serve_fetch(&received.decode().ok()?).await?),
            _ => return None,
        })
    }

    fn metadata(&self) -> MetadataResponse {
        let image = self.image.borrow();
        let live = image.brokers.values().filter(|broker| !broker.fenced);
        let brokers = live.filter_map(|broker| {
            let endpoint = broker.end_points.first()?;
            Some(metadata_response::MetadataResponseBroker {
                node_id: broker.broker_id,
                host: endpoint.host.clone(),
                port: endpoint.port.into(),
                rack: None,
            })
        });
        let topics = image.topics().map(|topic| metadata_response::MetadataResponseTopic {
            name: Some(topic.name.to_string().into()),
            topic_id: topic.id,
            partitions: topic
                .partitions()
                .map(|(index, partition)| metadata_response::MetadataResponsePartition {
                    partition_index: index,
                    leader_id: partition.leader.unwrap_or(NodeId::NONE),
                    leader_epoch: partition.leader_epoch,
                    replica_nodes: partition.replicas.to_vec(),
                    isr_nodes: partition.isr.to_vec(),
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        });
        MetadataResponse { brokers: brokers.collect(), topics: topics.collect(), ..Default::default() }
    }

    fn named(&self, name: &str, index: i32) -> Option<Rc<Replica>> {
        let topic = self.image.borrow().topic_id(name)?;
        self.replicas.borrow().get(&(topic, PartitionIndex(index))).cloned()
    }

    /// Appends the batches of one partition; clients of the cases send no more.
    async fn produce(&self, request: &ProduceRequest) -> Option<ProduceResponse> {
        let topic = request.topic_data.first()?;
        let requested = topic.partition_data.first()?;
        let appended = match self.named(&topic.name, requested.index) {
            Some(replica) => self.append(&replica, requested.records.clone()?, request.acks, request.timeout_ms).await,
            None => Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        };
        let part = produce_response::PartitionProduceResponse {
            index: requested.index,
            error_code: appended.as_ref().err().copied().unwrap_or_default(),
            base_offset: Offset(appended.unwrap_or(-1)),
            ..Default::default()
        };
        let response = produce_response::TopicProduceResponse {
            name: topic.name.clone(),
            partition_responses: vec![part],
            ..Default::default()
        };
        Some(ProduceResponse { responses: vec![response], ..Default::default() })
    }

    async fn append(
        &self,
        replica: &Replica,
        mut records: Bytes,
        acks: i16,
        timeout_ms: i32,
    ) -> Result<i64, ErrorCode> {
        let batch = Batch::split_from(&mut records).map_err(|_| ErrorCode::CORRUPT_MESSAGE)?;
        let mut log = replica.log().await;
        let epoch = replica.epoch();
        if !replica.leads() {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        if acks < 0 && !replica.has_enough_in_sync() {
            return Err(ErrorCode::NOT_ENOUGH_REPLICAS);
        }
        let end_offset = match log.order(batch.header()) {
            Order::Next => log.append(&batch, epoch).await.map_err(|_| ErrorCode::KAFKA_STORAGE_ERROR)?,
            Order::Repeated(end_offset) => end_offset,
            Order::Wrong => return Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER),
        };
        replica.advance(log.end_offset());
        self.changes.announce();
        drop(log);
        if acks < 0 {
            let deadline = self.sys.now().plus_ms(u64::try_from(timeout_ms).unwrap_or(0));
            let ready = || {
                let is_over = !replica.leads() || replica.epoch() != epoch;
                (is_over || replica.high_watermark() >= end_offset).then_some(!is_over)
            };
            match self.changes.wait(Some(deadline), ready).await {
                None => return Err(ErrorCode::REQUEST_TIMED_OUT),
                Some(false) => return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
                Some(true) if !replica.has_enough_in_sync() => return Err(ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND),
                Some(true) => {}
            }
        }
        Ok(end_offset - i64::from(batch.header().last_offset_delta()) - 1)
    }

    /// Reads one partition; neither followers nor clients of the cases ask for more.
    async fn serve_fetch(&self, request: &FetchRequest) -> Option<FetchResponse> {
        let topic = request.topics.first()?;
        let requested = topic.partitions.first()?;
        let key = (topic.topic_id, PartitionIndex(requested.partition));
        let by_id = self.replicas.borrow().get(&key).cloned();
        let mut part = match by_id.or_else(|| self.named(&topic.topic, requested.partition)) {
            Some(replica) => self.read(&replica, request, requested).await,
            None => failed(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        };
        part.partition_index = PartitionIndex(requested.partition);
        let response = fetch_response::FetchableTopicResponse {
            topic: topic.topic.clone(),
            topic_id: topic.topic_id,
            partitions: vec![part],
        };
        Some(FetchResponse { responses: vec![response], ..Default::default() })
    }

    async fn read(
        &self,
        replica: &Replica,
        request: &FetchRequest,
        requested: &fetch_request::FetchPartition,
    ) -> fetch_response::PartitionData {
        let follower = NodeId(request.replica_state.replica_id);
        let is_follower = follower.0 >= 0;
        if let Err(code) = self.check_fetch(replica, request, requested) {
            return failed(code);
        }
        if is_follower && let Some(answer) = self.note_follower(replica, request, requested).await {
            return answer;
        }
        let deadline = self.sys.now().plus_ms(u64::try_from(request.max_wait_ms).unwrap_or(0));
        let epoch = replica.epoch();
        let sees_all = is_follower && self.settings.mistake != Mistake::LimitsFollowersToHighWatermark;
        loop {
            let log = replica.log().await;
            let (end_offset, high_watermark) = (log.end_offset(), replica.high_watermark());
            if requested.fetch_offset > end_offset {
                return failed(ErrorCode::OFFSET_OUT_OF_RANGE);
            }
            let below = if sees_all { end_offset } else { high_watermark };
            let records =
                log.read(requested.fetch_offset, below, usize::try_from(requested.partition_max_bytes).unwrap_or(0));
            drop(log);
            let is_over = self.sys.now() >= deadline || replica.epoch() != epoch;
            if !records.is_empty() || is_over {
                if is_follower && self.settings.mistake == Mistake::CountsWhatWasSent {
                    let sent = (request.replica_state.replica_epoch, end_offset);
                    replica.note_progress(follower, sent, end_offset, self.sys.now());
                }
                return fetch_response::PartitionData {
                    high_watermark: Offset(high_watermark),
                    records: Some(records),
                    ..failed(ErrorCode::NONE)
                };
            }
            let has_news = || {
                let is_same = replica.end_offset() == end_offset
                    && replica.high_watermark() == high_watermark
                    && replica.epoch() == epoch;
                (!is_same).then_some(())
            };
            self.changes.wait(Some(deadline), has_news).await;
        }
    }

    /// Records a follower's progress, or returns a response if its log has diverged.
    async fn note_follower(
        &self,
        replica: &Replica,
        request: &FetchRequest,
        requested: &fetch_request::FetchPartition,
    ) -> Option<fetch_response::PartitionData> {
        let (follower, epoch) = (NodeId(request.replica_state.replica_id), request.replica_state.replica_epoch);
        let log = replica.log().await;
        let end_offset = log.end_offset();
        let (known, end) = log.end_of_epoch(requested.last_fetched_epoch);
        if requested.last_fetched_epoch >= 0 && (known != requested.last_fetched_epoch || end < requested.fetch_offset)
        {
            let diverging_epoch = fetch_response::EpochEndOffset { epoch: LeaderEpoch(known), end_offset: Offset(end) };
            return Some(fetch_response::PartitionData { diverging_epoch, ..failed(ErrorCode::NONE) });
        }
        if requested.fetch_offset > end_offset {
            let high_watermark = end_offset;
            return Some(fetch_response::PartitionData {
                high_watermark: Offset(high_watermark),
                ..failed(ErrorCode::OFFSET_OUT_OF_RANGE)
            });
        }
        replica.note_progress(follower, (epoch, requested.fetch_offset), end_offset, self.sys.now());
        if self.is_active(follower, epoch) {
            replica.propose_joining(follower, log.epoch_start());
            self.changes.announce();
        }
        None
    }

    fn check_fetch(
        &self,
        replica: &Replica,
        request: &FetchRequest,
        requested: &fetch_request::FetchPartition,
    ) -> Result<(), ErrorCode> {
        let epoch = replica.epoch();
        let follower = request.replica_state.replica_id;
        if requested.current_leader_epoch >= 0 && requested.current_leader_epoch < epoch {
            return Err(ErrorCode::FENCED_LEADER_EPOCH);
        }
        if requested.current_leader_epoch > epoch {
            return Err(ErrorCode::UNKNOWN_LEADER_EPOCH);
        }
        if follower >= 0 && !replica.leads() {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        let registered = self.image.borrow().broker(NodeId(follower)).map(|broker| broker.broker_epoch.0);
        let is_stale = registered.is_some_and(|registered| request.replica_state.replica_epoch < registered);
        if follower >= 0 && is_stale && self.settings.mistake != Mistake::IgnoresBrokerEpochs {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        Ok(())
    }

    /// Whether a broker with this broker epoch may be in an ISR.
    fn is_active(&self, id: NodeId, epoch: i64) -> bool {
        let ignores_epochs = self.settings.mistake == Mistake::IgnoresBrokerEpochs;
        self.image.borrow().broker(id).is_some_and(|broker| {
            !broker.fenced && !broker.in_controlled_shutdown && (ignores_epochs || broker.broker_epoch.0 == epoch)
        })
    }
}

fn failed(code: ErrorCode) -> fetch_response::PartitionData {
    fetch_response::PartitionData {
        error_code: code,
        high_watermark: Offset(-1),
        records: Some(Bytes::new()),
        ..Default::default()
    }
}
