//! Parses ISO 8601 durations, for settings and for the options of commands.

use jiff::SignedDuration;
use jiff::fmt::temporal::SpanParser;

/// Parses `PnDTnHnMn.nS` as Java's `Duration.parse` does, because Kafka's nodes store and read the same settings.
///
/// Java allows a sign in front of each part, and jiff does not. So jiff gets one part at a time.
#[must_use]
pub fn parse_iso_duration(text: &str) -> Option<SignedDuration> {
    let upper = text.to_ascii_uppercase();
    let parts = upper.strip_prefix(['+', '-']).unwrap_or(&upper).strip_prefix('P')?;
    let (mut date, mut time) = parts.split_once('T').unwrap_or((parts, ""));
    // Java refuses `P1DT`, but accepts `P1Dt`.
    if text.ends_with('T') || (date.is_empty() && time.is_empty()) {
        return None;
    }
    let days = take_part(&mut date, 'D', 'H')?.checked_mul(24)?;
    let hours = take_part(&mut time, 'H', 'H')?;
    let minutes = take_part(&mut time, 'M', 'M')?;
    let seconds = take_part(&mut time, 'S', 'S')?;
    if !date.is_empty() || !time.is_empty() {
        return None;
    }
    let sum = seconds.checked_add(minutes)?.checked_add(hours)?.checked_add(days)?;
    if text.starts_with('-') { sum.checked_neg() } else { Some(sum) }
}

/// Takes the part that ends with `letter` from the front of `text`, and counts it in `unit`. A missing part is zero.
fn take_part(text: &mut &str, letter: char, unit: char) -> Option<SignedDuration> {
    let Some((number, rest)) = text.split_once(letter) else { return Some(SignedDuration::ZERO) };
    *text = rest;
    let (whole, fraction) = number.split_once(['.', ',']).filter(|_| letter == 'S').unwrap_or((number, ""));
    let sign = if number.starts_with('-') { "-" } else { "" };
    let whole = whole.parse::<i64>().ok()?.unsigned_abs();
    let point = if fraction.is_empty() { "" } else { "." };
    SpanParser::new().parse_duration(format!("{sign}PT{whole}{point}{fraction}{unit}")).ok()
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
            ("PT1H-30M", 1_800_000),
            ("P-1DT+25H", 3_600_000),
            ("-PT-6H+3M", 21_420_000),
            ("PT-0.5S", -500),
            ("PT1M-0,25S", 59_750),
            ("PT1.S", 1_000),
            ("P1Dt", 86_400_000),
            ("PT0000000000000000000000001S", 1_000),
            ("P9999999D", 863_999_913_600_000),
            ("P106751991167300D", 9_223_372_036_854_720_000_000),
            ("PT2562047788015215H", 9_223_372_036_854_774_000_000),
            ("PT9223372036854775807.999S", 9_223_372_036_854_775_807_999),
            ("PT-9223372036854775808S", -9_223_372_036_854_775_808_000),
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
            "PT9223372036854775808S",
            "-PT-9223372036854775808S",
            "P106751991167301D",
            "pt",
            "P1.D",
            "PT.5S",
            "PT1.5.S",
            "PT1.-5S",
            "PT+-1S",
            "PT1H1H",
        ] {
            assert_eq!(parse_iso_duration(text), None, "{text}");
        }
    }
}
