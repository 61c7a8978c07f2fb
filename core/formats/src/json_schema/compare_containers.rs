//! Compatibility of JSON Schema objects and arrays.
//!
//! A property or a tuple item that only one schema declares is compared with the other schema's content model: its
//! rule for undeclared members.

use super::compare::{Comparison, target};
use super::{Array, Node, NodeId, Object, Rest, Shape};
use crate::compatibility::{Findings, Policy, Roles};
use crate::error::Result;

#[derive(Clone, Copy)]
enum ContentModel {
    Open,
    Closed,
    /// Undeclared members must fit this schema.
    Partial(NodeId),
}

impl ContentModel {
    fn of(nodes: &[Node], schema: Option<NodeId>) -> Result<Self> {
        let Some(id) = schema else { return Ok(Self::Open) };
        Ok(match target(nodes, id)?.shape {
            Shape::Any => Self::Open,
            Shape::Never => Self::Closed,
            _ => Self::Partial(id),
        })
    }

    fn of_rest(nodes: &[Node], rest: Rest) -> Result<Self> {
        Self::of(nodes, rest.additional.or(rest.unevaluated))
    }
}

/// A keyword that sets a content model, and the kinds of incompatibility if the reader closes it or narrows it.
type RestKeyword = (&'static str, &'static str, &'static str);

const OBJECT_REST: [RestKeyword; 2] = [
    ("additionalProperties", "ADDITIONAL_PROPERTIES_REMOVED", "ADDITIONAL_PROPERTIES_NARROWED"),
    ("unevaluatedProperties", "UNEVALUATED_PROPERTIES_REMOVED", "UNEVALUATED_PROPERTIES_NARROWED"),
];
const ARRAY_REST: [RestKeyword; 2] = [
    ("additionalItems", "ADDITIONAL_ITEMS_REMOVED", "ADDITIONAL_ITEMS_NARROWED"),
    ("unevaluatedItems", "UNEVALUATED_ITEMS_REMOVED", "UNEVALUATED_ITEMS_NARROWED"),
];

impl Comparison<'_> {
    pub(super) fn objects(&mut self, read: &Object, written: &Object) -> Result<Findings> {
        self.spend_on(read.properties.keys().chain(written.properties.keys()))?;
        let mut findings = Findings::default();
        for (name, &id) in &read.properties {
            let needs_value = read.required.contains(name) && !self.reader[id].has_default;
            let Some(&source) = written.properties.get(name) else {
                findings.merge(self.reader_only(name, read, written)?.within(name));
                continue;
            };
            if needs_value && !written.required.contains(name) {
                findings.merge(self.newly_required("REQUIRED_ATTRIBUTE_ADDED").within(name));
            }
            findings.merge(self.nodes(id, source)?.within(name));
        }
        for (name, &id) in written.properties.iter().filter(|(name, _)| !read.properties.contains_key(*name)) {
            findings.merge(self.writer_only(name, id, read)?.within(name));
        }
        findings = findings.within("properties");
        findings.merge(self.dependencies(read, written)?);
        findings.merge(self.rests(read.rest, written.rest, &OBJECT_REST, self.policy)?);
        Ok(findings)
    }

    /// A property that only the reader declares.
    fn reader_only(&mut self, name: &str, read: &Object, written: &Object) -> Result<Findings> {
        let Roles { reader, writer } = self.roles;
        let (id, is_required) = (read.properties[name], read.required.contains(name));
        let needs_value = is_required && !self.reader[id].has_default;
        Ok(match self.model_for(name, self.writer, written)? {
            ContentModel::Open if matches!(self.reader[id].shape, Shape::Any) => Findings::default(),
            ContentModel::Open if needs_value => self.newly_required("REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"),
            _ if needs_value => self.newly_required("REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL"),
            ContentModel::Open if self.policy == Policy::Strict => Findings::one(
                if is_required {
                    "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL"
                } else {
                    "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"
                },
                format!(
                    "{writer} allows undeclared properties, so its data may have '{name:.80}' with a value that {reader} \
                     refuses; set the subject's compatibilityPolicy to LENIENT, or use \"additionalProperties\": false \
                     from the first version on"
                ),
            ),
            ContentModel::Open | ContentModel::Closed => Findings::default(),
            ContentModel::Partial(rest) => {
                self.covered(id, rest, "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL")?
            }
        })
    }

    /// A property that only the writer declares.
    fn writer_only(&mut self, name: &str, id: NodeId, read: &Object) -> Result<Findings> {
        let Roles { reader, writer } = self.roles;
        match self.model_for(name, self.reader, read)? {
            ContentModel::Closed if self.policy == Policy::Strict && !matches!(self.writer[id].shape, Shape::Never) => {
                Ok(Findings::one(
                    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                    format!(
                        "{writer} has '{name:.80}', and {reader} allows no such property; declare it in both, or set \
                         the subject's compatibilityPolicy to LENIENT"
                    ),
                ))
            }
            ContentModel::Open | ContentModel::Closed => Ok(Findings::default()),
            ContentModel::Partial(rest) => {
                self.covered(rest, id, "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL")
            }
        }
    }

    fn model_for(&mut self, name: &str, nodes: &[Node], object: &Object) -> Result<ContentModel> {
        for (pattern, id) in &object.patterns {
            if self.patterns.matches(pattern, name, &mut self.memo.budget)? {
                return Ok(ContentModel::Partial(*id));
            }
        }
        Ok(match ContentModel::of_rest(nodes, object.rest)? {
            // Confluent's registry never takes an object with patterns for open.
            ContentModel::Open if !object.patterns.is_empty() => ContentModel::Closed,
            model => model,
        })
    }

    fn newly_required(&self, kind: &'static str) -> Findings {
        let Roles { reader, writer } = self.roles;
        Findings::one(
            kind,
            format!("{reader} requires a property that {writer} does not; it must be optional or have a default"),
        )
    }

    /// Compares a declared member with the other schema's rule for undeclared ones.
    fn covered(&mut self, read: NodeId, written: NodeId, kind: &'static str) -> Result<Findings> {
        let reasons = self.nodes(read, written)?;
        if reasons.is_empty() {
            return Ok(reasons);
        }
        let message =
            "only one schema declares this member, and it conflicts with the other's rule for undeclared ones";
        let mut findings = Findings::one(kind, message.to_owned());
        findings.merge(reasons);
        Ok(findings)
    }

    fn dependencies(&mut self, read: &Object, written: &Object) -> Result<Findings> {
        self.spend_on(read.dependent_required.keys().chain(read.dependent_schemas.keys()))?;
        let mut findings = Findings::default();
        for (name, required) in &read.dependent_required {
            let given = written.dependent_required.get(name);
            self.spend_on(required.iter().chain(given.into_iter().flatten()))?;
            let kind = match given {
                Some(given) if required.is_subset(given) => continue,
                Some(given) if given.is_subset(required) => "DEPENDENCY_ARRAY_EXTENDED",
                Some(_) => "DEPENDENCY_ARRAY_CHANGED",
                None => "DEPENDENCY_ARRAY_ADDED",
            };
            findings.merge(self.stricter("dependencies", kind));
        }
        for (name, id) in &read.dependent_schemas {
            findings.merge(match written.dependent_schemas.get(name) {
                Some(source) => self.nodes(*id, *source)?.within(name).within("dependencies"),
                None => self.stricter("dependencies", "DEPENDENCY_SCHEMA_ADDED"),
            });
        }
        Ok(findings)
    }

    fn rests(&mut self, read: Rest, written: Rest, keywords: &[RestKeyword; 2], policy: Policy) -> Result<Findings> {
        let mut findings = Findings::default();
        let pairs = [(read.additional, written.additional), (read.unevaluated, written.unevaluated)];
        for ((read, written), &(keyword, closed, narrowed)) in pairs.into_iter().zip(keywords) {
            findings.merge(match (ContentModel::of(self.reader, read)?, ContentModel::of(self.writer, written)?) {
                (ContentModel::Open, _) | (_, ContentModel::Closed) => continue,
                (ContentModel::Partial(read), ContentModel::Partial(written)) => {
                    self.nodes(read, written)?.within(keyword)
                }
                _ if policy == Policy::Lenient => continue,
                (ContentModel::Closed, _) => self.stricter(keyword, closed),
                (ContentModel::Partial(_), ContentModel::Open) => self.stricter(keyword, narrowed),
            });
        }
        Ok(findings)
    }

    pub(super) fn arrays(&mut self, read: &Array, written: &Array) -> Result<Findings> {
        let mut findings = match (read.items, written.items) {
            (Some(read), Some(written)) => self.nodes(read, written)?.within("items"),
            (Some(_), None) => self.stricter("items", "SCHEMA_ADDED"),
            (None, _) => Findings::default(),
        };
        for index in 0..read.tuple.len().max(written.tuple.len()) {
            self.memo.budget.spend(1)?;
            findings.merge(self.tuple_items(index, read, written)?.within(index).within("items"));
        }
        if read.is_unique && !written.is_unique {
            findings.merge(self.stricter("uniqueItems", "UNIQUE_ITEMS_ADDED"));
        }
        findings.merge(self.rests(read.rest, written.rest, &ARRAY_REST, Policy::Strict)?);
        Ok(findings)
    }

    fn tuple_items(&mut self, index: usize, read: &Array, written: &Array) -> Result<Findings> {
        let Roles { reader, writer } = self.roles;
        let rule = |nodes, array: &Array| match array.tuple.get(index) {
            Some(id) => ContentModel::of(nodes, Some(*id)),
            None => ContentModel::of_rest(nodes, array.rest),
        };
        let (uncovered, excluded) = match (read.tuple.get(index), written.tuple.get(index)) {
            (Some(read), Some(written)) => return self.nodes(*read, *written),
            (Some(_), None) => {
                ("ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", "ITEM_ADDED_TO_OPEN_CONTENT_MODEL")
            }
            (None, _) => {
                ("ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL")
            }
        };
        match (rule(self.reader, read)?, rule(self.writer, written)?) {
            (ContentModel::Open, _) | (_, ContentModel::Closed) => Ok(Findings::default()),
            (ContentModel::Partial(read), ContentModel::Partial(written)) => self.covered(read, written, uncovered),
            _ => Ok(Findings::one(
                excluded,
                format!("{writer} allows items here that {reader} refuses; keep the tuple's length"),
            )),
        }
    }
}
