//! Access control lists: who may do what with which topic, group or other resource.
//!
//! The rules are those of Kafka's `StandardAuthorizer`. [`Acls`] holds what the metadata log says and finds the ACLs of a
//! resource; [`AclRules`] decides. A Deny wins over every Allow, however specific that one is. An Allow to read, write,
//! delete or alter something implies that one may describe it; a Deny implies nothing.
#![deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::cast_possible_truncation)]

mod address_range;
mod codes;
mod decision;
mod entry;
mod store;

pub use codes::{Operation, PatternType, Permission, ResourceType};
pub use decision::{AclRules, Client, Rule};
pub use entry::{Acl, AclFilter, CLUSTER_NAME};
pub use store::Acls;

/// The principal of ACLs that hold for every user, those who have not logged in too.
const EVERY_USER: &str = "User:*";
/// The host, or the name of a literal pattern, that stands for all of them.
const WILDCARD: &str = "*";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
