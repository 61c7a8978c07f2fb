//! Numbers and times as people read them.

use std::fmt;

use jiff::Timestamp;

/// Stands for a value that is not known.
pub(crate) const UNKNOWN: &str = "–";

/// A number with thousands separators, or a dash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Count(pub(crate) Option<i64>);

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            None => f.write_str(UNKNOWN),
            Some(number @ -999..=999) => write!(f, "{number}"),
            Some(number) => write!(f, "{},{:03}", Self(Some(number / 1000)), (number % 1000).abs()),
        }
    }
}

/// A number of bytes in binary units, or a dash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Size(pub(crate) Option<i64>);

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(bytes @ 0..) = self.0 else { return f.write_str(UNKNOWN) };
        match [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")].into_iter().find(|(bits, _)| bytes >> bits > 0) {
            Some((bits, unit)) => write!(f, "{:.1} {unit}", bytes as f64 / 2_f64.powi(bits)),
            None => write!(f, "{bytes} B"),
        }
    }
}

/// Events a second, or a dash. A small rate keeps one decimal.
pub(crate) fn rate(per_second: Option<f64>) -> String {
    match per_second {
        Some(rate) if rate > 0.0 && rate < 10.0 => format!("{rate:.1}"),
        _ => Count(per_second.map(|rate| rate.round() as i64)).to_string(),
    }
}

pub(crate) fn duration(ns: u64) -> String {
    match ns {
        ..1_000_000 => format!("{:.0} µs", ns as f64 / 1e3),
        1_000_000..1_000_000_000 => format!("{:.1} ms", ns as f64 / 1e6),
        _ => format!("{:.1} s", ns as f64 / 1e9),
    }
}

/// A record's timestamp in UTC. One that is no date stays a number.
pub(crate) fn time(ms: i64) -> String {
    match Timestamp::from_millisecond(ms) {
        Ok(time) if ms >= 0 => time.strftime("%Y-%m-%d %H:%M:%S%.3f").to_string(),
        _ => ms.to_string(),
    }
}

/// A number with its noun, such as `1 record` or `1,200 records`.
pub(crate) fn counted(count: impl TryInto<i64>, noun: &str) -> String {
    let count = count.try_into().ok();
    format!("{} {noun}{}", Count(count), if count == Some(1) { "" } else { "s" })
}

pub(crate) fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_separators_and_units() {
        assert_eq!([0, -1_001, 1_000_020].map(|it| Count(Some(it)).to_string()), ["0", "-1,001", "1,000,020"]);
        assert_eq!([-1, 1023, 3 << 29].map(|it| Size(Some(it)).to_string()), [UNKNOWN, "1023 B", "1.5 GiB"]);
    }

    #[test]
    fn a_timestamp_that_is_no_date_stays_a_number() {
        assert_eq!(time(i64::MAX), i64::MAX.to_string());
    }
}
