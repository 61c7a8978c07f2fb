//! Deletes versions and subjects: first softly, which keeps their schemas available by id, and then permanently.

use serde_json::json;

use super::{Api, Outcome, reply_after};
use crate::error::{Code, Error, Result};
use crate::record::{Key, Record};
use crate::state::Version;

const SOFT_DELETED: &str = "was soft deleted. Set permanent=true to delete it permanently.";
const NOT_SOFT_DELETED: &str = "must be soft deleted first. Delete it without permanent=true.";

impl Api<'_> {
    pub(super) fn delete_version(self, subject: &str, version: &str) -> Result<Outcome> {
        let version = self.find_version(subject, version, true)?;
        let (number, is_permanent) = (version.version, self.request.flag("permanent")?);
        self.check_deletable(subject, Some(number), is_permanent)?;
        let refuse = |code: Code, why| Err(code.because(format!("Version {number} of subject '{subject}' {why}")));
        match (version.deleted, is_permanent) {
            (false, false) => reply_after(vec![version.key().with(&version.soft_deleted())], &number),
            (true, true) => reply_after(self.purge(subject, &[version]), &number),
            (true, false) => refuse(Code::VersionSoftDeleted, SOFT_DELETED),
            (false, true) => refuse(Code::VersionNotSoftDeleted, NOT_SOFT_DELETED),
        }
    }

    pub(super) fn delete_subject(self, subject: &str) -> Result<Outcome> {
        let versions: Vec<&Version> = self.state.versions(subject).collect();
        let last = versions.last().ok_or_else(|| Error::subject_not_found(subject))?;
        let is_permanent = self.request.flag("permanent")?;
        self.check_deletable(subject, None, is_permanent)?;
        let numbers: Vec<i32> = versions.iter().filter(|it| is_permanent || !it.deleted).map(|it| it.version).collect();
        let refuse = |code: Code, why| Err(code.because(format!("Subject '{subject}' {why}")));
        match (self.state.latest(subject).is_none(), is_permanent) {
            (false, false) => {
                let key = Key::DeleteSubject { subject: subject.to_owned() };
                reply_after(vec![key.with(&json!({"subject": subject, "version": last.version}))], &numbers)
            }
            (true, true) => reply_after(self.purge(subject, &versions), &numbers),
            (true, false) => refuse(Code::SubjectSoftDeleted, SOFT_DELETED),
            (false, true) => refuse(Code::SubjectNotSoftDeleted, NOT_SOFT_DELETED),
        }
    }

    /// A soft-deleted schema is still served by its id, so its references must not be deleted permanently.
    fn check_deletable(self, subject: &str, number: Option<i32>, is_permanent: bool) -> Result<()> {
        self.check_writable(Some(subject))?;
        let mut remaining = self.referrers(subject, number).filter(|it| number.is_some() || it.subject != subject);
        match remaining.find(|referrer| is_permanent || !referrer.deleted) {
            None => Ok(()),
            Some(referrer) => Err(Code::Referenced.because(format!(
                "Version {} of subject '{}' refers to it; delete that {}first.",
                referrer.version,
                referrer.subject,
                if is_permanent { "permanently " } else { "" }
            ))),
        }
    }

    /// The records that remove versions for good. A subject's settings go with its last version.
    fn purge(self, subject: &str, versions: &[&Version]) -> Vec<Record> {
        let mut keys: Vec<Key> = versions.iter().rev().map(|version| version.key()).collect();
        if versions.len() == self.state.versions(subject).count() {
            let settings = [Key::config(Some(subject)), Key::mode(Some(subject))];
            keys.extend(settings.into_iter().filter(|key| self.state.settings(key).is_some()));
            // Compaction would otherwise keep a record for every subject that ever existed.
            keys.push(Key::DeleteSubject { subject: subject.to_owned() });
        }
        let id_max = Key::Noop {}.with(&json!({"maxId": self.state.id_max}));
        keys.iter().flat_map(|key| self.state.tombstones(key)).chain([id_max]).collect()
    }
}
