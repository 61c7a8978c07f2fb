//! The values of `share.auto.offset.reset`.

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
            _ => duration_ms(text.strip_prefix("by_duration:")?).map(|age_ms| Self::ByDuration { age_ms }),
        }
    }
}

/// Parses `PnDTnHnMn.nS` as Java's `Duration` does. Each part may have a sign, but the sum must not be negative.
fn duration_ms(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase();
    let parts = text.strip_prefix(['+', '-']).unwrap_or(&text).strip_prefix('P')?;
    if parts.is_empty() || parts.ends_with('T') {
        return None;
    }
    let (mut date, mut time) = parts.split_once('T').unwrap_or((parts, ""));
    let hours = take(&mut date, 'D')? * 24 + take(&mut time, 'H')?;
    let minutes = hours * 60 + take(&mut time, 'M')?;
    let ms = minutes * 60_000 + if time.is_empty() { 0 } else { seconds_ms(time.strip_suffix('S')?)? };
    let ms = if text.starts_with('-') { -ms } else { ms };
    (date.is_empty() && ms >= 0).then(|| i64::try_from(ms).unwrap_or(i64::MAX))
}

/// Takes the number of a unit from the front of a text. A missing unit counts as 0.
fn take(text: &mut &str, unit: char) -> Option<i128> {
    let Some((number, rest)) = text.split_once(unit) else { return Some(0) };
    *text = rest;
    number.parse::<i64>().ok().map(i128::from)
}

fn seconds_ms(text: &str) -> Option<i128> {
    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
    if fraction.len() > 9 || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let fraction_ms: i128 = format!("{fraction:0<3.3}").parse().ok()?;
    Some(
        i128::from(whole.parse::<i64>().ok()?) * 1_000 + if text.starts_with('-') { -fraction_ms } else { fraction_ms },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_those_of_java() {
        for (text, ms) in [("PT1H", 3_600_000), ("p1dt1m0.5s", 86_460_500), ("PT1M-0,25S", 59_750), ("P0D", 0)] {
            assert_eq!(duration_ms(text), Some(ms), "{text}");
        }
        for text in ["", "P", "PT", "P1DT", "P1H", "P1W", "P1M", "PT1S1M", "PT1.5H", "-PT1S", "PT1", "1h"] {
            assert_eq!(duration_ms(text), None, "{text}");
        }
    }
}
