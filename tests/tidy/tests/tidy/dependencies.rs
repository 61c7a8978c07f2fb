//! Dependencies: `core` has none that could do I/O, and all have an allowed licence.

use std::fs;

use corelane_tidy::{dependencies, root};

/// The crates that `core` may depend on, itself included. A commit that adds one must say why it does no I/O, reads no
/// clock and starts no thread.
const CORE_MAY_USE: &[&str] = &[
    "adler32furious",
    "aes",
    "arrayvec",
    "base64",
    "block-padding",
    "bytes",
    "bytestring",
    "cbc",
    "cfg-if",
    "cipher",
    "corelane-control",
    "corelane-coordinators",
    "corelane-core",
    "corelane-protocol",
    "corelane-ring",
    "cpubits",
    "cpufeatures",
    // It also has functions that read a file, which core does not call.
    "crc-fast",
    "crc32c",
    "crc32fast",
    "crypto-common",
    "des",
    "digest",
    "flate2",
    "generic-array",
    // For ring, whose source of random numbers core does not use.
    "getrandom",
    "hex",
    "hybrid-array",
    "immutable-chunkmap",
    "inout",
    // For serde_json.
    "itoa",
    // Only its feature `std` has a clock and reads time zones.
    "jiff",
    "jiff-core",
    // The names of C's types, for lz4-sys; `dependencies_point_one_way` limits its users.
    "libc",
    "lz4",
    "lz4_flex",
    "lz4-sys",
    "memchr",
    "rc2",
    "regex",
    "regex-automata",
    "regex-syntax",
    "ring",
    "serde_core",
    "serde_json",
    "siphasher",
    "sirocco",
    "snap",
    "spin",
    "thiserror",
    "twox-hash",
    "typenum",
    "untrusted",
    "zerocopy",
    "zmij",
    "zstd",
    "zstd-safe",
    "zstd-sys",
];

#[test]
fn core_depends_on_nothing_that_reaches_outside() {
    let packages = ["--package", "corelane-control", "--package", "corelane-coordinators"];
    let tree = dependencies(&[&packages[..], &["--edges", "normal,no-proc-macro", "--format", "{p}"]].concat());
    let names: Vec<&str> = tree.iter().filter_map(|line| line.split(' ').next()).collect();
    let foreign: Vec<&&str> = names.iter().filter(|name| !CORE_MAY_USE.contains(name)).collect();
    assert!(foreign.is_empty(), "not on the list of what core may use: {foreign:?}");
    let unused: Vec<&&str> = CORE_MAY_USE.iter().filter(|name| !names.contains(name)).collect();
    assert!(unused.is_empty(), "on the list, and core does not use them: {unused:?}");
    let features = dependencies(&[&packages[..], &["--edges", "normal,no-proc-macro", "--format", "{p} {f}"]].concat());
    assert!(!features.iter().any(|line| line.starts_with("jiff") && line.contains("std")), "core's jiff has a clock");
}

#[test]
fn dependencies_point_one_way() {
    for (package, never) in [
        ("corelane-protocol", &["corelane-core", "corelane-server", "corelane-tools", "glommio-ng"][..]),
        ("corelane-core", &["corelane-server", "corelane-tools", "glommio-ng", "io-uring"]),
        // These compile side by side.
        ("corelane-control", &["corelane-coordinators"]),
        ("corelane-coordinators", &["corelane-control"]),
        ("corelane-client", &["corelane-control", "corelane-coordinators"]),
        // The admin plane has a thread of its own, and shards must not wait for it.
        ("corelane-server", &["corelane-tools", "corelane-admin", "axum", "hyper"]),
        // They are Kafka clients, and so they work in front of any broker.
        ("corelane-console", &["corelane-server"]),
        ("corelane-registry", &["corelane-server"]),
    ] {
        let tree = dependencies(&["--package", package, "--edges", "normal,no-proc-macro", "--format", "{p}"]);
        let wrong = tree.iter().filter(|line| never.contains(&line.split(' ').next().unwrap_or_default()));
        assert_eq!(wrong.collect::<Vec<_>>(), Vec::<&String>::new(), "{package} must not know them");
    }
    let users = ["--package", "corelane-core", "--edges", "normal,no-proc-macro", "--invert", "libc", "--depth", "1"];
    let users = dependencies(&[&users[..], &["--format", "{p}"]].concat());
    let names: Vec<&str> = users.iter().filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(names, ["getrandom", "libc", "lz4-sys"], "of what core is built on");
}

