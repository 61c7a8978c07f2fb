//! Takes other programs' objects out of a listing. S3 allows keys such as `a//b`, for which the crate fails the page.

use crate::check_key;

const END: &str = "</Contents>";

pub(super) fn without_foreign_keys(page: &[u8]) -> String {
    let page = String::from_utf8_lossy(page);
    let mut kept = String::with_capacity(page.len());
    for piece in page.split_inclusive(END) {
        match piece.split_once("<Contents>") {
            Some((before, entry)) if entry.ends_with(END) && is_foreign(entry) => kept.push_str(before),
            _ => kept.push_str(piece),
        }
    }
    kept
}

fn is_foreign(entry: &str) -> bool {
    let Some((key, _)) = entry.split_once("<Key>").and_then(|(_, rest)| rest.split_once("</Key>")) else {
        return false;
    };
    let mut references = key.split("&#").skip(1).filter_map(|rest| {
        let (number, _) = rest.split_once(';')?;
        number.strip_prefix('x').map_or_else(|| number.parse::<u32>(), |hex| u32::from_str_radix(hex, 16)).ok()
    });
    check_key(key).is_err() || references.any(|code| char::from_u32(code).is_none_or(char::is_control))
}
