//! Finds the text of `--version`. The script is in this package so that a new commit recompiles no other.

use std::path::Path;
use std::process::Command;

/// Relative to this package, in which cargo runs the script. Git does not search for a directory that it is given, so
/// a copy of the sources inside another repository gets no commit.
const GIT_DIRECTORY: &str = "../../.git";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    for name in ["HEAD", "refs/heads", "reftable"] {
        // A missing path would count as changed in every build.
        if let Some(path) = rev_parse(&["--git-path", name]).filter(|path| Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    let commit = rev_parse(&["--short=10", "HEAD"]).map(|commit| format!(" ({commit})")).unwrap_or_default();
    println!("cargo::rustc-env=PROGRAM_VERSION={}{commit}", env!("CARGO_PKG_VERSION"));
}

fn rev_parse(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(["--git-dir", GIT_DIRECTORY, "rev-parse"]).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim_end().to_owned())
}
