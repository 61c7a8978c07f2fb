//! Dates and times as people type them, for the commands and the console.

use std::ops::RangeInclusive;

use jiff::civil::{DateTime, date};
use jiff::fmt::temporal::Pieces;

/// Times count from here, because a `jiff::Timestamp` ends before 9999-12-31.
const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);

/// The milliseconds since 1970 of the day, hour, minute, second or millisecond that a text names.
///
/// The text is ISO 8601, with optional spaces between its parts. It is in UTC unless it has an offset.
#[must_use]
pub fn parse_period(text: &str) -> Option<RangeInclusive<i64>> {
    let text = text.strip_suffix("UTC").or(text.strip_suffix("utc")).unwrap_or(text).trim_end();
    let (day, time) = text.split_once([' ', 'T', 't']).unwrap_or((text, ""));
    let (clock, zone) = time.split_at(time.find(['Z', 'z', '+', '-', '[']).unwrap_or(time.len()));
    let clock = padded(clock.trim(), ':');
    let length_ms = match clock.bytes().filter(u8::is_ascii_digit).count() {
        0 => 86_400_000,
        2 => 3_600_000,
        4 => 60_000,
        6 => 1_000,
        _ => 1,
    };
    let separator = if time.is_empty() { "" } else { "T" };
    let text = [&padded(day, '-'), separator, clock.trim_end_matches('.'), zone].concat();
    let pieces = Pieces::parse(&text).ok()?;
    let offset_seconds = match pieces.to_numeric_offset() {
        Some(offset) => offset.seconds(),
        // The name of a zone would be ignored.
        None if text.contains('[') => return None,
        None => 0,
    };
    let local = pieces.date().to_datetime(pieces.time().unwrap_or_default());
    let local_ms = i64::try_from(local.duration_since(EPOCH).as_nanos().div_euclid(1_000_000)).ok()?;
    let start = local_ms - i64::from(offset_seconds) * 1_000;
    Some(start..=start + length_ms - 1)
}

/// Adds leading zeros to fields of one digit. Kafka's tools accept `9:05` and `2026-1-31`.
fn padded(text: &str, separator: char) -> String {
    let is_short = |field: &str| text.contains(separator) && field.bytes().take_while(u8::is_ascii_digit).count() == 1;
    text.split_inclusive(separator).flat_map(|field| [if is_short(field) { "0" } else { "" }, field]).collect()
}
