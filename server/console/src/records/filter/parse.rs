//! Reads a filter. `not` binds more tightly than `and`, and `and` more tightly than `or`.

use std::cmp::Ordering;
use std::str::FromStr;

use super::{Condition, Filter, Needle, Number, Operand, Part, Step, Test, times};
use crate::failure::{Failure, Result};
use crate::limits::search::{FILTER_BYTES_MAX, FILTER_TERMS_MAX};
use crate::text::shortened;

/// Bytes of the filter that an error quotes.
const QUOTED_BYTES: usize = 24;

impl FromStr for Filter {
    type Err = Failure;

    fn from_str(text: &str) -> Result<Self> {
        if text.len() > FILTER_BYTES_MAX {
            return Err(Failure::invalid(format!("A filter may have {FILTER_BYTES_MAX} bytes. Shorten it.")));
        }
        let mut parser = Parser { text, rest: text, terms: 0 };
        let filter = parser.any()?;
        if !parser.rest.is_empty() {
            return Err(parser.expected("\"and\" or \"or\". Put a text with spaces or signs in quotes"));
        }
        Ok(filter)
    }
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    terms: usize,
}

impl<'a> Parser<'a> {
    fn any(&mut self) -> Result<Filter> {
        let mut filters = vec![self.all()?];
        while self.keyword("or") || self.sign("||") {
            filters.push(self.all()?);
        }
        Ok(Filter::Any(filters))
    }

    fn all(&mut self) -> Result<Filter> {
        let mut filters = vec![self.term()?];
        while self.keyword("and") || self.sign("&&") {
            filters.push(self.term()?);
        }
        Ok(Filter::All(filters))
    }

    fn term(&mut self) -> Result<Filter> {
        self.count_term()?;
        if self.keyword("not") {
            return Ok(Filter::Not(Box::new(self.term()?)));
        }
        if self.sign("(") {
            let filter = self.any()?;
            return if self.sign(")") { Ok(filter) } else { Err(self.expected("\"and\", \"or\" or \")\"")) };
        }
        let part = Part::ALL.into_iter().find(|part| self.keyword(part.name()));
        if part.is_none() && !self.keyword("headers") && !self.keyword("header") {
            return Err(self.expected("a field that begins with key, value or headers, such as value.city"));
        }
        let path = self.path()?;
        if part.is_none() && !matches!(path.first(), Some(Step::Member(_))) {
            return Err(self.expected("the name of a header, as in headers.source"));
        }
        Ok(Filter::Condition(Condition { part, path, test: self.test()? }))
    }

    fn path(&mut self) -> Result<Vec<Step>> {
        let mut path = Vec::new();
        loop {
            if self.sign(".") {
                let name = self.quoted()?.or_else(|| self.word(is_in_name).map(String::from));
                path.push(Step::Member(name.ok_or_else(|| self.expected("a name after the dot"))?));
            } else if self.sign("[") {
                path.push(self.subscript()?);
                if !self.sign("]") {
                    return Err(self.expected("\"]\""));
                }
            } else {
                return Ok(path);
            }
            self.count_term()?;
        }
    }

    fn subscript(&mut self) -> Result<Step> {
        if self.sign("*") {
            return Ok(Step::AnyElement);
        }
        if let Some(name) = self.quoted()? {
            return Ok(Step::Member(name));
        }
        let failure = self.expected("an index from 0 on, * or a name in quotes");
        self.word(is_in_name).and_then(|digits| digits.parse().ok()).map(Step::Index).ok_or(failure)
    }

    fn test(&mut self) -> Result<Test> {
        if self.keyword("exists") {
            return Ok(Test::Exists);
        }
        if self.keyword("contains") {
            return Ok(Test::Contains(Needle::new(&self.value()?.0)));
        }
        let accepts = match ["==", "=", "!=", "<=", "<", ">=", ">"].into_iter().find(|sign| self.sign(sign)) {
            Some("==" | "=") => return Ok(Test::Equals(self.operand()?)),
            Some("!=") => return Ok(Test::Differs(self.operand()?)),
            Some("<=") => Ordering::is_le,
            Some("<") => Ordering::is_lt,
            Some(">=") => Ordering::is_ge,
            Some(_) => Ordering::is_gt,
            None => return Err(self.expected("=, !=, <, <=, >, >=, contains or exists")),
        };
        self.rest = self.rest.trim_start();
        let is_quoted = self.rest.starts_with(['"', '\'']);
        let failure = self.expected("a number such as 0.5, a time such as 2026-01-31T14:05, or a text in quotes");
        match self.operand()? {
            // A mistyped number or date must not pass for a text.
            Operand::Null | Operand::Text(_) if !is_quoted => Err(failure),
            operand => Ok(Test::Order(accepts, operand)),
        }
    }

