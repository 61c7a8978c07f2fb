//! Registrations, heartbeats and sessions of brokers.

use corelane_core::base::{BrokerEpoch, Monotonic, NodeId, Uuid};
use corelane_core::metadata::{BrokerRegistration, Endpoint, MetadataRecord, SupportedFeature};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationRequest, broker_registration_request,
};
use corelane_core::protocol::records::BrokerRegistrationChangeRecord;

use super::state::{Session, State};

/// `broker.session.timeout.ms`.
pub const SESSION_MS: u64 = 9000;

/// Directory ids below this are reserved (KIP-858).
const RESERVED_DIRECTORIES: u128 = 100;

/// The state of a broker after a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    Fenced,
    Unfenced,
    Stopping,
    /// It may stop now.
    Stopped,
}

impl State {
    /// Registers a broker, and returns its epoch.
    pub(super) fn register(
        &mut self,
        request: &BrokerRegistrationRequest,
        now: Monotonic,
    ) -> Result<BrokerEpoch, ErrorCode> {
        let id = request.broker_id;
        let existing = self.image.broker(id).cloned();
        let is_same = existing.as_ref().is_some_and(|broker| broker.incarnation_id == request.incarnation_id);
        if request.cluster_id.as_str() != self.cluster_id {
            return Err(ErrorCode::INCONSISTENT_CLUSTER_ID);
        }
        let is_refused = request.listeners.iter().any(|listener| self.refused_host.as_deref() == Some(&*listener.host));
        if is_refused || existing.is_some() && !is_same && self.has_session(id, now) {
            return Err(ErrorCode::DUPLICATE_BROKER_REGISTRATION);
        }
        if request.is_migrating_zk_broker {
            return Err(ErrorCode::BROKER_ID_NOT_REGISTERED);
        }
        self.check_directories(id, &request.log_dirs)?;
        self.check_features(&request.features)?;

        let first_offset = self.log.end_offset();
        let stored = existing.as_ref().map(|broker| broker.broker_epoch);
        let mut records = Vec::new();
        if let Some(stored) = stored.filter(|_| !is_same) {
            let is_clean = stored == request.previous_broker_epoch;
            if is_clean && self.unclean_epochs.get(&id) == Some(&stored) {
                self.fault(format!("broker {id} claims a clean stop in epoch {stored}, which ended without one"));
            }
            records = self.after_stop(id, is_clean);
        }
        let (broker_epoch, fenced) = match &existing {
            Some(existing) if is_same => (existing.broker_epoch, existing.fenced),
            _ => (BrokerEpoch(first_offset), true),
        };
        records.push(MetadataRecord::RegisterBroker(registration(request, broker_epoch, fenced)));
        self.registered_at.insert(id, first_offset + i64::try_from(records.len()).expect("are few") - 1);
        self.append(records, now);
        Ok(broker_epoch)
    }

    fn has_session(&self, id: NodeId, now: Monotonic) -> bool {
        self.sessions.get(&id).is_some_and(|session| now < session.last_contact.plus_ms(SESSION_MS))
    }

    fn check_directories(&self, id: NodeId, directories: &[Uuid]) -> Result<(), ErrorCode> {
        let mut sorted = directories.to_vec();
        sorted.sort_unstable();
        sorted.dedup();
        let is_reserved = |directory: &Uuid| u128::from_be_bytes(directory.0) < RESERVED_DIRECTORIES;
        let others = self.image.brokers.values().filter(|broker| broker.broker_id != id);
        let is_taken = others.flat_map(|broker| &broker.log_dirs).any(|directory| sorted.contains(directory));
        if sorted.is_empty() || sorted.len() < directories.len() || sorted.iter().any(is_reserved) || is_taken {
            return Err(ErrorCode::INVALID_REGISTRATION);
        }
        Ok(())
    }

    /// The broker must support every finalized feature at its current level.
    fn check_features(&self, offered: &[broker_registration_request::Feature]) -> Result<(), ErrorCode> {
        let kraft_version = ("kraft.version".to_owned(), 1);
        let in_use = self.image.features.iter().chain([(&kraft_version.0, &kraft_version.1)]);
        for (name, level) in in_use {
            match offered.iter().find(|feature| feature.name.as_str() == name) {
                Some(feature) if (feature.min_supported_version..=feature.max_supported_version).contains(level) => {}
                None if name == "metadata.version" => return Err(ErrorCode::INVALID_REGISTRATION),
                _ => return Err(ErrorCode::UNSUPPORTED_VERSION),
            }
        }
        Ok(())
    }

