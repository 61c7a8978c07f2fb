//! The controller listener: unexpected requests, directly and in envelopes, and clients without rights.

use bytes::Bytes;
use corelane_core::limits::SERVED_BYTES_FREE;
use corelane_core::protocol::messages::create_acls_request::AclCreation;
use corelane_core::protocol::messages::create_topics_request::CreatableTopic;
use corelane_core::protocol::messages::{
    AddRaftVoterRequest, AllocateProducerIdsRequest, AlterPartitionRequest, AssignReplicasToDirsRequest,
    BeginQuorumEpochRequest, BrokerHeartbeatRequest, BrokerRegistrationRequest, ControllerRegistrationRequest,
    CreateAclsRequest, CreateDelegationTokenRequest, CreateTopicsRequest, DescribeClusterRequest,
    DescribeQuorumRequest, EndQuorumEpochRequest, EnvelopeRequest, FetchRequest, FetchSnapshotRequest, MetadataRequest,
    RemoveRaftVoterRequest, ResponseHeader, UnregisterBrokerRequest, UpdateRaftVoterRequest, VoteRequest,
};
use corelane_core::protocol::wire::Reader;
use corelane_core::protocol::{ApiKey, ErrorCode, Message, Request};
use corelane_core::security::Principal;
use corelane_core::security::acl::{CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};
use corelane_core::test_support::Random;
use corelane_hostile::allocation::Mark;
use corelane_hostile::everyday::create;
use corelane_hostile::requests;
use corelane_hostile::world::{Clients, frame, frame_of, with_controller};
use corelane_server::SERVED_BY_CONTROLLER;

const AUTHORIZER: (&str, &str) = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
const CLIENT_ADDRESS: [u8; 4] = [192, 0, 2, 7];
/// Samples of each version of each API.
const SAMPLES: usize = 8;
/// Bytes of each request with many parts.
const CROWDED_BYTES: usize = 30_000;
/// The simulated network keeps what was sent, and so does the connection that receives it.
const COPIES: usize = 4;
/// Memory that any request and its response take.
const USUAL_BYTES: usize = 512 * 1024;

fn user(name: &'static str) -> Principal {
    Principal::user(name.into())
}

/// The Envelope in which a broker forwards a frame.
fn envelope(frame: Vec<u8>, principal: &Principal) -> EnvelopeRequest {
    EnvelopeRequest {
        request_data: Bytes::from(frame).slice(4..),
        request_principal: Some(principal.to_bytes().expect("is short")),
        client_host_address: Bytes::from_static(&CLIENT_ADDRESS),
    }
}

/// The frame of a request, alone and in an Envelope.
fn both_ways(key: ApiKey, version: i16, body: &[u8]) -> [Vec<u8>; 2] {
    let direct = frame_of(key as i16, version, 1, key.request_header_version(version), body);
    [frame(0, 2, &envelope(direct.clone(), &user("alice"))), direct]
}

/// The response to a request that is forwarded for a client, in its newest version.
async fn forward<R: Request>(controller: &Clients, principal: &Principal, request: &R) -> R::Response {
    let version = *R::API.versions().end();
    let envelope = envelope(frame(version, 7, request), principal);
    let answer = controller.honest().await.call(0, &envelope).await.expect("is answered");
    assert_eq!(answer.error_code, ErrorCode::NONE);
    let mut reader = Reader::new(answer.response_data.expect("has a response"));
    let header = ResponseHeader::decode(&mut reader, R::API.response_header_version(version)).expect("has a header");
    assert_eq!(header.correlation_id, 7);
    R::Response::decode(&mut reader, version).expect("is a response")
}

