//! The text of `sasl.jaas.config`: a login module and its options, as Java reads them.
//!
//! `org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret";`
//!
//! Kafka parses it with Java's `StreamTokenizer`. So `#` begins no comment, a quoted string ends at the end of its
//! line, and a bare word cannot begin like a number. Errors never quote the text, because it contains passwords.

mod file;

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

pub use file::{JaasFile, JaasFileError, JaasSection};

/// The login modules of the supported mechanisms.
pub const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
pub const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
pub const OAUTHBEARER_MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
pub const KERBEROS_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";

/// A login module and its options.
#[derive(Clone, PartialEq, Eq)]
pub struct JaasEntry {
    /// Name of its Java class.
    pub module: String,
    /// Its options. Their values may be passwords.
    pub options: BTreeMap<String, String>,
}

/// A syntax error in a JAAS entry. Options are numbered from 1.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JaasError {
    #[error("it is empty; name a login module")]
    Empty,
    #[error("it does not begin with the class of a login module")]
    MissingModule,
    #[error("the word `required` must follow the login module")]
    MissingFlag,
    #[error("it does not end with a semicolon")]
    MissingSemicolon,
    #[error("option {0} has no name; {FORM}")]
    MissingOptionName(usize),
    #[error("option {0} has no value; {FORM}")]
    MissingOptionValue(usize),
    #[error("text follows the first semicolon; a broker takes one login module")]
    TrailingText,
}

/// How an option is written, for errors.
const FORM: &str = "write each option as key=\"value\", and a quote in a value as \\\\\" in a properties file";
/// Words that may follow the module. They make no difference to a single module.
const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

impl JaasEntry {
    /// Reads the only entry of a text.
    ///
    /// # Errors
    /// The syntax is invalid.
    pub fn parse(text: &str) -> Result<Self, JaasError> {
        let mut tokens = Tokens::new(text, Syntax::Setting);
        let entry = Self::read(tokens.next().ok_or(JaasError::Empty)?, &mut tokens)?;
        if tokens.next().is_some() { Err(JaasError::TrailingText) } else { Ok(entry) }
    }

    /// The text that [`parse`](Self::parse) reads back. It contains the passwords.
    #[must_use]
    pub fn to_text(&self) -> String {
        let quote = |text: &str| {
            format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n").replace('\r', r"\r"))
        };
        let options = self.options.iter().map(|(name, value)| format!(" {}={}", quote(name), quote(value)));
        let is_bare =
            matches!(Tokens::new(&self.module, Syntax::Setting).next(), Some(Token::Text(word)) if word == self.module);
        let module = if is_bare { self.module.clone() } else { quote(&self.module) };
        format!("{module} required{};", options.collect::<String>())
    }

    /// Reads an entry from its first token to its semicolon.
    fn read(first: Token, tokens: &mut Tokens<'_>) -> Result<Self, JaasError> {
        let Token::Text(module) = first else { return Err(JaasError::MissingModule) };
        match tokens.next() {
            Some(Token::Text(flag)) if FLAGS.iter().any(|known| flag.eq_ignore_ascii_case(known)) => {}
            _ => return Err(JaasError::MissingFlag),
        }
        let mut options = BTreeMap::new();
        loop {
            let number = options.len() + 1;
            let key = match tokens.next() {
                Some(Token::Sign(';')) => break,
                None | Some(Token::Sign('}')) => return Err(JaasError::MissingSemicolon),
                Some(Token::Text(key)) => key,
                Some(_) => return Err(JaasError::MissingOptionName(number)),
            };
            match (tokens.next(), tokens.next()) {
                (Some(Token::Sign('=')), Some(Token::Text(value))) => drop(options.insert(key, value)),
                _ => return Err(JaasError::MissingOptionValue(number)),
            }
        }
        Ok(Self { module, options })
    }
}

#[derive(PartialEq, Eq)]
enum Token {
    /// A bare or quoted text.
    Text(String),
    /// A text that begins like a number, which Kafka does not take as a text.
    Number,
    /// Any other character.
    Sign(char),
}

/// The place of a JAAS text.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Syntax {
    Setting,
    /// A bare text may also have `*`.
    File,
}

struct Tokens<'a> {
    characters: Peekable<Chars<'a>>,
    syntax: Syntax,
    /// The line of the last token.
    line: u32,
}

/// Characters that a bare text may have. `/` ends it, since it begins a comment.
fn is_in_word(c: char, syntax: Syntax) -> bool {
    c.is_ascii_alphanumeric()
        || matches!(c, '.' | '-' | '_' | '$')
        || c >= '\u{a0}'
        || (syntax == Syntax::File && c == '*')
}

impl Iterator for Tokens<'_> {
    type Item = Token;

    fn next(&mut self) -> Option<Token> {
        loop {
            let first = self.characters.next()?;
            self.line += u32::from(first == '\n');
            return Some(match first {
                '\0'..=' ' => continue,
                '/' => {
                    self.skip_comment();
                    continue;
                }
                '"' | '\'' => Token::Text(self.quoted(first)),
                '0'..='9' | '.' | '-' => {
                    while self.characters.next_if(|c| c.is_ascii_digit() || *c == '.').is_some() {}
                    Token::Number
                }
                _ if is_in_word(first, self.syntax) => {
                    let mut text = String::from(first);
                    while let Some(c) = self.characters.next_if(|c| is_in_word(*c, self.syntax)) {
                        text.push(c);
                    }
                    Token::Text(text)
                }
                sign => Token::Sign(sign),
            });
        }
    }
}

