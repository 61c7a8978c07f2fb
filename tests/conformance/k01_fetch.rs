//! Fetch in each version.

use corelane_core::base::{NodeId, Offset, Uuid};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::FetchRequest;
use corelane_simulation::client::Link;

use crate::{Topic, append, create, fetch_one, fetch_request, read_back};

pub(crate) async fn fetch(version: i16, link: &mut Link) {
    let topic = create(link, format!("fetch-{version}"), 2).await;
    assert_eq!(append(link, &topic, 1, "first").await, 0);
    assert_eq!(append(link, &topic, 1, "second").await, 3);
    let part = fetch_one(link, version, &topic, 1, 3).await;
    let stable = if version >= 4 { 6 } else { -1 };
    assert_eq!(
        (part.error_code, part.high_watermark.0, part.last_stable_offset.0),
        (ErrorCode::NONE, 6, stable),
        "Fetch {version}"
    );
    assert_eq!(part.log_start_offset, Offset(if version >= 5 { 0 } else { -1 }));
    if version >= 4 {
        assert_eq!(part.aborted_transactions, None, "the reader did not ask for committed records");
    }
    assert_eq!(part.preferred_read_replica, NodeId::NONE);
    assert_eq!(read_back(version, part.records), (3, vec!["second".to_owned(); 3]));
    // A fetch at the log end is no error. An offset inside a batch returns the whole batch, except in the old message
    // formats.
    let part = fetch_one(link, version, &topic, 1, 6).await;
    assert_eq!((part.error_code, part.records.unwrap_or_default().len()), (ErrorCode::NONE, 0));
    let part = fetch_one(link, version, &topic, 1, 4).await;
    assert_eq!(read_back(version, part.records).0, if version >= 4 { 3 } else { 4 });
    let part = fetch_one(link, version, &topic, 1, 7).await;
    assert_eq!(part.error_code, ErrorCode::OFFSET_OUT_OF_RANGE);
    assert_eq!((part.high_watermark.0, part.last_stable_offset.0), (-1, -1), "unknown beside an error");
    let part = fetch_one(link, version, &topic, 2, 0).await;
    assert_eq!(part.error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    let nowhere = Topic { name: "nowhere".into(), id: Uuid([9; 16]) };
    let part = fetch_one(link, version, &nowhere, 0, 0).await;
    let unknown = if version >= 13 { ErrorCode::UNKNOWN_TOPIC_ID } else { ErrorCode::UNKNOWN_TOPIC_OR_PARTITION };
    assert_eq!(part.error_code, unknown);

    // A reader of committed records gets the list of aborted transactions, which is empty.
    if version >= 4 {
        let request = FetchRequest { isolation_level: 1, ..fetch_request(version, &topic, 1, 0) };
        let answer = link.call(version, &request).await.expect("is answered");
        assert_eq!(answer.responses[0].partitions[0].aborted_transactions, Some(Vec::new()));
    }
    if version >= 9 {
        let mut request = fetch_request(version, &topic, 1, 0);
        request.topics[0].partitions[0].current_leader_epoch = 99;
        let answer = link.call(version, &request).await.expect("is answered");
        let part = &answer.responses[0].partitions[0];
        assert_eq!(part.error_code, ErrorCode::UNKNOWN_LEADER_EPOCH);
    }
    if version >= 7 {
        fetch_session(version, link, &topic).await;
    }
}

/// A fetch session is opened, returns only changes, and is closed.
async fn fetch_session(version: i16, link: &mut Link, topic: &Topic) {
    let opening = FetchRequest { session_epoch: 0, ..fetch_request(version, topic, 1, 6) };
    let answer = link.call(version, &opening).await.expect("is answered");
    let session_id = answer.session_id;
    assert_ne!(session_id, 0, "Fetch {version} opens a session");
    assert_eq!(answer.responses.len(), 1, "a full answer names every partition");
    let next = |epoch| FetchRequest {
        session_id,
        session_epoch: epoch,
        topics: Vec::new(),
        ..fetch_request(version, topic, 1, 6)
    };
    let answer = link.call(version, &next(1)).await.expect("is answered");
    assert_eq!(
        (answer.error_code, answer.session_id, answer.responses.len()),
        (ErrorCode::NONE, session_id, 0),
        "nothing is new"
    );
    append(link, topic, 1, "new").await;
    let answer = link.call(version, &next(2)).await.expect("is answered");
    assert_eq!((answer.error_code, answer.responses.len()), (ErrorCode::NONE, 1), "something is new");
    assert_eq!(read_back(version, answer.responses[0].partitions[0].records.clone()).0, 6);
    let answer = link.call(version, &next(9)).await.expect("is answered");
    assert_eq!(answer.error_code, ErrorCode::INVALID_FETCH_SESSION_EPOCH);
    let answer = link.call(version, &next(-1)).await.expect("is answered");
    assert_eq!((answer.error_code, answer.session_id), (ErrorCode::NONE, 0), "closed");
    let answer = link.call(version, &next(3)).await.expect("is answered");
    assert_eq!(answer.error_code, ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
}
