//! Makes sure that a newcomer costs its cluster neither records nor access control.

use std::time::{Duration, Instant};

use corelane_core::base::NodeId;
use corelane_core::config::{BrokerConfig, Listener, ListenerSecurity, list_elements};
use corelane_core::protocol::messages::metadata_response::MetadataResponsePartition;
use corelane_tools::cluster::settings::Settings;
use corelane_tools::storage::member::settings::{
    AUTHORIZER, CIPHER_SUITES, CLIENT_AUTH, LISTENERS, PROTOCOLS, client_auth, of_listener,
};
use corelane_tools::support::failure::Failure;
use corelane_tools::support::output::note;

use super::controller_listener;
use super::peers::{Members, Peers};

/// Longer than an election and a broker's session together, with Kafka's timers.
const FENCING_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

const WITHOUT_ACL: &str = "allow.everyone.if.no.acl.found";
/// Further settings that decide who can use a listener, and as whom.
const OF_TLS: &[&str] = &[CIPHER_SUITES, "ssl.enabled.protocols", "ssl.principal.mapping.rules"];
const OF_SASL: &[&str] = &[
    "connections.max.reauth.ms",
    "sasl.enabled.mechanisms",
    "sasl.kerberos.principal.to.local.rules",
    "sasl.oauthbearer.expected.audience",
    "sasl.oauthbearer.expected.issuer",
];

/// A node without the authorizer would let everybody in. One without a listener would be hidden from its clients.
pub(super) fn check_access(of_member: &Settings, config: &BrokerConfig) -> Result<(), Failure> {
    let theirs = |name| of_member.text(name).unwrap_or_default();
    let own = |name| config.value(name).unwrap_or_default();
    let (mut wanted, present) =
        (listeners(theirs(LISTENERS), theirs(PROTOCOLS)), listeners(own(LISTENERS), own(PROTOCOLS)));
    // In a cluster across machines, a listener on loopback serves only the tools beside that node.
    if wanted.iter().any(|(listener, _)| !listener.is_local()) {
        wanted.retain(|(listener, _)| !listener.is_local());
    }
    let is_lacking = |it: &&(Listener, String)| !present.iter().any(|own| own.0.name == it.0.name && own.1 == it.1);
    let lacking = if let Some((Listener { name, .. }, protocol)) = wanted.iter().find(is_lacking) {
        format!("a listener {name} with the protocol {protocol}")
    } else if config.authorizer.is_none() && !theirs(AUTHORIZER).trim().is_empty() {
        AUTHORIZER.to_owned()
    } else {
        return compare_rules(of_member, config);
    };
    Err(Failure::new(format!("the cluster's nodes have {lacking}, and this node does not"))
        .remedy("Give it their settings for listeners, authentication and ACLs with --config, at every start."))
}

/// Compares the rules of the listeners and of the authorizer that both nodes have.
fn compare_rules(of_member: &Settings, config: &BrokerConfig) -> Result<(), Failure> {
    let theirs = listeners(of_member.text(LISTENERS).unwrap_or_default(), "");
    for (Listener { name, .. }, security) in config.listeners.iter().zip(&config.security) {
        if theirs.iter().any(|(listener, _)| listener.name == *name) {
            compare_listener(of_member, name, security)?;
        }
    }
    let Some(rules) = &config.authorizer else { return Ok(()) };
    // As in Kafka, DescribeConfigs hides the value of this setting.
    let difference = match (rules.allows_without_acl, of_member.names().any(|name| name == WITHOUT_ACL)) {
        (true, false) => "is true on this node, and false on the cluster's nodes",
        (true, true) => "is true on this node; check that it is on the cluster's nodes too",
        (false, true) if config.set(WITHOUT_ACL).is_none() => "is set on the cluster's nodes, and not on this one",
        (false, _) => return Ok(()),
    };
    note(format!("corelane: {WITHOUT_ACL} {difference}"));
    Ok(())
}

/// Refuses a listener that would need no client certificate by omission. Any other difference gets a notice.
fn compare_listener(of_member: &Settings, listener: &str, security: &ListenerSecurity) -> Result<(), Failure> {
    let theirs = |name: &str| {
        let has_general = name != CLIENT_AUTH || !security.protocol.has_sasl();
        of_member.text(&of_listener(listener, name)).or(of_member.text(name).filter(|_| has_general))
    };
    let compare = |name: &str, own: Option<&str>, default: &str| {
        let (own, theirs) = (own.unwrap_or(default), theirs(name).unwrap_or(default));
        if own != theirs {
            note(format!(
                "corelane: {name} of {listener} is `{own}` on this node, and `{theirs}` on the cluster's nodes"
            ));
        }
    };
    if security.protocol.has_tls() {
        if theirs(CLIENT_AUTH) == Some("required") && security.client_auth().is_none() {
            let what = format!("the cluster's nodes require client certificates on {listener}, and this node does not");
            return Err(Failure::new(what).remedy(format!(
                "Add {}=required to its settings. To admit clients without one, set it to none.",
                client_auth(listener)
            )));
        }
        compare(CLIENT_AUTH, security.client_auth(), "none");
        OF_TLS.iter().for_each(|name| compare(name, security.value(name), ""));
    }
    if security.protocol.has_sasl() {
        OF_SASL.iter().for_each(|name| compare(name, security.value(name), ""));
    }
    Ok(())
}

