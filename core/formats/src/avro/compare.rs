//! Avro compatibility: the specification's rules of schema resolution must succeed for every value of the writer.

use std::collections::HashMap;

use indexmap::{IndexMap, IndexSet};

use super::{Avro, Field, Kind, Type, TypeId, short_alias, split_name};
use crate::compatibility::{Findings, Memo, Roles};
use crate::error::Result;
use crate::json::Json;

/// An entry in the index of a union takes about 100 bytes.
const INDEX_ENTRY_STEPS: usize = 6;

pub(crate) fn compare(reader: &Avro, writer: &Avro, roles: Roles) -> Result<Findings> {
    Comparison { reader, writer, roles, memo: Memo::default(), unions: HashMap::new() }.types(reader.root, writer.root)
}

struct Comparison<'a> {
    reader: &'a Avro,
    writer: &'a Avro,
    roles: Roles,
    memo: Memo,
    /// For each union of the reader, the positions of the branches with each simple name or alias, or with no name.
    unions: HashMap<TypeId, HashMap<Option<&'a str>, Vec<usize>>>,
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
            (Kind::Union(branches), _) => findings = self.any_branch(read_id, branches, written_id)?,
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

    fn any_branch(&mut self, union: TypeId, branches: &[TypeId], written_id: TypeId) -> Result<Findings> {
        let Roles { reader, writer } = self.roles;
        let written = &self.writer.types[written_id];
        let mut findings = Findings::one(
            "MISSING_UNION_BRANCH",
            format!("no branch of the union in {reader} can read '{}' of {writer}", written.label()),
        );
        for branch in self.candidates(union, branches, written)?.into_iter().map(|position| branches[position]) {
            let read = &self.reader.types[branch];
            if !names_match(read, written) {
                continue;
            }
            let reasons = self.types(branch, written_id)?;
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

    /// The positions of the branches that may read a type. Trying all would be quadratic for two wide unions.
    fn candidates(&mut self, union: TypeId, branches: &[TypeId], written: &Type) -> Result<Vec<usize>> {
        let index = self.unions.entry(union).or_default();
        if index.is_empty() {
            for (position, branch) in branches.iter().enumerate() {
                let name = self.reader.types[*branch].name.as_ref();
                let aliases = name.into_iter().flat_map(|name| &name.aliases).map(Some);
                for key in aliases.chain([name.map(|name| &name.full)]) {
                    self.memo.budget.spend(INDEX_ENTRY_STEPS)?;
                    let positions = index.entry(key.map(|name| split_name(name).1)).or_default();
                    positions.extend((positions.last() != Some(&position)).then_some(position));
                }
            }
        }
        let key = written.name.as_ref().map(|name| split_name(&name.full).1);
        let found = index.get(&key).cloned().unwrap_or_default();
        self.memo.budget.spend(found.len()).map(|()| found)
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
    let ((namespace, simple), written) = (split_name(&read.full), split_name(&written.full));
    simple == written.1 || read.aliases.contains(&short_alias(written, namespace))
}
