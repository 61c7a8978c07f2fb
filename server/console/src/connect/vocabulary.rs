//! The words that an error message may show.
//!
//! `words.txt` has the ordinary words of error messages. It must not get words that are mostly values, such as `admin`,
//! `true` or `production`.

use std::collections::HashSet;
use std::sync::LazyLock;

static WORDS: LazyLock<HashSet<&str>> = LazyLock::new(|| include_str!("words.txt").split_whitespace().collect());

/// Each ending, and the text that it replaces.
const ENDINGS: [(&str, &str); 7] =
    [("s", ""), ("es", ""), ("ed", ""), ("ed", "e"), ("ing", ""), ("ing", "e"), ("ly", "")];

/// Whether a word in lower case is a form of a listed word.
pub(super) fn is_ordinary(word: &str) -> bool {
    let mut stems =
        ENDINGS.iter().filter_map(|(ending, replaced)| Some([word.strip_suffix(ending)?, replaced].concat()));
    WORDS.contains(word) || stems.any(|stem| WORDS.contains(stem.as_str()))
}

/// Whether a word in lower case is an error code of HTTP, of a schema registry or of Oracle.
pub(super) fn is_error_code(previous: &str, word: &str) -> bool {
    let is_number = |text: &str| matches!(text.len(), 3 | 5) && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_status = matches!(previous, "status" | "code" | "http") && word.starts_with(['4', '5']) && is_number(word);
    is_status || word.strip_prefix("ora-").is_some_and(is_number)
}

pub(super) fn is_exception_class(word: &str) -> bool {
    is_qualified(word, "") && ["Exception", "Error", "Throwable"].iter().any(|it| word.ends_with(it))
}

/// Whether a text is a Java name with dots, which may have these `others` too.
pub(super) fn is_qualified(name: &str, others: &str) -> bool {
    name.contains('.') && name.chars().all(|it| it.is_ascii_alphanumeric() || "._$".contains(it) || others.contains(it))
}
