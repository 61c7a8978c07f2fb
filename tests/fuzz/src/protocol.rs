//! Frames, headers, and all messages and stored records of the protocol's schema.

use bytes::{Bytes, BytesMut};
use corelane_protocol::messages::RequestHeader;
use corelane_protocol::samples::{Codec, Source, codecs};
use corelane_protocol::wire::{Frame, KafkaString, Reader, Writer, next_frame};
use corelane_protocol::{ApiKey, Message};

use crate::Target;

/// `inline` leaves the machine code of all codecs to the fuzzer. The tests of `core/protocol` mutate messages already.
#[inline]
#[must_use]
pub fn all() -> Vec<Target> {
    let mut targets = vec![framing(), request_header()];
    for codec in codecs() {
        targets.extend(codec.versions.clone().map(|version| message(&codec, version)));
    }
    targets
}

/// Framing of a stream that arrives in pieces. The first byte gives their size.
#[must_use]
pub fn framing() -> Target {
    Target {
        name: "framing".into(),
        call: Box::new(split_frames),
        sample: Box::new(|random| {
            let mut stream = vec![random.next_u64().to_le_bytes()[0]];
            for _ in 0..random.below(6) {
                let frame = random.bytes(300);
                stream.extend_from_slice(&u32::try_from(frame.len()).expect("is short").to_be_bytes());
                stream.extend_from_slice(&frame);
            }
            stream
        }),
        cases: 20_000,
        // The stream itself, and the buffer that grows by doubling.
        memory_per_byte_max: 4,
        memory_bytes_max: 512,
    }
}

/// Largest frame of [`framing`].
const FRAME_BYTES_MAX: usize = 1_000;

fn split_frames(data: &[u8]) {
    let Some((&piece, stream)) = data.split_first() else { return };
    let mut buffer = BytesMut::new();
    let mut taken = 0;
    for piece in stream.chunks(usize::from(piece).max(1)) {
        buffer.extend_from_slice(piece);
        loop {
            match next_frame(&mut buffer, FRAME_BYTES_MAX) {
                Ok(Frame::Complete(frame)) => {
                    assert!(frame.len() <= FRAME_BYTES_MAX);
                    let body = &stream[taken + 4..taken + 4 + frame.len()];
                    assert_eq!(frame, body, "a frame is the bytes behind its length");
                    taken += 4 + frame.len();
                }
                Ok(Frame::Incomplete { missing_bytes }) => {
                    assert!((1..=FRAME_BYTES_MAX).contains(&missing_bytes));
                    break;
                }
                Err(_) => return,
            }
        }
    }
}

/// The header of any request: the version of the header follows from the first four bytes.
#[must_use]
pub fn request_header() -> Target {
    Target {
        name: "request header".into(),
        call: Box::new(|data| {
            let frame = Bytes::copy_from_slice(data);
            let mut peek = Reader::new(frame.clone());
            let (Ok(number), Ok(version)) = (peek.field("key").i16(), peek.field("version").i16()) else { return };
            let Some(key) = ApiKey::from_i16(number) else { return };
            let _ = RequestHeader::decode(&mut Reader::new(frame), key.request_header_version(version));
        }),
        sample: Box::new(|random| {
            let key = *random.pick(ApiKey::ALL);
            let version = i16::try_from(random.below(14)).expect("is small");
            let client_id: Option<KafkaString> =
                random.nullable_bytes(40).map(|id| String::from_utf8(id).expect("letters").into());
            let header = RequestHeader {
                request_api_key: key as i16,
                request_api_version: version,
                correlation_id: 7,
                client_id,
            };
            let mut writer = Writer::new();
            header.encode(&mut writer, key.request_header_version(version)).expect("is one");
            writer.into_bytes().to_vec()
        }),
        cases: 20_000,
        memory_per_byte_max: 40,
        memory_bytes_max: 1024,
    }
}

/// One version of a message. A decoded value must encode, and survive a second round trip unchanged.
fn message(codec: &Codec, version: i16) -> Target {
    let Codec { name, sample, recode, .. } = *codec;
    Target {
        name: format!("{name}, version {version}"),
        call: Box::new(move |data| {
            let Ok(encoded) = recode(Bytes::copy_from_slice(data), version) else { return };
            assert_eq!(recode(encoded.clone(), version), Ok(encoded));
        }),
        sample: Box::new(move |random| {
            sample(&mut Source::of_case(name, version, random.next_u64()), version).to_vec()
        }),
        cases: 400,
        // An empty compact string is one byte on the wire and four words in memory. The encoded copies add to that.
        memory_per_byte_max: 48,
        memory_bytes_max: 4096,
    }
}
