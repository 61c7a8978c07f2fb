//! Authorizes requests.
//!
//! Every handler checks [`Access`] before it looks anything up, so that an unauthorized client does not learn which
//! resources exist. Without an authorizer, everything is allowed and nothing is checked.

pub(crate) mod key_renewal;
pub(crate) mod known_clients;
mod tickets;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use corelane_core::base::{Monotonic, Offset};
use corelane_core::limits::LOGGED_DENIALS_MAX;
use corelane_core::metadata::ConfigResourceKind;
use corelane_core::protocol::{ApiKey, ErrorCode};
use corelane_core::security::acl::{AclRules, CLUSTER_NAME, Operation, ResourceType, Rule};

use self::known_clients::{KnownClient, KnownClients};
use crate::logging::Printable;
use crate::logging::loggers::AUTHORIZER;
use crate::request::Request;
use crate::request::wide::drop_in_turns;
use crate::settings::token_keys::TokenKeys;
use crate::shard::{Shard, ShardSys};

/// Kafka's messages for the error codes of [`Access`].
pub(crate) fn words(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => "Topic authorization failed.",
        ErrorCode::GROUP_AUTHORIZATION_FAILED => "Group authorization failed.",
        ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED => "Transactional Id authorization failed.",
        _ => "Cluster authorization failed.",
    }
}

/// Returns duplicate names. They are rejected before authorization.
pub(crate) async fn repeated<T: Ord>(sys: &impl ShardSys, named: impl Iterator<Item = T>) -> BTreeSet<T> {
    let mut seen = BTreeSet::new();
    let mut repeated = BTreeSet::new();
    for name in named {
        repeated.extend(seen.replace(name));
        sys.pace_small_step().await;
    }
    drop_in_turns(sys, seen).await;
    repeated
}

/// Authentication and authorization on one shard.
pub(crate) struct Security<S: ShardSys> {
    shard: Rc<Shard<S>>,
    known_clients: KnownClients,
    /// The keys that sign bearer tokens.
    pub(crate) token_keys: RefCell<TokenKeys>,
    pub(crate) tickets: tickets::Tickets,
}

impl<S: ShardSys> Security<S> {
    pub(crate) fn new(shard: &Rc<Shard<S>>) -> Rc<Self> {
        let token_keys = RefCell::new(shard.settings.token_keys.clone());
        Rc::new(Self {
            shard: Rc::clone(shard),
            known_clients: KnownClients::default(),
            token_keys,
            tickets: Default::default(),
        })
    }

    /// The rights of the client that sent a request.
    pub(crate) fn access(&self, request: &Request) -> Access<'_> {
        let requester = |rules| {
            let (address, principal) = (request.origin.peer, request.peer.principal());
            self.shard.with_rights(|image| Requester {
                rules,
                known: self.known_clients.get(address, principal, &image.acls),
                has_log: image.position.end_offset > Offset(0),
                clients: &self.known_clients,
                now: self.shard.sys.now(),
                api: request.key,
            })
        };
        Access(self.shard.settings.config.authorizer.as_ref().map(requester))
    }

    /// Whether allowed operations are logged. If so, a request must not reuse the decisions for an earlier one.
    pub(crate) fn logs_each_decision(&self) -> bool {
        self.shard.settings.config.authorizer.is_some() && tracing::enabled!(target: AUTHORIZER, tracing::Level::DEBUG)
    }
}

/// The rights of one client, as they are when its request begins.
pub(crate) struct Access<'a>(Option<Requester<'a>>);

/// A client that is subject to ACLs.
struct Requester<'a> {
    rules: &'a AclRules,
    known: Rc<KnownClient>,
    /// False on a new controller, which listens before it has fetched the ACLs.
    has_log: bool,
    /// The shard's cache, which also counts denials.
    clients: &'a KnownClients,
    now: Monotonic,
    api: ApiKey,
}

