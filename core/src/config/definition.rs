//! The definition of a setting, and the validation of its values.

use super::broker_table::{ALWAYS_LISTENS, BROKERS, CONTROLLERS};
use super::roles::{self, NodeKind};

/// Type of a setting's value; the numbers are those that DescribeConfigs carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigType {
    /// The type of a name that is in no table.
    Unknown = 0,
    /// `true` or `false`, in any case.
    Boolean = 1,
    String = 2,
    /// 32-bit integer.
    Int = 3,
    /// 16-bit integer.
    Short = 4,
    /// 64-bit integer.
    Long = 5,
    /// Floating point number.
    Double = 6,
    /// Texts separated by commas.
    List = 7,
    /// Name of a Java class.
    Class = 8,
    /// Text that is never shown.
    Password = 9,
}

/// Restrictions on a setting's value beyond its type.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Allowed {
    /// Any value of the type.
    Any,
    /// Integers from the bound up.
    AtLeast(i64),
    /// Integers between the bounds, both included.
    Between(i64, i64),
    /// Integers between the first two, both included, and the third.
    BetweenOr(i64, i64, i64),
    /// Numbers between the bounds, both included.
    Ratio(f64, f64),
    /// One of the words; for a list, each of its elements.
    OneOf(&'static [&'static str]),
    /// One of the words in any case.
    OneOfIgnoringCase(&'static [&'static str]),
    /// Not empty.
    NonEmpty,
    /// A list of `partition:broker`, or `*`.
    ThrottledReplicas,
    /// `earliest`, `latest` or `by_duration:` with an ISO 8601 duration.
    OffsetReset,
}

/// Whether Kafka lets a broker setting change while the broker runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dynamic {
    /// Only by restart.
    No,
    /// For one broker.
    PerBroker,
    /// For one broker or for all of them.
    ClusterWide,
}

/// The effect of a setting in this broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It acts as in Kafka.
    Acts,
    /// It tunes or limits something that does not exist here, for the reason given. Any valid value is accepted, with a
    /// notice.
    Idle(&'static str),
    /// The feature is not implemented, and ignoring the setting would affect access control or data. Only the default
    /// is accepted.
    DefaultOnly,
}

/// One setting of Kafka's.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Definition {
    pub name: &'static str,
    pub kind: ConfigType,
    /// Default in Kafka's text form; none is Kafka's `null`.
    pub default: Option<&'static str>,
    pub allowed: Allowed,
    /// Broker settings that supply a topic's default, highest precedence first.
    pub inherits: &'static [&'static str],
    /// Whether it may change at run time.
    pub dynamic: Dynamic,
    /// Kafka hides it from DescribeConfigs.
    pub internal: bool,
    /// It appeared in Kafka 4.4, after the release that this broker presents itself as.
    pub since_4_4: bool,
    /// The effect on a single node.
    pub effect: Effect,
    /// The effect on a broker of a cluster, if it differs from `effect`.
    pub effect_in_cluster: Option<Effect>,
    /// The effect on a node with an open controller listener, if it differs from that on a broker of a cluster.
    pub effect_on_controller: Option<Effect>,
}

/// A value of the wrong type or out of range. It displays as a clause that follows "must be".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{expected}")]
pub struct InvalidValue {
    /// The invalid part of the value.
    value: String,
    /// The explanation for clients. It begins with Kafka's wording.
    reason: String,
    expected: String,
}

