//! The checks of names and defaults that Avro's Java library makes. Only new schemas must pass them.

use super::{Avro, Field, Kind, TypeId, split_name};
use crate::error::{Error, Result, bail, ensure};
use crate::json::Json;
use crate::limits::Budget;

impl Avro {
    pub(crate) fn check_names(&self) -> Result<()> {
        self.types[self.first_own..].iter().try_for_each(|own| {
            check_name(split_name(own.label()).1)?;
            match &own.kind {
                Kind::Enum(symbols) => symbols.iter().try_for_each(|symbol| check_name(symbol)),
                Kind::Record(fields) => fields.keys().try_for_each(|name| check_name(name)),
                _ => Ok(()),
            }
        })
    }

    pub(crate) fn check_namespaces_and_defaults(&self) -> Result<()> {
        let mut budget = Budget::default();
        for own in &self.types[self.first_own..] {
            if let Some((namespace, _)) = own.label().rsplit_once('.') {
                let in_namespace = |error| Error::new(format!("in the namespace '{namespace:.80}': {error}"));
                namespace.split('.').try_for_each(check_name).map_err(in_namespace)?;
            }
            let Kind::Record(fields) = &own.kind else { continue };
            for (name, field) in fields.iter().filter(|(_, field)| field.attributes.contains_key("default")) {
                self.check_default(field, &mut budget).map_err(|error| {
                    Error::new(format!("the default of the field '{name}' does not fit its type: {error}"))
                })?;
            }
        }
        Ok(())
    }

    fn check_default(&self, field: &Field, budget: &mut Budget) -> Result<()> {
        let Some(default) = field.attributes.get("default") else { bail!("the field is missing and has no default") };
        match (&self.types[field.type_id].kind, default.as_str()) {
            (Kind::Float | Kind::Double, Some("NaN" | "Infinity" | "-Infinity")) => budget.spend(1),
            _ => self.check_value(field.type_id, default, budget),
        }
    }

    fn check_value(&self, id: TypeId, value: &Json, budget: &mut Budget) -> Result<()> {
        budget.enter()?;
        let result = self.check_kind(id, value, budget);
        budget.leave();
        result
    }

    /// Java checks only the kind of a value. It takes any string for an enum or a fixed, and ignores extra members.
    fn check_kind(&self, id: TypeId, value: &Json, budget: &mut Budget) -> Result<()> {
        let fits = match (&self.types[id].kind, value) {
            (Kind::Null, Json::Null)
            | (Kind::Boolean, Json::Bool(_))
            | (Kind::Float | Kind::Double, Json::Number(_))
            | (Kind::String | Kind::Bytes | Kind::Enum(_) | Kind::Fixed(_), Json::String(_)) => true,
            (Kind::Int, _) => value.as_number::<i32>().is_some(),
            (Kind::Long, _) => value.as_number::<i64>().is_some(),
            (Kind::Union(branches), _) => {
                let fits = branches.iter().any(|branch| self.check_value(*branch, value, budget).is_ok());
                budget.spend(1)?;
                ensure!(fits, "no branch of the union takes {}", value.describe());
                true
            }
            (Kind::Array(element), Json::Array(items)) => {
                return items.iter().try_for_each(|item| self.check_value(*element, item, budget));
            }
            (Kind::Map(element), Json::Object(members)) => {
                return members.values().try_for_each(|item| self.check_value(*element, item, budget));
            }
            (Kind::Record(fields), Json::Object(members)) => {
                for (name, field) in fields {
                    let result = match members.get(name) {
                        Some(member) => self.check_value(field.type_id, member, budget),
                        None => self.check_default(field, budget),
                    };
                    // The path of an endless default would push the reason out of the message.
                    budget.spend(1)?;
                    result.map_err(|error| error.within(name))?;
                }
                true
            }
            _ => false,
        };
        ensure!(fits, "expected {}, found {}", self.types[id].label(), value.describe());
        Ok(())
    }
}

/// Accepts letters beyond ASCII, as Avro's Java library does.
fn check_name(name: &str) -> Result<()> {
    let valid = name.starts_with(|first: char| !first.is_numeric())
        && name.chars().all(|letter| letter.is_alphanumeric() || letter == '_');
    ensure!(valid, "'{name:.80}' is not a valid name; use letters, digits and '_', and do not begin with a digit");
    Ok(())
}
