//! The settings that `--cluster` and `--join` store, and the way in which the user's settings override them.
//!
//! A single node's settings name its client listeners, and know nothing of the two internal ones. So the lists of
//! listeners are merged by name. The lists of super users and controllers are joined.
//! Every other setting of the user replaces the stored one.

use std::path::Path;

use corelane_client::Address;
use corelane_core::base::NodeId;
use corelane_core::config::{
    BrokerConfig, CLUSTER_TRUST_STORE, Listener, NodeKind, Notice, Setting, SettingSource, last_value, list_elements,
};

use super::inherited;
use crate::authority::cluster::NodeStores;
use crate::support::broker_settings::configure;
use crate::support::failure::Failure;

pub const KEY_STORE: &str = "node.p12";
pub const NODE_ID: &str = "node.id";

const CONTROLLER: &str = "CONTROLLER";
const INTERNAL: &str = "INTERNAL";
pub const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
pub const PROTOCOLS: &str = "listener.security.protocol.map";
const INTER_BROKER: &str = "inter.broker.listener.name";
const INTER_BROKER_PROTOCOL: &str = "security.inter.broker.protocol";
const SUPER_USERS: &str = "super.users";
pub const AUTHORIZER: &str = "authorizer.class.name";
pub const CLIENT_AUTH: &str = "ssl.client.auth";
pub const CIPHER_SUITES: &str = "ssl.cipher.suites";
const CONTROLLERS: &str = "controller.quorum.bootstrap.servers";
const REPLICATION_FACTOR: &str = "default.replication.factor";

/// The host at which a node is reached, and its port for clients. The two internal ports follow that one.
#[derive(Clone, Debug)]
pub struct Place {
    pub host: String,
    pub port: u16,
}

impl Place {
    /// The place in the stored settings of a member.
    pub fn of(stored: &[Setting]) -> Option<Self> {
        let mut advertised = list_elements(last_value(stored, ADVERTISED)?).filter_map(|it| Listener::parse(it).ok());
        let Listener { host, port, .. } = advertised.find(|listener| listener.name == CONTROLLER)?;
        Some(Self { host, port: port.saturating_sub(1) })
    }

    fn advertised(&self) -> [Listener; 3] {
        [self.listener("PLAINTEXT", 0), self.listener(CONTROLLER, 1), self.listener(INTERNAL, 2)]
    }

    /// A machine's own name often resolves to a loopback address there, and a public address may belong to a router.
    fn bound(&self) -> [Listener; 3] {
        let host = if self.is_local() { self.host.as_str() } else { "" };
        self.advertised().map(|listener| Listener { host: host.to_owned(), ..listener })
    }

    fn listener(&self, name: &str, offset: u16) -> Listener {
        Listener { name: name.to_owned(), host: self.host.clone(), port: self.port.saturating_add(offset) }
    }

    fn is_local(&self) -> bool {
        self.listener("", 0).is_local()
    }
}

/// The name in the certificates of all nodes. It has the cluster id, so that no client has it by chance.
pub fn common_name(cluster_id: &str) -> String {
    format!("corelane-node-{}", cluster_id.chars().filter(char::is_ascii_alphanumeric).collect::<String>())
}

/// The settings of a new member. `controllers` are those that it asks first; the first node names none.
pub fn of_member(place: &Place, node_id: NodeId, cluster_id: &str, controllers: &[Address]) -> Vec<Setting> {
    let protocols = "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL";
    let mut settings = vec![
        Setting::built_in("process.roles", "broker,controller"),
        Setting::built_in(NODE_ID, &node_id.to_string()),
        Setting::built_in("corelane.controller.listen", "true"),
        Setting::built_in(LISTENERS, &comma_separated(&place.bound())),
        Setting::built_in(ADVERTISED, &comma_separated(&place.advertised())),
        Setting::built_in(PROTOCOLS, &format!("{CONTROLLER}:SSL,{INTERNAL}:SSL,{protocols}")),
        Setting::built_in("controller.listener.names", CONTROLLER),
        Setting::built_in(INTER_BROKER, INTERNAL),
        Setting::built_in(SUPER_USERS, &format!("User:CN={}", common_name(cluster_id))),
        // Topics, groups and transactions must work before three nodes exist. `corelane cluster grow` adds replicas.
        Setting::built_in(REPLICATION_FACTOR, "3"),
        Setting::built_in("corelane.replication.factor.capped", "true"),
    ];
    if !controllers.is_empty() {
        settings.push(Setting::built_in(CONTROLLERS, &comma_separated(controllers)));
    }
    for listener in [CONTROLLER, INTERNAL].map(str::to_ascii_lowercase) {
        // Settings without a prefix are meant for clients, and must not reach these listeners.
        let tls = [
            ("client.auth", "required"),
            ("keystore.type", "PKCS12"),
            ("keystore.location", KEY_STORE),
            ("keystore.password", NodeStores::PASSWORD),
            ("key.password", NodeStores::PASSWORD),
            ("truststore.type", "PKCS12"),
            ("truststore.location", CLUSTER_TRUST_STORE),
            ("truststore.password", NodeStores::PASSWORD),
            ("principal.mapping.rules", "DEFAULT"),
            ("cipher.suites", ""),
            ("enabled.protocols", "TLSv1.2,TLSv1.3"),
        ];
        settings.extend(tls.map(|(name, it)| Setting::built_in(&format!("listener.name.{listener}.ssl.{name}"), it)));
    }
    settings
}

