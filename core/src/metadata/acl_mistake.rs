//! Finds ACLs that brokers would store, but that match nobody. A Deny of that kind protects nothing.
//!
//! The command and the console refuse them. CreateAcls takes them, as in Kafka.

use std::net::IpAddr;

use super::{METADATA_VERSION_WITH_ADDRESS_RANGES, TopicNameError, check_topic_name};
use crate::security::acl::{Acl, AddressRange, Operation, PatternType, ResourceType, WILDCARD, host_text};

/// Why an ACL would have no effect. Each text says how to write it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AclMistake {
    #[error("the principal `{given}` matches nobody; write {right}")]
    Principal { given: String, right: String },
    #[error("the host `{given}` matches no client; write {right}")]
    Host { given: String, right: String },
    #[error(
        "the range `{0}` matches no client until metadata.version is {METADATA_VERSION_WITH_ADDRESS_RANGES} (4.4-IV1) \
         or higher; raise it, or name each address"
    )]
    Range(String),
    #[error("`*` is no wildcard in `{given}`; write {right}")]
    Wildcard { given: String, right: String },
    #[error("`{0}` matches no topic; a topic's name has at most 249 letters, digits, `.`, `_` and `-`")]
    Topic(String),
    #[error("{0} is no operation on a resource of type {1}; choose ALL, {known}", known = .1.operation_names())]
    Operation(Operation, ResourceType),
}

impl Acl {
    /// Checks that it can apply to a request, in a cluster with this `metadata.version`.
    ///
    /// # Errors
    /// The first part that matches nothing.
    pub fn check_spelling(&self, metadata_version: i16) -> Result<(), AclMistake> {
        if let Some(right) = right_principal(&self.principal) {
            return Err(AclMistake::Principal { given: self.principal.to_string(), right });
        }
        if AddressRange::parse(&self.host).is_some() {
            if metadata_version < METADATA_VERSION_WITH_ADDRESS_RANGES {
                return Err(AclMistake::Range(self.host.to_string()));
            }
        } else if let Some(right) = right_host(&self.host) {
            return Err(AclMistake::Host { given: self.host.to_string(), right });
        }
        if !self.resource_type.has_operation(self.operation) {
            return Err(AclMistake::Operation(self.operation, self.resource_type));
        }
        self.check_name()
    }

    fn check_name(&self) -> Result<(), AclMistake> {
        let name = self.resource_name.as_str();
        let is_literal = self.pattern_type == PatternType::LITERAL;
        if let Some(prefix) = name.strip_suffix(WILDCARD) {
            let right = match prefix {
                "" if is_literal => return Ok(()),
                "" => "`*` with the pattern type literal".to_owned(),
                _ => format!("`{prefix}` with the pattern type prefixed"),
            };
            return Err(AclMistake::Wildcard { given: name.to_owned(), right });
        }
        let is_topic_name = match check_topic_name(name) {
            Err(TopicNameError::Dots(_)) => !is_literal,
            checked => checked.is_ok(),
        };
        if self.resource_type == ResourceType::TOPIC && !is_topic_name {
            return Err(AclMistake::Topic(name.to_owned()));
        }
        Ok(())
    }
}

/// The spelling that was probably meant, if this one is wrong.
fn right_principal(principal: &str) -> Option<String> {
    let name = principal.split_once(':').map_or(principal, |(_, name)| name).trim();
    let name = name.strip_prefix("User:").unwrap_or(name);
    if name.is_empty() || (name != WILDCARD && name.ends_with(WILDCARD)) {
        return Some("User:NAME with a whole name, or User:* for all users".to_owned());
    }
    // The subject of a certificate is compared in the form of RFC 2253.
    if name.contains('=') && name.replace("\\,", "").contains(", ") {
        return Some("it without spaces between its parts, as in User:CN=ops,O=example".to_owned());
    }
    Some(format!("User:{name}")).filter(|right| right != principal)
}

