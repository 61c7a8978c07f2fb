//! JSON Schema, from draft 4 to 2020-12.
//!
//! A schema is compiled into a table of nodes, each of which makes one kind of demand. A schema object with several,
//! such as a `type` and an `enum`, becomes an `allOf` of them, and a list of types becomes an `anyOf`. Confluent's
//! rules of compatibility are defined on this form.

mod check;
mod compare;
mod compare_containers;
mod compile;
mod look_around;
mod pattern_cost;
mod patterns;
mod resolve;
mod sample;
mod sample_text;

use indexmap::{IndexMap, IndexSet};

pub(crate) use self::compare::compare;
pub(crate) use self::patterns::Patterns;
use crate::error::{Error, Result};
use crate::json::{Decimal, Json};

/// An index into [`JsonSchema::nodes`].
type NodeId = usize;

const ROOT: NodeId = 0;

#[derive(Debug)]
pub(crate) struct JsonSchema {
    pub document: Json,
    nodes: Vec<Node>,
    /// The first keyword with an invalid value, or the first `$ref` without a target.
    flaw: Option<Error>,
    /// The first mistake that other tools refuse, though the schema can be compared with it.
    pub minor_flaw: Option<Error>,
}

impl JsonSchema {
    pub(crate) fn validate(&self) -> Result<()> {
        self.flaw.clone().map_or(Ok(()), Err)
    }

    pub(crate) fn identity(&self, normalize: bool) -> String {
        let mut document = if normalize { self.document.sorted() } else { self.document.clone() };
        document.rewrite_numbers(as_big_decimal);
        document.to_string()
    }
}

/// Confluent's registry keeps the digits and the scale of a number: `0.001` equals `1E-3`, but not `0.0010`.
fn as_big_decimal(number: &str) -> Option<String> {
    let (number, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let unscaled: i128 = [whole, fraction].concat().parse().ok()?;
    Some(format!("{unscaled}e{}", i64::from(exponent.parse::<i32>().ok()?) - fraction.len() as i64))
}

#[derive(Debug, Default)]
struct Node {
    shape: Shape,
    bounds: Vec<(&'static Bound, f64)>,
    /// There is no `type`: the shape was inferred from other keywords, and values of other types pass.
    is_inferred: bool,
    has_default: bool,
    /// The JSON that a sample tries first.
    example: Option<Box<str>>,
    /// `"connect.type": "bytes"`. Kafka Connect has written such decimals both as strings and as numbers.
    is_connect_bytes: bool,
}

#[derive(Debug, Default)]
enum Shape {
    #[default]
    Any,
    Never,
    Null,
    Boolean,
    Number {
        is_integer: bool,
        multiple_of: Option<Decimal>,
    },
    String {
        pattern: Option<String>,
    },
    Array(Box<Array>),
    Object(Box<Object>),
    /// An `enum` or a `const`, as [`Json::equality_key`]s.
    Values(Box<IndexSet<String>>),
    Not(NodeId),
    Combined(Combinator, Vec<NodeId>),
    /// The demands of one schema object. They differ from `allOf` only for `unevaluatedProperties` and its kin.
    Parts(Vec<NodeId>),
    Conditional {
        condition: NodeId,
        then: Option<NodeId>,
        otherwise: Option<NodeId>,
    },
    Reference(NodeId),
    /// A flawed subschema. It fails only the operations that reach it.
    Invalid(Error),
}

impl Shape {
    fn name(&self) -> &'static str {
        match self {
            Self::Any => "any value",
            Self::Never => "no value",
            Self::Null => "null",
            Self::Boolean => "a boolean",
            Self::Number { is_integer: true, .. } => "an integer",
            Self::Number { .. } => "a number",
            Self::String { .. } => "a string",
            Self::Array(_) => "an array",
            Self::Object(_) => "an object",
            Self::Values(_) => "an enum or const",
            Self::Not(_) => "a \"not\"",
            Self::Combined(Combinator::All, _) | Self::Parts(_) => "several conditions",
            Self::Combined(..) => "a choice of types",
            Self::Conditional { .. } => "an \"if\"",
            Self::Reference(_) => "a reference",
            Self::Invalid(_) => "an invalid schema",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Combinator {
    All,
    Any,
    One,
}

impl Combinator {
    fn keyword(self) -> &'static str {
        match self {
            Self::All => "allOf",
            Self::Any => "anyOf",
            Self::One => "oneOf",
        }
    }
}

#[derive(Debug)]
struct Array {
    /// The schema of all items, if the array is not a tuple.
    items: Option<NodeId>,
    tuple: Vec<NodeId>,
    rest: Rest,
    contains: Option<NodeId>,
    is_unique: bool,
}

#[derive(Debug)]
struct Object {
    properties: IndexMap<String, NodeId>,
    patterns: IndexMap<String, NodeId>,
    rest: Rest,
    names: Option<NodeId>,
    required: IndexSet<String>,
    dependent_required: IndexMap<String, IndexSet<String>>,
    dependent_schemas: IndexMap<String, NodeId>,
}

/// The schemas of properties and items that are not declared.
#[derive(Clone, Copy, Debug)]
struct Rest {
    additional: Option<NodeId>,
    unevaluated: Option<NodeId>,
}

/// A keyword that limits a number, a length or a count.
#[derive(Debug)]
struct Bound {
    keyword: &'static str,
    of_type: &'static str,
    /// Compares a value with the limit.
    admits: fn(&f64, &f64) -> bool,
    /// The kinds of incompatibility.
    added: &'static str,
    tightened: &'static str,
}

macro_rules! bounds {
    ($($of_type:literal $keyword:literal $admits:ident $kind:literal $tightened:literal;)+) => {
        &[$(Bound {
            keyword: $keyword,
            of_type: $of_type,
            admits: f64::$admits,
            added: concat!($kind, "_ADDED"),
            tightened: concat!($kind, "_", $tightened),
        }),+]
    };
}

const BOUNDS: &[Bound] = bounds! {
    "number" "maximum"          le "MAXIMUM"           "DECREASED";
    "number" "minimum"          ge "MINIMUM"           "INCREASED";
    "number" "exclusiveMaximum" lt "EXCLUSIVE_MAXIMUM" "DECREASED";
    "number" "exclusiveMinimum" gt "EXCLUSIVE_MINIMUM" "INCREASED";
    "string" "maxLength"        le "MAX_LENGTH"        "DECREASED";
    "string" "minLength"        ge "MIN_LENGTH"        "INCREASED";
    "array"  "maxItems"         le "MAX_ITEMS"         "DECREASED";
    "array"  "minItems"         ge "MIN_ITEMS"         "INCREASED";
    "array"  "maxContains"      le "MAX_CONTAINS"      "DECREASED";
    "array"  "minContains"      ge "MIN_CONTAINS"      "INCREASED";
    "object" "maxProperties"    le "MAX_PROPERTIES"    "DECREASED";
    "object" "minProperties"    ge "MIN_PROPERTIES"    "INCREASED";
};

impl Node {
    fn limit(&self, keyword: &str) -> Option<f64> {
        self.bounds.iter().find(|(bound, _)| bound.keyword == keyword).map(|(_, limit)| *limit)
    }
}

impl From<Shape> for Node {
    fn from(shape: Shape) -> Self {
        Self { shape, ..Self::default() }
    }
}
