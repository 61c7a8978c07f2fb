//! A sample value of an Avro schema.

use super::{Avro, Kind, TimeKind, Type, TypeId};
use crate::error::{Error, Result, bail};
use crate::json::{Json, Members};
use crate::sample::{KEY, SECONDS, TEXT, UUID, Walk, entry, number};

const DAY_SECONDS: i64 = 86_400;

impl Avro {
    pub(crate) fn sample(&self, mut walk: Walk) -> Result<Json> {
        self.sample_of(self.root, &mut walk)
    }

    fn sample_of(&self, id: TypeId, walk: &mut Walk) -> Result<Json> {
        let element = |id, walk: &mut Walk| walk.optional(|walk| self.sample_of(id, walk));
        walk.nested(id.to_string(), |walk| match &self.types[id].kind {
            Kind::Array(item) => Ok(Json::Array(Vec::from_iter(element(*item, walk)?))),
            Kind::Map(value) => Ok(entry(KEY, element(*value, walk)?)),
            Kind::Union(branches) => self.sample_of_union(branches, walk),
            Kind::Record(fields) => {
                let mut members = Members::new();
                for (name, field) in fields {
                    walk.charge(name.len())?;
                    let value = self.sample_of(field.type_id, walk).map_err(|error| error.within(name))?;
                    members.insert(name.clone(), value);
                }
                Ok(Json::Object(Box::new(members)))
            }
            _ => scalar(&self.types[id], walk),
        })
    }

    fn sample_of_union(&self, branches: &[TypeId], walk: &mut Walk) -> Result<Json> {
        walk.charge(branches.len())?;
        let is_null = |branch: &TypeId| matches!(self.types[*branch].kind, Kind::Null);
        let first_possible = |walk: &mut Walk| {
            for branch in branches.iter().filter(|branch| !is_null(branch)) {
                let label = self.types[*branch].label();
                walk.charge(label.len())?;
                if let Ok(value) = self.sample_of(*branch, walk) {
                    return Ok(if self.is_ambiguous(branches) { entry(label, Some(value)) } else { value });
                }
            }
            bail!("no branch of the union has a small value")
        };
        if branches.iter().any(is_null) {
            Ok(walk.optional(first_possible)?.unwrap_or(Json::Null))
        } else {
            first_possible(walk)
        }
    }
}

fn scalar(this: &Type, walk: &mut Walk) -> Result<Json> {
    let is_logical = |name| this.attributes.get("logicalType").and_then(Json::as_str) == Some(name);
    Ok(match &this.kind {
        Kind::Null => Json::Null,
        Kind::Boolean => Json::Bool(false),
        Kind::Int | Kind::Long => number(this.time_kind().map_or(0, time)),
        Kind::Float | Kind::Double => number("0.0"),
        Kind::Bytes | Kind::Fixed(_) if this.decimal().is_some() => number(0),
        Kind::Fixed(size) => walk.charge(*size).map(|()| Json::String("\0".repeat(*size)))?,
        Kind::Enum(symbols) => {
            let symbol = symbols.first().ok_or_else(|| Error::new("the enum has no symbols"))?;
            walk.charge(symbol.len()).map(|()| symbol.as_str().into())?
        }
        // Java expects the length of the digits, the digits, and the scale.
        Kind::Bytes if is_logical("big-decimal") => "\u{2}\0\0".into(),
        _ if is_logical("uuid") => UUID.into(),
        _ => TEXT.into(),
    })
}

fn time(kind: TimeKind) -> i64 {
    match kind {
        TimeKind::Date => SECONDS / DAY_SECONDS,
        TimeKind::TimeOfDay(places) => SECONDS % DAY_SECONDS * 10_i64.pow(places.into()),
        TimeKind::Timestamp(places) | TimeKind::LocalTimestamp(places) => SECONDS * 10_i64.pow(places.into()),
    }
}
