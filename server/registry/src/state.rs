//! The contents of the registry: the result of applying the topic's records in order.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use corelane_formats::Equality;
use serde_json::{Map, Value};

use crate::record::{GLOBAL_CONTEXT, Guid, Key, Record, Reference, SchemaValue};

/// An estimate of the memory that an entry needs besides its texts, with its places in the indexes.
const ENTRY_BYTES: usize = 1024;

/// Why a record of the topic was skipped, or applied only in part. The text is logged for the operator.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApplyError {
    #[error("it is skipped because it is not understood: {0}")]
    Malformed(#[from] serde_json::Error),
    #[error("it is skipped because contexts are not supported")]
    Context,
    #[error("it is skipped because associations are not supported")]
    Association,
    #[error("it is skipped because its key and its value name different versions")]
    KeyMismatch,
    #[error("it is skipped because it has no version")]
    MissingVersion,
    #[error("its id {0} stays that of an earlier, different schema")]
    IdTaken(i32),
}

/// One version of a subject.
#[derive(Debug)]
pub(crate) struct Version {
    value: SchemaValue,
    pub(crate) guid: Guid,
    former_guid: Option<Guid>,
    /// Orders the versions of one id by their first records.
    rank: u64,
    /// The digest of its identity under each [`Equality`], made when first needed. `None` if it cannot be parsed.
    pub(crate) identity_digests: [OnceLock<Option<Vec<u8>>>; Equality::COUNT],
}

impl Deref for Version {
    type Target = SchemaValue;

    fn deref(&self) -> &SchemaValue {
        &self.value
    }
}

impl Version {
    pub(crate) fn soft_deleted(&self) -> SchemaValue {
        SchemaValue { deleted: true, ..self.value.clone() }
    }

    /// A live version with the same id and schema.
    pub(crate) fn copy_as(&self, subject: &str, version: i32) -> SchemaValue {
        SchemaValue { subject: subject.to_owned(), version, deleted: false, ..self.value.clone() }
    }

    fn guids(&self) -> impl Iterator<Item = Guid> {
        [self.guid].into_iter().chain(self.former_guid)
    }

    fn size_bytes(&self) -> usize {
        let references = self.references.iter().map(|it| size_of::<Reference>() + it.name.len() + it.subject.len());
        let texts = [&self.schema, &self.subject].into_iter().chain(&self.md5).chain(&self.schema_type);
        ENTRY_BYTES + texts.map(String::len).chain(self.contract().map(str::len)).chain(references).sum::<usize>()
    }
}

/// The value of a `CONFIG` or `MODE` record.
pub(crate) type Settings = Map<String, Value>;

#[derive(Clone, Debug, Default)]
pub(crate) struct State {
    subjects: BTreeMap<String, BTreeMap<i32, Arc<Version>>>,
    /// By id and rank. All subjects may share one id, so no change walks over the versions of an id.
    ids: BTreeMap<(i32, u64), Arc<Version>>,
    guids: BTreeSet<(Guid, i32, u64)>,
    next_rank: u64,
    /// The JSON of `CONFIG` and `MODE` records.
    settings: BTreeMap<Key, String>,
    /// Keys that another registry spelled in its own way. Compaction removes each spelling only by its own tombstone.
    spellings: BTreeSet<(Key, String)>,
    /// The highest id that was ever used.
    pub(crate) id_max: i32,
    pub(crate) size_bytes: usize,
}

impl State {
    /// All subjects, with the soft-deleted ones.
    pub(crate) fn subjects(&self) -> impl Iterator<Item = &str> {
        self.subjects.keys().map(String::as_str)
    }

    pub(crate) fn all_versions(&self) -> impl Iterator<Item = &Version> {
        self.subjects.values().flat_map(BTreeMap::values).map(Arc::as_ref)
    }

