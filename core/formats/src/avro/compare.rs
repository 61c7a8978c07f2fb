//! Avro compatibility: the specification's rules of schema resolution must succeed for every value of the writer.

use indexmap::{IndexMap, IndexSet};

use super::{Avro, Field, Kind, Type, TypeId, split_name};
use crate::compatibility::{Findings, Memo, Roles};
use crate::error::Result;
use crate::json::Json;

pub(crate) fn compare(reader: &Avro, writer: &Avro, roles: Roles) -> Result<Findings> {
    Comparison { reader, writer, roles, memo: Memo::default() }.types(reader.root, writer.root)
}

struct Comparison<'a> {
    reader: &'a Avro,
    writer: &'a Avro,
    roles: Roles,
    memo: Memo,
}

impl Comparison<'_> {
    fn types(&mut self, read_id: TypeId, written_id: TypeId) -> Result<Findings> {
        let (read, written) = (&self.reader.types[read_id], &self.writer.types[written_id]);
        let pair = Memo::pair(read, written);
        if let Some(known) = self.memo.begin(pair)? {
            return Ok(known);
        }
        let mut findings = Findings::default();
        match (&read.kind, &written.kind) {
            (_, Kind::Union(branches)) => {
                for branch in branches {
                    findings.merge(self.types(read_id, *branch)?);
                }
            }
            (Kind::Union(branches), _) => findings = self.any_branch(branches, written_id)?,
            (Kind::Array(read), Kind::Array(written)) => findings = self.types(*read, *written)?.within("items"),
            (Kind::Map(read), Kind::Map(written)) => findings = self.types(*read, *written)?.within("values"),
            (Kind::Record(read_fields), Kind::Record(written_fields)) => {
                findings = self.names(read, written);
                findings.merge(self.fields(read_fields, written_fields)?);
            }
            (Kind::Enum(known), Kind::Enum(symbols)) => {
                findings = self.names(read, written);
                if read.attributes.get("default").and_then(Json::as_str).is_none() {
                    findings.merge(self.symbols(known, symbols)?);
                }
            }
            _ => findings = self.scalars(read, written),
        }
        self.memo.end(pair, findings)
    }

    fn scalars(&self, read: &Type, written: &Type) -> Findings {
        let Roles { reader, writer } = self.roles;
        match (&read.kind, &written.kind) {
            (Kind::Fixed(expected), Kind::Fixed(size)) if expected != size => Findings::one(
                "FIXED_SIZE_MISMATCH",
                format!("the size is {expected} in {reader} and {size} in {writer}; keep the size"),
            ),
            (Kind::Fixed(_), Kind::Fixed(_)) => self.names(read, written),
            (Kind::Null, Kind::Null)
            | (Kind::Boolean, Kind::Boolean)
            | (Kind::Int, Kind::Int)
            | (Kind::Long, Kind::Int | Kind::Long)
            | (Kind::Float, Kind::Int | Kind::Long | Kind::Float)
            | (Kind::Double, Kind::Int | Kind::Long | Kind::Float | Kind::Double)
            | (Kind::Bytes | Kind::String, Kind::Bytes | Kind::String) => Findings::default(),
            _ => Findings::one(
                "TYPE_MISMATCH",
                format!(
                    "'{}' in {reader} cannot read '{}' of {writer}; keep the type, and add a field for the other one",
                    read.label(),
                    written.label()
                ),
            ),
        }
    }

    fn any_branch(&mut self, branches: &[TypeId], written_id: TypeId) -> Result<Findings> {
        let Roles { reader, writer } = self.roles;
        let written = &self.writer.types[written_id];
        let mut findings = Findings::one(
            "MISSING_UNION_BRANCH",
            format!("no branch of the union in {reader} can read '{}' of {writer}", written.label()),
        );
        self.memo.budget.spend(branches.len())?;
        for branch in branches {
            let read = &self.reader.types[*branch];
            if !names_match(read, written) {
                continue;
            }
            let reasons = self.types(*branch, written_id)?;
            if reasons.is_empty() {
                return Ok(reasons);
            }
            // The branch that was meant tells the user what to change.
            if read.keyword == written.keyword {
                findings.merge(reasons);
            }
        }
        Ok(findings)
    }

    fn names(&self, read: &Type, written: &Type) -> Findings {
        if names_match(read, written) {
            return Findings::default();
        }
        let (Roles { reader, writer }, read, written) = (self.roles, read.label(), written.label());
        Findings::one(
            "NAME_MISMATCH",
            format!("'{read}' in {reader} is '{written}' in {writer}; {reader} needs that name or an alias for it"),
        )
    }

    fn fields(&mut self, read: &IndexMap<String, Field>, written: &IndexMap<String, Field>) -> Result<Findings> {
        let Roles { reader, writer } = self.roles;
        let mut findings = Findings::default();
        for (name, field) in read {
            self.memo.budget.spend(1 + field.aliases.len())?;
            match written.get(name).or_else(|| field.aliases.iter().find_map(|alias| written.get(alias))) {
                Some(source) => findings.merge(self.types(field.type_id, source.type_id)?.within(name)),
                None if field.attributes.contains_key("default") => {}
                None => findings.add(
                    name,
                    "READER_FIELD_MISSING_DEFAULT_VALUE",
                    format!(
                        "the field '{name}' has no default in {reader} and is missing in {writer}; \
                         a field needs a default before it can be added or removed"
                    ),
                ),
            }
        }
        Ok(findings)
    }

    fn symbols(&mut self, known: &IndexSet<String>, written: &IndexSet<String>) -> Result<Findings> {
        let Roles { reader, writer } = self.roles;
        self.memo.budget.spend(written.len())?;
        let missing: Vec<&str> = written.difference(known).map(String::as_str).collect();
        if missing.is_empty() {
            return Ok(Findings::default());
        }
        let missing = missing.join(", ");
        Ok(Findings::one(
            "MISSING_ENUM_SYMBOLS",
            format!("the enum in {reader} lacks {missing:.200} of {writer}; it needs these symbols or a default"),
        ))
    }
}

/// Namespaces count only in aliases. Types without a name have nothing to disagree on.
fn names_match(read: &Type, written: &Type) -> bool {
    let (Some(read), Some(written)) = (&read.name, &written.name) else { return true };
    split_name(&read.full).1 == split_name(&written.full).1 || read.aliases.contains(&written.full)
}