/// The stored settings of a member at a new place. It asks `controller` first from now on.
pub fn moved(mut stored: Vec<Setting>, to: &Place, controller: Option<&Address>) -> Vec<Setting> {
    let Some(from) = Place::of(&stored) else { return stored };
    for (name, old, new) in [(LISTENERS, from.bound(), to.bound()), (ADVERTISED, from.advertised(), to.advertised())] {
        let renew = |listener: Listener| match old.iter().position(|it| *it == listener) {
            Some(index) => new[index].to_string(),
            None if listener.host == from.host => Listener { host: to.host.clone(), ..listener }.to_string(),
            None => listener.to_string(),
        };
        for setting in stored.iter_mut().filter(|setting| setting.name == name) {
            let all = list_elements(&setting.value).map(|it| Listener::parse(it).map_or_else(|_| it.to_owned(), renew));
            setting.value = comma_separated(&Vec::from_iter(all));
        }
    }
    if let Some(first) = controller.map(Address::to_string) {
        let others = list_elements(last_value(&stored, CONTROLLERS).unwrap_or_default()).filter(|it| *it != first);
        let all = comma_separated(&Vec::from_iter(std::iter::once(first.as_str()).chain(others)));
        stored.retain(|setting| setting.name != CONTROLLERS);
        stored.push(Setting::built_in(CONTROLLERS, &all));
    }
    stored
}