/// A value that a client may not set at run time. The text begins with Kafka's wording, which programs match.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidUpdate {
    #[error("Configuration '{name}' values must not be empty. Take the extra comma out.")]
    EmptyElement { name: &'static str },
    #[error("Invalid value {value} for configuration {name}: {reason}")]
    Value { name: &'static str, value: String, reason: String },
}

macro_rules! constructors {
    ($($function:ident $kind:ident),*) => {
        $(pub(super) const fn $function(name: &'static str) -> Definition {
            Definition::new(name, ConfigType::$kind)
        })*
    };
}

// The constructors that the tables use.
constructors!(
    boolean Boolean, string String, int Int, short Short, long Long, double Double, list List, class Class,
    password Password
);

impl Definition {
    const fn new(name: &'static str, kind: ConfigType) -> Self {
        Self {
            name,
            kind,
            default: None,
            allowed: Allowed::Any,
            inherits: &[],
            dynamic: Dynamic::No,
            internal: false,
            since_4_4: false,
            effect: Effect::DefaultOnly,
            effect_in_cluster: None,
            effect_on_controller: None,
        }
    }

    pub(super) const fn default(mut self, text: &'static str) -> Self {
        self.default = Some(text);
        self
    }

    const fn allow(mut self, allowed: Allowed) -> Self {
        self.allowed = allowed;
        self
    }

    pub(super) const fn at_least(self, min: i64) -> Self {
        self.allow(Allowed::AtLeast(min))
    }

    pub(super) const fn between(self, min: i64, max: i64) -> Self {
        self.allow(Allowed::Between(min, max))
    }

    pub(super) const fn between_or(self, min: i64, max: i64, other: i64) -> Self {
        self.allow(Allowed::BetweenOr(min, max, other))
    }

    pub(super) const fn ratio(self, min: f64, max: f64) -> Self {
        self.allow(Allowed::Ratio(min, max))
    }

    pub(super) const fn one_of(self, words: &'static [&'static str]) -> Self {
        self.allow(Allowed::OneOf(words))
    }

    pub(super) const fn one_of_ignoring_case(self, words: &'static [&'static str]) -> Self {
        self.allow(Allowed::OneOfIgnoringCase(words))
    }

    pub(super) const fn non_empty(self) -> Self {
        self.allow(Allowed::NonEmpty)
    }

    pub(super) const fn throttled_replicas(self) -> Self {
        self.allow(Allowed::ThrottledReplicas)
    }

    pub(super) const fn offset_reset(self) -> Self {
        self.allow(Allowed::OffsetReset)
    }

    pub(super) const fn inherits(mut self, names: &'static [&'static str]) -> Self {
        self.inherits = names;
        self
    }

    pub(super) const fn per_broker(mut self) -> Self {
        self.dynamic = Dynamic::PerBroker;
        self
    }

    pub(super) const fn cluster_wide(mut self) -> Self {
        self.dynamic = Dynamic::ClusterWide;
        self
    }

    pub(super) const fn internal(mut self) -> Self {
        self.internal = true;
        self
    }

    pub(super) const fn since_4_4(mut self) -> Self {
        self.since_4_4 = true;
        self
    }

    /// Whether clients may set it. A setting of Kafka 4.4 exists for them only if it acts.
    pub(super) const fn is_offered(&self) -> bool {
        !self.since_4_4 || matches!(self.effect, Effect::Acts)
    }

    pub(super) const fn acts(mut self) -> Self {
        self.effect = Effect::Acts;
        self
    }

    pub(super) const fn idle(mut self, reason: &'static str) -> Self {
        self.effect = Effect::Idle(reason);
        self
    }

    pub(super) const fn acts_in_cluster(mut self) -> Self {
        self.effect_in_cluster = Some(Effect::Acts);
        self
    }

    pub(super) const fn idle_in_cluster(mut self, reason: &'static str) -> Self {
        self.effect_in_cluster = Some(Effect::Idle(reason));
        self
    }

    /// In a cluster, the controllers use it and the brokers do not.
    pub(super) const fn of_controllers(mut self, effect: Effect) -> Self {
        self.effect_on_controller = Some(effect);
        self.idle_in_cluster(CONTROLLERS)
    }

    pub(super) const fn acts_on_controller(mut self) -> Self {
        self.effect_on_controller = Some(Effect::Acts);
        self
    }

    pub(super) const fn idle_on_controller(mut self, reason: &'static str) -> Self {
        self.effect_on_controller = Some(Effect::Idle(reason));
        self
    }

    /// The effect of a broker setting on a kind of node.
    #[must_use]
    pub fn effect_on(&self, kind: NodeKind) -> Effect {
        match kind {
            NodeKind::Single => self.effect,
            NodeKind::Broker => self.effect_in_cluster.unwrap_or(self.effect),
            NodeKind::Combined => self.effect_on_controller.unwrap_or_else(|| self.effect_on(NodeKind::Broker)),
            NodeKind::Controller => match self.effect_on(NodeKind::Combined) {
                Effect::Acts | Effect::DefaultOnly if roles::is_of_brokers(self.name) => Effect::Idle(BROKERS),
                Effect::Acts if self.name == roles::LISTEN => Effect::Idle(ALWAYS_LISTENS),
                effect => effect,
            },
        }
    }

    /// Checks a value that a client sets at run time. In addition to [`check`](Self::check), it rejects an empty
    /// element in a list of words, as Kafka does. An old metadata log may hold such values.
    ///
    /// # Errors
    /// The value has the wrong type, is out of range, or has an empty element.
    pub(super) fn check_new(&self, text: &str) -> Result<String, InvalidUpdate> {
        let name = self.name;
        let is_gap = |element: &str| element.trim().is_empty();
        let is_list_of_words = self.kind == ConfigType::List && matches!(self.allowed, Allowed::OneOf(_));
        if is_list_of_words && !text.trim().is_empty() && text.split(',').any(is_gap) {
            return Err(InvalidUpdate::EmptyElement { name });
        }
        self.check(text).map_err(|InvalidValue { value, reason, .. }| InvalidUpdate::Value { name, value, reason })
    }

    /// Checks `text` and returns it as Kafka would show it.
    ///
    /// # Errors
    /// The value has the wrong type or is out of range.
    pub fn check(&self, text: &str) -> Result<String, InvalidValue> {
        let text = if self.kind == ConfigType::Password { text } else { text.trim() };
        let value = self.fit_type(text)?;
        self.fit_range(&value)?;
        Ok(value)
    }

    fn fit_type(&self, text: &str) -> Result<String, InvalidValue> {
        let no_number = |kind: &str, expected: String| {
            let reason = format!("Not a number of type {kind}; it must be {expected}");
            InvalidValue { value: text.to_owned(), reason, expected }
        };
        let integer = |kind: &str, min: i64, max: i64| match text.parse::<i64>() {
            Ok(n) if (min..=max).contains(&n) => Ok(n.to_string()),
            _ => Err(no_number(kind, format!("a whole number {}", self.range_text(min, max)))),
        };
        match self.kind {
            ConfigType::Boolean => match text.to_ascii_lowercase().as_str() {
                "true" => Ok("true".to_owned()),
                "false" => Ok("false".to_owned()),
                _ => Err(InvalidValue {
                    value: text.to_owned(),
                    reason: "Expected value to be either true or false".to_owned(),
                    expected: "true or false".to_owned(),
                }),
            },
            ConfigType::Short => integer("SHORT", i64::from(i16::MIN), i64::from(i16::MAX)),
            ConfigType::Int => integer("INT", i64::from(i32::MIN), i64::from(i32::MAX)),
            ConfigType::Long => integer("LONG", i64::MIN, i64::MAX),
            // Java allows a type suffix after the number.
            ConfigType::Double => match text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text).parse::<f64>() {
                Ok(n) if n.is_finite() => Ok(java_double(n)),
                _ => Err(no_number("DOUBLE", "a number".to_owned())),
            },
            ConfigType::List => Ok(elements(text).collect::<Vec<_>>().join(",")),
            ConfigType::String | ConfigType::Class | ConfigType::Password | ConfigType::Unknown => Ok(text.to_owned()),
        }
    }

    fn fit_range(&self, value: &str) -> Result<(), InvalidValue> {
        let number = || value.parse::<i64>().unwrap_or_default();
        let holds = match self.allowed {
            Allowed::Any => true,
            Allowed::AtLeast(min) => number() >= min,
            Allowed::Between(min, max) => (min..=max).contains(&number()),
            Allowed::BetweenOr(min, max, other) => (min..=max).contains(&number()) || number() == other,
            Allowed::Ratio(min, max) => value.parse::<f64>().is_ok_and(|n| (min..=max).contains(&n)),
            Allowed::OneOf(words) => return self.fit_words(value, words, "", |a, b| a == b),
            Allowed::OneOfIgnoringCase(words) => {
                return self.fit_words(value, words, " (case insensitive)", str::eq_ignore_ascii_case);
            }
            Allowed::NonEmpty => !value.is_empty(),
            Allowed::ThrottledReplicas => value == "*" || elements(value).all(is_partition_and_broker),
            Allowed::OffsetReset => super::OffsetReset::parse(value).is_some(),
        };
        if holds { Ok(()) } else { Err(self.out_of_range(value)) }
    }

    /// `note` follows "one of" in Kafka's words.
    fn fit_words(
        &self,
        value: &str,
        words: &[&str],
        note: &str,
        same: fn(&str, &str) -> bool,
    ) -> Result<(), InvalidValue> {
        let is_unknown = |element: &&str| !words.iter().any(|word| same(word, element));
        let is_list = self.kind == ConfigType::List;
        let unknown = if is_list { elements(value).find(is_unknown) } else { Some(value).filter(is_unknown) };
        let Some(unknown) = unknown else { return Ok(()) };
        let words = words.join(", ");
        Err(InvalidValue {
            value: unknown.to_owned(),
            reason: format!("String must be one of{note}: {words}"),
            expected: format!("{} {words}", if is_list { "a list of" } else { "one of" }),
        })
    }

    fn out_of_range(&self, value: &str) -> InvalidValue {
        let expected = match self.allowed {
            Allowed::Ratio(min, max) => format!("a number from {min} to {max}"),
            Allowed::NonEmpty => "given, not empty".to_owned(),
            Allowed::ThrottledReplicas => "a list of partition:broker, or *".to_owned(),
            Allowed::OffsetReset => "earliest, latest or by_duration: with a duration like PT1H".to_owned(),
            _ => format!("a whole number {}", self.range_text(i64::MIN, i64::MAX)),
        };
        let name = self.name;
        let is_below = |min: f64| value.parse::<f64>().is_ok_and(|n| n < min);
        let reason = match self.allowed {
            Allowed::AtLeast(min) => format!("Value must be at least {min}"),
            Allowed::Between(min, _) if value.parse::<i64>().is_ok_and(|n| n < min) => {
                format!("Value must be at least {min}")
            }
            Allowed::Between(_, max) => format!("Value must be no more than {max}"),
            Allowed::BetweenOr(min, max, other) => {
                format!("Value must be between {min} and {max} or equal to {other}")
            }
            Allowed::Ratio(min, _) if is_below(min) => format!("Value must be at least {min}"),
            Allowed::Ratio(_, max) => format!("Value must be no more than {max}"),
            Allowed::NonEmpty => "String must be non-empty".to_owned(),
            Allowed::ThrottledReplicas => format!(
                "{name} must be the literal '*' or a list of replicas in the following format: \
                 [partitionId]:[brokerId],[partitionId]:[brokerId],..."
            ),
            Allowed::OffsetReset => format!(
                "Invalid value `{value}` for configuration {name}. The value must be either 'earliest', 'latest' or of \
                 the format 'by_duration:<PnDTnHnMn.nS>'."
            ),
            Allowed::Any | Allowed::OneOf(_) | Allowed::OneOfIgnoringCase(_) => format!("it must be {expected}"),
        };
        let value = match self.kind {
            ConfigType::List => format!("[{}]", elements(value).collect::<Vec<_>>().join(", ")),
            _ => value.to_owned(),
        };
        InvalidValue { value, reason, expected }
    }

    fn range_text(&self, type_min: i64, type_max: i64) -> String {
        match self.allowed {
            Allowed::AtLeast(min) if type_max == i64::MAX => format!("of at least {min}"),
            Allowed::AtLeast(min) => format!("from {min} to {type_max}"),
            Allowed::Between(min, max) => format!("from {min} to {max}"),
            Allowed::BetweenOr(min, max, other) => format!("from {min} to {max}, or {other}"),
            _ => format!("from {type_min} to {type_max}"),
        }
    }
}

