//! The arguments of kafka-acls.sh that select resources, principals and operations, and their expansion into ACLs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use clap::{Args, ValueEnum};
use corelane_core::compact::CompactCollect;
use corelane_core::security::acl::{CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};

use crate::support::failure::Failure;
use crate::support::value_error::ValueError;

/// One resource, or those that a pattern selects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Resource {
    pub(crate) kind: ResourceType,
    pub(crate) name: String,
    pub(crate) pattern: PatternType,
}

/// As Kafka's tools print it.
impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, name, pattern } = self;
        write!(f, "ResourcePattern(resourceType={kind}, name={name}, patternType={pattern})")
    }
}

/// An access control entry: allows or denies an operation to a principal on a host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Entry {
    pub(crate) principal: String,
    pub(crate) host: String,
    pub(crate) operation: Operation,
    pub(crate) permission: Permission,
}

/// As Kafka's tools print it.
impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { principal, host, operation, permission } = self;
        write!(f, "(principal={principal}, host={host}, operation={operation}, permissionType={permission})")
    }
}

/// In a filter, an empty set of entries selects all ACLs of the resource.
pub(crate) type AclsByResource = BTreeMap<Resource, BTreeSet<Entry>>;

/// How names are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Pattern {
    /// The exact name; `*` matches every name.
    Literal,
    /// A prefix of the name.
    Prefixed,
    /// For list and remove: literal or prefixed.
    Any,
    /// For list and remove: all ACLs that apply to a resource of this name.
    Match,
}

/// The resources that ACLs are about.
#[derive(Args, Clone, Debug)]
pub(crate) struct Resources {
    /// A topic, or `*` for all. This and the following may be given several times.
    #[arg(long, value_name = "TOPIC")]
    topic: Vec<String>,
    /// A group.
    #[arg(long, value_name = "GROUP")]
    group: Vec<String>,
    /// A transactional id.
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// The cluster as a whole.
    #[arg(long)]
    cluster: bool,
    /// A delegation token.
    #[arg(long, value_name = "ID")]
    delegation_token: Vec<String>,
    /// A user for whom others may create delegation tokens.
    #[arg(long, value_name = "PRINCIPAL")]
    user_principal: Vec<String>,
    /// How names are compared.
    #[arg(long, value_enum, ignore_case = true, value_name = "PATTERN", default_value = "literal")]
    resource_pattern_type: Pattern,
}

/// The principals, hosts and operations of ACLs.
#[derive(Args, Clone, Debug)]
pub(crate) struct Rights {
    /// A principal to allow, such as User:alice, or User:* for all. This and the following may be given several times.
    #[arg(long, value_name = "PRINCIPAL", value_parser = parse_principal)]
    allow_principal: Vec<String>,
    /// The host that the principals are allowed from [default: *].
    #[arg(long, value_name = "ADDRESS", requires = "allow_principal")]
    allow_host: Vec<String>,
    /// A principal to deny. A denial overrides any ACL that allows.
    #[arg(long, value_name = "PRINCIPAL", value_parser = parse_principal)]
    deny_principal: Vec<String>,
    /// The host that the principals are denied from [default: *].
    #[arg(long, value_name = "ADDRESS", requires = "deny_principal")]
    deny_host: Vec<String>,
    /// The operation to allow or deny, such as Read, Write or DescribeConfigs [default: All].
    #[arg(long, value_name = "OPERATION", value_parser = parse_operation)]
    operation: Vec<Operation>,
    /// A producer's operations: write, describe and create the topic, and write with the transactional id.
    #[arg(long, requires = "topic", conflicts_with_all = ["operation", "deny_principal", "deny_host"])]
    producer: bool,
    /// With --producer: allow idempotent writes on the cluster, which brokers before Kafka 2.8 require.
    #[arg(long, requires = "producer")]
    idempotent: bool,
    /// A consumer's operations: read and describe the topic, and read the group.
    #[arg(long, requires_all = ["topic", "group"], conflicts_with_all = ["operation", "deny_principal", "deny_host"])]
    consumer: bool,
}

