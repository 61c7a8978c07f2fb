//! All ACLs of a cluster, indexed by resource.
//!
//! A decision reads only the patterns that match a name, and in each only the ACLs of one user and of `User:*`. So its
//! cost hardly depends on the number of topics, users and hosts. A clone shares all data with the original.

use std::ops::Bound;
use std::sync::Arc;

use super::WILDCARD;
use super::codes::{PatternType, ResourceType};
use super::entry::Acl;
use crate::base::Uuid;
use crate::protocol::KafkaString;
use crate::shared_map::{SharedMap, SmallSharedMap};

/// The ACLs of one pattern, by principal.
pub(super) type OfPattern = SharedMap<KafkaString, OfPrincipal>;

/// ACLs by the text of their host. Those of one list differ only in operation and permission.
type ByHost = SmallSharedMap<KafkaString, Vec<Arc<Acl>>>;

/// The ACLs of one pattern and one principal.
#[derive(Clone, Debug, Default)]
pub(super) struct OfPrincipal {
    pub(super) any_host: Vec<Arc<Acl>>,
    pub(super) addresses: ByHost,
    pub(super) ranges: ByHost,
}

/// The patterns of one type of resource, by name.
#[derive(Clone, Debug, Default)]
pub(super) struct Patterns {
    pub(super) literal: SharedMap<KafkaString, OfPattern>,
    pub(super) prefixed: SharedMap<KafkaString, OfPattern>,
}

/// The ACLs of a cluster.
#[derive(Clone, Debug, Default)]
pub struct Acls {
    by_id: SharedMap<Uuid, Arc<Acl>>,
    by_type: SharedMap<ResourceType, Patterns>,
    /// A host may be a range of addresses. This follows the cluster's `metadata.version`, so that a new release of the
    /// broker alone never turns a stored ACL on.
    pub has_address_ranges: bool,
}

impl Acls {
    /// Every ACL with its id, in the order of the ids.
    pub fn iter(&self) -> impl Iterator<Item = (Uuid, &Arc<Acl>)> {
        self.by_id.into_iter().map(|(id, acl)| (*id, acl))
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_id.len() == 0
    }

    #[must_use]
    pub fn get(&self, id: Uuid) -> Option<&Arc<Acl>> {
        self.by_id.get(&id)
    }

    /// Whether an ACL has this id.
    #[must_use]
    pub fn has_id(&self, id: Uuid) -> bool {
        self.by_id.get(&id).is_some()
    }

    /// Whether there is an ACL that says the same.
    #[must_use]
    pub fn contains(&self, acl: &Acl) -> bool {
        let patterns = self.by_type.get(&acl.resource_type).and_then(|patterns| patterns.of_type(acl.pattern_type));
        let of_principal = patterns.and_then(|patterns| patterns.get(&acl.resource_name)?.get(&acl.principal));
        of_principal
            .and_then(|acls| acls.of_host(&acl.host))
            .is_some_and(|acls| acls.iter().any(|known| **known == *acl))
    }

    /// Adds an ACL, and replaces one with the same id.
    pub fn insert(&mut self, id: Uuid, acl: Acl) {
        self.remove(id);
        let acl = Arc::new(acl);
        self.by_id.insert_cow(id, Arc::clone(&acl));
        let patterns = self.by_type.get_or_default_cow(acl.resource_type);
        if let Some(patterns) = patterns.of_type_mut(acl.pattern_type) {
            let of_pattern = patterns.get_or_default_cow(acl.resource_name.clone());
            of_pattern.get_or_default_cow(acl.principal.clone()).change(&acl.host, &|acls| acls.push(Arc::clone(&acl)));
        }
    }

