//! Finds a text in bytes, whatever its case.

use memchr::memmem::Finder;

pub(super) struct Needle {
    finder: Finder<'static>,
    lowered: Vec<u8>,
}

impl Needle {
    pub(super) fn new(text: &str) -> Self {
        Self { finder: Finder::new(&fold(text)).into_owned(), lowered: Vec::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.finder.needle().is_empty()
    }

    pub(super) fn is_in(&mut self, bytes: &[u8]) -> bool {
        if self.finder.needle().is_ascii() || bytes.is_ascii() {
            bytes.clone_into(&mut self.lowered);
            self.lowered.make_ascii_lowercase();
        } else {
            self.lowered = fold(&String::from_utf8_lossy(bytes)).into_bytes();
        }
        self.finder.find(&self.lowered).is_some()
    }
}

/// Lower case, with one form of sigma: a needle may end in the middle of a word.
fn fold(text: &str) -> String {
    text.to_lowercase().replace('ς', "σ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_is_ignored_and_nothing_is_a_pattern() {
        assert!(Needle::new("Abc").is_in(b"\xffaBC"));
        assert!(Needle::new("köln").is_in("in KÖLN".as_bytes()));
        assert!(Needle::new("ΚΟΣ").is_in("ΚΟΣΜΟ".as_bytes()));
        assert!(!Needle::new("a.c").is_in(b"abc"));
    }
}
