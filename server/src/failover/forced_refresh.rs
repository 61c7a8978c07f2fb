//! The clients that may get a [forced refresh](super::clients).
//!
//! Kafka never sends such an error, so only clients that are known to handle it get one. KafkaJS, for example, reuses
//! the sequences of all partitions in a request after an error in one, and its new records would pass for duplicates.

use corelane_core::telemetry::ClientSoftware;

use crate::request::peer::Peer;
use crate::shard::partitions::FORCED_REFRESH;
use crate::storage::BEHIND_REFUSAL;

const JAVA_CLIENT: &str = "apache-kafka-java";
const FRANZ_GO: &str = "kgo";
/// From this version on, it backs off after a hint that names no newer leader. Each back-off may refresh its metadata.
const FRANZ_GO_WITH_STALE_HINTS: [u32; 3] = [1, 21, 7];
/// Older versions of these requests come from releases of the clients that are not tested.
const PRODUCE_VERSION_MIN: i16 = 10;
const FETCH_VERSION_MIN: i16 = 13;

/// Whether the client waits for its batches at the old leader before it sends any to the new one. The Java producer
/// does not, and the new leader would no longer know the offset of the late retry.
fn drains_old_leader(software: &ClientSoftware) -> bool {
    matches!(&*software.name, FRANZ_GO | "corelane") || is_librdkafka(software)
}

pub(crate) fn is_java(software: &ClientSoftware) -> bool {
    software.name == JAVA_CLIENT
}

pub(crate) fn is_librdkafka(software: &ClientSoftware) -> bool {
    // Confluent's bindings send names of their own.
    software.name == "librdkafka" || software.name.starts_with("confluent-kafka-")
}

pub(super) fn suits_producer(software: &ClientSoftware, version: i16) -> bool {
    version >= PRODUCE_VERSION_MIN && drains_old_leader(software)
}

pub(crate) fn suits_consumer(software: &ClientSoftware, version: i16) -> bool {
    version >= FETCH_VERSION_MIN && (is_java(software) || drains_old_leader(software))
}

/// Whether a produce error with this message names no leader (KIP-951). Both messages come from the leader itself.
pub(crate) fn omits_hint(peer: &Peer, message: Option<&str>) -> bool {
    matches!(message, Some(FORCED_REFRESH | BEHIND_REFUSAL)) && !wants_hint(&peer.software())
}

/// A hint would spare most producers the request for metadata. franz-go sends it all the same, and retries after
/// 250 ms. Without a hint, a second broker's forced refresh would stop a healthy partition for the 5 s until its next
/// refresh.
fn wants_hint(software: &ClientSoftware) -> bool {
    let version = software.version.trim_start_matches('v').split('.').map_while(|part| part.parse::<u32>().ok());
    software.name == FRANZ_GO && version.ge(FRANZ_GO_WITH_STALE_HINTS)
}
