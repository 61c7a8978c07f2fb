//! The values of settings in the units that people use.

use corelane_client::Unit;

use crate::format::Size;

const TIME_UNITS: [(u128, &str); 5] = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "min"), (1_000, "s"), (1, "ms")];

/// A value such as `604800000` as `7 d`. `None` if the plain value says all.
pub(crate) fn readable(name: &str, value: &str) -> Option<String> {
    let number: i64 = value.parse().ok()?;
    if number == i64::MAX || (number == -1 && name.contains("retention.")) {
        return Some("unlimited".to_owned());
    }
    let count = u128::try_from(number).ok().filter(|count| *count > 0)?;
    match Unit::of_setting(name)? {
        Unit::Bytes if name.ends_with(".rate") || name.ends_with(".per.second") => {
            Some(format!("{}/s", Size(Some(number))))
        }
        Unit::Bytes => Some(Size(Some(number)).to_string()),
        unit => Some(exact_duration(count * u128::from(unit.size_and_name().0))),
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
