//! The actions that print and delete subjects and their versions.

use clap::Args;
use corelane_core::compact::CompactSort;
use corelane_formats::pretty_json;
use corelane_formats::wire::SchemaId;
use serde::Deserialize;
use serde_json::{Value, json};
use ureq::http::Method;

use super::print_versions;
use crate::registry::{Registry, RegistryError, Version, context_of, parse_id, parse_subject, segment, subject_query};
use crate::support::failure::Failure;
use crate::support::output::{OutputArguments, data_line, escaped, line, print_json};

/// The error codes for a subject and for a version that are soft-deleted already.
const SOFT_DELETED: [u32; 2] = [40404, 40406];

#[derive(Args, Debug)]
pub(super) struct List {
    /// Only subjects that begin with this.
    prefix: Option<String>,
    /// Include soft-deleted subjects.
    #[arg(long)]
    deleted: bool,
}

impl List {
    pub(super) fn run(&self, registry: &mut Registry, output: OutputArguments) -> Result<(), Failure> {
        let mut names = subjects(registry, self.deleted)?;
        names.retain(|name| name.starts_with(self.prefix.as_deref().unwrap_or_default()));
        match output.json {
            true => print_json(names.iter().map(|name| json!({"subject": name}))),
            false => names.iter().try_for_each(|name| line(escaped(name))),
        }
    }
}

fn subjects(registry: &mut Registry, deleted: bool) -> Result<Vec<String>, RegistryError> {
    let mut names: Vec<String> = registry.list(&format!("/subjects?deleted={deleted}"))?;
    names.compact_sort();
    Ok(names)
}

#[derive(Args, Debug)]
pub(super) struct Versions {
    /// Subjects; all of them if none is named.
    #[arg(value_name = "SUBJECT", value_parser = parse_subject)]
    subjects: Vec<String>,
    /// Include soft-deleted versions.
    #[arg(long)]
    deleted: bool,
}

impl Versions {
    pub(super) fn run(&self, registry: &mut Registry, output: OutputArguments) -> Result<(), Failure> {
        let deleted = self.deleted;
        let names = if self.subjects.is_empty() { subjects(registry, deleted)? } else { self.subjects.clone() };
        let mut versions = Vec::new();
        for name in &names {
            for number in registry.list::<i32>(&format!("/subjects/{}/versions?deleted={deleted}", segment(name)))? {
                versions.push(registry.by_version(name, Version::Number(number), deleted)?);
            }
        }
        print_versions(&versions, output)
    }
}

#[derive(Args, Debug)]
pub(super) struct Get {
    /// The subject.
    #[arg(value_parser = parse_subject, required_unless_present = "id")]
    subject: Option<String>,
    /// Its version.
    #[arg(long, alias = "schema-version", value_parser = Version::parse, default_value = "latest")]
    version: Version,
    /// The id or GUID of the schema, instead of a subject.
    #[arg(long, alias = "guid", value_parser = parse_id, conflicts_with_all = ["subject", "version"])]
    id: Option<SchemaId>,
    /// Also find a soft-deleted version.
    #[arg(long)]
    deleted: bool,
}

impl Get {
    pub(super) fn run(&self, registry: &mut Registry, output: OutputArguments) -> Result<(), Failure> {
        let stored = match self.id {
            Some(id) => registry.by_id(id, None)?,
            None => registry.by_version(self.subject.as_deref().unwrap_or_default(), self.version, self.deleted)?,
        };
        match output.json {
            true => print_json([stored]),
            false => data_line(pretty_json(&stored.schema).unwrap_or(stored.schema).trim_end()),
        }
    }
}

#[derive(Args, Debug)]
pub(super) struct References {
    /// The subject that others refer to.
    #[arg(value_parser = parse_subject)]
    subject: String,
    /// Its version.
    #[arg(long, alias = "schema-version", value_parser = Version::parse, default_value = "latest")]
    version: Version,
}

#[derive(Deserialize)]
struct SubjectVersion {
    subject: String,
    version: i32,
}

impl References {
    pub(super) fn run(&self, registry: &mut Registry, output: OutputArguments) -> Result<(), Failure> {
        let path = format!("/subjects/{}/versions/{}/referencedby", segment(&self.subject), self.version);
        let query = subject_query(context_of(&self.subject));
        let mut versions = Vec::new();
        for id in registry.list::<i32>(&path)? {
            for SubjectVersion { subject, version } in registry.list(&format!("/schemas/ids/{id}/versions{query}"))? {
                versions.push(registry.by_version(&subject, Version::Number(version), false)?);
            }
        }
        print_versions(&versions, output)
    }
}

#[derive(Args, Debug)]
pub(super) struct Delete {
    /// The subject.
    #[arg(value_parser = parse_subject)]
    subject: String,
    /// Only this version, which may be `latest`.
    #[arg(long, alias = "schema-version", value_parser = Version::parse)]
    version: Option<Version>,
    /// Remove the schemas for good, so that their records cannot be decoded. Without this, their ids keep working.
    #[arg(long)]
    permanent: bool,
}

impl Delete {
    pub(super) fn run(&self, registry: &mut Registry, output: OutputArguments) -> Result<(), Failure> {
        let Self { subject, version, permanent } = self;
        let mut path = format!("/subjects/{}", segment(subject));
        if let Some(version) = version {
            // A second request for `latest` would delete another version.
            path += &format!("/versions/{}", version_number(registry, subject, *version)?);
        }
        let deleted: Value = match registry.call(&Method::DELETE, &path, None) {
            Err(RegistryError::Refused { code, .. }) if SOFT_DELETED.contains(&code) => Value::Null,
            outcome => outcome?,
        };
        let deleted = match permanent {
            true => registry.call(&Method::DELETE, &format!("{path}?permanent=true"), None)?,
            false => deleted,
        };
        let numbers = match deleted {
            Value::Null => return Err(Failure::new("it is deleted already").remedy("--permanent removes it for good.")),
            Value::Array(numbers) => numbers,
            number => vec![number],
        };
        numbers.iter().try_for_each(|number| match output.json {
            true => print_json([json!({"subject": subject, "version": number, "permanent": permanent})]),
            false => line(format!("deleted version {number} of {}", escaped(subject))),
        })
    }
}

/// Asks the registry for the number of `latest`.
pub(super) fn version_number(registry: &mut Registry, subject: &str, version: Version) -> Result<i32, RegistryError> {
    let Version::Number(number) = version else {
        return Ok(registry.get::<SubjectVersion>(&format!("/subjects/{}/versions/latest", segment(subject)))?.version);
    };
    Ok(number)
}
