//! Imports between the folders of the server point down the layers that ARCHITECTURE.md draws.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use corelane_tidy::{files, root};

const SOURCES: &str = "server/src/";

/// The row of each module in the drawing, from the top.
fn layers() -> BTreeMap<String, usize> {
    let document = fs::read_to_string(root().join("ARCHITECTURE.md")).unwrap();
    let (_, drawing) = document.split_once("<!-- layers -->").expect("the drawing has a mark");
    let (drawing, _) = drawing.split_once("<!-- end -->").expect("the drawing has an end");
    let rows = drawing.lines().filter_map(|line| line.split('│').nth(1)).enumerate();
    rows.flat_map(|(row, modules)| modules.split_whitespace().map(move |module| (module.to_owned(), row))).collect()
}

/// The path of a file's module: `shard::calls` for `shard/calls.rs`, `shard` for `shard/mod.rs`.
fn module(path: &str) -> Vec<&str> {
    let path = path.strip_suffix(".rs").unwrap_or(path);
    path.strip_suffix("/mod").unwrap_or(path).split('/').collect()
}

/// The names at the root of the crate that a file uses, by `crate::` or by `super::`, in a `use` or elsewhere.
fn imported(path: &str, text: &str) -> BTreeSet<String> {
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
fn imports_point_down_the_layers() {
    let (layers, mut folders, mut offences) = (layers(), BTreeSet::new(), Vec::new());
    for (path, text) in files(&["rs"]) {
        let Some(path) = path.strip_prefix(SOURCES).filter(|path| *path != "lib.rs" && !path.contains("/tests/"))
        else {
            continue;
        };
        let folder = module(path)[0];
        folders.insert(folder.to_owned());
        for name in imported(path, &text).iter().filter(|name| *name != folder) {
            if layers.get(folder).zip(layers.get(name)).is_none_or(|(from, to)| from >= to) {
                offences.push(format!("{path} imports {name}"));
            }
        }
    }
    assert_eq!(folders, layers.into_keys().collect(), "{SOURCES} and the drawing in ARCHITECTURE.md differ");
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
