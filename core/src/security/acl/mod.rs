//! Access control lists, which allow or deny a principal an operation on a resource.
//!
//! The rules are those of Kafka's `StandardAuthorizer`. [`Acls`] stores the ACLs of the metadata log and finds those of
//! a resource; [`AclRules`] decides. A Deny wins over every Allow, however specific. An Allow for Read, Write, Delete
//! or Alter implies Describe; a Deny implies nothing.
#![deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::cast_possible_truncation)]

mod address_range;
mod codes;
mod decision;
mod entry;
mod search;
mod store;

pub(crate) use address_range::AddressRange;
pub use codes::{Operation, PatternType, Permission, ResourceType};
pub(crate) use decision::host_text;
pub use decision::{AclRules, Client, Rule};
pub use entry::{Acl, AclFilter, CLUSTER_NAME};
pub use search::AclSearch;
pub use store::Acls;

/// The principal that matches every user, including anonymous ones.
const EVERY_USER: &str = "User:*";
/// The host, or the name of a literal pattern, that stands for all of them.
pub(crate) const WILDCARD: &str = "*";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
