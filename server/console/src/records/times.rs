//! The dates and times inside records, in the notation of ISO 8601.

use corelane_formats::{TimeField, TimeKind};
use jiff::SignedDuration;
use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;

/// Times count from here. A `jiff::Timestamp` ends before 9999-12-31, which databases use for "never".
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Replaces the numbers that are times by strings. A number that is out of range stays.
pub(super) fn spell_out(json: &str, fields: &[TimeField]) -> String {
    let (mut spelled, mut copied) = (String::with_capacity(json.len()), 0);
    for field in fields {
        if let Some(time) = print(json, field) {
            spelled.extend([json.get(copied..field.span.start).unwrap_or_default(), "\"", &time, "\""]);
            copied = field.span.end;
        }
    }
    spelled + json.get(copied..).unwrap_or_default()
}

pub(super) fn print(json: &str, field: &TimeField) -> Option<String> {
    let number: i64 = json.get(field.span.clone())?.parse().ok()?;
    let civil = |places: u8| {
        let per_second = 10_i64.pow(places.into());
        let ns = number.rem_euclid(per_second) * (1_000_000_000 / per_second);
        EPOCH.checked_add(SignedDuration::new(number.div_euclid(per_second), ns as i32)).ok()
    };
    Some(match field.kind {
        TimeKind::Date => {
            let days = jiff::Span::new().try_days(number).ok()?;
            EPOCH.date().checked_add(days).ok()?.to_string()
        }
        TimeKind::TimeOfDay(places) if civil(places)?.date() != EPOCH.date() => return None,
        TimeKind::TimeOfDay(places) => format!("{:.*}", usize::from(places), civil(places)?.time()),
        TimeKind::Timestamp(places) => format!("{:.*}Z", usize::from(places), civil(places)?),
        TimeKind::LocalTimestamp(places) => format!("{:.*}", usize::from(places), civil(places)?),
    })
}

/// Reads a date with dashes, and perhaps a time, as the time since 1970. It is in UTC unless it names an offset.
pub(super) fn parse(text: &str) -> Option<SignedDuration> {
    text.as_bytes().get(4).filter(|byte| **byte == b'-')?;
    let pieces = Pieces::parse(text).ok()?;
    let offset = SignedDuration::from_secs(pieces.to_numeric_offset().map_or(0, |offset| offset.seconds().into()));
    pieces.date().to_datetime(pieces.time().unwrap_or_default()).duration_since(EPOCH).checked_sub(offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_keep_their_precision_and_impossible_ones_stay_numbers() {
        for (number, kind, expected) in [
            (-1, TimeKind::Date, Some("1969-12-31")),
            (2_932_896, TimeKind::Date, Some("9999-12-31")),
            (i32::MAX.into(), TimeKind::Date, None),
            (1_500, TimeKind::TimeOfDay(3), Some("00:00:01.500")),
            (86_400_000, TimeKind::TimeOfDay(3), None),
            (-1, TimeKind::TimeOfDay(6), None),
            (-1, TimeKind::Timestamp(6), Some("1969-12-31T23:59:59.999999Z")),
            (i64::MIN, TimeKind::Timestamp(3), None),
            (i64::MAX, TimeKind::LocalTimestamp(9), Some("2262-04-11T23:47:16.854775807")),
        ] {
            let json = format!("[{number}]");
            let spelled = spell_out(&json, &[TimeField { span: 1..json.len() - 1, kind }]);
            assert_eq!(spelled, expected.map_or(json, |time| format!("[\"{time}\"]")));
        }
    }
}
