//! The clients that a quota is for.

use crate::protocol::KafkaString;

/// Kafka's names of the types, as requests and records have them.
const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const IP: &str = "ip";

/// The name of a client in one respect.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EntityName {
    /// All that have no quota under their own name.
    Default,
    /// One name.
    Name(KafkaString),
}

/// The clients that a quota is for: those with a name of each type that is here.
///
/// Addresses stand alone, and therefore sort before all others.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaEntity {
    /// As whom they have logged in.
    pub user: Option<EntityName>,
    /// What they call themselves.
    pub client_id: Option<EntityName>,
    /// Where they are.
    pub ip: Option<EntityName>,
}

/// A type of entity that Kafka does not have.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Unhandled client quota entity type: {0}")]
pub struct UnknownEntityType(pub KafkaString);

impl QuotaEntity {
    /// The entity with these types and names; a name that is null is the default. Copies the text.
    ///
    /// # Errors
    /// A type that there is not.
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