fn new_topics(names: impl IntoIterator<Item = String>) -> CreateTopicsRequest {
    let topic = |name: String| CreatableTopic {
        name: name.into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    CreateTopicsRequest { topics: names.into_iter().map(topic).collect(), ..Default::default() }
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn any_well_formed_request_is_answered() {
    with_controller(&[], |broker, controller| async move {
        create(&broker).await;
        let mut random = Random::new(48);
        for (key, versions) in SERVED_BY_CONTROLLER {
            for version in versions.clone() {
                let samples: Vec<Bytes> = (0..SAMPLES).map(|_| requests::sample(*key, version, &mut random)).collect();
                for body in samples.into_iter().chain(requests::with_empty_lists(*key, version)) {
                    for frame in both_ways(*key, version, &body) {
                        let raw = controller.raw().await;
                        raw.send(frame).await;
                        let answer = controller.within_ms(5_000, raw.receive()).await;
                        assert!(matches!(answer, Some(Some(_))), "{} {version}: {answer:?} to {body:?}", key.name());
                    }
                }
            }
        }
        let created = forward(&controller, &user("alice"), &new_topics(["later".to_owned()])).await;
        assert_eq!(created.topics[0].error_code, ErrorCode::NONE);
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn tiny_parts_take_no_memory_beside_the_budget() {
    with_controller(&[], |broker, controller| async move {
        create(&broker).await;
        let mut faults = Vec::new();
        for (key, versions) in SERVED_BY_CONTROLLER {
            let version = *versions.end();
            for (list, body) in
                (0..).map_while(|list| requests::crowded(*key, version, list, CROWDED_BYTES)).enumerate()
            {
                let known_bytes =
                    requests::served_bytes(*key, version, &body).max(SERVED_BYTES_FREE) + COPIES * body.len();
                for frame in both_ways(*key, version, &body) {
                    let (raw, mark) = (controller.raw().await, Mark::here());
                    raw.send(frame).await;
                    let is_answered = matches!(controller.within_ms(5_000, raw.receive()).await, Some(Some(_)));
                    let peak_bytes = mark.peak_bytes();
                    if !is_answered || peak_bytes > known_bytes + USUAL_BYTES {
                        let api = key.name();
                        faults.push(format!("{api}, list {list}: {is_answered}, {peak_bytes} bytes of {known_bytes}"));
                    }
                }
            }
        }
        assert!(faults.is_empty(), "no answer, or memory that the budget does not know of:\n{}", faults.join("\n"));
    });
}

/// The request inside gets the memory that it needs, up to the bound of any request.
#[test]
fn an_envelope_is_no_way_around_the_memory_budget() {
    with_controller(&[("socket.request.max.bytes", "4194304")], |broker, controller| async move {
        create(&broker).await;
        let topics = |count| CreateTopicsRequest {
            validate_only: true,
            ..new_topics((0..count).map(|number| format!("topic-{number}")))
        };
        assert_eq!(forward(&controller, &user("alice"), &topics(3_000)).await.topics.len(), 3_000);
        let too_large = envelope(frame(7, 1, &topics(10_000)), &user("alice"));
        let answer = controller.honest().await.call(0, &too_large).await.expect("is answered");
        assert_eq!((answer.error_code, answer.response_data), (ErrorCode::INVALID_REQUEST, None));
    });
}

#[test]
fn bad_envelopes_get_the_errors_of_kafka() {
    with_controller(&[], |_, controller| async move {
        let holding = |frame| envelope(frame, &user("alice"));
        let good = holding(frame(2, 1, &DescribeQuorumRequest::default()));
        let with_principal = |bytes: Option<&'static [u8]>| EnvelopeRequest {
            request_principal: bytes.map(Bytes::from_static),
            ..good.clone()
        };
        let create_topics = |version, body: &[u8]| holding(frame_of(ApiKey::CreateTopics as i16, version, 1, 2, body));
        let mut link = controller.honest().await;
        for (envelope, code) in [
            (with_principal(None), ErrorCode::PRINCIPAL_DESERIALIZATION_FAILURE),
            (with_principal(Some(b"\x00\x00\x06Group\x02a\x00\x00")), ErrorCode::PRINCIPAL_DESERIALIZATION_FAILURE),
            (EnvelopeRequest { client_host_address: Bytes::new(), ..good.clone() }, ErrorCode::INVALID_REQUEST),
            (holding(frame(0, 1, &good)), ErrorCode::INVALID_REQUEST),
            (holding(frame(12, 1, &MetadataRequest::default())), ErrorCode::INVALID_REQUEST),
            (holding(frame(1, 1, &BrokerHeartbeatRequest::default())), ErrorCode::INVALID_REQUEST),
            (EnvelopeRequest { request_data: Bytes::new(), ..good.clone() }, ErrorCode::UNSUPPORTED_VERSION),
            (create_topics(99, &[]), ErrorCode::UNSUPPORTED_VERSION),
            (create_topics(7, &[9]), ErrorCode::UNSUPPORTED_VERSION),
            (good.clone(), ErrorCode::NONE),
        ] {
            assert_eq!(link.call(0, &envelope).await.expect("is answered").error_code, code, "{envelope:?}");
        }
    });
}

/// The node's own broker needs no rights, because it does not use the listener.
#[test]
fn a_client_without_rights_is_refused() {
    with_controller(&[AUTHORIZER], |_, controller| async move {
        let mut link = controller.honest().await;
        macro_rules! are_refused {
            ($($request:ty),*) => {$(
                let answer = link.call(*<$request>::API.versions().end(), &<$request>::default()).await;
                let code = answer.expect("is answered").error_code;
                assert_eq!(code, ErrorCode::CLUSTER_AUTHORIZATION_FAILED, stringify!($request));
            )*};
        }
        are_refused!(FetchRequest, FetchSnapshotRequest, VoteRequest, BeginQuorumEpochRequest, EndQuorumEpochRequest);
        are_refused!(DescribeQuorumRequest, AddRaftVoterRequest, RemoveRaftVoterRequest, UpdateRaftVoterRequest);
        are_refused!(BrokerRegistrationRequest, BrokerHeartbeatRequest, ControllerRegistrationRequest);
        are_refused!(AlterPartitionRequest, AllocateProducerIdsRequest, AssignReplicasToDirsRequest);
        are_refused!(EnvelopeRequest, DescribeClusterRequest, UnregisterBrokerRequest);
    });
}

#[test]
fn a_forwarded_request_has_the_rights_of_its_client() {
    let settings = [AUTHORIZER, ("super.users", "User:ANONYMOUS"), ("delegation.token.secret.key", "secret")];
    with_controller(&settings, |broker, controller| async move {
        let may_create = |principal: &'static str, host: &'static str| AclCreation {
            resource_type: ResourceType::CLUSTER.0,
            resource_name: CLUSTER_NAME.into(),
            resource_pattern_type: PatternType::LITERAL.0,
            principal: principal.into(),
            host: host.into(),
            operation: Operation::CREATE.0,
            permission_type: Permission::ALLOW.0,
        };
        let creations = vec![may_create("User:alice", "192.0.2.7"), may_create("User:bob", "127.0.0.1")];
        broker.honest().await.call(3, &CreateAclsRequest { creations }).await.expect("is answered");
        for (name, code) in [("alice", ErrorCode::NONE), ("bob", ErrorCode::TOPIC_AUTHORIZATION_FAILED)] {
            let created = forward(&controller, &user(name), &new_topics([name.to_owned()])).await;
            assert_eq!(created.topics[0].error_code, code, "{name}");
        }

        let (token, refused) =
            (CreateDelegationTokenRequest::default(), ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED);
        let issued = forward(&controller, &user("alice"), &token).await;
        assert_eq!((issued.error_code, &*issued.principal_name), (ErrorCode::NONE, "alice"));
        let by_token = Principal { is_by_token: true, ..user("alice") };
        assert_eq!(forward(&controller, &by_token, &token).await.error_code, refused);
        assert_eq!(controller.honest().await.call(3, &token).await.expect("is answered").error_code, refused);
    });
}
