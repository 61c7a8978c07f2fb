//! The values of `share.auto.offset.reset`.

use jiff::SignedDuration;

use super::parse_iso_duration;

const BY_DURATION: &str = "by_duration:";

/// The place at which a share group begins to read a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    Earliest,
    Latest,
    /// The first record that is at most this old.
    ByDuration {
        age_ms: i64,
    },
}

impl OffsetReset {
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            _ => {
                let age = parse_iso_duration(text.strip_prefix(BY_DURATION)?)?;
                (!age.is_negative()).then(|| Self::by_duration(age))
            }
        }
    }

    /// The meaning of a group's stored value, which is empty if it has none.
    ///
    /// A stored age may be too large for Java, or negative by less than a millisecond.
    #[must_use]
    pub fn of_stored(text: &str) -> Self {
        match text.strip_prefix(BY_DURATION) {
            Some(age) => Self::by_duration(parse_iso_duration(age).unwrap_or(SignedDuration::MAX)),
            None => Self::parse(text).unwrap_or(Self::Latest),
        }
    }

    fn by_duration(age: SignedDuration) -> Self {
        Self::ByDuration { age_ms: age.as_millis().max(0).try_into().unwrap_or(i64::MAX) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_age_is_not_negative() {
        assert_eq!(OffsetReset::parse("by_duration:PT1H"), Some(OffsetReset::ByDuration { age_ms: 3_600_000 }));
        assert_eq!(OffsetReset::parse("by_duration:PT1H-61M"), None);
        assert_eq!(OffsetReset::parse("by_duration:-PT0.0001S"), None);
    }

    #[test]
    fn a_stored_age_keeps_its_meaning() {
        for (age, age_ms) in [
            ("PT1H-30M", 1_800_000),
            ("PT1.S", 1_000),
            ("P9999999D", 863_999_913_600_000),
            ("P106751991167300D", i64::MAX),
            ("P106751991167301D", i64::MAX),
            ("-PT0.0001S", 0),
        ] {
            assert_eq!(
                OffsetReset::of_stored(&format!("by_duration:{age}")),
                OffsetReset::ByDuration { age_ms },
                "{age}"
            );
        }
        assert_eq!(OffsetReset::of_stored("earliest"), OffsetReset::Earliest);
        assert_eq!(OffsetReset::of_stored(""), OffsetReset::Latest);
    }
}
