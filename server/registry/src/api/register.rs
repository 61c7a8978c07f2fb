//! The calls that take a schema: register it, look it up, and test its compatibility.

use serde_json::json;

use super::candidate::{Candidate, LATEST};
use super::request::version_number;
use super::settings::{Mode, Rules};
use super::{Api, Outcome, reply};
use crate::contract::version_metadata;
use crate::error::{Code, Error, Result};
use crate::record::SchemaValue;
use crate::state::Version;

impl<'a> Api<'a> {
    pub(super) fn look_up(self, subject: &str) -> Result<Outcome> {
        let with_deleted = self.request.flag("deleted")?;
        self.find_version(subject, "latest", with_deleted)?;
        let candidate = self.candidate(subject)?;
        for deleted in [false, true].into_iter().filter(|deleted| with_deleted || !deleted) {
            if let Some(version) = self.find(&candidate, self.newest_first(subject, deleted))? {
                return self.describe(version);
            }
        }
        candidate.parsed()?;
        Err(Code::SchemaNotFound.because("Schema not found"))
    }

    pub(super) fn register(self, subject: &str) -> Result<Outcome> {
        let candidate = self.candidate(subject)?;
        let number = match candidate.wanted_version {
            Some(LATEST) => self.state.latest(subject).map(|latest| latest.version),
            number => number,
        };
        let is_wanted = |version: &&Version| {
            candidate.wanted_id.map_or(!candidate.has_other_indexes_than(version), |id| id == version.id)
                && number.is_none_or(|it| it == version.version)
        };
        // Producers register at every start. That works in every mode, and without the right to write.
        if let Some(version) = self.find(&candidate, self.newest_first(subject, false).filter(is_wanted))? {
            return self.describe(version);
        }
        candidate.parsed()?;
        self.check_writable(Some(subject))?;
        let value = match self.mode(Some(subject)) {
            Mode::Import => self.imported(candidate)?,
            _ => self.evolved(&candidate)?,
        };
        let mut outcome = self.describe(&value)?;
        outcome.records.push(value.key().with(&value));
        // A soft-deleted version of the same schema moves to the new number.
        for old in self.newest_first(subject, true).filter(|old| old.id == value.id && old.version < value.version) {
            if old.has_same_schema(&value) && self.referrers(subject, Some(old.version)).next().is_none() {
                outcome.records.extend(self.state.tombstones(&old.key()));
            }
        }
        Ok(outcome)
    }

    /// The next version of a subject.
    fn evolved(self, candidate: &Candidate) -> Result<SchemaValue> {
        let subject = &candidate.value.subject;
        let version = self.next_version(subject)?;
        self.check_evolution(candidate, version)?;
        let inherited = self.state.latest(subject).filter(|_| candidate.value.metadata.is_none());
        let is_numbered = candidate.wanted_version.or(candidate.metadata_version).is_some()
            || inherited.is_some_and(|latest| latest.metadata_version().is_some());
        let may_return = |it: &&Version| {
            !is_numbered
                && candidate.has_references_of(it)
                && !candidate.has_other_indexes_than(it)
                && (it.metadata_version().is_none() || it.has_contract())
        };
        if let Some(earlier) = self.find(candidate, self.newest_first(subject, true).filter(may_return))? {
            return Ok(earlier.copy_as(subject, version));
        }
        let metadata = is_numbered.then(|| version_metadata(version).into());
        let value = SchemaValue { version, metadata, rule_set: None, ..candidate.value.clone() };
        // Another subject may have our print of the schema, or else the very text from an import.
        for text in candidate.texts().rev() {
            let value = SchemaValue { schema: text.to_owned(), ..value.clone() };
            let mut others = self.state.with_guid(value.guid()).filter(|it| !candidate.has_other_indexes_than(it));
            if let Some(same) = others.find(|it| it.has_same_schema(&value) && self.state.fits_id(it)) {
                return Ok(same.copy_as(subject, version));
            }
        }
        Ok(SchemaValue { id: successor(self.state.id_max, "id")?, ..value }.with_md5())
    }

    fn check_evolution(self, candidate: &Candidate, version: i32) -> Result<()> {
        let subject = &candidate.value.subject;
        if candidate.wanted_id.is_some() {
            let message = format!("Subject '{subject}' is not in IMPORT mode; leave out the id, or set that mode.");
            return Err(Code::NotPermitted.because(message));
        }
        if candidate.wanted_version.is_some_and(|wanted| wanted != version && wanted != LATEST) {
            let message = format!("The next version of subject '{subject}' is {version}; send that one, or none.");
            return Err(Code::InvalidSchema.because(message));
        }
        // Confluent's registry hands them down. Dropping them could, for one, turn off the encryption of a field.
        if self.state.latest(subject).is_some_and(|latest| latest.has_contract()) {
            let feature = "metadata and rules, which the new version would inherit from the latest one";
            return Err(Error::unsupported(feature, "use another subject, or delete that version"));
        }
        let rules = self.rules(subject);
        self.validate(candidate, &rules)?;
        let others = if self.request.flag("force")? { Vec::new() } else { self.predecessors(subject, &rules) };
        let messages = self.incompatibilities(candidate, &rules, others)?;
        if !messages.is_empty() {
            return Err(Code::Incompatible.because(format!(
                "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{}]",
                messages.join(", ")
            )));
        }
        Ok(())
    }

