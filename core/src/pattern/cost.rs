//! Refuses a pattern that would take long to compile.
//!
//! The regex engine bounds the size of the compiled pattern, but not the work of compiling it. Nearly all of that work
//! goes into large character classes: the engine builds each one, and visits each of its characters to ignore case.
//! Parsing alone takes linear time.

use std::convert::Infallible;

use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{self, Ast, ClassSetBinaryOp, ClassSetItem, Flag, Flags, Visitor};

use super::PatternError;
use crate::limits::{REQUEST_PATTERN_CLASSES_MAX, REQUEST_PATTERN_FOLDED_CLASSES_MAX};

/// A range of more characters is a large class.
const SMALL_RANGE_CHARS_MAX: usize = 256;

/// The number of characters that case folding may visit in a large class.
const ALL_CHARS: usize = char::MAX as usize + 1;

/// Checks the syntax of a pattern, and that it has few large classes.
pub(super) fn check(pattern: &str) -> Result<(), PatternError> {
    let tree = Parser::new().parse(pattern).map_err(|error| PatternError::Syntax(error.kind().to_string()))?;
    let Ok(Classes { large, folded_chars, ignores_case, .. }) = ast::visit(&tree, Classes::default());
    if ignores_case && folded_chars / ALL_CHARS > REQUEST_PATTERN_FOLDED_CLASSES_MAX {
        return Err(PatternError::TooManyFoldedClasses { count_max: REQUEST_PATTERN_FOLDED_CLASSES_MAX });
    }
    if !ignores_case && large > REQUEST_PATTERN_CLASSES_MAX {
        return Err(PatternError::TooManyClasses { count_max: REQUEST_PATTERN_CLASSES_MAX });
    }
    Ok(())
}

/// The classes of a pattern.
#[derive(Default)]
struct Classes {
    large: usize,
    /// Characters that are visited if case is ignored.
    folded_chars: usize,
    /// The number of nested classes and class operations around the current item. Each of them folds the item again.
    depth: usize,
    /// Some part of the pattern ignores case.
    ignores_case: bool,
}

impl Classes {
    fn note_class(&mut self, chars: usize) {
        self.large += usize::from(chars > SMALL_RANGE_CHARS_MAX);
        self.folded_chars += chars * (self.depth + 1);
    }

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
            Ast::ClassUnicode(_) | Ast::ClassPerl(_) => self.note_class(ALL_CHARS),
            Ast::Flags(set) => self.note_flags(&set.flags),
            Ast::Group(group) => group.flags().into_iter().for_each(|flags| self.note_flags(flags)),
            _ => {}
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), Infallible> {
        // The outermost class is negated after its case is folded, so only inner negations cost much.
        self.note_class(match item {
            ClassSetItem::Unicode(_) | ClassSetItem::Perl(_) => ALL_CHARS,
            ClassSetItem::Ascii(class) if class.negated => ALL_CHARS,
            ClassSetItem::Bracketed(class) if class.negated => ALL_CHARS,
            ClassSetItem::Range(range) => (range.end.c as usize).abs_diff(range.start.c as usize),
            _ => 0,
        });
        self.depth += usize::from(matches!(item, ClassSetItem::Bracketed(_)));
        Ok(())
    }

    fn visit_class_set_item_post(&mut self, item: &ClassSetItem) -> Result<(), Infallible> {
        self.depth -= usize::from(matches!(item, ClassSetItem::Bracketed(_)));
        Ok(())
    }

    fn visit_class_set_binary_op_pre(&mut self, _: &ClassSetBinaryOp) -> Result<(), Infallible> {
        self.depth += 1;
        Ok(())
    }

    fn visit_class_set_binary_op_post(&mut self, _: &ClassSetBinaryOp) -> Result<(), Infallible> {
        self.depth -= 1;
        Ok(())
    }
}
