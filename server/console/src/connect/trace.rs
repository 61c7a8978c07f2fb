//! Java stack traces. Class names and stack frames come from code; all other text may quote settings.

use serde::Deserialize;

use super::mask::Mask;
use crate::limits::connect::{EXCEPTION_LINES_MAX, MESSAGE_LINES_MAX, TRACE_BYTES_MAX, TRACE_LINE_BYTES_MAX};
use crate::text::visible;

const CAUSED_BY: &str = "Caused by: ";
const OMISSION: &str = "\t…";

/// A shortened trace. Its text can be read only through a mask.
#[derive(Deserialize)]
#[serde(from = "String")]
pub(crate) struct Trace(String);

pub(crate) struct MaskedTrace {
    /// The innermost exception with the first line of its message.
    pub(crate) cause: String,
    pub(crate) text: String,
}

impl From<String> for Trace {
    fn from(text: String) -> Self {
        let (mut kept, mut of_exception, mut messages) = (String::new(), 0, 0);
        for line in text.lines() {
            of_exception = if line.starts_with(CAUSED_BY) { 0 } else { of_exception + 1 };
            if kept.len() + TRACE_LINE_BYTES_MAX > TRACE_BYTES_MAX || messages == MESSAGE_LINES_MAX {
                kept += OMISSION;
                break;
            }
            if of_exception <= EXCEPTION_LINES_MAX {
                let line = if of_exception == EXCEPTION_LINES_MAX { OMISSION.to_owned() } else { shortened(line) };
                messages += usize::from(!is_frame(&line));
                kept.extend([line.as_str(), "\n"]);
            }
        }
        Self(kept)
    }
}

impl Trace {
    pub(crate) fn masked(&self, mask: &Mask) -> MaskedTrace {
        let mut lines = Vec::new();
        for line in self.0.lines() {
            let (code, message) = line.split_at(if is_frame(line) { line.len() } else { class_end(line) });
            lines.push(visible(&format!("{code}{}", mask.apply(message)), true));
        }
        let innermost = lines.iter().rev().find_map(|line| line.strip_prefix(CAUSED_BY));
        let cause = innermost.or(lines.first().map(String::as_str)).unwrap_or_default().to_owned();
        MaskedTrace { cause, text: lines.join("\n") }
    }
}

/// Cuts between words, because a mask would not recognise half a password.
fn shortened(line: &str) -> String {
    match line.split_at(line.floor_char_boundary(TRACE_LINE_BYTES_MAX)) {
        (all, "") => all.to_owned(),
        (start, _) => format!("{} …", start.rsplit_once(' ').unwrap_or_default().0),
    }
}

fn is_frame(line: &str) -> bool {
    let Some(rest) = line.strip_prefix('\t').map(str::trim_start) else { return false };
    if let Some((method, place)) = rest.strip_prefix("at ").and_then(|it| it.strip_suffix(')')?.split_once('(')) {
        return is_qualified(method, "/<>@-")
            && (is_qualified(place, ":") || ["Native Method", "Unknown Source"].contains(&place));
    }
    let repeated = rest.strip_prefix("... ").and_then(|rest| rest.strip_suffix(" more"));
    line == OMISSION || repeated.is_some_and(|count| count.parse::<u32>().is_ok())
}

/// Where the message begins in a line that names an exception. 0 in any other line.
fn class_end(line: &str) -> usize {
    let rest = [CAUSED_BY, "Suppressed: "].iter().find_map(|it| line.trim_start().strip_prefix(it)).unwrap_or(line);
    let (class, message) = rest.split_once(": ").unwrap_or((rest, ""));
    line.len() - if is_exception_class(class) { message.len() } else { rest.len() }
}

pub(super) fn is_exception_class(word: &str) -> bool {
    is_qualified(word, "") && ["Exception", "Error", "Throwable"].iter().any(|it| word.ends_with(it))
}

/// Whether a text is a Java name with dots, which may have these `others` too.
fn is_qualified(name: &str, others: &str) -> bool {
    name.contains('.') && name.chars().all(|it| it.is_ascii_alphanumeric() || "._$".contains(it) || others.contains(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_classes_and_frames_pass_a_full_mask() {
        let trace = "a.BException: §\n§\n\tat java.base/a.B.<init>(B.java:7)\n\tSuppressed: a.CError\n\
                     Caused by: a.D$EException: §\n\t... 3 more";
        for message in ["db.example.org: x", "\tat my.host(pass word)", "hunter2"] {
            let masked = Trace::from(trace.replace('§', message)).masked(&Mask::All(""));
            assert_eq!(masked.text, trace.replace('§', "[hidden]"));
            assert_eq!(masked.cause, "a.D$EException: [hidden]");
        }
    }

    #[test]
    fn a_long_trace_keeps_its_cause_and_no_half_word() {
        let (word, frames) = ("é".repeat(5000), "\tat a.B.c(B.java:1)\n".repeat(5000));
        let Trace(kept) = format!("a.BError: bad {word}\n{frames}Caused by: a.CError").into();
        assert!(kept.starts_with("a.BError: bad …\n") && kept.ends_with("\t…\nCaused by: a.CError\n"), "{kept}");
        assert!(Trace::from(format!("Caused by: {}\n", "x ".repeat(999)).repeat(999)).0.len() <= TRACE_BYTES_MAX);
    }
}
