//! Printing rows: as a table for people and scripts that know Kafka's tools, or as one JSON value a line.
//!
//! Names come from other users of the cluster, and a terminal obeys the control characters in them. So these are escaped.

use std::io::{IsTerminal, Write};

use clap::Args;
use serde::Serialize;

use super::failure::Failure;

/// How a command prints.
#[derive(Args, Clone, Copy, Debug, Default)]
pub(crate) struct OutputArguments {
    /// Print one JSON object a line.
    #[arg(long, short = 'J')]
    pub(crate) json: bool,
}

/// Prints each row as JSON on a line of its own.
pub(crate) fn print_json<T: Serialize>(rows: impl IntoIterator<Item = T>) -> Result<(), Failure> {
    let mut out = std::io::BufWriter::new(std::io::stdout().lock());
    for row in rows {
        writeln!(out, "{}", json(&row)?)?;
    }
    out.flush()?;
    Ok(())
}

/// A value as JSON. `serde_json` leaves control characters above U+001F as they are.
pub(crate) fn json(value: &impl Serialize) -> std::io::Result<String> {
    Ok(replace_controls(&serde_json::to_string(value)?, &[], |character| format!("\\u{:04x}", u32::from(character))))
}

/// A name with its control characters as escapes, such as `\u{1b}` and `\n`.
pub(crate) fn escaped(name: &str) -> String {
    replace_controls(name, &[], |character| character.escape_default().to_string())
}

/// The same for text that has line feeds and tabs of its own.
pub(crate) fn escaped_text(text: impl std::fmt::Display) -> String {
    replace_controls(&text.to_string(), &['\n', '\t'], |character| character.escape_default().to_string())
}

/// Also replaces the marks that change the direction of text.
fn replace_controls(text: &str, kept: &[char], escape: fn(char) -> String) -> String {
    let mut replaced = String::with_capacity(text.len());
    for character in text.chars() {
        let is_control =
            character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        if is_control && !kept.contains(&character) {
            replaced += &escape(character);
        } else {
            replaced.push(character);
        }
    }
    replaced
}

/// Prints one line.
pub(crate) fn line(text: impl std::fmt::Display) -> Result<(), Failure> {
    writeln!(std::io::stdout().lock(), "{}", escaped_text(text))?;
    Ok(())
}

/// Prints one line that a program reads back. Only a terminal gets it escaped.
pub(crate) fn data_line(text: impl std::fmt::Display) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    if out.is_terminal() { line(text) } else { Ok(writeln!(out, "{text}")?) }
}

/// Tells of something on the standard error that is no failure.
pub(crate) fn note(text: impl std::fmt::Display) {
    // Nobody is left to tell if it is closed.
    let _ = writeln!(std::io::stderr().lock(), "{}", escaped_text(text));
}

/// A table: each column as wide as its widest cell, but at least as wide as told; the last one unpadded.
pub(crate) fn table(header: &[&str], widths_min: &[usize], rows: &[Vec<String>]) -> Vec<String> {
    let rows: Vec<Vec<String>> = rows.iter().map(|row| row.iter().map(|cell| escaped(cell)).collect()).collect();
    let width = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count());
        let own = header.get(column).map_or(0, |name| name.chars().count());
        cells.chain([own, widths_min.get(column).copied().unwrap_or(0)]).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..header.len()).map(width).collect();
    let line = |cells: Vec<&str>| {
        // `format!` panics at a width above 65,535.
        let padded = cells
            .iter()
            .zip(&widths)
            .map(|(cell, width)| format!("{cell}{}", " ".repeat(width - cell.chars().count())));
        padded.collect::<Vec<_>>().join(" ").trim_end().to_owned()
    };
    let mut lines = vec![line(header.to_vec())];
    lines.extend(rows.iter().map(|row| line(row.iter().map(String::as_str).collect())));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let rows = [vec!["longer than".to_owned(), "1".to_owned()], vec!["x".to_owned(), "22".to_owned()]];
        assert_eq!(table(&["A", "B"], &[3, 5], &rows), ["A           B", "longer than 1", "x           22"]);
        assert_eq!(table(&["A", "B"], &[3], &[]), ["A   B"]);
    }

    #[test]
    fn control_characters_are_escaped() {
        let name = "é\u{1b}[2J\u{9b}\u{7f}\u{202e}\r\n\t";
        assert_eq!(escaped(name), r"é\u{1b}[2J\u{9b}\u{7f}\u{202e}\r\n\t");
        assert_eq!(escaped_text(name), "é\\u{1b}[2J\\u{9b}\\u{7f}\\u{202e}\\r\n\t");
        assert_eq!(json(&name).unwrap(), r#""é\u001b[2J\u009b\u007f\u202e\r\n\t""#);
        let rows = [vec!["\u{1b}".repeat(32_000), "1".to_owned()]];
        assert_eq!(table(&["A", "B"], &[], &rows).iter().map(String::len).collect::<Vec<_>>(), [6 * 32_000 + 2; 2]);
    }
}
