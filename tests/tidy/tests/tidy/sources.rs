//! Source files: their length, their names, leftover markers, and the use of raw file descriptors.

use corelane_tidy::{GENERATED, files};

/// A longer file has more than one job.
const LINES_MAX: usize = 800;

/// Markers of unfinished work, and paths of a developer's machine. Each is split, so that this file passes the check.
const LEFT_BEHIND: &[(&str, &str)] = &[
    ("todo", "!("),
    ("dbg", "!("),
    ("unimplemented", "!("),
    ("TO", "DO"),
    ("FIX", "ME"),
    ("XX", "X:"),
    ("/wo", "rk/"),
    ("/ho", "me/"),
    ("/ro", "ot/"),
];

/// Names that say nothing about what is in a file.
const EMPTY_NAMES: &[&str] = &["util", "utils", "helper", "helpers", "manager", "common", "misc"];

/// Only the implementations in `server::sys` may use file descriptors. Any other use would bypass `Sys`.
const DESCRIPTORS: &[&str] = &["std::os::fd", "std::os::unix", "RawFd", "OwnedFd", "BorrowedFd"];
const DESCRIPTOR_HOMES: &[&str] =
    &["server/src/sys/glommio/", "server/src/sys/linux/", "server/src/sys/tests/", "server/src/sys/tokio/"];

#[test]
fn no_file_is_two() {
    let long: Vec<String> = files(&["rs", "py", "go", "java", "schema"])
        .iter()
        .map(|(path, text)| (path, text.lines().count()))
        .filter(|(path, lines)| *lines > LINES_MAX && !path.ends_with(GENERATED))
        .map(|(path, lines)| format!("{path}: {lines} lines"))
        .collect();
    assert!(long.is_empty(), "more than {LINES_MAX} lines:\n{}", long.join("\n"));
}

#[test]
fn a_module_with_children_is_a_mod_rs() {
    let sources = files(&["rs"]);
    let paths = || sources.iter().map(|(path, _)| path.as_str());
    let has_children = |path: &str| paths().any(|other| other.starts_with(&path.replace(".rs", "/")));
    // Cargo fixes the name of a build script.
    let beside_folder: Vec<&str> = paths().filter(|path| !path.ends_with("/build.rs") && has_children(path)).collect();
    assert!(beside_folder.is_empty(), "move each into its folder as mod.rs: {beside_folder:?}");
}

#[test]
fn nothing_is_left_behind() {
    let mut offences = Vec::new();
    for (path, text) in files(&["rs", "py", "go", "java", "schema", "toml", "md", "sh", "xml"]) {
        for (number, line) in (1..).zip(text.lines()) {
            for (first, second) in LEFT_BEHIND {
                if line.contains(&format!("{first}{second}")) {
                    offences.push(format!("{path}:{number}: {}", line.trim()));
                }
            }
        }
    }
    assert!(offences.is_empty(), "left behind:\n{}", offences.join("\n"));
}

#[test]
fn names_say_what_a_file_is_about() {
    let mut empty = Vec::new();
    for (path, _) in files(&["rs", "py", "go", "java"]) {
        let stem = path.rsplit('/').next().and_then(|name| name.split('.').next()).unwrap_or_default();
        if EMPTY_NAMES.contains(&stem.to_ascii_lowercase().as_str()) {
            empty.push(path);
        }
    }
    assert!(empty.is_empty(), "{empty:?}");
}

#[test]
fn descriptors_stay_behind_the_door() {
    let mut offences = Vec::new();
    for (path, text) in files(&["rs"]) {
        let checked = path.starts_with("core/") && path.contains("/src/") || path.starts_with("server/src/");
        if !checked || DESCRIPTOR_HOMES.iter().any(|home| path.starts_with(home)) {
            continue;
        }
        for (number, line) in (1..).zip(text.lines()) {
            if DESCRIPTORS.iter().any(|name| line.contains(name)) {
                offences.push(format!("{path}:{number}: {}", line.trim()));
            }
        }
    }
    assert!(offences.is_empty(), "descriptors outside server::sys:\n{}", offences.join("\n"));
}

/// A single node is a cluster with one voter. Code asks about a fact, such as the number of replicas.
#[test]
fn no_code_asks_whether_it_is_in_a_cluster() {
    let names = [("is_in", "_cluster"), ("Membership::", "Alone")].map(|(start, end)| format!("{start}{end}"));
    let sources = files(&["rs"]);
    let asking = sources.iter().filter(|(_, text)| names.iter().any(|name| text.contains(name)));
    let asking: Vec<&String> = asking.map(|(path, _)| path).collect();
    assert!(asking.is_empty(), "{asking:?} name one of {names:?}");
}
