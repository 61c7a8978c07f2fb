//! Authorization decisions, each with the rule that led to it.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use super::address_range::AddressRange;
use super::codes::{Operation, Permission, ResourceType};
use super::entry::Acl;
use super::store::{Acls, OfPattern};
use super::{EVERY_USER, WILDCARD};
use crate::security::Principal;

/// The broker's authorization settings, which apply in addition to the ACLs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AclRules {
    /// Principals that may do everything, as `User:admin` (`super.users`).
    pub super_users: BTreeSet<String>,
    /// Resources without any ACL are open to everybody (`allow.everyone.if.no.acl.found`).
    pub allows_without_acl: bool,
}

/// The client of a request to authorize.
#[derive(Debug)]
pub struct Client {
    principal: String,
    address: IpAddr,
    /// The address as text. It is formatted lazily, because few ACLs name a host.
    host: OnceCell<String>,
}

/// The reason for a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule<'a> {
    /// A super user may do everything.
    SuperUser,
    /// No ACL is about the resource, and the settings allow that.
    DefaultAllow,
    /// No ACL allows it.
    DefaultDeny,
    /// This one allows or denies it.
    Acl(&'a Acl),
}

impl Rule<'_> {
    #[must_use]
    pub fn allows(&self) -> bool {
        match self {
            Self::SuperUser | Self::DefaultAllow => true,
            Self::DefaultDeny => false,
            Self::Acl(acl) => acl.permission == Permission::ALLOW,
        }
    }
}

/// As Kafka writes it into its log.
impl fmt::Display for Rule<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SuperUser => f.write_str("SuperUser"),
            Self::DefaultAllow => f.write_str("DefaultAllow"),
            Self::DefaultDeny => f.write_str("DefaultDeny"),
            Self::Acl(acl) => write!(f, "MatchingAcl(acl={acl})"),
        }
    }
}

impl Client {
    /// A client that acts as `principal` from an address.
    #[must_use]
    pub fn new(principal: &Principal, address: IpAddr) -> Self {
        Self { principal: principal.to_string(), address, host: OnceCell::new() }
    }

    /// The principal in the form that ACLs use.
    #[must_use]
    pub fn principal(&self) -> &str {
        &self.principal
    }

    /// The address in the form that ACLs use.
    pub fn host(&self) -> &str {
        self.host.get_or_init(|| host_text(self.address))
    }

    /// The ACLs of a pattern that apply to this client.
    fn acls_in<'a>(&self, of_pattern: &'a OfPattern, has_address_ranges: bool) -> impl Iterator<Item = &'a Acl> {
        let is_in_range = move |host: &str| AddressRange::parse(host).is_some_and(|range| range.contains(self.address));
        let principals = of_pattern.get(EVERY_USER).into_iter().chain(of_pattern.get(self.principal.as_str()));
        let lists = principals.flat_map(move |acls| {
            let of_address = if acls.addresses.len() > 0 { acls.addresses.get(self.host()) } else { None };
            // Few principals have ranges, and the iterator of a map is large.
            let mut of_ranges = Vec::new();
            if has_address_ranges && acls.ranges.len() > 0 {
                of_ranges.extend(acls.ranges.into_iter().filter(|(host, _)| is_in_range(host)).map(|(_, acls)| acls));
            }
            [&acls.any_host].into_iter().chain(of_address).chain(of_ranges)
        });
        lists.flatten().map(AsRef::as_ref)
    }
}

impl AclRules {
    /// Whether a client may do something, and why.
    #[must_use]
    pub fn decide<'a>(
        &self,
        acls: &'a Acls,
        client: &Client,
        operation: Operation,
        resource_type: ResourceType,
        name: &'a str,
    ) -> Rule<'a> {
        if self.super_users.contains(&client.principal) {
            return Rule::SuperUser;
        }
        let (mut has_acls, mut allow) = (false, None);
        if let Some(patterns) = acls.patterns(resource_type) {
            for of_pattern in patterns.fitting(name) {
                has_acls = true;
                for acl in client.acls_in(of_pattern, acls.has_address_ranges).filter(|acl| acl.covers(operation)) {
                    match acl.permission {
                        Permission::DENY => return Rule::Acl(acl),
                        Permission::ALLOW => allow = Some(acl),
                        _ => {}
                    }
                }
            }
        }
        match allow {
            Some(acl) => Rule::Acl(acl),
            None if !has_acls && self.allows_without_acl => Rule::DefaultAllow,
            None => Rule::DefaultDeny,
        }
    }

    /// Whether the client may perform the operation on at least one resource of the type. An idempotent producer needs
    /// Write on some topic.
    #[must_use]
    pub fn allows_any(&self, acls: &Acls, client: &Client, operation: Operation, resource_type: ResourceType) -> bool {
        // As in Kafka, a topic of that name stands for those without ACLs of their own.
        if self.decide(acls, client, operation, resource_type, "hardcode").allows() {
            return true;
        }
        let Some(patterns) = acls.patterns(resource_type) else { return false };
        let has = |of_pattern: &OfPattern, permission: Permission| {
            let is_for_it = |acl: &Acl| acl.operation == operation || acl.operation == Operation::ALL;
            client
                .acls_in(of_pattern, acls.has_address_ranges)
                .any(|acl| acl.permission == permission && is_for_it(acl))
        };
        if let Some(all) = patterns.literal.get(WILDCARD) {
            if has(all, Permission::DENY) {
                return false;
            }
            if has(all, Permission::ALLOW) {
                return true;
            }
        }
        let is_denied = |name: &str| patterns.prefixes(name).any(|of_prefix| has(of_prefix, Permission::DENY));
        let of_names = patterns.literal.into_iter().filter(|(_, of_name)| !has(of_name, Permission::DENY));
        of_names.chain(&patterns.prefixed).any(|(name, acls)| has(acls, Permission::ALLOW) && !is_denied(name))
    }
}

/// An address as Java writes it, which is how Kafka compares it: that of an IPv6 client has all its eight groups.
pub(crate) fn host_text(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => groups(address),
    }
}

fn groups(address: Ipv6Addr) -> String {
    address.segments().map(|group| format!("{group:x}")).join(":")
}
