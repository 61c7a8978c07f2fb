//! Rate limits and checks for GetTelemetrySubscriptions and PushTelemetry.

use std::collections::{BTreeMap, BTreeSet};

use super::search::WantedMetrics;
use crate::base::{Monotonic, Uuid};
use crate::limits::{TELEMETRY_CLIENTS_MAX, TELEMETRY_MEMORY_MS_MIN};
use crate::protocol::ErrorCode;
use crate::protocol::messages::PushTelemetryRequest;
use crate::record::Codec;

/// The clients that have recently requested a subscription or pushed metrics.
#[derive(Debug, Default)]
pub struct TelemetryClients {
    clients: BTreeMap<Uuid, Known>,
    /// When each is forgotten.
    by_expiry: BTreeSet<(Monotonic, Uuid)>,
}

#[derive(Debug)]
struct Known {
    subscription_id: i32,
    requested_at: Option<Monotonic>,
    pushed_at: Option<Monotonic>,
    last_error: ErrorCode,
    /// The client has marked a push as its last.
    is_terminating: bool,
    expires_at: Monotonic,
}

impl Known {
    fn is_due(&self, interval_ms: i32, now: Monotonic) -> bool {
        let interval_ns = u64::try_from(interval_ms).unwrap_or(0) * 1_000_000;
        self.requested_at.max(self.pushed_at).is_none_or(|last| now.since_ns(last) >= interval_ns)
    }
}

impl TelemetryClients {
    /// Records a client's GetTelemetrySubscriptions request.
    ///
    /// # Errors
    /// THROTTLING_QUOTA_EXCEEDED before its interval is over, unless its last push was refused for an outdated
    /// subscription or an unsupported compression type.
    pub fn on_subscription_request(
        &mut self,
        instance: Uuid,
        wanted: &WantedMetrics,
        now: Monotonic,
    ) -> Result<(), ErrorCode> {
        let known = self.known(instance, wanted, now);
        let is_due = known.is_due(wanted.interval_ms, now);
        let follows_rejected_push =
            [ErrorCode::UNKNOWN_SUBSCRIPTION_ID, ErrorCode::UNSUPPORTED_COMPRESSION_TYPE].contains(&known.last_error);
        if !is_due && !follows_rejected_push {
            return Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED);
        }
        if is_due {
            known.requested_at = Some(now);
        }
        known.last_error = ErrorCode::NONE;
        Ok(())
    }

    /// Checks a push of at most `bytes_max` bytes of metrics, and returns its codec.
    ///
    /// # Errors
    /// The same codes as in Kafka, checked in the same order.
    pub fn on_push(
        &mut self,
        push: &PushTelemetryRequest,
        wanted: &WantedMetrics,
        bytes_max: usize,
        now: Monotonic,
    ) -> Result<Codec, ErrorCode> {
        let known = self.known(push.client_instance_id, wanted, now);
        let checked = check(known, push, wanted, bytes_max, now);
        known.last_error = checked.err().unwrap_or(ErrorCode::NONE);
        known.is_terminating = push.terminating;
        checked
    }

    /// Returns a client's state. A changed subscription resets it, so that the client may send a request at once.
    fn known(&mut self, instance: Uuid, wanted: &WantedMetrics, now: Monotonic) -> &mut Known {
        let before = self.clients.remove(&instance);
        if let Some(before) = &before {
            self.by_expiry.remove(&(before.expires_at, instance));
        }
        while let Some((at, oldest)) = self.by_expiry.first().copied() {
            if at > now && self.clients.len() < TELEMETRY_CLIENTS_MAX {
                break;
            }
            self.by_expiry.remove(&(at, oldest));
            self.clients.remove(&oldest);
        }
        let memory_ms = u64::try_from(wanted.interval_ms).unwrap_or(0).saturating_mul(3).max(TELEMETRY_MEMORY_MS_MIN);
        let expires_at = now.plus_ms(memory_ms);
        let before = before.filter(|before| before.subscription_id == wanted.subscription_id);
        let known = before.map_or_else(
            || Known {
                subscription_id: wanted.subscription_id,
                requested_at: None,
                pushed_at: None,
                last_error: ErrorCode::NONE,
                is_terminating: false,
                expires_at,
            },
            |before| Known { expires_at, ..before },
        );
        self.by_expiry.insert((expires_at, instance));
        self.clients.entry(instance).or_insert(known)
    }
}

