//! The listeners that a node opens, and the addresses that it advertises for them.

use super::broker::Reader;
use super::broker_table::SINGLE_NODE;
use super::definition::elements;
use super::listener::Listener;
use super::roles::{LISTEN, NodeKind};
use crate::base::NodeId;

const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
const CONTROLLER_NAMES: &str = "controller.listener.names";

/// The listeners of a node: those of the broker, then those of the controller.
pub(super) struct ListenerLists {
    pub(super) listeners: Vec<Listener>,
    /// One for each of `listeners`.
    pub(super) advertised: Vec<Listener>,
    /// How many are the broker's.
    pub(super) of_broker: usize,
}

impl Reader {
    /// The names in `controller.listener.names`, in upper case.
    pub(super) fn controller_listener_names(&self) -> Vec<String> {
        elements(self.text(CONTROLLER_NAMES)).map(str::to_ascii_uppercase).collect()
    }

    pub(super) fn listeners(&mut self, own_voter: Option<&(NodeId, String, u16)>) -> ListenerLists {
        let names = self.controller_listener_names();
        let (of_controller, others): (Vec<_>, Vec<_>) =
            self.parse_listeners(LISTENERS).into_iter().partition(|listener| names.contains(&listener.name));
        let of_controller = self.controller_listeners(&names, &of_controller);
        let mut listeners = self.broker_listeners(others);
        let of_broker = listeners.len();
        listeners.extend(of_controller);
        let given = self.given_addresses(&names, &listeners);
        let advertise = |(index, own): (usize, &Listener)| {
            let voter = own_voter.filter(|_| index == of_broker);
            match (given.iter().find(|listener| listener.name == own.name), voter) {
                (Some(listener), _) => listener.clone(),
                (None, _) if !own.is_everywhere() => own.clone(),
                (None, Some((_, host, port))) => Listener { name: own.name.clone(), host: host.clone(), port: *port },
                (None, None) => Listener { host: String::new(), ..own.clone() },
            }
        };
        let advertised = listeners.iter().enumerate().map(advertise).collect();
        self.note_unknown_inter_broker_listener(&listeners);
        ListenerLists { listeners, advertised, of_broker }
    }

    /// The controller listeners to open, of those that `listeners` has, in the order of their `names`.
    fn controller_listeners(&mut self, names: &[String], listed: &[Listener]) -> Vec<Listener> {
        let mut open = Vec::new();
        match (self.kind, listed.first()) {
            (NodeKind::Single | NodeKind::Broker, None) => {}
            (NodeKind::Single, Some(listener)) => {
                let message = format!(
                    "listener {listener} is not opened: a single node talks to its controller inside; to let other \
                     brokers join, set {LISTEN}=true"
                );
                self.notice(LISTENERS, message);
            }
            (NodeKind::Broker, Some(listener)) => {
                let message = format!("{listener} is the listener of controllers; remove it here, a broker opens none");
                self.fail(LISTENERS, message);
            }
            (NodeKind::Combined | NodeKind::Controller, _) if names.is_empty() => self.lacks(&format!(
                "a listener for brokers; add lines like {CONTROLLER_NAMES}=CONTROLLER, and CONTROLLER://:9093 to \
                 `listeners`"
            )),
            (NodeKind::Combined | NodeKind::Controller, _) => {
                for name in names {
                    match listed.iter().find(|listener| listener.name == *name) {
                        Some(listener) if open.contains(listener) => {}
                        Some(listener) => open.push(listener.clone()),
                        None => self.fail(
                            CONTROLLER_NAMES,
                            format!("{name} is not among `listeners`; add one like {name}://:9093"),
                        ),
                    }
                }
            }
        }
        open
    }

    /// The listeners to open for clients and other brokers.
    fn broker_listeners(&mut self, listed: Vec<Listener>) -> Vec<Listener> {
        if self.kind == NodeKind::Controller {
            for listener in listed {
                let why = "a node that is only a controller serves no clients";
                self.notice(LISTENERS, format!("listener {listener} is not opened: {why}"));
            }
            return Vec::new();
        }
        if listed.is_empty() && self.errors.is_empty() {
            self.fail(LISTENERS, "none is left for clients; add one like PLAINTEXT://localhost:9092".to_owned());
        }
        listed
    }

    /// The entries of `advertised.listeners` for the roles that this node serves over the network.
    fn given_addresses(&mut self, controller_names: &[String], listeners: &[Listener]) -> Vec<Listener> {
        let mut given = self.parse_listeners(ADVERTISED);
        given.retain(|listener| {
            if controller_names.contains(&listener.name) {
                self.kind.opens_controller_listeners()
            } else {
                self.kind != NodeKind::Controller
            }
        });
        if let Some(wrong) = given.iter().find(|listener| !listener.host.is_empty() && listener.is_everywhere()) {
            let message = format!("{wrong} is no address that a client can connect to; name this machine's host");
            self.fail(ADVERTISED, message);
        }
        if let Some(wrong) = given.iter().find(|listener| listeners.iter().all(|own| own.name != listener.name)) {
            self.fail(ADVERTISED, format!("{wrong} names a listener that `listeners` does not have"));
        }
        given
    }

    /// A single node accepts any inter-broker listener.
    fn note_unknown_inter_broker_listener(&mut self, listeners: &[Listener]) {
        const NAME: &str = "inter.broker.listener.name";
        if self.kind == NodeKind::Single
            && let Some((name, _)) = self.set.get(NAME)
            && listeners.iter().all(|listener| listener.name != name.to_ascii_uppercase())
        {
            let reason = format!("{name} is not among `listeners`, and {SINGLE_NODE}");
            self.note_no_effect(NAME, &reason);
        }
    }

    fn parse_listeners(&mut self, name: &str) -> Vec<Listener> {
        let mut listeners: Vec<Listener> = Vec::new();
        for text in elements(self.text(name)).map(str::to_owned).collect::<Vec<_>>() {
            match Listener::parse(&text) {
                Ok(listener) if listeners.iter().any(|l| l.name == listener.name) => {
                    self.fail(name, format!("{} is named twice; give each listener a name of its own", listener.name));
                }
                Ok(listener) => listeners.push(listener),
                Err(error) => self.fail(name, error.to_string()),
            }
        }
        listeners
    }
}
