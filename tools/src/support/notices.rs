//! The notices of a start, and how a rolling restart reports and compares them.

pub use corelane_control::controller::refusal::LESS_PROTECTION;
use corelane_core::config::BrokerConfig;
use corelane_core::limits::RESTART_NOTICES_BYTES_MAX;

use super::output::{counted, escaped, note};

/// The notices that fit into a report, each as one line.
pub fn bounded(notices: &[String]) -> Vec<String> {
    let mut bytes = 0;
    let fits = |notice: &String| {
        bytes += notice.len();
        bytes <= RESTART_NOTICES_BYTES_MAX
    };
    let mut kept = Vec::from_iter(notices.iter().map(|notice| escaped(notice)).take_while(fits));
    if kept.len() < notices.len() {
        kept.push(format!("a start prints {}", counted(notices.len() - kept.len(), "further notice")));
    }
    kept
}

/// A setting that has only moved to another line gives no new notice.
pub fn is_new(notice: &str, known: &[String]) -> bool {
    known.iter().all(|old| without_line_number(old) != without_line_number(notice))
}

/// A node's report has its notices only as text. This compares two of them, and depends on no wording.
fn without_line_number(notice: &str) -> (&str, &str) {
    let (location, message) = notice.split_once(": ").unwrap_or(("", notice));
    (location.trim_end_matches(|it: char| it.is_ascii_digit()), message)
}

pub fn note_open_listeners(config: &BrokerConfig) {
    if let Some(notice) = open_listeners(config) {
        note(format!("corelane: {notice}"));
    }
}

pub fn open_listeners(config: &BrokerConfig) -> Option<String> {
    let open = Vec::from_iter(config.open_to_everybody().map(ToString::to_string)).join(" and ");
    (!open.is_empty()).then(|| format!("other machines can use {open} without a login (see docs/operate/security.md)"))
}