/// Formats a number as Java does, to match Kafka's responses.
fn java_double(number: f64) -> String {
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return format!("{number:?}");
    }
    let text = format!("{number:E}");
    match text.split_once('E') {
        Some((digits, exponent)) if !digits.contains('.') => format!("{digits}.0E{exponent}"),
        _ => text,
    }
}

/// Elements of a list value.
pub fn elements(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|element| !element.is_empty())
}

fn is_partition_and_broker(element: &str) -> bool {
    element
        .split_once(':')
        .is_some_and(|(partition, broker)| partition.parse::<u32>().is_ok() && broker.parse::<u32>().is_ok())
}

/// Looks a name up in a table, all of which are sorted by name.
#[must_use]
pub fn find(table: &'static [Definition], name: &str) -> Option<&'static Definition> {
    table.binary_search_by(|definition| definition.name.cmp(name)).ok().and_then(|i| table.get(i))
}

/// Returns `text` as Kafka would show it, or unchanged if it is invalid.
#[must_use]
pub fn normalize(definition: &Definition, text: &str) -> String {
    definition.check(text).unwrap_or_else(|_| text.to_owned())
}

/// The one of `names` nearest to `name`, if it is near enough to suggest a typo.
pub(super) fn nearest<'a>(names: impl Iterator<Item = &'a str>, name: &str) -> Option<&'a str> {
    let bound = (name.len() / 4).clamp(1, 4);
    names
        .filter(|candidate| candidate.len().abs_diff(name.len()) <= bound)
        .filter_map(|candidate| Some((edit_distance(candidate, name, bound)?, candidate)))
        .min()
        .map(|(_, candidate)| candidate)
}

