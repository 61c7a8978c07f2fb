//! The calls that list and return subjects, versions and schemas.

use std::borrow::Cow;
use std::collections::BTreeSet;

use corelane_core::compact::CompactCollect;
use corelane_formats::wire::SchemaId;
use serde::Serialize;
use serde_json::json;

use super::request::{version_number, without_context};
use super::{Api, Outcome, reply};
use crate::error::{Code, Error, Result};
use crate::record::{JsonText, Reference, SchemaValue};
use crate::state::Version;

/// A version in a response.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Description<'a> {
    subject: &'a str,
    version: i32,
    id: i32,
    guid: String,
    schema_type: &'a str,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    references: &'a [Reference],
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<&'a JsonText>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<&'a JsonText>,
    schema: Cow<'a, str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    deleted: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_id: Option<i32>,
    #[serde(rename = "ts", skip_serializing_if = "Option::is_none")]
    timestamp_ms: Option<i64>,
}

impl<'a> Description<'a> {
    fn new(value: &'a SchemaValue) -> Self {
        Self {
            subject: &value.subject,
            version: value.version,
            id: value.id,
            guid: SchemaId::Guid(value.guid()).to_string(),
            schema_type: value.type_name(),
            references: &value.references,
            metadata: value.metadata.as_ref(),
            rule_set: value.rule_set.as_ref(),
            schema: Cow::Borrowed(&value.schema),
            deleted: value.deleted,
            max_id: None,
            timestamp_ms: value.timestamp_ms,
        }
    }
}

