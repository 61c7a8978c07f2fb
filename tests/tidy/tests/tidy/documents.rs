//! Checks the documents against the code, and their links against the tree.
//!
//! `CORELANE_REWRITE_DOCS=1 cargo test -p corelane-tidy` writes the tables that are made from the code.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::ops::Range;
use std::path::Path;

use corelane_core::config::{Allowed, BROKER, ConfigType, Definition, Dynamic, Effect, NodeKind, TOPIC};
use corelane_server::SERVED;
use corelane_tidy::{files, root};

const SETTINGS: &str = "docs/reference/settings.md";
const COMPATIBILITY: &str = "docs/reference/compatibility.md";
const END: &str = "<!-- end -->";

/// The range between the line of `mark` and the next end marker.
fn part(document: &str, mark: &str) -> Range<usize> {
    let at = document.find(mark).unwrap_or_else(|| panic!("{mark} is missing"));
    let length =
        |from: usize, what: &str| document[from..].find(what).unwrap_or_else(|| panic!("no {what} after {mark}"));
    let start = at + length(at, "-->\n") + "-->\n".len();
    start..start + length(start, END)
}

fn values(row: &Definition) -> String {
    let kind = format!("{:?}", row.kind).to_lowercase();
    match row.allowed {
        Allowed::Any => kind,
        Allowed::AtLeast(min) => format!("from {min}"),
        Allowed::Between(min, max) => format!("{min} to {max}"),
        Allowed::BetweenOr(min, max, other) => format!("{min} to {max}, or {other}"),
        Allowed::Ratio(min, max) => format!("{min} to {max}"),
        Allowed::OneOf(words) | Allowed::OneOfIgnoringCase(words) if row.kind == ConfigType::List => {
            format!("list of {}", words.join(", "))
        }
        Allowed::OneOf(words) | Allowed::OneOfIgnoringCase(words) => words.join(", "),
        Allowed::NonEmpty => format!("{kind}, not empty if given"),
        Allowed::ThrottledReplicas | Allowed::OffsetReset => panic!("{} acts; say here what it takes", row.name),
    }
}

fn default(row: &Definition) -> String {
    match row.default {
        None => "none".to_owned(),
        Some("") => "empty".to_owned(),
        Some("9223372036854775807") => "2⁶³ − 1".to_owned(),
        Some(text) => format!("`{text}`"),
    }
}

fn acting(table: &[Definition]) -> impl Iterator<Item = &Definition> {
    table.iter().filter(|row| row.effect == Effect::Acts && !row.internal)
}

fn acting_of_brokers() -> String {
    let mut text = "| name | default | values | changes at run time |\n| --- | --- | --- | --- |\n".to_owned();
    for row in acting(BROKER) {
        // Clients may store providers, as in Kafka, but only those of the file act.
        let changes = if row.dynamic == Dynamic::ClusterWide && row.name != "config.providers" { "yes" } else { "" };
        let _ = writeln!(text, "| `{}` | {} | {} | {changes} |", row.name, default(row), values(row));
    }
    text
}

/// The settings that act. `effect` returns `None` for a setting that the table leaves out.
fn acting_where(effect: fn(&Definition) -> Option<Effect>) -> String {
    let mut text = "| name | default | values |\n| --- | --- | --- |\n".to_owned();
    for row in BROKER.iter().filter(|row| effect(row) == Some(Effect::Acts) && !row.internal) {
        let _ = writeln!(text, "| `{}` | {} | {} |", row.name, default(row), values(row));
    }
    text
}

fn acting_of_topics() -> String {
    let mut text = "| name | default | values |\n| --- | --- | --- |\n".to_owned();
    for row in acting(TOPIC) {
        let _ = writeln!(text, "| `{}` | {} | {} |", row.name, default(row), values(row));
    }
    text
}

/// The settings without effect, grouped by reason. `effect` returns `None` for a setting that the table leaves out.
fn idle(effect: fn(&Definition) -> Option<Effect>) -> String {
    let reason = |row: &Definition| match effect(row) {
        Some(Effect::Idle(reason)) => Some(reason),
        _ => None,
    };
    let reasons: BTreeSet<&str> = BROKER.iter().filter_map(reason).collect();
    let mut text = "| reason | settings |\n| --- | --- |\n".to_owned();
    for idle in reasons {
        let names: Vec<String> = BROKER
            .iter()
            .filter(|row| reason(row) == Some(idle) && !row.internal)
            .map(|row| format!("`{}`", row.name))
            .collect();
        if !names.is_empty() {
            let _ = writeln!(text, "| {idle} | {} |", names.join(", "));
        }
    }
    text
}

/// The effect on a node that is only a controller, if it differs from that on a node with both roles.
fn effect_without_broker(row: &Definition) -> Option<Effect> {
    Some(row.effect_on(NodeKind::Controller)).filter(|effect| *effect != row.effect_on(NodeKind::Combined))
}

fn default_only(table: &[Definition], since_4_4: bool) -> String {
    let names: Vec<String> = table
        .iter()
        .filter(|row| row.effect == Effect::DefaultOnly && !row.internal && (since_4_4 || !row.since_4_4))
        .map(|row| format!("`{}`", row.name))
        .collect();
    format!("{}\n", names.join(", "))
}

