//! Brokers and controllers join the cluster, and brokers leave it for good.

use std::collections::BTreeMap;

use corelane_core::base::{BrokerEpoch, NodeId, Uuid};
use corelane_core::compact::CompactCollect;
use corelane_core::limits::{REGISTERED_NODES_MAX, REGISTRATION_ENTRIES_MAX, REGISTRATION_TEXT_BYTES_MAX};
use corelane_core::metadata::operations::{self, node_key};
use corelane_core::metadata::{
    BrokerRegistration, Endpoint, KRAFT_VERSION, METADATA_VERSION, MetadataImage, MetadataRecord, SupportedFeature,
};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    BrokerRegistrationRequest, BrokerRegistrationResponse, ControllerRegistrationRequest,
    ControllerRegistrationResponse, UnregisterBrokerRequest, UnregisterBrokerResponse,
};
use corelane_core::protocol::records::register_controller_record::{ControllerEndpoint, ControllerFeature};
use corelane_core::protocol::records::{RegisterControllerRecord, UnregisterBrokerRecord};

use super::changes::{Cause, Changes};
use super::log_reports::sends_reports;
use super::only_broker::{is_only_broker, is_own_broker, retake_all};
use super::requests::{Context, Sender};
use super::sessions::{Sessions, offset_of_last};
use super::{old_nodes, queues};

/// From this version on, a registration tells in which epoch the broker stopped cleanly.
const VERSION_WITH_PREVIOUS_EPOCH: i16 = 3;

/// Directory ids below this are reserved (KIP-858). Kafka reads the lower half of an id as a signed number.
const RESERVED_DIRECTORIES: i64 = 100;

/// The numbers of PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL.
const SECURITY_PROTOCOLS: std::ops::RangeInclusive<i16> = 0..=3;

/// The listeners and the features of a registration request. Each of the two requests has its own types for them.
macro_rules! endpoints_and_features {
    ($request:ident) => {{
        let endpoints = $request.listeners.into_iter().map(|listener| Endpoint {
            name: listener.name,
            host: listener.host,
            port: listener.port,
            security_protocol: listener.security_protocol,
        });
        let features = $request.features.into_iter().map(|feature| SupportedFeature {
            name: feature.name,
            min_supported_version: feature.min_supported_version,
            max_supported_version: feature.max_supported_version,
        });
        (Vec::from_iter(endpoints), Vec::from_iter(features))
    }};
}

/// The registration that the sender of this request already has.
pub(super) fn same_incarnation<'a>(
    image: &'a MetadataImage,
    request: &BrokerRegistrationRequest,
) -> Option<&'a BrokerRegistration> {
    let existing: &BrokerRegistration = image.broker(request.broker_id)?;
    (existing.incarnation_id == request.incarnation_id).then_some(existing)
}

/// The reason to refuse the program of a new process. It goes to the log, because the response has no field for it.
pub(super) fn refusal(image: &MetadataImage, request: &BrokerRegistrationRequest, sender: Sender) -> Option<String> {
    old_nodes::broker_refusal(request, sender).or_else(|| queues::refusal(image, request))
}