/// The same for a host that is no range.
fn right_host(host: &str) -> Option<String> {
    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        _ if host == WILDCARD => None,
        Ok(address) if address.is_unspecified() => Some("* for all addresses".to_owned()),
        Ok(address) => Some(host_text(address)).filter(|right| right != host),
        Err(_) if host == "localhost" => Some("127.0.0.1, and 0:0:0:0:0:0:0:1 for IPv6".to_owned()),
        Err(_) => Some("its IP address, such as 192.0.2.7, or * for all addresses".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::KafkaString;
    use crate::security::acl::Permission;

    const WITH_RANGES: i16 = METADATA_VERSION_WITH_ADDRESS_RANGES;

    fn deny(principal: &str, host: &str, name: &str, pattern_type: PatternType) -> Acl {
        Acl {
            resource_type: ResourceType::TOPIC,
            resource_name: KafkaString::copied(name),
            pattern_type,
            principal: KafkaString::copied(principal),
            host: KafkaString::copied(host),
            operation: Operation::READ,
            permission: Permission::DENY,
        }
    }

    fn of_user(principal: &str) -> Acl {
        deny(principal, "*", "t", PatternType::LITERAL)
    }

    fn of_host(host: &str) -> Acl {
        deny("User:a", host, "t", PatternType::LITERAL)
    }

    #[test]
    fn a_mistake_is_named_with_the_right_spelling() {
        let of_name = |name, pattern| deny("User:a", "*", name, pattern);
        for (acl, advice) in [
            (of_user("alice"), "write User:alice"),
            (of_user("user:alice"), "write User:alice"),
            (of_user("User: alice"), "write User:alice"),
            (of_user("User:User:alice"), "write User:alice"),
            (of_user("User:"), "User:* for all"),
            (of_user("User:ali*"), "a whole name"),
            (of_user("User:CN=a, O=b"), "without spaces"),
            (of_host("localhost"), "write 127.0.0.1"),
            (of_host("not a host"), "its IP address"),
            (of_host("10.0.0.*"), "its IP address"),
            (of_host("10.0.0.0/33"), "its IP address"),
            (of_host("0.0.0.0"), "write *"),
            (of_host("::1"), "write 0:0:0:0:0:0:0:1"),
            (of_host("::ffff:10.0.0.7"), "write 10.0.0.7"),
            (of_name("sec*", PatternType::PREFIXED), "`sec` with the pattern type prefixed"),
            (of_name("sec*", PatternType::LITERAL), "`sec` with the pattern type prefixed"),
            (of_name("*", PatternType::PREFIXED), "pattern type literal"),
            (of_name("a,b", PatternType::LITERAL), "matches no topic"),
            (Acl { operation: Operation::CLUSTER_ACTION, ..of_user("User:a") }, "choose ALL, READ, WRITE"),
        ] {
            let said = acl.check_spelling(WITH_RANGES).err().map(|mistake| mistake.to_string());
            assert!(said.as_ref().is_some_and(|said| said.contains(advice)), "{acl}: {said:?}");
        }
        let range = of_host("10.0.0.0/8").check_spelling(WITH_RANGES - 1);
        assert_eq!(range, Err(AclMistake::Range("10.0.0.0/8".to_owned())));
    }

    #[test]
    fn unusual_acls_that_can_match_pass() {
        for acl in [
            of_user("User:*"),
            of_user("User:a b:c"),
            of_user("User:CN=*.example.org,O=Example\\, Inc."),
            of_host("2001:db8:0:0:0:0:0:7"),
            of_host("10.0.0.0/8"),
            deny("User:a", "10.0.0.7", "*", PatternType::LITERAL),
            deny("User:a", "*", ".", PatternType::PREFIXED),
            Acl { resource_type: ResourceType::GROUP, ..deny("User:a", "*", "my *group", PatternType::LITERAL) },
        ] {
            assert_eq!(acl.check_spelling(WITH_RANGES), Ok(()), "{acl}");
        }
    }
}
