//! The bounds on schemas, on records, and on the work that they cause.

use crate::error::{Result, ensure};

/// A schema together with all its references.
pub const SCHEMA_BYTES_MAX: usize = 4 << 20;
/// Direct and indirect references of a schema.
pub const REFERENCES_MAX: usize = 1_000;
/// A payload to decode, or a value to check against a JSON Schema.
pub const RECORD_BYTES_MAX: usize = 1 << 20;
/// The JSON of an Avro or Protobuf record. Field names make it larger than the payload.
pub const OUTPUT_BYTES_MAX: usize = 16 << 20;
/// Values in one JSON document.
pub const JSON_VALUES_MAX: usize = 500_000;
/// Values in the JSON of a schema and of all its references. Each takes up to 400 bytes once it is parsed.
pub const SCHEMA_VALUES_MAX: usize = 250_000;
/// A full name or a URI. Everything inside a scope repeats the scope's name.
pub const NAME_BYTES_MAX: usize = 512;
/// Levels of any recursion of ours. They fit into a stack of 2 MiB, also in a debug build.
pub const DEPTH_MAX: usize = 200;
/// Steps of one comparison or conversion.
pub const STEPS_MAX: usize = 2_000_000;
/// Levels of a Protobuf file, of a dotted name in it, and of its imports. The parser nests messages no deeper.
pub const PROTOBUF_DEPTH_MAX: usize = 31;
/// Levels of the JSON of a Protobuf record.
pub const PROTOBUF_RECORD_DEPTH_MAX: usize = 64;
/// Declarations and options in a Protobuf schema with its imports.
pub const PROTOBUF_DECLARATIONS_MAX: usize = 50_000;
/// The names of their scopes, counted for each declaration. The library keeps several copies of every full name.
pub const PROTOBUF_SCOPE_BYTES_MAX: usize = 6 << 20;
/// Number ranges of a message, its extensions, or the fields of a oneof. The library scans them for every field.
pub const PROTOBUF_LIST_MAX: usize = 1_000;
/// Ranges in one `extensions` statement with options. The parser copies the options to each.
pub const PROTOBUF_SHARED_OPTIONS_MAX: usize = 8;
/// The default of a proto2 field. The library copies it for every message that it decodes.
pub const PROTOBUF_DEFAULT_BYTES_MAX: usize = 512;
/// The text of a regular expression.
pub const PATTERN_BYTES_MAX: usize = 4 << 10;
/// A compiled regular expression.
pub const COMPILED_PATTERN_BYTES_MAX: usize = 1 << 20;
/// Classes of all characters whose case one check, comparison or sample may fold. Each takes about 10 ms. Smaller
/// classes count by their size.
pub const FOLDED_CLASSES_MAX: usize = 32;
/// The names and values of a sample, with those that were tried and dropped.
pub const SAMPLE_BYTES_MAX: usize = 128 << 10;
/// Levels of a sample.
pub const SAMPLE_DEPTH_MAX: usize = 32;
/// Incompatibilities that one comparison reports.
pub const FINDINGS_MAX: usize = 20;
/// The length at which the message and the path of an error are cut.
pub const MESSAGE_BYTES_MAX: usize = 400;

/// Copying or scanning so many bytes counts as one step.
const BYTES_PER_STEP: usize = 16;

/// Counts the steps and the depth of one operation. Once a limit is exceeded, every later call fails too, so that code
/// which tries alternatives cannot mistake the failure for a mismatch.
#[derive(Default)]
pub(crate) struct Budget {
    steps: usize,
    depth: usize,
    too_deep: bool,
}

impl Budget {
    pub(crate) fn spend(&mut self, steps: usize) -> Result<()> {
        self.steps = self.steps.saturating_add(steps);
        ensure!(!self.too_deep, "the nesting is deeper than the limit of {DEPTH_MAX} levels");
        ensure!(self.steps <= STEPS_MAX, "the work exceeds the limit of {STEPS_MAX} steps");
        Ok(())
    }

    pub(crate) fn spend_bytes(&mut self, bytes: usize) -> Result<()> {
        self.spend(1 + bytes / BYTES_PER_STEP)
    }

    pub(crate) fn enter(&mut self) -> Result<()> {
        self.depth += 1;
        self.too_deep |= self.depth > DEPTH_MAX;
        self.spend(1)
    }

    pub(crate) fn leave(&mut self) {
        self.depth -= 1;
    }
}