#[test]
fn the_tests_reuse_the_build_of_the_program() {
    let of_tests = dependencies(&["--workspace", "--format", "{p} {f}"]);
    let mut of_program = dependencies(&["--package", "corelane", "--edges", "normal,build", "--format", "{p} {f}"]);
    of_program.retain(|package| !of_tests.contains(package));
    assert!(of_program.is_empty(), "the tests add features to {of_program:?}; add them in tools/bin/Cargo.toml");
}

#[test]
fn every_licence_is_one_that_deny_toml_allows() {
    let rules = fs::read_to_string(root().join("deny.toml")).unwrap();
    let allowed = quoted(rules.lines().find(|line| line.starts_with("allow = ")).expect("deny.toml has a list"));
    let exceptions: Vec<Vec<&str>> = rules.lines().filter(|line| line.contains("crate = ")).map(quoted).collect();
    let tree = dependencies(&["--workspace", "--format", "{p}|{l}"]);
    assert!(tree.len() > 50, "{tree:?}");
    for line in &tree {
        let (package, licence) = line.split_once('|').expect("as asked for");
        let name = package.split(' ').next().unwrap_or_default();
        let mut agreed = allowed.clone();
        agreed.extend(exceptions.iter().filter(|exception| exception[0] == name).flat_map(|e| &e[1..]));
        assert!(is_allowed(licence, &agreed), "{package} is under {licence:?}, and deny.toml allows {agreed:?}");
    }
}

fn quoted(line: &str) -> Vec<&str> {
    line.split('"').skip(1).step_by(2).collect()
}

/// Whether a licence expression can be met: `AND` binds closer than `OR`; a slash is an old form of `OR`.
fn is_allowed(expression: &str, agreed: &[&str]) -> bool {
    let expression = expression.trim().replace('/', " OR ");
    let top = |word: &str| -> Vec<String> {
        let (mut parts, mut depth) = (vec![String::new()], 0);
        for token in expression.replace('(', " ( ").replace(')', " ) ").split_whitespace() {
            depth += i32::from(token == "(") - i32::from(token == ")");
            if depth == 0 && token == word {
                parts.push(String::new());
            } else if let Some(part) = parts.last_mut() {
                part.push_str(token);
                part.push(' ');
            }
        }
        parts
    };
    let (choices, needs) = (top("OR"), top("AND"));
    if choices.len() > 1 {
        return choices.iter().any(|choice| is_allowed(choice, agreed));
    }
    if needs.len() > 1 {
        return needs.iter().all(|need| is_allowed(need, agreed));
    }
    let bare = expression.trim();
    match bare.strip_prefix('(').and_then(|inner| inner.strip_suffix(')')) {
        Some(inner) => is_allowed(inner, agreed),
        None => agreed.contains(&bare.trim_end_matches('+')),
    }
}

#[test]
fn licence_expressions_are_read_as_they_are_meant() {
    let agreed = ["MIT", "Apache-2.0", "Unicode-3.0", "MPL-2.0"];
    for good in
        ["MIT", "GPL-3.0 OR MIT", "Apache-2.0/GPL-3.0", "(MIT OR X) AND Unicode-3.0", "MPL-2.0+", "X AND Y OR MIT"]
    {
        assert!(is_allowed(good, &agreed), "{good}");
    }
    for bad in ["", "GPL-3.0", "MIT AND GPL-3.0", "(MIT OR X) AND Y", "X OR MIT AND Y", "Apache-2.0 WITH X"] {
        assert!(!is_allowed(bad, &agreed), "{bad}");
    }
}
