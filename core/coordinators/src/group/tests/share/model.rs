//! Random histories of a share group: members come and go, topics change, administrators interfere, appends and jobs
//! fail, responses are lost, and the coordinator crashes. The model is the acknowledged log, read naively, and a map
//! that stands for the share coordinators.

use corelane_core::base::TopicId;
use corelane_core::metadata::Partition;
use corelane_core::protocol::records::{RemoveTopicRecord, ShareGroupStatePartitionMetadataValue};

use super::*;

const STEPS: usize = 500;
const SHARE_SESSION_MS: u64 = 45_000;
const TOPIC_NAMES: [u8; 3] = [1, 2, 3];

#[derive(Default)]
struct Client {
    id: String,
    topics: Vec<u8>,
    epoch: i32,
    assigned: BTreeSet<StatePartition>,
    /// The coordinator has confirmed `topics`.
    is_subscribed: bool,
    /// The open heartbeat, and the time at which it was sent.
    open: Option<(u64, u64)>,
    /// Its session lasts at least until then.
    safe_until_ms: u64,
}

/// The acknowledged log.
#[derive(Default)]
struct Log {
    appends: usize,
    member_epochs: BTreeMap<String, i32>,
    partitions: ShareGroupStatePartitionMetadataValue,
    /// The highest state epoch that was used since the group was created.
    state_epoch: i32,
}

impl Log {
    fn read(&mut self, appends: &[Append]) {
        for record in appends[self.appends..].iter().flat_map(|append| &append.records) {
            let decoded = decode_log_record(Some(record.key.clone()), record.value.clone());
            let Ok(DecodedRecord::Share(_, part)) = decoded else { continue };
            match part {
                ShareGroupPart::Current(id, Some(it)) => _ = self.member_epochs.insert(id.to_string(), it.member_epoch),
                ShareGroupPart::Current(id, None) => _ = self.member_epochs.remove(id.as_str()),
                ShareGroupPart::Member(id, None) => assert!(!self.member_epochs.contains_key(id.as_str())),
                ShareGroupPart::Partitions(value) => self.partitions = value.unwrap_or_default(),
                ShareGroupPart::Group(None) => {
                    assert_eq!(self.member_epochs, [].into(), "Kafka would refuse to load this tombstone");
                    self.state_epoch = 0;
                }
                _ => {}
            }
        }
        self.appends = appends.len();
    }

    fn initialized(&self) -> BTreeSet<StatePartition> {
        let topics = self.partitions.initialized_topics.iter();
        topics.flat_map(|it| it.partitions.iter().map(|index| partition(it.topic_id.0[0], *index))).collect()
    }

    fn mentions(&self, topic: TopicId) -> bool {
        let mut live = self.partitions.initializing_topics.iter().chain(&self.partitions.initialized_topics);
        live.any(|it| it.topic_id == topic) || self.partitions.deleting_topics.iter().any(|it| it.topic_id == topic)
    }
}

struct World {
    broker: Broker,
    random: Random,
    clients: Vec<Client>,
    log: Log,
    /// The start offsets in the share coordinators.
    state: BTreeMap<StatePartition, Offset>,
    /// Open resets by request id.
    resets: BTreeMap<u64, (StatePartition, Offset)>,
    last_topic_id: u8,
    deleted_groups: usize,
}

impl World {
    fn new(seed: u64) -> Self {
        let (clients, log, state, resets) = Default::default();
        let broker = Broker { acks_at_once: false, ..Broker::new() };
        Self { broker, random: Random::new(seed), clients, log, state, resets, last_topic_id: 0, deleted_groups: 0 }
    }

    fn step(&mut self, step: usize) {
        let client = self.random.below(self.clients.len().max(1));
        let (has_clients, in_flight) = (!self.clients.is_empty(), self.broker.log.len() - self.broker.completed);
        // The group is empty for a part of the time, so that administrators can act.
        let is_open = step % 250 < 150;
        match self.random.below(40) {
            0 | 1 if is_open && self.clients.len() < 6 => self.add_client(format!("m{step}")),
            2 if has_clients => self.remove_client(client),
            3 if has_clients && self.clients[client].open.is_none() => self.subscribe(client),
            4 | 5 => self.change_topic(),
            6 | 7 => self.broker.pass(*self.random.pick(&[10, 600, 600, 5_000, 30_000])),
            8 if self.random.once_in(2) => self.crash(in_flight),
            9 | 10 if in_flight > 0 => self.broker.complete_append(Err(ErrorCode::NOT_ENOUGH_REPLICAS)),
            11..=13 => self.administer(),
            14..=17 if !self.broker.jobs.is_empty() => self.run_job(true),
            18..=27 if has_clients && is_open => self.beat(client),
            18..=27 if has_clients => self.remove_client(client),
            _ if in_flight > 0 => self.broker.complete_append(Ok(())),
            _ => {}
        }
        self.check(true);
    }

