//! The clients that a quota is for.

use crate::protocol::KafkaString;

/// Kafka's names of the types, as requests and records have them.
const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const IP: &str = "ip";

/// A user, client id or address in a quota entity.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EntityName {
    /// Every name that has no quota of its own.
    Default,
    Name(KafkaString),
}

/// The clients that a quota applies to: those that match every field that is set.
///
/// An address is never combined with the other fields, so address entities sort first.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaEntity {
    pub user: Option<EntityName>,
    pub client_id: Option<EntityName>,
    pub ip: Option<EntityName>,
}

/// A type of entity that Kafka does not have.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Unhandled client quota entity type: {0}")]
pub struct UnknownEntityType(pub KafkaString);

impl QuotaEntity {
    /// Builds an entity from pairs of type and name, copying the names. A null name means the default.
    ///
    /// # Errors
    /// A type is unknown.
    pub fn new<'a>(
        parts: impl IntoIterator<Item = (&'a KafkaString, &'a Option<KafkaString>)>,
    ) -> Result<Self, UnknownEntityType> {
        let mut entity = Self::default();
        for (kind, name) in parts {
            let field = match &**kind {
                USER => &mut entity.user,
                CLIENT_ID => &mut entity.client_id,
                IP => &mut entity.ip,
                _ => return Err(UnknownEntityType(kind.clone())),
            };
            let named = |name: &KafkaString| EntityName::Name(KafkaString::copied(name));
            *field = Some(name.as_ref().map_or(EntityName::Default, named));
        }
        Ok(entity)
    }

    /// Its types with their names; null is the default.
    pub fn parts(&self) -> impl Iterator<Item = (KafkaString, Option<KafkaString>)> {
        let parts = [(USER, &self.user), (CLIENT_ID, &self.client_id), (IP, &self.ip)];
        let named = |name: &EntityName| match name {
            EntityName::Default => None,
            EntityName::Name(name) => Some(name.clone()),
        };
        parts.into_iter().filter_map(move |(kind, name)| Some((kind.into(), named(name.as_ref()?))))
    }
}
