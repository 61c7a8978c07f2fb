//! A parser for Java's properties format, as in `server.properties`. Each setting keeps its line number for errors.

use super::broker::ConfigError;
use super::resolution::Resolution;
use std::fmt;
use std::sync::Arc;

/// Where a setting was given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingSource {
    /// A line of a file, counted from 1.
    File {
        /// The file as the user named it.
        path: Arc<str>,
        /// First line of the setting.
        line: u32,
    },
    /// `--override` on the command line.
    Override,
    /// Another argument of a command, by its name.
    Argument(&'static str),
    /// An environment variable, by its name.
    Environment(Arc<str>),
    /// A value that the program supplies when the user gave none.
    BuiltIn,
}

impl fmt::Display for SettingSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path, line } => write!(f, "{path}:{line}"),
            Self::Override => f.write_str("--override"),
            Self::Argument(name) => f.write_str(name),
            Self::Environment(variable) => f.write_str(variable),
            Self::BuiltIn => f.write_str("built in"),
        }
    }
}

/// One name and its value, as given.
#[derive(Clone, PartialEq, Eq)]
pub struct Setting {
    /// Name, not yet looked up.
    pub name: String,
    /// Value, not yet checked.
    pub value: String,
    pub location: SettingSource,
    /// Present if config providers have found placeholders in the value.
    pub resolution: Option<Arc<Resolution>>,
}

/// The value may be a password.
impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.name, self.location)
    }
}

impl Setting {
    /// A setting that the program supplies when the user gave none.
    #[must_use]
    pub fn built_in(name: &str, value: &str) -> Self {
        Self { name: name.to_owned(), value: value.to_owned(), location: SettingSource::BuiltIn, resolution: None }
    }
}

/// Parses the `key=value` of an `--override`.
///
/// # Errors
/// The text has no `=` or no name.
pub fn parse_override(text: &str) -> Result<Setting, ConfigError> {
    match text.split_once('=') {
        Some((name, value)) if !name.trim().is_empty() => Ok(Setting {
            name: name.trim().to_owned(),
            value: value.trim().to_owned(),
            location: SettingSource::Override,
            resolution: None,
        }),
        _ => Err(ConfigError::new(SettingSource::Override, format!("`{text}` is not of the form name=value"))),
    }
}

/// Parses the text of a properties file; `path` is only for errors.
///
/// The rules are Java's. A line ends with `\n`, `\r\n` or `\r`, and a trailing backslash continues it. Comments begin
/// with `#` or `!`. Name and value are separated by `=`, `:` or blanks. The escapes are `\t`, `\n`, `\r`, `\f`,
/// `\uXXXX`, and `\` before any other character.
///
/// # Errors
/// Every line that is malformed, or the first with a NUL character.
pub fn parse_properties(path: &str, text: &str) -> Result<Vec<Setting>, Vec<ConfigError>> {
    let path: Arc<str> = path.into();
    // Otherwise such text would pass for settings that nobody knows, and the defaults would apply.
    if let Some((line, _)) = (1..).zip(natural_lines(text)).find(|(_, line)| line.contains('\0')) {
        let why = "the line has NUL characters, as UTF-32 or added UTF-16 has them; save the whole file as UTF-8";
        return Err(vec![ConfigError::new(SettingSource::File { path, line }, why.to_owned())]);
    }
    let mut settings = Vec::new();
    let mut errors = Vec::new();
    for (line, logical) in logical_lines(text) {
        let location = SettingSource::File { path: path.clone(), line };
        match split_setting(&logical) {
            Ok((name, value)) => {
                settings.push(Setting { name, value: value.trim_end().to_owned(), location, resolution: None })
            }
            Err(error) => errors.push(ConfigError::new(location, error.to_string())),
        }
    }
    if errors.is_empty() { Ok(settings) } else { Err(errors) }
}

/// Blanks that may stand before a name and around its `=`.
const BLANKS: [char; 3] = [' ', '\t', '\x0c'];
/// Some editors put this at the start of a file. Concatenated files have it in the middle.
const BYTE_ORDER_MARK: char = '\u{feff}';

