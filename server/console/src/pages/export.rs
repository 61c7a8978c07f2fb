//! Downloads: records as CSV or JSON lines, and the bytes of one key or value.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{self, Write};

use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use corelane_core::record::Record;
use corelane_formats::wire::SchemaId;
use serde_json::{Value, json};

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::format::{self, Size};
use crate::limits::EXPORT_BYTES_MAX;
use crate::records::{Content, Decoder, Decoding, Part, Reader, headers};
use crate::text::{Text, hex, is_invisible};

const COLUMNS: [&str; 8] = ["partition", "offset", "time", "key", "key_format", "value", "value_format", "headers"];
/// Tells the number of records in a response.
const COUNT_HEADER: &str = "corelane-records";

type WriteLine = fn(&mut Line, &[Cell<'_>]) -> io::Result<()>;

enum Cell<'a> {
    Null,
    Number(i64),
    Text(Cow<'a, str>),
    Hex(&'a [u8]),
    /// The schema of a decoded key or value. It follows the columns, and only in JSON, for `corelane produce`.
    Schema(Part, Value),
}

/// A line of an export. Escapes can make it six times as long as its record, so each write checks the limit.
struct Line {
    bytes: Vec<u8>,
    bytes_max: usize,
}

impl Write for Line {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.bytes.len() + bytes.len() > self.bytes_max {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) async fn bytes(context: Context) -> Result<Response> {
    let input = &context.input;
    let part = Part::ALL.into_iter().find(|part| part.name() == input.get("part"));
    let part = part.ok_or_else(|| input.unknown("part", "key, value"))?;
    let (partition, offset) = (input.number("partition")?, input.number("offset")?);
    let mut reader = Reader::new(&context).await?;
    let batch = reader.batch_at(partition, offset).await?;
    let bytes = batch.records().next().and_then(|(_, _, record)| part.of(record));
    let bytes = bytes.ok_or_else(|| Failure::not_found(format!("The {} is null.", part.name())))?;
    let suffix = format!("-{partition}-{offset}-{}.bin", part.name());
    Ok(attachment(&reader.topic.name, &suffix, "application/octet-stream", bytes.to_vec()))
}

/// Exports the records that the field `records` names as lines of `partition:offset`, in that order. The browser joins
/// several such pieces into one file.
pub(super) async fn records(context: Context) -> Result<Response> {
    let input = &context.input;
    let (write, suffix, content_type): (WriteLine, _, _) = match input.get("format") {
        "csv" => (csv_line, ".csv", "text/csv; charset=utf-8"),
        "jsonl" => (json_line, ".jsonl", "application/jsonl"),
        _ => return Err(input.unknown("format", "csv, jsonl")),
    };
    let mut lines = lines(&context, write).await?;
    let count = [(COUNT_HEADER, lines.len().to_string())];
    if suffix == ".csv" && !input.has("continues") {
        // Without the byte order mark, Excel does not read the file as UTF-8.
        lines.insert(0, format!("\u{feff}{}\r\n", COLUMNS.join(",")).into());
    }
    Ok((count, attachment(&input.name("topic")?, suffix, content_type, lines.concat())).into_response())
}

/// Reads the records in the order of their logs, so that neighbours share a fetch. Deleted ones are left out.
async fn lines(context: &Context, write: WriteLine) -> Result<Vec<Vec<u8>>> {
    let mut wanted = BTreeMap::<(i32, i64), usize>::new();
    for (index, line) in context.input.lines("records")?.into_iter().enumerate() {
        let position = line.split_once(':').and_then(|(left, right)| left.parse().ok().zip(right.parse().ok()));
        wanted.insert(position.ok_or_else(|| Failure::invalid("Name each record as partition:offset."))?, index);
    }
    let decodings = Decoding::read(&context.input)?;
    let (mut reader, mut decoder) = (Reader::new(context).await?, Decoder::new(context));
    let (mut lines, mut bytes_left) = (BTreeMap::new(), EXPORT_BYTES_MAX);
    while let Some((&(partition, first), _)) = wanted.first_key_value() {
        let fetched = reader.fetch(partition, first).await?;
        if reader.is_withheld {
            return Err(Reader::withheld(partition, first));
        }
        for (batch, _) in fetched.batches {
            let (base, last) = (batch.header().base_offset().0, batch.header().last_offset().0);
            if wanted.range((partition, base)..).next().is_none_or(|(next, _)| *next > (partition, last)) {
                continue;
            }
            for (offset, time, record) in reader.open(partition, batch, first)?.records() {
                let Some(index) = wanted.remove(&(partition, offset.0)) else { continue };
                reader.share_thread().await;
                let parts = decoder.decode_both(record, decodings).await;
                let mut line = Line { bytes: Vec::new(), bytes_max: bytes_left };
                write(&mut line, &cells(partition, offset.0, time.0, &parts, record, bytes_left))
                    .map_err(|_| too_large())?;
                bytes_left -= line.bytes.len();
                lines.insert(index, line.bytes);
            }
        }
        while let Some(passed) = wanted.first_entry().filter(|it| *it.key() < (partition, fetched.next)) {
            passed.remove();
        }
    }
    Ok(lines.into_values().collect())
}

fn too_large() -> Failure {
    let size = Size(Some(EXPORT_BYTES_MAX as i64));
    Failure::invalid(format!("An export may have {size}. Narrow the query, or use `corelane consume`."))
}

fn cells<'a>(
    partition: i32,
    offset: i64,
    time: i64,
    parts: &'a [Content<'_>],
    record: Record<'_>,
    bytes_left: usize,
) -> Vec<Cell<'a>> {
    let mut cells = vec![Cell::Number(partition.into()), Cell::Number(offset), Cell::Text(format::time(time).into())];
    for content in parts {
        let text = |bytes| content.text().map_or(Cell::Hex(bytes), |text| Cell::Text(text.into()));
        cells.push(content.readable().map_or(Cell::Null, text));
        cells.push(Cell::Text(match content.label() {
            "" | "empty" => "text".into(),
            label => label.into(),
        }));
    }
    // Headers that are cut here do not fit the line either.
    cells.push(Cell::Text(headers::print(record.headers, bytes_left).into()));
    for (part, content) in Part::ALL.into_iter().zip(parts) {
        cells.extend(content.decoded.as_ref().map(|decoded| {
            let schema = match decoded.id {
                SchemaId::Id(id) => json!({ "id": id, "message": decoded.message }),
                guid @ SchemaId::Guid(_) => json!({ "guid": guid.to_string(), "message": decoded.message }),
            };
            Cell::Schema(part, schema)
        }));
    }
    cells
}

fn json_line(line: &mut Line, cells: &[Cell<'_>]) -> io::Result<()> {
    for (index, cell) in cells.iter().enumerate() {
        line.write_all(if index == 0 { b"{" } else { b"," })?;
        if let Some(name) = COLUMNS.get(index) {
            write!(line, "\"{name}\":")?;
        }
        match cell {
            Cell::Schema(part, schema) => write!(line, "\"{}_schema\":{schema}", part.name())?,
            Cell::Null => write!(line, "null")?,
            Cell::Number(number) => write!(line, "{number}")?,
            Cell::Text(text) => serde_json::to_writer(&mut *line, text)?,
            Cell::Hex(bytes) => quoted_hex(line, bytes)?,
        }
    }
    writeln!(line, "}}")
}

fn csv_line(line: &mut Line, cells: &[Cell<'_>]) -> io::Result<()> {
    for (index, cell) in cells.iter().take(COLUMNS.len()).enumerate() {
        line.write_all(if index == 0 { b"" } else { b"," })?;
        match cell {
            Cell::Null | Cell::Schema(..) => {}
            Cell::Number(number) => write!(line, "{number}")?,
            Cell::Text(text) => csv_text(line, text)?,
            Cell::Hex(bytes) => quoted_hex(line, bytes)?,
        }
    }
    line.write_all(b"\r\n")
}

fn quoted_hex(line: &mut Line, bytes: &[u8]) -> io::Result<()> {
    const PIECE_BYTES: usize = 4096;
    line.write_all(b"\"")?;
    bytes.chunks(PIECE_BYTES).try_for_each(|piece| line.write_all(hex(piece).as_bytes()))?;
    line.write_all(b"\"")
}

/// Quotes by RFC 4180. Spreadsheets run formulas even in quotes, so an apostrophe marks such a cell as text.
///
/// A spreadsheet that splits at semicolons or tabs does not see our quotes. It begins a cell after each of these and
/// after each line break, and takes a quote there for the cell's own.
fn csv_text(line: &mut Line, text: &str) -> io::Result<()> {
    const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];
    let is_blank = |character: char| character.is_whitespace() && !character.is_control();
    line.write_all(b"\"")?;
    for (index, piece) in text.split_inclusive([';', '\t', '\r', '\n']).enumerate() {
        let is_formula = if index == 0 {
            piece
                .trim_start_matches(is_blank)
                .starts_with(|first| FORMULA_STARTS.contains(&first) || is_invisible(first))
        } else {
            piece
                .trim_start_matches(|first| is_blank(first) || is_invisible(first) || first == '"')
                .starts_with(FORMULA_STARTS)
        };
        line.write_all(if is_formula { b"'" } else { b"" })?;
        for part in piece.split_inclusive('"') {
            line.write_all(part.as_bytes())?;
            line.write_all(if part.ends_with('"') { b"\"" } else { b"" })?;
        }
    }
    line.write_all(b"\"")
}

fn attachment(topic: &Text, suffix: &str, content_type: &str, body: Vec<u8>) -> Response {
    let disposition = format!("attachment; filename=\"{}{suffix}\"", topic.url());
    ([(CONTENT_TYPE, content_type), (CONTENT_DISPOSITION, disposition.as_str())], body).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quoted(text: &str) -> String {
        let mut line = Line { bytes: Vec::new(), bytes_max: usize::MAX };
        csv_text(&mut line, text).unwrap();
        String::from_utf8(line.bytes).unwrap()
    }

    #[test]
    fn no_cell_is_a_formula() {
        for text in ["=1", "+1", "-1", "@a", "\0=1", "  =1", "\u{feff}=1", "＝1"] {
            assert_eq!(quoted(text), format!("\"'{text}\""));
            for separator in [';', '\t', '\r', '\n'] {
                assert_eq!(quoted(&format!("x{separator}{text};")), format!("\"x{separator}'{text};\""));
            }
        }
        assert_eq!(quoted("\t=1"), "\"'\t'=1\"");
        assert_eq!(quoted("x;\"=1"), "\"x;'\"\"=1\"");
        assert_eq!(quoted("a\",=1;b\r\n\tc"), "\"a\"\",=1;b\r\n\tc\"");
    }

    #[test]
    fn a_line_never_grows_beyond_its_room() {
        for write in [csv_line, json_line] {
            for cell in [Cell::Text("\"\u{1}".repeat(400).into()), Cell::Hex(&[0xff; 800])] {
                let mut line = Line { bytes: Vec::new(), bytes_max: 1_000 };
                assert!(write(&mut line, &[cell]).is_err());
                assert!(line.bytes.len() <= 1_000);
            }
        }
    }
}
