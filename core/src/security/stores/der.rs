//! Reads and writes DER, as far as key stores and certificates need it.

/// Tags of the types that are read here.
pub(crate) mod tag {
    pub(crate) const BOOLEAN: u8 = 0x01;
    pub(crate) const INTEGER: u8 = 0x02;
    pub(crate) const BIT_STRING: u8 = 0x03;
    pub(crate) const OCTET_STRING: u8 = 0x04;
    pub(crate) const OBJECT_IDENTIFIER: u8 = 0x06;
    pub(crate) const SEQUENCE: u8 = 0x30;
    pub(crate) const SET: u8 = 0x31;
    /// `[0]` and `[1]` around another element.
    pub(crate) const EXPLICIT_0: u8 = 0xa0;
    pub(crate) const EXPLICIT_1: u8 = 0xa1;
    /// `[0]` that replaces the tag of an octet string.
    pub(crate) const IMPLICIT_0: u8 = 0x80;
    /// `[1]` and `[2]` that replace the tags of bit strings.
    pub(crate) const IMPLICIT_1: u8 = 0x81;
    pub(crate) const IMPLICIT_2: u8 = 0x82;
    /// `[3]` around another element.
    pub(crate) const EXPLICIT_3: u8 = 0xa3;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Element<'a> {
    pub(crate) tag: u8,
    pub(crate) contents: &'a [u8],
    /// With its tag and length.
    pub(crate) whole: &'a [u8],
}

/// Reads elements that follow each other.
#[derive(Clone, Debug)]
pub(crate) struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) const fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The next element; `None` if there is none, or the bytes are not DER.
    pub(crate) fn next(&mut self) -> Option<Element<'a>> {
        let (&tag, rest) = self.0.split_first()?;
        let (&first, rest) = rest.split_first()?;
        let (len, rest) = if first < 0x80 {
            (usize::from(first), rest)
        } else {
            let (bytes, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            if bytes.is_empty() || bytes.len() > 4 {
                return None;
            }
            (bytes.iter().fold(0, |len, byte| len << 8 | usize::from(*byte)), rest)
        };
        let (contents, rest) = rest.split_at_checked(len)?;
        let whole = self.0.get(..self.0.len() - rest.len())?;
        self.0 = rest;
        Some(Element { tag, contents, whole })
    }

    /// The contents of the next element if it has this tag.
    pub(crate) fn take(&mut self, tag: u8) -> Option<&'a [u8]> {
        self.next().filter(|element| element.tag == tag).map(|element| element.contents)
    }

    /// As [`take`](Self::take), and reads what is inside.
    pub(crate) fn enter(&mut self, tag: u8) -> Option<Self> {
        self.take(tag).map(Self)
    }

    /// As [`take`](Self::take), but an element with another tag stays where it is.
    pub(crate) fn take_if(&mut self, tag: u8) -> Option<&'a [u8]> {
        if self.0.first() == Some(&tag) { self.take(tag) } else { None }
    }

    /// Reads a non-negative integer that fits into 32 bits.
    pub(crate) fn number(&mut self) -> Option<u32> {
        let bytes = self.take(tag::INTEGER)?;
        let is_negative = bytes.first().is_none_or(|first| *first >= 0x80);
        let value = bytes.iter().try_fold(0_u32, |value, byte| Some(value.checked_mul(256)? | u32::from(*byte)));
        value.filter(|_| !is_negative)
    }
}

/// Writes an element whose contents are `parts`.
pub(crate) fn element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let contents = parts.concat();
    let length = contents.len().to_be_bytes();
    let mut whole = vec![tag];
    match contents.len() {
        0..0x80 => whole.extend(length.last()),
        _ => {
            let digits: Vec<u8> = length.into_iter().skip_while(|byte| *byte == 0).collect();
            whole.push(0x80 | u8::try_from(digits.len()).expect("a length has at most eight bytes"));
            whole.extend(digits);
        }
    }
    whole.extend(contents);
    whole
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_are_read_and_what_is_cut_off_is_not() {
        let mut reader = Reader::new(&[0x30, 0x05, 0x02, 0x02, 0x01, 0x00, 0x05, 0x04, 0x00]);
        let mut inner = reader.enter(tag::SEQUENCE).unwrap();
        assert_eq!((inner.number(), inner.next().map(|element| element.tag), inner.next()), (Some(256), None, None));
        assert_eq!((reader.take(tag::OCTET_STRING), reader.is_empty()), (Some(&[][..]), true));
        let long = [&[0x04, 0x82, 0x01, 0x00][..], &[7; 256]].concat();
        assert_eq!(Reader::new(&long).take(tag::OCTET_STRING), Some(&[7; 256][..]));
        assert_eq!(Reader::new(&long[..259]).next(), None);
        // An indefinite length, which DER forbids, and a length that is too large.
        assert_eq!(Reader::new(&[0x30, 0x80, 0x00, 0x00]).next(), None);
        assert_eq!(Reader::new(&[0x30, 0x85, 1, 0, 0, 0, 0]).next(), None);
    }
}
