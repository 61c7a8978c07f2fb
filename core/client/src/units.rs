//! Converts values such as `7d` and `1GiB` to the plain numbers that brokers take.

use corelane_core::config::{BROKER, TOPIC, find};

const SECOND_MS: u64 = 1_000;
const MINUTE_MS: u64 = 60 * SECOND_MS;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;

/// The unit of a plain number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    Milliseconds,
    Seconds,
    Minutes,
    Hours,
    Bytes,
}

/// Why a value cannot be converted. Each variant holds the value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnitError {
    #[error("`{0}` is not a duration; use ms, s, m, h, d or w, as in 7d or 1h30m")]
    NotADuration(String),
    #[error("`{0}` is not a size; use B, KiB, MiB, GiB or TiB, or KB, MB, GB or TB for powers of 1000")]
    NotASize(String),
    #[error("`{text}` is not a whole number of {unit}")]
    Fraction { text: String, unit: &'static str },
    #[error("`{0}` is too large")]
    TooLarge(String),
}

/// The word for the value of [`unlimited_value`].
pub const UNLIMITED: &str = "unlimited";

/// The value that turns the limit of a topic or broker setting off, if there is one.
///
/// The largest number counts only where it is the default. Elsewhere a broker may add it to a time, and overflow.
#[must_use]
pub fn unlimited_value(name: &str) -> Option<&'static str> {
    const LARGEST: [&str; 3] = ["2147483647", "9223372036854775807", "1.7976931348623157E308"];
    let definition = find(TOPIC, name).or_else(|| find(BROKER, name))?;
    if name.contains("retention.") && definition.check("-1").is_ok() {
        return Some("-1");
    }
    definition.default.filter(|default| LARGEST.contains(default))
}

/// Converts the value of a setting or quota, if the name tells its unit or the value is [`UNLIMITED`]. Other values
/// stay as they are.
///
/// # Errors
/// As [`Unit::parse`].
pub fn plain_setting(name: &str, value: &str) -> Result<String, UnitError> {
    if value.trim().eq_ignore_ascii_case(UNLIMITED)
        && let Some(number) = unlimited_value(name)
    {
        return Ok(number.to_owned());
    }
    Unit::of_setting(name).map_or_else(|| Ok(value.to_owned()), |unit| unit.plain(value))
}

impl Unit {
    /// The unit that the name of a setting or quota tells.
    #[must_use]
    pub fn of_setting(name: &str) -> Option<Self> {
        let words: Vec<&str> = name.split(['.', '_']).collect();
        match words[..] {
            [.., "ms"] => Some(Self::Milliseconds),
            [.., "seconds"] => Some(Self::Seconds),
            [.., "minutes"] => Some(Self::Minutes),
            [.., "hours"] => Some(Self::Hours),
            [.., "buffer" | "batch" | "request" | "receive", "size"]
            | [.., "throttled" | "byte", "rate"]
            | ["buffer", "memory"] => Some(Self::Bytes),
            _ => words.contains(&"bytes").then_some(Self::Bytes),
        }
    }

    /// Converts a number with a unit. Any other text stays as it is, for its usual parser to judge.
    ///
    /// # Errors
    /// As [`Unit::parse`].
    pub fn plain(self, text: &str) -> Result<String, UnitError> {
        let has_unit = text.trim().starts_with(|c: char| c.is_ascii_digit()) && text.trim().parse::<f64>().is_err();
        if has_unit { self.parse(text).map(|number| number.to_string()) } else { Ok(text.to_owned()) }
    }

    /// Parses a sum of numbers with units, such as `1h30m` or `1.5 GiB`. A fraction of a byte is dropped.
    ///
    /// # Errors
    /// A unit is missing or of another kind, or the result is not whole or exceeds Java's `long`.
    pub fn parse(self, text: &str) -> Result<u64, UnitError> {
        let malformed = || match self {
            Self::Bytes => UnitError::NotASize(text.to_owned()),
            _ => UnitError::NotADuration(text.to_owned()),
        };
        let too_large = || UnitError::TooLarge(text.to_owned());
        let (mut rest, mut sum) = (text.trim(), 0_u128);
        loop {
            let (number, after) = split_while(rest, |c| c.is_ascii_digit() || c == '.');
            let (suffix, after) = split_while(after, char::is_alphabetic);
            let (number, factor) = billionths(number).zip(self.factor(suffix)).ok_or_else(malformed)?;
            sum = number.checked_mul(factor.into()).and_then(|term| sum.checked_add(term)).ok_or_else(too_large)?;
            rest = after;
            if rest.is_empty() {
                break;
            }
        }
        let (size, unit) = self.size_and_name();
        let divisor = u128::from(size) * 1_000_000_000;
        if self != Self::Bytes && !sum.is_multiple_of(divisor) {
            return Err(UnitError::Fraction { text: text.to_owned(), unit });
        }
        i64::try_from(sum / divisor).map(i64::unsigned_abs).map_err(|_| too_large())
    }

    /// The milliseconds or bytes of one unit, and its name.
    #[must_use]
    pub fn size_and_name(self) -> (u64, &'static str) {
        match self {
            Self::Milliseconds => (1, "milliseconds"),
            Self::Seconds => (SECOND_MS, "seconds"),
            Self::Minutes => (MINUTE_MS, "minutes"),
            Self::Hours => (HOUR_MS, "hours"),
            Self::Bytes => (1, "bytes"),
        }
    }

    /// The bytes or milliseconds that a suffix stands for.
    fn factor(self, suffix: &str) -> Option<u64> {
        let lower = suffix.to_ascii_lowercase();
        if self == Self::Bytes {
            let power = |base: u64, names: [&str; 5]| {
                (0..).zip(names).find(|(_, name)| *name == lower).map(|(exponent, _)| base.pow(exponent))
            };
            return power(1024, ["b", "kib", "mib", "gib", "tib"]).or(power(1000, ["b", "kb", "mb", "gb", "tb"]));
        }
        match lower.as_str() {
            // It may mean months, and a retention of minutes would then delete records.
            _ if suffix == "M" => None,
            "ms" => Some(1),
            "s" | "sec" | "second" | "seconds" => Some(SECOND_MS),
            "m" | "min" | "minute" | "minutes" => Some(MINUTE_MS),
            "h" | "hour" | "hours" => Some(HOUR_MS),
            "d" | "day" | "days" => Some(DAY_MS),
            "w" | "week" | "weeks" => Some(7 * DAY_MS),
            _ => None,
        }
    }
}

fn split_while(text: &str, belongs: fn(char) -> bool) -> (&str, &str) {
    let (head, rest) = text.split_at(text.find(|c| !belongs(c)).unwrap_or(text.len()));
    (head, rest.trim_start())
}

/// Parses a decimal number exactly.
fn billionths(number: &str) -> Option<u128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    format!("{whole}{fraction:0<9}").parse().ok().filter(|_| !whole.is_empty() && fraction.len() <= 9)
}