#[test]
fn the_tables_of_settings_are_those_of_the_code() {
    let path = root().join(SETTINGS);
    let mut document = fs::read_to_string(&path).unwrap();
    for (mark, table) in [
        ("<!-- broker settings that act", acting_of_brokers()),
        ("<!-- broker settings that are accepted", idle(|row| Some(row.effect))),
        ("<!-- cluster settings that act", acting_where(|row| row.effect_in_cluster)),
        ("<!-- cluster settings that are accepted", idle(|row| row.effect_in_cluster)),
        ("<!-- controller settings that act", acting_where(|row| row.effect_on_controller)),
        ("<!-- controller settings that are accepted", idle(|row| row.effect_on_controller)),
        ("<!-- settings that only a controller accepts", idle(effect_without_broker)),
        ("<!-- broker settings at their default only", default_only(BROKER, false)),
        ("<!-- topic settings that act", acting_of_topics()),
        ("<!-- topic settings at their default only", default_only(TOPIC, true)),
    ] {
        let part = part(&document, mark);
        if std::env::var_os("CORELANE_REWRITE_DOCS").is_some() {
            document.replace_range(part, &table);
            fs::write(&path, &document).unwrap();
        } else {
            assert_eq!(document[part], table, "{SETTINGS} is out of date; CORELANE_REWRITE_DOCS=1 writes it anew");
        }
    }
}

#[test]
fn the_table_of_apis_is_what_is_served() {
    let document = fs::read_to_string(root().join(COMPATIBILITY)).unwrap();
    let documented: Vec<(String, String)> = document[part(&document, "<!-- apis")]
        .lines()
        .skip(2)
        .map(|row| {
            let cells: Vec<&str> = row.split('|').map(str::trim).collect();
            (cells[2].to_owned(), cells[3].to_owned())
        })
        .collect();
    let served: Vec<(String, String)> = SERVED
        .iter()
        .map(|(api, versions)| {
            let (first, last) = (versions.start(), versions.end());
            (api.name().to_owned(), if first == last { first.to_string() } else { format!("{first}–{last}") })
        })
        .collect();
    assert_eq!(documented, served, "{COMPATIBILITY} and server/src/api/mod.rs differ");
}

/// The anchor that GitHub gives to the first heading with this text.
fn slug(heading: &str) -> String {
    // Only the text of a link counts, not its target.
    let mut pieces = heading.split("](");
    let mut text = pieces.next().unwrap_or_default().to_owned();
    text.extend(pieces.map(|piece| piece.split_once(')').map_or(piece, |(_target, rest)| rest)));
    text.retain(|c| c.is_alphabetic() || c.is_ascii_digit() || " -_".contains(c));
    text.to_lowercase().replace(' ', "-")
}

/// The anchors of a document's headings. GitHub numbers repeated ones from `-1` on.
fn anchors(document: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut in_code_block = false;
    for line in document.lines() {
        let after_hashes = line.trim_start_matches('#');
        if line.trim_start().starts_with("```") {
            in_code_block = !in_code_block;
        } else if !in_code_block && line.starts_with('#') && after_hashes.starts_with(' ') {
            let first = slug(after_hashes.trim());
            let mut anchor = first.clone();
            let mut repeats = 0;
            while !found.insert(anchor) {
                repeats += 1;
                anchor = format!("{first}-{repeats}");
            }
        }
    }
    found
}

/// Whether the target of a link in the document at `path` exists. Anchors are checked in Markdown files only.
fn target_exists(path: &Path, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let mut target = if file.is_empty() { path.to_owned() } else { path.with_file_name("").join(file) };
    if !anchor.is_empty() && target.is_dir() {
        target.push("README.md");
    }
    if anchor.is_empty() || target.extension().is_none_or(|extension| extension != "md") {
        return target.exists();
    }
    fs::read_to_string(target).is_ok_and(|document| anchors(&document).contains(anchor))
}

#[test]
fn slugs_follow_the_rules_of_github() {
    for (heading, expected) in [
        ("Refused logs", "refused-logs"),
        ("`corelane.io.engine`", "corelaneioengine"),
        ("Where io_uring is blocked", "where-io_uring-is-blocked"),
        ("Under the names of Kafka's tools", "under-the-names-of-kafkas-tools"),
        ("0.1.0, unreleased", "010-unreleased"),
        ("Core-direct & TLS", "core-direct--tls"),
        ("Größe in µs", "größe-in-µs"),
        ("See [the guide](guide.md) first", "see-the-guide-first"),
    ] {
        assert_eq!(slug(heading), expected);
    }
}

#[test]
fn anchors_number_repeats_and_skip_code() {
    let document = "# Limits\n## Limits\n```sh\n# fenced\n```\n    # indented\n#word\n### Limits\n";
    assert_eq!(Vec::from_iter(anchors(document)), ["limits", "limits-1", "limits-2"]);
}

#[test]
fn links_lead_somewhere() {
    let mut broken = Vec::new();
    for (path, text) in files(&["md"]) {
        // A name rule of Kerberos looks like a link.
        let lines = text.lines().filter(|line| !line.contains("RULE:["));
        for link in lines.flat_map(|line| line.split("](").skip(1)).filter_map(|rest| rest.split(')').next()) {
            if !link.contains("://") && !target_exists(&root().join(&path), link) {
                broken.push(format!("{path}: {link}"));
            }
        }
    }
    assert!(broken.is_empty(), "links that lead nowhere:\n{}", broken.join("\n"));
}

#[test]
fn files_that_the_documents_name_are_there() {
    let mut missing = Vec::new();
    for (path, text) in files(&["md"]) {
        for name in text.split('`').skip(1).step_by(2) {
            let is_path = ["core/", "server/", "tests/", "tools/", "docs/", "perf/", "bench/"]
                .iter()
                .any(|p| name.starts_with(p));
            let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "/_-.".contains(c));
            // A clean clone has no `tests/.work` until `tests/run` creates it.
            let is_in_git = !name.contains("NN") && !name.starts_with("tests/.work");
            if is_path && is_plain && is_in_git && !root().join(name).exists() {
                missing.push(format!("{path}: {name}"));
            }
        }
    }
    assert!(missing.is_empty(), "named and not there:\n{}", missing.join("\n"));
}