fn comma_separated(all: &[impl ToString]) -> String {
    all.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// The node id that the user has chosen, if any.
pub fn chosen_id(user: &[Setting]) -> Option<NodeId> {
    let id = last_value(user, NODE_ID).or(last_value(user, "broker.id"))?;
    id.trim().parse().ok().filter(|id| *id >= 0).map(NodeId)
}

/// Checks the stored settings with the user's over them. The two stores lie in `directory`, which may have moved.
pub fn read(directory: &Path, stored: &[Setting], user: &[Setting]) -> Result<(BrokerConfig, Vec<Notice>), Failure> {
    let mut settings = merge(stored, user);
    for setting in settings.iter_mut().filter(|setting| setting.name.starts_with("listener.name.")) {
        if [KEY_STORE, CLUSTER_TRUST_STORE].contains(&setting.value.as_str()) && stored.contains(setting) {
            setting.value = directory.join(&setting.value).to_string_lossy().into_owned();
        }
    }
    // Format version 3 stores no suites for the internal listeners, and the node's key cannot serve those for RSA.
    if last_value(user, CIPHER_SUITES).is_some_and(|suites| suites.contains("_RSA_") && !suites.contains("_ECDSA_")) {
        for listener in [CONTROLLER, INTERNAL] {
            if last_value(stored, &of_listener(listener, "ssl.keystore.location")) == Some(KEY_STORE) {
                settings.insert(0, Setting::built_in(&of_listener(listener, CIPHER_SUITES), ""));
            }
        }
    }
    configure(&settings)
}

fn merge(stored: &[Setting], user: &[Setting]) -> Vec<Setting> {
    let applies = |setting: &&Setting| match setting.name.as_str() {
        name if last_value(user, name).is_some() || inherited::is_replaced(name, user) => false,
        INTER_BROKER => last_value(user, INTER_BROKER_PROTOCOL).is_none(),
        SUPER_USERS => last_value(user, AUTHORIZER).is_some_and(|name| !name.trim().is_empty()),
        _ => true,
    };
    let mut settings: Vec<Setting> = stored.iter().filter(applies).chain(user).cloned().collect();
    let mut replace = |name: &str, merged: String| {
        if let Some(setting) = settings.iter_mut().rfind(|setting| setting.name == name) {
            setting.value = merged;
        }
    };
    if let Some((listeners, advertised)) = merge_listeners(stored, user) {
        replace(LISTENERS, comma_separated(&listeners));
        replace(ADVERTISED, comma_separated(&advertised));
    }
    if let (Some(stored), Some(user)) = (last_value(stored, PROTOCOLS), last_value(user, PROTOCOLS)) {
        let name = |entry: &str| entry.split(':').next().unwrap_or_default().trim().to_ascii_uppercase();
        let kept = list_elements(stored).filter(|entry| list_elements(user).all(|own| name(own) != name(entry)));
        replace(PROTOCOLS, comma_separated(&list_elements(user).chain(kept).collect::<Vec<_>>()));
    }
    if let (Some(stored), Some(user)) = (last_value(stored, SUPER_USERS), last_value(user, SUPER_USERS)) {
        replace(SUPER_USERS, format!("{user};{stored}"));
    }
    // Kafka's sample file names the node itself.
    if let (Some(stored), Some(user)) = (last_value(stored, CONTROLLERS), last_value(user, CONTROLLERS)) {
        let further = list_elements(user).filter(|own| list_elements(stored).all(|entry| entry != *own));
        replace(CONTROLLERS, comma_separated(&list_elements(stored).chain(further).collect::<Vec<_>>()));
    }
    settings
}

/// The listeners and their advertised addresses. `None` if a list is malformed, which the broker's check reports.
fn merge_listeners(stored: &[Setting], user: &[Setting]) -> Option<(Vec<Listener>, Vec<Listener>)> {
    let list = |settings, name| -> Option<Vec<Listener>> {
        list_elements(last_value(settings, name).unwrap_or_default()).map(|text| Listener::parse(text).ok()).collect()
    };
    let find = |list: &[Listener], name: &str| list.iter().find(|listener| listener.name == name).cloned();
    let (own, stored_advertised) = (list(user, LISTENERS)?, list(stored, ADVERTISED)?);
    let host = find(&stored_advertised, CONTROLLER)?.host;
    // The stored client listener has no login, so it must not open beside the user's.
    let stays = |name: &str| own.is_empty() || ([CONTROLLER, INTERNAL].contains(&name) && find(&own, name).is_none());
    let kept: Vec<Listener> = list(stored, LISTENERS)?.into_iter().filter(|listener| stays(&listener.name)).collect();
    let of_own = own.iter().map(|listener| match listener.is_everywhere() {
        true => Listener { host: host.clone(), ..listener.clone() },
        false => listener.clone(),
    });
    let of_kept = kept.iter().filter_map(|listener| find(&stored_advertised, &listener.name));
    let mut advertised = list(user, ADVERTISED)?;
    for listener in of_own.chain(of_kept) {
        if find(&advertised, &listener.name).is_none() {
            advertised.push(listener);
        }
    }
    Some(([own, kept].concat(), advertised))
}

/// Gives the settings of a new member the values of its first start, so that later starts have the same listeners.
pub fn as_started(mut member: Vec<Setting>, user: &[Setting]) -> Vec<Setting> {
    let merged = merge(&member, user);
    for setting in member.iter_mut().filter(|it| ![SUPER_USERS, CONTROLLERS, REPLICATION_FACTOR].contains(&&*it.name)) {
        if let Some(started) = merged.iter().rfind(|it| it.name == setting.name) {
            started.storable().clone_into(&mut setting.value);
        }
    }
    let authorizer = last_value(user, AUTHORIZER).filter(|name| !name.trim().is_empty());
    member.extend(authorizer.map(|name| Setting::built_in(AUTHORIZER, name)));
    member
}

pub(crate) fn to_text(settings: &[Setting]) -> String {
    let lines = settings.iter().map(|setting| format!("{}={}\n", setting.name, setting.value.replace('\\', "\\\\")));
    format!(
        "# This node's settings as a member of its cluster. `corelane start` reads them at every start.\n\
         # --config and --override take precedence. {KEY_STORE} and {CLUSTER_TRUST_STORE} are the files beside this one.\n{}",
        lines.collect::<String>()
    )
}

/// The indexes of the controller listener and the inter-broker listener.
pub fn internal_listeners(config: &BrokerConfig) -> [usize; 2] {
    [config.broker_listeners().end, config.cluster.inter_broker_listener]
}

/// Refuses settings that suit a single node and would break or expose a cluster. Returns notes about doubtful ones.
pub fn check(config: &BrokerConfig, place: &Place, user: &[Setting]) -> Result<Vec<String>, Failure> {
    if config.kind() != NodeKind::Combined {
        return Err(Failure::new("--cluster and --join make a node that is both broker and controller")
            .remedy("Remove process.roles and corelane.controller.listen from your settings."));
    }
    if !config.cluster.voters.is_empty() {
        return Err(Failure::new("controller.quorum.voters fixes the voters, and --cluster and --join change them")
            .remedy("Remove it from your settings."));
    }
    check_logins(config, user, |_| true)?;
    let mut of_broker = config.advertised.iter().take(config.broker_listeners().end);
    let is_hidden = of_broker.all(|listener| listener.name == INTERNAL || listener.is_local());
    let mut notes = Vec::new();
    for (index, listener) in config.advertised.iter().enumerate().filter(|(_, it)| it.is_local() && !place.is_local()) {
        let what = format!("other machines cannot reach {listener}");
        let remedy = format!("it should name {} in `listeners` and advertised.listeners", place.host);
        if is_hidden || internal_listeners(config).contains(&index) {
            return Err(Failure::new(format!("{what}; {remedy}")));
        }
        notes.push(format!("{what}; {remedy}"));
    }
    Ok(notes)
}

/// A settings file that is forgotten or added later must not turn off the node's ACLs or its mutual TLS.
pub fn check_later_start(config: &BrokerConfig, stored: &[Setting], user: &[Setting]) -> Result<(), Failure> {
    if last_value(stored, AUTHORIZER).is_some() && last_value(user, AUTHORIZER).is_none() {
        return Err(Failure::new(format!("this node has had {AUTHORIZER}, and your settings lack it")).remedy(
            "Name its settings file with --config. To turn ACLs off, remove that line from cluster.properties.",
        ));
    }
    check_logins(config, user, |name| {
        let is_used = name == CONTROLLER || last_value(stored, INTER_BROKER) == Some(name);
        let has_tls =
            list_elements(last_value(stored, PROTOCOLS).unwrap_or_default()).any(|it| it == format!("{name}:SSL"));
        is_used && has_tls && last_value(stored, &client_auth(name)) == Some("required")
    })
}

fn check_logins(config: &BrokerConfig, user: &[Setting], needs_login: impl Fn(&str) -> bool) -> Result<(), Failure> {
    if config.kind() != NodeKind::Combined {
        return Ok(());
    }
    let [controller, inter_broker] = internal_listeners(config);
    if needs_login(CONTROLLER) {
        check_login(config, controller, user, &[PROTOCOLS])?;
    }
    let by_name = config.listeners[inter_broker].name != INTERNAL;
    let causes: &[&str] = if by_name { &[INTER_BROKER, INTER_BROKER_PROTOCOL] } else { &[PROTOCOLS] };
    if needs_login(INTERNAL) { check_login(config, inter_broker, user, causes) } else { Ok(()) }
}

/// The name of a setting for one listener.
pub fn of_listener(listener: &str, setting: &str) -> String {
    format!("listener.name.{}.{setting}", listener.to_ascii_lowercase())
}

pub fn client_auth(listener: &str) -> String {
    of_listener(listener, CLIENT_AUTH)
}

/// Kafka's sample file has a plaintext controller listener, which a single node never opened. Such a line is no choice.
fn check_login(config: &BrokerConfig, index: usize, user: &[Setting], causes: &[&str]) -> Result<(), Failure> {
    let (security, name) = (&config.security[index], &config.listeners[index].name);
    let has_mutual_tls = security.client_auth() == Some("required");
    let is_chosen = |setting: &Setting| {
        setting.location == SettingSource::Override
            && (causes.contains(&setting.name.as_str()) || setting.name == client_auth(name))
    };
    if has_mutual_tls || security.protocol.has_sasl() || user.iter().any(is_chosen) {
        return Ok(());
    }
    Err(Failure::new(format!("by your settings file, nodes would use the listener {name} without a login")).remedy(
        format!(
            "Remove {name} from {} there, and they use mTLS. If you want no authentication, repeat the setting with \
             --override. Only a node's first start stores that choice.",
            causes.join(" or ")
        ),
    ))
}