/// Which outcomes of a decision the authorizer logs above trace level.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Logged {
    /// Both: the client has named the resource.
    Yes,
    /// Only an allowed one: another right may grant access, or the client lists the resources that it may see.
    IfAllowed,
    /// Neither: the decision grants no access.
    No,
}

impl Access<'_> {
    pub(crate) fn has_authorizer(&self) -> bool {
        self.0.is_some()
    }

    /// Whether the client may fetch as a follower. The decision is not logged.
    pub(crate) fn may_follow(&self) -> bool {
        self.may(Operation::CLUSTER_ACTION, ResourceType::CLUSTER, CLUSTER_NAME, 1, Logged::No)
    }

    /// Whether the client may do something with a topic.
    ///
    /// # Errors
    /// TOPIC_AUTHORIZATION_FAILED, whether or not the topic exists.
    pub(crate) fn topic(&self, operation: Operation, name: &str) -> Result<(), ErrorCode> {
        self.topic_times(operation, name, 1)
    }

    /// As [`topic`](Self::topic), for a topic of which the request names several partitions.
    ///
    /// # Errors
    /// TOPIC_AUTHORIZATION_FAILED.
    pub(crate) fn topic_times(&self, operation: Operation, name: &str, count: usize) -> Result<(), ErrorCode> {
        let Some(requester) = &self.0 else { return Ok(()) };
        // The debug log shows every allowed operation, so it bypasses the cache.
        let is_news = tracing::enabled!(target: AUTHORIZER, tracing::Level::DEBUG);
        if !is_news && requester.known.may(operation, name) {
            return Ok(());
        }
        if !self.may(operation, ResourceType::TOPIC, name, count, Logged::Yes) {
            return Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED);
        }
        requester.known.remember(operation, name);
        Ok(())
    }

    /// Whether the client may do something with a group.
    ///
    /// # Errors
    /// GROUP_AUTHORIZATION_FAILED.
    pub(crate) fn group(&self, operation: Operation, id: &str) -> Result<(), ErrorCode> {
        let may = self.may(operation, ResourceType::GROUP, id, 1, Logged::Yes);
        if may { Ok(()) } else { Err(ErrorCode::GROUP_AUTHORIZATION_FAILED) }
    }

    /// Whether the client may do something with a transactional id.
    ///
    /// # Errors
    /// TRANSACTIONAL_ID_AUTHORIZATION_FAILED.
    pub(crate) fn transactional_id(&self, operation: Operation, id: &str) -> Result<(), ErrorCode> {
        let may = self.may(operation, ResourceType::TRANSACTIONAL_ID, id, 1, Logged::Yes);
        if may { Ok(()) } else { Err(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED) }
    }

    /// Whether the client may do something with the cluster.
    ///
    /// # Errors
    /// CLUSTER_AUTHORIZATION_FAILED.
    pub(crate) fn cluster(&self, operation: Operation) -> Result<(), ErrorCode> {
        let may = self.may(operation, ResourceType::CLUSTER, CLUSTER_NAME, 1, Logged::Yes);
        if may { Ok(()) } else { Err(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) }
    }

    /// Whether the client has a right on the whole cluster, which makes checks of single resources unnecessary.
    pub(crate) fn has_cluster(&self, operation: Operation) -> bool {
        self.may(operation, ResourceType::CLUSTER, CLUSTER_NAME, 1, Logged::IfAllowed)
    }

    /// Whether a list may show a resource to the client.
    pub(crate) fn lists(&self, resource_type: ResourceType, name: &str) -> bool {
        self.may(Operation::DESCRIBE, resource_type, name, 1, Logged::IfAllowed)
    }

    /// Whether the client may do something with the delegation tokens of a user. `user` includes the principal type.
    ///
    /// # Errors
    /// DELEGATION_TOKEN_AUTHORIZATION_FAILED.
    pub(crate) fn tokens_of(&self, operation: Operation, user: &str) -> Result<(), ErrorCode> {
        let may = self.may(operation, ResourceType::USER, user, 1, Logged::Yes);
        if may { Ok(()) } else { Err(ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED) }
    }

    /// Whether the client may do something with the settings of a resource. Those of brokers belong to the cluster.
    ///
    /// # Errors
    /// The authorization error of the resource type.
    pub(crate) fn configs(&self, operation: Operation, kind: ConfigResourceKind, name: &str) -> Result<(), ErrorCode> {
        match kind {
            ConfigResourceKind::TOPIC => self.topic(operation, name),
            ConfigResourceKind::GROUP => self.group(operation, name),
            _ => self.cluster(operation),
        }
    }

    /// Whether the client may see the settings of a topic that it creates.
    pub(crate) fn sees_configs(&self, topic: &str) -> bool {
        self.may(Operation::DESCRIBE_CONFIGS, ResourceType::TOPIC, topic, 1, Logged::IfAllowed)
    }

    /// Whether the client may write to at least one topic, which idempotent producers need.
    pub(crate) fn writes_anywhere(&self) -> bool {
        let Some(requester) = &self.0 else { return true };
        requester.rules.allows_any(
            &requester.known.acls,
            &requester.known.client,
            Operation::WRITE,
            ResourceType::TOPIC,
        )
    }

    /// The subset of `all` that the client may do with a resource, as one bit for each operation code (KIP-430).
    pub(crate) fn operations(&self, resource_type: ResourceType, name: &str, all: i32) -> i32 {
        if self.0.is_none() {
            return all;
        }
        let bits = (0..i8::try_from(i32::BITS - 1).unwrap_or_default()).filter(|code| all & (1 << code) != 0);
        let allowed = bits.filter(|code| self.may(Operation(*code), resource_type, name, 1, Logged::No));
        allowed.fold(0, |allowed, code| allowed | (1 << code))
    }

    /// As [`operations`](Self::operations), for the cluster. Returns none unless the client may describe it.
    pub(crate) fn cluster_operations(&self, all: i32) -> i32 {
        if self.cluster(Operation::DESCRIBE).is_err() {
            return 0;
        }
        self.operations(ResourceType::CLUSTER, CLUSTER_NAME, all)
    }

    fn may(&self, operation: Operation, resource_type: ResourceType, name: &str, count: usize, logged: Logged) -> bool {
        let Some(requester) = &self.0 else { return true };
        let rule =
            requester.rules.decide(&requester.known.acls, &requester.known.client, operation, resource_type, name);
        let rule = if !requester.has_log && rule == Rule::DefaultAllow { Rule::DefaultDeny } else { rule };
        requester.log(&rule, operation, resource_type, name, count, logged);
        rule.allows()
    }
}

