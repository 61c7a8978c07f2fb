//! The kinds of quota, and their values with units.

use corelane_client::plain_setting;
use corelane_core::quota::QuotaKind;

use crate::failure::{Failure, Result};
use crate::format::Size;

pub(super) struct Field {
    pub(super) kind: QuotaKind,
    pub(super) label: &'static str,
    pub(super) help: &'static str,
}

pub(super) static FIELDS: [Field; 5] = [
    Field { kind: QuotaKind::Produce, label: "Produce", help: "Bytes a second, such as 10 MiB" },
    Field { kind: QuotaKind::Fetch, label: "Consume", help: "Bytes a second, such as 20 MiB" },
    Field { kind: QuotaKind::RequestTime, label: "Request time", help: "Percent of one core, such as 50" },
    Field {
        kind: QuotaKind::ControllerMutation,
        label: "Partition changes",
        help: "Partitions created or deleted a second, such as 5",
    },
    Field { kind: QuotaKind::Connection, label: "Connections", help: "New connections a second, such as 20" },
];

const UNITS: [(u32, &str); 6] =
    [(1 << 30, "GiB"), (1_000_000_000, "GB"), (1 << 20, "MiB"), (1_000_000, "MB"), (1 << 10, "KiB"), (1_000, "KB")];

impl Field {
    pub(super) fn is_of_address(&self) -> bool {
        self.kind == QuotaKind::Connection
    }

    /// The name under which a form repeats the value that its page has shown.
    pub(super) fn shown_key(&self) -> String {
        format!("shown-{}", self.kind.key())
    }

    fn is_bytes(&self) -> bool {
        matches!(self.kind, QuotaKind::Produce | QuotaKind::Fetch)
    }

    fn suffix(&self) -> &'static str {
        if self.kind == QuotaKind::RequestTime { " %" } else { "/s" }
    }

    /// The value for a form. It is never rounded, so saving the form does not change it.
    pub(super) fn exact(&self, value: f64) -> String {
        self.in_whole_units(value).unwrap_or_else(|| value.to_string())
    }

    /// The value for the list.
    pub(super) fn shown(&self, value: f64) -> String {
        let rounded = || if self.is_bytes() { Size(Some(value as i64)).to_string() } else { value.to_string() };
        self.in_whole_units(value).unwrap_or_else(rounded) + self.suffix()
    }

    fn in_whole_units(&self, value: f64) -> Option<String> {
        let fits = |size: u32| self.is_bytes() && value % f64::from(size) == 0.0 && value / f64::from(size) < 1e4;
        let (size, unit) = UNITS.into_iter().find(|(size, _)| fits(*size))?;
        Some(format!("{} {unit}", value / f64::from(size)))
    }

    pub(super) fn parse(&self, text: &str) -> Result<f64> {
        let invalid = |problem: &str| Failure::invalid(format!("{}: \"{text}\" {problem}.", self.label));
        let number = text.strip_suffix(self.suffix().trim()).unwrap_or(text).trim();
        let plain =
            plain_setting(self.kind.key(), number).map_err(|error| Failure::invalid(error).about(self.label))?;
        let whole_max =
            if self.is_bytes() { Some(i64::MAX as f64) } else { self.is_of_address().then_some(i32::MAX.into()) };
        match (plain.parse().ok().filter(|value: &f64| value.is_finite()), whole_max) {
            (None, _) => Err(invalid(&format!("is not a number. {}", self.help))),
            (Some(..=0.0), _) => Err(invalid("is not above 0. Leave the field empty to set no quota")),
            (Some(value), Some(max)) if value > max => Err(invalid("is too large")),
            (Some(value), Some(_)) if value.fract() != 0.0 => {
                Err(invalid(&format!("is not a whole number. {}", self.help)))
            }
            (Some(value), _) => Ok(value),
        }
    }
}
