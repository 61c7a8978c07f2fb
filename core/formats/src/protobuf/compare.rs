//! Protobuf compatibility. Messages are matched by name and fields by number.

use std::collections::HashSet;

use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor};

use super::Protobuf;
use super::print::oneof_index;
use super::record::{message_named, messages};
use crate::compatibility::{Findings, Roles};
use crate::error::Result;
use crate::limits::Budget;

pub(crate) fn compare(read: &Protobuf, written: &Protobuf, roles: Roles) -> Result<Findings> {
    let Roles { reader, writer } = roles;
    let (package, other) = (read.linked.package_name(), written.linked.package_name());
    if package != other {
        let message = format!("the package is '{package}' in {reader} and '{other}' in {writer}; keep the package");
        return Ok(Findings::one("PACKAGE_CHANGED", message));
    }
    let mut findings = Findings::default();
    let mut comparison = Comparison { roles, queue: Vec::new(), seen: HashSet::new() };
    for message in messages(&written.linked) {
        match message_named(&read.linked, message.full_name()) {
            Some(counterpart) => comparison.enqueue(counterpart, message),
            None => findings.add(
                local_name(&message),
                "MESSAGE_REMOVED",
                format!(
                    "{writer} has this message and {reader} does not; both need it, since records may have its type"
                ),
            ),
        }
    }
    let mut budget = Budget::default();
    while let Some((read, written)) = comparison.queue.pop() {
        findings.merge(comparison.fields(&read, &written).within(local_name(&written)));
        findings.merge(comparison.oneofs(&read, &written).within(local_name(&written)));
        let name_bytes = read.full_name().len() + written.full_name().len();
        budget.spend(read.fields().len() + written.fields().len())?;
        budget.spend_bytes(name_bytes)?;
    }
    Ok(findings)
}

struct Comparison {
    roles: Roles,
    /// Pairs of the reader's and the writer's messages. Fields add imported ones.
    queue: Vec<(MessageDescriptor, MessageDescriptor)>,
    seen: HashSet<(String, String)>,
}

impl Comparison {
    fn enqueue(&mut self, read: MessageDescriptor, written: MessageDescriptor) {
        if self.seen.insert((read.full_name().to_owned(), written.full_name().to_owned())) {
            self.queue.push((read, written));
        }
    }

    fn fields(&mut self, read: &MessageDescriptor, written: &MessageDescriptor) -> Findings {
        let Roles { reader, writer } = self.roles;
        let mut findings = Findings::default();
        for field in read.fields() {
            let Some(source) = written.get_field(field.number()) else { continue };
            if let Some(kind) = self.conflict(&field, &source) {
                let (number, read, written) = (field.number(), describe(&field), describe(&source));
                let message =
                    format!("field {number} is {read} in {reader} and {written} in {writer}; use a new field number");
                findings.add(field.name(), kind, message);
            }
        }
        for (own, other, role, kind) in
            [(read, written, reader, "REQUIRED_FIELD_ADDED"), (written, read, writer, "REQUIRED_FIELD_REMOVED")]
        {
            for field in own.fields().filter(|field| field.is_required() && other.get_field(field.number()).is_none()) {
                let message =
                    format!("only {role} has this required field; only optional ones can be added or removed");
                findings.add(field.name(), kind, message);
            }
        }
        findings
    }

    fn conflict(&mut self, read: &FieldDescriptor, written: &FieldDescriptor) -> Option<&'static str> {
        match (read.kind(), written.kind()) {
            _ if (read.is_map(), read.is_group()) != (written.is_map(), written.is_group()) => {
                Some("FIELD_KIND_CHANGED")
            }
            (Kind::Message(one), Kind::Message(other)) if read.is_map() || local_name(&one) == local_name(&other) => {
                self.enqueue(one, other);
                None
            }
            (Kind::Message(_), Kind::Message(_)) => Some("FIELD_NAMED_TYPE_CHANGED"),
            (Kind::Message(_), _) | (_, Kind::Message(_)) => Some("FIELD_KIND_CHANGED"),
            (one, other) if representative(&one) != representative(&other) => Some("FIELD_SCALAR_KIND_CHANGED"),
            (Kind::String | Kind::Bytes, _) => None,
            // Repeated numbers may be packed, which the reader of a single one does not understand.
            _ => (read.cardinality() != written.cardinality()).then_some("FIELD_NUMERIC_LABEL_CHANGED"),
        }
    }

    fn oneofs(&self, read: &MessageDescriptor, written: &MessageDescriptor) -> Findings {
        let Roles { reader, writer } = self.roles;
        let mut findings = Findings::default();
        let mut names = HashSet::new();
        for oneof in real_oneofs(read) {
            names.insert(oneof.name().to_owned());
            let sources = oneof.fields().filter_map(|field| written.get_field(field.number()));
            let origins: Vec<_> = sources.map(|field| oneof_index(field.field_descriptor_proto())).collect();
            let kind = match origins.iter().filter(|origin| origin.is_none()).count() {
                2.. => "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
                _ if origins.iter().any(|origin| *origin != origins[0]) => "FIELD_MOVED_TO_EXISTING_ONEOF",
                _ => continue,
            };
            let message = format!("{writer} can set several fields of this oneof, and {reader} would keep only one");
            findings.add(oneof.name(), kind, message);
        }
        for oneof in real_oneofs(written) {
            let (kept, lost): (Vec<_>, Vec<_>) =
                oneof.fields().partition(|field| read.get_field(field.number()).is_some());
            // A oneof may be removed as a whole.
            for field in lost.iter().filter(|_| !kept.is_empty() || names.contains(oneof.name())) {
                let message = format!("{reader} lacks this field of {writer}, and would see its oneof as not set");
                findings.add(field.name(), "ONEOF_FIELD_REMOVED", message);
            }
        }
        findings
    }
}

fn real_oneofs(message: &MessageDescriptor) -> impl Iterator<Item = OneofDescriptor> {
    message.oneofs().filter(|oneof| !oneof.is_synthetic())
}

/// The name without the package.
fn local_name(message: &MessageDescriptor) -> &str {
    let full = message.full_name();
    full.strip_prefix(message.package_name()).unwrap_or(full).trim_start_matches('.')
}

/// One type for each group of scalar types that can read each other.
fn representative(kind: &Kind) -> Kind {
    match kind {
        Kind::Int32 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Kind::Int64,
        Kind::Sint32 => Kind::Sint64,
        Kind::Sfixed32 => Kind::Fixed32,
        Kind::Sfixed64 => Kind::Fixed64,
        Kind::String => Kind::Bytes,
        other => other.clone(),
    }
}

fn describe(field: &FieldDescriptor) -> String {
    match field.cardinality() {
        _ if field.is_map() => "a map".to_owned(),
        _ if field.is_group() => "a group".to_owned(),
        Cardinality::Optional => format!("'{:?}'", field.kind()),
        Cardinality::Required => format!("'required {:?}'", field.kind()),
        Cardinality::Repeated => format!("'repeated {:?}'", field.kind()),
    }
}
