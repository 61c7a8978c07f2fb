//! No body of a served request causes a panic, or an allocation in proportion to an announced number.

use bytes::Bytes;
use corelane_core::protocol::ApiKey;
use corelane_fuzz::Target;
use corelane_hostile::requests;

/// The body of one request in one version.
fn request(key: ApiKey, version: i16) -> Target {
    Target {
        name: format!("{} request, version {version}", key.name()),
        call: Box::new(move |data| drop(requests::decode(key, version, Bytes::copy_from_slice(data)))),
        sample: Box::new(move |random| requests::sample(key, version, random).to_vec()),
        cases: 400,
        // An empty compact string is one byte on the wire and four words in memory.
        memory_per_byte_max: 40,
        memory_bytes_max: 1024,
    }
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn every_version_of_every_request() {
    for (key, version) in requests::parsed() {
        request(key, version).run();
    }
}

/// Mutations of an invalid sample would only exercise the error paths.
#[test]
fn samples_are_requests() {
    let mut random = corelane_core::test_support::Random::new(1);
    for (key, version) in requests::parsed() {
        for _ in 0..20 {
            let sample = requests::sample(key, version, &mut random);
            assert_eq!(requests::decode(key, version, sample), Ok(()), "{} {version}", key.name());
        }
    }
}