/// Registers a new incarnation fenced, with the offset of the first record as its epoch. A known incarnation keeps its
/// epoch and state; that is how a broker says that a directory works again.
pub(super) fn register_broker(
    context: &Context<'_>,
    cluster_id: &str,
    sessions: &mut Sessions,
    request: BrokerRegistrationRequest,
    version: i16,
    sender: Sender,
) -> (Vec<MetadataRecord>, BrokerRegistrationResponse) {
    let (image, id) = (context.image, request.broker_id);
    let same = same_incarnation(image, &request);
    let has_rival = sender == Sender::Network
        && same.is_none()
        && (is_own_broker(context.config, id)
            || image.broker(id).is_some_and(|existing| {
                sessions.is_alive(existing, context.now) && !is_restart(context, sessions, existing, &request)
            }));
    let is_clean = (version >= VERSION_WITH_PREVIOUS_EPOCH || sender == Sender::OwnProcess)
        && image.broker(id).is_some_and(|existing| existing.broker_epoch == request.previous_broker_epoch);
    // The directories have seen a clean stop, but not the registration after it.
    let is_restored =
        image.broker(id).is_some_and(|it| (0..it.broker_epoch.0).contains(&request.previous_broker_epoch.0));
    let checked = if request.cluster_id != cluster_id {
        Err(ErrorCode::INCONSISTENT_CLUSTER_ID)
    } else if image.operations().is_removed(id, &request.log_dirs) {
        Err(ErrorCode::BROKER_ID_NOT_REGISTERED)
    } else if has_rival {
        Err(ErrorCode::DUPLICATE_BROKER_REGISTRATION)
    } else if same.is_none() && refusal(image, &request, sender).is_some() {
        Err(ErrorCode::UNSUPPORTED_VERSION)
    } else {
        new_registration(image, request, sender)
    };
    let mut broker = match checked {
        Ok(broker) => broker,
        Err(error_code) => return (Vec::new(), BrokerRegistrationResponse { error_code, ..Default::default() }),
    };
    let mut records = if let Some(same) = same {
        broker.broker_epoch = same.broker_epoch;
        broker.fenced = same.fenced;
        broker.in_controlled_shutdown = same.in_controlled_shutdown;
        Vec::new()
    } else if sender == Sender::OwnProcess && is_only_broker(image, id) {
        retake_all(image, &broker, is_clean)
    } else if is_restored && sends_reports(&broker) {
        let mut changes = Changes::new(context);
        changes.lose_logs(id);
        changes.into_records()
    } else {
        after_stop(context, id, is_clean)
    };
    // The registration comes last. If it is lost, the broker's next attempt repeats the changes of partitions.
    sessions.register(&broker, offset_of_last(image, records.len() + 1));
    let response = BrokerRegistrationResponse { broker_epoch: broker.broker_epoch, ..Default::default() };
    records.push(broker.into());
    (records, response)
}

/// Whether a request comes from the same directories as a process that has stopped cleanly, or seems lost.
fn is_restart(
    context: &Context<'_>,
    sessions: &Sessions,
    existing: &BrokerRegistration,
    request: &BrokerRegistrationRequest,
) -> bool {
    context.config.cluster.has_fast_failover
        && request.log_dirs.iter().any(|directory| existing.log_dirs.contains(directory))
        && (request.previous_broker_epoch == existing.broker_epoch || sessions.is_suspected(existing))
}

/// Takes the previous incarnation out of the ISRs. After an unclean stop it may lack records, so it leaves the ELRs
/// too.
fn after_stop(context: &Context<'_>, id: NodeId, is_clean: bool) -> Vec<MetadataRecord> {
    let mut changes = Changes::new(context);
    if is_clean {
        changes.leave_isrs(id);
    } else if !changes.has_elr() {
        changes.revise(Cause::StoppedUncleanly(id), |partition| partition.isr.contains(&id));
    } else {
        changes.revise(Cause::StoppedUncleanly(id), |partition| partition.isr.contains(&id));
        changes.revise(Cause::StoppedUncleanly(id), |partition| partition.eligible_leader_replicas.contains(&id));
    }
    changes.into_records()
}

fn new_registration(
    image: &MetadataImage,
    request: BrokerRegistrationRequest,
    sender: Sender,
) -> Result<BrokerRegistration, ErrorCode> {
    if request.is_migrating_zk_broker {
        return Err(ErrorCode::BROKER_ID_NOT_REGISTERED);
    }
    let (mut end_points, features) = endpoints_and_features!(request);
    check_bounds(request.broker_id, image.brokers.keys().copied(), &end_points, &features)?;
    check_directories(image, request.broker_id, &request.log_dirs)?;
    if sender == Sender::Network {
        end_points = checked_endpoints(end_points)?;
    }
    check_features(image, &features)?;
    Ok(BrokerRegistration {
        broker_id: request.broker_id,
        is_migrating_zk_broker: false,
        incarnation_id: request.incarnation_id,
        broker_epoch: BrokerEpoch(image.position.end_offset.0),
        end_points,
        features,
        rack: request.rack,
        fenced: true,
        in_controlled_shutdown: false,
        log_dirs: request.log_dirs,
        cordoned_log_dirs: None,
    })
}

