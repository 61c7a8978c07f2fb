//! Names that appear in users' files but are not Kafka 4 broker settings: settings of Kafka 3, of clients and of
//! other vendors, and typos. Kafka ignores them; so do we, with a notice.

use super::broker_table::{BROKER, ZOOKEEPER};
use super::definition::nearest;

const REMOVED: &str = "Kafka 4 no longer has it";
const CLIENTS: &str = "it is a client setting";
const AUTHORIZER: &str = "it acts in the file of a broker only";
const SINGLE_LISTENER: &str = "nothing on this listener depends on it";
const PLUGINS: &str = "tiered storage reads only the broker's file, and there the prefixes that `*.impl.prefix` names";
const VENDOR: &str = "it belongs to another distribution of Kafka";

/// Prefixes of names, with the reason why they have no effect.
const FAMILIES: &[(&str, &str)] = &[
    ("zookeeper.", ZOOKEEPER),
    ("confluent.", VENDOR),
    ("corelane.self.healing.", "self-healing is set only while the cluster runs, with `corelane configs alter`"),
    ("listener.name.", SINGLE_LISTENER),
    ("password.encoder.", REMOVED),
    ("rlmm.config.", PLUGINS),
    ("rsm.config.", PLUGINS),
    ("consumer.", CLIENTS),
    ("producer.", CLIENTS),
];

/// Whole names, sorted, with the reason why they have no effect.
const NAMES: &[(&str, &str)] = &[
    ("acks", CLIENTS),
    ("advertised.host.name", "Kafka 4 has advertised.listeners instead"),
    ("advertised.port", "Kafka 4 has advertised.listeners instead"),
    ("allow.everyone.if.no.acl.found", AUTHORIZER),
    ("auto.commit.interval.ms", CLIENTS),
    ("auto.offset.reset", CLIENTS),
    ("batch.size", CLIENTS),
    ("bootstrap.servers", CLIENTS),
    ("broker.id.generation.enable", ZOOKEEPER),
    ("buffer.memory", CLIENTS),
    ("client.id", CLIENTS),
    ("compression.codec", "Kafka has compression.type instead"),
    ("control.plane.listener.name", REMOVED),
    ("controlled.shutdown.max.retries", REMOVED),
    ("controlled.shutdown.retry.backoff.ms", REMOVED),
    ("delegation.token.master.key", "Kafka 4 has delegation.token.secret.key instead"),
    ("enable.auto.commit", CLIENTS),
    ("enable.idempotence", CLIENTS),
    ("fetch.max.wait.ms", CLIENTS),
    ("fetch.min.bytes", CLIENTS),
    ("group.id", CLIENTS),
    ("heartbeat.interval.ms", CLIENTS),
    ("host.name", "Kafka 4 has listeners instead"),
    ("inter.broker.protocol.version", REMOVED),
    ("leader.imbalance.per.broker.percentage", REMOVED),
    ("linger.ms", CLIENTS),
    ("log.cleanup.interval.mins", "Kafka has log.retention.check.interval.ms instead"),
    ("log.message.downconversion.enable", REMOVED),
    ("log.message.format.version", REMOVED),
    (
        "log.message.timestamp.difference.max.ms",
        "Kafka 4 has log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms instead",
    ),
    ("max.block.ms", CLIENTS),
    ("max.partition.fetch.bytes", CLIENTS),
    ("max.poll.interval.ms", CLIENTS),
    ("max.poll.records", CLIENTS),
    ("max.request.size", CLIENTS),
    ("offsets.commit.required.acks", REMOVED),
    ("port", "Kafka 4 has listeners instead"),
    ("quota.consumer.default", REMOVED),
    ("quota.producer.default", REMOVED),
    ("reserved.broker.max.id", ZOOKEEPER),
    ("retries", CLIENTS),
    ("session.timeout.ms", CLIENTS),
    ("super.users", AUTHORIZER),
];

/// Obsolete address settings, each with its successor and its harmless value. Ignoring them would make the broker
/// listen elsewhere; ignoring `host.name=localhost` would even open it to the network.
pub(super) const OLD_ADDRESSES: &[(&str, &str, &str)] = &[
    ("host.name", "listeners", ""),
    ("port", "listeners", "9092"),
    ("advertised.host.name", "advertised.listeners", ""),
    ("advertised.port", "advertised.listeners", "9092"),
];

/// Why a name that is not in the table of broker settings has no effect.
pub(super) fn reason(name: &str) -> String {
    if let Some((_, reason)) = FAMILIES.iter().find(|(family, _)| name.starts_with(family)) {
        return (*reason).to_owned();
    }
    if let Ok(at) = NAMES.binary_search_by(|(known, _)| (*known).cmp(name)) {
        return NAMES[at].1.to_owned();
    }
    let near = nearest(BROKER.iter().map(|definition| definition.name), name);
    let hint = near.map_or_else(String::new, |near| format!("; did you mean {near}?"));
    format!("Kafka has no broker setting of this name{hint}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::find;

    #[test]
    fn names_are_in_order_and_no_broker_settings() {
        assert!(NAMES.windows(2).all(|pair| pair[0].0 < pair[1].0));
        let known = BROKER.iter().map(|row| row.name).find(|name| FAMILIES.iter().any(|(f, _)| name.starts_with(f)));
        // Broker settings share only the prefix `producer.` with these families.
        assert_eq!(known, Some("producer.id.expiration.check.interval.ms"));
        assert!(NAMES.iter().chain(FAMILIES).all(|(name, _)| find(BROKER, name).is_none()));
    }

    #[test]
    fn every_name_has_a_reason() {
        for (name, expected) in [
            ("zookeeper.connect", ZOOKEEPER),
            ("confluent.balancer.enable", VENDOR),
            ("max.request.size", CLIENTS),
            ("log.segmnt.bytes", "Kafka has no broker setting of this name; did you mean log.segment.bytes?"),
            ("quite.unknown", "Kafka has no broker setting of this name"),
            ("", "Kafka has no broker setting of this name"),
        ] {
            assert_eq!(reason(name), expected, "{name}");
        }
    }
}
