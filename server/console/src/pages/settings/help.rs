//! The meaning of a setting. Apache Kafka sends its own documentation; that of Corelane is in `help.txt`.

use std::collections::HashMap;
use std::sync::LazyLock;

use corelane_core::config::{Definition, Effect, NodeKind, TOPIC, find};

static TEXTS: LazyLock<HashMap<&str, &str>> =
    LazyLock::new(|| include_str!("help.txt").lines().filter_map(|line| line.split_once("  ")).collect());

pub(super) struct Help {
    pub(super) text: String,
    pub(super) has_effect: bool,
}

impl Help {
    /// Kafka's documentation is HTML. Only its text is kept.
    pub(super) fn of_kafka(html: &str) -> Self {
        let mut pieces = html.split('<');
        let mut text = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            match piece.split_once('>').filter(|_| piece.starts_with(|it: char| it.is_alphabetic() || it == '/')) {
                Some(("p" | "li" | "br", rest)) => text.extend([" ", rest]),
                Some((_, rest)) => text += rest,
                None => text.extend(["<", piece]),
            }
        }
        let text = text.replace("&lt;", "<").replace("&gt;", ">").replace("&quot;", "\"").replace("&amp;", "&");
        Self { text: text.split_whitespace().collect::<Vec<_>>().join(" "), has_effect: true }
    }

    pub(super) fn of_corelane(table: &'static [Definition], name: &str) -> Self {
        let kinds = [NodeKind::Single, NodeKind::Broker, NodeKind::Combined];
        let acts = |definition: &Definition| kinds.iter().any(|kind| definition.effect_on(*kind) == Effect::Acts);
        let unused = find(table, name).filter(|definition| !acts(definition));
        let text = match unused.map(|definition| definition.effect_on(NodeKind::Combined)) {
            Some(Effect::Idle(reason)) => format!("No effect in Corelane: {reason}."),
            Some(_) => "Corelane accepts only the default.".to_owned(),
            None => meaning(name).unwrap_or_default().to_owned(),
        };
        Self { text, has_effect: unused.is_none() }
    }
}

fn meaning(name: &str) -> Option<&'static str> {
    let without_qualifier = |prefix| Some(name.strip_prefix(prefix)?.split_once('.')?.1);
    let text = TEXTS
        .get(name)
        .or_else(|| TEXTS.get(TOPIC.iter().find(|topic| topic.inherits.contains(&name))?.name))
        .or_else(|| TEXTS.get(format!("group.*.{}", without_qualifier("group.")?).as_str()))
        .or_else(|| TEXTS.get(without_qualifier("listener.name.")?));
    text.copied()
}

#[cfg(test)]
mod tests {
    use corelane_core::config::BROKER;

    use super::*;

    #[test]
    fn every_setting_has_help() {
        for table in [BROKER, TOPIC] {
            let names = table.iter().filter(|it| !it.internal).map(|it| it.name);
            let missing: Vec<_> = names.filter(|name| Help::of_corelane(table, name).text.is_empty()).collect();
            assert!(missing.is_empty(), "add these to help.txt: {missing:?}");
        }
    }

    #[test]
    fn the_documentation_of_kafka_loses_its_markup() {
        let html = "If <code>a</code> < 1 or > 2:<ul><li>b &lt; c</li>\n</ul>";
        assert_eq!(Help::of_kafka(html).text, "If a < 1 or > 2: b < c");
    }
}
