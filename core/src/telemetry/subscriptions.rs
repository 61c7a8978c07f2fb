//! Client metrics subscriptions, and which of them apply to a client.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use regex::RegexSet;

use crate::base::Uuid;
use crate::compact::CompactCollect;
use crate::config::list_elements;
use crate::limits::CLIENT_PATTERN_BYTES_MAX;
use crate::metadata::{ConfigOverrides, MetadataImage};
use crate::pattern::whole_match;
use crate::protocol::{ApiError, ErrorCode, KafkaString};

/// By default, clients push every five minutes.
const INTERVAL_MS_DEFAULT: i32 = 5 * 60 * 1000;
/// The metric name that subscribes to all metrics.
const ALL_METRICS: &str = "*";

/// The software name and version that a client sends in ApiVersions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientSoftware {
    /// Name, such as `apache-kafka-java`.
    pub name: KafkaString,
    pub version: KafkaString,
}

impl Default for ClientSoftware {
    fn default() -> Self {
        Self { name: KafkaString::from_static("unknown"), version: KafkaString::from_static("unknown") }
    }
}

/// The attributes of a client that subscriptions can match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TelemetryClient {
    /// The client instance id, which is unique to one client object in one process.
    pub instance: Uuid,
    pub client_id: KafkaString,
    pub software: ClientSoftware,
    pub address: IpAddr,
    /// The client's source port.
    pub port: u16,
}

/// An attribute by which a subscription selects clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Label {
    Instance,
    Id,
    SoftwareName,
    SoftwareVersion,
    Address,
    Port,
}

impl Label {
    fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "client_instance_id" => Self::Instance,
            "client_id" => Self::Id,
            "client_software_name" => Self::SoftwareName,
            "client_software_version" => Self::SoftwareVersion,
            "client_source_address" => Self::Address,
            "client_source_port" => Self::Port,
            _ => return None,
        })
    }

    fn of(self, client: &TelemetryClient) -> String {
        match self {
            Self::Instance => client.instance.to_string(),
            Self::Id => client.client_id.to_string(),
            Self::SoftwareName => client.software.name.to_string(),
            Self::SoftwareVersion => client.software.version.to_string(),
            Self::Address => client.address.to_string(),
            Self::Port => client.port.to_string(),
        }
    }
}

/// The metrics that an operator requests, and from which clients.
#[derive(Debug)]
pub struct Subscription {
    metrics: BTreeSet<String>,
    interval_ms: i32,
    /// All of them have to match.
    clients: Vec<(Label, RegexSet)>,
}

impl Subscription {
    /// Reads the settings of a subscription.
    ///
    /// # Errors
    /// As in Kafka: INVALID_REQUEST for an unknown setting or a wrong interval, INVALID_CONFIG for a wrong pattern.
    pub fn parse(settings: &ConfigOverrides) -> Result<Self, ApiError> {
        let mut this = Self { metrics: BTreeSet::new(), interval_ms: INTERVAL_MS_DEFAULT, clients: Vec::new() };
        for (name, value) in settings {
            match name.as_str() {
                "metrics" => this.metrics.extend(list_elements(value).map(str::to_owned)),
                "interval.ms" => this.interval_ms = interval_ms(value)?,
                "match" => this.clients = list_elements(value).map(pattern).collect::<Result<_, _>>()?,
                _ => return Err(invalid_request(format!("Unknown client metrics configuration: {name}"))),
            }
        }
        Ok(this)
    }

    fn is_about(&self, client: &TelemetryClient) -> bool {
        self.clients.iter().all(|(label, pattern)| pattern.is_match(&label.of(client)))
    }
}

fn invalid_request(message: String) -> ApiError {
    ApiError::new(ErrorCode::INVALID_REQUEST, message)
}

fn interval_ms(text: &str) -> Result<i32, ApiError> {
    let interval = text.trim().parse().ok().filter(|ms| (100..=3_600_000).contains(ms));
    interval.ok_or_else(|| {
        let bounds = "interval must be between 100 and 3600000 (1 hour)";
        invalid_request(format!("Invalid value {text} for interval.ms, {bounds}"))
    })
}

/// Parses `label=pattern`. The pattern must match the whole attribute.
fn pattern(text: &str) -> Result<(Label, RegexSet), ApiError> {
    let parse = || {
        let (label, pattern) = text.split_once('=')?;
        let pattern = Some(pattern.trim()).filter(|pattern| !pattern.is_empty() && !pattern.contains('='))?;
        Some((Label::from_name(label.trim())?, whole_match(pattern, CLIENT_PATTERN_BYTES_MAX).ok()?))
    };
    parse().ok_or_else(|| ApiError::new(ErrorCode::INVALID_CONFIG, format!("Illegal client matching pattern: {text}")))
}