fn parse_principal(text: &str) -> Result<String, ValueError> {
    match text.trim().split_once(':') {
        Some((kind, _)) if !kind.is_empty() => Ok(text.trim().to_owned()),
        _ => Err(ValueError::PrincipalWithoutType(text.to_owned())),
    }
}

/// Accepts both `DescribeConfigs` and `DESCRIBE_CONFIGS`.
fn parse_operation(text: &str) -> Result<Operation, ValueError> {
    let plain = |text: &str| text.trim().replace(['_', '-'], "").to_uppercase();
    let mut all = (Operation::ALL.0..=Operation::TWO_PHASE_COMMIT.0).map(Operation);
    all.find(|operation| plain(&operation.to_string()) == plain(text)).ok_or(ValueError::Expected(
        "one of All, Read, Write, Create, Delete, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, \
         IdempotentWrite, CreateTokens, DescribeTokens and TwoPhaseCommit",
    ))
}

impl Resources {
    pub(crate) fn all(&self) -> BTreeSet<Resource> {
        let pattern = match self.resource_pattern_type {
            Pattern::Literal => PatternType::LITERAL,
            Pattern::Prefixed => PatternType::PREFIXED,
            Pattern::Any => PatternType::ANY,
            Pattern::Match => PatternType::MATCH,
        };
        let named = [
            (ResourceType::TOPIC, &self.topic),
            (ResourceType::GROUP, &self.group),
            (ResourceType::TRANSACTIONAL_ID, &self.transactional_id),
            (ResourceType::DELEGATION_TOKEN, &self.delegation_token),
            (ResourceType::USER, &self.user_principal),
        ];
        let named = named.into_iter().flat_map(|(kind, names)| {
            names.iter().map(move |name| Resource { kind, name: name.trim().to_owned(), pattern })
        });
        named.chain(self.cluster.then(cluster)).collect_set()
    }

    /// Only literal and prefixed patterns can be stored. The others are filters.
    pub(super) fn are_storable(&self) -> bool {
        matches!(self.resource_pattern_type, Pattern::Literal | Pattern::Prefixed)
    }
}

/// The only resource of its type.
fn cluster() -> Resource {
    Resource { kind: ResourceType::CLUSTER, name: CLUSTER_NAME.to_owned(), pattern: PatternType::LITERAL }
}

impl Rights {
    pub(super) fn has_principals(&self) -> bool {
        !self.allow_principal.is_empty() || !self.deny_principal.is_empty()
    }

    /// Expands the arguments into ACLs on these resources.
    pub(crate) fn on(&self, resources: &Resources) -> Result<AclsByResource, Failure> {
        let all = resources.all();
        if all.is_empty() {
            return Err(Failure::of_usage(
                "say what it is about: --topic, --group, --transactional-id, --cluster, --delegation-token or \
                 --user-principal",
            ));
        }
        let mut wanted = AclsByResource::new();
        let mut add = |resource: &Resource, operations: &[Operation]| {
            wanted.entry(resource.clone()).or_default().extend(self.entries(operations));
        };
        for resource in &all {
            if self.producer {
                match resource.kind {
                    ResourceType::TOPIC => add(resource, &[Operation::WRITE, Operation::DESCRIBE, Operation::CREATE]),
                    ResourceType::TRANSACTIONAL_ID => add(resource, &[Operation::WRITE, Operation::DESCRIBE]),
                    _ => {}
                }
            }
            if self.consumer {
                match resource.kind {
                    ResourceType::TOPIC => add(resource, &[Operation::READ, Operation::DESCRIBE]),
                    ResourceType::GROUP => add(resource, &[Operation::READ]),
                    _ => {}
                }
            }
            if !self.producer && !self.consumer {
                add(resource, if self.operation.is_empty() { &[Operation::ALL] } else { &self.operation });
            }
        }
        if self.idempotent {
            add(&cluster(), &[Operation::IDEMPOTENT_WRITE]);
        }
        wanted.iter().try_for_each(|(resource, entries)| check_operations(resource.kind, entries))?;
        Ok(wanted)
    }

