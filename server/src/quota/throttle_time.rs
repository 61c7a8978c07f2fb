//! Reads and sets `throttle_time_ms` in an encoded response.
//!
//! The value is known only after the response has been encoded. In most responses the field comes first, and is
//! overwritten in place. The others are decoded and encoded again, a cost that only clients over their quota pay.

use bytes::{Bytes, BytesMut};
use corelane_core::protocol::messages::{
    ApiVersionsResponse, CreateDelegationTokenResponse, DescribeDelegationTokenResponse, ExpireDelegationTokenResponse,
    OffsetDeleteResponse, ProduceResponse, RenewDelegationTokenResponse, ResponseHeader,
};
use corelane_core::protocol::wire::{Reader, Writer};
use corelane_core::protocol::{ApiKey, Message};

use crate::request::response::Piece;

/// The size of the frame and the correlation id.
const HEAD_BYTES: usize = 8;

/// The byte position of the field, if it is the first of the response.
fn position(key: ApiKey, version: i16) -> Option<usize> {
    // A flexible header has an empty list of tagged fields, which takes one byte.
    let header_bytes = HEAD_BYTES + usize::from(key.response_header_version(version) > 0);
    key.begins_with_throttle_time(version).then_some(header_bytes)
}

/// Finds the piece that holds the field, and the position within that piece.
fn find<F>(pieces: &[Piece<F>], mut position: usize) -> Option<(usize, &Bytes, usize)> {
    for (number, piece) in pieces.iter().enumerate() {
        let Piece::Bytes(bytes) = piece else { return None };
        if position + 4 <= bytes.len() {
            return Some((number, bytes, position));
        }
        position = position.checked_sub(bytes.len())?;
    }
    None
}

/// The throttle time that a response already carries.
pub(super) fn wait_ms<F>(key: ApiKey, version: i16, pieces: &[Piece<F>]) -> u64 {
    let field = position(key, version).and_then(|position| find(pieces, position));
    let throttle_ms = field.and_then(|(_, bytes, at)| Reader::new(bytes.slice(at..)).i32().ok());
    throttle_ms.and_then(|ms| u64::try_from(ms).ok()).unwrap_or(0)
}

/// Sets the throttle time of a response, if its version has the field.
pub(super) fn set<F>(key: ApiKey, version: i16, mut pieces: Vec<Piece<F>>, wait_ms: u64) -> Vec<Piece<F>> {
    let ms = i32::try_from(wait_ms).unwrap_or(i32::MAX);
    macro_rules! rewrite {
        ($response:ty) => {
            rewritten(key, version, &pieces, |response: &mut $response| response.throttle_time_ms = ms)
        };
    }
    let rewritten = match key {
        ApiKey::Produce => rewrite!(ProduceResponse),
        ApiKey::ApiVersions => rewrite!(ApiVersionsResponse),
        ApiKey::OffsetDelete => rewrite!(OffsetDeleteResponse),
        ApiKey::CreateDelegationToken => rewrite!(CreateDelegationTokenResponse),
        ApiKey::RenewDelegationToken => rewrite!(RenewDelegationTokenResponse),
        ApiKey::ExpireDelegationToken => rewrite!(ExpireDelegationTokenResponse),
        ApiKey::DescribeDelegationToken => rewrite!(DescribeDelegationTokenResponse),
        _ => None,
    };
    if let Some(rewritten) = rewritten {
        return rewritten.into_iter().map(Piece::Bytes).collect();
    }
    let field = position(key, version).and_then(|position| find(&pieces, position));
    if let Some((number, bytes, at)) = field {
        let mut changed = BytesMut::from(&**bytes);
        changed[at..at + 4].copy_from_slice(&ms.to_be_bytes());
        pieces[number] = Piece::Bytes(changed.freeze());
    }
    pieces
}

/// Decodes, changes and re-encodes a response. `None` if it is encoded in another version, like the response to an
/// unsupported version of ApiVersions.
fn rewritten<F, M: Message>(
    key: ApiKey,
    version: i16,
    pieces: &[Piece<F>],
    change: impl FnOnce(&mut M),
) -> Option<Vec<Bytes>> {
    let mut frame = BytesMut::new();
    for piece in pieces {
        let Piece::Bytes(bytes) = piece else { return None };
        frame.extend_from_slice(bytes);
    }
    let header_version = key.response_header_version(version);
    let mut reader = Reader::new(frame.freeze().slice(4..));
    let header = ResponseHeader::decode(&mut reader, header_version).ok()?;
    let mut response = M::decode(&mut reader, version).ok()?;
    reader.finish().ok()?;
    change(&mut response);
    let mut writer = Writer::frame();
    header.encode(&mut writer, header_version).ok()?;
    response.encode(&mut writer, version).ok()?;
    writer.into_frame().ok()
}

#[cfg(test)]
mod tests {
    use corelane_core::protocol::messages::{CreateTopicsResponse, HeartbeatResponse};

    use super::*;

    /// Sets a throttle time, and returns the message as the client decodes it.
    fn throttled<M: Message>(key: ApiKey, version: i16, message: &M) -> M {
        let mut writer = Writer::frame();
        let header = ResponseHeader { correlation_id: 7 };
        header.encode(&mut writer, key.response_header_version(version)).unwrap();
        message.encode(&mut writer, version).unwrap();
        let pieces: Vec<Piece<()>> = writer.into_frame().unwrap().into_iter().map(Piece::Bytes).collect();
        assert_eq!(wait_ms(key, version, &pieces), 0);
        let mut frame = BytesMut::new();
        for piece in set(key, version, pieces, 1_234) {
            let Piece::Bytes(bytes) = piece else { panic!("a file") };
            frame.extend_from_slice(&bytes);
        }
        let mut reader = Reader::new(frame.freeze());
        assert_eq!(reader.i32().unwrap() as usize, reader.remaining());
        assert_eq!(ResponseHeader::decode(&mut reader, key.response_header_version(version)).unwrap(), header);
        let message = M::decode(&mut reader, version).unwrap();
        reader.finish().unwrap();
        message
    }

    #[test]
    fn every_version_tells_the_wait_if_it_can() {
        for version in ApiKey::CreateTopics.versions() {
            let response = throttled(ApiKey::CreateTopics, version, &CreateTopicsResponse::default());
            assert_eq!(response.throttle_time_ms, if version < 2 { 0 } else { 1_234 });
        }
        for version in ApiKey::Heartbeat.versions() {
            let response = throttled(ApiKey::Heartbeat, version, &HeartbeatResponse::default());
            assert_eq!(response.throttle_time_ms, if version < 1 { 0 } else { 1_234 });
        }
        for version in ApiKey::Produce.versions() {
            let response = throttled(ApiKey::Produce, version, &ProduceResponse::default());
            assert_eq!(response.throttle_time_ms, if version < 1 { 0 } else { 1_234 });
        }
        for version in ApiKey::ApiVersions.versions() {
            let response = throttled(ApiKey::ApiVersions, version, &ApiVersionsResponse::default());
            assert_eq!(response.throttle_time_ms, if version < 1 { 0 } else { 1_234 });
        }
    }
}
