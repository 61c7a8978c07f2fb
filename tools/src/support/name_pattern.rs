//! Selects topics by a regular expression.

use std::collections::BTreeSet;

use corelane_blocking_client::driver::Driver;
use corelane_core::compact::CompactCollect;
use regex::Regex;

use super::admin::Admin;
use super::failure::Failure;

/// A regular expression for the whole name of a topic.
pub(crate) struct NamePattern(Regex);

impl NamePattern {
    /// Parses an expression unchanged, like `--include` of Kafka's consumers.
    pub(crate) fn of_expression(expression: &str) -> Result<Self, Failure> {
        let regex = Regex::new(&format!("^(?:{expression})$"));
        regex
            .map(Self)
            .map_err(|_| Failure::new(format!("`{expression}` is no regular expression for names of topics")))
    }

    /// Parses comma-separated alternatives, like `--topic` of Kafka's admin tools. Surrounding quotes are ignored.
    pub(crate) fn of_list(text: &str) -> Result<Self, Failure> {
        let alternatives = text.trim().replace(',', "|");
        Self::of_expression(alternatives.trim_matches(['"', '\'', ' ']))
    }

    pub(crate) fn matches(&self, name: &str) -> bool {
        self.0.is_match(name)
    }
}

/// The existing topics that match `--include`, except internal ones.
pub(crate) fn matching_topics(include: &str, driver: Driver) -> Result<BTreeSet<String>, Failure> {
    let pattern = NamePattern::of_expression(include)?;
    let all = Admin::new(driver).topics(None)?;
    let names = all.into_iter().filter(|topic| !topic.is_internal).filter_map(|topic| topic.name);
    Ok(names.map(|name| name.to_string()).filter(|name| pattern.matches(name)).collect_set())
}

/// Like [`matching_topics`], but fails if none matches.
pub(crate) fn included_topics(include: &str, driver: Driver) -> Result<BTreeSet<String>, Failure> {
    let topics = matching_topics(include, driver)?;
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
        let list = NamePattern::of_list("'a.,b'").unwrap();
        assert!(list.matches("ax") && list.matches("b") && !list.matches("axx") && !list.matches("bb"));
        let expression = NamePattern::of_expression("a{1,2}|b").unwrap();
        assert!(expression.matches("aa") && expression.matches("b") && !expression.matches("aaa"));
        assert!(NamePattern::of_list("[").is_err());
    }
}
