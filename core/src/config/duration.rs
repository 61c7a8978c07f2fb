//! Parses ISO 8601 durations, for settings and for the options of commands.

use jiff::fmt::temporal::SpanParser;
use jiff::{SignedDuration, SpanRelativeTo};

/// Parses `PnDTnHnMn.nS`, with an optional sign in front. A day has 24 hours.
///
/// Kafka's nodes may have to read a setting that we accept. So this refuses the same forms as Java's `Duration.parse`:
/// years, months, weeks, and fractions of hours or minutes.
#[must_use]
pub fn parse_iso_duration(text: &str) -> Option<SignedDuration> {
    let text = text.to_ascii_uppercase();
    let date = text.split('T').next()?;
    if date.contains(['Y', 'M', 'W']) || (text.contains(['.', ',']) && !text.ends_with('S')) {
        return None;
    }
    SpanParser::new().parse_span(&text).ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_mean_the_same_as_in_java() {
        for (text, ms) in [
            ("PT0S", 0),
            ("P0D", 0),
            ("PT1H30M", 5_400_000),
            ("PT90M", 5_400_000),
            ("P1DT2H30M5.5S", 95_405_500),
            ("p1dt1m0,5s", 86_460_500),
            ("PT0.123456789S", 123),
            ("+P10000D", 864_000_000_000),
            ("-PT1S", -1_000),
        ] {
            assert_eq!(parse_iso_duration(text).map(|it| it.as_millis()), Some(ms), "{text}");
        }
    }

    #[test]
    fn texts_that_java_refuses_are_refused() {
        for text in [
            "",
            "P",
            "PT",
            "P1DT",
            "P1H",
            "PT1D",
            "P1W",
            "P0M",
            "P0Y1D",
            "PT1S1M",
            "PT1.5H",
            "PT1,5M",
            "PT1",
            "PT1S1",
            "1h",
            "1s",
            "1 hour ago",
            " PT1S",
            "PT1S ",
            "PT0.1234567891S",
            "PT99999999999999999999S",
        ] {
            assert_eq!(parse_iso_duration(text), None, "{text}");
        }
    }
}