    /// Handles a heartbeat, and returns the broker's new state.
    pub(super) fn heartbeat(
        &mut self,
        request: &BrokerHeartbeatRequest,
        now: Monotonic,
    ) -> Result<BrokerHeartbeatResponse, ErrorCode> {
        let id = request.broker_id;
        let broker = self.image.broker(id).cloned().ok_or(ErrorCode::STALE_BROKER_EPOCH)?;
        if broker.broker_epoch != request.broker_epoch {
            return Err(ErrorCode::STALE_BROKER_EPOCH);
        }
        let applied_offset = request.current_metadata_offset;
        if applied_offset >= self.high_watermark.max(0) {
            let committed = self.high_watermark;
            self.fault(format!(
                "broker {id} says that it has applied offset {applied_offset}, with {committed} committed"
            ));
        }
        let session =
            self.sessions.entry(id).or_insert(Session { last_contact: now, applied_offset, shutdown_offset: 0 });
        (session.last_contact, session.applied_offset) = (now, applied_offset);
        let is_caught_up = self.registered_at.get(&id).is_some_and(|registered| applied_offset >= *registered);
        let next = self.next_state(&broker, request, is_caught_up);
        let records = match next {
            Next::Unfenced if broker.fenced => self.unfence(&broker),
            Next::Fenced | Next::Stopped if !broker.fenced => self.fence(&broker),
            Next::Stopping if !broker.in_controlled_shutdown => self.begin_shutdown(&broker),
            _ => Vec::new(),
        };
        let stops = next == Next::Stopping && !broker.in_controlled_shutdown;
        let end_offset = self.append(records, now);
        if let Some(session) = self.sessions.get_mut(&id).filter(|_| stops) {
            session.shutdown_offset = end_offset;
        }
        Ok(BrokerHeartbeatResponse {
            is_caught_up,
            is_fenced: matches!(next, Next::Fenced | Next::Stopped),
            should_shut_down: next == Next::Stopped,
            ..Default::default()
        })
    }

    fn next_state(&self, broker: &BrokerRegistration, request: &BrokerHeartbeatRequest, is_caught_up: bool) -> Next {
        let leads = self.partitions().any(|(_, _, partition)| partition.leader == Some(broker.broker_id));
        if broker.fenced {
            return match (request.want_shut_down, request.want_fence) {
                (true, _) => Next::Stopped,
                (false, false) if is_caught_up => Next::Unfenced,
                _ => Next::Fenced,
            };
        }
        if broker.in_controlled_shutdown {
            let active = self.sessions.iter().filter(|(id, _)| self.is_active(**id));
            let applied = active.map(|(_, session)| session.applied_offset).min().unwrap_or(i64::MAX);
            let gave_up = self.sessions.get(&broker.broker_id).map_or(0, |session| session.shutdown_offset);
            return if leads || applied < gave_up - 1 { Next::Stopping } else { Next::Stopped };
        }
        match (request.want_shut_down, request.want_fence) {
            (true, _) if leads => Next::Stopping,
            (true, _) => Next::Stopped,
            (false, true) => Next::Fenced,
            (false, false) => Next::Unfenced,
        }
    }

    fn unfence(&mut self, broker: &BrokerRegistration) -> Vec<MetadataRecord> {
        let mut records = vec![change_of(broker, |change| change.fenced = -1)];
        records.extend(self.after_unfencing(broker.broker_id));
        records
    }

    fn fence(&mut self, broker: &BrokerRegistration) -> Vec<MetadataRecord> {
        let mut records = self.after_stop(broker.broker_id, true);
        records.push(change_of(broker, |change| change.fenced = 1));
        records
    }

    fn begin_shutdown(&mut self, broker: &BrokerRegistration) -> Vec<MetadataRecord> {
        let mut records = vec![change_of(broker, |change| change.in_controlled_shutdown = 1)];
        records.extend(self.after_stop(broker.broker_id, true));
        records
    }

    /// Fences the broker that has been silent for longest, if it has been for a session.
    pub(super) fn fence_silent(&mut self, now: Monotonic) {
        let silent =
            |id: &NodeId| self.image.broker(*id).is_some_and(|broker| !broker.fenced) && !self.has_session(*id, now);
        let longest = self.sessions.iter().filter(|(id, _)| silent(id)).min_by_key(|(_, session)| session.last_contact);
        if let Some(broker) = longest.and_then(|(id, _)| self.image.broker(*id).cloned()) {
            let records = self.fence(&broker);
            self.append(records, now);
        }
    }
}

fn change_of(broker: &BrokerRegistration, set: impl Fn(&mut BrokerRegistrationChangeRecord)) -> MetadataRecord {
    let (broker_id, broker_epoch) = (broker.broker_id, broker.broker_epoch);
    let mut change = BrokerRegistrationChangeRecord { broker_id, broker_epoch, ..Default::default() };
    set(&mut change);
    change.into()
}

fn registration(request: &BrokerRegistrationRequest, broker_epoch: BrokerEpoch, fenced: bool) -> BrokerRegistration {
    let endpoint = |listener: &broker_registration_request::Listener| Endpoint {
        name: listener.name.clone(),
        host: listener.host.clone(),
        port: listener.port,
        security_protocol: listener.security_protocol,
    };
    let feature = |feature: &broker_registration_request::Feature| SupportedFeature {
        name: feature.name.clone(),
        min_supported_version: feature.min_supported_version,
        max_supported_version: feature.max_supported_version,
    };
    BrokerRegistration {
        broker_id: request.broker_id,
        incarnation_id: request.incarnation_id,
        broker_epoch,
        end_points: request.listeners.iter().map(endpoint).collect(),
        features: request.features.iter().map(feature).collect(),
        rack: request.rack.clone(),
        fenced,
        log_dirs: request.log_dirs.clone(),
        ..Default::default()
    }
}