/// Lines with continuations joined, comments and blank lines left out, each with the number of its first line.
fn logical_lines(text: &str) -> Vec<(u32, String)> {
    let mut lines: Vec<(u32, String)> = Vec::new();
    let mut continued = false;
    for (number, natural) in (1u32..).zip(natural_lines(text)) {
        let content = natural.trim_start_matches(BYTE_ORDER_MARK).trim_start_matches(BLANKS);
        let begins = !continued || lines.last().is_some_and(|(_, line)| line.is_empty());
        if begins && (content.is_empty() || content.starts_with(['#', '!'])) {
            continued = false;
            continue;
        }
        let backslashes = content.bytes().rev().take_while(|&b| b == b'\\').count();
        let goes_on = backslashes % 2 == 1;
        let content = if goes_on { &content[..content.len() - 1] } else { content };
        match lines.last_mut() {
            Some((_, line)) if continued => line.push_str(content),
            _ => lines.push((number, content.to_owned())),
        }
        continued = goes_on;
    }
    lines.retain(|(_, line)| !line.is_empty());
    lines
}

/// Lines as they are in the file, which end with `\n`, `\r\n` or `\r`.
fn natural_lines(text: &str) -> impl Iterator<Item = &str> {
    text.split('\n').flat_map(|line| line.strip_suffix('\r').unwrap_or(line).split('\r'))
}

#[derive(Debug, thiserror::Error)]
enum SyntaxError {
    #[error("`{line}` has no name before the `=`")]
    MissingName { line: String },
    #[error("`\\u{digits}` is not `\\u` and four hexadecimal digits")]
    UnicodeEscape { digits: String },
    #[error("`{text}` has half of a surrogate pair")]
    LoneSurrogate { text: String },
}

fn split_setting(line: &str) -> Result<(String, String), SyntaxError> {
    let mut escaped = false;
    let mut end = line.len();
    for (i, c) in line.char_indices() {
        if !escaped && (matches!(c, '=' | ':') || BLANKS.contains(&c)) {
            end = i;
            break;
        }
        escaped = c == '\\' && !escaped;
    }
    let (name, rest) = line.split_at(end);
    let rest = rest.trim_start_matches(BLANKS);
    let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(BLANKS);
    let name = unescape(name)?;
    if name.is_empty() {
        return Err(SyntaxError::MissingName { line: line.to_owned() });
    }
    Ok((name, unescape(value)?))
}

