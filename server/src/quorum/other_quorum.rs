//! Keeps a node from leading alone beside another quorum of its cluster.
//!
//! The start asks the controllers that the node knows, and then listens for those that it has forgotten. Two files lie
//! beside the metadata log, so they go when that is emptied:
//!
//! | file | contents | effect |
//! | --- | --- | --- |
//! | `other-quorum` | the id of a node of that quorum, and its host and port if known | the node does not lead alone |
//! | `recovered-epoch` | the first epoch after `--recover-quorum` | the node ignores its former voters |

use std::collections::BTreeSet;
use std::io;
use std::rc::Rc;

use corelane_control::quorum::{Address, LaterLeader, QuorumFault, ReplicaConfig, other_controllers};
use corelane_core::base::{LeaderEpoch, NodeId, Offset, Uuid};
use corelane_core::compact::CompactSort;
use corelane_core::limits::OTHER_LEADER_WAIT_MS;
use corelane_core::metadata::{METADATA_TOPIC_NAME, RecoveredMetadata};
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use corelane_core::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use corelane_core::protocol::messages::{DescribeQuorumRequest, FetchRequest};

use super::other_keys::has_other_keys;
use super::start::unusable;
use super::{Quorum, store};
use crate::error_hints::StartError;
use crate::inter_node::channel::within;
use crate::shard::ShardSys;
use crate::storage::{Priority, Reserve};
use crate::task_sync::all_of;

const OTHER_QUORUM: &str = "other-quorum";
const RECOVERED_EPOCH: &str = "recovered-epoch";

/// The answer of another controller of this cluster.
struct Answer {
    address: Address,
    epoch: LeaderEpoch,
    /// Its id, if it leads several voters.
    leader: Option<NodeId>,
}

impl<S: ShardSys> Quorum<S> {
    /// Refuses to lead alone if another quorum is known or answers. The log is unchanged so far.
    pub(super) async fn check_alone(
        &self,
        config: &ReplicaConfig,
        log: &RecoveredMetadata,
        was_recovered: bool,
    ) -> Result<(), StartError> {
        let known = self.read_mark(OTHER_QUORUM).await.map_err(|it| unusable(&store::directory(&self.shard), &it))?;
        let known = known.as_deref().map(parse_witness);
        let mut others = other_controllers(config, log);
        if config.quorum.recovers {
            others.extend(known.and_then(|(_, address)| address));
            return self.ask_all(config, others).await.first().map_or(Ok(()), |it| Err(needless_recovery(&it.address)));
        }
        if let Some((witness, address)) = known {
            return Err(StartError(QuorumFault::ForgottenVoters { witness, address }.to_string()));
        }
        if !self.shard.settings.config.takes_members() {
            return Ok(());
        }
        if was_recovered {
            // The answers of its former voters would prove nothing.
            others.clear();
        }
        let position = log.image.position;
        for Answer { address, epoch, leader } in self.ask_all(config, others).await {
            // The word of a node without a majority counts only against an empty log.
            if let Some(witness) = leader.filter(|_| epoch > position.epoch) {
                self.write_witness(witness, Some(&address)).await;
                return Err(StartError(QuorumFault::ForgottenVoters { witness, address: Some(address) }.to_string()));
            } else if position.end_offset == Offset(0) {
                return Err(second_beginning(&address));
            }
        }
        // `--cluster` names no controllers, and gives an empty log a new cluster id.
        let may_be_formatted_again = config.static_voters.is_empty() && !config.bootstrap_servers.is_empty();
        self.may_have_forgotten_voters.set(position.end_offset > Offset(0) || may_be_formatted_again);
        Ok(())
    }

    /// The answers of the controllers that have seen an election, those of leaders first.
    async fn ask_all(&self, config: &ReplicaConfig, addresses: BTreeSet<Address>) -> Vec<Answer> {
        let answers = all_of(addresses.into_iter().map(|address| self.ask(config, address)).collect()).await;
        let mut answers = Vec::from_iter(answers.into_iter().flatten().filter(|it| it.epoch > LeaderEpoch(0)));
        answers.compact_sort_by_key(|answer| answer.leader.is_none());
        answers
    }

    /// A Fetch without a node id changes nothing. Any controller of the same cluster answers it with its epoch.
    async fn ask(&self, config: &ReplicaConfig, address: Address) -> Option<Answer> {
        let sys = &self.shard.sys;
        let timeout_ms = config.quorum.request_timeout_ms;
        let mut channel = match self.connect(&address).await {
            // This node may be a copy from before a key rotation. Its cluster still runs.
            Err(error) if config.quorum.recovers && has_other_keys(&error) => {
                return Some(Answer { address, epoch: LeaderEpoch(1), leader: None });
            }
            connected => connected.ok()?,
        };
        let wanted = FetchPartition { current_leader_epoch: 0, last_fetched_epoch: 0, ..Default::default() };
        let fetch = anonymous_fetch(Some(config.node.cluster_id.clone()), wanted);
        let fetched = within(sys, timeout_ms, channel.call(&fetch)).await.ok()?;
        let epoch = fetched.responses.first()?.partitions.first()?.current_leader.leader_epoch;
        let partitions = vec![PartitionData { partition_index: 0 }];
        let topics = vec![TopicData { topic_name: METADATA_TOPIC_NAME.into(), partitions }];
        let described = within(sys, timeout_ms, channel.call(&DescribeQuorumRequest { topics })).await;
        let mut quorums = described.iter().flat_map(|it| &it.topics).flat_map(|it| &it.partitions);
        let leader = quorums.find(|it| it.current_voters.len() > 1).map(|it| it.leader_id);
        Some(Answer { address, epoch, leader })
    }

