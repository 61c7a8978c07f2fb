//! Imports between the folders of `server` and of `core` point down the layers that ARCHITECTURE.md draws.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use corelane_tidy::{files, root};

/// Names at the root of `core` that are other crates, or that only tests need.
const OUTSIDE_OF_CORE: [&str; 6] = ["base", "protocol", "ring", "test_assert", "test_assertions", "test_support"];

/// The row of each module in the drawing behind `mark`, from the top.
pub(crate) fn layers(mark: &str) -> BTreeMap<String, usize> {
    let document = fs::read_to_string(root().join("ARCHITECTURE.md")).unwrap();
    let (_, drawing) = document.split_once(mark).expect("the drawing has a mark");
    let (drawing, _) = drawing.split_once("<!-- end -->").expect("the drawing has an end");
    let rows = drawing.lines().filter_map(|line| line.split('│').nth(1)).enumerate();
    rows.flat_map(|(row, modules)| modules.split_whitespace().map(move |module| (module.to_owned(), row))).collect()
}

/// The path of a file's module: `shard::calls` for `shard/calls.rs`, `shard` for `shard/mod.rs`.
pub(crate) fn module(path: &str) -> Vec<&str> {
    let path = path.strip_suffix(".rs").unwrap_or(path);
    path.strip_suffix("/mod").unwrap_or(path).split('/').collect()
}

/// The names at the root of the crate that a file uses, by `crate::` or by `super::`, in a `use` or elsewhere.
pub(crate) fn imported(path: &str, text: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let code = text.lines().filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n");
    for start in ["crate::", "super::"] {
        for (at, _) in code.match_indices(start) {
            if code[..at].ends_with(|c: char| c == ':' || c == '_' || c.is_alphanumeric()) {
                continue;
            }
            let depth = module(path).len() + usize::from(is_in_inline_module(&code[..at]));
            let tree = &code[at + start.len()..];
            add_names(tree, if start == "crate::" { 0 } else { depth - 1 }, &mut names);
        }
    }
    names
}

/// Whether the code ends within a module such as `mod tests { … }`. It relies on rustfmt's indentation.
fn is_in_inline_module(before: &str) -> bool {
    let last_item = before.lines().rev().find(|line| line.starts_with(|c: char| c.is_alphabetic() || c == '}'));
    last_item.is_some_and(|line| line.ends_with('{') && line.split(' ').any(|word| word == "mod"))
}

/// Adds the first names of a use tree that begins `depth` modules below the root, where it reaches the root.
fn add_names(tree: &str, depth: usize, names: &mut BTreeSet<String>) {
    let tree = tree.trim_start();
    if let Some(rest) = tree.strip_prefix("super::") {
        add_names(rest, depth.saturating_sub(1), names);
    } else if tree.starts_with('{') {
        let mut open = 0;
        for (at, character) in tree.char_indices() {
            open += i32::from(character == '{') - i32::from(character == '}');
            match (character, open) {
                (_, 0) => break,
                ('{' | ',', 1) => add_names(&tree[at + 1..], depth, names),
                _ => {}
            }
        }
    } else if depth == 0 {
        let name = tree.split(|c: char| !c.is_alphanumeric() && c != '_' && c != '*').next();
        names.extend(name.filter(|name| !name.is_empty()).map(str::to_owned));
    }
}

#[test]
fn imports_point_down_the_layers_of_the_server() {
    check_layers(&["server/src/"], "<!-- layers -->", &[]);
}

#[test]
fn imports_point_down_the_layers_of_core() {
    check_layers(
        &["core/src/", "core/control/src/", "core/coordinators/src/"],
        "<!-- layers of core -->",
        &OUTSIDE_OF_CORE,
    );
}

pub(crate) fn check_layers(sources: &[&str], mark: &str, outside: &[&str]) {
    let layers = layers(mark);
    let mut folders = BTreeSet::new();
    let mut offences = Vec::new();
    for (path, text) in files(&["rs"]) {
        let Some(path) = sources.iter().find_map(|source| path.strip_prefix(source)) else { continue };
        let folder = module(path)[0];
        if folder == "lib" || outside.contains(&folder) || path.contains("/tests/") {
            continue;
        }
        folders.insert(folder.to_owned());
        for name in imported(path, &text).iter().filter(|name| *name != folder && !outside.contains(&name.as_str())) {
            if layers.get(folder).zip(layers.get(name)).is_none_or(|(from, to)| from >= to) {
                offences.push(format!("{path} imports {name}"));
            }
        }
    }
    assert_eq!(folders, layers.into_keys().collect(), "{sources:?} and the drawing in ARCHITECTURE.md differ");
    assert!(
        offences.is_empty(),
        "a module may import only from the rows below its own. Move the item down, or pass it as an argument:\n{}",
        offences.join("\n")
    );
}

#[test]
fn imports_are_read_from_trees_paths_and_super() {
    let of = |path, text| imported(path, text).into_iter().collect::<Vec<_>>();
    assert_eq!(of("a/mod.rs", "use crate::{b::{self, x::Y}, c::*};\n/// [`d`](crate::d)\n"), ["b", "c"]);
    assert_eq!(of("a/mod.rs", "use super::b::X;\nfn f() -> crate::c::Y {}"), ["b", "c"]);
    assert_eq!(of("a/x.rs", "use super::y;\nuse super::super::b;\nuse super::{z, super::c};"), ["b", "c"]);
    assert_eq!(of("a.rs", "use super::*;"), ["*"]);
    assert_eq!(of("a.rs", "mod tests {\n    use super::*;\n    use super::super::b;\n}"), ["b"]);
}
