//! Turns administrative requests and their responses into entries of the audit log.
//!
//! It reads both as they were on the wire. So no early return of a handler escapes it, and neither does a request that
//! a broker only passes on.
//!
//! The node that decides has the entry. In an Envelope, the peer is the client of the broker that has forwarded it.
//! That broker has the entry instead if its controller has no audit log, or if an attempt got no answer.

mod access;
mod cluster;
mod offsets;
mod operations;
mod settings;
mod topics;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use corelane_audit::{Actor, Entry};
use corelane_core::base::PartitionIndex;
use corelane_core::config::LogLevels;
use corelane_core::limits::{AUDIT_DECODED_BYTES_MAX, AUDIT_INLINE_BYTES_MAX, SERVED_PART_BYTES};
use corelane_core::metadata::{MetadataImage, Partition, quoted};
use corelane_core::protocol::messages::ResponseHeader;
use corelane_core::protocol::wire::{DecodeError, DecodeErrorKind, Reader};
use corelane_core::protocol::{ApiKey, ErrorCode, Message, Request as RequestMessage};

use super::k27_write_txn_markers::is_of_coordinator;
use crate::request::Request;
use crate::request::response::{Piece, Response, Serving};
use crate::request::wide::drop_on_helper;
use crate::request::witness::{Facts, Witness};
use crate::services::Services;
use crate::shard::ShardSys;
use crate::task_sync::both_of;

type Describe = fn(&Exchange) -> Result<(), DecodeError>;

/// The codes of a response, by name and partition.
type Codes<'a> = BTreeMap<(&'a str, i32), ErrorCode>;

/// `None` if the request is no administrative change.
pub(super) fn describer<S: ShardSys>(services: &Services<S>, request: &Request) -> Option<Describe> {
    let describe: Describe = match request.key {
        ApiKey::CreateTopics => topics::create,
        ApiKey::DeleteTopics => topics::delete,
        ApiKey::CreatePartitions => topics::grow,
        ApiKey::DeleteRecords => topics::delete_records,
        ApiKey::WriteTxnMarkers if !(is_of_coordinator(request) && services.security.access(request).may_follow()) => {
            topics::end_transactions
        }
        ApiKey::AlterConfigs => settings::replace,
        ApiKey::IncrementalAlterConfigs => settings::alter,
        ApiKey::AlterClientQuotas => settings::quotas,
        ApiKey::UpdateFeatures => settings::features,
        ApiKey::CreateAcls => access::create_acls,
        ApiKey::DeleteAcls => access::delete_acls,
        ApiKey::AlterUserScramCredentials => access::passwords,
        ApiKey::CreateDelegationToken => access::create_token,
        ApiKey::RenewDelegationToken => access::renew_token,
        ApiKey::ExpireDelegationToken => access::expire_token,
        ApiKey::OffsetCommit if offsets::is_reset(request) => offsets::reset,
        ApiKey::OffsetDelete => offsets::delete,
        ApiKey::DeleteGroups => offsets::delete_groups,
        ApiKey::AlterShareGroupOffsets => offsets::reset_shared,
        ApiKey::DeleteShareGroupOffsets => offsets::delete_shared,
        ApiKey::ElectLeaders => cluster::elect,
        ApiKey::AlterPartitionReassignments => cluster::reassign,
        ApiKey::UnregisterBroker => cluster::unregister,
        ApiKey::AddRaftVoter => cluster::add_voter,
        ApiKey::RemoveRaftVoter => cluster::remove_voter,
        _ => return None,
    };
    corelane_audit::is_on().then_some(describe)
}

/// The client of a request, for a handler that makes its entries itself.
pub(super) fn actor_of(request: &Request) -> Arc<Actor> {
    Arc::new(Actor::new(Some(&request.peer.principal().name), Some(request.origin.peer), request.client_id.as_deref()))
}

/// Adds the entry, with the code of its response. Without a code, the change may or may not have been made.
pub(super) fn record(actor: &Arc<Actor>, entry: Entry, code: Option<ErrorCode>) {
    let entry = match code {
        Some(ErrorCode::NONE) => entry,
        Some(code) => entry.failed(code.name()),
        None => entry.failed("UNKNOWN"),
    };
    corelane_audit::record(actor, entry);
}

/// For a topic that a broker has created because a client needs it.
pub(super) fn record_automatic_topic(actor: &Arc<Actor>, name: &str) {
    corelane_audit::record(actor, Entry::new("auto-create topic", name));
}