    /// Stops this node if the log of that leader has its recovery. A Fetch beyond the log gets the end of the last
    /// epoch that is not above the named one.
    pub(super) async fn ask_later_leader(self: Rc<Self>, leader: LaterLeader) {
        let Ok(mut channel) = self.connect(&leader.address).await else { return };
        let wanted = FetchPartition {
            current_leader_epoch: leader.epoch.0,
            last_fetched_epoch: leader.recovered_in.0,
            fetch_offset: i64::MAX,
            ..Default::default()
        };
        let fetch = anonymous_fetch(None, wanted);
        let fetched = within(&self.shard.sys, self.config().request_timeout_ms, channel.call(&fetch)).await;
        let mut partitions = fetched.iter().flat_map(|it| &it.responses).flat_map(|it| &it.partitions);
        if partitions.any(|it| it.error_code.is_none() && it.diverging_epoch.epoch == leader.recovered_in) {
            self.drive(|replica| replica.note_continued_by(leader));
        }
    }

    /// Gives the leader of forgotten voters the time to announce itself. Never resolves if one does.
    pub(crate) async fn listen_for_other_leader(&self) {
        let sys = &self.shard.sys;
        if self.may_have_forgotten_voters.get() {
            sys.sleep_until(sys.now().plus_ms(OTHER_LEADER_WAIT_MS)).await;
        }
        if self.fault.borrow().is_some() {
            std::future::pending::<()>().await;
        }
    }

    /// Records the other quorum, if that is why the replica has stopped. It may be silent at the next start.
    pub(super) async fn remember_other_quorum(&self) {
        let fault = self.opened.get().and_then(|_| self.replica().fault().cloned());
        if let Some(QuorumFault::ForgottenVoters { witness, address }) = fault {
            self.write_witness(witness, address.as_ref()).await;
        }
    }

    async fn write_witness(&self, witness: NodeId, address: Option<&Address>) {
        let address = address.map(|Address { host, port }| format!(" {host} {port}")).unwrap_or_default();
        let write = self.write_mark(OTHER_QUORUM, format!("{witness}{address}\n"));
        if let Err(error) = within(&self.shard.sys, self.config().request_timeout_ms, write).await {
            tracing::warn!(%error, "{OTHER_QUORUM} cannot be written; do not start this node again as it is");
        }
    }

    /// The first epoch after the last recovery. A recovery that has not reached the log is forgotten.
    pub(super) async fn read_recovery(&self, last_epoch: LeaderEpoch) -> io::Result<Option<LeaderEpoch>> {
        let Some(text) = self.read_mark(RECOVERED_EPOCH).await? else { return Ok(None) };
        match text.trim().parse().map(LeaderEpoch) {
            Ok(epoch) if epoch <= last_epoch => Ok(Some(epoch)),
            _ => self.remove_mark(RECOVERED_EPOCH).await.map(|()| None),
        }
    }

    pub(super) async fn record_recovery(&self, epoch: LeaderEpoch) -> io::Result<()> {
        self.remove_mark(OTHER_QUORUM).await?;
        self.write_mark(RECOVERED_EPOCH, format!("{epoch}\n")).await
    }

    async fn read_mark(&self, name: &str) -> io::Result<Option<String>> {
        let bytes = self.shard.sys.read_file(store::directory(&self.shard).join(name)).await?;
        Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
    }

    async fn write_mark(&self, name: &str, text: String) -> io::Result<()> {
        let directory = store::directory(&self.shard);
        Reserve::beside(&self.shard.sys, &directory, Priority::Start)
            .replace_file(&directory.join(name), text.into())
            .await
    }

    async fn remove_mark(&self, name: &str) -> io::Result<()> {
        match self.shard.sys.remove_file(store::directory(&self.shard).join(name)).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}

fn anonymous_fetch(cluster_id: Option<KafkaString>, wanted: FetchPartition) -> FetchRequest {
    let partitions = vec![wanted];
    let topics = vec![FetchTopic { topic: METADATA_TOPIC_NAME.into(), topic_id: Uuid::METADATA_TOPIC, partitions }];
    FetchRequest { cluster_id, topics, ..Default::default() }
}

fn parse_witness(text: &str) -> (NodeId, Option<Address>) {
    let mut words = text.split_whitespace();
    let id = words.next().and_then(|id| id.parse().ok()).map_or(NodeId::NONE, NodeId);
    (id, words.next().and_then(|host| Some(Address { host: host.to_owned(), port: words.next()?.parse().ok()? })))
}

fn needless_recovery(running: &Address) -> StartError {
    StartError(format!(
        "--recover-quorum: the controller at {running} still runs, so a recovery could split the cluster. Start this \
         node without the flag. If a majority of the voters is gone for good, stop all surviving controllers first"
    ))
}

fn second_beginning(running: &Address) -> StartError {
    StartError(format!(
        "this node would begin its cluster again as the only voter, but the controller at {running} belongs to that \
         cluster already. Empty this node's directories, and format them with --no-initial-controllers \
         (docs/operate/cluster.md, \"Replace a dead voter\"). Copy them first: they may have the only replica of a \
         partition. A new cluster needs a new cluster id"
    ))
}