    /// Removes the ACL of that id and returns it.
    pub fn remove(&mut self, id: Uuid) -> Option<Arc<Acl>> {
        let acl = self.by_id.remove_cow(&id)?;
        let patterns = self.by_type.get_mut_cow(&acl.resource_type)?;
        if let Some(patterns) = patterns.of_type_mut(acl.pattern_type)
            && let Some(of_pattern) = patterns.get_mut_cow(&acl.resource_name)
            && let Some(of_principal) = of_pattern.get_mut_cow(&acl.principal)
        {
            // Only this one: a log may have the same ACL under two ids.
            of_principal.change(&acl.host, &|acls| acls.retain(|known| !Arc::ptr_eq(known, &acl)));
            if of_principal.is_empty() {
                of_pattern.remove_cow(&acl.principal);
            }
            if of_pattern.len() == 0 {
                patterns.remove_cow(&acl.resource_name);
            }
        }
        Some(acl)
    }

    /// The patterns of a type of resource.
    pub(super) fn patterns(&self, resource_type: ResourceType) -> Option<&Patterns> {
        self.by_type.get(&resource_type)
    }
}

/// Compares the ACLs, and ignores the index.
impl PartialEq for Acls {
    fn eq(&self, other: &Self) -> bool {
        self.by_id == other.by_id
    }
}

impl OfPrincipal {
    fn is_empty(&self) -> bool {
        self.any_host.is_empty() && self.addresses.len() + self.ranges.len() == 0
    }

    fn of_host(&self, host: &str) -> Option<&Vec<Arc<Acl>>> {
        if host == WILDCARD { Some(&self.any_host) } else { self.addresses.get(host).or_else(|| self.ranges.get(host)) }
    }

    fn change(&mut self, host: &KafkaString, change: &dyn Fn(&mut Vec<Arc<Acl>>)) {
        if *host == WILDCARD {
            return change(&mut self.any_host);
        }
        let by_host = if host.contains('/') { &mut self.ranges } else { &mut self.addresses };
        let acls = by_host.get_or_default_cow(host.clone());
        change(acls);
        if acls.is_empty() {
            by_host.remove_cow(host);
        }
    }
}

impl Patterns {
    fn of_type(&self, pattern_type: PatternType) -> Option<&SharedMap<KafkaString, OfPattern>> {
        match pattern_type {
            PatternType::LITERAL => Some(&self.literal),
            PatternType::PREFIXED => Some(&self.prefixed),
            _ => None,
        }
    }

    fn of_type_mut(&mut self, pattern_type: PatternType) -> Option<&mut SharedMap<KafkaString, OfPattern>> {
        match pattern_type {
            PatternType::LITERAL => Some(&mut self.literal),
            PatternType::PREFIXED => Some(&mut self.prefixed),
            _ => None,
        }
    }

    /// The ACLs of every pattern that fits a name.
    pub(super) fn fitting<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a OfPattern> {
        let literal = self.literal.get(name);
        let wildcard = self.literal.get(WILDCARD).filter(|_| name != WILDCARD);
        literal.into_iter().chain(wildcard).chain(self.prefixes(name))
    }

    /// The ACLs of every prefix of a name, the longest first.
    pub(super) fn prefixes<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a OfPattern> {
        // Every prefix that is still to be found is also a prefix of `rest`.
        let mut rest = (self.prefixed.len() > 0).then_some(name);
        std::iter::from_fn(move || {
            loop {
                let up_to = (Bound::Unbounded, Bound::Included(rest?));
                let (pattern, acls) = self.prefixed.range::<str, _>(up_to).next_back()?;
                if name.starts_with(&**pattern) {
                    let shorter = pattern.char_indices().next_back().map(|(last, _)| last);
                    rest = shorter.and_then(|end| name.get(..end));
                    return Some(acls);
                }
                // The pattern is no prefix of the name. Any earlier pattern that is one is a prefix of their common
                // part.
                rest = name.get(..common_bytes(name, pattern));
            }
        })
    }
}

/// The byte length of the common prefix, in whole characters.
fn common_bytes(a: &str, b: &str) -> usize {
    let same = a.chars().zip(b.chars()).take_while(|(a, b)| a == b);
    same.map(|(same, _)| same.len_utf8()).sum()
}
