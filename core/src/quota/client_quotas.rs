//! The quotas of a cluster, and the choice of the one that applies to a client.

use std::collections::BTreeMap;

use super::accounts::AccountKey;
use super::entity::{EntityName, QuotaEntity};
use crate::protocol::KafkaString;
use crate::shared_map::SharedMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaKind {
    /// Bytes of Produce requests a second.
    Produce,
    /// Bytes of responses to Fetch a second.
    Fetch,
    /// Time of the broker, as a percentage of one thread.
    RequestTime,
    /// Partitions made or deleted a second.
    ControllerMutation,
    /// New connections a second.
    Connection,
}

impl QuotaKind {
    /// Kafka's name of the quota.
    #[must_use]
    pub const fn key(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
            Self::RequestTime => "request_percentage",
            Self::ControllerMutation => "controller_mutation_rate",
            Self::Connection => CONNECTION_CREATION_RATE,
        }
    }
}

/// Kafka's name of the only quota that addresses have: connections a second.
pub const CONNECTION_CREATION_RATE: &str = "connection_creation_rate";

/// The limit of one client.
#[derive(Clone, Debug, PartialEq)]
pub struct ClientLimit {
    /// The account that the client's usage is charged to.
    pub account: AccountKey,
    /// The rate that all clients of the account share.
    pub per_second: f64,
}

/// The quotas of all entities. A clone shares them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClientQuotas(SharedMap<QuotaEntity, BTreeMap<KafkaString, f64>>);

impl ClientQuotas {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.len() == 0
    }

    /// All entities with their quotas, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&QuotaEntity, &BTreeMap<KafkaString, f64>)> {
        self.0.into_iter()
    }

    #[must_use]
    pub fn get(&self, entity: &QuotaEntity, key: &str) -> Option<f64> {
        self.0.get(entity)?.get(key).copied()
    }

    pub fn set(&mut self, entity: QuotaEntity, key: &str, value: f64) {
        self.0.get_or_default_cow(entity).insert(KafkaString::copied(key), value);
    }

    /// Removes a quota if it is set.
    pub fn remove(&mut self, entity: &QuotaEntity, key: &str) {
        if let Some(quotas) = self.0.get_mut_cow(entity) {
            quotas.remove(key);
            if quotas.is_empty() {
                self.0.remove_cow(entity);
            }
        }
    }

    /// Returns a client's limit, if it has one. The most specific entity sets the limit and decides which clients share
    /// the account.
    #[must_use]
    pub fn of_client(&self, kind: QuotaKind, user: &KafkaString, client_id: &KafkaString) -> Option<ClientLimit> {
        let (any, nobody) = (Some(EntityName::Default), &KafkaString::EMPTY);
        let (this_user, this_client) =
            (Some(EntityName::Name(user.clone())), Some(EntityName::Name(client_id.clone())));
        // Each entity comes with the names of its account. A default limits each user or client separately.
        let by_precedence = [
            (&this_user, &this_client, (user, client_id)),
            (&this_user, &any, (user, client_id)),
            (&this_user, &None, (user, nobody)),
            (&any, &this_client, (user, client_id)),
            (&any, &any, (user, client_id)),
            (&any, &None, (user, nobody)),
            (&None, &this_client, (nobody, client_id)),
            (&None, &any, (nobody, client_id)),
        ];
        by_precedence.into_iter().find_map(|(of_user, of_client, (user, client_id))| {
            let entity = QuotaEntity { user: of_user.clone(), client_id: of_client.clone(), ip: None };
            let per_second = self.get(&entity, kind.key())?;
            let account = AccountKey { kind, user: user.clone(), client_id: client_id.clone() };
            Some(ClientLimit { account, per_second })
        })
    }

    /// Returns the quotas on new connections: an address or host name (`None` for the default) and its rate.
    pub fn of_addresses(&self) -> impl Iterator<Item = (Option<&KafkaString>, f64)> {
        let of_addresses = self.iter().take_while(|(entity, _)| entity.user.is_none() && entity.client_id.is_none());
        of_addresses.filter_map(|(entity, quotas)| {
            let name = match entity.ip.as_ref()? {
                EntityName::Default => None,
                EntityName::Name(name) => Some(name),
            };
            Some((name, *quotas.get(CONNECTION_CREATION_RATE)?))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entity(user: Option<&str>, client_id: Option<&str>) -> QuotaEntity {
        let name = |name: &str| match name {
            "*" => EntityName::Default,
            name => EntityName::Name(KafkaString::copied(name)),
        };
        QuotaEntity { user: user.map(name), client_id: client_id.map(name), ip: None }
    }

    /// Each quota hides all that follow it.
    #[test]
    fn the_most_specific_quota_holds_and_names_the_account() {
        let by_precedence = [
            (Some("ann"), Some("app"), "ann", "app"),
            (Some("ann"), Some("*"), "ann", "app"),
            (Some("ann"), None, "ann", ""),
            (Some("*"), Some("app"), "ann", "app"),
            (Some("*"), Some("*"), "ann", "app"),
            (Some("*"), None, "ann", ""),
            (None, Some("app"), "", "app"),
            (None, Some("*"), "", "app"),
        ];
        let mut quotas = ClientQuotas::default();
        let of_ann = |quotas: &ClientQuotas, kind| quotas.of_client(kind, &"ann".into(), &"app".into());
        assert_eq!(of_ann(&quotas, QuotaKind::Fetch), None);
        for (rate, (user, client_id, ..)) in (1..).zip(by_precedence) {
            quotas.set(entity(user, client_id), QuotaKind::Fetch.key(), f64::from(rate));
        }
        quotas.set(entity(Some("bob"), None), QuotaKind::Produce.key(), 9.0);
        assert_eq!(of_ann(&quotas, QuotaKind::Produce), None, "another kind, and another user");
        for (rate, (user, client_id, account_user, account_client)) in (1..).zip(by_precedence) {
            let limit = of_ann(&quotas, QuotaKind::Fetch).unwrap();
            assert_eq!(limit.per_second, f64::from(rate));
            assert_eq!((&*limit.account.user, &*limit.account.client_id), (account_user, account_client));
            quotas.remove(&entity(user, client_id), QuotaKind::Fetch.key());
        }
        assert_eq!(of_ann(&quotas, QuotaKind::Fetch), None);
        quotas.remove(&entity(Some("bob"), None), QuotaKind::Produce.key());
        assert!(quotas.is_empty());
    }

    #[test]
    fn addresses_have_one_quota() {
        let mut quotas = ClientQuotas::default();
        quotas.set(entity(Some("ann"), None), "producer_byte_rate", 1.0);
        for (name, rate) in [(EntityName::Default, 5.0), (EntityName::Name("10.0.0.1".into()), 2.0)] {
            quotas.set(QuotaEntity { ip: Some(name), ..Default::default() }, CONNECTION_CREATION_RATE, rate);
        }
        let found: Vec<_> = quotas.of_addresses().collect();
        assert_eq!(found, [(None, 5.0), (Some(&KafkaString::from("10.0.0.1")), 2.0)]);
    }
}
