//! Finds the schema of a request among stored versions.
//!
//! Texts are compared first, which parses nothing that is stored. Only then are identities compared. A version keeps
//! the digest of its identity, so later requests do not parse it again.

use corelane_core::compact::CompactCollect;
use corelane_formats::{Equality, Format};
use ring::digest::{SHA256, digest};

use super::Api;
use super::candidate::Candidate;
use crate::error::Result;
use crate::record::SchemaValue;
use crate::state::Version;

impl<'a> Api<'a> {
    /// The versions of a subject that are, or are not, soft-deleted. The newest comes first.
    pub(super) fn newest_first(self, subject: &str, deleted: bool) -> impl Iterator<Item = &'a Version> + use<'a> {
        self.state.versions(subject).rev().filter(move |version| version.deleted == deleted)
    }

    /// The version that is closest to the candidate among those that have its schema. Of equally close ones, the first.
    pub(super) fn find(
        self,
        candidate: &Candidate,
        versions: impl Iterator<Item = &'a Version>,
    ) -> Result<Option<&'a Version>> {
        let versions: Vec<_> = versions.filter(|version| candidate.may_match(version)).collect();
        for text in candidate.texts() {
            let same = versions.iter().filter(|it| it.schema == text && it.references == candidate.value.references);
            if let Some(found) = same.filter(|it| self.state.fits_id(it)).min_by_key(|it| it.contract().count() > 0) {
                return Ok(Some(found));
            }
        }
        let (Ok(schema), false) = (&candidate.schema, versions.is_empty()) else { return Ok(None) };
        let equality = schema.equality(candidate.is_normalized);
        let identities = [Some(schema.identity(equality)), schema.identity_without_custom_options(equality)];
        for wanted in identities.iter().flatten().map(|identity| sha256(identity)) {
            let mut equal = Vec::new();
            for &version in &versions {
                if self.identity_digest(version, equality)? == Some(&wanted) && self.state.fits_id(version) {
                    if !candidate.is_normalized || schema.format() != Format::Protobuf {
                        return Ok(Some(version));
                    }
                    equal.push(version);
                }
            }
            match equal[..] {
                [] => {}
                [only] => return Ok(Some(only)),
                [first, ..] => return Ok(self.with_normalized_text(candidate, &equal)?.or(Some(first))),
            }
        }
        Ok(None)
    }

    /// Equal Protobuf versions can differ in the positions of nested messages and in the default of an enum. Both
    /// change how a record is read, and the normalized text keeps both.
    fn with_normalized_text(self, candidate: &Candidate, versions: &[&'a Version]) -> Result<Option<&'a Version>> {
        for &version in versions {
            if self.parse_stored(version)?.normalized() == candidate.value.schema {
                return Ok(Some(version));
            }
        }
        Ok(None)
    }

    fn identity_digest(self, version: &Version, equality: Equality) -> Result<Option<&[u8]>> {
        let cached = &version.identity_digests[equality as usize];
        if cached.get().is_none() {
            let parsed = self.parse_stored(version).ok();
            // A timeout must not be remembered as a schema that cannot be parsed.
            self.request.check_time()?;
            cached.get_or_init(|| parsed.map(|schema| sha256(&schema.identity(equality))));
        }
        Ok(cached.get().and_then(Option::as_deref))
    }
}

impl Candidate {
    /// The texts under which the schema may be stored, the closest first.
    pub(super) fn texts(&self) -> impl DoubleEndedIterator<Item = &str> {
        let sent = (!self.is_normalized).then_some(self.sent.as_str());
        sent.into_iter().chain([self.value.schema.as_str()]).chain(self.former_text.as_deref())
    }

    /// Whether only the client or only the readers of that version count map entries, so that it needs its own id.
    pub(super) fn has_other_indexes_than(&self, version: &SchemaValue) -> bool {
        if version.map_entries_last {
            return self.former_text.is_some();
        }
        let spells_entries = |text: &str| text.contains("option map_entry");
        self.value.map_entries_last
            && !version.is_from_confluent()
            && spells_entries(&version.schema)
            && !spells_entries(&self.sent)
            && !spells_entries(&self.value.schema)
    }

    pub(super) fn has_references_of(&self, other: &SchemaValue) -> bool {
        self.value.references.iter().collect_set() == other.references.iter().collect_set()
    }

    /// Compares everything but the text.
    fn may_match(&self, version: &Version) -> bool {
        // The classes that Avro generates carry their schema with all references spelled out.
        let is_spelled_out = self.value.references.is_empty() && self.value.type_name() == Format::Avro.name();
        version.type_name() == self.value.type_name()
            && (is_spelled_out || self.has_references_of(version))
            && self.metadata_version.is_none_or(|it| it == version.metadata_version().unwrap_or(version.version))
            && self.contract_bytes.as_ref().is_none_or(|bytes| *bytes == version.contract_bytes())
    }
}

fn sha256(text: &str) -> Vec<u8> {
    digest(&SHA256, text.as_bytes()).as_ref().to_vec()
}
