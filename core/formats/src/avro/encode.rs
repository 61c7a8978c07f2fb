//! Converts JSON to Avro's binary encoding. It accepts the output of `decode`, and Avro's own JSON encoding.

use indexmap::IndexMap;

use super::{Avro, Field, Kind, Type, TypeId, decimal};
use crate::error::{Error, Result, bail, ensure};
use crate::json::{Json, Members};
use crate::limits::Budget;
use crate::wire::write_zigzag;

impl Avro {
    /// Returns the payload, and a warning about the first doubtful value.
    pub(crate) fn encode(&self, value: &Json) -> Result<(Vec<u8>, Option<String>)> {
        let root = &self.types[self.root];
        let mut encoder = Encoder::new(self);
        // Confluent's deserializers expect a top-level `bytes` value without its length.
        if matches!(root.kind, Kind::Bytes) {
            encoder.out = encoder.bytes(root, value)?;
        } else {
            encoder.value(self.root, value)?;
        }
        Ok((encoder.out, encoder.warning))
    }
}

struct Encoder<'a> {
    schema: &'a Avro,
    out: Vec<u8>,
    /// A default never names the branch of a union, and may have extra members.
    in_default: bool,
    budget: Budget,
    warning: Option<String>,
}

impl<'a> Encoder<'a> {
    fn new(schema: &'a Avro) -> Self {
        Self { schema, out: Vec::new(), in_default: false, budget: Budget::default(), warning: None }
    }

    fn default(&mut self, id: TypeId, value: &Json) -> Result<()> {
        let outer = std::mem::replace(&mut self.in_default, true);
        let result = self.value(id, value);
        self.in_default = outer;
        result
    }

    fn value(&mut self, id: TypeId, value: &Json) -> Result<()> {
        self.budget.enter()?;
        let this = &self.schema.types[id];
        let result = match (&this.kind, value) {
            (Kind::Union(branches), _) => self.union(branches, value),
            (Kind::Record(fields), Json::Object(members)) => self.record(fields, members),
            (Kind::Array(element), Json::Array(items)) => self.array(*element, items),
            (Kind::Map(element), Json::Object(members)) => self.map(*element, members),
            _ => self.scalar(this, value),
        };
        self.budget.leave();
        result
    }

    fn scalar(&mut self, this: &Type, value: &Json) -> Result<()> {
        self.budget.spend_bytes(value.text_bytes())?;
        let mismatch = || match this.time_kind() {
            Some(kind) => mismatch(&format!("{} ({kind})", this.label()), value),
            None => mismatch(this.label(), value),
        };
        match (&this.kind, value) {
            (Kind::Null, Json::Null) => {}
            (Kind::Boolean, Json::Bool(flag)) => self.out.push(u8::from(*flag)),
            (Kind::Int, _) => write_zigzag(value.as_number::<i32>().ok_or_else(mismatch)?.into(), &mut self.out),
            (Kind::Long, _) => write_zigzag(value.as_number().ok_or_else(mismatch)?, &mut self.out),
            (Kind::Float, _) => self.out.extend(float::<f32>(value).ok_or_else(mismatch)?.to_le_bytes()),
            (Kind::Double, _) => self.out.extend(float::<f64>(value).ok_or_else(mismatch)?.to_le_bytes()),
            (Kind::String, Json::String(text)) => self.with_length(text.as_bytes())?,
            (Kind::Bytes, _) => {
                let bytes = self.bytes(this, value)?;
                self.with_length(&bytes)?;
            }
            (Kind::Fixed(size), _) => {
                let bytes = self.bytes(this, value)?;
                self.budget.spend_bytes(bytes.len())?;
                ensure!(bytes.len() == *size, "expected {size} bytes, found {}", bytes.len());
                self.out.extend(bytes);
            }
            (Kind::Enum(symbols), Json::String(symbol)) => match symbols.get_index_of(symbol) {
                Some(index) => self.unsigned(index),
                None => bail!("'{symbol:.80}' is not a symbol of the enum {}", this.label()),
            },
            _ => return Err(mismatch()),
        }
        Ok(())
    }

