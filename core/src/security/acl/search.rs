//! Finds the ACLs of many filters, without comparing each filter with each ACL.
//!
//! One pass sorts the ACLs by the resource names, principals and hosts that the filters mention. A filter then reads
//! only the shortest of its lists.

use std::collections::BTreeMap;

use super::WILDCARD;
use super::codes::PatternType;
use super::entry::{Acl, AclFilter};
use super::store::Acls;
use crate::base::Uuid;
use crate::compact::CompactSort;
use crate::limits::ACL_COMPARISON_BYTES;

type Entry<'a> = (Uuid, &'a Acl);

/// An index for the filters of one request.
#[derive(Default)]
pub struct AclSearch<'a> {
    all: Vec<Entry<'a>>,
    /// The prefixes and wildcards, which also match other names than their own.
    broad: Vec<Entry<'a>>,
    /// By resource name, by principal and by host.
    by_text: [BTreeMap<&'a str, Vec<Entry<'a>>>; 3],
}

impl<'a> AclSearch<'a> {
    #[must_use]
    pub fn new(acls: &'a Acls, filters: &'a [AclFilter]) -> Self {
        let mut search = Self::default();
        for filter in filters {
            for (lists, text) in search.by_text.iter_mut().zip(texts(filter)) {
                lists.extend(text.map(|text| (text, Vec::new())));
            }
        }
        for (id, acl) in acls.iter() {
            let entry = (id, &**acl);
            search.all.push(entry);
            if acl.pattern_type == PatternType::PREFIXED || acl.resource_name == WILDCARD {
                search.broad.push(entry);
            }
            for (lists, text) in search.by_text.iter_mut().zip([&acl.resource_name, &acl.principal, &acl.host]) {
                if let Some(list) = lists.get_mut(text.as_str()) {
                    list.push(entry);
                }
            }
        }
        search
    }

    /// The comparisons that [`select`](Self::select) makes.
    #[must_use]
    pub fn cost(&self, filter: &AclFilter) -> usize {
        let bytes: usize = texts(filter).into_iter().flatten().map(str::len).sum();
        let (own, broad) = self.candidates(filter);
        (own.len() + broad.len()) * (1 + bytes / ACL_COMPARISON_BYTES)
    }

    /// The ACLs that a filter selects, in the order of their ids.
    #[must_use]
    pub fn select(&self, filter: &AclFilter) -> Vec<Entry<'a>> {
        let (own, broad) = self.candidates(filter);
        let mut selected: Vec<_> = own.iter().chain(broad).copied().filter(|(_, acl)| filter.selects(acl)).collect();
        if !broad.is_empty() {
            selected.compact_sort_by_key(|(id, _)| *id);
            selected.dedup_by_key(|(id, _)| *id);
        }
        selected
    }

    fn candidates(&self, filter: &AclFilter) -> (&[Entry<'a>], &[Entry<'a>]) {
        let none: &[Entry<'a>] = &[];
        let beside_name = if filter.pattern_type == PatternType::MATCH { self.broad.as_slice() } else { none };
        let choices = self.by_text.iter().zip(texts(filter)).zip([beside_name, none, none]);
        let choices = choices.filter_map(|((lists, text), broad)| Some((lists.get(text?)?.as_slice(), broad)));
        choices.min_by_key(|(own, broad)| own.len() + broad.len()).unwrap_or((&self.all, none))
    }
}

fn texts(filter: &AclFilter) -> [Option<&str>; 3] {
    [filter.resource_name.as_deref(), filter.principal.as_deref(), filter.host.as_deref()]
}
