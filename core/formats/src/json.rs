//! A JSON tree that keeps the order of members and the digits of numbers. Both are part of a schema's identity.
//!
//! `serde_json::Value` keeps them only with Cargo features that would change it for the whole workspace.

use std::fmt;

use indexmap::IndexMap;

use crate::Reference;
use crate::error::{Error, Result, bail, ensure};
use crate::limits::{DEPTH_MAX, JSON_VALUES_MAX, OUTPUT_BYTES_MAX, SCHEMA_VALUES_MAX};

pub(crate) type Members = IndexMap<String, Json>;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Json {
    Null,
    Bool(bool),
    Number(String),
    String(String),
    Array(Vec<Json>),
    Object(Box<Members>),
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Syntax {
    Strict,
    /// As Avro's Java library reads it: comments are skipped, and a repeated member replaces the earlier one.
    Lenient,
}

impl Json {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        Self::parse_counting(text, Syntax::Strict, &mut 0, JSON_VALUES_MAX)
    }

    /// A schema and its references, which share one limit.
    pub(crate) fn parse_schema(text: &str, references: &[Reference], syntax: Syntax) -> Result<(Self, Vec<Self>)> {
        let mut values = 0;
        let mut parse = |text| Self::parse_counting(text, syntax, &mut values, SCHEMA_VALUES_MAX);
        let document = parse(text)?;
        let others = references.iter().map(|it| parse(&it.text).map_err(|error| error.in_reference(&it.name)));
        Ok((document, others.collect::<Result<_>>()?))
    }

    fn parse_counting(text: &str, syntax: Syntax, values: &mut usize, values_max: usize) -> Result<Self> {
        let text = crate::without_bom(text);
        let mut parser = Parser { rest: text, syntax, values, values_max };
        parser.document().map_err(|error| {
            let read = &text[..text.len() - parser.rest.len()];
            let line = read.matches('\n').count() + 1;
            let column = read.chars().rev().take_while(|letter| *letter != '\n').count() + 1;
            let error = match parser.rest.get(..2) {
                Some("/*" | "//") if syntax == Syntax::Strict => Error::new("JSON has no comments; remove this one"),
                Some("/*") if after_comment(parser.rest).is_none() => Error::new("the comment is not closed"),
                _ => error,
            };
            Error::new(format!("invalid JSON at line {line}, column {column}: {error}"))
        })
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Self> {
        self.as_object()?.get(name)
    }

    pub(crate) fn as_object(&self) -> Option<&Members> {
        if let Self::Object(members) = self { Some(members) } else { None }
    }

    pub(crate) fn as_array(&self) -> Option<&[Self]> {
        if let Self::Array(items) = self { Some(items) } else { None }
    }

    pub(crate) fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    pub(crate) fn as_strings(&self) -> Option<Vec<&str>> {
        self.as_array()?.iter().map(Self::as_str).collect()
    }

    pub(crate) fn as_number<T: std::str::FromStr>(&self) -> Option<T> {
        if let Self::Number(digits) = self { digits.parse().ok() } else { None }
    }

    /// The length of a string or a number.
    pub(crate) fn text_bytes(&self) -> usize {
        if let Self::Number(text) | Self::String(text) = self { text.len() } else { 0 }
    }

    /// A few words for an error message.
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Null | Self::Bool(_) => self.to_string(),
            Self::Number(digits) => format!("{digits:.40}"),
            Self::String(text) => format!("the string \"{text:.40}\""),
            Self::Array(_) => "an array".to_owned(),
            Self::Object(_) => "an object".to_owned(),
        }
    }

    /// A copy with the members of all objects sorted by name.
    pub(crate) fn sorted(&self) -> Self {
        let mut copy = self.clone();
        copy.sort();
        copy
    }

    /// A text that is equal for values that JSON Schema calls equal, such as `1` and `1.0`.
    pub(crate) fn equality_key(&self) -> String {
        let mut copy = self.sorted();
        copy.rewrite_numbers(|digits| {
            let number = Decimal::parse(digits)?;
            Some(match number.scaled(0) {
                Some(integer) => integer.to_string(),
                None => format!("{}e{}", number.mantissa, number.exponent),
            })
        });
        copy.to_string()
    }

    pub(crate) fn sort(&mut self) {
        match self {
            Self::Array(items) => items.iter_mut().for_each(Self::sort),
            Self::Object(members) => {
                members.sort_unstable_keys();
                members.values_mut().for_each(Self::sort);
            }
            _ => {}
        }
    }

    /// A number for which `rewrite` returns `None` stays as it is.
    pub(crate) fn rewrite_numbers(&mut self, rewrite: fn(&str) -> Option<String>) {
        match self {
            Self::Number(digits) => *digits = rewrite(digits).unwrap_or_else(|| std::mem::take(digits)),
            Self::Array(items) => items.iter_mut().for_each(|item| item.rewrite_numbers(rewrite)),
            Self::Object(members) => members.values_mut().for_each(|value| value.rewrite_numbers(rewrite)),
            _ => {}
        }
    }

    pub(crate) fn pretty(&self) -> String {
        let mut out = String::new();
        self.write(&mut out, Some(0));
        out
    }

    fn write(&self, out: &mut String, level: Option<usize>) {
        let inner = level.map(|level| level + 1);
        match self {
            Self::Null => out.push_str("null"),
            Self::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Self::Number(digits) => out.push_str(digits),
            Self::String(text) => write_string(text, out),
            Self::Array(items) => {
                out.push('[');
                for (index, item) in items.iter().enumerate() {
                    separate(out, index > 0, inner);
                    item.write(out, inner);
                }
                separate(out, false, level.filter(|_| !items.is_empty()));
                out.push(']');
            }
            Self::Object(members) => {
                out.push('{');
                for (index, (name, value)) in members.iter().enumerate() {
                    separate(out, index > 0, inner);
                    write_string(name, out);
                    out.push_str(if level.is_some() { ": " } else { ":" });
                    value.write(out, inner);
                }
                separate(out, false, level.filter(|_| !members.is_empty()));
                out.push('}');
            }
        }
    }
}

