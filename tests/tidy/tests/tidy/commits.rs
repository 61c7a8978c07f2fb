//! The manual describes today's product. So only the changelog names commits, and a figure names the one that it
//! comes from.

use corelane_tidy::files;

const UUID_LENGTH: usize = 36;
/// Words that only look like a hash.
const NAMES: [&str; 1] = ["ed25519"];

fn may_name_commits(path: &str, line: &str) -> bool {
    let is_beside_headline_figures = path == "README.md" && line.contains("Measured on");
    path == "CHANGELOG.md" || path.starts_with("docs/benchmarks/") || is_beside_headline_figures
}

/// The words that look like a commit's hash. Git is not asked, because a source archive has no history.
fn hashes(line: &str) -> Vec<&str> {
    let is_uuid = |word: &&str| word.len() == UUID_LENGTH && word.matches('-').count() == 4;
    let words = line.split(|c: char| !c.is_ascii_alphanumeric() && c != '-').filter(|word| !is_uuid(word));
    let is_hash = |word: &&str| {
        let is_hex = (7..=40).contains(&word.len()) && word.chars().all(|c| matches!(c, '0'..='9' | 'a'..='f'));
        let is_mixed = word.contains(char::is_numeric) && word.contains(char::is_alphabetic);
        is_hex && !NAMES.contains(word) && (is_mixed || line.contains(&format!("commit {word}")))
    };
    words.flat_map(|word| word.split('-')).filter(is_hash).collect()
}

fn named_commits(path: &str, text: &str) -> Vec<String> {
    let lines = (1..).zip(text.lines()).filter(|(_, line)| !may_name_commits(path, line));
    lines.flat_map(|(number, line)| hashes(line).into_iter().map(move |it| format!("{path}:{number}: {it}"))).collect()
}

#[test]
fn only_the_changelog_and_figures_name_commits() {
    let found: Vec<String> = files(&["md"]).iter().flat_map(|(path, text)| named_commits(path, text)).collect();
    assert!(found.is_empty(), "name a format version, or link to the changelog:\n{}", found.join("\n"));
}

#[test]
fn a_commit_is_found_in_any_form() {
    for (line, expected) in [
        ("Up to d5c024a7, it was so.", "d5c024a7"),
        ("(`f29572a`)", "f29572a"),
        ("See released/6f66891-cluster.tar.gz", "6f66891"),
        ("[codes](#changed-after-f29572a)", "f29572a"),
        ("It came with commit 1234567.", "1234567"),
        ("Measured on Monday at e1959337", "e1959337"),
    ] {
        let text = format!("# Title\n{line}");
        assert_eq!(named_commits("docs/a.md", &text), [format!("docs/a.md:2: {expected}")]);
        assert_eq!(named_commits("README.md", &text).is_empty(), line.starts_with("Measured"), "{line}");
        assert!(named_commits("CHANGELOG.md", &text).is_empty());
        assert!(named_commits("docs/benchmarks/README.md", &text).is_empty());
    }
}

#[test]
fn numbers_words_and_ids_are_no_commits() {
    for line in ["67108864 bytes", "defaced", "79e05564-ad94-4f64-bdce-92fae8e3c00e", "0x1234abcd", "ed25519"] {
        assert!(hashes(line).is_empty(), "{line}");
    }
}
