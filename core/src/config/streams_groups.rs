//! The rules for settings of streams groups that their definitions cannot express.

use std::collections::BTreeSet;

use super::broker::Reader;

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

impl Reader {
    /// Checks the broker's defaults against its own bounds.
    pub(super) fn check_streams_groups(&mut self) {
        for (lower, upper) in [
            ("group.streams.num.standby.replicas", "group.streams.max.standby.replicas"),
            ("group.streams.num.warmup.replicas", "group.streams.max.warmup.replicas"),
            ("group.streams.min.task.offset.interval.ms", "group.streams.task.offset.interval.ms"),
        ] {
            let (value, most) = (self.number(lower), self.number(upper));
            if value > most {
                self.fail(lower, format!("is {value}, but must be at most {upper}, which is {most}"));
            }
        }
        let tags = "group.streams.rack.aware.assignment.tags";
        if let Err(reason) = check_value("streams.rack.aware.assignment.tags", self.text(tags)) {
            self.fail(tags, reason);
        }
    }
}
