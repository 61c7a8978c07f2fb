//! Parses `.proto` text, after a scan that bounds the parser's stack and memory.

use prost_reflect::prost_types::FileDescriptorProto;

use crate::error::{Error, Result, bail, ensure};
use crate::limits::{NAME_BYTES_MAX, PROTOBUF_DECLARATIONS_MAX, PROTOBUF_DEPTH_MAX, PROTOBUF_SHARED_OPTIONS_MAX};

pub(super) const NO_EDITIONS: &str = "Protobuf editions are not supported; use the syntax \"proto3\" or \"proto2\"";

/// `declarations` is a running count over all files of a schema.
pub(super) fn parse(name: &str, text: &str, declarations: &mut usize) -> Result<FileDescriptorProto> {
    let mut scanner = Scanner { rest: crate::without_bom(text), declarations: *declarations, ..Scanner::default() };
    scanner.run().map_err(|error| at_line(&scanner.out, usize::MAX, error))?;
    *declarations = scanner.declarations;
    let text = scanner.out;
    ensure!(!text.trim_start().starts_with("edition"), "{NO_EDITIONS}");
    let mut file = protox_parse::parse(name, &text)
        .map_err(|error| at_line(&text, error.span().map_or(usize::MAX, |span| span.start), error))?;
    file.source_code_info = None;
    Ok(file)
}

fn at_line(text: &str, position: usize, error: impl std::fmt::Display) -> Error {
    let line = text.bytes().take(position).filter(|byte| *byte == b'\n').count() + 1;
    Error::new(format!("invalid Protobuf in line {line}: {error}"))
}

/// Copies the text as ASCII without comments, so that the parser cannot read it differently. Lines keep their numbers.
#[derive(Default)]
struct Scanner<'a> {
    rest: &'a str,
    out: String,
    /// The closing brackets that are due.
    brackets: Vec<char>,
    declarations: usize,
    /// The bytes and the dots since the last punctuation that ends a name.
    name_bytes: usize,
    name_dots: usize,
    /// The commas of the current list.
    commas: usize,
}

impl Scanner<'_> {
    fn run(&mut self) -> Result<()> {
        while let Some(letter) = self.next() {
            match letter {
                '/' if self.rest.starts_with('/') => self.rest = self.rest.trim_start_matches(|letter| letter != '\n'),
                '/' if self.rest.starts_with('*') => {
                    let Some((comment, rest)) = self.rest[1..].split_once("*/") else {
                        bail!("a comment is not closed")
                    };
                    self.out.push(' ');
                    self.out.extend(comment.matches('\n'));
                    self.rest = rest;
                }
                '"' | '\'' => self.string(letter)?,
                '\n' => self.out.push('\n'),
                _ if letter.is_ascii_whitespace() => self.out.push(' '),
                _ => self.symbol(letter)?,
            }
        }
        self.brackets.last().map_or(Ok(()), |bracket| Err(Error::new(format!("a '{bracket}' is missing"))))
    }

    fn next(&mut self) -> Option<char> {
        let letter = self.rest.chars().next()?;
        self.rest = &self.rest[letter.len_utf8()..];
        Some(letter)
    }

    fn symbol(&mut self, letter: char) -> Result<()> {
        match letter {
            '{' => self.brackets.push('}'),
            ',' => self.commas += 1,
            ';' | '=' | ':' => self.commas = 0,
            '[' if self.commas >= PROTOBUF_SHARED_OPTIONS_MAX => {
                bail!("more ranges share these options than the limit of {PROTOBUF_SHARED_OPTIONS_MAX}; split the list")
            }
            '[' => self.brackets.push(']'),
            '<' => self.brackets.push('>'),
            '}' | ']' | '>' => ensure!(self.brackets.pop() == Some(letter), "this '{letter}' closes nothing"),
            '.' => self.name_dots += 1,
            _ => ensure!(letter.is_ascii_alphanumeric() || "_()+-/".contains(letter), "unexpected {letter:?}"),
        }
        self.out.push(letter);
        self.name_bytes += 1;
        self.declarations += usize::from(";,{<".contains(letter));
        if ";,{<=:".contains(letter) {
            (self.name_bytes, self.name_dots) = (0, 0);
        }
        ensure!(self.name_bytes <= 2 * NAME_BYTES_MAX, "a name exceeds the limit of {NAME_BYTES_MAX} bytes");
        check_size(self.brackets.len().max(self.name_dots), self.declarations)
    }

    fn string(&mut self, quote: char) -> Result<()> {
        self.out.push(quote);
        let mut is_escaped = false;
        loop {
            match self.next() {
                None | Some('\n') => bail!("a string is not closed"),
                Some(letter @ ' '..='~') => {
                    self.out.push(letter);
                    if letter == quote && !is_escaped {
                        return Ok(());
                    }
                    is_escaped = letter == '\\' && !is_escaped;
                }
                Some(_) if is_escaped => bail!("a string has an invalid escape"),
                Some(letter) => self.out.push_str(&format!("\\U{:08x}", u32::from(letter))),
            }
        }
    }
}

pub(super) fn check_size(depth: usize, declarations: usize) -> Result<()> {
    ensure!(depth <= PROTOBUF_DEPTH_MAX, "the nesting is deeper than the limit of {PROTOBUF_DEPTH_MAX} levels");
    ensure!(
        declarations <= PROTOBUF_DECLARATIONS_MAX,
        "there are more declarations than the limit of {PROTOBUF_DECLARATIONS_MAX}"
    );
    Ok(())
}
