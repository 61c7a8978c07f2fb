//! Charges what `prost-reflect` will spend on a record before it begins, since it has no limits of its own.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor};

use crate::error::{Error, Result};
use crate::limits::Budget;

/// For each message in a record. The library needs about 700 bytes for one that has a field.
const MESSAGE_STEPS: usize = 16;

pub(super) fn decode(descriptor: MessageDescriptor, payload: &[u8], budget: &mut Budget) -> Result<DynamicMessage> {
    budget.spend_bytes(payload.len())?;
    charge_fields(&descriptor, &mut &*payload, budget)?;
    DynamicMessage::decode(descriptor, payload).map_err(Error::new)
}

/// Charges for reading JSON, in which each colon may set a field of the widest oneof.
pub(super) fn charge_json(pool: &DescriptorPool, json: &str, budget: &mut Budget) -> Result<()> {
    let widest = |message: MessageDescriptor| message.oneofs().map(|oneof| oneof.fields().len()).max();
    let widest = pool.all_messages().filter_map(widest).max().unwrap_or(0);
    budget.spend(json.matches(':').count().saturating_mul(widest))
}

/// Reads fields up to the end of the bytes or of a group.
fn charge_fields(message: &MessageDescriptor, bytes: &mut &[u8], budget: &mut Budget) -> Result<()> {
    budget.enter()?;
    budget.spend(MESSAGE_STEPS)?;
    while !bytes.is_empty() {
        let (number, wire_type) = decode_key(bytes).map_err(Error::new)?;
        // The library clears every other field of a oneof, and looks for an extension in a list.
        let (kind, steps) = match message.get_field(number) {
            Some(field) => (Some(field.kind()), field.containing_oneof().map_or(1, |oneof| oneof.fields().len())),
            None => (message.get_extension(number).map(|field| field.kind()), 1 + message.extensions().len()),
        };
        budget.spend(steps)?;
        match (wire_type, kind) {
            (WireType::EndGroup, _) => break,
            (WireType::StartGroup, Some(Kind::Message(inner))) => charge_fields(&inner, bytes, budget)?,
            (WireType::LengthDelimited, Some(Kind::Message(inner))) => {
                charge_fields(&inner, &mut length_delimited(bytes)?, budget)?;
            }
            _ => skip_field(wire_type, number, bytes, DecodeContext::default()).map_err(Error::new)?,
        }
    }
    budget.leave();
    Ok(())
}

fn length_delimited<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8]> {
    let length = usize::try_from(decode_varint(bytes).map_err(Error::new)?).unwrap_or(usize::MAX);
    bytes.split_off(..length).ok_or_else(|| Error::new("the record ends too early"))
}
