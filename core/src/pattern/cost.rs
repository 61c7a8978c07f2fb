//! Refuses a pattern that would take long to compile.
//!
//! The engine bounds the size of the compiled pattern, but not the work before that. Nearly all of this work is in large classes
//! of characters: it builds each one, and to ignore case it visits each character in it. Parsing alone takes linear time.

use std::convert::Infallible;

use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{self, Ast, ClassSetBinaryOp, ClassSetItem, Flag, Flags, Visitor};

use crate::limits::{REQUEST_PATTERN_CLASSES_MAX, REQUEST_PATTERN_FOLDED_CLASSES_MAX};

/// A range of more characters is a large class.
const SMALL_RANGE_CHARS_MAX: u32 = 256;

/// Checks the syntax of a pattern, and that it has few large classes.
pub(super) fn check(pattern: &str) -> Result<(), String> {
    let tree = Parser::new().parse(pattern).map_err(|error| error.kind().to_string())?;
    let Ok(Classes { large, nested, ignores_case }) = ast::visit(&tree, Classes::default());
    let (count, count_max, remedy) = if ignores_case && large > 0 {
        // Each class around a large one folds it again.
        (large + nested, REQUEST_PATTERN_FOLDED_CLASSES_MAX, "use fewer, or do not ignore case")
    } else {
        (large, REQUEST_PATTERN_CLASSES_MAX, "use fewer")
    };
    if count > count_max {
        return Err(format!(r"it has more than {count_max} large classes of characters, such as \pL; {remedy}"));
    }
    Ok(())
}

/// The classes of a pattern.
#[derive(Default)]
struct Classes {
    large: usize,
    /// Classes inside of others, and operations on classes.
    nested: usize,
    /// Some part of the pattern ignores case.
    ignores_case: bool,
}

impl Classes {
    fn note_flags(&mut self, flags: &Flags) {
        self.ignores_case |= flags.flag_state(Flag::CaseInsensitive) == Some(true);
    }
}

impl Visitor for Classes {
    type Output = Self;
    type Err = Infallible;

    fn finish(self) -> Result<Self, Infallible> {
        Ok(self)
    }

    fn visit_pre(&mut self, tree: &Ast) -> Result<(), Infallible> {
        match tree {
            Ast::ClassUnicode(_) | Ast::ClassPerl(_) => self.large += 1,
            Ast::Flags(set) => self.note_flags(&set.flags),
            Ast::Group(group) => group.flags().into_iter().for_each(|flags| self.note_flags(flags)),
            _ => {}
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), Infallible> {
        self.nested += usize::from(matches!(item, ClassSetItem::Bracketed(_)));
        // The outermost class is negated after its case is folded, so only inner negations cost much.
        self.large += usize::from(match item {
            ClassSetItem::Unicode(_) | ClassSetItem::Perl(_) => true,
            ClassSetItem::Ascii(class) => class.negated,
            ClassSetItem::Bracketed(class) => class.negated,
            ClassSetItem::Range(range) => u32::from(range.end.c).abs_diff(range.start.c.into()) > SMALL_RANGE_CHARS_MAX,
            ClassSetItem::Empty(_) | ClassSetItem::Literal(_) | ClassSetItem::Union(_) => false,
        });
        Ok(())
    }

    fn visit_class_set_binary_op_pre(&mut self, _: &ClassSetBinaryOp) -> Result<(), Infallible> {
        self.nested += 1;
        Ok(())
    }
}
