//! Reads the values of `--payload-file`.

use std::path::Path;

use corelane_core::limits::ARGUMENT_PATTERN_BYTES_MAX;
use corelane_core::pattern::java::Scanner;
use corelane_core::text_file::decode_unicode;

use super::dialect::Dialect;
use crate::support::failure::Failure;

pub(super) fn read_values(path: &Path, delimiter: &str, dialect: Dialect<'_>) -> Result<Vec<Vec<u8>>, Failure> {
    let name = path.display().to_string();
    let wrong = |why: String| Failure::new(format!("--payload-delimiter {delimiter}: {why}"));
    let scanner = Scanner::new(delimiter, ARGUMENT_PATTERN_BYTES_MAX)
        .map_err(|why| wrong(format!("it is no regular expression that works here: {why}")))?;
    // Java leaves `.` and `..` in the path, as `join` does.
    let directory = std::env::current_dir().unwrap_or_default();
    dialect.kafka_line(format!("Reading payloads from: {}", directory.join(path).display()))?;
    let bytes = std::fs::read(path).map_err(|error| Failure::from(error).during(&name))?;
    // Text in another encoding would be changed by decoding, so the records would differ from the file.
    let Some(text) = decode_unicode(&bytes).map_err(|error| Failure::from(error).during(&name))? else {
        return Err(Failure::new(format!("{name}: it is not UTF-8 text")).remedy("Save it as UTF-8."));
    };
    let tokens = scanner.tokens(&text).map_err(|why| wrong(format!("Java may split {name} otherwise: {why}")))?;
    let mut values: Vec<Vec<u8>> = tokens.into_iter().map(|it| it.as_bytes().to_vec()).collect();
    // Kafka's tool sends empty records for blank lines at the end.
    while !dialect.is_kafka() && values.last().is_some_and(Vec::is_empty) {
        values.pop();
    }
    if values.is_empty() {
        return Err(Failure::new(format!("{name}: it has no values")));
    }
    dialect.kafka_line(format!("Number of records read: {}", values.len()))?;
    Ok(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_needs_values_and_a_valid_delimiter() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("values");
        let read = |delimiter| read_values(&path, delimiter, Dialect::Corelane);
        std::fs::write(&path, "\none\n\nthree\n\n").unwrap();
        assert_eq!(read("\\n").unwrap(), [&b"one"[..], b"", b"three"]);
        assert!(read("(").unwrap_err().to_string().contains("--payload-delimiter (: "));
        std::fs::write(&path, "\n\n").unwrap();
        assert!(read("\\n").unwrap_err().to_string().contains("no values"));
    }
}
