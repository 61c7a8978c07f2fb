//! The dates and times inside records, in the notation of ISO 8601.

use corelane_formats::{TimeField, TimeKind};
use jiff::Timestamp;
use jiff::tz::Offset;

const DAY_SECONDS: i64 = 86_400;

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
    let instant = |places: u8| {
        let per_second = 10_i64.pow(places.into());
        let ns = number.rem_euclid(per_second) * (1_000_000_000 / per_second);
        Timestamp::new(number.div_euclid(per_second), ns as i32).ok()
    };
    let civil = |places| Some(Offset::UTC.to_datetime(instant(places)?));
    Some(match field.kind {
        TimeKind::Date => {
            let days = jiff::Span::new().try_days(number).ok()?;
            jiff::civil::date(1970, 1, 1).checked_add(days).ok()?.to_string()
        }
        TimeKind::TimeOfDay(places) if number < 0 || instant(places)?.as_second() >= DAY_SECONDS => return None,
        TimeKind::TimeOfDay(places) => format!("{:.*}", usize::from(places), civil(places)?.time()),
        TimeKind::Timestamp(places) => format!("{:.*}Z", usize::from(places), civil(places)?),
        TimeKind::LocalTimestamp(places) => format!("{:.*}", usize::from(places), civil(places)?),
    })
}

/// Reads a date with dashes, and perhaps a time. It is in UTC unless it names an offset.
pub(super) fn parse(text: &str) -> Option<Timestamp> {
    text.as_bytes().get(4).filter(|byte| **byte == b'-')?;
    text.parse().or_else(|_| Offset::UTC.to_timestamp(text.parse()?)).ok()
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
