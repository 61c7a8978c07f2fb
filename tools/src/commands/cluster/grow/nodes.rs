//! The steps that concern nodes: three brokers, three voters, and the defaults for new topics.

use std::collections::{BTreeMap, BTreeSet};

use corelane_client::admin::describe_log_dirs;
use corelane_client::{AdminRequest, Destination, ErrorCode};
use corelane_coordinators::group::OFFSETS_TOPIC_NAME;
use corelane_coordinators::share::state::SHARE_STATE_TOPIC_NAME;
use corelane_coordinators::transaction::TRANSACTION_TOPIC_NAME;
use corelane_core::base::NodeId;
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::describe_quorum_response::PartitionData;
use corelane_core::protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};

use super::replicas::Topics;
use super::{REPLICAS, Step};
use crate::cluster::quorum::{describe_quorum, is_away};
use crate::cluster::refused;
use crate::cluster::settings::{self, Settings};
use crate::commands::cluster::voters::{NewVoter, OF_CONTROLLER, is_controller};
use crate::support::admin::Admin;
use crate::support::failure::Failure;

const AUTHORIZER: &str = "authorizer.class.name";
const TOPIC_FACTOR: &str = "default.replication.factor";
const OFFSETS_FACTOR: &str = "offsets.topic.replication.factor";
const TRANSACTION_FACTOR: &str = "transaction.state.log.replication.factor";
const SHARE_FACTOR: &str = "share.coordinator.state.topic.replication.factor";
/// Each internal topic, with the setting of its replication factor and its key type in FindCoordinator.
const INTERNAL_TOPICS: [(&str, &str, i8); 3] = [
    (OFFSETS_TOPIC_NAME, OFFSETS_FACTOR, 0),
    (TRANSACTION_TOPIC_NAME, TRANSACTION_FACTOR, 1),
    (SHARE_STATE_TOPIC_NAME, SHARE_FACTOR, 2),
];
/// The version of FindCoordinator that knows all three.
const FIND_VERSION: i16 = 6;
/// The key of a share partition, which need not exist.
const SHARE_KEY: &str = "corelane-grow:AAAAAAAAAAAAAAAAAAAAAQ:0";

struct Broker {
    host: String,
    settings: Settings,
}

/// The brokers that are up, and the quorum.
pub(super) struct Nodes {
    brokers: BTreeMap<NodeId, Broker>,
    quorum: PartitionData,
}

