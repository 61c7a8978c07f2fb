//! Refuses a change that grows a kind of metadata beyond its total.
//!
//! Only growth is refused. So a cluster that is above a limit, as Kafka or a higher limit may have left it, can
//! still delete, shrink and renew.

use corelane_core::config::BrokerConfig;
use corelane_core::config::capacity::METADATA_PERCENT;
use corelane_core::limits::{
    ACLS_BYTES_MAX, BROKER_SETTINGS_BYTES_MAX, CLIENT_METRICS_BYTES_MAX, GROUP_SETTINGS_BYTES_MAX,
    METADATA_CHANGE_RECORDS_MAX, OWNER_TOKENS_BYTES_MAX, QUOTAS_BYTES_MAX, SCRAM_CREDENTIALS_BYTES_MAX,
    TOKEN_BYTES_MAX, TOKENS_BYTES_MAX, TOPIC_SETTINGS_BYTES_MAX, TOPICS_BYTES_MAX, percent,
};
use corelane_core::metadata::{MetadataImage, MetadataKind, MetadataRecord, apply, is_internal_topic, token_bytes};
use corelane_core::protocol::{ApiError, ErrorCode};
use corelane_protocol::records::DelegationTokenRecord;

/// Checks the records of an atomic change. `config` includes the dynamic settings.
///
/// # Errors
/// POLICY_VIOLATION, with the limit and the remedy.
pub fn check_totals(image: &MetadataImage, records: &[MetadataRecord], config: &BrokerConfig) -> Result<(), ApiError> {
    // The quorum refuses too many records, and those that contradict the image.
    if records.len() > METADATA_CHANGE_RECORDS_MAX || creates_only_internal_topics(records) {
        return Ok(());
    }
    // The remedy works in a full cluster. There is one default, so this cannot add up.
    if matches!(records, [MetadataRecord::Config(it)] if it.name == METADATA_PERCENT && it.resource_name.is_empty()) {
        return Ok(());
    }
    let percent = config.metadata_limit_percent();
    let mut next = image.clone();
    for record in records {
        match record {
            MetadataRecord::DelegationToken(token) => check_token(image, token, percent)?,
            // It adds nothing, and may visit every partition.
            MetadataRecord::ClearElr(_) => continue,
            _ => {}
        }
        if apply(&mut next, record).is_err() {
            return Ok(());
        }
    }
    let mut grown = MetadataKind::ALL.into_iter().filter(|kind| next.total_bytes(*kind) > image.total_bytes(*kind));
    grown.try_for_each(|kind| check(limit(kind), next.total_bytes(kind), percent))
}

/// The share of its total that the fullest kind takes.
#[must_use]
pub fn metadata_percent(image: &MetadataImage, config: &BrokerConfig) -> u64 {
    let bytes_max = |kind| limit(kind).1.saturating_mul(config.metadata_limit_percent()) / 100;
    MetadataKind::ALL.into_iter().map(|kind| percent(image.total_bytes(kind), bytes_max(kind))).fold(0, u64::max)
}

/// The name of a kind in a refusal, and its bytes at 100 percent.
fn limit(kind: MetadataKind) -> (&'static str, usize) {
    match kind {
        MetadataKind::Topics => ("topics and partitions", TOPICS_BYTES_MAX),
        MetadataKind::TopicSettings => ("settings of topics", TOPIC_SETTINGS_BYTES_MAX),
        MetadataKind::BrokerSettings => ("settings of brokers", BROKER_SETTINGS_BYTES_MAX),
        MetadataKind::GroupSettings => ("settings of groups", GROUP_SETTINGS_BYTES_MAX),
        MetadataKind::ClientMetrics => ("subscriptions to client metrics", CLIENT_METRICS_BYTES_MAX),
        MetadataKind::Acls => ("ACLs", ACLS_BYTES_MAX),
        MetadataKind::Quotas => ("quotas", QUOTAS_BYTES_MAX),
        MetadataKind::ScramCredentials => ("SCRAM credentials", SCRAM_CREDENTIALS_BYTES_MAX),
        MetadataKind::Tokens => ("delegation tokens", TOKENS_BYTES_MAX),
    }
}

fn check((name, bytes_max): (&str, usize), bytes: usize, percent: usize) -> Result<(), ApiError> {
    let bytes_max = bytes_max.saturating_mul(percent) / 100;
    if bytes <= bytes_max {
        return Ok(());
    }
    let message = format!(
        "The {name} would take {bytes} bytes, and their limit is {bytes_max}. \
         Delete some, or raise {METADATA_PERCENT}."
    );
    Err(ApiError::new(ErrorCode::POLICY_VIOLATION, message))
}

