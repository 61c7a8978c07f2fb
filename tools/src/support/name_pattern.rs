//! Selects topics by a regular expression.

use std::collections::BTreeSet;

use corelane_blocking_client::driver::Driver;
use corelane_core::compact::CompactCollect;
use corelane_core::limits::ARGUMENT_PATTERN_BYTES_MAX;
use corelane_core::pattern::java::JavaPattern;

use super::admin::Admin;
use super::failure::Failure;

/// One of Java's patterns, for the whole name of a topic.
pub(crate) struct NamePattern(JavaPattern);

impl NamePattern {
    /// Parses an expression unchanged, like `--include` of Kafka's consumers.
    pub(crate) fn of_expression(expression: &str) -> Result<Self, Failure> {
        let refuse = |why| Failure::new(format!("`{expression}` is no regular expression for names of topics: {why}"));
        JavaPattern::of_setting(expression, ARGUMENT_PATTERN_BYTES_MAX).map(Self).map_err(refuse)
    }

    /// Parses comma-separated alternatives, like `--topic` of Kafka's admin tools. Spaces and surrounding quotes are
    /// ignored.
    pub(crate) fn of_list(text: &str) -> Result<Self, Failure> {
        let alternatives = text.trim().replace(',', "|").replace(' ', "");
        Self::of_expression(alternatives.trim_matches(['"', '\'']))
    }

    /// Java's answer is known for every legal name of a topic.
    pub(crate) fn matches(&self, name: &str) -> bool {
        self.0.matches(name) == Ok(true)
    }

    /// The existing topics that match, except internal ones.
    pub(crate) fn topics(&self, driver: Driver) -> Result<BTreeSet<String>, Failure> {
        let all = Admin::new(driver).topics(None)?;
        let names = all.into_iter().filter(|topic| !topic.is_internal).filter_map(|topic| topic.name);
        Ok(names.map(|name| name.to_string()).filter(|name| self.matches(name)).collect_set())
    }
}

/// The topics of `--include`. Fails if there are none.
pub(crate) fn included_topics(include: &str, driver: Driver) -> Result<BTreeSet<String>, Failure> {
    let topics = NamePattern::of_expression(include)?.topics(driver)?;
    match topics.is_empty() {
        true => Err(Failure::new(format!("--include {include}: no topic has such a name"))),
        false => Ok(topics),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_are_for_the_whole_name() {
        let list = NamePattern::of_list("'a., b'").unwrap();
        assert!(list.matches("ax") && list.matches("b") && !list.matches("axx") && !list.matches("bb"));
        let expression = NamePattern::of_expression("a{1,2}|b").unwrap();
        assert!(expression.matches("aa") && expression.matches("b") && !expression.matches("aaa"));
        assert!(NamePattern::of_list("[").is_err());
    }
}