impl<'a> Tokens<'a> {
    fn new(text: &'a str, syntax: Syntax) -> Self {
        Self { characters: text.chars().peekable(), syntax, line: 1 }
    }

    /// `/* … */`, or anything else behind a slash up to the end of the line.
    fn skip_comment(&mut self) {
        if self.characters.next_if_eq(&'*').is_none() {
            while self.characters.next_if(|c| !matches!(c, '\n' | '\r')).is_some() {}
            return;
        }
        let mut before = ' ';
        for c in self.characters.by_ref() {
            if before == '*' && c == '/' {
                return;
            }
            self.line += u32::from(c == '\n');
            before = c;
        }
    }

    /// The text up to the same quote, or to the end of the line.
    fn quoted(&mut self, quote: char) -> String {
        let mut text = String::new();
        while let Some(c) = self.characters.next_if(|c| !matches!(c, '\n' | '\r')) {
            match c {
                '\\' => text.extend(self.escaped()),
                c if c == quote => break,
                c => text.push(c),
            }
        }
        text
    }

    /// The character that is meant by those after a backslash.
    fn escaped(&mut self) -> Option<char> {
        Some(match self.characters.next()? {
            'a' => '\x07',
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            first @ '0'..='7' => {
                // Up to three octal digits, and no more than \377.
                let digits_max = if first <= '3' { 3 } else { 2 };
                let mut code = first.to_digit(8)?;
                for _ in 1..digits_max {
                    let Some(digit) = self.characters.next_if(|c| c.is_digit(8)) else { break };
                    code = code * 8 + digit.to_digit(8)?;
                }
                char::from_u32(code)?
            }
            other => other,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(text: &str) -> Result<Vec<(String, String)>, JaasError> {
        JaasEntry::parse(&format!("a.b.Module required {text}")).map(|entry| entry.options.into_iter().collect())
    }

    #[test]
    fn options_are_read_as_by_java() {
        for (text, expected) in [
            (";", &[][..]),
            ("username=\"admin\" password='s 1';", &[("password", "s 1"), ("username", "admin")]),
            ("user_bob='b \"2\"'\n\tuser_a=plain;", &[("user_a", "plain"), ("user_bob", "b \"2\"")]),
            ("user_eve=\"a\\\"b\";", &[("user_eve", "a\"b")]),
            ("\"user_a@b\" = \"x;y\" ;", &[("user_a@b", "x;y")]),
            ("a=\"1\" a=\"2\";", &[("a", "2")]),
            ("a=\"\\101\\60\\4011\\n\\q\\\\\";", &[("a", "A0 11\nq\\")]),
            ("/* user_x=\"1\" **/ a=b // c=d\n e=f;// end", &[("a", "b"), ("e", "f")]),
            ("a=b/c;\n d=e;", &[("a", "b"), ("d", "e")]),
            ("user_\u{e9}=\u{e9}1-$_.;", &[("user_\u{e9}", "\u{e9}1-$_.")]),
            ("a=\"#\";", &[("a", "#")]),
        ] {
            let expected: Vec<_> =
                expected.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
            assert_eq!(options(text), Ok(expected), "{text}");
        }
        let entry = JaasEntry::parse("Module OPTIONAL;").unwrap();
        assert_eq!((entry.module.as_str(), entry.options.len()), ("Module", 0));
    }

    #[test]
    fn a_module_that_is_no_bare_word_survives_as_text() {
        for module in ["", "1a", "a*", "a\\", "M required a=b; //"] {
            let entry = JaasEntry { module: module.to_owned(), options: BTreeMap::new() };
            assert!(JaasEntry::parse(&entry.to_text()) == Ok(entry), "{module}");
        }
    }

    #[test]
    fn what_java_refuses_is_refused_without_a_word_of_it() {
        for (text, expected) in [
            ("", "it is empty"),
            ("Secret", "the word `required`"),
            ("Secret user_a=\"Secret\";", "the word `required`"),
            ("M required user_a=\"Secret\"", "does not end with a semicolon"),
            ("M required user_a=\"Secret;", "does not end with a semicolon"),
            ("M required user_a=1Secret;", "option 1 has no value"),
            ("M required user_a=-Secret;", "option 1 has no value"),
            ("M required user_a=Secret!;", "option 2 has no name"),
            ("M required a=b user_a=\"Secret\"Secret\";", "option 3 has no value"),
            ("M required # comment\n;", "option 1 has no name"),
            ("M required user_a;", "option 1 has no value"),
            ("M required;M required;", "one login module"),
            ("=M required;", "does not begin with the class"),
        ] {
            let Err(error) = JaasEntry::parse(text) else { panic!("{text} is accepted") };
            let error = error.to_string();
            assert!(error.contains(expected) && !error.contains("Secret"), "{text}: {error}");
        }
    }
}