/// Insertions, removals and replacements that turn `a` into `b`, if they are at most `bound`.
fn edit_distance(a: &str, b: &str, bound: usize) -> Option<usize> {
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.bytes().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], i + 1);
        for (j, y) in b.bytes().enumerate() {
            let replaced = diagonal + usize::from(x != y);
            diagonal = row[j + 1];
            row[j + 1] = replaced.min(diagonal + 1).min(row[j] + 1);
        }
        if row.iter().all(|distance| *distance > bound) {
            return None;
        }
    }
    Some(row[b.len()]).filter(|distance| *distance <= bound)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_as_by_java() {
        let ratio = double("r").ratio(0.0, 1e300);
        for (given, shown) in [
            (".5", "0.5"),
            ("1", "1.0"),
            ("0.50", "0.5"),
            ("1e-1", "0.1"),
            ("0.001", "0.001"),
            ("0.00001", "1.0E-5"),
            ("0.000125", "1.25E-4"),
            ("0", "0.0"),
            ("0.5f", "0.5"),
            (" 1e7 ", "1.0E7"),
            ("9999999", "9999999.0"),
            ("1.5e200", "1.5E200"),
        ] {
            assert_eq!(ratio.check(given).as_deref(), Ok(shown), "{given}");
        }
        for bad in ["NaN", "x", "", "1e999", "f", "-1"] {
            assert!(ratio.check(bad).is_err(), "{bad}");
        }
    }
}
