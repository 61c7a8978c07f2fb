//! Rewrites a pattern of `java.util.regex` for the `regex` crate, in one pass.
//!
//! Nothing is passed through unread: every character, class and flag is spelled out, so none takes the crate's meaning.
//! A construct is refused if the crate cannot match it as Java does. So is one that means something else in the crate's
//! own syntax, such as `[[:alpha:]]`, because its author may have meant either.

use std::fmt::Write as _;

use crate::limits::JAVA_PATTERN_NESTING_MAX;
use crate::pattern::{PatternError, without_quotes};

/// In Java, `.` does not match these, and `$` also matches before a last one.
pub(super) const LINE_ENDS: [char; 5] = ['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}'];

/// A last alternative that never matches. Without it, the crate turns `.*a|.*b` into `.*[ab]`, which prefers another
/// match.
const NO_MATCH: &str = "|[a&&b]";

/// The classes of `\p{…}` that have only ASCII.
const POSIX_CLASSES: [&str; 13] = [
    "ASCII", "Alnum", "Alpha", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct", "Space", "Upper",
    "XDigit",
];

#[derive(Debug, Default)]
pub(super) struct Translation {
    pub(super) pattern: String,
    /// The capturing groups, from group 1 on.
    pub(super) groups: Vec<Group>,
    pub(super) anchors: Anchors,
}

#[derive(Debug)]
pub(super) struct Group {
    pub(super) name: Option<String>,
    /// It has no choice inside, and is repeated. Java has a shortcut for such loops.
    is_simple_loop: bool,
    /// It is inside a simple loop, or is one inside another loop. Java may then keep the text of a wrong repetition.
    pub(super) may_be_stale: bool,
}

/// The anchors of a pattern that are translated exactly only for some texts.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Anchors {
    pub(super) has_line_end: bool,
    pub(super) has_word_boundary: bool,
}

pub(super) fn translate(pattern: &str) -> Result<Translation, PatternError> {
    let unquoted = without_quotes(pattern);
    let mut reader = Reader { rest: &unquoted, flags: Flags::default(), depth: 0, output: Translation::default() };
    reader.alternatives()?;
    if reader.rest.is_empty() { Ok(reader.output) } else { Err(syntax("unopened group")) }
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    dot_matches_all: bool,
}

/// The possible matches of a part of a pattern.
#[derive(Clone, Copy)]
struct Shape {
    may_be_empty: bool,
    has_choice: bool,
}

const CHARACTER: Shape = Shape { may_be_empty: false, has_choice: false };
const NOTHING: Shape = Shape { may_be_empty: true, has_choice: false };

enum Item {
    Character(char),
    /// In the crate's syntax.
    Class(String),
}

struct Reader<'a> {
    rest: &'a str,
    flags: Flags,
    depth: usize,
    output: Translation,
}

impl<'a> Reader<'a> {
    fn alternatives(&mut self) -> Result<Shape, PatternError> {
        let mut shape = self.sequence()?;
        if self.rest.starts_with('|') {
            while self.take("|") {
                self.write("|");
                shape.may_be_empty |= self.sequence()?.may_be_empty;
            }
            self.write(NO_MATCH);
            shape.has_choice = true;
        }
        Ok(shape)
    }

