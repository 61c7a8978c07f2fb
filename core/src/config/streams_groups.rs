//! The rules for settings of streams groups that their definitions cannot express.

use std::collections::BTreeSet;

/// Checks a value of the group setting `name`, and returns Kafka's reason if it is invalid.
pub(super) fn check_value(name: &str, value: &str) -> Result<(), String> {
    let (value, mut seen) = (value.trim(), BTreeSet::new());
    match name {
        "streams.assignor.name" if value != "sticky" => {
            Err(format!("'{value}' is not a registered task assignor. Registered assignors are: [sticky]."))
        }
        "streams.rack.aware.assignment.tags" if !value.is_empty() => {
            if !value.split(',').all(|tag| seen.insert(tag.trim())) {
                return Err("must not contain duplicate tag keys.".to_owned());
            }
            if seen.contains("") { Err("must not contain an empty tag key.".to_owned()) } else { Ok(()) }
        }
        _ => Ok(()),
    }
}
