//! Indents generated code, so that it is readable in error messages and debuggers.

/// Indents each line by the number of earlier lines that left brackets open.
///
/// Brackets in string literals count too; the generated literals are all balanced.
pub(crate) fn indented(code: &str) -> String {
    let mut out = String::with_capacity(2 * code.len());
    // For each line that is still open, how many brackets it left open.
    let mut open: Vec<usize> = Vec::new();
    for line in code.lines().map(str::trim) {
        let indent = open.len() - usize::from(line.starts_with(['}', ')', ']']));
        if !line.is_empty() {
            out.extend(std::iter::repeat_n("    ", indent));
        }
        out.push_str(line);
        out.push('\n');
        let opened = line.matches(['{', '(', '[']).count();
        let mut closed = line.matches(['}', ')', ']']).count();
        if opened > closed {
            open.push(opened - closed);
            continue;
        }
        closed -= opened;
        while closed > 0 {
            closed = closed.saturating_sub(open.pop().unwrap_or(closed));
        }
    }
    out
}