/// Every node keeps a registration in memory. A negative id would mean "no leader" in a partition.
fn check_bounds(
    id: NodeId,
    registered: impl Iterator<Item = NodeId>,
    endpoints: &[Endpoint],
    features: &[SupportedFeature],
) -> Result<(), ErrorCode> {
    let texts = endpoints.iter().flat_map(|endpoint| [&endpoint.name, &endpoint.host]);
    let text_bytes: usize = texts.chain(features.iter().map(|feature| &feature.name)).map(|text| text.len()).sum();
    let is_large =
        endpoints.len().max(features.len()) > REGISTRATION_ENTRIES_MAX || text_bytes > REGISTRATION_TEXT_BYTES_MAX;
    let is_full = registered.filter(|other| *other != id).count() >= REGISTERED_NODES_MAX;
    if id.0 < 0 || is_large || is_full { Err(ErrorCode::INVALID_REGISTRATION) } else { Ok(()) }
}

/// Kafka's controllers stop at a record that gives a directory to two brokers.
fn check_directories(image: &MetadataImage, id: NodeId, directories: &[Uuid]) -> Result<(), ErrorCode> {
    if !(1..=REGISTRATION_ENTRIES_MAX).contains(&directories.len()) {
        return Err(ErrorCode::INVALID_REGISTRATION);
    }
    let is_reserved = |directory: &Uuid| {
        u64::try_from(u128::from_be_bytes(directory.0)).is_ok_and(|lower| lower.cast_signed() < RESERVED_DIRECTORIES)
    };
    let distinct = directories.iter().collect_set();
    let mut foreign = image.brokers.values().filter(|other| other.broker_id != id).flat_map(|other| &other.log_dirs);
    let is_invalid = distinct.len() < directories.len()
        || directories.iter().any(is_reserved)
        || foreign.any(|directory| distinct.contains(directory));
    if is_invalid { Err(ErrorCode::INVALID_REGISTRATION) } else { Ok(()) }
}

/// Keeps the last endpoint of each name. Kafka has no error code of its own for an endpoint that nobody can reach.
/// Its brokers and controllers cannot replay the record of a broker's endpoint without a name.
fn checked_endpoints(endpoints: Vec<Endpoint>) -> Result<Vec<Endpoint>, ErrorCode> {
    let has_protocols = endpoints.iter().all(|endpoint| SECURITY_PROTOCOLS.contains(&endpoint.security_protocol));
    let mut distinct: Vec<Endpoint> = Vec::new();
    let mut positions = BTreeMap::new();
    for endpoint in endpoints {
        let position = *positions.entry(endpoint.name.clone()).or_insert(distinct.len());
        match distinct.get_mut(position) {
            Some(earlier) => *earlier = endpoint,
            None => distinct.push(endpoint),
        }
    }
    let has_addresses = distinct.iter().all(|endpoint| endpoint.port != 0 && !endpoint.host.trim().is_empty());
    let has_names = distinct.iter().all(|endpoint| !endpoint.name.is_empty());
    if has_protocols && has_addresses && has_names { Ok(distinct) } else { Err(ErrorCode::UNKNOWN_SERVER_ERROR) }
}

/// The broker must support each finalized level. It supports only level 0 of a feature that it does not name.
fn check_features(image: &MetadataImage, offered: &[SupportedFeature]) -> Result<(), ErrorCode> {
    let level = |name: &str| if name == KRAFT_VERSION { image.kraft_version } else { image.feature_level(name) };
    let fits = |feature: &SupportedFeature| {
        (feature.min_supported_version..=feature.max_supported_version).contains(&level(&feature.name))
    };
    let is_offered = |name: &str| offered.iter().any(|feature| feature.name == name);
    let mut finalized = image.features.keys().map(String::as_str).chain([KRAFT_VERSION]);
    if !offered.iter().all(fits) {
        Err(ErrorCode::UNSUPPORTED_VERSION)
    } else if !is_offered(METADATA_VERSION) {
        Err(ErrorCode::INVALID_REGISTRATION)
    } else if finalized.any(|name| level(name) != 0 && !is_offered(name)) {
        Err(ErrorCode::UNSUPPORTED_VERSION)
    } else {
        Ok(())
    }
}

