//! No code branches on the text of an error, because a reworded message would then change the behaviour.
//!
//! The check knows errors by the usual names of their variables and fields.

use corelane_tidy::files;

/// The functions that may read a message, by file. The comment of each says why it has nothing but text.
const READERS: &[(&str, &[&str])] = &[
    ("core/control/src/controller/refusal.rs", &["decode", "explained_leader", "is_loss_of_protection"]),
    ("core/coordinators/src/share/state/wire.rs", &["says_exact"]),
    ("server/console/src/pages/schemas.rs", &["describe_incompatibility"]),
    ("tools/src/kafka_tools/groups/consumer.rs", &["is_of_other_type"]),
    ("tools/src/support/coordinator.rs", &["lacks_brokers"]),
    ("tools/src/support/notices.rs", &["without_line_number"]),
];

/// Names of messages, and of values that print as one.
const NAMES: &[&str] = &["error", "errors", "failure", "message", "notice", "reason", "refusal", "stderr", "why"];
/// These calls keep the text.
const CONVERSIONS: &[&str] = &[".to_string()", ".as_str()", ".as_deref()", ".unwrap_or_default()", ".to_lowercase()"];
const SEARCHES: &[&str] = &[
    ".contains(",
    ".starts_with(",
    ".ends_with(",
    ".strip_prefix(",
    ".strip_suffix(",
    ".split_once(",
    ".includes(",
    ".startsWith(",
    ".endsWith(",
    ".match(",
];
const COMPARISONS: &[&str] = &[" == ", " != ", " === ", " !== "];

fn is_in_name(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

/// Whether the code ends with a message.
fn ends_with_message(mut code: &str) -> bool {
    while let Some(shorter) = CONVERSIONS.iter().find_map(|call| code.strip_suffix(call)) {
        code = shorter;
    }
    let last_word = code.rsplit(|letter: char| !letter.is_alphanumeric()).next().unwrap_or_default();
    NAMES.contains(&last_word)
}

/// Whether the code begins with a text or a constant, also inside `Some`.
fn begins_with_text(code: &str) -> bool {
    let code = code.strip_prefix("Some(").unwrap_or(code);
    let name = code.split(|letter| !is_in_name(letter)).next().unwrap_or_default();
    code.starts_with('"') || (name.len() > 1 && name.chars().all(|letter| letter.is_ascii_uppercase() || letter == '_'))
}

fn reads_message(code: &str) -> bool {
    let sides =
        |sign: &'static str| code.match_indices(sign).map(move |(at, _)| (&code[..at], &code[at + sign.len()..]));
    let mut searches = SEARCHES.iter().copied().flat_map(sides);
    let mut comparisons = COMPARISONS.iter().copied().flat_map(sides);
    searches.any(|(subject, _)| ends_with_message(subject) || subject.ends_with(".to_string()"))
        || comparisons.any(|(left, right)| ends_with_message(left) && begins_with_text(right))
}

/// The functions that read a message, apart from tests.
fn readers(source: &str) -> Vec<String> {
    let mut statements: Vec<String> = Vec::new();
    let before_tests = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    for line in before_tests.lines().map(str::trim).filter(|line| !line.starts_with("//")) {
        match statements.last_mut() {
            Some(statement) if line.starts_with('.') => statement.push_str(line),
            _ => statements.push(line.to_owned()),
        }
    }
    let mut function = "";
    let mut found = Vec::new();
    for statement in &statements {
        if let Some((_, rest)) = statement.split_once("fn ").or_else(|| statement.split_once("function ")) {
            function = rest.split(|letter| !is_in_name(letter)).next().unwrap_or_default();
        }
        if reads_message(statement) && !statement.starts_with("assert") {
            found.push(function.to_owned());
        }
    }
    found.dedup();
    found
}

#[test]
fn no_code_branches_on_the_text_of_an_error() {
    let is_test = |path: &str| path.split('/').any(|part| part == "tests" || part == "tests.rs");
    let mut faults = Vec::new();
    for (path, source) in files(&["rs", "js"]).iter().filter(|(path, _)| !is_test(path) && !path.ends_with(".min.js")) {
        let allowed = READERS.iter().find(|(file, _)| file == path).map_or(&[][..], |(_, functions)| *functions);
        let found = readers(source);
        if found != allowed {
            faults.push(format!("{path}: {found:?} read a message, and {allowed:?} are listed"));
        }
    }
    assert!(
        faults.is_empty(),
        "give the error a type or a token, or update READERS in {}:\n{}",
        file!(),
        faults.join("\n")
    );
}

#[test]
fn searches_and_comparisons_of_messages_are_found() {
    let found = [
        "fn f() {\n    if failure.to_string().contains(IS_TAKEN) {}",
        "fn f() {\n    outcome.is_err_and(|it| it.to_string().starts_with(\"a\"))",
        "fn f() {\n    response\n        .error_message\n        .unwrap_or_default()\n        .ends_with(\"a\")",
        "pub(super) fn f<S>() {\n    why.strip_prefix(\"a\")",
        "fn f() {\n    it.error_message.as_deref() == Some(EXACT)",
        "fn f() {\n    error.to_string() != \"a\"",
        "function f() {\n  if (error.message.includes(\"a\")) {}",
    ];
    let allowed = [
        "fn f() {\n    name.starts_with(PREFIX)",
        "fn f() {\n    error == ErrorCode::NONE",
        "fn f() {\n    failure.refusal() == Some(Refusal::NoKeys)",
        "fn f() {\n    // error.to_string().contains(\"a\")",
        "#[cfg(test)]\nmod tests {\n    fn f() { error.to_string().contains(\"a\") }",
    ];
    for source in found {
        assert_eq!(readers(source), ["f"], "{source}");
    }
    for source in allowed {
        assert!(readers(source).is_empty(), "{source}");
    }
}