fn separate(out: &mut String, comma: bool, level: Option<usize>) {
    out.extend(comma.then_some(','));
    // Indentation could make a deep document hundreds of times larger.
    if let Some(level) = level.filter(|_| out.len() < OUTPUT_BYTES_MAX) {
        out.push('\n');
        out.push_str(&"  ".repeat(level));
    }
}

pub(crate) fn write_string(text: &str, out: &mut String) {
    out.push_str(&serde_json::to_string(text).expect("every string has a JSON form"));
}

impl fmt::Display for Json {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = String::new();
        self.write(&mut out, None);
        formatter.write_str(&out)
    }
}

impl From<&str> for Json {
    fn from(text: &str) -> Self {
        Self::String(text.to_owned())
    }
}

/// The exact value of a JSON number with up to 38 significant digits. The mantissa has no trailing zeros.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Decimal {
    pub mantissa: i128,
    pub exponent: i64,
}

impl Decimal {
    pub(crate) fn parse(number: &str) -> Option<Self> {
        let (number, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let digits = [whole, fraction].concat();
        let digits = digits.trim_end_matches('0');
        if matches!(digits, "" | "-") {
            return Some(Self { mantissa: 0, exponent: 0 });
        }
        let exponent = i64::from(exponent.parse::<i32>().ok()?) + whole.len() as i64 - digits.len() as i64;
        Some(Self { mantissa: digits.parse().ok()?, exponent })
    }

    /// The number times ten to the power of `scale`, if that is an integer.
    pub(crate) fn scaled(self, scale: i64) -> Option<i128> {
        self.mantissa.checked_mul(10_i128.checked_pow(u32::try_from(self.exponent + scale).ok()?)?)
    }

    pub(crate) fn is_multiple_of(self, divisor: Self) -> bool {
        let shift = self.exponent - divisor.exponent;
        let mut rest = divisor.mantissa.unsigned_abs();
        // Each power of ten cancels a 2 and a 5 of the divisor.
        for prime in [2, 5] {
            for _ in 0..shift.min(i128::BITS.into()) {
                rest /= if rest.is_multiple_of(prime) { prime } else { 1 };
            }
        }
        self.mantissa == 0 || (shift >= 0 && self.mantissa.unsigned_abs().is_multiple_of(rest))
    }
}

/// The rest of a text that begins with a whole comment.
fn after_comment(text: &str) -> Option<&str> {
    match text.split_at_checked(2)? {
        ("//", rest) => Some(rest.trim_start_matches(|letter| letter != '\n' && letter != '\r')),
        ("/*", rest) => Some(rest.split_once("*/")?.1),
        _ => None,
    }
}

struct Parser<'a> {
    rest: &'a str,
    syntax: Syntax,
    values: &'a mut usize,
    values_max: usize,
}

impl Parser<'_> {
    fn document(&mut self) -> Result<Json> {
        let value = self.value(0)?;
        self.skip_space();
        ensure!(self.rest.is_empty(), "there is more text after the value");
        Ok(value)
    }

    fn skip_space(&mut self) {
        self.rest = self.rest.trim_ascii_start();
        while self.syntax == Syntax::Lenient
            && let Some(rest) = after_comment(self.rest)
        {
            self.rest = rest.trim_ascii_start();
        }
    }

    fn eat(&mut self, token: &str) -> bool {
        self.skip_space();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn value(&mut self, depth: usize) -> Result<Json> {
        ensure!(depth < DEPTH_MAX, "the nesting is deeper than the limit of {DEPTH_MAX} levels");
        *self.values += 1;
        ensure!(*self.values <= self.values_max, "there are more values than the limit of {}", self.values_max);
        if self.eat("[") {
            let mut items = Vec::new();
            while !self.eat("]") {
                ensure!(items.is_empty() || self.eat(","), "expected ',' or ']'");
                items.push(self.value(depth + 1)?);
            }
            Ok(Json::Array(items))
        } else if self.eat("{") {
            let mut members = Box::new(Members::new());
            while !self.eat("}") {
                ensure!(members.is_empty() || self.eat(","), "expected ',' or '}}'");
                let name = self.string()?;
                let is_allowed = self.syntax == Syntax::Lenient || !members.contains_key(&name);
                ensure!(is_allowed, "the member \"{name:.80}\" appears twice");
                ensure!(self.eat(":"), "expected ':'");
                members.insert(name, self.value(depth + 1)?);
            }
            Ok(Json::Object(members))
        } else {
            self.scalar()
        }
    }

    fn scalar(&mut self) -> Result<Json> {
        if self.rest.starts_with('"') {
            return self.string().map(Json::String);
        }
        let length = self.rest.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte)).count();
        let (word, rest) = self.rest.split_at(length);
        let value = match word {
            "null" => Json::Null,
            "true" | "false" => Json::Bool(word == "true"),
            _ if word.parse::<serde_json::Number>().is_ok() => Json::Number(word.to_owned()),
            _ => bail!("expected a value; strings need double quotes"),
        };
        self.rest = rest;
        Ok(value)
    }

    fn string(&mut self) -> Result<String> {
        self.skip_space();
        ensure!(self.rest.starts_with('"'), "expected a name in double quotes");
        let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
        let Some(Ok(text)) = strings.next() else {
            bail!("the string is not closed, or has a control character or an invalid escape")
        };
        self.rest = &self.rest[strings.byte_offset()..];
        Ok(text)
    }
}
