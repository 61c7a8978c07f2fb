//! Measures the work of building a pattern's character classes, which the regex engine does not bound. To ignore case,
//! it visits each character of a class, and does so again for each class around it.

use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{self, Ast, ClassSetBinaryOp, ClassSetItem, ClassUnicode, Flag, Visitor};
use regex_syntax::hir::translate::Translator;
use regex_syntax::hir::{Class, Hir, HirKind};

use crate::error::{Error, Result};
use crate::limits::Budget;

pub(super) const ALL_CHARS: usize = char::MAX as usize + 1;

/// For a class such as `\pL`, which has hundreds of ranges.
const UNICODE_CLASS_STEPS: usize = 500;

/// Charges for the classes, and returns an upper bound of the characters whose case is folded.
pub(super) fn folded_chars(pattern: &str, budget: &mut Budget) -> Result<usize> {
    budget.spend(pattern.len())?;
    let Ok(tree) = Parser::new().parse(pattern) else { return Ok(0) };
    ast::visit(&tree, Classes { budget, folded_chars: 0, depth: 0, ignores_case: false })
}

struct Classes<'a> {
    budget: &'a mut Budget,
    folded_chars: usize,
    /// The inner classes and the class operations around the current item.
    depth: usize,
    /// An earlier part of the pattern has the flag `i`.
    ignores_case: bool,
}

impl Classes<'_> {
    fn fold(&mut self, chars: usize) {
        if self.ignores_case {
            self.folded_chars += chars * (self.depth + 1);
        }
    }

    /// Counts the folding of the class by itself, which precedes its negation. Returns its size.
    fn unicode(&mut self, class: &ClassUnicode) -> Result<usize> {
        self.budget.spend(UNICODE_CLASS_STEPS)?;
        let chars = match Translator::new().translate("", &Ast::class_unicode(class.clone())).map(Hir::into_kind) {
            Ok(HirKind::Class(Class::Unicode(ranges))) => ranges.iter().map(|range| range.len()).sum(),
            _ => 0,
        };
        self.fold(if class.is_negated() { ALL_CHARS - chars } else { chars });
        Ok(chars)
    }
}

impl Visitor for Classes<'_> {
    type Output = usize;
    type Err = Error;

    fn finish(self) -> Result<usize> {
        Ok(self.folded_chars)
    }

    fn visit_pre(&mut self, tree: &Ast) -> Result<()> {
        let flags = match tree {
            Ast::ClassUnicode(class) => return self.unicode(class).map(drop),
            Ast::Flags(set) => Some(&set.flags),
            Ast::Group(group) => group.flags(),
            _ => None,
        };
        self.ignores_case |= flags.and_then(|flags| flags.flag_state(Flag::CaseInsensitive)) == Some(true);
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<()> {
        let chars = match item {
            ClassSetItem::Unicode(class) => self.unicode(class)?,
            // `\d` and `\w` were translated to ASCII, and `\s` is small.
            ClassSetItem::Perl(class) if class.negated => ALL_CHARS,
            ClassSetItem::Ascii(class) if class.negated => ALL_CHARS,
            ClassSetItem::Bracketed(class) if class.negated => ALL_CHARS,
            ClassSetItem::Range(range) => (range.end.c as usize).abs_diff(range.start.c as usize),
            _ => 0,
        };
        self.fold(chars);
        self.depth += usize::from(matches!(item, ClassSetItem::Bracketed(_)));
        Ok(())
    }

    fn visit_class_set_item_post(&mut self, item: &ClassSetItem) -> Result<()> {
        self.depth -= usize::from(matches!(item, ClassSetItem::Bracketed(_)));
        Ok(())
    }

    fn visit_class_set_binary_op_pre(&mut self, _: &ClassSetBinaryOp) -> Result<()> {
        self.depth += 1;
        Ok(())
    }

    fn visit_class_set_binary_op_post(&mut self, _: &ClassSetBinaryOp) -> Result<()> {
        self.depth -= 1;
        Ok(())
    }
}
