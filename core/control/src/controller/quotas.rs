//! Turns requests to change client quotas (KIP-546) into metadata records.

use std::collections::{BTreeMap, BTreeSet};

use corelane_core::compact::CompactCollect;
use corelane_core::limits::METADATA_CHANGE_RECORDS_MAX;
use corelane_core::metadata::{MetadataImage, MetadataRecord, quota_record};
use corelane_core::quota::{CONNECTION_CREATION_RATE, ClientQuotas, QuotaEntity, QuotaKind, UnknownEntityType};
use corelane_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use corelane_protocol::{ApiError, ErrorCode, KafkaString};

use super::topics::Decision;

/// How far a quota of bytes may be from a whole number, as in Kafka.
const FRACTION_MAX: f64 = 1e-6;

/// Why a change of quotas is rejected. The client gets the text with INVALID_REQUEST.
#[derive(Debug, thiserror::Error)]
enum QuotaError {
    #[error("Ignoring duplicate entity: it can have one change in a request")]
    DuplicateEntity,
    #[error("Cannot change more than {METADATA_CHANGE_RECORDS_MAX} quotas in a single request.")]
    TooManyChanges,
    #[error(transparent)]
    UnknownEntityType(#[from] UnknownEntityType),
    #[error("Invalid empty client quota entity")]
    EmptyEntity,
    #[error("Invalid client quota entity, duplicate entity entry")]
    DuplicateEntityType,
    #[error("Empty {entity_type} not supported")]
    EmptyName { entity_type: KafkaString },
    #[error("Invalid quota entity combination, IP entity should not be combined with User or ClientId")]
    CombinedWithIp,
    #[error("Duplicate quota key {0} not updating quota for this entity")]
    DuplicateKey(KafkaString),
    #[error("Invalid configuration key {0}")]
    UnknownKey(KafkaString),
    #[error("Quota {0} must be greater than 0")]
    NotPositive(KafkaString),
    #[error("Proposed value for {key} is too large for {kind}.")]
    TooLarge { key: KafkaString, kind: &'static str },
    #[error("{0} cannot be a fractional value.")]
    Fractional(KafkaString),
}

/// An entity as the request names it, and the result of its change.
pub type AlteredQuotas = (Vec<EntityData>, Result<(), ApiError>);

/// Sets and removes quotas. Each entity gets one answer, and valid changes apply even if others are rejected.
#[must_use]
pub fn alter_client_quotas(image: &MetadataImage, entries: &[EntryData]) -> Decision<AlteredQuotas> {
    let parts = |entry: &EntryData| -> BTreeMap<KafkaString, Option<KafkaString>> {
        entry.entity.iter().map(|part| (part.entity_type.clone(), part.entity_name.clone())).collect_map()
    };
    let mut named = BTreeSet::new();
    let twice = entries.iter().map(parts).filter(|entity| !named.insert(entity.clone())).collect_set();
    let mut decision = Decision { records: Vec::new(), answers: Vec::new() };
    for entry in entries {
        let entity = parts(entry);
        if !named.remove(&entity) {
            continue;
        }
        let changed =
            if twice.contains(&entity) { Err(QuotaError::DuplicateEntity) } else { changes(&image.quotas, entry) };
        let changed = changed.and_then(|mut records| {
            if decision.records.len() + records.len() > METADATA_CHANGE_RECORDS_MAX {
                return Err(QuotaError::TooManyChanges);
            }
            decision.records.append(&mut records);
            Ok(())
        });
        let answer = changed.map_err(|error| ApiError::new(ErrorCode::INVALID_REQUEST, error.to_string()));
        decision.answers.push((entry.entity.clone(), answer));
    }
    decision
}

/// The records that change the quotas of one entity.
fn changes(quotas: &ClientQuotas, entry: &EntryData) -> Result<Vec<MetadataRecord>, QuotaError> {
    let entity = check_entity(&entry.entity)?;
    let mut keys = BTreeSet::new();
    let mut records = Vec::new();
    for OpData { key, value, remove } in &entry.ops {
        if !keys.insert(key) {
            return Err(QuotaError::DuplicateKey(key.clone()));
        }
        let value = (!remove).then_some(*value);
        if let Some(value) = value {
            check_value(&entity, key, value)?;
        }
        if quotas.get(&entity, key) != value {
            records.push(quota_record(&entity, key, value));
        }
    }
    Ok(records)
}

fn check_entity(parts: &[EntityData]) -> Result<QuotaEntity, QuotaError> {
    let entity = QuotaEntity::new(parts.iter().map(|part| (&part.entity_type, &part.entity_name)))?;
    if entity == QuotaEntity::default() {
        return Err(QuotaError::EmptyEntity);
    }
    if entity.parts().count() < parts.len() {
        return Err(QuotaError::DuplicateEntityType);
    }
    if let Some(part) = parts.iter().find(|part| part.entity_name.as_ref().is_some_and(|name| name.is_empty())) {
        return Err(QuotaError::EmptyName { entity_type: part.entity_type.clone() });
    }
    if entity.ip.is_some() && parts.len() > 1 {
        return Err(QuotaError::CombinedWithIp);
    }
    Ok(entity)
}

fn check_value(entity: &QuotaEntity, key: &str, value: f64) -> Result<(), QuotaError> {
    // The largest value of a quota that is a whole number, and the type that Kafka has for it.
    let (whole, is_known) = match key {
        CONNECTION_CREATION_RATE => (Some((f64::from(i32::MAX), "an INT")), entity.ip.is_some()),
        _ if entity.ip.is_some() => (None, false),
        _ if key == QuotaKind::Produce.key() || key == QuotaKind::Fetch.key() => {
            (Some((i64::MAX as f64, "a LONG")), true)
        }
        _ => (None, key == QuotaKind::RequestTime.key() || key == QuotaKind::ControllerMutation.key()),
    };
    if !is_known {
        return Err(QuotaError::UnknownKey(KafkaString::copied(key)));
    }
    if value.is_nan() || value <= 0.0 {
        return Err(QuotaError::NotPositive(KafkaString::copied(key)));
    }
    match whole {
        Some((max, kind)) if value > max => Err(QuotaError::TooLarge { key: KafkaString::copied(key), kind }),
        Some(_) if value % 1.0 > FRACTION_MAX => Err(QuotaError::Fractional(KafkaString::copied(key))),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use corelane_core::metadata::{apply, image_records};

    use super::*;

    type Part = (&'static str, Option<&'static str>);

    fn entry(entity: &[Part], ops: &[(&'static str, Option<f64>)]) -> EntryData {
        let entity = entity.iter().map(|(entity_type, name)| EntityData {
            entity_type: (*entity_type).into(),
            entity_name: name.map(Into::into),
        });
        let op = |(key, value): &(&'static str, Option<f64>)| OpData {
            key: (*key).into(),
            value: value.unwrap_or_default(),
            remove: value.is_none(),
        };
        EntryData { entity: entity.collect(), ops: ops.iter().map(op).collect() }
    }

    const ANN: Part = ("user", Some("ann"));
    const ANY_CLIENT: Part = ("client-id", None);
    const ADDRESS: Part = ("ip", Some("10.0.0.1"));

    #[test]
    fn good_changes_are_made_though_others_are_refused() {
        let mut image = MetadataImage::default();
        let mut alter = |entries: &[EntryData]| {
            let decision = alter_client_quotas(&image, entries);
            decision.records.iter().for_each(|record| apply(&mut image, record).unwrap());
            let mut copy = MetadataImage::default();
            image_records(&image).for_each(|record| apply(&mut copy, &record).unwrap());
            assert_eq!(copy, image, "a snapshot has them");
            (decision.records.len(), decision.answers.iter().map(|(_, answer)| answer.is_ok()).collect::<Vec<_>>())
        };
        let rates = [("producer_byte_rate", Some(1_000.0)), ("request_percentage", Some(0.5))];
        let (ann, any) = (entry(&[ANN], &rates), entry(&[ANY_CLIENT, ANN], &rates));
        let address = entry(&[ADDRESS], &[("connection_creation_rate", Some(3.0))]);
        let wrong = entry(&[ANN, ADDRESS], &rates);
        let (all, answers) = ([ann.clone(), any, wrong, address], vec![true, true, false, true]);
        assert_eq!(alter(&all), (5, answers.clone()));
        assert_eq!(alter(&all), (0, answers), "nothing is new");
        assert_eq!(alter(&[ann.clone(), ann]), (0, vec![false]), "an entity that is named twice has one answer");
        let gone = entry(&[ANN], &[("producer_byte_rate", None), ("no_such_rate", None)]);
        assert_eq!(alter(std::slice::from_ref(&gone)), (1, vec![true]));
        assert_eq!(alter(&[gone]), (0, vec![true]));
        assert_eq!(image.quotas.iter().map(|(_, values)| values.len()).collect::<Vec<_>>(), [1, 1, 2]);
    }

    #[test]
    fn each_mistake_has_its_words() {
        let image = MetadataImage::default();
        let rate = |value| [("producer_byte_rate", Some(value))];
        for (entity, ops, words) in [
            (&[][..], &rate(1.0)[..], "Invalid empty client quota entity"),
            (&[("user", Some(""))], &rate(1.0), "Empty user not supported"),
            (&[("planet", None)], &rate(1.0), "Unhandled client quota entity type: planet"),
            (&[ANN, ANN], &rate(1.0), "duplicate entity entry"),
            (&[ADDRESS, ANY_CLIENT], &rate(1.0), "IP entity should not be combined with User or ClientId"),
            (&[ADDRESS], &rate(1.0), "Invalid configuration key producer_byte_rate"),
            (&[ANN], &[("connection_creation_rate", Some(1.0))], "Invalid configuration key connection_creation_rate"),
            (&[ANN], &rate(0.0), "Quota producer_byte_rate must be greater than 0"),
            (&[ANN], &rate(f64::NAN), "must be greater than 0"),
            (&[ANN], &rate(1.5), "producer_byte_rate cannot be a fractional value."),
            (&[ANN], &rate(1e30), "Proposed value for producer_byte_rate is too large for a LONG."),
            (&[ADDRESS], &[("connection_creation_rate", Some(3e9))], "too large for an INT."),
            (&[ANN], &[rate(1.0)[0], rate(2.0)[0]], "Duplicate quota key producer_byte_rate"),
        ] {
            let decision = alter_client_quotas(&image, &[entry(entity, ops)]);
            let error = decision.answers[0].1.as_ref().unwrap_err();
            assert!(error.message.contains(words), "{error:?}, not {words}");
            assert_eq!((error.code, decision.records.len()), (ErrorCode::INVALID_REQUEST, 0));
        }
    }
}
