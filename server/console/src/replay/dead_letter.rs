//! The headers by which dead letters name their origin.

use corelane_core::record::Record;

const SHARE_TOPIC: &str = "__dlq.errors.topic";
/// Those of share groups, Kafka Connect, Kafka Streams, Spring Kafka with its retry topics, and Spring Cloud Stream.
const TOPIC_HEADERS: [&str; 6] = [
    SHARE_TOPIC,
    "__connect.errors.topic",
    "__streams.errors.topic",
    "kafka_dlt-original-topic",
    "kafka_original-topic",
    "x-original-topic",
];
const TOPIC_NAME_BYTES_MAX: usize = 249;

/// The topic in which a record failed.
pub(crate) fn origin(record: Record<'_>) -> Option<&str> {
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let is_topic = |name: &&str| (1..=TOPIC_NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_letter);
    TOPIC_HEADERS.into_iter().find_map(|name| header(record, name).filter(is_topic))
}

pub(crate) fn is_of_share_group(record: Record<'_>) -> bool {
    header(record, SHARE_TOPIC).is_some()
}

/// Whether a share group wrote a letter without a copy of its record.
pub(crate) fn is_empty(record: Record<'_>) -> bool {
    record.key.is_none() && record.value.is_none() && is_of_share_group(record)
}

/// Partition and offset of the record that a share group gave up, if it is in `target`. Anybody who writes a letter
/// chooses its headers, so they must not make the user copy from a third topic.
pub(crate) fn original(record: Record<'_>, target: &str) -> Option<(i32, i64)> {
    header(record, SHARE_TOPIC).filter(|topic| *topic == target)?;
    let offset = header(record, "__dlq.errors.offset")?.parse().ok().filter(|it| (0..i64::MAX).contains(it))?;
    Some((header(record, "__dlq.errors.partition")?.parse().ok()?, offset))
}

/// Each failure may append its headers. Kafka's last one names the latest failure. Spring's later ones may name retry
/// topics, so its first one counts.
fn header<'a>(record: Record<'a>, name: &str) -> Option<&'a str> {
    let mut all = record.headers.filter(|header| header.key == name.as_bytes());
    let header = if name.starts_with("__") { all.last() } else { all.next() };
    str::from_utf8(header?.value?).ok()
}
