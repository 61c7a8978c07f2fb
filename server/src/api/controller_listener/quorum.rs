//! The requests to this node's replica of the metadata log: fetches, elections, and changes of the voters.

use corelane_control::controller::log_reports::has_reports;
use corelane_control::controller::mover::sizes::has_sizes;
use corelane_core::failover::write_reports;
use corelane_core::protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, FetchRequest, FetchSnapshotRequest, RemoveRaftVoterRequest,
    RemoveRaftVoterResponse, VoteRequest,
};
use corelane_core::protocol::{ApiError, ErrorCode, KafkaString, Request as RequestMessage};
use corelane_core::security::acl::Operation;

use super::{check_node, members, refuse};
use crate::api::HandlerResult;
use crate::quorum::Quorum;
use crate::request::Request;
use crate::request::response::Response;
use crate::security::words;
use crate::services::Services;
use crate::shard::ShardSys;

pub(in crate::api) async fn fetch<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: FetchRequest = request.decode()?;
    if let Err(code) = check_replica(services, request) {
        return refuse::<S, FetchRequest>(request, code);
    }
    if write_reports::is_report(&body) {
        let control = services.control();
        control.failover.write_reports.borrow_mut().add(&control.quorum.committed(), &body);
        return Ok(Response::Nothing);
    }
    if has_reports(&body) || has_sizes(&body) {
        return members::decide(services, request, body).await;
    }
    request.respond(&services.control().quorum.fetch(body, request.version, request.origin.listener).await)
}

pub(in crate::api) async fn fetch_snapshot<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: FetchSnapshotRequest = request.decode()?;
    if let Err(code) = check_replica(services, request) {
        return refuse::<S, FetchSnapshotRequest>(request, code);
    }
    request.respond(&services.control().quorum.fetch_snapshot(body, request.version, request.origin.listener).await)
}

pub(in crate::api) async fn vote<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: VoteRequest = request.decode()?;
    if let Err(code) = check_replica(services, request) {
        return refuse::<S, VoteRequest>(request, code);
    }
    request.respond(&services.control().quorum.vote(&body, request.version, request.origin.listener).await)
}

pub(in crate::api) async fn begin_epoch<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    answer_node(services, request, Quorum::begin_epoch)
}

pub(in crate::api) async fn end_epoch<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    answer_node(services, request, Quorum::end_epoch)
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
    let (error_code, error_message) = outcome(services.control().quorum.add_voter(&body).await);
    request.respond(&AddRaftVoterResponse { error_code, error_message, ..Default::default() })
}

pub(in crate::api) async fn remove_voter<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: RemoveRaftVoterRequest = request.decode()?;
    if let Err(error_code) = services.security.access(request).cluster(Operation::ALTER) {
        let error_message = Some(words(error_code).into());
        return request.respond(&RemoveRaftVoterResponse { error_code, error_message, ..Default::default() });
    }
    let (error_code, error_message) = outcome(services.control().quorum.remove_voter(&body).await);
    request.respond(&RemoveRaftVoterResponse { error_code, error_message, ..Default::default() })
}

fn check_replica<S: ShardSys>(services: &Services<S>, request: &Request) -> Result<(), ErrorCode> {
    check_node(services, request)?;
    services.control().quorum.check_history(request.key, request.client_id.as_deref().unwrap_or_default())
}

fn outcome(changed: Result<(), ApiError>) -> (ErrorCode, Option<KafkaString>) {
    changed.map_or_else(|error| (error.code, Some(error.message.into())), |()| (ErrorCode::NONE, None))
}

/// Serves a request of another node that the quorum answers at once.
fn answer_node<S: ShardSys, R: RequestMessage>(
    services: &Services<S>,
    request: &Request,
    answer: fn(&Quorum<S>, &R, i16, usize) -> R::Response,
) -> HandlerResult<S> {
    let body: R = request.decode()?;
    if let Err(code) = check_replica(services, request) {
        return refuse::<S, R>(request, code);
    }
    request.respond(&answer(&services.control().quorum, &body, request.version, request.origin.listener))
}
