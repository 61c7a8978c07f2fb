//! Avro's logical types for dates and times.

use std::fmt;
use std::ops::Range;

use super::{Kind, Type};

/// A number in the JSON of a record that stands for a date or a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimeField {
    /// The place of the number in the JSON.
    pub span: Range<usize>,
    /// The meaning of the number.
    pub kind: TimeKind,
}

/// A logical type. Its argument is the number of decimal places of a second: 3 for milliseconds, for example.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeKind {
    /// Days since 1970.
    Date,
    /// The time since midnight.
    TimeOfDay(u8),
    /// The time since 1970 in UTC.
    Timestamp(u8),
    /// The time since 1970 in an unknown zone.
    LocalTimestamp(u8),
}

/// The unit and the origin of the number.
impl fmt::Display for TimeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (places, origin) = match *self {
            Self::Date => return f.write_str("days since 1970"),
            Self::TimeOfDay(places) => (places, "midnight"),
            Self::Timestamp(places) | Self::LocalTimestamp(places) => (places, "1970"),
        };
        let unit = match places {
            3 => "milliseconds",
            6 => "microseconds",
            _ => "nanoseconds",
        };
        write!(f, "{unit} since {origin}")
    }
}

impl Type {
    /// A logical type on the wrong underlying type does not count.
    pub(super) fn time_kind(&self) -> Option<TimeKind> {
        Some(match (&self.kind, self.attributes.get("logicalType")?.as_str()?) {
            (Kind::Int, "date") => TimeKind::Date,
            (Kind::Int, "time-millis") => TimeKind::TimeOfDay(3),
            (Kind::Long, "time-micros") => TimeKind::TimeOfDay(6),
            (Kind::Long, "timestamp-millis") => TimeKind::Timestamp(3),
            (Kind::Long, "timestamp-micros") => TimeKind::Timestamp(6),
            (Kind::Long, "timestamp-nanos") => TimeKind::Timestamp(9),
            (Kind::Long, "local-timestamp-millis") => TimeKind::LocalTimestamp(3),
            (Kind::Long, "local-timestamp-micros") => TimeKind::LocalTimestamp(6),
            (Kind::Long, "local-timestamp-nanos") => TimeKind::LocalTimestamp(9),
            _ => return None,
        })
    }
}
