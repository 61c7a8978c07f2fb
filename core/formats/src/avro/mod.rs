//! Apache Avro. A schema is a table of types that refer to each other by index, since records can be recursive.

mod compare;
mod decimal;
mod decode;
mod encode;
mod identity;
mod parse;
mod print;
mod sample;
mod times;
mod validate;

use indexmap::{IndexMap, IndexSet};

pub(crate) use self::compare::compare;
pub(crate) use self::print::Form;
pub use self::times::{TimeField, TimeKind};
use crate::json::{Json, Members};

/// An index into [`Avro::types`].
type TypeId = usize;

/// The digits that an `i128` holds. Larger decimals are shown as bytes.
const DECIMAL_DIGITS_MAX: u8 = 38;

#[derive(Debug)]
pub(crate) struct Avro {
    types: Vec<Type>,
    /// Earlier types come from references.
    first_own: TypeId,
    root: TypeId,
}

#[derive(Debug)]
struct Type {
    kind: Kind,
    /// The value of `"type"`, such as `int` or `record`.
    keyword: &'static str,
    name: Option<Name>,
    /// All other attributes, such as `doc` and `logicalType`.
    attributes: Members,
}

#[derive(Debug)]
enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Record(IndexMap<String, Field>),
    Enum(IndexSet<String>),
    Fixed(usize),
}

#[derive(Debug)]
struct Name {
    full: String,
    /// Each in the form of [`short_alias`].
    aliases: IndexSet<String>,
}

#[derive(Debug)]
struct Field {
    type_id: TypeId,
    aliases: Vec<String>,
    /// All other attributes, such as `doc` and `default`.
    attributes: Members,
}

/// Splits a full name into its namespace and its simple name.
fn split_name(full: &str) -> (&str, &str) {
    full.rsplit_once('.').unwrap_or(("", full))
}

/// The one spelling of an alias of a type in `enclosing`. It repeats that namespace only for the name of a primitive.
fn short_alias((namespace, simple): (&str, &str), enclosing: &str) -> String {
    let is_enough = namespace == enclosing && (namespace.is_empty() || parse::primitive(simple).is_none());
    if is_enough { simple.to_owned() } else { [namespace, simple].join(".") }
}

impl Type {
    /// The name that tells the branches of a union apart.
    fn label(&self) -> &str {
        self.name.as_ref().map_or(self.keyword, |name| &name.full)
    }

    /// The precision and the scale, if the logical type is a decimal.
    fn declared_decimal(&self) -> Option<(u16, u16)> {
        let number = |json: &Json| if json.text_bytes() <= 5 { json.as_number::<u16>() } else { None };
        self.attributes.get("logicalType").filter(|name| name.as_str() == Some("decimal"))?;
        let precision = number(self.attributes.get("precision")?)?;
        let scale = self.attributes.get("scale").map_or(Some(0), number)?;
        (scale <= precision).then_some((precision, scale))
    }

    /// The same, if the decimal is shown as a number.
    fn decimal(&self) -> Option<(u8, u8)> {
        let (precision, scale) = self.declared_decimal()?;
        Some((u8::try_from(precision).ok().filter(|it| *it <= DECIMAL_DIGITS_MAX)?, u8::try_from(scale).ok()?))
    }
}

impl Avro {
    /// Whether JSON must name the branch of this union. It need not if there is only one besides null.
    fn is_ambiguous(&self, branches: &[TypeId]) -> bool {
        branches.iter().filter(|branch| !matches!(self.types[**branch].kind, Kind::Null)).nth(1).is_some()
    }
}
