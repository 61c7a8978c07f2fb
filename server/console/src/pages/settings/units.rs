//! The values of settings in the units that people use.

use corelane_client::{UNLIMITED, Unit, unlimited_value};
use corelane_core::config::{BROKER, ConfigType, TOPIC, find};

use crate::format::Size;

const TIME_UNITS: [(u128, &str); 5] = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "min"), (1_000, "s"), (1, "ms")];

/// A value such as `604800000` as `7 d`. `None` if the plain value says all.
pub(crate) fn readable(name: &str, value: &str) -> Option<String> {
    if unlimited_value(name) == Some(value) {
        return Some(UNLIMITED.to_owned());
    }
    let number: i64 = exact(name, value).parse().ok()?;
    let count = u128::try_from(number).ok().filter(|count| *count > 0)?;
    match Unit::of_setting(name)? {
        Unit::Bytes if is_rate(name) => Some(format!("{}/s", Size(Some(number)))),
        Unit::Bytes => Some(Size(Some(number)).to_string()),
        unit => Some(exact_duration(count * u128::from(unit.size_and_name().0))),
    }
}

pub(super) fn is_rate(name: &str) -> bool {
    name.ends_with(".rate") || name.ends_with(".per.second")
}

/// A value as a user would type it: without Java's exponent, and with a word for the largest number.
pub(super) fn exact(name: &str, value: &str) -> String {
    let is_double = find(TOPIC, name).or_else(|| find(BROKER, name)).is_some_and(|it| it.kind == ConfigType::Double);
    match value.parse::<f64>() {
        Ok(0.0..) if unlimited_value(name) == Some(value) => UNLIMITED.to_owned(),
        Ok(number) if is_double => number.to_string(),
        _ => value.to_owned(),
    }
}

fn exact_duration(mut ms: u128) -> String {
    let mut terms = Vec::new();
    for (size, unit) in TIME_UNITS {
        if ms >= size {
            terms.push(format!("{} {unit}", ms / size));
            ms %= size;
        }
    }
    terms.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_tells_the_unit() {
        for (name, value, shown) in [
            ("retention.ms", "604800000", Some("7 d")),
            ("log.retention.hours", "36", Some("1 d 12 h")),
            ("segment.bytes", "1073741824", Some("1.0 GiB")),
            ("retention.bytes", "-1", Some("unlimited")),
            ("flush.ms", "9223372036854775807", Some("unlimited")),
            ("log.cleaner.io.max.bytes.per.second", "1.048576E7", Some("10.0 MiB/s")),
            ("log.cleaner.io.max.bytes.per.second", "1.7976931348623157E308", Some("unlimited")),
            ("local.retention.ms", "-2", None),
            ("num.partitions", "3", None),
        ] {
            assert_eq!(readable(name, value).as_deref(), shown, "{name}");
        }
    }

    #[test]
    fn a_shown_time_can_be_typed_in() {
        for ms in [1, 999, 60_001, 93_784_005] {
            assert_eq!(Unit::Milliseconds.parse(&exact_duration(ms.into())), Ok(ms));
        }
    }
}
