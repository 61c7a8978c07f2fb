//! The parts of a record that can have a schema, and the arguments that turn schemas on and off.

use clap::{Args, ValueEnum};
use corelane_formats::wire::{KEY_HEADER, SchemaId, VALUE_HEADER};

use crate::registry::{RegistryArguments, SchemaCache, missing};
use crate::support::arguments::ClusterArguments;
use crate::support::failure::Failure;
use crate::support::output::note;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Part {
    Key,
    Value,
}

impl Part {
    pub(crate) fn name(self) -> &'static str {
        if self == Self::Key { "key" } else { "value" }
    }

    /// The subject that serializers use by default.
    pub(crate) fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
    }

    /// The record header that can name this part's schema.
    pub(crate) fn header(self) -> &'static [u8] {
        if self == Self::Key { KEY_HEADER.as_bytes() } else { VALUE_HEADER.as_bytes() }
    }
}

/// A key or value as JSON, with its schema.
pub(crate) struct Decoded {
    pub(crate) json: String,
    pub(crate) id: SchemaId,
    /// The full name of a Protobuf message.
    pub(crate) message: Option<String>,
}

/// Whether and with which registry schemas are used.
#[derive(Args, Debug)]
pub(crate) struct SchemaArguments {
    #[command(flatten)]
    registry: RegistryArguments,
    /// Use the registry that the file of --command-config names.
    #[arg(long = "schemas")]
    is_required: bool,
    /// Use no schemas although a registry is named; with =key or =value, only for that part.
    #[arg(long, value_enum, value_name = "PART", num_args = 0..=1, require_equals = true)]
    raw: Option<Option<Part>>,
}

impl SchemaArguments {
    /// The same as `--raw`.
    pub(crate) fn raw() -> Self {
        Self { registry: RegistryArguments::default(), is_required: false, raw: Some(None) }
    }

    pub(crate) fn is_raw(&self, part: Part) -> bool {
        self.raw.is_some_and(|only| only.is_none_or(|only| only == part))
    }

    /// The schemas of the registry, if one is named and needed.
    pub(crate) fn open(&self, cluster: &ClusterArguments) -> Result<Option<SchemaCache>, Failure> {
        if self.raw == Some(None) {
            return Ok(None);
        }
        // Files for Java's clients often name a registry, and scripts that use them rely on exact bytes.
        if !self.is_required && self.registry.is_of_file(cluster) {
            note("hint: add --schemas to use the schema registry of --command-config, or --raw to use none");
            return Ok(None);
        }
        match self.registry.open(cluster)? {
            None if self.is_required => Err(missing()),
            registry => Ok(registry.map(SchemaCache::new)),
        }
    }
}