    fn entries(&self, operations: &[Operation]) -> BTreeSet<Entry> {
        let mut entries = BTreeSet::new();
        let everywhere = ["*".to_owned()];
        for (principals, hosts, permission) in [
            (&self.allow_principal, &self.allow_host, Permission::ALLOW),
            (&self.deny_principal, &self.deny_host, Permission::DENY),
        ] {
            let hosts = if hosts.is_empty() { &everywhere[..] } else { hosts };
            for (principal, host) in principals.iter().flat_map(|each| hosts.iter().map(move |host| (each, host))) {
                entries.extend(operations.iter().map(|operation| Entry {
                    principal: principal.clone(),
                    host: host.trim().to_owned(),
                    operation: *operation,
                    permission,
                }));
            }
        }
        entries
    }
}

fn check_operations(kind: ResourceType, entries: &BTreeSet<Entry>) -> Result<(), Failure> {
    match entries.iter().find(|entry| !kind.has_operation(entry.operation)) {
        None => Ok(()),
        Some(entry) => {
            let text = format!("{} is no operation on a resource of type {kind}", entry.operation);
            Err(Failure::of_usage(text).remedy(format!("There are ALL, {}.", kind.operation_names())))
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        resources: Resources,
        #[command(flatten)]
        rights: Rights,
    }

    fn entries(line: &str) -> Result<Vec<String>, String> {
        let line = Line::try_parse_from(line.split(' ')).map_err(|error| error.to_string())?;
        let wanted = line.rights.on(&line.resources).map_err(|failure| failure.to_string())?;
        let entry = |resource: &Resource, entry: &Entry| {
            format!("{}:{} {} {}", resource.kind, resource.name, entry.principal, entry.operation)
        };
        Ok(wanted.iter().flat_map(|(resource, all)| all.iter().map(|each| entry(resource, each))).collect())
    }

    #[test]
    fn roles_are_the_rights_that_they_need() {
        let both = "x --producer --consumer --topic t --group g --transactional-id i --allow-principal User:a";
        let expected = [
            "TOPIC:t User:a READ",
            "TOPIC:t User:a WRITE",
            "TOPIC:t User:a CREATE",
            "TOPIC:t User:a DESCRIBE",
            "GROUP:g User:a READ",
            "TRANSACTIONAL_ID:i User:a WRITE",
            "TRANSACTIONAL_ID:i User:a DESCRIBE",
        ];
        assert_eq!(entries(both).unwrap(), expected);
        let idempotent = entries("x --producer --idempotent --topic t --allow-principal User:a").unwrap();
        assert_eq!(idempotent.last().unwrap(), "CLUSTER:kafka-cluster User:a IDEMPOTENT_WRITE");
        assert_eq!(entries("x --cluster --deny-principal User:*").unwrap(), ["CLUSTER:kafka-cluster User:* ALL"]);
        assert_eq!(entries("x --topic t").unwrap(), [""; 0]);
    }

    #[test]
    fn what_makes_no_sense_is_refused() {
        for (line, part) in [
            ("x --allow-principal User:a", "say what it is about"),
            ("x --topic t --allow-principal a", "User:a"),
            ("x --topic t --allow-principal User:a --operation Fly", "one of All"),
            ("x --topic t --allow-principal User:a --operation cluster_action", "no operation on"),
            ("x --consumer --topic t --allow-principal User:a", "--group"),
            ("x --topic t --producer --operation Read --allow-principal User:a", "--operation"),
        ] {
            let said = entries(line).unwrap_err();
            assert!(said.contains(part), "{line}: {said}");
        }
    }
}