fn unescape(text: &str) -> Result<String, SyntaxError> {
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    let mut characters = text.chars();
    let mut buffer = [0u16; 2];
    while let Some(c) = characters.next() {
        if c != '\\' {
            units.extend_from_slice(c.encode_utf16(&mut buffer));
            continue;
        }
        match characters.next() {
            Some('t') => units.push(u16::from(b'\t')),
            Some('n') => units.push(u16::from(b'\n')),
            Some('r') => units.push(u16::from(b'\r')),
            Some('f') => units.push(0x0c),
            Some('u') => {
                let digits: String = characters.by_ref().take(4).collect();
                let is_number = digits.len() == 4 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
                let unit = is_number.then(|| u16::from_str_radix(&digits, 16).ok()).flatten();
                units.push(unit.ok_or(SyntaxError::UnicodeEscape { digits })?);
            }
            Some(other) => units.extend_from_slice(other.encode_utf16(&mut buffer)),
            None => {}
        }
    }
    String::from_utf16(&units).map_err(|_| SyntaxError::LoneSurrogate { text: text.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text_file::{UnmarkedUtf16, decode_text};

    fn pairs(text: &str) -> Vec<(String, String)> {
        parse_properties("f", text).unwrap().into_iter().map(|s| (s.name, s.value)).collect()
    }

    #[test]
    fn separators_comments_continuations_and_escapes_are_javas() {
        let cases: &[(&str, &[(&str, &str)])] = &[
            ("a=b", &[("a", "b")]),
            ("a:b", &[("a", "b")]),
            ("a b", &[("a", "b")]),
            ("  a \t=  b c  ", &[("a", "b c")]),
            ("a==b", &[("a", "=b")]),
            ("a = :b", &[("a", ":b")]),
            ("a", &[("a", "")]),
            ("# a=b\n ! c=d\n\n\t\n", &[]),
            ("a=b#c", &[("a", "b#c")]),
            ("a=1\\\n   2,\\\n3\nb=4", &[("a", "12,3"), ("b", "4")]),
            ("a=1\\\\\nb=2", &[("a", "1\\"), ("b", "2")]),
            ("a=1\\\n# not a comment", &[("a", "1# not a comment")]),
            ("a\\=b=c", &[("a=b", "c")]),
            ("a\\ b=c\\td", &[("a b", "c\td")]),
            ("a=\\u0041\\u00e9", &[("a", "A\u{e9}")]),
            ("a=\\ud83d\\ude00", &[("a", "\u{1f600}")]),
            ("a=C:\\\\x", &[("a", "C:\\x")]),
            ("a=\\q", &[("a", "q")]),
            ("a=1\r\nb=2\r\n", &[("a", "1"), ("b", "2")]),
            ("a=1\\", &[("a", "1")]),
            ("a=1\rb=2\r\rc=3", &[("a", "1"), ("b", "2"), ("c", "3")]),
            ("a=1\\\r  2\r# b=3\rc=4\\\r\n5", &[("a", "12"), ("c", "45")]),
            ("\\\n# a=1\nb=2", &[("b", "2")]),
            ("a=1\\\n\nb=2", &[("a", "1"), ("b", "2")]),
            ("\u{feff}# a\n\u{feff}b=2", &[("b", "2")]),
        ];
        for (text, expected) in cases {
            let expected: Vec<_> = expected.iter().map(|(a, b)| ((*a).to_owned(), (*b).to_owned())).collect();
            assert_eq!(pairs(text), expected, "{text:?}");
        }
    }

    #[test]
    fn files_are_read_however_they_were_saved() {
        let text = "# Dur\u{e9}e\r\nlog.dirs=/donn\u{e9}es\r\na=1\n";
        let expected = [("log.dirs", "/donn\u{e9}es"), ("a", "1")].map(|(a, b)| (a.to_owned(), b.to_owned()));
        let utf16 = |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        let marked = |mark: &[u8], text: &[u8]| [mark, text].concat();
        for bytes in [
            text.as_bytes().to_vec(),
            marked(b"\xef\xbb\xbf", text.as_bytes()),
            text.chars().map(|c| u8::try_from(c).unwrap()).collect(),
            marked(b"\xff\xfe", &utf16(u16::to_le_bytes)),
            marked(b"\xfe\xff", &utf16(u16::to_be_bytes)),
        ] {
            assert_eq!(pairs(&decode_text(&bytes).unwrap()), expected, "{bytes:?}");
        }
        assert_eq!(decode_text(&utf16(u16::to_le_bytes)), Err(UnmarkedUtf16));
        assert_eq!(decode_text(&utf16(u16::to_be_bytes)), Err(UnmarkedUtf16));
        // GBK, and a UTF-16 file that was truncated in the middle of a character.
        assert_eq!(pairs(&decode_text(b"# \xb1\xa3\xc1\xf4\na=1").unwrap())[0], expected[1]);
        assert_eq!(decode_text(b"\xff\xfea\0=\0\n").unwrap(), "a=\u{fffd}");
        assert_eq!(decode_text(b"").unwrap(), "");
    }

    #[test]
    fn every_malformed_line_is_reported_with_its_location() {
        let errors = parse_properties("dir/server.properties", "a=1\n=2\nb=\\\n\\u12g4\n").unwrap_err();
        let texts: Vec<String> = errors.iter().map(ToString::to_string).collect();
        assert_eq!(texts.len(), 2);
        assert!(texts[0].starts_with("dir/server.properties:2: "), "{}", texts[0]);
        assert!(texts[1].starts_with("dir/server.properties:3: "), "{}", texts[1]);
    }

    #[test]
    fn an_override_needs_a_name_and_an_equals_sign() {
        let setting = parse_override("log.dirs = /x=y").unwrap();
        assert_eq!((setting.name.as_str(), setting.value.as_str()), ("log.dirs", "/x=y"));
        assert_eq!(
            parse_override("log.dirs").unwrap_err().to_string(),
            "--override: `log.dirs` is not of the form name=value"
        );
        assert!(parse_override("=x").is_err());
    }
}
