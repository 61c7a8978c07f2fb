//! Reads a message from Protobuf's JSON mapping, with exact floating-point numbers.
//!
//! `serde_json` gets the last bit of about one double in ten wrong, so the digits are parsed again here.

use prost_reflect::{DynamicMessage, MessageDescriptor};
use serde_json::{Deserializer, Value};

use crate::json::Json;

/// The largest float as it is printed. That is rounded up, so the library takes it only as a string.
const PRINTED_FLOAT_MAX: f64 = 3.402_823_5e38;

/// `json` is the parsed `text`.
pub(super) fn read(descriptor: &MessageDescriptor, text: &str, json: &Json) -> serde_json::Result<DynamicMessage> {
    // This parser's limit on nesting also protects the library's recursion.
    let mut value: Value = serde_json::from_str(text)?;
    let mut read_with = |convert: fn(f64) -> Value| {
        replace_floats(&mut value, json, convert);
        DynamicMessage::deserialize(descriptor.clone(), &value)
    };
    read_with(Value::from).or_else(|_| read_with(quote_float_max)).map_err(|error| {
        // Only an error from the text has a line and a column.
        DynamicMessage::deserialize(descriptor.clone(), &mut Deserializer::from_str(text)).err().unwrap_or(error)
    })
}

fn quote_float_max(number: f64) -> Value {
    if number.abs().to_bits() == PRINTED_FLOAT_MAX.to_bits() { number.to_string().into() } else { number.into() }
}

fn replace_floats(value: &mut Value, json: &Json, convert: fn(f64) -> Value) {
    match (value, json) {
        (Value::Array(items), Json::Array(exact)) => {
            items.iter_mut().zip(exact).for_each(|(item, exact)| replace_floats(item, exact, convert));
        }
        (Value::Object(members), _) => {
            let pairs = members.iter_mut().filter_map(|(name, member)| Some((member, json.get(name)?)));
            pairs.for_each(|(member, exact)| replace_floats(member, exact, convert));
        }
        (value, _) => {
            if let Some(number) = json.as_number::<f64>().filter(|number| value.is_f64() && number.is_finite()) {
                *value = convert(number);
            }
        }
    }
}
