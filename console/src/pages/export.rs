//! Downloads: the listed records as CSV or JSON lines, and the bytes of one key or value.

use std::collections::BTreeMap;

use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use corelane_core::record::Record;
use serde_json::Value;

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::format::{self, Size};
use crate::limits::EXPORT_BYTES_MAX;
use crate::records::{Decoder, Part, Reader, headers};
use crate::text::{Text, is_invisible};

const COLUMNS: [&str; 8] = ["partition", "offset", "time", "key", "key_format", "value", "value_format", "headers"];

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

/// Exports the records that the field `records` names as lines of `partition:offset`, in that order.
pub(super) async fn records(context: Context) -> Result<Response> {
    let topic = context.input.name("topic")?;
    match context.input.get("format") {
        "csv" => {
            // Without the byte order mark, Excel does not read the file as UTF-8.
            let file = format!("\u{feff}{}\r\n{}", COLUMNS.join(","), lines(&context, csv_line).await?);
            Ok(attachment(&topic, ".csv", "text/csv; charset=utf-8", file.into()))
        }
        "jsonl" => Ok(attachment(&topic, ".jsonl", "application/jsonl", lines(&context, json_line).await?.into())),
        _ => Err(context.input.unknown("format", "csv, jsonl")),
    }
}

/// Reads the records in the order of their logs, so that neighbours share a fetch.
async fn lines(context: &Context, write: fn(&[Value]) -> String) -> Result<String> {
    let mut wanted = BTreeMap::<(i32, i64), usize>::new();
    for (index, line) in context.input.lines("records")?.into_iter().enumerate() {
        let position = line.split_once(':').and_then(|(left, right)| left.parse().ok().zip(right.parse().ok()));
        wanted.insert(position.ok_or_else(|| Failure::invalid("Name each record as partition:offset."))?, index);
    }
    let (mut reader, mut decoder) = (Reader::new(context).await?, Decoder::new(context));
    let (mut lines, mut bytes) = (BTreeMap::new(), 0);
    while let Some((&(partition, first), _)) = wanted.first_key_value() {
        for batch in reader.fetch(partition, first).await?.batches {
            let (base, last) = (batch.header().base_offset().0, batch.header().last_offset().0);
            if wanted.range((partition, base)..).next().is_none_or(|(next, _)| *next > (partition, last)) {
                continue;
            }
            for (offset, time, record) in reader.open(partition, batch, first)?.records() {
                let Some(index) = wanted.remove(&(partition, offset.0)) else { continue };
                reader.share_thread().await;
                let line = write(&cells(&mut decoder, partition, offset.0, time.0, record).await);
                bytes += line.len();
                if bytes > EXPORT_BYTES_MAX {
                    let size = Size(Some(EXPORT_BYTES_MAX as i64));
                    let message = format!("An export may have {size}. List fewer records, or use `corelane consume`.");
                    return Err(Failure::invalid(message));
                }
                lines.insert(index, line);
            }
        }
        if wanted.contains_key(&(partition, first)) {
            return Err(Reader::missing(partition, first));
        }
    }
    Ok(lines.into_values().collect())
}

async fn cells(decoder: &mut Decoder<'_>, partition: i32, offset: i64, time: i64, record: Record<'_>) -> Vec<Value> {
    let mut cells = vec![partition.into(), offset.into(), format::time(time).into()];
    for part in Part::ALL {
        let content = decoder.decode(part, record).await;
        cells.push(content.bytes.map(|_| content.text(EXPORT_BYTES_MAX)).into());
        cells.push(match content.label() {
            "" | "empty" => "text".into(),
            label => label.into(),
        });
    }
    cells.push(headers::print(record.headers, EXPORT_BYTES_MAX).into());
    cells
}

fn json_line(cells: &[Value]) -> String {
    let members: Vec<_> = COLUMNS.iter().zip(cells).map(|(name, value)| format!("\"{name}\":{value}")).collect();
    format!("{{{}}}\n", members.join(","))
}

fn csv_line(cells: &[Value]) -> String {
    let cells = cells.iter().map(|cell| match cell {
        Value::Null => String::new(),
        Value::String(text) => csv_text(text),
        number => number.to_string(),
    });
    format!("{}\r\n", cells.collect::<Vec<_>>().join(","))
}

/// Quotes by RFC 4180. Spreadsheets run formulas even in quotes, so an apostrophe marks such a cell as text.
fn csv_text(text: &str) -> String {
    let start = text.trim_start_matches(|character: char| character.is_whitespace() && !character.is_control());
    let is_formula = start.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']) || start.starts_with(is_invisible);
    format!("\"{}{}\"", if is_formula { "'" } else { "" }, text.replace('"', "\"\""))
}

fn attachment(topic: &Text, suffix: &str, content_type: &str, body: Vec<u8>) -> Response {
    let disposition = format!("attachment; filename=\"{}{suffix}\"", topic.url());
    ([(CONTENT_TYPE, content_type), (CONTENT_DISPOSITION, disposition.as_str())], body).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_is_a_formula() {
        for text in ["=1", "+1", "-1", "@a", "\t=1", "\r=1", "\n=1", "\0=1", "  =1", "\u{feff}=1", "＝1"] {
            assert_eq!(csv_text(text), format!("\"'{text}\""));
        }
        assert_eq!(csv_text("a\",=1"), "\"a\"\",=1\"");
    }
}
