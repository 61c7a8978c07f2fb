//! The files that Kafka's own classes wrote: `tests/kafka-vectors/make`.

use std::path::PathBuf;

use bytes::{Buf, Bytes};

/// The content of a vector file.
pub(crate) fn read(name: &str) -> Vec<u8> {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/.work/vectors").join(name);
    let remedy = "run tests/kafka-vectors/make first (needs Java and Maven)";
    std::fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}\n{remedy}", path.display()))
}

/// One value that Kafka serialized.
pub(crate) struct Vector {
    pub(crate) name: String,
    pub(crate) version: i16,
    pub(crate) bytes: Bytes,
}

/// Parses a file of vectors. We generate it, so malformed content panics.
pub(crate) fn parse(content: Vec<u8>) -> Vec<Vector> {
    let mut rest = Bytes::from(content);
    let mut vectors = Vec::new();
    while rest.has_remaining() {
        let name_length = usize::from(rest.get_u16());
        let name = String::from_utf8(rest.split_to(name_length).to_vec()).expect("class names are ASCII");
        let version = rest.get_i16();
        let length = usize::try_from(rest.get_i32()).expect("not negative");
        vectors.push(Vector { name, version, bytes: rest.split_to(length) });
    }
    vectors
}

/// Messages that Kafka 4.3.1 has no class for. tests/cluster/test_newest_kafka.py has Kafka 4.4.0 write them.
pub(crate) const SINCE_4_4: &[&str] = &["UnregisterControllerRecord"];

/// Whether Kafka 4.4.0, and not 4.3.1, is the reference for this message or API.
pub(crate) fn follows_4_4(name: &str) -> bool {
    // Key 93 needs a Java plug-in on the broker, so we have no schema for it.
    name.starts_with("StreamsGroup") && !name.starts_with("StreamsGroupTopologyDescriptionUpdate")
}