/// The metrics that a client must push.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WantedMetrics {
    /// Changes whenever the metrics or the interval change.
    pub subscription_id: i32,
    /// Time between two pushes.
    pub interval_ms: i32,
    /// Prefixes of metric names. `*` selects all metrics, and an empty set selects none.
    pub metrics: BTreeSet<String>,
}

/// All subscriptions. They are parsed only when their settings change, because compiling patterns is slow.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    settings: Vec<Arc<ConfigOverrides>>,
    all: Vec<Subscription>,
}

impl Subscriptions {
    /// Parses the subscriptions again if the image has new settings. Images share unchanged settings.
    fn follow(&mut self, image: &MetadataImage) {
        if image.client_metrics_configs().map(Arc::as_ptr).eq(self.settings.iter().map(Arc::as_ptr)) {
            return;
        }
        self.settings = image.client_metrics_configs().cloned().collect();
        // The controller has validated the settings. A subscription that this broker cannot parse is ignored.
        self.all = self.settings.iter().filter_map(|settings| Subscription::parse(settings).ok()).collect();
    }

    /// Merges all subscriptions that match a client.
    pub(super) fn wanted(&mut self, client: &TelemetryClient, image: &MetadataImage) -> WantedMetrics {
        self.follow(image);
        let (interval_ms, metrics) = (INTERVAL_MS_DEFAULT, BTreeSet::new());
        let mut wanted = WantedMetrics { subscription_id: 0, interval_ms, metrics };
        for subscription in self.all.iter().filter(|subscription| subscription.is_about(client)) {
            wanted.interval_ms = wanted.interval_ms.min(subscription.interval_ms);
            wanted.metrics.extend(subscription.metrics.iter().cloned());
        }
        if wanted.metrics.contains(ALL_METRICS) {
            wanted.metrics = [ALL_METRICS.to_owned()].collect_set();
        }
        let mut hash = crc32c::crc32c(&client.instance.0);
        hash = crc32c::crc32c_append(hash, &wanted.interval_ms.to_be_bytes());
        for name in &wanted.metrics {
            hash = crc32c::crc32c_append(hash, name.as_bytes());
            hash = crc32c::crc32c_append(hash, b",");
        }
        wanted.subscription_id = hash.cast_signed();
        wanted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(crate) fn client(software: &str) -> TelemetryClient {
        TelemetryClient {
            instance: Uuid([7; 16]),
            client_id: KafkaString::from_static("billing-1"),
            software: ClientSoftware {
                name: KafkaString::copied(software),
                version: KafkaString::from_static("4.3.1"),
            },
            address: IpAddr::from([127, 0, 0, 1]),
            port: 40_000,
        }
    }

    fn parse(settings: &[(&str, &str)]) -> Result<Subscription, ApiError> {
        Subscription::parse(&settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect())
    }

    #[test]
    fn all_patterns_have_to_match_whole_texts() {
        for (patterns, is_meant) in [
            ("", true),
            ("client_software_name=apache-kafka-java", true),
            ("client_software_name=apache", false),
            ("client_id=billing-.*, client_software_version = 4\\.3\\..*", true),
            ("client_id=billing-.*,client_source_address=10\\..*", false),
            ("client_source_port=40000", true),
        ] {
            let subscription = parse(&[("metrics", "*"), ("match", patterns)]).unwrap();
            assert_eq!(subscription.is_about(&client("apache-kafka-java")), is_meant, "{patterns}");
        }
    }

    #[test]
    fn wrong_settings_are_refused_in_kafkas_words() {
        for (name, value, code, message) in [
            ("metric", "x", 42, "Unknown client metrics configuration: metric"),
            (
                "interval.ms",
                "99",
                42,
                "Invalid value 99 for interval.ms, interval must be between 100 and 3600000 (1 hour)",
            ),
            ("match", "client_id", 40, "Illegal client matching pattern: client_id"),
            ("match", "client_id=", 40, "Illegal client matching pattern: client_id="),
            ("match", "client=x", 40, "Illegal client matching pattern: client=x"),
            ("match", "client_id=(", 40, "Illegal client matching pattern: client_id=("),
        ] {
            let error = parse(&[(name, value)]).unwrap_err();
            assert_eq!((error.code.0, error.message.as_str()), (code, message));
        }
    }
}
