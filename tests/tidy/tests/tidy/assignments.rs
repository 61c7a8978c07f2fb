//! One assignment on a line: a tuple is not built only to be taken apart.

use corelane_tidy::{GENERATED, files};

/// The assignments by tuple that remain. Lower it when you remove some, and never raise it.
const TUPLE_ASSIGNMENTS_MAX: usize = 1217;

/// Whether the text begins with a tuple expression that ends its statement.
fn is_tuple_statement(text: &str) -> bool {
    let Some(inside) = text.trim_start().strip_prefix('(') else { return false };
    let mut depth = 0;
    let mut has_comma = false;
    for (at, letter) in inside.char_indices() {
        match letter {
            ')' if depth == 0 => return has_comma && inside[at..].starts_with(");"),
            ',' if depth == 0 => has_comma = true,
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth -= 1,
            _ => {}
        }
    }
    false
}

fn count_tuple_assignments(source: &str) -> usize {
    let assignments = source.match_indices(") =").filter(|(at, sign)| {
        let target = source[..*at].rsplit('\n').next().unwrap_or_default().trim_start();
        (target.starts_with("let (") || target.starts_with('(')) && is_tuple_statement(&source[at + sign.len()..])
    });
    assignments.count()
}

#[test]
fn assignments_by_tuple_only_become_fewer() {
    let sources = files(&["rs"]);
    let written = sources.iter().filter(|(path, _)| !path.ends_with(GENERATED));
    let count: usize = written.map(|(_, source)| count_tuple_assignments(source)).sum();
    assert!(
        count <= TUPLE_ASSIGNMENTS_MAX,
        "the tree has {count} assignments like `let (a, b) = (x, y);`, and {TUPLE_ASSIGNMENTS_MAX} are allowed. Give \
         each assignment in your change its own line."
    );
    assert!(count == TUPLE_ASSIGNMENTS_MAX, "lower TUPLE_ASSIGNMENTS_MAX in {} to {count}", file!());
}

#[test]
fn only_tuples_that_are_taken_apart_at_once_count() {
    let counted = [
        "let (a, mut b) = (f(1, 2), [3, 4]);",
        "let (a, (b, c)) =\n    (f()?, g());",
        "let (a, b): (u8, u8) = (1, 2);",
        "f();\n    (self.a, self.b) = (\n1,\n2,\n);",
    ];
    let allowed = [
        "let (a, b) = split(x, y);",
        "let (a, b) = (self.split)(x, y);",
        "let (Some(a), Some(b)) = (x, y) else { return };",
        "let pair = (x, y);",
        "(a, b) => (x, y),",
        "// let (a, b) = (x, y);",
    ];
    assert_eq!(counted.map(count_tuple_assignments), [1; 4]);
    assert_eq!(allowed.map(count_tuple_assignments), [0; 6]);
}