    fn sequence(&mut self) -> Result<Shape, PatternError> {
        let mut shape = NOTHING;
        while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
            let groups_before = self.output.groups.len();
            let is_capture = self.is_at_capture();
            let Some(atom) = self.atom()? else { continue };
            let repeated = self.repetition(atom, groups_before, is_capture)?;
            shape.may_be_empty &= repeated.may_be_empty;
            shape.has_choice |= repeated.has_choice;
        }
        Ok(shape)
    }

    fn is_at_capture(&self) -> bool {
        self.rest.strip_prefix('(').is_some_and(|inner| !inner.starts_with('?') || inner.starts_with("?<"))
    }

    /// `None` for a change of flags.
    fn atom(&mut self) -> Result<Option<Shape>, PatternError> {
        if let Some(anchor) = self.anchor()? {
            self.write(anchor);
            return Ok(Some(NOTHING));
        }
        match self.next()? {
            '(' => return self.nested(Self::group),
            '[' => self.nested(Self::class)?,
            '.' if self.flags.dot_matches_all => self.write("(?s:.)"),
            '.' => self.write(&format!("[^{}]", String::from_iter(LINE_ENDS))),
            '*' | '+' | '?' | '{' => return Err(syntax("a repetition has nothing to repeat")),
            first => {
                let item = self.item(first)?;
                self.write("[");
                self.write_item(item)?;
                self.write("]");
            }
        }
        Ok(Some(CHARACTER))
    }

    fn anchor(&mut self) -> Result<Option<&'static str>, PatternError> {
        if self.take("^") || self.take(r"\A") {
            return Ok(Some(r"\A"));
        }
        if self.take("$") || self.take(r"\Z") {
            self.output.anchors.has_line_end = true;
            return Ok(Some(r"\z"));
        }
        for (java, anchor) in [(r"\b", r"(?-u:\b)"), (r"\B", r"(?-u:\B)")] {
            if self.take(java) {
                self.output.anchors.has_word_boundary = true;
                return if self.rest.starts_with('{') {
                    Err(unsupported(r"\b{…}", "remove it"))
                } else {
                    Ok(Some(anchor))
                };
            }
        }
        Ok(self.take(r"\z").then_some(r"\z"))
    }

    fn repetition(&mut self, atom: Shape, groups_before: usize, is_capture: bool) -> Result<Shape, PatternError> {
        let Some((min, max)) = self.counts()? else { return Ok(atom) };
        if self.take("+") {
            return Err(unsupported("a possessive repetition", "remove its +"));
        }
        // The two engines end such a loop at different points.
        if atom.may_be_empty && max.is_none_or(|max| max > 1) {
            return Err(unsupported("a repetition of what may be empty", "make it match at least one character"));
        }
        if (min, max) != (0, Some(1)) {
            let (own, inner) = self.output.groups[groups_before..].split_at_mut(usize::from(is_capture));
            own.iter_mut().for_each(|group| group.is_simple_loop = !atom.has_choice);
            inner.iter_mut().for_each(|group| group.may_be_stale |= !atom.has_choice || group.is_simple_loop);
        }
        let lazy = if self.take("?") { "?" } else { "" };
        self.write(&format!("{{{min},{}}}{lazy}", max.map(|max| max.to_string()).unwrap_or_default()));
        Ok(Shape { may_be_empty: atom.may_be_empty || min == 0, has_choice: atom.has_choice || max != Some(min) })
    }

    /// The least and the most repetitions, if a quantifier follows.
    fn counts(&mut self) -> Result<Option<(u32, Option<u32>)>, PatternError> {
        for (sign, counts) in [("?", (0, Some(1))), ("*", (0, None)), ("+", (1, None))] {
            if self.take(sign) {
                return Ok(Some(counts));
            }
        }
        if !self.take("{") {
            return Ok(None);
        }
        let counts = self.until('}')?;
        Ok(Some(match counts.split_once(',') {
            None => (number(counts, 10)?, Some(number(counts, 10)?)),
            Some((min, "")) => (number(min, 10)?, None),
            Some((min, max)) => (number(min, 10)?, Some(number(max, 10)?)),
        }))
    }

    fn group(&mut self) -> Result<Option<Shape>, PatternError> {
        if ["?=", "?!", "?<=", "?<!", "?>"].iter().any(|start| self.rest.starts_with(start)) {
            return Err(unsupported("look-around or an atomic group", "write the pattern without it"));
        }
        let outer_flags = self.flags;
        if self.take("?<") {
            let name = self.group_name()?;
            self.begin_capture(Some(name));
        } else if self.take("?") {
            if self.read_flags()? == ')' {
                return Ok(None);
            }
            self.write("(?:");
        } else {
            self.begin_capture(None);
        }
        let shape = self.alternatives()?;
        if !self.take(")") {
            return Err(syntax("unclosed group"));
        }
        self.write(")");
        self.flags = outer_flags;
        Ok(Some(shape))
    }

    fn group_name(&mut self) -> Result<&'a str, PatternError> {
        let name = self.until('>')?;
        let is_valid =
            name.starts_with(|c: char| c.is_ascii_alphabetic()) && name.chars().all(|c| c.is_ascii_alphanumeric());
        if is_valid { Ok(name) } else { Err(syntax("the name of a group may have only letters and digits")) }
    }

    /// The crate refuses a name that comes twice.
    fn begin_capture(&mut self, name: Option<&str>) {
        self.write(&name.map_or_else(|| "(".to_owned(), |name| format!("(?<{name}>")));
        self.output.groups.push(Group { name: name.map(str::to_owned), is_simple_loop: false, may_be_stale: false });
    }

    /// Returns the character that ends the flags.
    fn read_flags(&mut self) -> Result<char, PatternError> {
        let mut is_on = true;
        loop {
            match self.next()? {
                'i' => self.flags.ignores_case = is_on,
                's' => self.flags.dot_matches_all = is_on,
                '-' if is_on => is_on = false,
                end @ (':' | ')') => return Ok(end),
                other => return Err(unsupported(&format!("(?{other}"), "the flags are i and s")),
            }
        }
    }

    fn class(&mut self) -> Result<(), PatternError> {
        let start = if self.take("^") { "[^" } else { "[" };
        self.write(start);
        // A bracket at the start is a member.
        self.member()?;
        while !self.rest.starts_with(']') && !self.rest.starts_with("&&[") {
            self.member()?;
        }
        while self.take("&&[") {
            self.write("&&");
            self.inner_class()?;
        }
        self.write("]");
        if self.take("]") { Ok(()) } else { Err(odd_intersection()) }
    }

    fn inner_class(&mut self) -> Result<(), PatternError> {
        let name = self.rest.strip_prefix(':').map(|rest| rest.trim_start_matches('^'));
        if name.is_some_and(|name| name.trim_start_matches(|c: char| c.is_ascii_lowercase()).starts_with(":]")) {
            return Err(unsupported("[:name:]", r"Java reads it as single characters, so write \p{Alpha} or the like"));
        }
        self.nested(Self::class)
    }

    fn member(&mut self) -> Result<(), PatternError> {
        self.refuse_operators()?;
        if self.take("[") {
            return self.inner_class();
        }
        let first = self.next()?;
        let item = self.item(first)?;
        let is_range = self.rest.strip_prefix('-').is_some_and(|end| !end.starts_with(['[', ']']));
        let (&Item::Character(low), true) = (&item, is_range) else { return self.write_item(item) };
        self.refuse_operators()?;
        self.take("-");
        let first = self.next()?;
        match self.item(first)? {
            Item::Character(high) if low <= high => self.write_range(low, high),
            _ => Err(syntax("invalid range in a class")),
        }
    }

    fn refuse_operators(&self) -> Result<(), PatternError> {
        if self.rest.starts_with("--") || self.rest.starts_with("~~") {
            return Err(unsupported("-- or ~~ in a class", "escape the characters, or subtract with &&[^…]"));
        }
        if self.rest.starts_with("&&") { Err(odd_intersection()) } else { Ok(()) }
    }

    /// A character or an escape, which begins with `first`.
    fn item(&mut self, first: char) -> Result<Item, PatternError> {
        if first != '\\' {
            return Ok(Item::Character(first));
        }
        let escaped = self.next()?;
        let members = match escaped.to_ascii_lowercase() {
            'd' => "0-9".to_owned(),
            'h' => r"\t\x20\xA0\x{1680}\x{180E}\x{2000}-\x{200A}\x{202F}\x{205F}\x{3000}".to_owned(),
            's' => r"\t-\r\x20".to_owned(),
            'w' => "0-9A-Z_a-z".to_owned(),
            'p' => self.property()?,
            _ => return self.escaped_character(escaped).map(Item::Character),
        };
        Ok(Item::Class(format!("[{}{members}]", if escaped.is_ascii_uppercase() { "^" } else { "" })))
    }

    fn escaped_character(&mut self, escaped: char) -> Result<char, PatternError> {
        let digits = match escaped {
            'a' => "07",
            'e' => "1B",
            'f' => "0C",
            'n' => "0A",
            'r' => "0D",
            't' => "09",
            'x' if self.take("{") => self.until('}')?,
            'x' => self.bytes(2)?,
            'u' => self.bytes(4)?,
            '1'..='9' | 'k' => return Err(unsupported("a back-reference", "write the pattern without it")),
            '<' | '>' => {
                return Err(unsupported(r"\< or \>", r"write < or > for the character, and \b for a boundary"));
            }
            _ if escaped.is_ascii_alphanumeric() => {
                return Err(unsupported(&format!(r"\{escaped}"), r"write characters as \x{…}"));
            }
            _ => return Ok(escaped),
        };
        char::from_u32(number(digits, 16)?).ok_or_else(|| unsupported("a surrogate", r"write characters as \x{…}"))
    }

    fn property(&mut self) -> Result<String, PatternError> {
        let name = if self.take("{") { self.until('}')? } else { self.bytes(1)? };
        let bare = name.strip_prefix("Is").unwrap_or(name);
        if self.flags.ignores_case && ["Lower", "Upper", "Ll", "Lt", "Lu"].contains(&bare) {
            return Err(unsupported("a class of one case under (?i)", r"write \p{Alpha} or \p{L}"));
        }
        match bare.as_bytes() {
            _ if POSIX_CLASSES.contains(&name) => Ok(format!("[:{}:]", name.to_ascii_lowercase())),
            [b'L' | b'M' | b'N' | b'P' | b'S' | b'Z'] | [b'L' | b'M' | b'N' | b'P' | b'S' | b'Z', b'a'..=b'z'] => {
                Ok(format!(r"\p{{gc={bare}}}"))
            }
            letters if bare != name && letters.iter().all(u8::is_ascii_alphabetic) => Ok(format!(r"\p{{sc={bare}}}")),
            _ => {
                Err(unsupported(&format!(r"\p{{{name:.32}}}"), r"write a class like \p{Alnum}, \p{Lu} or \p{IsLatin}"))
            }
        }
    }

    fn write_item(&mut self, item: Item) -> Result<(), PatternError> {
        match item {
            Item::Character(only) => return self.write_range(only, only),
            Item::Class(class) => self.write(&class),
        }
        Ok(())
    }

    /// Java ignores the case of ASCII only.
    fn write_range(&mut self, low: char, high: char) -> Result<(), PatternError> {
        let mut write = |low: char, high: char| {
            let _ = write!(self.output.pattern, r"\x{{{:X}}}-\x{{{:X}}}", u32::from(low), u32::from(high));
        };
        write(low, high);
        if !self.flags.ignores_case {
            return Ok(());
        }
        if [low, high].iter().any(|end| !end.is_ascii() && (end.is_lowercase() || end.is_uppercase())) {
            return Err(unsupported("a letter beyond ASCII under (?i)", "Java keeps its case, so write (?-i:[äÄ])"));
        }
        if low <= 'Z' && high >= 'A' {
            write(low.max('A').to_ascii_lowercase(), high.min('Z').to_ascii_lowercase());
        }
        if low <= 'z' && high >= 'a' {
            write(low.max('a').to_ascii_uppercase(), high.min('z').to_ascii_uppercase());
        }
        Ok(())
    }

    fn nested<T>(&mut self, read: fn(&mut Self) -> Result<T, PatternError>) -> Result<T, PatternError> {
        if self.depth == JAVA_PATTERN_NESTING_MAX {
            return Err(unsupported("such a depth of groups and classes", "nest fewer"));
        }
        self.depth += 1;
        let outcome = read(self);
        self.depth -= 1;
        outcome
    }

    fn write(&mut self, text: &str) {
        self.output.pattern.push_str(text);
    }

    fn take(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    fn next(&mut self) -> Result<char, PatternError> {
        let mut chars = self.rest.chars();
        let next = chars.next().ok_or_else(incomplete)?;
        self.rest = chars.as_str();
        Ok(next)
    }

    fn bytes(&mut self, count: usize) -> Result<&'a str, PatternError> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or_else(incomplete)?;
        self.rest = rest;
        Ok(taken)
    }

    fn until(&mut self, end: char) -> Result<&'a str, PatternError> {
        let (taken, rest) = self.rest.split_once(end).ok_or_else(incomplete)?;
        self.rest = rest;
        Ok(taken)
    }
}

fn number(digits: &str, radix: u32) -> Result<u32, PatternError> {
    u32::from_str_radix(digits, radix).ok().filter(|_| !digits.starts_with('+')).ok_or_else(|| syntax("invalid number"))
}

fn syntax(reason: &str) -> PatternError {
    PatternError::Syntax(reason.to_owned())
}

fn incomplete() -> PatternError {
    syntax("a class, a group or an escape is incomplete")
}

/// Java's releases disagree about the other forms.
fn odd_intersection() -> PatternError {
    unsupported("this form of &&", "write [a-z&&[^x]]")
}

fn unsupported(construct: &str, remedy: &'static str) -> PatternError {
    PatternError::Unsupported { construct: construct.to_owned(), remedy }
}