    /// The content of a `bytes` or a `fixed`.
    fn bytes(&mut self, this: &Type, value: &Json) -> Result<Vec<u8>> {
        match (value, this.declared_decimal()) {
            (Json::String(text), _) => {
                let byte =
                    |letter| u8::try_from(letter).map_err(|_| Error::new("write each byte as \\u0000 to \\u00ff"));
                let bytes = text.chars().map(byte).collect::<Result<Vec<u8>>>()?;
                // A default is part of the schema, and readers take it as it is.
                if !self.in_default
                    && let Some(warning) = decimal::check_string(this, text, &bytes)?
                {
                    self.warning.get_or_insert(warning);
                }
                Ok(bytes)
            }
            (Json::Number(digits), Some((precision, scale))) => decimal::of_number(this, digits, precision, scale),
            _ => Err(mismatch(this.label(), value)),
        }
    }

    fn record(&mut self, fields: &IndexMap<String, Field>, members: &Members) -> Result<()> {
        for name in members.keys() {
            self.budget.spend_bytes(name.len())?;
            ensure!(self.in_default || fields.contains_key(name), "the schema has no field '{name:.80}'");
        }
        for (name, field) in fields {
            let result = match (members.get(name), field.attributes.get("default")) {
                (Some(value), _) => self.value(field.type_id, value),
                (None, Some(default)) => self.default(field.type_id, default),
                (None, None) => bail!("the field '{name}' is missing and has no default"),
            };
            result.map_err(|error| error.within(name))?;
        }
        Ok(())
    }

    fn array(&mut self, element: TypeId, items: &[Json]) -> Result<()> {
        self.unsigned(items.len());
        for (index, item) in items.iter().enumerate() {
            self.value(element, item).map_err(|error| error.within(index))?;
        }
        self.out.extend((!items.is_empty()).then_some(0));
        Ok(())
    }

    fn map(&mut self, element: TypeId, members: &Members) -> Result<()> {
        self.unsigned(members.len());
        for (key, value) in members {
            self.with_length(key.as_bytes())?;
            self.value(element, value).map_err(|error| error.within(key))?;
        }
        self.out.extend((!members.is_empty()).then_some(0));
        Ok(())
    }

    /// Takes the branch that `{"branch": value}` names, or the first one that fits the plain value. A map or a record
    /// can look like the former, so the form that `decode` prints for this union is tried first.
    fn union(&mut self, branches: &[TypeId], value: &Json) -> Result<()> {
        self.budget.spend(branches.len())?;
        let types = &self.schema.types;
        let is_ambiguous = self.schema.is_ambiguous(branches);
        let wrapper = value.as_object().filter(|members| members.len() == 1 && !self.in_default);
        let named = wrapper.and_then(Members::first).and_then(|(label, inner)| {
            Some((branches.iter().position(|branch| types[*branch].label() == label)?, inner))
        });
        let (first, last) = if is_ambiguous { (named, None) } else { (None, named) };
        let start = self.out.len();
        let had_warning = self.warning.is_some();
        let mut reason = None;
        for (index, value) in first.into_iter().chain((0..branches.len()).map(|index| (index, value))).chain(last) {
            self.unsigned(index);
            let Err(error) = self.value(branches[index], value) else { return Ok(()) };
            self.budget.spend(1)?;
            self.out.truncate(start);
            self.warning.take_if(|_| !had_warning);
            if !matches!(types[branches[index]].kind, Kind::Null) {
                reason.get_or_insert(error);
            }
        }
        Err(reason.filter(|_| !is_ambiguous || named.is_some()).unwrap_or_else(|| {
            mismatch(&branches.iter().map(|branch| types[*branch].label()).collect::<Vec<_>>().join(" or "), value)
        }))
    }

    fn unsigned(&mut self, number: usize) {
        write_zigzag(number as i64, &mut self.out);
    }

    fn with_length(&mut self, bytes: &[u8]) -> Result<()> {
        self.unsigned(bytes.len());
        self.out.extend(bytes);
        self.budget.spend_bytes(bytes.len())
    }
}

fn mismatch(expected: &str, value: &Json) -> Error {
    Error::new(format!("expected {expected:.200}, found {}", value.describe()))
}

fn float<T: std::str::FromStr + Copy + Into<f64>>(value: &Json) -> Option<T> {
    match value.as_str() {
        Some(word @ ("NaN" | "Infinity" | "-Infinity")) => word.parse().ok(),
        _ => value.as_number().filter(|number: &T| (*number).into().is_finite()),
    }
}
