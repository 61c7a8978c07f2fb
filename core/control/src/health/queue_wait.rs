//! The report in which a leader tells why a share partition waits.
//!
//! A DescribeConfigs request for one group names a setting `corelane.share.wait:TOPIC:PARTITION` for each partition.
//! The value is JSON, or null if the leader knows of no wait. A broker leaves out the partitions that it does not lead.
//! Apache Kafka leaves out all.

use corelane_core::base::{Monotonic, PartitionIndex};
use corelane_core::limits::SHARE_WAIT_TEXT_BYTES_MAX;
use corelane_core::metadata::ConfigResourceKind;
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::describe_configs_request::DescribeConfigsResource;
use corelane_core::protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use corelane_core::share_waits::{WaitCause, Waits};

use super::json::{Json, json_struct};

const KEY_PREFIX: &str = "corelane.share.wait:";

json_struct! {
    /// The record of a share partition that holds back the most others.
    QueueWait {
        /// A newer node may name a cause that this one does not know.
        cause: String,
        offset: i64,
        /// The member that holds the record, or held it last.
        member: Option<String>,
        delivery_count: i64,
        behind: u64,
        /// The time until its lock, pause or delay ends.
        remaining_ms: Option<u64>,
        is_window_full: bool,
    }
}

impl QueueWait {
    #[must_use]
    pub fn of(waits: &Waits, now: Monotonic) -> Option<Self> {
        let blocker = waits.blocker.as_ref()?;
        let cause = match blocker.cause {
            WaitCause::Lock => "lock",
            WaitCause::Backoff => "backoff",
            WaitCause::StateWrite => "state_write",
            WaitCause::DeadLetter => "dead_letter",
            WaitCause::Worker => "worker",
            WaitCause::Takeover => "takeover",
            WaitCause::Delay => "delay",
            WaitCause::Unreadable => "unreadable",
        };
        let until = blocker.until.filter(|_| !matches!(blocker.cause, WaitCause::StateWrite | WaitCause::Unreadable));
        Some(Self {
            cause: cause.to_owned(),
            offset: blocker.offset.0,
            member: blocker.holder.as_ref().map(|member| Self::excerpt(member.as_bytes())),
            delivery_count: blocker.delivery_count.into(),
            behind: blocker.behind,
            remaining_ms: until.map(|until| until.since_ns(now).div_ceil(1_000_000)),
            is_window_full: waits.is_full,
        })
    }

    /// The beginning of a key or a member id: as text, or in hex if it is not UTF-8. It is not escaped.
    #[must_use]
    pub fn excerpt(bytes: &[u8]) -> String {
        let start = if let Ok(text) = str::from_utf8(bytes) {
            text[..text.floor_char_boundary(SHARE_WAIT_TEXT_BYTES_MAX)].to_owned()
        } else {
            let digits = bytes.iter().take(SHARE_WAIT_TEXT_BYTES_MAX).flat_map(|byte| [byte >> 4, byte & 15]);
            "0x".chars().chain(digits.filter_map(|digit| char::from_digit(digit.into(), 16))).collect()
        };
        start + if bytes.len() > SHARE_WAIT_TEXT_BYTES_MAX { "…" } else { "" }
    }

    /// Whether the wait is about this one record, so that its key is of interest.
    #[must_use]
    pub fn concerns_key(&self) -> bool {
        !matches!(self.cause.as_str(), "takeover" | "delay" | "unreadable")
    }

    /// The rest of a sentence that begins with the record.
    #[must_use]
    pub fn explanation(&self) -> String {
        let attempt = self.delivery_count;
        let state = match self.cause.as_str() {
            "lock" => &format!("is locked in attempt {attempt}"),
            "backoff" => &format!("pauses after attempt {attempt}"),
            "state_write" => "waits for the share coordinator to store its outcome",
            "dead_letter" => "waits for its dead letter to be written",
            "worker" => "waits for a member to fetch it",
            "takeover" => "waits for members that may still work under a lost lock",
            "delay" => "is younger than the group's delay",
            "unreadable" => "is in a batch that the leader cannot read; its log says why",
            other => &format!("waits for the cause '{}'", other.escape_default()),
        };
        match self.remaining_ms {
            Some(ms @ 36_000_000..) => format!("{state}, with {} h left", ms.div_ceil(3_600_000)),
            Some(ms) => format!("{state}, with {} s left", ms.div_ceil(1_000)),
            None => state.to_owned(),
        }
    }

    #[must_use]
    pub fn to_text(&self) -> String {
        self.write().to_string()
    }

    /// Asks a leader about at most [`SHARE_WAITS_REQUEST_PARTITIONS_MAX`][max] partitions.
    ///
    /// [max]: corelane_core::limits::SHARE_WAITS_REQUEST_PARTITIONS_MAX
    #[must_use]
    pub fn request(group: &str, partitions: &mut dyn Iterator<Item = (&str, i32)>) -> DescribeConfigsRequest {
        let keys = partitions.map(|(topic, index)| format!("{KEY_PREFIX}{topic}:{index}").into());
        let resource = DescribeConfigsResource {
            resource_type: ConfigResourceKind::GROUP.0,
            resource_name: KafkaString::copied(group),
            configuration_keys: Some(keys.collect()),
        };
        DescribeConfigsRequest { resources: vec![resource], ..Default::default() }
    }

    /// The group and the keys of a request that asks only for waits.
    #[must_use]
    pub fn asked_in(request: &DescribeConfigsRequest) -> Option<(&KafkaString, &[KafkaString])> {
        let [resource] = request.resources.as_slice() else { return None };
        let keys = resource.configuration_keys.as_deref().filter(|keys| !keys.is_empty())?;
        (resource.resource_type == ConfigResourceKind::GROUP.0 && keys.iter().all(|key| key.starts_with(KEY_PREFIX)))
            .then_some((&resource.resource_name, keys))
    }

    #[must_use]
    pub fn partition_of(key: &str) -> Option<(&str, PartitionIndex)> {
        let (topic, index) = key.strip_prefix(KEY_PREFIX)?.split_once(':')?;
        Some((topic, PartitionIndex(index.parse().ok()?)))
    }

    /// The partitions that a response tells about.
    pub fn all_in(response: &DescribeConfigsResponse) -> impl Iterator<Item = (&str, i32, Option<Self>)> {
        response.results.iter().flat_map(|result| &result.configs).filter_map(|row| {
            let (topic, index) = Self::partition_of(&row.name)?;
            let Some(text) = &row.value else { return Some((topic, index.0, None)) };
            Some((topic, index.0, Some(Self::read(&serde_json::from_str(text).ok()?)?)))
        })
    }
}
