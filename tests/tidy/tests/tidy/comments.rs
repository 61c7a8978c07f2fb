//! Rust comments: sentences do not begin with a question word, and lines fit the width of the code.

use corelane_tidy::{GENERATED, files};

/// `max_width` of rustfmt, which does not wrap comments.
const COLUMNS_MAX: usize = 120;

/// A sentence that begins with one of these words describes its subject instead of naming it.
const OPENERS: &[&str] = &["What", "Whatever", "Who", "Whoever", "Whom", "Whose"];

/// The text of a line that holds only a comment, without the marker.
fn comment_text(line: &str) -> Option<&str> {
    let text = line.trim().strip_prefix("//")?;
    let text = text.strip_prefix(['/', '!']).unwrap_or(text);
    Some(text.strip_prefix(' ').unwrap_or(text))
}

fn begins_with_opener(sentence: &str) -> bool {
    let first_word = sentence.split(|c: char| !c.is_alphanumeric() && c != '_').next();
    first_word.is_some_and(|word| OPENERS.contains(&word))
}

/// The numbers of the comment lines in which a sentence begins with one of [`OPENERS`].
fn lines_with_openers(source: &str) -> Vec<usize> {
    let mut numbers = Vec::new();
    let mut begins_sentence = true;
    for (number, line) in (1..).zip(source.lines()) {
        let text = comment_text(line).unwrap_or_default();
        if text.split(". ").skip(usize::from(!begins_sentence)).any(begins_with_opener) {
            numbers.push(number);
        }
        begins_sentence = text.is_empty() || text.starts_with('#') || text.ends_with(['.', ':']);
    }
    numbers
}

/// The numbers of the comment lines that are too wide. Table rows are exempt, because they cannot be wrapped.
fn wide_lines(source: &str) -> Vec<usize> {
    (1..)
        .zip(source.lines())
        .filter(|(_, line)| line.chars().count() > COLUMNS_MAX)
        .filter(|(_, line)| comment_text(line).is_some_and(|text| !text.starts_with('|')))
        .map(|(number, _)| number)
        .collect()
}

/// Runs a detector over all hand-written Rust files, and quotes the lines that it finds.
fn offences(detect: fn(&str) -> Vec<usize>) -> Vec<String> {
    let mut offences = Vec::new();
    for (path, source) in files(&["rs"]).iter().filter(|(path, _)| !path.ends_with(GENERATED)) {
        for number in detect(source) {
            let line = source.lines().nth(number - 1).unwrap_or_default();
            offences.push(format!("{path}:{number}: {}", line.trim()));
        }
    }
    offences
}

#[test]
fn sentences_name_their_subject() {
    let offences = offences(lines_with_openers);
    assert!(
        offences.is_empty(),
        "a sentence in these comments begins with one of {OPENERS:?}. Name the subject instead (\"The unsent bytes\", \
         not \"What is left to send\"), or delete the comment if the code says the same:\n{}",
        offences.join("\n")
    );
}

#[test]
fn comments_are_no_wider_than_code() {
    let offences = offences(wide_lines);
    assert!(
        offences.is_empty(),
        "these comment lines exceed {COLUMNS_MAX} columns. Wrap them by hand, as rustfmt does not:\n{}",
        offences.join("\n")
    );
}

#[test]
fn openers_are_found_only_where_a_sentence_begins() {
    for (source, expected) in [
        ("/// What is left.", &[1][..]),
        ("//! Who leads.", &[1]),
        ("f();\n    // Whoever waits is woken.", &[2]),
        ("/// Closes it. Whatever is unsent is lost.", &[1]),
        ("/// Closes it.\n/// What's unsent is lost.", &[2]),
        ("/// # Errors\n/// What is wrong.", &[2]),
        ("/// Two cases:\n/// Whose turn it is", &[2]),
        ("/// A title\n///\n/// What follows", &[3]),
        ("/// See the section\n/// What is absent.", &[]),
        ("/// Whole batches. WhatsApp knows what it sends.", &[]),
        ("let text = \"No comment. What else?\";", &[]),
    ] {
        assert_eq!(lines_with_openers(source), expected, "{source}");
    }
}

#[test]
fn width_is_counted_in_characters_and_only_for_prose() {
    let line = |start: &str, columns: usize| format!("{start}{}", "µ".repeat(columns - start.len()));
    let lines = [line("    /// ", 120), line("    /// ", 121), line("//! | ", 121), line("let ", 121)];
    assert_eq!(wide_lines(&lines.join("\n")), [2]);
}
