//! Decisions against a naive model, which reads the rules off a plain list.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::base::Uuid;
use crate::protocol::KafkaString;
use crate::security::Principal;

/// The rules, word for word, on a list.
struct Model<'a> {
    acls: &'a [Acl],
    rules: &'a AclRules,
    user: &'a str,
    host: &'a str,
}

impl Model<'_> {
    fn fits(acl: &Acl, name: &str) -> bool {
        match acl.pattern_type {
            PatternType::LITERAL => *acl.resource_name == *name || *acl.resource_name == *"*",
            _ => name.starts_with(&*acl.resource_name),
        }
    }

    fn is_mine(&self, acl: &Acl) -> bool {
        (*acl.principal == *self.user || *acl.principal == *"User:*") && (*acl.host == *"*" || *acl.host == *self.host)
    }

    fn may(&self, operation: Operation, name: &str) -> bool {
        let about: Vec<&Acl> = self.acls.iter().filter(|acl| Self::fits(acl, name)).collect();
        let mine: Vec<&&Acl> = about.iter().filter(|acl| self.is_mine(acl)).collect();
        let implying: &[Operation] = match operation {
            Operation::DESCRIBE => &[Operation::READ, Operation::WRITE, Operation::DELETE, Operation::ALTER],
            Operation::DESCRIBE_CONFIGS => &[Operation::ALTER_CONFIGS],
            _ => &[],
        };
        let says = |acl: &Acl, permission| {
            acl.permission == permission && [operation, Operation::ALL].contains(&acl.operation)
        };
        let allows = |acl: &Acl| {
            says(acl, Permission::ALLOW) || acl.permission == Permission::ALLOW && implying.contains(&acl.operation)
        };
        self.rules.super_users.contains(self.user)
            || !mine.iter().any(|acl| says(acl, Permission::DENY))
                && (mine.iter().any(|acl| allows(acl)) || about.is_empty() && self.rules.allows_without_acl)
    }

    fn may_any(&self, operation: Operation) -> bool {
        let mine = |permission| {
            let of_operation = |acl: &&Acl| [operation, Operation::ALL].contains(&acl.operation);
            self.acls.iter().filter(move |acl| acl.permission == permission && self.is_mine(acl)).filter(of_operation)
        };
        let is_wildcard = |acl: &Acl| acl.pattern_type == PatternType::LITERAL && *acl.resource_name == *"*";
        let is_covered = |allow: &Acl| {
            mine(Permission::DENY).any(|deny| match deny.pattern_type {
                PatternType::PREFIXED => allow.resource_name.starts_with(&*deny.resource_name),
                other => allow.pattern_type == other && allow.resource_name == deny.resource_name,
            })
        };
        self.may(operation, "hardcode")
            || !mine(Permission::DENY).any(is_wildcard)
                && mine(Permission::ALLOW).any(|allow| is_wildcard(allow) || !is_covered(allow))
    }
}

fn acls() -> impl Strategy<Value = Acl> {
    let names = prop::sample::select(vec!["*", "a", "ab", "abc", "abd", "b", "ä", "aä", "hard", "hardcode"]);
    let principals = prop::sample::select(vec!["User:me", "User:*", "User:you", "Group:me"]);
    let hosts = prop::sample::select(vec!["*", "*", "127.0.0.1", "10.0.0.1"]);
    let operations = prop::sample::select(vec![2, 3, 4, 7, 8, 10, 11]);
    (names, 3i8..=4, principals, hosts, operations, 2i8..=3).prop_map(|parts| {
        let (name, pattern_type, principal, host, operation, permission) = parts;
        Acl {
            resource_type: ResourceType::TOPIC,
            resource_name: name.into(),
            pattern_type: PatternType(pattern_type),
            principal: principal.into(),
            host: host.into(),
            operation: Operation(operation),
            permission: Permission(permission),
        }
    })
}

proptest! {
    #[test]
    fn decides_as_the_naive_model(
        steps in prop::collection::vec((0u8..12, prop::option::weighted(0.8, acls())), 0..24),
        allows_without_acl: bool,
    ) {
        let mut known = Acls::default();
        let mut model = std::collections::BTreeMap::new();
        for (id, acl) in steps {
            match acl {
                Some(acl) => {
                    known.insert(Uuid([id; 16]), acl.clone());
                    model.insert(id, acl);
                }
                None => prop_assert_eq!(known.remove(Uuid([id; 16])), model.remove(&id).map(Arc::new)),
            }
        }
        let list: Vec<Acl> = model.into_values().collect();
        prop_assert_eq!(known.len(), list.len());
        prop_assert!(list.iter().all(|acl| known.contains(acl)));
        let rules = AclRules { super_users: ["User:root".to_owned()].into(), allows_without_acl };
        for user in ["me", "you", "root"] {
            let client = Client::new(&Principal::user(user.into()), IpAddr::from([127, 0, 0, 1]));
            let model = Model { acls: &list, rules: &rules, user: client.principal(), host: "127.0.0.1" };
            for operation in [3, 4, 7, 8, 10].map(Operation) {
                for name in ["*", "a", "ab", "abc", "abcd", "abb", "ac", "aäb", "å", "b", "c", "hardcode", ""] {
                    let rule = rules.decide(&known, &client, operation, ResourceType::TOPIC, name);
                    prop_assert_eq!(rule.allows(), model.may(operation, name), "{} {} {}: {}", user, operation, name, rule);
                    let group = rules.decide(&known, &client, operation, ResourceType::GROUP, name);
                    prop_assert_eq!(group.allows(), user == "root" || allows_without_acl);
                }
                let any = rules.allows_any(&known, &client, operation, ResourceType::TOPIC);
                prop_assert_eq!(any, model.may_any(operation), "{} {}", user, operation);
            }
        }
    }
}