/// Removes a registration, also that of a running broker. The broker stays among the replicas of its partitions.
pub(super) fn unregister_broker(
    context: &Context<'_>,
    request: &UnregisterBrokerRequest,
) -> (Vec<MetadataRecord>, UnregisterBrokerResponse) {
    let id = NodeId(request.broker_id);
    let refused = |error_code, message: String| {
        (Vec::new(), UnregisterBrokerResponse { error_code, error_message: Some(message.into()), ..Default::default() })
    };
    if context.image.broker(id).is_none() {
        return refused(ErrorCode::BROKER_ID_NOT_REGISTERED, format!("Broker ID {id} is not currently registered"));
    }
    if is_own_broker(context.config, id) && is_only_broker(context.image, id) {
        return refused(ErrorCode::INVALID_REQUEST, format!("broker {id} runs, and is all there is of this cluster"));
    }
    let mut changes = Changes::new(context);
    unregister(&mut changes, id);
    (changes.into_records(), UnregisterBrokerResponse::default())
}

/// The node's state ends last, so that the next controller completes a removal.
pub(super) fn unregister(changes: &mut Changes<'_>, id: NodeId) {
    let image = changes.image_before();
    if let Some(broker) = image.broker(id) {
        changes.leave_isrs(id);
        changes.revise(Cause::Leaves(id), |partition| partition.eligible_leader_replicas.contains(&id));
        changes.push(UnregisterBrokerRecord { broker_id: id, broker_epoch: broker.broker_epoch });
    }
    for (_, field, _) in image.operations().of_nodes().filter(|(node, ..)| *node == id) {
        changes.push(operations::record(&node_key(id, field), None));
    }
}

pub(super) fn register_controller(
    image: &MetadataImage,
    request: ControllerRegistrationRequest,
) -> (Vec<MetadataRecord>, ControllerRegistrationResponse) {
    match new_controller(image, request) {
        Ok(record) => (vec![record.into()], ControllerRegistrationResponse::default()),
        Err(error_code) => {
            let message = "The id, the listeners or the features of the controller are invalid.";
            let error_message = Some(message.into());
            (Vec::new(), ControllerRegistrationResponse { error_code, error_message, ..Default::default() })
        }
    }
}

fn new_controller(
    image: &MetadataImage,
    request: ControllerRegistrationRequest,
) -> Result<RegisterControllerRecord, ErrorCode> {
    let id = NodeId(request.controller_id);
    let (endpoints, features) = endpoints_and_features!(request);
    check_bounds(id, image.controllers().map(|other| other.controller_id), &endpoints, &features)?;
    Ok(controller_record(id, request.incarnation_id, checked_endpoints(endpoints)?, features))
}

pub(super) fn controller_record(
    controller_id: NodeId,
    incarnation_id: Uuid,
    endpoints: Vec<Endpoint>,
    features: Vec<SupportedFeature>,
) -> RegisterControllerRecord {
    let end_points = endpoints.into_iter().map(|endpoint| {
        let Endpoint { name, host, port, security_protocol } = endpoint;
        ControllerEndpoint { name, host, port, security_protocol }
    });
    let features = features.into_iter().map(|feature| {
        let SupportedFeature { name, min_supported_version, max_supported_version } = feature;
        ControllerFeature { name, min_supported_version, max_supported_version }
    });
    RegisterControllerRecord {
        controller_id,
        incarnation_id,
        zk_migration_ready: false,
        end_points: end_points.collect(),
        features: features.collect(),
    }
}