fn check(
    known: &mut Known,
    push: &PushTelemetryRequest,
    wanted: &WantedMetrics,
    bytes_max: usize,
    now: Monotonic,
) -> Result<Codec, ErrorCode> {
    if known.is_terminating {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    // The first push after a subscription request may be early, because clients add jitter to spread their pushes.
    let is_due = known.requested_at > known.pushed_at || known.is_due(wanted.interval_ms, now);
    if is_due {
        known.pushed_at = Some(now);
    } else if !push.terminating {
        return Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED);
    }
    if push.subscription_id != wanted.subscription_id {
        return Err(ErrorCode::UNKNOWN_SUBSCRIPTION_ID);
    }
    let codec = Codec::from_id(i16::from(push.compression_type)).ok_or(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE)?;
    if push.metrics.len() > bytes_max { Err(ErrorCode::TELEMETRY_TOO_LARGE) } else { Ok(codec) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT: Uuid = Uuid([9; 16]);

    fn at_ms(ms: u64) -> Monotonic {
        Monotonic(0).plus_ms(ms)
    }

    fn wanted(subscription_id: i32) -> WantedMetrics {
        WantedMetrics { subscription_id, interval_ms: 1000, metrics: BTreeSet::new() }
    }

    fn push(subscription_id: i32) -> PushTelemetryRequest {
        PushTelemetryRequest { client_instance_id: CLIENT, subscription_id, ..Default::default() }
    }

    #[test]
    fn clients_ask_once_and_send_at_the_interval() {
        let (mut clients, first) = (TelemetryClients::default(), wanted(1));
        assert_eq!(clients.on_subscription_request(CLIENT, &first, at_ms(0)), Ok(()));
        assert_eq!(
            clients.on_subscription_request(CLIENT, &first, at_ms(999)),
            Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED)
        );
        let mut send =
            |push: &PushTelemetryRequest, wanted: &WantedMetrics, ms| clients.on_push(push, wanted, 100, at_ms(ms));
        assert_eq!(send(&push(1), &first, 500), Ok(Codec::None));
        assert_eq!(send(&push(1), &first, 1000), Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED));
        assert_eq!(send(&push(1), &first, 1500), Ok(Codec::None));
        let large = PushTelemetryRequest { metrics: vec![0; 101].into(), ..push(1) };
        assert_eq!(send(&large, &first, 2500), Err(ErrorCode::TELEMETRY_TOO_LARGE));
        let unknown = PushTelemetryRequest { compression_type: 9, ..push(1) };
        assert_eq!(send(&unknown, &first, 3500), Err(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE));
        // The subscription has changed. The client learns that at its next push, and may request the new one at once.
        assert_eq!(send(&push(1), &wanted(2), 3600), Err(ErrorCode::UNKNOWN_SUBSCRIPTION_ID));
        assert_eq!(clients.on_subscription_request(CLIENT, &wanted(2), at_ms(3601)), Ok(()));
    }

    #[test]
    fn the_last_push_may_come_early_and_is_the_last() {
        let (mut clients, wanted) = (TelemetryClients::default(), wanted(1));
        assert!(clients.on_push(&push(1), &wanted, 100, at_ms(0)).is_ok());
        let last = PushTelemetryRequest { terminating: true, ..push(1) };
        assert!(clients.on_push(&last, &wanted, 100, at_ms(1)).is_ok());
        assert_eq!(clients.on_push(&push(1), &wanted, 100, at_ms(5000)), Err(ErrorCode::INVALID_REQUEST));
    }

    #[test]
    fn silent_clients_are_forgotten_and_there_are_never_too_many() {
        let (mut clients, wanted) = (TelemetryClients::default(), wanted(1));
        let client = |number: usize| Uuid((number as u128 + 1).to_be_bytes());
        for number in 0..TELEMETRY_CLIENTS_MAX + 10 {
            clients.on_subscription_request(client(number), &wanted, at_ms(number as u64)).unwrap();
        }
        assert_eq!((clients.clients.len(), clients.by_expiry.len()), (TELEMETRY_CLIENTS_MAX, TELEMETRY_CLIENTS_MAX));
        assert!(!clients.clients.contains_key(&client(0)));
        clients.on_subscription_request(client(0), &wanted, at_ms(10 * TELEMETRY_MEMORY_MS_MIN)).unwrap();
        assert_eq!(clients.clients.len(), 1);
    }
}
