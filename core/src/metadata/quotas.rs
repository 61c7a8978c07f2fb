//! Changes of quotas (KIP-546): what is asked, what the image says, and the records that follow.

use std::collections::{BTreeMap, BTreeSet};

use corelane_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use corelane_protocol::records::{ClientQuotaRecord, client_quota_record};
use corelane_protocol::{ApiError, ErrorCode, KafkaString};

use super::image::MetadataImage;
use super::records::MetadataRecord;
use super::topics::Decision;
use crate::limits::METADATA_CHANGE_RECORDS_MAX;
use crate::quota::{CONNECTION_CREATION_RATE, ClientQuotas, EntityName, QuotaEntity, QuotaKind, UnknownEntityType};

/// How far a quota of bytes may be from a whole number, as in Kafka.
const FRACTION_MAX: f64 = 1e-6;

impl MetadataImage {
    pub(super) fn change_client_quota(&mut self, record: &ClientQuotaRecord) -> Result<(), UnknownEntityType> {
        let entity = QuotaEntity::new(record.entity.iter().map(|part| (&part.entity_type, &part.entity_name)))?;
        if record.remove {
            self.quotas.remove(&entity, &record.key);
        } else {
            self.quotas.set(entity, &record.key, record.value);
        }
        Ok(())
    }
}

/// The records that set all quotas.
pub(super) fn quota_records(quotas: &ClientQuotas) -> impl Iterator<Item = MetadataRecord> {
    quotas.iter().flat_map(|(entity, values)| values.iter().map(|(key, value)| record(entity, key, Some(*value))))
}

fn record(entity: &QuotaEntity, key: &KafkaString, value: Option<f64>) -> MetadataRecord {
    let part = |(entity_type, entity_name)| client_quota_record::EntityData { entity_type, entity_name };
    let entity = entity.parts().map(part).collect();
    ClientQuotaRecord { entity, key: key.clone(), value: value.unwrap_or_default(), remove: value.is_none() }.into()
}

/// An entity as the request names it, and what became of its quotas.
pub type AlteredQuotas = (Vec<EntityData>, Result<(), ApiError>);

/// Sets and removes quotas. Each entity gets one answer; the good changes are made though others are refused.
#[must_use]
pub fn alter_client_quotas(image: &MetadataImage, entries: &[EntryData]) -> Decision<AlteredQuotas> {
    let parts = |entry: &EntryData| -> BTreeMap<KafkaString, Option<KafkaString>> {
        entry.entity.iter().map(|part| (part.entity_type.clone(), part.entity_name.clone())).collect()
    };
    let mut named = BTreeSet::new();
    let twice: BTreeSet<_> = entries.iter().map(parts).filter(|entity| !named.insert(entity.clone())).collect();
    let mut decision = Decision { records: Vec::new(), answers: Vec::new() };
    for entry in entries {
        let entity = parts(entry);
        if !named.remove(&entity) {
            continue;
        }
        let changed = if twice.contains(&entity) {
            Err("Ignoring duplicate entity: it can have one change in a request".to_owned())
        } else {
            changes(&image.quotas, entry)
        };
        let changed = changed.and_then(|mut records| {
            if decision.records.len() + records.len() > METADATA_CHANGE_RECORDS_MAX {
                return Err(format!(
                    "Cannot change more than {METADATA_CHANGE_RECORDS_MAX} quotas in a single request."
                ));
            }
            decision.records.append(&mut records);
            Ok(())
        });
        let answer = changed.map_err(|message| ApiError::new(ErrorCode::INVALID_REQUEST, message));
        decision.answers.push((entry.entity.clone(), answer));
    }
    decision
}

/// The records that change the quotas of one entity, or what is wrong with the change.
fn changes(quotas: &ClientQuotas, entry: &EntryData) -> Result<Vec<MetadataRecord>, String> {
    let entity = check_entity(&entry.entity)?;
    let mut keys = BTreeSet::new();
    let mut records = Vec::new();
    for OpData { key, value, remove } in &entry.ops {
        if !keys.insert(key) {
            return Err(format!("Duplicate quota key {key} not updating quota for this entity"));
        }
        let value = Some(*value).filter(|_| !remove);
        if let Some(value) = value {
            check_value(&entity, key, value)?;
        }
        if quotas.get(&entity, key) != value {
            records.push(record(&entity, key, value));
        }
    }
    Ok(records)
}

fn check_entity(parts: &[EntityData]) -> Result<QuotaEntity, String> {
    let entity = QuotaEntity::new(parts.iter().map(|part| (&part.entity_type, &part.entity_name)));
    let entity = entity.map_err(|error| error.to_string())?;
    if entity == QuotaEntity::default() {
        return Err("Invalid empty client quota entity".to_owned());
    }
    if entity.parts().count() < parts.len() {
        return Err("Invalid client quota entity, duplicate entity entry".to_owned());
    }
    if let Some(part) = parts.iter().find(|part| part.entity_name.as_ref().is_some_and(|name| name.is_empty())) {
        return Err(format!("Empty {} not supported", part.entity_type));
    }
    if entity.ip.is_some() && parts.len() > 1 {
        let message = "Invalid quota entity combination, IP entity should not be combined with User or ClientId";
        return Err(message.to_owned());
    }
    Ok(entity)
}

fn check_value(entity: &QuotaEntity, key: &str, value: f64) -> Result<(), String> {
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
        return Err(format!("Invalid configuration key {key}"));
    }
    if value.is_nan() || value <= 0.0 {
        return Err(format!("Quota {key} must be greater than 0"));
    }
    match whole {
        Some((max, kind)) if value > max => Err(format!("Proposed value for {key} is too large for {kind}.")),
        Some(_) if value % 1.0 > FRACTION_MAX => Err(format!("{key} cannot be a fractional value.")),
        _ => Ok(()),
    }
}

/// The name of an address or host, if that is what an entry is about.
#[must_use]
pub fn named_address(entry: &EntryData) -> Option<KafkaString> {
    match check_entity(&entry.entity).ok()?.ip? {
        EntityName::Default => None,
        EntityName::Name(name) => Some(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::{apply, image_records};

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
            let refusal = decision.answers[0].1.as_ref().unwrap_err();
            assert!(refusal.message.contains(words), "{refusal:?}, not {words}");
            assert_eq!((refusal.code, decision.records.len()), (ErrorCode::INVALID_REQUEST, 0));
        }
    }
}
