//! Times as people type them into a form.

use std::ops::RangeInclusive;

use corelane_client::parse_period;

use crate::failure::{Failure, Result};

/// The first millisecond since 1970 that a text names. A time without an offset is in UTC.
pub(crate) fn first_ms(text: &str) -> Result<i64> {
    // Negative timestamps have special meanings in ListOffsets.
    Ok((*period(text)?.start()).max(0))
}

/// The last millisecond of the day, hour, minute or second that a text names.
pub(crate) fn last_ms(text: &str) -> Result<i64> {
    Ok(*period(text)?.end())
}

fn period(text: &str) -> Result<RangeInclusive<i64>> {
    let parsed = match (text.parse::<u64>(), text.len()) {
        (Ok(seconds), 10) => Some(seconds.cast_signed() * 1_000..=seconds.cast_signed() * 1_000 + 999),
        (Ok(ms), 13) => Some(ms.cast_signed()..=ms.cast_signed()),
        _ => parse_period(text),
    };
    parsed.ok_or_else(|| {
        Failure::invalid(format!("\"{text}\" is not a time. Write it as 2026-01-31 14:05:09, which is in UTC."))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format;

    #[test]
    fn a_text_names_a_period_in_utc_unless_it_has_an_offset() {
        for (text, length_ms) in [
            ("2026-01-31", 86_400_000),
            ("2026-01-31 0:00 UTC", 60_000),
            ("2026-01-31T00:00:00Z", 1_000),
            ("2026-01-31 02:00:00+02:00", 1_000),
            ("2026-01-30 23:00 -0100", 60_000),
            ("2026-01-31 00:00:00.000", 1),
            ("1769817600", 1_000),
            ("1769817600000", 1),
        ] {
            assert_eq!(period(text).unwrap(), 1_769_817_600_000..=1_769_817_599_999 + length_ms, "{text}");
        }
        assert_eq!(first_ms(&format::time(1_234_567)).unwrap(), 1_234_567);
        assert_eq!(first_ms("1969-12-31 23:59:59.999").unwrap(), 0);
        assert_eq!(last_ms("9999-12-31").unwrap(), 253_402_300_799_999);
        for text in ["", "17:00", "2026-01-31 7:00 PM", "2026-01-31 07:00 CET", "31.1.2026", "2026-01-31 07:00[CET]"] {
            assert!(period(text).is_err(), "{text}");
        }
    }
}
