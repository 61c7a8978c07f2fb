//! The actions that send a schema from a file: register, check and look up.

use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;

use clap::Args;
use corelane_core::text_file::decode_text;
use corelane_formats::limits::SCHEMA_BYTES_MAX;
use corelane_formats::{Format, Schema, compact_json};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use ureq::http::Method;

use super::print_versions;
use super::subjects::version_number;
use crate::registry::{
    Link, Registry, RegistryError, SUBJECT_NOT_FOUND, Stored, Version, parse_subject, qualified, segment,
};
use crate::support::failure::Failure;
use crate::support::output::{OutputArguments, line, note, print_json};
use crate::support::value_error::ValueError;

#[derive(Args, Debug)]
pub(super) struct SchemaFile {
    /// The subject. The values of a topic usually have TOPIC-value, and its keys TOPIC-key.
    #[arg(value_parser = parse_subject)]
    subject: String,
    /// The file with the schema, or `-` for the standard input.
    file: PathBuf,
    /// The schema's language. By default the file's extension decides: .avsc, .json or .proto.
    #[arg(long = "type", value_name = "avro|json|protobuf", value_parser = parse_format)]
    format: Option<Format>,
    /// A schema that this one uses under NAME: an Avro type, a $ref or an import. May be given several times.
    #[arg(long, value_name = "NAME=SUBJECT[:VERSION]", value_parser = parse_reference)]
    reference: Vec<(String, String, Version)>,
    /// Have the registry sort the parts of the schema whose order has no meaning.
    #[arg(long)]
    normalize: bool,
}

fn parse_format(text: &str) -> Result<Format, ValueError> {
    match text.to_ascii_lowercase().as_str() {
        "avro" | "avsc" => Ok(Format::Avro),
        "json" => Ok(Format::Json),
        "protobuf" | "proto" => Ok(Format::Protobuf),
        _ => Err(ValueError::Expected("one of avro, json and protobuf")),
    }
}

fn parse_reference(text: &str) -> Result<(String, String, Version), ValueError> {
    let (name, target) = text.split_once('=').ok_or(ValueError::Expected("NAME=SUBJECT or NAME=SUBJECT:VERSION"))?;
    let (subject, version) = Version::split(target)?;
    Ok((name.to_owned(), subject, version))
}

impl SchemaFile {
    pub(super) fn look_up(&self, registry: &mut Registry, output: OutputArguments) -> Result<(), Failure> {
        let body = self.body(registry)?;
        print_versions(&[registry.call(&Method::POST, &self.path(""), Some(&body))?], output)
    }

    /// A path below the subject, with a query.
    fn path(&self, below: &str) -> String {
        format!("/subjects/{}{below}?normalize={}", segment(&self.subject), self.normalize)
    }

    fn body(&self, registry: &mut Registry) -> Result<Value, Failure> {
        let text = self.read().map_err(|failure| failure.during(&self.file.display().to_string()))?;
        let format = self.format.or_else(|| self.detect_format(&text)).ok_or_else(|| {
            Failure::of_usage("the schema's language is unknown").remedy("Add --type avro, json or protobuf.")
        })?;
        let mut references = Vec::new();
        for (name, subject, version) in self.reference.iter().cloned() {
            let version = version_number(registry, &qualified(&subject, &self.subject), version)?;
            references.push(Link { name, subject, version });
        }
        Ok(json!({"schema": text, "schemaType": format.name(), "references": references}))
    }

    fn read(&self) -> Result<String, Failure> {
        let input: Box<dyn Read> =
            if self.file.as_os_str() == "-" { Box::new(io::stdin()) } else { Box::new(File::open(&self.file)?) };
        let mut bytes = Vec::new();
        if input.take(SCHEMA_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)? > SCHEMA_BYTES_MAX {
            return Err(Failure::new(format!("a schema has at most {SCHEMA_BYTES_MAX} bytes")));
        }
        // Only a line feed ends a comment in Protobuf. In IMPORT mode, other line ends would also change the GUID.
        Ok(decode_text(&bytes)?.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n"))
    }

    fn detect_format(&self, text: &str) -> Option<Format> {
        // Avro schemas are often saved as .json. JSON Schema has none of these types.
        let without_comments = || serde_json::from_str(Schema::parse(Format::Avro, text, &[]).ok()?.canonical()).ok();
        let document: Value = serde_json::from_str(text).ok().or_else(without_comments).unwrap_or_default();
        if document.is_string() || matches!(document["type"].as_str(), Some("record" | "enum" | "fixed")) {
            return Some(Format::Avro);
        }
        parse_format(self.file.extension()?.to_str()?).ok()
    }
}

#[derive(Args, Debug)]
pub(super) struct Register {
    #[command(flatten)]
    schema: SchemaFile,
    /// The id to give the schema. This needs the mode IMPORT.
    #[arg(long)]
    id: Option<i32>,
    /// The version to give it, with --id.
    #[arg(long, alias = "schema-version", requires = "id")]
    version: Option<i32>,
}

impl Register {
    pub(super) fn run(&self, registry: &mut Registry, output: OutputArguments) -> Result<(), Failure> {
        let mut schema = self.schema.body(registry)?;
        // IMPORT hashes the text as it is sent. Registries store JSON without the layout that `schemas get` adds.
        if let Some(text) = self.id.and(schema["schema"].as_str()).and_then(compact_json) {
            schema["schema"] = text.into();
        }
        let mut body = schema.clone();
        for (name, number) in [("id", self.id), ("version", self.version)] {
            if let Some(number) = number {
                body[name] = number.into();
            }
        }
        let response = registry.call(&Method::POST, &self.schema.path("/versions"), Some(&body))?;
        if let Ok(mut stored @ Stored { version: Some(_), .. }) = serde_json::from_value(response) {
            stored.subject = Some(self.schema.subject.clone());
            return print_versions(&[stored], output);
        }
        // Older registries answer only with the id.
        let stored = registry.call(&Method::POST, &self.schema.path(""), Some(&schema));
        let stored =
            stored.map_err(|error| Failure::from(error).during("the schema is registered, but its lookup failed"))?;
        print_versions(&[stored], output)
    }
}

#[derive(Args, Debug)]
pub(super) struct Check {
    #[command(flatten)]
    schema: SchemaFile,
    /// Compare with this version, instead of those that the compatibility level selects.
    #[arg(long, alias = "schema-version", value_parser = Version::parse)]
    version: Option<Version>,
}

#[derive(Deserialize, Serialize)]
struct Verdict {
    is_compatible: bool,
    messages: Option<Vec<String>>,
}

impl Check {
    pub(super) fn run(&self, registry: &mut Registry, output: OutputArguments) -> Result<(), Failure> {
        let (subject, body) = (&self.schema.subject, self.schema.body(registry)?);
        let below = self.version.map_or_else(|| "/versions".to_owned(), |version| format!("/versions/{version}"));
        let path = format!("/compatibility{}&verbose=true", self.schema.path(&below));
        let verdict: Verdict = registry.call(&Method::POST, &path, Some(&body))?;
        if output.json {
            print_json([&verdict])?;
        }
        if !verdict.is_compatible {
            let reasons = verdict.messages.unwrap_or_default().join("\n");
            return Err(Failure::new(format!("the schema is not compatible with {subject}\n{reasons}").trim_end()));
        }
        let latest = version_number(registry, subject, Version::Latest);
        if matches!(latest, Err(RegistryError::Refused { code: SUBJECT_NOT_FOUND, .. })) {
            note(format!("hint: the subject {subject} does not exist, so every valid schema is compatible."));
        }
        if output.json { Ok(()) } else { line("compatible") }
    }
}
