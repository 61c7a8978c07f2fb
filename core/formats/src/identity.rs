//! Decides whether two schemas are spellings of the same one, by the rules of Confluent's registry.
//!
//! The canonical text cannot do this: it is stored and hashed into GUIDs, so it must not change. An identity is a text
//! that is only compared.

use crate::{Parsed, Schema};

/// The rule by which a schema in a request is compared with stored ones. It depends on the form of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Equality {
    /// For text as people write it.
    Text,
    /// For Protobuf text that declares the entry types of its maps, as Java's serializer sends it. Their positions
    /// count, because records name a nested message by its position.
    GeneratedText,
    /// For a Protobuf descriptor. It has those positions too, but no order of options.
    Descriptor,
    /// For any text under `normalize`.
    NormalizedText,
    /// For a Protobuf descriptor under `normalize`.
    NormalizedDescriptor,
}

impl Equality {
    /// The number of rules. `as usize` gives an index below it.
    pub const COUNT: usize = Self::NormalizedDescriptor as usize + 1;

    pub(crate) fn is_normalized(self) -> bool {
        matches!(self, Self::NormalizedText | Self::NormalizedDescriptor)
    }

    pub(crate) fn is_for_descriptor(self) -> bool {
        matches!(self, Self::Descriptor | Self::NormalizedDescriptor)
    }
}

impl Schema {
    /// Whether the schema was parsed from a Protobuf descriptor instead of text.
    pub fn is_descriptor(&self) -> bool {
        matches!(&self.parsed, Parsed::Protobuf(schema) if schema.is_descriptor)
    }

    /// The rule by which this schema is looked up.
    pub fn equality(&self, normalize: bool) -> Equality {
        match (&self.parsed, self.is_descriptor(), normalize) {
            (_, true, true) => Equality::NormalizedDescriptor,
            (_, true, false) => Equality::Descriptor,
            (_, false, true) => Equality::NormalizedText,
            (Parsed::Protobuf(schema), ..) if schema.declares_map_entries() => Equality::GeneratedText,
            _ => Equality::Text,
        }
    }

    /// A text that is the same for equal schemas of one format. Only Avro's covers the contents of references.
    pub fn identity(&self, equality: Equality) -> String {
        match &self.parsed {
            Parsed::Avro(schema) => schema.identity(equality.is_normalized()),
            Parsed::Json(schema) => schema.identity(equality.is_normalized()),
            Parsed::Protobuf(schema) => schema.identity(equality),
        }
    }

    /// For a descriptor, the identity of the text that Confluent's registry stores for it. That text lacks the options
    /// that Confluent does not know.
    pub fn identity_without_custom_options(&self, equality: Equality) -> Option<String> {
        match &self.parsed {
            Parsed::Protobuf(schema) if schema.is_descriptor => Some(schema.identity_without_custom_options(equality)),
            _ => None,
        }
    }
}
