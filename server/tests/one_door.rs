//! Checks that the broker reaches the outside world only through `server::sys`, and that `unsafe` stays in its modules.
//!
//! The simulation depends on this: a call that bypasses `sys` would have real effects, or would not follow the seed.

use std::fs;
use std::path::{Path, PathBuf};

/// Names that only the Linux implementations in `server::sys` may use.
const OUTSIDE: &[&str] = &[
    "libc::",
    "rustix::",
    "_thread_affinity",
    "io_uring::",
    "glommio::",
    "tokio::",
    "corelane_gssapi::",
    "std::fs",
    "std::net::Tcp",
    "std::net::Udp",
    "std::thread",
    "std::process",
    "std::env",
    "Instant",
    "SystemTime",
    "RandomState",
    "HashMap::new",
    "HashSet::new",
];

/// The exceptions: file, name and reason.
const EXCEPTIONS: &[(&str, &str, &str)] = &[
    ("server/src/node/process.rs", "glommio::", "starts the shards"),
    ("server/src/node/process.rs", "tokio::", "starts the shards"),
    (
        "server/src/node/process.rs",
        "std::fs",
        "reads the kernel's boot id, keys and certificates before there are shards",
    ),
    ("server/src/node/process.rs", "corelane_gssapi::check_", "reads keytabs before there are shards"),
    ("server/src/node/offline_replay.rs", "tokio::", "starts a shard"),
    ("server/src/sys/mod.rs", "corelane_gssapi::TicketCheck", "the argument of an operation"),
    ("server/src/sys/mod.rs", "glommio::Registration>", "a field that only that runtime fills"),
    ("server/src/sys/runtime.rs", "glommio::", "forwards to the chosen runtime"),
    ("server/src/sys/runtime.rs", "tokio::", "forwards to the chosen runtime"),
    ("server/src/sys/runtime.rs", "std::fs", "implements the file operations for both runtimes"),
    ("server/src/storage/tests.rs", "tokio::", "it has only tests"),
    ("core/src/test_assertions.rs", "std::env", "it only turns assertions on"),
    ("core/src/test_support.rs", "std::env", "only tests call it"),
    ("core/ring/src/lib.rs", "std::thread", "in its tests"),
];

/// The directories that may reach the outside world.
const OUTSIDE_HOMES: &[&str] =
    &["server/src/sys/glommio/", "server/src/sys/linux/", "server/src/sys/tokio/", "server/src/sys/tests/"];

/// The paths that may contain `unsafe`.
const UNSAFE_HOMES: &[&str] = &[
    "server/src/sys/glommio/",
    "server/src/sys/linux/",
    "server/src/sys/tests/",
    "server/src/sys/tokio/readable.rs",
    "server/gssapi/src/handles.rs",
    "server/gssapi/src/krb5.rs",
    "server/gssapi/src/library.rs",
    "core/ring/src/",
    "perf/src/run_file/run_generated.rs",
];

/// All Rust files under a directory of the workspace, by their path in it.
fn sources(root: &Path, directory: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    let mut pending = vec![PathBuf::from(directory)];
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(root.join(&directory)).unwrap() {
            let entry = entry.unwrap();
            let path = directory.join(entry.file_name());
            if entry.file_type().unwrap().is_dir() {
                pending.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                found.push((path.to_str().unwrap().to_owned(), fs::read_to_string(entry.path()).unwrap()));
            }
        }
    }
    assert!(!found.is_empty(), "{directory} has moved");
    found
}

/// The lines of code before the unit tests of a file, without comments.
fn code(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = text.lines().enumerate().map(|(index, line)| (index + 1, line));
    lines.take_while(|(_, line)| !line.starts_with("#[cfg(test)]")).filter(|(_, line)| !line.trim().starts_with("//"))
}

/// The first name in a line that its file may not use.
fn forbidden(path: &str, line: &str) -> Option<&'static str> {
    let exceptions = EXCEPTIONS.iter().filter(|(file, ..)| *file == path);
    let rest = exceptions.fold(line.to_owned(), |rest, (_, name, _)| rest.replace(name, " "));
    OUTSIDE.iter().copied().find(|name| rest.contains(name))
}

#[test]
fn an_exception_covers_only_its_name_in_its_file() {
    assert_eq!(forbidden("server/src/sys/mod.rs", "Option<glommio::Registration>"), None);
    assert_eq!(forbidden("server/src/sys/mod.rs", "glommio::Registration::new()"), Some("glommio::"));
    assert_eq!(forbidden("server/src/sys/mod.rs", "std::fs::rename(from, to)"), Some("std::fs"));
    assert_eq!(forbidden("server/src/lib.rs", "Option<glommio::Registration>"), Some("glommio::"));
}

const BEHIND_THE_DOOR: [&str; 5] =
    ["server/src", "core/src", "core/client/src", "core/control/src", "core/coordinators/src"];

#[test]
fn nothing_but_sys_reaches_the_outside_world() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut offences = Vec::new();
    for (path, text) in BEHIND_THE_DOOR.iter().flat_map(|directory| sources(root, directory)) {
        if OUTSIDE_HOMES.iter().any(|home| path.starts_with(home)) {
            continue;
        }
        for (number, line) in code(&text) {
            offences.extend(forbidden(&path, line).map(|name| format!("{path}:{number}: {name}: {}", line.trim())));
        }
    }
    assert!(offences.is_empty(), "past the one door:\n{}", offences.join("\n"));
}

#[test]
fn unsafe_code_stays_in_its_homes() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut offences = Vec::new();
    for directory in BEHIND_THE_DOOR.into_iter().chain([
        "core/ring/src",
        "core/protocol/src",
        "server/blocking-client/src",
        "server/gssapi/src",
        "perf/src",
        "tools/src",
        "tools/node/src",
    ]) {
        for (path, text) in sources(root, directory) {
            if UNSAFE_HOMES.iter().any(|home| path.starts_with(home)) {
                continue;
            }
            // The keyword is followed by one of these; in the text of a message it is followed by something else.
            let forms = ["unsafe {", "unsafe fn", "unsafe impl", "unsafe trait", "unsafe extern", "#[unsafe("];
            let lines = code(&text).filter(|(_, line)| forms.iter().any(|form| line.contains(form)));
            offences.extend(lines.map(|(number, line)| format!("{path}:{number}: {}", line.trim())));
        }
    }
    assert!(offences.is_empty(), "unsafe away from home:\n{}", offences.join("\n"));
}
