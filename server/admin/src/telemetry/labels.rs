//! Names and labels of clients' metrics as they stand on the page, within bounds of number and length.

use std::collections::BTreeMap;

use corelane_core::limits::{TELEMETRY_ATTRIBUTES_MAX, TELEMETRY_TEXT_BYTES_MAX};
use corelane_core::telemetry::TelemetryClient;

use super::otlp::KeyValue;
use crate::metrics::escape;

/// The labels that the broker gives to each value of a client. An attribute cannot replace them.
const OF_CLIENT: [&str; 5] =
    ["client_id", "client_instance_id", "client_software_name", "client_software_version", "client_source_address"];

/// The labels of a client, as `name="value",name="value"`.
pub(super) fn of_client(client: &TelemetryClient) -> String {
    let (instance, address) = (client.instance.to_string(), client.address.to_string());
    let values: [&str; 5] = [&client.client_id, &instance, &client.software.name, &client.software.version, &address];
    OF_CLIENT.into_iter().zip(values).map(|(name, value)| label(name, value)).collect::<Vec<_>>().join(",")
}

/// The labels of a resource or of a point, by name.
#[derive(Debug)]
pub(super) struct Attributes(BTreeMap<String, String>);

impl Attributes {
    /// `None` if there are too many, or a name is too long.
    pub(super) fn new(attributes: &[KeyValue]) -> Option<Self> {
        if attributes.len() > TELEMETRY_ATTRIBUTES_MAX {
            return None;
        }
        let mut labels = BTreeMap::new();
        for attribute in attributes {
            // Prometheus keeps names with two underscores in front for itself.
            let name = name_of(attribute.key.trim_start_matches(|first: char| !first.is_ascii_alphanumeric()))?;
            if let Some(value) = attribute.text().filter(|_| !OF_CLIENT.contains(&name.as_str())) {
                labels.insert(name.clone(), label(&name, &value));
            }
        }
        Some(Self(labels))
    }

    /// These labels and those of a point, each after a comma. The point's replace these.
    pub(super) fn with(&self, point: &Self) -> String {
        let mut labels = BTreeMap::new();
        labels.extend(self.0.iter().chain(&point.0));
        labels.into_values().flat_map(|label| [",", label]).collect()
    }
}

/// A name that Prometheus takes, as OpenTelemetry's exporter makes them. `None` if it is too long.
pub(super) fn name_of(name: &str) -> Option<String> {
    if name.len() > TELEMETRY_TEXT_BYTES_MAX {
        return None;
    }
    let fits = |character: char| if character.is_ascii_alphanumeric() { character } else { '_' };
    let name: String = name.chars().map(fits).collect();
    let begins_well = name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_');
    Some(if begins_well { name } else { format!("_{name}") })
}

fn label(name: &str, value: &str) -> String {
    let mut text = format!("{name}=\"");
    escape(&mut text, &value[..value.floor_char_boundary(TELEMETRY_TEXT_BYTES_MAX)]);
    text + "\""
}
