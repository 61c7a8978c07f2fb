//! The calls that take a schema: register it, look it up, and test its compatibility.

use serde_json::json;

use super::candidate::Candidate;
use super::request::version_number;
use super::settings::{Mode, Rules};
use super::{Api, Outcome, reply};
use crate::error::{Code, Error, Result};
use crate::record::SchemaValue;
use crate::state::Version;

impl<'a> Api<'a> {
    pub(super) fn look_up(self, subject: &str) -> Result<Outcome> {
        let with_deleted = self.request.flag("deleted")?;
        self.find_version(subject, "latest", with_deleted)?;
        let found = self.matches(&self.candidate(subject)?)?.into_iter().find(|it| with_deleted || !it.deleted);
        self.describe(found.ok_or_else(|| Code::SchemaNotFound.because("Schema not found"))?)
    }

    pub(super) fn register(self, subject: &str) -> Result<Outcome> {
        let candidate = self.candidate(subject)?;
        let matches = self.matches(&candidate)?;
        let is_wanted = |version: &Version| {
            candidate.wanted_id.is_none_or(|id| id == version.id)
                && candidate.wanted_version.is_none_or(|number| number == version.version)
        };
        // Producers register at every start. That works in every mode, and without the right to write.
        if let Some(version) = matches.iter().find(|version| !version.deleted && is_wanted(version)) {
            return self.describe(version);
        }
        self.check_writable(Some(subject))?;
        let value = match self.mode(Some(subject)) {
            Mode::Import => self.imported(candidate)?,
            _ => self.evolved(candidate, matches.first().copied())?,
        };
        let mut outcome = self.describe(&value)?;
        outcome.records.push(value.key().with(&value));
        // A soft-deleted version of the same schema moves to the new number.
        for old in matches.iter().filter(|old| old.deleted && old.id == value.id && old.version < value.version) {
            if self.referrers(subject, Some(old.version)).next().is_none() {
                outcome.records.extend(self.state.tombstones(&old.key()));
            }
        }
        Ok(outcome)
    }

    /// The next version of a subject. `earlier` is a version of it that had the same schema.
    fn evolved(self, candidate: Candidate, earlier: Option<&Version>) -> Result<SchemaValue> {
        let subject = &candidate.value.subject;
        let version = self.next_version(subject)?;
        if candidate.wanted_id.is_some() || candidate.wanted_version.is_some_and(|wanted| wanted != version) {
            let message =
                format!("Subject '{subject}' is not in IMPORT mode; leave out id and version, or set that mode.");
            return Err(Code::NotPermitted.because(message));
        }
        // Confluent's registry hands them down. Dropping them could, for one, turn off the encryption of a field.
        if self.state.latest(subject).is_some_and(|latest| latest.has_contract()) {
            let feature = "metadata and rules, which the new version would inherit from the latest one";
            return Err(Error::unsupported(feature, "use another subject, or delete that version"));
        }
        self.validate(&candidate)?;
        let rules = self.rules(subject);
        let messages = self.incompatibilities(&candidate, &rules, self.predecessors(subject, &rules))?;
        if !messages.is_empty() {
            return Err(Code::Incompatible.because(format!(
                "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{}]",
                messages.join(", ")
            )));
        }
        if let Some(earlier) = earlier {
            return Ok(SchemaValue { version, deleted: false, ..SchemaValue::clone(earlier) });
        }
        let value = candidate.value;
        let id =
            match self.state.with_guid(value.guid()).find(|it| it.has_same_schema(&value) && self.state.fits_id(it)) {
                Some(same) => same.id,
                None => successor(self.state.id_max, "id")?,
            };
        Ok(SchemaValue { id, version, ..value })
    }

    /// A version with the caller's numbers. Its compatibility is not checked, but it may replace no other schema.
    fn imported(self, candidate: Candidate) -> Result<SchemaValue> {
        let subject = candidate.value.subject.clone();
        let id = candidate.wanted_id.ok_or_else(|| {
            Code::NotPermitted.because(format!("Subject '{subject}' is in IMPORT mode; send an id, or set READWRITE."))
        })?;
        let version = candidate.wanted_version.map_or_else(|| self.next_version(&subject), Ok)?;
        let value = SchemaValue { id, version, ..candidate.value };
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
        let candidate = self.candidate(subject)?;
        self.validate(&candidate)?;
        let messages = self.incompatibilities(&candidate, &rules, others)?;
        if self.request.flag("verbose")? {
            reply(&json!({"is_compatible": messages.is_empty(), "messages": messages}))
        } else {
            reply(&json!({"is_compatible": messages.is_empty()}))
        }
    }

    /// The versions that a new one must be compatible with, newest first.
    fn predecessors(self, subject: &str, rules: &Rules) -> Vec<&'a Version> {
        let live = self.state.versions(subject).rev().filter(|version| !version.deleted);
        live.take(if rules.level.is_transitive { usize::MAX } else { 1 }).collect()
    }

    /// The conflicts with the first of `others` that has any.
    fn incompatibilities(self, candidate: &Candidate, rules: &Rules, others: Vec<&Version>) -> Result<Vec<String>> {
        rules.check_supported()?;
        let level = rules.level;
        for other in others.into_iter().filter(|_| !level.directions.is_empty()) {
            let old = self.parse_stored(other)?;
            let found =
                level.directions.iter().flat_map(|it| candidate.schema.incompatibilities(&old, *it, rules.policy));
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
