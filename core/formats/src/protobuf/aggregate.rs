//! The value of a Protobuf option as a tree. The parser delivers a value in braces only as a row of tokens.

use std::iter::{Peekable, from_fn};

use indexmap::IndexMap;

use crate::Equality;

pub(super) type Fields = IndexMap<String, Field>;

pub(super) enum Value {
    Scalar(String),
    Message(Fields),
}

#[derive(Default)]
pub(super) struct Field {
    pub values: Vec<Value>,
    /// It was written in brackets.
    is_list: bool,
}

impl Value {
    /// `None` if the tokens are not in Protobuf's text format. The scan in `source` has bounded their nesting.
    pub(super) fn parse(aggregate: &str) -> Option<Self> {
        Parser(tokens(aggregate).chain(["}"]).peekable()).message("}")
    }

    /// A text that does not depend on optional punctuation.
    pub(super) fn spell(&self, equality: Equality) -> String {
        let is_by_meaning = equality.is_normalized() || equality.is_for_descriptor();
        let fields = match self {
            Self::Scalar(text) => return text.strip_suffix(".0").filter(|_| is_by_meaning).unwrap_or(text).to_owned(),
            Self::Message(fields) => fields,
        };
        let mut spelled = Vec::new();
        for (name, field) in fields.iter().filter(|(_, field)| !is_by_meaning || !field.values.is_empty()) {
            let mut values: Vec<_> = field.values.iter().map(|value| value.spell(equality)).collect();
            // Decoding a descriptor loses the order of a map's entries.
            if equality.is_for_descriptor() && field.values.iter().all(Self::is_map_entry) {
                values.sort_unstable();
            }
            spelled.push(match &values[..] {
                [value] if is_by_meaning || !field.is_list => format!("{name}: {value}"),
                _ => format!("{name}: [{}]", values.join(", ")),
            });
        }
        if is_by_meaning {
            spelled.sort_unstable();
        }
        format!("{{{}}}", spelled.join(", "))
    }

    fn is_map_entry(&self) -> bool {
        matches!(self, Self::Message(fields) if fields.keys().all(|name| name == "key" || name == "value"))
    }
}

/// Adds `a.b = value` to the fields as `a { b: value }`.
pub(super) fn assign(fields: &mut Fields, path: &[String], value: Value) {
    let Some((name, rest)) = path.split_first() else { return };
    let values = &mut fields.entry(name.clone()).or_default().values;
    match values.last_mut() {
        _ if rest.is_empty() => values.push(value),
        Some(Value::Message(inner)) => assign(inner, rest, value),
        _ => {
            let mut inner = Fields::new();
            assign(&mut inner, rest, value);
            values.push(Value::Message(inner));
        }
    }
}

/// The parser puts one space between tokens, and every string into double quotes.
fn tokens(aggregate: &str) -> impl Iterator<Item = &str> {
    let (mut in_string, mut is_escaped) = (false, false);
    aggregate.split_terminator(move |letter| {
        in_string ^= letter == '"' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        letter == ' ' && !in_string
    })
}

struct Parser<I: Iterator>(Peekable<I>);

impl<'a, I: Iterator<Item = &'a str>> Parser<I> {
    fn eat(&mut self, token: &str) -> bool {
        self.0.next_if(|next| *next == token).is_some()
    }

    fn message(&mut self, end: &str) -> Option<Value> {
        let mut fields = Fields::new();
        while !self.eat(end) {
            let field = fields.entry(self.name()?).or_default();
            self.eat(":");
            if self.eat("[") {
                field.is_list = true;
                while !self.eat("]") {
                    field.values.push(self.value()?);
                    self.eat(",");
                }
            } else {
                field.values.push(self.value()?);
            }
            self.0.next_if(|next| matches!(*next, "," | ";"));
        }
        Some(Value::Message(fields))
    }

    fn name(&mut self) -> Option<String> {
        let is_extension = self.eat("[");
        let mut name = self.word()?.to_owned();
        while let Some(separator) = self.0.next_if(|next| matches!(*next, "." | "/")) {
            name.extend([separator, self.word()?]);
        }
        if is_extension { self.eat("]").then(|| format!("[{name}]")) } else { Some(name) }
    }

    fn value(&mut self) -> Option<Value> {
        if self.eat("{") {
            self.message("}")
        } else if self.eat("<") {
            self.message(">")
        } else if self.0.peek()?.starts_with('"') {
            let pieces = from_fn(|| self.0.next_if(|next| next.starts_with('"'))?.strip_prefix('"')?.strip_suffix('"'));
            Some(Value::Scalar(format!("\"{}\"", pieces.collect::<String>())))
        } else {
            let sign = if self.eat("-") { "-" } else { "" };
            Some(Value::Scalar(format!("{sign}{}", self.word()?)))
        }
    }

    /// An identifier or a number.
    fn word(&mut self) -> Option<&'a str> {
        self.0.next_if(|next| next.starts_with(|first: char| first.is_ascii_alphanumeric() || first == '_'))
    }
}
