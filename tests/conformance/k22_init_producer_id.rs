//! InitProducerId in each version.

use corelane_core::base::ProducerId;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::InitProducerIdRequest;
use corelane_simulation::client::Link;

use crate::text;
use crate::transactions::{TIMEOUT_MS, found, init};

pub(crate) async fn idempotent(version: i16, link: &mut Link) {
    let request = InitProducerIdRequest { transactional_id: None, transaction_timeout_ms: 1_000, ..Default::default() };
    let mut ids = Vec::new();
    for _ in 0..2 {
        let answer = link.call(version, &request).await.expect("is answered");
        assert_eq!((answer.error_code, answer.producer_epoch.0), (ErrorCode::NONE, 0));
        assert!(answer.producer_id >= ProducerId(0));
        ids.push(answer.producer_id);
    }
    assert_ne!(ids[0], ids[1], "an id is given once");
    let request = InitProducerIdRequest { transactional_id: Some("".into()), ..request };
    let answer = link.call(version, &request).await.expect("is answered");
    assert_eq!((answer.error_code, answer.producer_id.0), (ErrorCode::INVALID_REQUEST, -1));
}

pub(crate) async fn transactional(version: i16, link: &mut Link) {
    let id = format!("init-{version}");
    found(link, &id).await;
    let first = init(link, version, &id, TIMEOUT_MS).await;
    assert_eq!((first.error_code, first.producer_epoch.0), (ErrorCode::NONE, 0));
    let next = init(link, version, &id, TIMEOUT_MS).await;
    assert_eq!((next.error_code, next.producer_id, next.producer_epoch.0), (ErrorCode::NONE, first.producer_id, 1));
    for (timeout_ms, code) in
        [(0, ErrorCode::INVALID_TRANSACTION_TIMEOUT), (900_001, ErrorCode::INVALID_TRANSACTION_TIMEOUT)]
    {
        let refused = init(link, version, &id, timeout_ms).await;
        assert_eq!((refused.error_code, refused.producer_id.0), (code, -1));
    }
    if version < 3 {
        return;
    }
    let fenced = if version >= 4 { ErrorCode::PRODUCER_FENCED } else { ErrorCode::INVALID_PRODUCER_EPOCH };
    for (producer_id, producer_epoch, code) in [
        (next.producer_id.0, -1, ErrorCode::INVALID_REQUEST),
        (-1, 1, ErrorCode::INVALID_REQUEST),
        (next.producer_id.0 + 1_000, 1, fenced),
        (next.producer_id.0, 1, ErrorCode::NONE),
    ] {
        let request = InitProducerIdRequest {
            transactional_id: Some(text(&id)),
            transaction_timeout_ms: TIMEOUT_MS,
            producer_id,
            producer_epoch,
            ..Default::default()
        };
        let answer = link.call(version, &request).await.expect("is answered");
        assert_eq!(answer.error_code, code, "{producer_id} {producer_epoch}");
    }
}