impl Nodes {
    pub(super) fn read(admin: &mut Admin) -> Result<Self, Failure> {
        let (quorum, _) = describe_quorum(admin)?;
        let keys: Vec<&str> = [TOPIC_FACTOR, OFFSETS_FACTOR, TRANSACTION_FACTOR, SHARE_FACTOR, AUTHORIZER]
            .into_iter()
            .chain(OF_CONTROLLER)
            .collect();
        let mut brokers = BTreeMap::new();
        for broker in admin.metadata(Some(&[]))?.brokers {
            let settings = settings::of_broker(admin, broker.node_id, &keys)?;
            brokers.insert(broker.node_id, Broker { host: broker.host.to_string(), settings });
        }
        Ok(Self { brokers, quorum })
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = NodeId> {
        self.brokers.keys().copied()
    }

    pub(super) fn await_brokers(&self) -> Option<Step> {
        let up = self.brokers.len();
        let text = format!("Waiting for brokers: {up} of {REPLICAS} are up. `corelane start --join` adds one.");
        (up < REPLICAS).then_some(Step::Waiting(text))
    }

    /// Adds one voter, if the missing ones have all caught up. Two voters are less available than one.
    pub(super) fn add_voter(&self, admin: &mut Admin) -> Result<Option<Step>, Failure> {
        let voters = &self.quorum.current_voters;
        let missing = REPLICAS.saturating_sub(voters.len());
        let is_candidate = |(id, broker): &(&NodeId, &Broker)| {
            is_controller(broker.settings.text("process.roles")) && voters.iter().all(|voter| voter.replica_id != **id)
        };
        let candidates: Vec<_> = self.brokers.iter().filter(is_candidate).collect();
        if missing == 0 || candidates.len() < missing {
            return Ok(None);
        }
        let mut ready = Vec::new();
        for (id, broker) in candidates {
            ready.extend(NewVoter::of_observer(&self.quorum, *id, &broker.host, &broker.settings)?);
        }
        let Some(voter) = ready.first().filter(|_| ready.len() >= missing) else {
            let text = format!("Waiting for controllers: {} of {missing} have caught up.", ready.len());
            return Ok(Some(Step::Waiting(text)));
        };
        match voter.add(admin) {
            // A node that has just joined may add itself.
            Err(failure) if failure.code() != Some(ErrorCode::DUPLICATE_VOTER) => {
                Err(failure.during(&format!("node {} is not a voter yet", voter.id)))
            }
            _ => Ok(Some(Step::Changed(format!("Added node {} as a voter.", voter.id)))),
        }
    }

    /// Whether a broker gives new topics too few replicas. Brokers read these settings only when they start.
    fn stays_low(&self, factor: &str) -> bool {
        self.brokers.values().any(|broker| broker.settings.number(factor).is_some_and(|value| value < REPLICAS))
    }

    /// Creates the internal topics that would later be created with too few replicas, so that they grow with the rest.
    pub(super) fn create_internal_topics(&self, admin: &mut Admin, topics: &Topics) -> Result<Option<Step>, Failure> {
        let mut missing = INTERNAL_TOPICS.into_iter().filter(|(topic, ..)| !topics.contains(topic));
        let Some((topic, _, key_type)) = missing.find(|(_, factor, _)| self.stays_low(factor)) else { return Ok(None) };
        let key = KafkaString::from_static(if topic == SHARE_STATE_TOPIC_NAME { SHARE_KEY } else { "corelane-grow" });
        let request = FindCoordinatorRequest { coordinator_keys: vec![key], key_type, ..Default::default() };
        let error = |it: &FindCoordinatorResponse| it.coordinators.first().map_or(it.error_code, |it| it.error_code);
        let request = AdminRequest::new(Destination::Any, request).version_max(FIND_VERSION);
        for found in admin.run(request.retry_on(error))?.coordinators {
            // Brokers of Kafka 3 have no share coordinators, and only brokers and super users may ask for one.
            let is_denied =
                [ErrorCode::INVALID_REQUEST, ErrorCode::CLUSTER_AUTHORIZATION_FAILED].contains(&found.error_code);
            if is_denied && topic == SHARE_STATE_TOPIC_NAME {
                return Ok(None);
            }
            refused(found.error_code, found.error_message.as_ref())?;
        }
        Ok(Some(Step::Changed(format!("Created {topic}."))))
    }

    /// `None` if the user sees every topic that lies on the disks.
    pub(super) fn remark_on_hidden(&self, admin: &mut Admin, topics: &Topics) -> Option<String> {
        let has_acls = self.brokers.values().any(|it| it.settings.text(AUTHORIZER).is_some_and(|it| !it.is_empty()));
        (has_acls && !matches!(self.hidden_topics(admin, topics), Ok(0)))
            .then(|| "Topics that this user may not describe have not grown. A super user sees all.".to_owned())
    }

    fn hidden_topics(&self, admin: &mut Admin, topics: &Topics) -> Result<usize, Failure> {
        let mut unlisted = BTreeSet::new();
        for id in self.ids() {
            let response = admin.run(describe_log_dirs(Destination::Node(id), None))?;
            refused(response.error_code, None)?;
            let names = response.results.iter().flat_map(|directory| &directory.topics).map(|it| it.name.to_string());
            unlisted.extend(names.filter(|name| !topics.contains(name)));
        }
        admin.count_forbidden(&Vec::from_iter(unlisted))
    }

    /// The things that the command could not do.
    pub(super) fn remarks(&self, topics: &Topics) -> Vec<String> {
        let mut remarks = Vec::new();
        let voters = self.quorum.current_voters.len();
        if voters < REPLICAS {
            remarks.push(format!(
                "The quorum has only {voters} of {REPLICAS} voters, so it does not survive the loss of one. Start more \
                 controllers, and add them with `corelane cluster quorum add-controller`."
            ));
        }
        for voter in self.quorum.current_voters.iter().filter(|voter| is_away(&self.quorum, voter)) {
            remarks.push(format!("Voter {} is away. Start or replace it before another fails.", voter.replica_id));
        }
        if self.stays_low(SHARE_FACTOR) && !topics.contains(SHARE_STATE_TOPIC_NAME) {
            remarks.push(format!(
                "If {SHARE_STATE_TOPIC_NAME} does not exist yet, it will get fewer than {REPLICAS} replicas. Remove \
                 {SHARE_FACTOR} from the settings of every node."
            ));
        }
        if self.stays_low(TOPIC_FACTOR) {
            remarks.push(format!(
                "New topics still get fewer than {REPLICAS} replicas by default, because {TOPIC_FACTOR} cannot change \
                 while a node runs. Set it to {REPLICAS} on every node, or create topics with --replication-factor \
                 {REPLICAS}."
            ));
        }
        remarks
    }
}