#[test]
fn filters_select_as_in_kafka() {
    let acl = |name: &'static str, pattern_type| Acl {
        resource_type: ResourceType::TOPIC,
        resource_name: name.into(),
        pattern_type,
        principal: "User:a".into(),
        host: "*".into(),
        operation: Operation::READ,
        permission: Permission::ALLOW,
    };
    let (literal, prefixed) = (PatternType::LITERAL, PatternType::PREFIXED);
    let stored = [acl("ab", literal), acl("*", literal), acl("a", prefixed), acl("ab", prefixed), acl("*", prefixed)];
    let any = AclFilter {
        resource_type: ResourceType::ANY,
        resource_name: None,
        pattern_type: PatternType::ANY,
        principal: None,
        host: None,
        operation: Operation::ANY,
        permission: Permission::ANY,
    };
    let selected = |filter: &AclFilter| -> Vec<usize> {
        let all = stored.iter().enumerate();
        all.filter(|(_, acl)| filter.selects(acl)).map(|(index, _)| index).collect()
    };
    let named =
        |name: &'static str, pattern_type| AclFilter { resource_name: Some(name.into()), pattern_type, ..any.clone() };
    for (filter, expected) in [
        (any.clone(), vec![0, 1, 2, 3, 4]),
        (AclFilter { pattern_type: PatternType::MATCH, ..any.clone() }, vec![0, 1, 2, 3, 4]),
        (AclFilter { pattern_type: prefixed, ..any.clone() }, vec![2, 3, 4]),
        (named("ab", PatternType::ANY), vec![0, 3]),
        (named("ab", literal), vec![0]),
        (named("ab", prefixed), vec![3]),
        (named("ab", PatternType::MATCH), vec![0, 1, 2, 3]),
        (named("*", PatternType::ANY), vec![1, 4]),
        (AclFilter { principal: Some("User:*".into()), ..any.clone() }, vec![]),
        (AclFilter { host: Some("*".into()), ..any.clone() }, vec![0, 1, 2, 3, 4]),
        (AclFilter { operation: Operation::ALL, ..any.clone() }, vec![]),
        (AclFilter { permission: Permission::DENY, ..any.clone() }, vec![]),
        (AclFilter { resource_type: ResourceType::GROUP, ..any.clone() }, vec![]),
    ] {
        assert_eq!(selected(&filter), expected, "{filter:?}");
        assert_eq!(filter.check(), Ok(()));
    }
    assert!(AclFilter { operation: Operation(0), ..any.clone() }.check().is_err());
    assert!(AclFilter { pattern_type: PatternType(9), ..any }.check().is_err());
}

#[test]
fn only_what_can_mean_something_is_added() {
    let good = Acl {
        resource_type: ResourceType::CLUSTER,
        resource_name: CLUSTER_NAME.into(),
        pattern_type: PatternType::LITERAL,
        principal: "User:".into(),
        host: "*".into(),
        operation: Operation::READ,
        permission: Permission::DENY,
    };
    assert_eq!(good.check(), Ok(()), "as in Kafka, though it makes no sense");
    let text = |text: &'static str| KafkaString::from(text);
    for (wrong, message) in [
        (Acl { resource_type: ResourceType::ANY, ..good.clone() }, "Invalid resourceType ANY"),
        (Acl { resource_type: ResourceType(8), ..good.clone() }, "Invalid resourceType UNKNOWN"),
        (Acl { pattern_type: PatternType::MATCH, ..good.clone() }, "Invalid patternType MATCH"),
        (Acl { operation: Operation::ANY, ..good.clone() }, "Invalid operation ANY"),
        (Acl { permission: Permission::ANY, ..good.clone() }, "Invalid permissionType ANY"),
        (
            Acl { resource_name: text("other"), ..good.clone() },
            "The only valid name for the CLUSTER resource is kafka-cluster",
        ),
        (
            Acl { resource_type: ResourceType::TOPIC, resource_name: text(""), ..good.clone() },
            "Invalid empty resource name",
        ),
        (Acl { principal: text("me"), ..good.clone() }, "Could not parse principal from `me`"),
    ] {
        let error = wrong.check().unwrap_err();
        assert!(error.message.starts_with(message), "{error}");
    }
}

#[test]
fn addresses_are_compared_as_java_writes_them() {
    let me = Principal::anonymous();
    for (address, text) in [
        (IpAddr::from([10, 0, 0, 1]), "10.0.0.1"),
        (IpAddr::from(Ipv6Addr::LOCALHOST), "0:0:0:0:0:0:0:1"),
        (IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, 0xa]), "2001:db8:0:0:0:0:0:a"),
        (IpAddr::from([0, 0, 0, 0, 0, 0xffff, 0x0a00, 1]), "10.0.0.1"),
    ] {
        assert_eq!(Client::new(&me, address).host(), text);
    }
}

#[test]
fn rules_read_as_in_kafkas_log() {
    let acl = Acl {
        resource_type: ResourceType::TRANSACTIONAL_ID,
        resource_name: "t".into(),
        pattern_type: PatternType::LITERAL,
        principal: "User:a".into(),
        host: "*".into(),
        operation: Operation::WRITE,
        permission: Permission::DENY,
    };
    assert_eq!(
        Rule::Acl(&acl).to_string(),
        "MatchingAcl(acl=StandardAcl(resourceType=TRANSACTIONAL_ID, resourceName=t, patternType=LITERAL, \
         principal=User:a, host=*, operation=WRITE, permissionType=DENY))"
    );
}