impl Requester<'_> {
    /// Logs a decision in Kafka's format, which operators search for.
    fn log(
        &self,
        rule: &Rule<'_>,
        operation: Operation,
        resource_type: ResourceType,
        name: &str,
        count: usize,
        logged: Logged,
    ) {
        let name = Printable::name(name);
        macro_rules! log {
            ($level:ident, $decision:literal) => {
                tracing::$level!(
                    target: AUTHORIZER,
                    "Principal = {} is {} operation = {operation} from host = {} on resource = {}:LITERAL:{name} for \
                     request = {} with resourceRefCount = {count} based on rule {rule}",
                    Printable::name(self.known.client.principal()),
                    $decision,
                    self.known.client.host(),
                    resource_type.title(),
                    self.api.name(),
                )
            };
        }
        match (rule.allows(), logged) {
            (true, Logged::No) => log!(trace, "Allowed"),
            (true, _) => log!(debug, "Allowed"),
            (false, Logged::Yes) => match self.clients.count_denial(self.now) {
                before if before < LOGGED_DENIALS_MAX => log!(info, "Denied"),
                LOGGED_DENIALS_MAX => {
                    tracing::info!(target: AUTHORIZER, "more are refused in this second, which are not logged")
                }
                _ => {}
            },
            (false, _) => log!(trace, "Denied"),
        }
    }
}
