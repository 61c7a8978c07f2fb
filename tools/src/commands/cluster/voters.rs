//! Adds and removes voters of the metadata log (KIP-853).

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use corelane_client::{AdminRequest, Destination, admin};
use corelane_core::base::{NodeId, Uuid};
use corelane_core::config::{Listener, last_value, list_elements};
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::describe_quorum_response::PartitionData;
use corelane_core::protocol::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest, add_raft_voter_request};

use super::quorum::endpoint;
use crate::cluster::quorum::{describe_quorum, is_away, silence_ms};
use crate::cluster::refused;
use crate::cluster::settings::{self, Settings};
use crate::storage::identity;
use crate::support::admin::{Admin, CHANGE_TIMEOUT_MS, CONTROLLERS};
use crate::support::arguments::read_settings;
use crate::support::failure::Failure;
use crate::support::output::line;
use crate::support::{config_providers, data_directory, metadata_directory};

/// The settings that say whether a node is a controller, and where it listens.
pub(super) const OF_CONTROLLER: [&str; 4] =
    ["process.roles", "listeners", "advertised.listeners", "controller.listener.names"];

/// The time in which a voter must fetch to count as running, and the pause between two looks.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A leader may note a Fetch again when it has held it for 500 ms, although the sender has died meanwhile.
const HELD_FETCH_MS: i64 = 600;

/// A controller that can become a voter.
pub(crate) struct NewVoter {
    pub(super) id: NodeId,
    directory_id: Uuid,
    listeners: Vec<Listener>,
}

/// The settings that describe a voter.
const OF_VOTER: [&str; 8] = [
    "node.id",
    "process.roles",
    "log.dir",
    "log.dirs",
    metadata_directory::NAME,
    "listeners",
    "advertised.listeners",
    "controller.listener.names",
];

impl NewVoter {
    /// Reads a controller's settings file, and the directory id from the directory that it names.
    pub(crate) fn of_file(path: &Path) -> Result<Self, Failure> {
        let mut settings = read_settings(path)?;
        data_directory::add_to_file(&mut settings);
        config_providers::resolve(&mut settings);
        config_providers::refuse_unresolved(&settings, &|name| OF_VOTER.contains(&name))?;
        let value = |name: &str| last_value(&settings, name).map(str::trim);
        let id = value("node.id").ok_or_else(|| invalid_file("node.id not found in configuration file"))?;
        let id = match id.parse() {
            Ok(id @ 0..) => NodeId(id),
            Ok(_) => return Err(invalid_file("node.id was negative in configuration file")),
            Err(_) => return Err(invalid_file("node.id is not a number in configuration file")),
        };
        if !is_controller(value("process.roles")) {
            return Err(invalid_file("process.roles did not contain 'controller' in configuration file"));
        }
        let first = value("log.dirs").or(value("log.dir")).and_then(|list| list_elements(list).next());
        let is_unused = |named| first.is_some_and(|first| metadata_directory::is_in_old_place(named, first));
        let directory = value(metadata_directory::NAME)
            .filter(|named| !named.is_empty() && !is_unused(*named))
            .or(first)
            // The settings of `start --join` lie in the data directory, and do not name it.
            .or_else(|| path.parent().filter(|it| it.join("meta.properties").exists())?.to_str())
            .ok_or_else(|| invalid_file("Neither metadata.log.dir nor log.dirs were found"))?;
        let meta = identity(Path::new(directory))?.ok_or_else(|| {
            Failure::new(format!("Unable to read meta.properties from {directory}"))
                .remedy("Run this on the controller's machine, after `corelane format --no-initial-controllers`.")
        })?;
        let directory_id =
            meta.directory_id.ok_or_else(|| Failure::new(format!("No directory id found in {directory}")))?;
        Ok(Self { id, directory_id, listeners: controller_listeners(&value, "localhost")? })
    }

    /// A controller that shares its process with a broker, whose `settings` and `host` these are. Returns `None` while
    /// it has not caught up with the metadata log.
    pub(super) fn of_observer(
        quorum: &PartitionData,
        id: NodeId,
        host: &str,
        settings: &Settings,
    ) -> Result<Option<Self>, Failure> {
        // An earlier directory of the node stays listed for some minutes.
        let observers = quorum.observers.iter().filter(|observer| observer.replica_id == id);
        let newest = observers.max_by_key(|observer| observer.last_fetch_timestamp);
        let Some(observer) = newest.filter(|it| !is_away(quorum, it) && it.last_caught_up_timestamp.0 >= 0) else {
            return Ok(None);
        };
        let listeners = controller_listeners(&|name| settings.text(name), host)?;
        Ok(Some(Self { id, directory_id: observer.replica_directory_id, listeners }))
    }