    /// The versions of a subject in ascending order, with the soft-deleted ones.
    pub(crate) fn versions<'a>(&'a self, subject: &str) -> impl DoubleEndedIterator<Item = &'a Version> + use<'a> {
        self.subjects.get(subject).into_iter().flat_map(BTreeMap::values).map(Arc::as_ref)
    }

    pub(crate) fn latest(&self, subject: &str) -> Option<&Version> {
        self.versions(subject).rfind(|version| !version.deleted)
    }

    pub(crate) fn version(&self, subject: &str, number: i32) -> Option<&Version> {
        self.subjects.get(subject)?.get(&number).map(Arc::as_ref)
    }

    pub(crate) fn with_id(&self, id: i32) -> impl Iterator<Item = &Version> {
        self.ids.range((id, 0)..=(id, u64::MAX)).map(|(_, version)| version.as_ref())
    }

    /// One version for each id that has this guid.
    pub(crate) fn with_guid(&self, guid: Guid) -> impl Iterator<Item = &Version> {
        let first_from = move |id: i32| {
            let (_, id, rank) = self.guids.range((guid, id, 0)..=(guid, i32::MAX, u64::MAX)).next()?;
            self.ids.get(&(*id, *rank)).map(Arc::as_ref)
        };
        std::iter::successors(first_from(i32::MIN), move |version| first_from(version.id.checked_add(1)?))
    }

    /// Whether consumers that ask for this version's id get its schema, or the id is free.
    pub(crate) fn fits_id(&self, value: &SchemaValue) -> bool {
        self.with_id(value.id).next().is_none_or(|first| first.has_same_schema(value))
    }

    pub(crate) fn settings(&self, key: &Key) -> Option<Settings> {
        serde_json::from_str(self.settings.get(key)?).ok()
    }

    /// The records that remove a key for good.
    pub(crate) fn tombstones(&self, key: &Key) -> Vec<Record> {
        let others = self.spellings.range((key.clone(), String::new())..).take_while(|(other, _)| other == key);
        others.map(|(_, text)| text.clone()).chain([key.text()]).map(|key| Record { key, value: None }).collect()
    }

    /// Applies the next record.
    pub(crate) fn apply(&mut self, key: &[u8], value: Option<&[u8]>, timestamp_ms: i64) -> Result<(), ApplyError> {
        let spelling = String::from_utf8_lossy(key);
        let key = parse_key(key)?;
        let is_global = matches!(key, Key::Config { .. } | Key::Mode { .. }) && key.subject() == Some(GLOBAL_CONTEXT);
        if !is_global && key.subject().is_some_and(|subject| subject.starts_with(":.")) {
            return Err(ApplyError::Context);
        }
        if spelling != key.text() {
            self.note_spelling(&key, &spelling, value.is_some());
        }
        let number = |value: &[u8], name: &str| {
            serde_json::from_slice::<Settings>(value).ok()?.get(name)?.as_i64().and_then(|it| i32::try_from(it).ok())
        };
        match (&key, value) {
            (Key::Schema { subject, version }, None) => self.remove(subject, *version),
            (Key::Schema { .. }, Some(value)) => {
                // Even the id of a record that is not understood must not be given out again.
                self.id_max = self.id_max.max(number(value, "id").unwrap_or(0));
                let timestamp_ms = (timestamp_ms >= 0).then_some(timestamp_ms);
                let value = SchemaValue { timestamp_ms, ..serde_json::from_slice(value)? };
                if value.key() != key {
                    return Err(ApplyError::KeyMismatch);
                }
                let version = self.insert(value);
                if !self.fits_id(&version) {
                    return Err(ApplyError::IdTaken(version.id));
                }
            }
            (Key::Config { .. } | Key::Mode { .. }, value) => {
                value.map(serde_json::from_slice::<Settings>).transpose()?;
                self.set(key, value.map(|value| String::from_utf8_lossy(value).into_owned()));
            }
            (Key::DeleteSubject { subject }, Some(value)) => {
                self.soft_delete(subject, number(value, "version").ok_or(ApplyError::MissingVersion)?);
            }
            (Key::ClearSubject { subject }, Some(_)) => self.clear(subject.as_deref()),
            (Key::Noop {}, Some(value)) => self.id_max = self.id_max.max(number(value, "maxId").unwrap_or(0)),
            (Key::DeleteSubject { .. } | Key::ClearSubject { .. } | Key::Noop {}, None) => {}
        }
        Ok(())
    }

    fn note_spelling(&mut self, key: &Key, spelling: &str, has_value: bool) {
        let (entry, size_bytes) = ((key.clone(), spelling.to_owned()), ENTRY_BYTES + 2 * spelling.len());
        if !has_value && self.spellings.remove(&entry) {
            self.size_bytes -= size_bytes;
        } else if has_value && self.spellings.insert(entry) {
            self.size_bytes += size_bytes;
        }
    }

    fn set(&mut self, key: Key, value: Option<String>) {
        let key_bytes = ENTRY_BYTES + key.subject().map_or(0, str::len);
        if let Some(old) = self.settings.remove(&key) {
            self.size_bytes -= key_bytes + old.len();
        }
        if let Some(value) = value {
            self.size_bytes += key_bytes + value.len();
            self.settings.insert(key, value);
        }
    }

    fn insert(&mut self, value: SchemaValue) -> Arc<Version> {
        let replaced = self.version(&value.subject, value.version).filter(|old| old.id == value.id);
        let rank = replaced.map_or(self.next_rank, |old| old.rank);
        self.next_rank += 1;
        self.remove(&value.subject, value.version);
        let (guid, former_guid) = (value.guid(), value.former_guid());
        let version = Arc::new(Version { guid, former_guid, rank, value, identity_digests: Default::default() });
        self.size_bytes += version.size_bytes();
        self.guids.extend(version.guids().map(|guid| (guid, version.id, rank)));
        self.ids.insert((version.id, rank), Arc::clone(&version));
        self.subjects.entry(version.subject.clone()).or_default().insert(version.version, Arc::clone(&version));
        version
    }

    fn remove(&mut self, subject: &str, number: i32) {
        let Some(versions) = self.subjects.get_mut(subject) else { return };
        let Some(removed) = versions.remove(&number) else { return };
        if versions.is_empty() {
            self.subjects.remove(subject);
        }
        self.size_bytes -= removed.size_bytes();
        self.ids.remove(&(removed.id, removed.rank));
        for guid in removed.guids() {
            self.guids.remove(&(guid, removed.id, removed.rank));
        }
    }

    fn soft_delete(&mut self, subject: &str, last: i32) {
        let doomed = self.versions(subject).filter(|version| !version.deleted && version.version <= last);
        for value in doomed.map(Version::soft_deleted).collect::<Vec<_>>() {
            self.insert(value);
        }
    }

    fn clear(&mut self, subject: Option<&str>) {
        let scope: Vec<_> = subject.map_or_else(|| self.all_versions().collect(), |it| self.versions(it).collect());
        let doomed = scope.into_iter().filter(|version| version.deleted);
        for (subject, number) in doomed.map(|it| (it.subject.clone(), it.version)).collect::<Vec<_>>() {
            self.remove(&subject, number);
        }
    }
}

fn parse_key(key: &[u8]) -> Result<Key, ApplyError> {
    serde_json::from_slice(key).map_err(|error| {
        match serde_json::from_slice::<Value>(key).unwrap_or_default()["keytype"].as_str() {
            Some("CONTEXT") => ApplyError::Context,
            Some("ASSOC") => ApplyError::Association,
            _ => error.into(),
        }
    })
}
