//! The layers of `server/src/storage`, as ARCHITECTURE.md draws them.

use std::collections::{BTreeMap, BTreeSet};

use corelane_tidy::files;

use crate::layers::{imported, layers, module};

const STORAGE: &str = "server/src/storage/";

/// The code that builds the path of a segment's file.
const SEGMENT_PATHS: [&str; 3] = [" path_of(", "(path_of(", "SegmentFile::live("];

/// Besides `storage/local`, these may do that: `segment_files.rs` has the function, and the others run before the log
/// is opened.
const NAME_SEGMENTS: [&str; 4] = [
    "server/src/storage/disk/segment_files.rs",
    "server/src/storage/disk/journal/replay.rs",
    "server/src/metadata/segments.rs",
    "server/src/metadata/snapshots.rs",
];

/// The files of the layers, by their paths below `storage`.
fn layer_files() -> Vec<(String, String)> {
    let inside =
        files(&["rs"]).into_iter().filter_map(|(path, text)| Some((path.strip_prefix(STORAGE)?.to_owned(), text)));
    inside.filter(|(path, _)| !["mod.rs", "tests.rs"].contains(&path.as_str())).collect()
}

/// The names at the root of `storage` that a file uses.
fn imported_from_storage(path: &str, text: &str) -> BTreeSet<String> {
    imported(path, &text.replace("crate::", "server::").replace("server::storage::", "crate::"))
}

/// The types to which a file adds methods or traits.
fn extended_types(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| line.starts_with("impl")).filter_map(|line| {
        let (_, after) = line
            .rsplit_once(" for ")
            .or_else(|| line.split_once(if line.starts_with("impl<") { "> " } else { " " }))?;
        after.split(['<', ' ']).next()
    })
}

#[test]
fn imports_point_down_the_layers_of_storage() {
    let rows = layers("<!-- layers of storage -->");
    let mut found = BTreeSet::new();
    let mut offences = Vec::new();
    for (path, text) in layer_files() {
        let layer = module(&path)[0];
        found.insert(layer.to_owned());
        for name in imported_from_storage(&path, &text).iter().filter(|name| *name != layer) {
            if rows.get(layer).zip(rows.get(name)).is_none_or(|(from, to)| from >= to) {
                offences.push(format!("{path} imports {name}"));
            }
        }
    }
    assert_eq!(found, rows.into_keys().collect(), "storage and its drawing in ARCHITECTURE.md differ");
    assert!(offences.is_empty(), "a layer may import only from the rows below its own:\n{}", offences.join("\n"));
}

/// Otherwise a lower layer could call a higher one without an import.
#[test]
fn a_type_has_its_methods_in_its_own_layer() {
    let files = layer_files();
    let mut homes = BTreeMap::<&str, BTreeSet<&str>>::new();
    for (path, text) in &files {
        for (_, after) in text.lines().filter_map(|line| line.split_once("struct ").or(line.split_once("enum "))) {
            homes.entry(after.split(['<', '(', ' ']).next().unwrap()).or_default().insert(module(path)[0]);
        }
    }
    let mut offences = Vec::new();
    for (path, text) in &files {
        let is_foreign = |name: &&str| homes.get(name).is_some_and(|layers| !layers.contains(module(path)[0]));
        offences.extend(extended_types(text).filter(is_foreign).map(|name| format!("{path} extends {name}")));
    }
    assert!(offences.is_empty(), "write a function or a type of that layer instead:\n{}", offences.join("\n"));
}

#[test]
fn only_the_local_log_opens_the_segments_of_an_open_log() {
    let offences = files(&["rs"]).into_iter().filter(|(path, text)| {
        path.starts_with("server/src/")
            && !path.starts_with("server/src/storage/local/")
            && !NAME_SEGMENTS.contains(&path.as_str())
            && SEGMENT_PATHS.iter().any(|code| text.contains(code))
    });
    let offences = Vec::from_iter(offences.map(|(path, _)| path));
    assert!(offences.is_empty(), "read through `LocalLog` instead: {offences:?}");
}

#[test]
fn imports_and_extensions_are_read_from_the_text() {
    let text = "use crate::storage::{log::X, State};\nuse crate::sys::Sys;\nuse super::super::jobs::y;\nuse super::z;";
    assert_eq!(Vec::from_iter(imported_from_storage("disk/a.rs", text)), ["State", "jobs", "log"]);
    let text = "impl A {\nimpl<S: Sys> B<S> {\nimpl<S: Sys> Observer<S> for C<'_, S> {\nimpl Drop for D {";
    assert_eq!(Vec::from_iter(extended_types(text)), ["A", "B", "C", "D"]);
}