    /// Asks the broker with this id. Nothing tells a client the address of a node that is only a controller.
    pub(super) fn of_broker(admin: &mut Admin, id: NodeId) -> Result<Self, Failure> {
        let by_file = "For a node that is only a controller, run this on its machine with --config FILE.";
        if admin.endpoint_type() == CONTROLLERS {
            return Err(Failure::of_usage("--id needs --bootstrap-server").remedy(by_file));
        }
        let brokers = admin.metadata(Some(&[]))?.brokers;
        let Some(broker) = brokers.iter().find(|broker| broker.node_id == id) else {
            return Err(Failure::new(format!("no broker {id} is up")).remedy(by_file));
        };
        let settings = settings::of_broker(admin, id, &OF_CONTROLLER)?;
        if !is_controller(settings.text("process.roles")) {
            return Err(Failure::new(format!("node {id} is not a controller"))
                .remedy("Restart it with process.roles=broker,controller and a controller listener."));
        }
        let (quorum, _) = describe_quorum(admin)?;
        Self::of_observer(&quorum, id, &broker.host, &settings)?.ok_or_else(|| {
            if quorum.current_voters.iter().any(|voter| voter.replica_id == id) {
                Failure::new(format!("node {id} is a voter already"))
            } else {
                Failure::new(format!("node {id} has not caught up with the metadata log"))
                    .remedy("Repeat this when `corelane cluster status` shows it as an observer without lag.")
            }
        })
    }

    /// Returns when the change is committed.
    pub(super) fn add(&self, admin: &mut Admin) -> Result<(), Failure> {
        let listeners = self.listeners.iter().map(|listener| add_raft_voter_request::Listener {
            name: KafkaString::copied(&listener.name),
            host: KafkaString::copied(&listener.host),
            port: listener.port,
        });
        let request = AddRaftVoterRequest {
            cluster_id: None,
            timeout_ms: CHANGE_TIMEOUT_MS,
            voter_id: self.id.0,
            voter_directory_id: self.directory_id,
            listeners: listeners.collect(),
            ack_when_committed: true,
        };
        let request = AdminRequest::new(Destination::Controller, request);
        let response = admin.run(request.retry_on(|it| admin::controller_code(it.error_code)))?;
        refused(response.error_code, response.error_message.as_ref())
    }
}

pub(super) fn is_controller(roles: Option<&str>) -> bool {
    roles.is_some_and(|roles| roles.contains("controller"))
}

fn invalid_file(why: &str) -> Failure {
    Failure::new(format!("{why}. Is this a valid controller configuration file?"))
}

/// The advertised controller listeners. `default_host` stands for a wildcard address.
fn controller_listeners<'a>(
    value: &dyn Fn(&str) -> Option<&'a str>,
    default_host: &str,
) -> Result<Vec<Listener>, Failure> {
    let mut by_name = BTreeMap::new();
    for setting in ["listeners", "advertised.listeners"] {
        for text in list_elements(value(setting).unwrap_or_default()) {
            let mut listener = Listener::parse(text).map_err(|error| Failure::new(format!("{setting}: {error}")))?;
            if listener.is_everywhere() {
                default_host.clone_into(&mut listener.host);
            }
            by_name.insert(listener.name.clone(), listener);
        }
    }
    let names =
        value("controller.listener.names").ok_or_else(|| invalid_file("controller.listener.names was not found"))?;
    let listener = |name: &str| {
        let name = name.to_ascii_uppercase();
        let missing = || Failure::new(format!("Cannot find information about controller listener name: {name}"));
        by_name.get(&name).cloned().ok_or_else(missing)
    };
    list_elements(names).map(listener).collect()
}

/// Adds a voter, as `kafka-metadata-quorum.sh add-controller` does.
pub(crate) fn add_controller(admin: &mut Admin, voter: &NewVoter, dry_run: bool) -> Result<(), Failure> {
    if !dry_run {
        voter.add(admin)?;
    }
    let endpoints: Vec<String> = voter.listeners.iter().map(|it| endpoint(&it.name, &it.host, it.port)).collect();
    let (verb, NewVoter { id, directory_id, .. }) = (if dry_run { "DRY RUN of adding" } else { "Added" }, voter);
    line(format!("{verb} controller {id} with directory id {directory_id} and endpoints: {}", endpoints.join(", ")))
}