    fn operand(&mut self) -> Result<Operand> {
        let (text, is_quoted) = self.value()?;
        Ok(match Number::parse(&text) {
            Some(number) if !is_quoted => Operand::Number(number),
            _ if text == "null" && !is_quoted => Operand::Null,
            _ => times::parse(&text).map_or(Operand::Text(text), Operand::Time),
        })
    }

    /// The text, and whether it was in quotes.
    fn value(&mut self) -> Result<(String, bool)> {
        self.rest = self.rest.trim_start();
        if let Some(text) = self.quoted()? {
            return Ok((text, true));
        }
        let word = self.word(|character| is_in_name(character) || ".:+/".contains(character));
        Ok((word.ok_or_else(|| self.expected("a value, such as 42, Oslo or \"New York\""))?.to_owned(), false))
    }

    /// Double quotes have JSON's escapes. Single quotes have none.
    fn quoted(&mut self) -> Result<Option<String>> {
        let (text, rest) = if let Some(inner) = self.rest.strip_prefix('\'') {
            let (text, rest) = inner.split_once('\'').ok_or_else(|| self.expected("a closing quote"))?;
            (text.to_owned(), rest)
        } else if self.rest.starts_with('"') {
            let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
            match strings.next() {
                Some(Ok(text)) => (text, self.rest.split_at(strings.byte_offset()).1),
                Some(Err(error)) if error.is_eof() => return Err(self.expected("a closing quote")),
                _ => return Err(self.expected(r"a text with JSON's escapes. Write a backslash as \\")),
            }
        } else if self.rest.starts_with(['“', '”', '„', '‘', '’']) {
            return Err(self.expected("straight quotes, as in \"New York\""));
        } else {
            return Ok(None);
        };
        self.rest = rest;
        Ok(Some(text))
    }

    fn word(&mut self, belongs: fn(char) -> bool) -> Option<&'a str> {
        let (word, rest) = self.rest.split_at(self.rest.len() - self.rest.trim_start_matches(belongs).len());
        self.rest = rest;
        (!word.is_empty()).then_some(word)
    }

    fn keyword(&mut self, keyword: &str) -> bool {
        let start = self.rest.trim_start();
        self.rest = start;
        let is_there = self.word(is_in_name).is_some_and(|word| word.eq_ignore_ascii_case(keyword));
        if !is_there {
            self.rest = start;
        }
        is_there
    }

    fn sign(&mut self, sign: &str) -> bool {
        self.rest = self.rest.trim_start();
        self.rest.strip_prefix(sign).map(|rest| self.rest = rest).is_some()
    }

    fn count_term(&mut self) -> Result<()> {
        self.terms += 1;
        if self.terms > FILTER_TERMS_MAX {
            let terms = "conditions, steps of paths, parentheses and \"not\"";
            return Err(Failure::invalid(format!("A filter may have {FILTER_TERMS_MAX} {terms} in all. Shorten it.")));
        }
        Ok(())
    }

    fn expected(&self, wanted: &str) -> Failure {
        let position = self.text.chars().count() - self.rest.chars().count() + 1;
        Failure::invalid(match self.rest {
            "" => format!("Filter, at its end: expected {wanted}."),
            rest => format!("Filter, at character {position} ({}): expected {wanted}.", shortened(rest, QUOTED_BYTES)),
        })
    }
}

/// The words of many scripts have combining marks and joiners, which are not alphanumeric.
fn is_in_name(character: char) -> bool {
    character.is_alphanumeric() || unicode_ident::is_xid_continue(character) || "_-$@".contains(character)
}
