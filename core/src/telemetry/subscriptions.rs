//! Client metrics subscriptions, and the patterns by which they select clients.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::OnceLock;

use crate::base::Uuid;
use crate::compact::CompactCollect;
use crate::config::list_elements;
use crate::limits::{CLIENT_METRICS_NEW_PATTERNS_MAX, CLIENT_PATTERN_BYTES_MAX};
use crate::metadata::ConfigOverrides;
use crate::pattern::PatternError;
use crate::pattern::java::JavaPattern;
use crate::protocol::{ApiError, ErrorCode, KafkaString};

/// By default, clients push every five minutes.
pub(super) const INTERVAL_MS_DEFAULT: i32 = 5 * 60 * 1000;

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
    pub(super) metrics: BTreeSet<String>,
    pub(super) interval_ms: i32,
    /// All of them have to match.
    pub(super) patterns: Vec<ClientPattern>,
}

impl Subscription {
    /// Reads the settings of a subscription, without compiling its patterns.
    ///
    /// # Errors
    /// As in Kafka: INVALID_REQUEST for an unknown setting or a wrong interval, INVALID_CONFIG for a wrong pattern.
    pub fn parse(settings: &ConfigOverrides) -> Result<Self, ApiError> {
        let mut this = Self { metrics: BTreeSet::new(), interval_ms: INTERVAL_MS_DEFAULT, patterns: Vec::new() };
        for (name, value) in settings {
            match name.as_str() {
                "metrics" => this.metrics.extend(list_elements(value).map(str::to_owned)),
                "interval.ms" => this.interval_ms = interval_ms(value)?,
                "match" => this.patterns = list_elements(value).map(ClientPattern::parse).collect::<Result<_, _>>()?,
                _ => return Err(invalid_request(format!("Unknown client metrics configuration: {name}"))),
            }
        }
        Ok(this)
    }

    /// Checks a change of the settings. Only new patterns are compiled, so stored ones never prevent a change.
    /// `compiled_count` counts them over all subscriptions of a request.
    ///
    /// # Errors
    /// As for [`parse`](Self::parse), and POLICY_VIOLATION for too many new patterns.
    pub fn check_change(
        before: &ConfigOverrides,
        after: &ConfigOverrides,
        compiled_count: &mut usize,
    ) -> Result<(), ApiError> {
        Self::parse(after)?;
        let [before, after] = [before, after].map(|settings| settings.get("match").map_or("", String::as_str));
        let stored = list_elements(before).collect_set();
        for text in list_elements(after).filter(|text| !stored.contains(text)) {
            *compiled_count += 1;
            if *compiled_count > CLIENT_METRICS_NEW_PATTERNS_MAX {
                let message = format!(
                    "The request has more than {CLIENT_METRICS_NEW_PATTERNS_MAX} new client matching patterns. Send \
                     several requests."
                );
                return Err(ApiError::new(ErrorCode::POLICY_VIOLATION, message));
            }
            JavaPattern::of_request(&ClientPattern::parse(text)?.text).map_err(|why| match why {
                PatternError::Syntax(_) => illegal_pattern(text),
                _ => illegal_pattern(&format!("{text:.256}: {why}")),
            })?;
        }
        Ok(())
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

fn illegal_pattern(text: &str) -> ApiError {
    ApiError::new(ErrorCode::INVALID_CONFIG, format!("Illegal client matching pattern: {text}"))
}

/// A regular expression that must match a whole attribute.
#[derive(Debug)]
pub(super) struct ClientPattern {
    label: Label,
    text: String,
    /// Set by the first match. A pattern that this broker cannot compile matches no client.
    compiled: OnceLock<Option<JavaPattern>>,
}

impl ClientPattern {
    /// Parses `label=pattern`.
    fn parse(text: &str) -> Result<Self, ApiError> {
        let parse = || {
            let (label, pattern) = text.split_once('=')?;
            let pattern = Some(pattern.trim()).filter(|pattern| !pattern.is_empty() && !pattern.contains('='))?;
            Some(Self { label: Label::from_name(label.trim())?, text: pattern.to_owned(), compiled: OnceLock::new() })
        };
        parse().ok_or_else(|| illegal_pattern(text))
    }

    pub(super) fn matches(&self, client: &TelemetryClient) -> bool {
        // Patterns from Kafka or from an old metadata log may exceed the limits of requests.
        let compile = || JavaPattern::of_setting(&self.text, CLIENT_PATTERN_BYTES_MAX).ok();
        self.compiled.get_or_init(compile).as_ref().is_some_and(|it| it.matches(&self.label.of(client)) == Ok(true))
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
        let settings = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Subscription::check_change(&ConfigOverrides::new(), &settings, &mut 0)?;
        Subscription::parse(&settings)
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
            (r"client_id=[\w-.]+\p{Digit}", true),
        ] {
            let subscription = parse(&[("metrics", "*"), ("match", patterns)]).unwrap();
            let client = client("apache-kafka-java");
            assert_eq!(subscription.patterns.iter().all(|it| it.matches(&client)), is_meant, "{patterns}");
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