/// Each listener with its security protocol.
fn listeners(listeners: &str, protocols: &str) -> Vec<(Listener, String)> {
    let with_protocol = |listener: Listener| {
        let mut entries = list_elements(protocols).filter_map(|entry| entry.split_once(':'));
        let entry = entries.find(|(name, _)| name.trim().eq_ignore_ascii_case(&listener.name));
        let protocol = entry.map_or(listener.name.as_str(), |(_, protocol)| protocol).trim().to_ascii_uppercase();
        (listener, protocol)
    };
    list_elements(listeners).filter_map(|text| Listener::parse(text).ok()).map(with_protocol).collect()
}

/// The user may choose the id of a dead broker. The new node then gets its replicas, which must have other leaders.
pub(super) fn await_free_id(
    peers: &mut Peers,
    mut members: Members,
    config: &BrokerConfig,
    replaces: bool,
) -> Result<(), Failure> {
    let id = config.node_id;
    if replaces && !members.has_voter(id) && members.broker(id).is_none() {
        return Err(Failure::new(format!("--replace {id}: the cluster has no such node"))
            .remedy("`corelane cluster status` lists the nodes. A further node needs no --replace."));
    }
    check_no_voter(&members, config, replaces)?;
    let mut waiting_since = None;
    while let Some(obstacle) = obstacle(&mut members, id)? {
        let since = waiting_since.get_or_insert_with(|| {
            note(format!("corelane: waiting until other nodes have taken over from the earlier node {id}"));
            Instant::now()
        });
        if since.elapsed() >= FENCING_TIMEOUT {
            return Err(obstacle);
        }
        std::thread::sleep(POLL_INTERVAL);
        members = peers.await_members()?;
    }
    if let Some(directory_id) = members.voter_directory(id).filter(|_| replaces) {
        let removed = peers.find_leader().and_then(|mut leader| leader.remove_voter(id, directory_id));
        removed.map_err(|failure| {
            failure.during(&format!("--replace {id}")).remedy("Repeat this command while all other voters run.")
        })?;
        note(format!("corelane: the earlier node {id} is no longer a voter"));
    }
    Ok(())
}

fn check_no_voter(members: &Members, config: &BrokerConfig, replaces: bool) -> Result<(), Failure> {
    let own = controller_listener(config).map(|it| (&it.host, it.port));
    let at_own_address = members.voter_addresses.iter().find(|(_, it)| Some((&it.host, it.port)) == own);
    let (id, what) = match at_own_address {
        _ if !replaces && members.has_voter(config.node_id) => (config.node_id, "is a voter of the cluster"),
        Some((id, _)) if *id != config.node_id => (*id, "is a voter at this address, and its data are not here"),
        _ => return Ok(()),
    };
    Err(Failure::new(format!("node {id} {what}")).remedy(format!(
        "If it is gone for good, remove its entry first with `corelane cluster quorum remove-controller --id {id}`, \
         and join with --override node.id={id}. With `corelane setup`, --replace {id} does both. A further node needs \
         its own address and no node.id."
    )))
}

/// A partition without a leader may elect the empty replica. The others would then delete their records.
fn obstacle(members: &mut Members, id: NodeId) -> Result<Option<Failure>, Failure> {
    // A voter is fenced while it recovers its logs.
    let voter = members.voter_addresses.get(&id).filter(|_| members.is_running(id)).map(|it| it.host.clone());
    if let Some(host) = members.broker(id).filter(|it| !it.is_fenced).map(|it| it.host.to_string()).or(voter) {
        let failure = Failure::new(format!("node {id} runs on {host}"));
        return Ok(Some(failure.remedy("Leave node.id and --replace out, and this node takes an unused one.")));
    }
    let topics = members.topics()?;
    let may_have_records = |other: &NodeId| *other != id && members.broker(*other).is_some();
    let is_at_risk = |it: &MetadataResponsePartition| {
        let is_led = it.leader_id != id && members.is_running(it.leader_id);
        !is_led && it.replica_nodes.contains(&id) && it.replica_nodes.iter().any(may_have_records)
    };
    Ok(topics.iter().find(|topic| topic.partitions.iter().any(is_at_risk)).map(|topic| {
        Failure::new(format!(
            "node {id} has partitions without a leader, as in topic {}. This empty node could be elected, and the \
             other replicas would delete their records",
            topic.name.as_deref().unwrap_or_default()
        ))
        .remedy(
            "Start all nodes that still have data, run `corelane cluster elect --unclean`, and join then. If all \
             replicas of a partition are lost, remove their brokers with `kafka-cluster unregister` first.",
        )
    }))
}