    fn add_client(&mut self, id: String) {
        self.clients.push(Client { id, ..Default::default() });
        self.subscribe(self.clients.len() - 1);
    }

    fn subscribe(&mut self, client: usize) {
        self.clients[client].topics = (0..2).map(|_| *self.random.pick(&TOPIC_NAMES)).collect();
        self.clients[client].is_subscribed = false;
    }

    fn remove_client(&mut self, client: usize) {
        let client = self.clients.remove(client);
        if !self.random.once_in(8) {
            self.broker.send(1, heartbeat(&client.id, -1, &[]));
        }
    }

    fn beat(&mut self, client: usize) {
        let client = &mut self.clients[client];
        if client.open.is_none() {
            let request = heartbeat(&client.id, client.epoch, if client.is_subscribed { &[] } else { &client.topics });
            client.open = Some((self.broker.send(1, request), self.broker.now_ms));
        }
    }

    /// Creates, grows or deletes a topic.
    fn change_topic(&mut self) {
        let name = name_of(*self.random.pick(&TOPIC_NAMES));
        let added = |id, index| MetadataRecord::partition(id, PartitionIndex(index), Partition::default());
        match self.broker.metadata.topic(&name).map(|topic| (topic.id, topic.partition_count() as i32)) {
            None => {
                self.last_topic_id += 1;
                let id = id_of(self.last_topic_id);
                self.broker.metadata_records([MetadataRecord::topic(&name, id), added(id, 0), added(id, 1)]);
            }
            Some((id, count)) if !self.random.once_in(3) => self.broker.metadata_records([added(id, count)]),
            Some((topic_id, _)) => {
                self.broker.metadata_records([MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id })]);
                self.broker.forget_deleted_topics();
            }
        }
    }

    fn administer(&mut self) {
        let Some(topic) = self.broker.metadata.topic_id(&name_of(*self.random.pick(&TOPIC_NAMES))) else { return };
        match self.random.below(3) {
            0 => _ = self.broker.delete(),
            1 => _ = self.broker.send(0, change(OffsetsChange::Delete([topic].into()))),
            _ => {
                let reset = (partition(topic.0[0], 1), Offset(1 + self.random.below(1_000) as i64));
                self.resets.insert(self.broker.send(0, change(OffsetsChange::Reset([reset].into()))), reset);
            }
        }
    }

    /// Lets the share coordinators apply the job, or a part of it. Returns that part.
    fn store_job(&mut self, may_fail: bool) -> Vec<StatePartition> {
        let change = &self.broker.jobs[0].change;
        let mut stored = change.partitions();
        stored.retain(|_| !(may_fail && self.random.once_in(20)));
        match change {
            StateChange::Delete(_) => self.state.retain(|partition, _| !stored.contains(partition)),
            StateChange::Initialize(all) => {
                assert!(all[0].1.state_epoch.0 > self.log.state_epoch, "an earlier attempt is not fenced");
                self.log.state_epoch = all[0].1.state_epoch.0;
                for (partition, it) in all.iter().filter(|(partition, _)| stored.contains(partition)) {
                    let is_reset = it.start.0 > 0;
                    assert!(is_reset || !self.log.initialized().contains(partition), "state in use is erased");
                    self.state.insert(*partition, it.start);
                }
            }
        }
        stored
    }

    fn run_job(&mut self, may_fail: bool) {
        let stored = self.store_job(may_fail);
        self.broker.end_job(|partition| stored.contains(&partition) && !(may_fail && self.random.once_in(20)));
    }

    fn crash(&mut self, in_flight: usize) {
        if !self.broker.jobs.is_empty() {
            self.store_job(true);
            self.broker.jobs.clear();
        }
        self.broker.crash(self.random.below(in_flight + 1));
        self.clients.iter_mut().for_each(|client| client.open = None);
    }

    fn exists(&self, partition: &StatePartition) -> bool {
        self.broker.metadata.topic_by_id(partition.topic).is_some()
    }

    /// Compares the log with the share coordinators, and the new answers with both.
    fn check(&mut self, may_lose: bool) {
        self.log.read(&self.broker.log[..self.broker.completed]);
        assert!(self.state.keys().all(|it| self.log.mentions(it.topic) || !self.exists(it)), "state is orphaned");
        assert!(self.log.initialized().iter().all(|it| self.state.contains_key(it)), "state is missing");
        for (id, answer) in std::mem::take(&mut self.broker.answers) {
            match (answer, self.resets.remove(&id)) {
                (Answer::ShareGroupHeartbeat(response), _) => self.hear(id, &response, may_lose),
                (Answer::ChangeShareOffsets(Ok(failures)), Some((partition, start))) if failures.is_empty() => {
                    assert_eq!(self.state[&partition], start);
                    assert!(self.log.initialized().contains(&partition) || !self.exists(&partition));
                }
                (Answer::DeleteGroup(result), _) if result.error_code.is_none() => {
                    assert!(self.state.keys().all(|it| !self.exists(it)), "a deleted group has state");
                    self.deleted_groups += 1;
                }
                _ => {}
            }
        }
    }

    fn hear(&mut self, id: u64, response: &ShareGroupHeartbeatResponse, may_lose: bool) {
        let Some(client) = self.clients.iter_mut().find(|it| it.open.is_some_and(|open| open.0 == id)) else { return };
        let (_, sent_ms) = client.open.take().unwrap();
        match response.error_code {
            ErrorCode::NONE if may_lose && self.random.once_in(4) => {}
            ErrorCode::NONE => {
                assert!(response.member_epoch >= client.epoch.max(1));
                assert_eq!(self.log.member_epochs.get(&client.id), Some(&response.member_epoch), "not in the log");
                if let Some(assigned) = assigned(response) {
                    assert!(assigned.is_subset(&self.log.initialized()), "a partition without state is assigned");
                    client.assigned = assigned;
                }
                (client.epoch, client.is_subscribed) = (response.member_epoch, true);
                client.safe_until_ms = sent_ms + SHARE_SESSION_MS;
            }
            ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::GROUP_ID_NOT_FOUND if sent_ms >= client.safe_until_ms => {
                (client.epoch, client.is_subscribed) = (0, false);
            }
            code => assert!(code.is_retriable(), "{response:?}"),
        }
    }

    /// Without further faults, the members together read exactly the topics that they subscribe to.
    fn converge(&mut self) {
        for _ in 0..15 {
            self.broker.pass(5_000);
            (0..self.clients.len()).for_each(|client| self.beat(client));
            self.check(false);
            while self.broker.completed < self.broker.log.len() || !self.broker.jobs.is_empty() {
                if self.broker.jobs.is_empty() {
                    self.broker.complete_append(Ok(()))
                } else {
                    self.run_job(false)
                }
                self.check(false);
            }
        }
        assert!(self.broker.open.is_empty(), "a request has no answer");
        let read: BTreeSet<_> = self.clients.iter().flat_map(|client| client.assigned.iter().copied()).collect();
        for client in &self.clients {
            let topics = client.topics.iter().filter_map(|name| self.broker.metadata.topic(&name_of(*name)));
            let subscribed: BTreeSet<_> =
                topics.flat_map(|it| it.partitions().map(|(index, _)| partition(it.id.0[0], index.0))).collect();
            assert!(client.assigned.is_subset(&subscribed) && subscribed.is_subset(&read), "{}", client.id);
            assert_eq!(client.assigned.is_empty(), subscribed.is_empty(), "{} is idle", client.id);
        }
    }
}

/// Returns how often the group was deleted.
fn play(seed: u64) -> usize {
    let mut world = World::new(seed);
    for step in 0..STEPS {
        world.step(step);
        if step % 125 == 124 {
            world.converge();
        }
    }
    world.deleted_groups
}

#[test]
fn random_histories_agree_with_the_model() {
    let played = |seed| std::panic::catch_unwind(|| play(seed)).unwrap_or_else(|_| panic!("seed {seed} fails"));
    assert!(seeds(400).map(played).sum::<usize>() > 0, "no history has reached a deletion");
}
