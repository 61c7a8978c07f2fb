//! The requests to this node's replica of the metadata log: fetches, elections, and changes of the voters.

use corelane_core::protocol::Request as RequestMessage;
use corelane_core::protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, FetchRequest, FetchSnapshotRequest, RemoveRaftVoterRequest,
    RemoveRaftVoterResponse,
};
use corelane_core::security::acl::Operation;

use super::{check_node, refuse};
use crate::api::HandlerResult;
use crate::quorum::Quorum;
use crate::request::Request;
use crate::security::words;
use crate::services::Services;
use crate::shard::ShardSys;

pub(in crate::api) async fn fetch<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: FetchRequest = request.decode()?;
    if let Err(code) = check_node(services, request) {
        return refuse::<S, FetchRequest>(request, code);
    }
    request.respond(&services.control().quorum.fetch(body, request.version, request.origin.listener).await)
}

pub(in crate::api) async fn fetch_snapshot<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: FetchSnapshotRequest = request.decode()?;
    if let Err(code) = check_node(services, request) {
        return refuse::<S, FetchSnapshotRequest>(request, code);
    }
    request.respond(&services.control().quorum.fetch_snapshot(body, request.version, request.origin.listener).await)
}

pub(in crate::api) async fn vote<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    answer_node(services, request, Quorum::vote)
}

pub(in crate::api) async fn begin_epoch<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    answer_node(services, request, Quorum::begin_quorum_epoch)
}

pub(in crate::api) async fn end_epoch<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    answer_node(services, request, Quorum::end_quorum_epoch)
}

pub(in crate::api) async fn update_voter<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    answer_node(services, request, Quorum::update_voter)
}

pub(in crate::api) async fn add_voter<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: AddRaftVoterRequest = request.decode()?;
    if let Err(error_code) = services.security.access(request).cluster(Operation::ALTER) {
        let error_message = Some(words(error_code).into());
        return request.respond(&AddRaftVoterResponse { error_code, error_message, ..Default::default() });
    }
    request.respond(&services.control().quorum.add_voter(&body, request.version))
}

pub(in crate::api) async fn remove_voter<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: RemoveRaftVoterRequest = request.decode()?;
    if let Err(error_code) = services.security.access(request).cluster(Operation::ALTER) {
        let error_message = Some(words(error_code).into());
        return request.respond(&RemoveRaftVoterResponse { error_code, error_message, ..Default::default() });
    }
    request.respond(&services.control().quorum.remove_voter(&body, request.version))
}

/// Serves a request of another node that the quorum answers at once.
fn answer_node<S: ShardSys, R: RequestMessage>(
    services: &Services<S>,
    request: &Request,
    answer: fn(&Quorum<S>, &R, i16) -> R::Response,
) -> HandlerResult<S> {
    let body: R = request.decode()?;
    if let Err(code) = check_node(services, request) {
        return refuse::<S, R>(request, code);
    }
    request.respond(&answer(&services.control().quorum, &body, request.version))
}
