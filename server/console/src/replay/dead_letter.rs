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

/// The header that names the topic in which a record failed, and that topic.
pub(crate) fn origin(record: Record<'_>) -> Option<(&'static str, &str)> {
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let is_topic = |name: &&str| (1..=TOPIC_NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_letter);
    TOPIC_HEADERS.into_iter().find_map(|name| Some((name, header(record, name).filter(is_topic)?)))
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

/// Spring appends its headers at each retry topic, so the first one names the origin.
fn header<'a>(mut record: Record<'a>, name: &str) -> Option<&'a str> {
    str::from_utf8(record.headers.find(|header| header.key == name.as_bytes())?.value?).ok()
}
