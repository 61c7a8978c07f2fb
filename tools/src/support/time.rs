//! Parses times and durations: ISO 8601, short forms such as `-1h30m`, and milliseconds since 1970.

use std::ops::Range;
use std::sync::Once;

use corelane_client::{Unit, parse_period};
use corelane_core::base::Timestamp;
use corelane_core::config::parse_iso_duration;
use corelane_perf::report::wall_clock;

use super::output::note;

const SECOND_MS: i64 = 1_000;
/// The years 1973 to 5138. The present in any other unit is outside this range.
const PLAUSIBLE_MS: Range<i64> = 100_000_000_000..100_000_000_000_000;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimeError {
    #[error(
        "`{0:.80}` is no time; write 2026-01-31, 2026-01-31T08:30:00 (UTC, unless an offset such as +01:00 follows), \
         -1h for an hour ago, now, or milliseconds (not seconds) since 1970"
    )]
    InvalidDatetime(String),
    #[error("`{0}` is no duration; write it as 1h30m (with ms, s, m, h, d and w) or as P1DT2H30M5S")]
    InvalidDuration(String),
}

/// Like [`parse_datetime`], but takes every number as milliseconds. The first that seems to have another unit gets a
/// warning.
pub(crate) fn parse_time(text: &str) -> Result<Timestamp, TimeError> {
    static WARNING: Once = Once::new();
    let Ok(ms) = text.parse::<i64>() else { return parse_datetime(text) };
    let advice = match ms {
        ..-1 => format!("A time before now needs a unit, as in {ms}m."),
        _ if ms >= PLAUSIBLE_MS.end => "It looks like microseconds or nanoseconds.".to_owned(),
        _ if PLAUSIBLE_MS.contains(&(ms * SECOND_MS)) => format!("If it is in seconds, write {ms}000."),
        _ => return Ok(Timestamp(ms)),
    };
    WARNING.call_once(|| note(format!("warning: {ms} is taken as milliseconds since 1970. {advice}")));
    Ok(Timestamp(ms))
}

/// Parses a date with an optional time of day, `now`, a signed distance from now, or plausible milliseconds since 1970.
/// A date is in UTC unless an offset such as `+01:00` follows.
pub(crate) fn parse_datetime(text: &str) -> Result<Timestamp, TimeError> {
    let from_now = |distance: &str, sign: i64| {
        let ms = parse_duration(distance).ok()?.checked_mul(sign)?;
        // ListOffsets gives negative times a special meaning.
        Some(Timestamp(wall_clock().0.checked_add(ms)?.max(0)))
    };
    let time = match (text.parse(), text.split_at_checked(1)) {
        (Ok(ms), _) => PLAUSIBLE_MS.contains(&ms).then_some(Timestamp(ms)),
        (_, Some(("-", distance))) => from_now(distance, -1),
        (_, Some(("+", distance))) => from_now(distance, 1),
        _ if text.eq_ignore_ascii_case("now") => Some(wall_clock()),
        _ => datetime(&text.to_ascii_uppercase()),
    };
    time.ok_or_else(|| TimeError::InvalidDatetime(text.to_owned()))
}

fn datetime(text: &str) -> Option<Timestamp> {
    // Commands ignore the colons of an offset of up to 18 hours, and take a third digit as its minutes.
    let start = text.rfind(['+', '-']).filter(|at| text[..*at].contains(':')).map_or(text.len(), |sign| sign + 1);
    let (front, offset) = text.split_at(start);
    let zero = if offset.find(':') == Some(1) { "0" } else { "" };
    let period = match [zero, offset].concat().replace(':', "").split_at_checked(2) {
        Some((hours, minutes)) if hours <= "18" => parse_period(&format!("{front}{hours}{minutes:0>2}")),
        _ => parse_period(text),
    };
    Some(Timestamp(*period?.start()))
}

/// Parses a duration such as `P1DT2H30M5.5S` or `1h30m` into milliseconds. The options that take one count back
/// from now, so `-1h` is the same as `1h`.
pub(crate) fn parse_duration(text: &str) -> Result<i64, TimeError> {
    let short = Unit::Milliseconds.parse(text.strip_prefix('-').unwrap_or(text)).ok().map(u64::cast_signed);
    let iso = || i64::try_from(parse_iso_duration(text)?.as_millis()).ok();
    short.or_else(iso).ok_or_else(|| TimeError::InvalidDuration(text.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_those_of_the_calendar() {
        for (text, ms) in [
            ("1970-01-01T00:00:00.000", 0),
            ("1970-01-01T00:00", 0),
            ("2000-02-29T12:00:00Z", 951_825_600_000),
            ("2025-10-09T08:53:30.5", 1_760_000_010_500),
            ("2025-10-09T10:53:30+02:00", 1_760_000_010_000),
            ("2025-10-09T09:53:30+1:00", 1_760_000_010_000),
            ("2025-10-09T10:53:30+0200", 1_760_000_010_000),
            ("2025-10-09T03:53:30-05", 1_760_000_010_000),
            ("1969-12-31T23:59:59.999", -1),
            ("2025-10-09T8:53:30.000", 1_760_000_010_000),
            ("2025-10-9T8:53:30", 1_760_000_010_000),
            ("2025-10-09 10:54:30. +02:1", 1_760_000_010_000),
            ("9999-12-31T23:59:59.999Z", 253_402_300_799_999),
            ("2025-1-2T3:4:5Z", 1_735_787_045_000),
        ] {
            assert_eq!(parse_datetime(text), Ok(Timestamp(ms)), "{text}");
        }
        for bad in [
            "",
            "2025",
            "2025-13-01T00:00:00",
            "2025-02-29T00:00:00",
            "1760000010",
            "1h",
            "2025-10-09T24:00:00",
            "2025-10-09T08:53:30.1234567890",
            "2025-10-09T08:53:30+",
            "2025-10-09T08:53:30+2",
            "-025-10-09T08:53:30",
        ] {
            assert!(parse_datetime(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn durations_are_short_or_of_iso_8601() {
        for (text, ms) in [("1h30m", 5_400_000), ("-1h", 3_600_000), ("PT1H30M", 5_400_000), ("-PT1S", -1_000)] {
            assert_eq!(parse_duration(text), Ok(ms), "{text}");
        }
        for bad in ["", "1M", "P1H"] {
            assert!(parse_duration(bad).is_err(), "{bad}");
        }
    }
}