    /// A version with the caller's numbers. Its compatibility is not checked, but it may replace no other schema.
    fn imported(self, candidate: Candidate) -> Result<SchemaValue> {
        let subject = candidate.value.subject.clone();
        let id = candidate.wanted_id.ok_or_else(|| {
            Code::NotPermitted.because(format!("Subject '{subject}' is in IMPORT mode; send an id, or set READWRITE."))
        })?;
        let wanted_version = candidate.wanted_version.filter(|version| *version != LATEST);
        let version = wanted_version.map_or_else(|| self.next_version(&subject), Ok)?;
        // An id keeps its text and its GUID, also if it is imported again in another spelling.
        let holder = self.state.with_id(id).take(1).filter(|holder| candidate.has_references_of(holder));
        let value = match self.find(&candidate, holder)? {
            Some(holder) => holder.copy_as(&subject, version),
            None => SchemaValue { id, version, ..candidate.value }.with_md5(),
        };
        if !self.state.fits_id(&value) {
            return Err(Code::NotPermitted.because(format!("Id {id} belongs to another schema; choose a free one.")));
        }
        match self.state.version(&subject, version) {
            Some(old) if old.id != id => Err(Code::IdMismatch.because(format!(
                "Version {version} of subject '{subject}' has id {}; delete it permanently first.",
                old.id
            ))),
            _ => Ok(value),
        }
    }

    fn next_version(self, subject: &str) -> Result<i32> {
        successor(self.state.versions(subject).next_back().map_or(0, |last| last.version), "version")
    }

    pub(super) fn test_compatibility(self, subject: &str, version: Option<&str>) -> Result<Outcome> {
        let rules = self.rules(subject);
        let others = match version.map(version_number).transpose()? {
            None => self.predecessors(subject, &rules),
            Some(None) => self.state.latest(subject).into_iter().collect(),
            Some(Some(number)) => {
                let found = self.state.version(subject, number).filter(|version| !version.deleted);
                vec![found.ok_or_else(|| Code::VersionNotFound.because(format!("Version {number} not found.")))?]
            }
        };
        let is_verbose = self.request.flag("verbose")?;
        let messages = match self.candidate(subject).and_then(|it| self.validate(&it, &rules).map(|()| it)) {
            Ok(candidate) => self.incompatibilities(&candidate, &rules, others)?,
            Err(error) if is_verbose && error.code == Code::InvalidSchema => vec![error.message],
            Err(error) => return Err(error),
        };
        if is_verbose {
            reply(&json!({"is_compatible": messages.is_empty(), "messages": messages}))
        } else {
            reply(&json!({"is_compatible": messages.is_empty()}))
        }
    }

    /// The versions that a new one must be compatible with, newest first.
    fn predecessors(self, subject: &str, rules: &Rules) -> Vec<&'a Version> {
        self.newest_first(subject, false).take(if rules.level.is_transitive { usize::MAX } else { 1 }).collect()
    }

    /// The conflicts with the first of `others` that has any.
    fn incompatibilities(self, candidate: &Candidate, rules: &Rules, others: Vec<&Version>) -> Result<Vec<String>> {
        rules.check_supported()?;
        let (level, schema) = (rules.level, candidate.parsed()?);
        for other in others.into_iter().filter(|_| !level.directions.is_empty()) {
            let old = self.parse_stored(other)?;
            let found = level.directions.iter().flat_map(|it| schema.incompatibilities(&old, *it, rules.policy));
            let mut messages: Vec<String> = found.map(|incompatibility| incompatibility.to_string()).collect();
            if !messages.is_empty() {
                messages.push(format!("{{oldSchemaVersion: {}}}", other.version));
                messages.push(format!("{{compatibility: '{}'}}", level.name));
                return Ok(messages);
            }
        }
        Ok(Vec::new())
    }
}

fn successor(number: i32, what: &str) -> Result<i32> {
    let exhausted = || Code::NotPermitted.because(format!("The highest {what} is taken; choose one in IMPORT mode."));
    number.checked_add(1).ok_or_else(exhausted)
}