/// Serves a request with `handle`, and adds its entries before it is answered.
#[cold]
pub(super) fn serve<S: ShardSys>(
    services: Rc<Services<S>>,
    mut request: Request,
    describe: Describe,
    handle: fn(Rc<Services<S>>, Request) -> Serving<S>,
) -> Serving<S> {
    let witness = Witness::new();
    request.witness = witness.clone();
    let mut exchange = Exchange {
        key: request.key,
        version: request.version,
        actor: actor_of(&request),
        body: request.body(),
        response: Vec::new(),
        image_at_arrival: services.shard.with_rights(Arc::clone),
        levels: (request.key == ApiKey::IncrementalAlterConfigs).then(|| services.shard.settings.log.levels()),
        offsets: Vec::new(),
        facts: Facts::default(),
    };
    let offsets = offsets::committed(&services, &request);
    let peer = Rc::clone(&request.peer);
    let handler = handle(Rc::clone(&services), request);
    Box::pin(async move {
        // Both begin in the first poll, so the coordinator tells the offsets before it changes them.
        let (offsets, response) = both_of(offsets, handler).await;
        match &response {
            Response::Postponed(_) | Response::AwaitsExcessPermit(_) => return response,
            Response::Frame(pieces, _) => exchange.response.extend(pieces.iter().filter_map(|piece| match piece {
                Piece::Bytes(bytes) => Some(bytes.clone()),
                Piece::Stored { .. } => None,
            })),
            Response::Close | Response::Nothing => {}
        }
        // A consumer may share the connection with code that watches its lag.
        peer.has_described_groups.update(|has| has && exchange.key != ApiKey::OffsetCommit);
        exchange.offsets = offsets;
        exchange.facts = witness.take();
        let sys = &services.shard.sys;
        if exchange.facts.is_left_to_controller() && !exchange.facts.resources.iter().any(|it| it.is_local) {
            return response;
        }
        let bytes = exchange.body.whole().len() + exchange.response.iter().map(Bytes::len).sum::<usize>();
        if bytes > AUDIT_INLINE_BYTES_MAX {
            sys.spawn_blocking(move || exchange.describe(describe)).await;
        } else {
            exchange.describe(describe);
            // Its images may be the last ones with the partitions of a large topic.
            if exchange.key == ApiKey::DeleteTopics {
                drop_on_helper(sys, Box::new(exchange));
            }
        }
        response
    })
}

/// A request that has been served.
pub(super) struct Exchange {
    key: ApiKey,
    version: i16,
    actor: Arc<Actor>,
    body: Reader,
    /// The frame with its size. It is empty if the connection closes instead.
    response: Vec<Bytes>,
    image_at_arrival: Arc<MetadataImage>,
    /// The log levels at the arrival.
    levels: Option<LogLevels>,
    offsets: offsets::Committed,
    facts: Facts,
}

impl Exchange {
    /// A malformed request has changed nothing, and names nothing.
    fn describe(&self, describe: Describe) {
        if let Err(DecodeError { kind: DecodeErrorKind::OutOfMemory { .. }, .. }) = describe(self) {
            self.record(Entry::new(self.key.name(), ""), None);
        }
    }

    /// The response is the default if there is none.
    fn decode<R: RequestMessage>(&self) -> Result<(R, R::Response), DecodeError> {
        let memory_bytes = self.body.memory_left().max(AUDIT_DECODED_BYTES_MAX);
        let mut request = R::decode(&mut self.body.clone().with_memory(memory_bytes, SERVED_PART_BYTES), self.version)?;
        request.drop_repeats(self.version);
        if self.response.is_empty() {
            return Ok((request, R::Response::default()));
        }
        let mut reader = Reader::new(self.response.concat().into());
        reader.skip(size_of::<i32>())?;
        ResponseHeader::decode(&mut reader, self.key.response_header_version(self.version))?;
        Ok((request, R::Response::decode(&mut reader, self.version)?))
    }

    /// The metadata before the change.
    fn before(&self) -> &MetadataImage {
        self.facts.image.as_ref().unwrap_or(&self.image_at_arrival)
    }

    fn partition(&self, topic: &str, index: i32) -> Option<&Partition> {
        self.before().topic(topic)?.partition(PartitionIndex(index))
    }

    fn record(&self, entry: Entry, code: Option<ErrorCode>) {
        let code = code.filter(|_| !self.response.is_empty());
        match code {
            Some(ErrorCode::NONE) if self.facts.is_delegated => {}
            // The first attempt may have made the change, so that the second one fails.
            Some(code) if self.facts.is_repeated && !code.is_none() => record(&self.actor, entry, None),
            _ => record(&self.actor, entry, code),
        }
    }
}

/// The code of one part, unless the whole request has failed.
fn code_of(whole: ErrorCode, codes: &Codes<'_>, name: &str, partition: i32) -> Option<ErrorCode> {
    if whole.is_none() { codes.get(&part(name, partition)).copied() } else { Some(whole) }
}

/// The key of a partition in a map. One name of 32 KB may stand for many partitions, and no valid one is cut.
fn part(topic: &str, index: i32) -> (&str, i32) {
    (quoted(topic), index)
}

fn partition_name(topic: &str, index: i32) -> String {
    format!("{}-{index}", quoted(topic))
}
