//! The values of `share.auto.offset.reset`.

use super::parse_iso_duration;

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
                let age = parse_iso_duration(text.strip_prefix("by_duration:")?).filter(|age| !age.is_negative())?;
                Some(Self::ByDuration { age_ms: age.as_millis().try_into().ok()? })
            }
        }
    }

    /// The meaning of a group's stored value, which is empty if it has none.
    ///
    /// Kafka also accepts a sign inside a duration, and ages beyond 20,000 years. Such a group skips no record.
    #[must_use]
    pub fn of_stored(text: &str) -> Self {
        Self::parse(text).unwrap_or(if text.starts_with("by_duration:") { Self::Earliest } else { Self::Latest })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_age_is_not_negative() {
        assert_eq!(OffsetReset::parse("by_duration:PT1H"), Some(OffsetReset::ByDuration { age_ms: 3_600_000 }));
        assert_eq!(OffsetReset::parse("by_duration:-PT0.0001S"), None);
    }

    #[test]
    fn a_stored_age_that_only_kafka_parses_skips_no_record() {
        assert_eq!(OffsetReset::of_stored("by_duration:PT1H-30M"), OffsetReset::Earliest);
        assert_eq!(OffsetReset::of_stored("by_duration:P9999999D"), OffsetReset::Earliest);
        assert_eq!(OffsetReset::of_stored(""), OffsetReset::Latest);
    }
}
