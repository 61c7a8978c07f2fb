//! Sample values, from which a user writes a record. Each format walks its own types.

use crate::error::{Result, ensure};
use crate::json::Json;
use crate::json_schema::Patterns;
use crate::limits::{Budget, SAMPLE_BYTES_MAX, SAMPLE_DEPTH_MAX, STEPS_MAX};
use crate::{Parsed, Schema};

pub(crate) const TEXT: &str = "text";
pub(crate) const KEY: &str = "key";
pub(crate) const UUID: &str = "123e4567-e89b-42d3-a456-426614174000";
pub(crate) const DATE_TIME: &str = "2026-01-31T14:05:09Z";
/// [`DATE_TIME`] in seconds since 1970.
pub(crate) const SECONDS: i64 = 1_769_868_309;

/// The charge for a value besides its text.
const VALUE_BYTES: usize = 16;

impl Schema {
    /// Indented JSON that [`Self::encode`] accepts. It has the optional parts too, except those that would make it
    /// recursive or large.
    pub fn sample(&self, message: Option<&str>) -> Result<String> {
        let mut patterns = Patterns::default();
        let mut attempt = |optional_depth| {
            let walk = Walk { budget: Budget::default(), path: Vec::new(), optional_depth };
            let value = match &self.parsed {
                Parsed::Avro(schema) => schema.sample(walk),
                Parsed::Json(schema) => schema.sample(walk, &mut patterns),
                Parsed::Protobuf(schema) => schema.sample(walk, message),
            };
            let text = value?.pretty();
            self.encode(&text, message).map(|_| text)
        };
        attempt(SAMPLE_DEPTH_MAX).or_else(|_| attempt(2)).or_else(|_| attempt(0))
    }
}

/// Bounds one walk over the types of a schema.
pub(crate) struct Walk {
    budget: Budget,
    /// Identifies the types of the enclosing values.
    path: Vec<String>,
    optional_depth: usize,
}

impl Walk {
    /// Counts a value or a name, also one that is tried and dropped.
    pub(crate) fn charge(&mut self, bytes: usize) -> Result<()> {
        let steps = bytes.saturating_add(VALUE_BYTES).saturating_mul(STEPS_MAX / SAMPLE_BYTES_MAX);
        ensure!(self.budget.spend(steps).is_ok(), "a sample would have more than {SAMPLE_BYTES_MAX} bytes");
        Ok(())
    }

    /// Makes a value that has others inside. It fails within a value of the same type.
    pub(crate) fn nested(&mut self, name: String, make: impl FnOnce(&mut Self) -> Result<Json>) -> Result<Json> {
        self.charge(0)?;
        ensure!(!self.path.contains(&name), "the type must contain itself");
        ensure!(self.path.len() < SAMPLE_DEPTH_MAX, "a sample would have more than {SAMPLE_DEPTH_MAX} levels");
        self.path.push(name);
        let value = make(self);
        self.path.pop();
        value
    }

    /// Makes a value that may be left out.
    pub(crate) fn optional(&mut self, make: impl FnOnce(&mut Self) -> Result<Json>) -> Result<Option<Json>> {
        if self.optional_depth == 0 || self.path.len() > self.optional_depth {
            return Ok(None);
        }
        make(self).map(Some).or_else(|_| self.charge(0).map(|()| None))
    }
}

pub(crate) fn number(number: impl ToString) -> Json {
    Json::Number(number.to_string())
}

/// An object with at most one member.
pub(crate) fn entry(name: &str, value: Option<Json>) -> Json {
    Json::Object(Box::new(value.map(|value| (name.to_owned(), value)).into_iter().collect()))
}