impl<'a> Api<'a> {
    /// Finds soft-deleted schemas too, because records that were written with them remain.
    pub(super) fn by_id(self, id: &str) -> Result<&'a Version> {
        let not_found = || Code::SchemaNotFound.because(format!("Schema {id} not found"));
        let first = id.parse().ok().and_then(|id| self.state.with_id(id).next()).ok_or_else(not_found)?;
        let subject = without_context(self.request.text("subject"))?;
        let best = self.state.with_id(first.id).min_by_key(|version| (version.subject != subject, version.deleted));
        Ok(best.filter(|version| version.has_same_schema(first)).unwrap_or(first))
    }

    pub(super) fn by_guid(self, guid: &str) -> Result<&'a Version> {
        let bits = u128::from_str_radix(&guid.replace('-', ""), 16).ok();
        let found = bits.and_then(|bits| self.state.with_guid(bits.to_be_bytes()).next());
        found.ok_or_else(|| Code::SchemaNotFound.because(format!("Schema {guid} not found")))
    }

    pub(super) fn by_version(self, subject: &str, version: &str) -> Result<&'a Version> {
        self.find_version(subject, version, self.request.flag("deleted")?)
    }

    pub(super) fn find_version(self, subject: &str, version: &str, with_deleted: bool) -> Result<&'a Version> {
        let number = version_number(version)?;
        let is_visible = |version: &&Version| with_deleted || !version.deleted;
        let last = self.state.versions(subject).rfind(is_visible).ok_or_else(|| Error::subject_not_found(subject))?;
        let Some(number) = number else { return Ok(self.state.latest(subject).unwrap_or(last)) };
        let found = self.state.version(subject, number).filter(is_visible);
        found.ok_or_else(|| Code::VersionNotFound.because(format!("Version {number} not found.")))
    }

    pub(super) fn describe(self, value: &SchemaValue) -> Result<Outcome> {
        let max_id = self.request.flag("fetchMaxId")?.then_some(self.state.id_max);
        // A registration has the same response whether or not its record exists already.
        let timestamp_ms = value.timestamp_ms.filter(|_| self.request.method() == "GET");
        reply(&Description { schema: self.formatted(value)?, max_id, timestamp_ms, ..Description::new(value) })
    }

    pub(super) fn bare_schema(self, value: &SchemaValue) -> Result<Outcome> {
        Ok(Outcome { body: self.formatted(value)?.into_owned(), records: Vec::new() })
    }

    fn formatted(self, value: &SchemaValue) -> Result<Cow<'_, str>> {
        match (value.type_name(), self.request.text("format").to_ascii_lowercase().as_str()) {
            ("PROTOBUF", "serialized") if !value.map_entries_last && !value.is_from_confluent() => {
                Ok(Cow::Owned(self.parse_stored(value)?.serialized_in_protoc_order()?))
            }
            ("AVRO", format @ "resolved") | ("PROTOBUF", format @ ("serialized" | "ignore_extensions")) => {
                Ok(Cow::Owned(self.parse_stored(value)?.formatted(format)?))
            }
            _ => Ok(Cow::Borrowed(&value.schema)),
        }
    }

    pub(super) fn list_subjects(self) -> Result<Outcome> {
        let is_listed = self.deletion_filter()?;
        self.request.page(self.selected_subjects()?.filter(|subject| is_listed(self.state.latest(subject).is_none())))
    }

    pub(super) fn list_versions(self, subject: &str) -> Result<Outcome> {
        let is_listed = self.deletion_filter()?;
        self.find_version(subject, "latest", is_listed(true))?;
        self.request.page(self.state.versions(subject).filter(|it| is_listed(it.deleted)).map(|it| it.version))
    }

    pub(super) fn list_schemas(self) -> Result<Outcome> {
        let (is_listed, latest_only) = (self.deletion_filter()?, self.request.flag("latestOnly")?);
        let versions = self.selected_subjects()?.flat_map(|subject| {
            let listed = || self.state.versions(subject).filter(|version| is_listed(version.deleted));
            listed().skip(if latest_only { listed().count().saturating_sub(1) } else { 0 })
        });
        self.request.page(versions.map(|version| Description::new(version)))
    }

    pub(super) fn subjects_of_id(self, id: &str) -> Result<Outcome> {
        self.request.page(self.uses_of_id(id)?.into_iter().map(|(subject, _)| subject).collect_set())
    }

    pub(super) fn versions_of_id(self, id: &str) -> Result<Outcome> {
        let uses = self.uses_of_id(id)?.into_iter();
        self.request.page(uses.map(|(subject, version)| json!({"subject": subject, "version": version})))
    }

    fn uses_of_id(self, id: &str) -> Result<BTreeSet<(&'a str, i32)>> {
        let is_listed = self.deletion_filter()?;
        let versions = self.state.with_id(self.by_id(id)?.id).filter(|version| is_listed(version.deleted));
        Ok(versions.map(|version| (version.subject.as_str(), version.version)).collect_set())
    }

    pub(super) fn ids_of_guid(self, guid: &str) -> Result<Outcome> {
        let versions = self.state.with_guid(self.by_guid(guid)?.guid);
        self.request.page(versions.map(|version| json!({"context": ".", "id": version.id})))
    }

    pub(super) fn referenced_by(self, subject: &str, version: &str) -> Result<Outcome> {
        let number = self.find_version(subject, version, true)?.version;
        let is_listed = self.deletion_filter()?;
        let referrers = self.referrers(subject, Some(number)).filter(|version| is_listed(version.deleted));
        self.request.page(referrers.map(|version| version.id).collect_set())
    }

    /// The versions that refer to one version of a subject, or to any.
    pub(super) fn referrers(self, subject: &str, number: Option<i32>) -> impl Iterator<Item = &'a Version> {
        let is_meant = move |it: &Reference| it.subject == subject && number.is_none_or(|number| number == it.version);
        self.state.all_versions().filter(move |version| version.references.iter().any(is_meant))
    }

    fn selected_subjects(self) -> Result<impl Iterator<Item = &'a str>> {
        let prefix = without_context(self.request.text("subjectPrefix"))?;
        Ok(self.state.subjects().filter(move |subject| subject.starts_with(prefix)))
    }

    /// Whether an entry is listed, given whether it is soft-deleted.
    fn deletion_filter(self) -> Result<impl Fn(bool) -> bool> {
        let (also, only) = (self.request.flag("deleted")?, self.request.flag("deletedOnly")?);
        Ok(move |is_deleted| if is_deleted { also || only } else { !only })
    }
}