/// Removes a voter, as `kafka-metadata-quorum.sh remove-controller` does.
pub(crate) fn remove_controller(admin: &mut Admin, id: i32, directory_id: Uuid, dry_run: bool) -> Result<(), Failure> {
    if !dry_run {
        let request = RemoveRaftVoterRequest { cluster_id: None, voter_id: id, voter_directory_id: directory_id };
        let request = AdminRequest::new(Destination::Controller, request);
        let response = admin.run(request.retry_on(|it| admin::controller_code(it.error_code)))?;
        refused(response.error_code, response.error_message.as_ref())?;
    }
    // Kafka's tool prints two spaces too.
    let verb = if dry_run { "DRY RUN of removing" } else { "Removed" };
    line(format!("{verb}  KRaft controller {id} with directory id {directory_id}"))
}

/// The directory id of a voter that the quorum can do without. The leader would also accept a removal that leaves no
/// majority running, and nothing could undo it then.
pub(super) fn removable(admin: &mut Admin, id: NodeId) -> Result<Uuid, Failure> {
    let (quorum, _) = describe_quorum(admin)?;
    let (named, others): (Vec<_>, Vec<_>) = quorum.current_voters.iter().partition(|voter| voter.replica_id == id);
    let Some(voter) = named.first() else {
        return Err(Failure::new(format!("node {id} is not a voter")).remedy("`corelane cluster status` lists them."));
    };
    if others.is_empty() {
        return Err(Failure::new(format!("node {id} is the only voter")).remedy("Add another one first."));
    }
    if voter.replica_directory_id == Uuid::ZERO {
        return Err(Failure::new("the voters come from controller.quorum.voters, and cannot be changed")
            .remedy("`kafka-features upgrade --feature kraft.version=1` moves them into the metadata log."));
    }
    let present = count_running(admin, |voter| voter != id)?;
    if 2 * present <= others.len() {
        let left = others.len();
        return Err(Failure::new(format!(
            "without node {id}, only {present} of {left} voters run, which is no majority"
        ))
        .remedy("Start or remove the voters that are away first. `corelane cluster status` shows them."));
    }
    Ok(voter.replica_directory_id)
}

/// A retired node that stays a voter counts against every majority. One that runs on as a controller keeps its vote.
pub(super) fn check_leaves_no_vote(admin: &mut Admin, id: NodeId) -> Result<(), Failure> {
    let (quorum, _) = describe_quorum(admin)?;
    let Some(voter) = quorum.current_voters.iter().find(|voter| voter.replica_id == id) else { return Ok(()) };
    if count_running(admin, |voter| voter == id)? > 0 {
        return Ok(());
    }
    let first = match voter.replica_directory_id {
        Uuid::ZERO => "Make the voters dynamic with `kafka-features upgrade --feature kraft.version=1`. ",
        _ => "",
    };
    Err(Failure::new(format!("node {id} is still a voter, so the quorum would count it as failed")).remedy(format!(
        "{first}Run `corelane cluster quorum remove-controller --id {id}`, give its vote to another node with `corelane \
         cluster quorum add-controller --id NODE`, and repeat this. `kafka-cluster unregister` does not check this."
    )))
}

/// Counts the chosen voters that fetch from now on, up to their majority. One that has just died is not away yet.
fn count_running(admin: &mut Admin, is_chosen: impl Fn(NodeId) -> bool) -> Result<usize, Failure> {
    let begun = Instant::now();
    loop {
        std::thread::sleep(POLL_INTERVAL);
        // The leader's clock may be set at any moment, so only times of the same answer are compared.
        let waited_ms = i64::try_from(begun.elapsed().as_millis()).unwrap_or(i64::MAX);
        let (quorum, _) = describe_quorum(admin)?;
        let others = Vec::from_iter(quorum.current_voters.iter().filter(|voter| is_chosen(voter.replica_id)));
        let silences = others.iter().filter_map(|voter| silence_ms(&quorum, voter));
        let running = silences.filter(|silence_ms| *silence_ms < waited_ms - HELD_FETCH_MS).count();
        if 2 * running > others.len() || begun.elapsed() >= FETCH_TIMEOUT {
            return Ok(running);
        }
    }
}