fn check_token(image: &MetadataImage, token: &DelegationTokenRecord, percent: usize) -> Result<(), ApiError> {
    if image.delegation_token(&token.token_id).is_some() {
        return Ok(());
    }
    let bytes = token_bytes(token);
    if bytes > TOKEN_BYTES_MAX {
        let message =
            format!("The token would take {bytes} bytes, and the limit is {TOKEN_BYTES_MAX}. Name fewer renewers.");
        return Err(ApiError::new(ErrorCode::POLICY_VIOLATION, message));
    }
    let owned = image.delegation_tokens().filter(|other| other.owner == token.owner);
    let owned_bytes: usize = owned.map(|other| token_bytes(other)).sum();
    check(("delegation tokens of this owner", OWNER_TOKENS_BYTES_MAX), owned_bytes + bytes, percent)
}

/// Groups, transactions and uploads need their topics even in a full cluster.
fn creates_only_internal_topics(records: &[MetadataRecord]) -> bool {
    let is_needed = |name: &str| is_internal_topic(name) || name == corelane_core::remote::METADATA_TOPIC;
    matches!(records.first(), Some(MetadataRecord::Topic(_)))
        && !records.iter().any(|record| matches!(record, MetadataRecord::Topic(it) if !is_needed(&it.name)))
}

#[cfg(test)]
mod tests {
    use corelane_core::base::{PartitionIndex, Uuid};
    use corelane_core::config::parse_properties;
    use corelane_core::metadata::{ConfigResource, ConfigResourceKind, Partition};
    use corelane_protocol::records::{
        AccessControlEntryRecord, ClientQuotaRecord, RemoveAccessControlEntryRecord, RemoveDelegationTokenRecord,
        RemoveTopicRecord, RemoveUserScramCredentialRecord, UserScramCredentialRecord,
    };

    use super::*;

    const ID: Uuid = Uuid([1; 16]);

    fn setting(kind: ConfigResourceKind, value: Option<&str>) -> MetadataRecord {
        MetadataRecord::config(&ConfigResource { kind, name: "t".to_owned() }, "match", value)
    }

    #[test]
    fn every_kind_is_counted_until_it_is_removed() {
        let kinds = [ConfigResourceKind::BROKER, ConfigResourceKind::GROUP, ConfigResourceKind::CLIENT_METRICS];
        let mut replaceable = vec![
            setting(ConfigResourceKind::TOPIC, Some("a")),
            AccessControlEntryRecord::default().into(),
            ClientQuotaRecord::default().into(),
            UserScramCredentialRecord::default().into(),
            DelegationTokenRecord::default().into(),
        ];
        replaceable.extend(kinds.map(|kind| setting(kind, Some("a=b"))));
        let mut removals: Vec<MetadataRecord> = vec![
            RemoveTopicRecord { topic_id: ID }.into(),
            RemoveAccessControlEntryRecord::default().into(),
            ClientQuotaRecord { remove: true, ..Default::default() }.into(),
            RemoveUserScramCredentialRecord::default().into(),
            RemoveDelegationTokenRecord::default().into(),
        ];
        removals.extend(kinds.map(|kind| setting(kind, None)));
        let mut image = MetadataImage::default();
        let mut totals_after = |records: &[MetadataRecord]| {
            records.iter().for_each(|record| apply(&mut image, record).unwrap());
            MetadataKind::ALL.map(|kind| image.total_bytes(kind))
        };
        let partition = MetadataRecord::partition(ID, PartitionIndex(0), Partition::default());
        totals_after(&[MetadataRecord::topic("t", ID), partition]);
        let full = totals_after(&replaceable);
        assert!(!full.contains(&0), "{full:?}");
        assert_eq!(totals_after(&replaceable), full);
        assert_eq!(totals_after(&removals), MetadataKind::ALL.map(|_| 0));
    }

    #[test]
    fn a_cluster_with_too_many_partitions_gets_only_internal_topics() {
        let settings = parse_properties("f", &format!("{METADATA_PERCENT}=1")).unwrap();
        let (config, _) = BrokerConfig::from_settings(&settings).unwrap();
        let partition = |index| MetadataRecord::partition(ID, PartitionIndex(index), Partition::default());
        let mut image = MetadataImage::default();
        apply(&mut image, &MetadataRecord::topic("t", ID)).unwrap();
        (0..15_000).for_each(|index| apply(&mut image, &partition(index)).unwrap());
        let internal = MetadataRecord::topic("__consumer_offsets", Uuid([2; 16]));
        let other = MetadataRecord::topic("other", Uuid([3; 16]));
        for (records, passes) in [
            (vec![partition(15_000)], false),
            (vec![other.clone()], false),
            (vec![internal.clone(), other], false),
            (vec![internal], true),
            (vec![setting(ConfigResourceKind::TOPIC, Some("a"))], true),
            (vec![RemoveTopicRecord { topic_id: ID }.into()], true),
        ] {
            assert_eq!(check_totals(&image, &records, &config).is_ok(), passes, "{records:?}");
        }
    }
}
