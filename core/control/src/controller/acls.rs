//! Turns requests to create and delete ACLs into metadata records.

use std::collections::BTreeSet;

use corelane_core::base::Uuid;
use corelane_core::limits::{ACL_COMPARISONS_MAX, DELETED_ACLS_LISTED_MAX, METADATA_CHANGE_RECORDS_MAX};
use corelane_core::metadata::{MetadataImage, MetadataRecord};
use corelane_core::protocol::messages::delete_acls_response::DeleteAclsMatchingAcl;
use corelane_core::protocol::records::RemoveAccessControlEntryRecord;
use corelane_core::protocol::{ApiError, ErrorCode};
use corelane_core::security::acl::{Acl, AclFilter, AclSearch};

use super::topics::Decision;

/// Adds ACLs. One that already exists succeeds without a record.
pub fn create_acls(
    image: &MetadataImage,
    wanted: &[Acl],
    random: &mut dyn FnMut() -> u128,
) -> Decision<Result<(), ApiError>> {
    let mut acls = (*image.acls).clone();
    let mut records = Vec::new();
    let answers = wanted.iter().map(|acl| {
        acl.check()?;
        if acls.has_address_ranges {
            acl.check_host()?;
        }
        if acls.contains(acl) {
            return Ok(());
        }
        if records.len() == METADATA_CHANGE_RECORDS_MAX {
            return Err(too_many("create"));
        }
        let mut id = Uuid::from_random(random());
        while acls.has_id(id) {
            id = Uuid::from_random(random());
        }
        acls.insert(id, acl.clone());
        records.push(MetadataRecord::from(acl.to_record(id)));
        Ok(())
    });
    let answers = answers.collect();
    Decision { records, answers }
}

/// Removes the ACLs that the filters match, and returns them per filter. An ACL is listed under every filter that
/// matches it. A filter is refused if its ACLs do not fit into a response of `bytes_max`.
#[must_use]
pub fn delete_acls(
    image: &MetadataImage,
    filters: &[AclFilter],
    bytes_max: usize,
) -> Decision<Result<Vec<Acl>, ApiError>> {
    let search = AclSearch::new(&image.acls, filters);
    if filters.iter().map(|filter| search.cost(filter)).sum::<usize>() > ACL_COMPARISONS_MAX {
        let message = format!(
            "The filters need more than {ACL_COMPARISONS_MAX} comparisons with ACLs. Send fewer at once, or name a \
             resource or a principal in each."
        );
        let answers = vec![Err(ApiError::new(ErrorCode::POLICY_VIOLATION, message)); filters.len()];
        return Decision { records: Vec::new(), answers };
    }
    let fitting = bytes_max / size_of::<DeleteAclsMatchingAcl>();
    let listed_max = fitting.clamp(METADATA_CHANGE_RECORDS_MAX, DELETED_ACLS_LISTED_MAX);
    let (mut removed, mut listed, mut listed_bytes) = (BTreeSet::new(), 0, 0);
    let answers = filters.iter().map(|filter| {
        filter.check()?;
        let selected = search.select(filter);
        let more = selected.iter().filter(|(id, _)| !removed.contains(id)).count();
        if removed.len() + more > METADATA_CHANGE_RECORDS_MAX {
            return Err(too_many("delete"));
        }
        if listed + selected.len() > listed_max {
            let message = format!("The filters of one request can match at most {listed_max} times.");
            return Err(ApiError::new(ErrorCode::INVALID_REQUEST, message));
        }
        let bytes: usize = selected.iter().map(|(_, acl)| listed_size(acl)).sum();
        if listed_bytes + bytes > bytes_max {
            let message = "The matching ACLs exceed corelane.response.max.bytes. Delete fewer at a time.";
            return Err(ApiError::new(ErrorCode::INVALID_REQUEST, message.to_owned()));
        }
        listed += selected.len();
        listed_bytes += bytes;
        removed.extend(selected.iter().map(|(id, _)| *id));
        Ok(selected.into_iter().map(|(_, acl)| Acl::clone(acl)).collect())
    });
    let answers = answers.collect();
    let records = removed.into_iter().map(|id| RemoveAccessControlEntryRecord { id }.into()).collect();
    Decision { records, answers }
}

/// The bytes of an ACL in a DeleteAcls response, at most.
fn listed_size(acl: &Acl) -> usize {
    const FIXED_BYTES: usize = 20;
    FIXED_BYTES + acl.resource_name.len() + acl.principal.len() + acl.host.len()
}

fn too_many(what: &str) -> ApiError {
    let message = format!("Cannot {what} more than {METADATA_CHANGE_RECORDS_MAX} acls in a single operation.");
    ApiError::new(ErrorCode::INVALID_REQUEST, message)
}

#[cfg(test)]
mod tests {
    use corelane_core::metadata::{METADATA_VERSION, apply, image_records};
    use corelane_core::protocol::KafkaString;
    use corelane_core::security::Principal;
    use corelane_core::security::acl::{AclRules, Client, Operation, PatternType, Permission, ResourceType};

    use super::*;

    fn acl(topic: &str, principal: &'static str) -> Acl {
        Acl {
            resource_type: ResourceType::TOPIC,
            resource_name: KafkaString::copied(topic),
            pattern_type: PatternType::LITERAL,
            principal: principal.into(),
            host: "*".into(),
            operation: Operation::READ,
            permission: Permission::ALLOW,
        }
    }

    fn filter(topic: Option<&'static str>) -> AclFilter {
        AclFilter {
            resource_type: ResourceType::TOPIC,
            resource_name: topic.map(Into::into),
            pattern_type: PatternType::ANY,
            principal: None,
            host: None,
            operation: Operation::ANY,
            permission: Permission::ANY,
        }
    }

    #[test]
    fn address_ranges_act_from_their_metadata_version_on() {
        let mut image = MetadataImage::default();
        let from = |host: &'static str, permission| Acl { host: host.into(), permission, ..acl("t", "User:*") };
        let wanted = [from("*", Permission::ALLOW), from("10.0.0.0/8", Permission::DENY)];
        let mut drawn = 0..;
        let mut random = || drawn.next().unwrap();
        create_acls(&image, &wanted, &mut random).records.iter().for_each(|record| apply(&mut image, record).unwrap());
        for (level, has_ranges) in [(31, false), (32, true)] {
            apply(&mut image, &MetadataRecord::feature_level(METADATA_VERSION, level)).unwrap();
            let may_read = |address: &str| {
                let client = Client::new(&Principal::anonymous(), address.parse().unwrap());
                AclRules::default().decide(&image.acls, &client, Operation::READ, ResourceType::TOPIC, "t").allows()
            };
            assert_eq!((may_read("10.1.2.3"), may_read("11.1.2.3")), (!has_ranges, true));
            let malformed = [from("10.0.0.0/33", Permission::DENY), from("", Permission::DENY)];
            let answers = create_acls(&image, &malformed, &mut random).answers;
            assert!(answers.iter().all(|answer| answer.is_err() == has_ranges));
        }
    }

    #[test]
    fn what_is_created_is_stored_once_and_can_be_deleted() {
        let mut image = MetadataImage::default();
        // The second id is drawn twice, to simulate a collision.
        let mut drawn = [1, 2, 2, 3].into_iter();
        let wanted =
            [acl("a", "User:a"), acl("b", "User:a"), acl("a", "User:a"), acl("c", "nobody"), acl("c", "User:a")];
        let Decision { records, answers } = create_acls(&image, &wanted, &mut || drawn.next().unwrap());
        assert_eq!(answers.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, true, true, false, true]);
        assert_eq!(records.len(), 3);
        let before = image.clone();
        records.iter().for_each(|record| apply(&mut image, record).unwrap());
        assert_ne!(image, before);
        let mut copy = MetadataImage::default();
        image_records(&image).for_each(|record| apply(&mut copy, &record).unwrap());
        assert_eq!(copy, image, "a snapshot has them");
        assert!(create_acls(&image, &wanted[..3], &mut || unreachable!("nothing is new")).records.is_empty());

        let deleted = delete_acls(&image, &[filter(Some("a")), filter(None), filter(Some("x"))], usize::MAX);
        let counts: Vec<_> = deleted.answers.iter().map(|answer| answer.as_ref().unwrap().len()).collect();
        assert_eq!(counts, [1, 3, 0]);
        assert_eq!(deleted.records.len(), 3);
        deleted.records.iter().for_each(|record| apply(&mut image, record).unwrap());
        assert_eq!(image, before);
        assert!(apply(&mut image, &deleted.records[0]).is_err(), "nothing can go twice");
    }

    #[test]
    fn a_request_cannot_change_more_than_a_batch_holds() {
        let mut image = MetadataImage::default();
        let wanted: Vec<Acl> = (0..=METADATA_CHANGE_RECORDS_MAX).map(|n| acl(&n.to_string(), "User:a")).collect();
        let mut ids = 0;
        let mut random = || {
            ids += 1;
            ids
        };
        let made = create_acls(&image, &wanted, &mut random);
        assert_eq!(made.records.len(), METADATA_CHANGE_RECORDS_MAX);
        assert!(made.answers[METADATA_CHANGE_RECORDS_MAX].is_err());
        made.records.iter().for_each(|record| apply(&mut image, record).unwrap());
        create_acls(&image, &wanted, &mut random).records.iter().for_each(|it| apply(&mut image, it).unwrap());
        let deleted = delete_acls(&image, &[filter(None), filter(Some("7"))], usize::MAX);
        assert!(deleted.answers[0].is_err() && deleted.answers[1].is_ok());
        assert_eq!(deleted.records.len(), 1);
    }

    #[test]
    fn repeated_filters_list_a_bounded_number_of_acls() {
        let mut image = MetadataImage::default();
        let wanted: Vec<Acl> = (0..1_000).map(|n| acl(&n.to_string(), "User:a")).collect();
        let mut ids = 1..;
        let made = create_acls(&image, &wanted, &mut || ids.next().unwrap());
        made.records.iter().for_each(|record| apply(&mut image, record).unwrap());
        let answered = DELETED_ACLS_LISTED_MAX / wanted.len();
        let deleted = delete_acls(&image, &vec![filter(None); answered + 1], usize::MAX);
        assert_eq!(deleted.answers.iter().position(Result::is_err), Some(answered));
        assert_eq!(deleted.records.len(), wanted.len());
        let for_20_500 = 20_500 * size_of::<DeleteAclsMatchingAcl>();
        for (bytes_max, answered) in [(70_000, 2), (1 << 20, 10), (for_20_500, 20)] {
            let deleted = delete_acls(&image, &vec![filter(None); answered + 1], bytes_max);
            assert_eq!(deleted.answers.iter().position(Result::is_err), Some(answered));
        }

        let too_many = ACL_COMPARISONS_MAX / wanted.len() + 1;
        assert!(delete_acls(&image, &vec![filter(None); too_many], usize::MAX).answers.iter().all(Result::is_err));
        assert!(delete_acls(&image, &vec![filter(Some("7")); too_many], usize::MAX).answers.iter().all(Result::is_ok));
    }

    #[test]
    fn the_index_finds_what_a_scan_finds() {
        let (mut wanted, mut filters) = (Vec::new(), Vec::new());
        for name in ["a", "ab", "b", "*"] {
            for pattern_type in [PatternType::LITERAL, PatternType::PREFIXED, PatternType::MATCH, PatternType::ANY] {
                for (principal, host) in [("User:a", "*"), ("User:a", "10.0.0.1"), ("User:b", "10.0.0.0/8")] {
                    wanted.push(Acl { pattern_type, host: host.into(), ..acl(name, principal) });
                    filters.extend((0..8).map(|named| AclFilter {
                        pattern_type,
                        principal: (named & 1 > 0).then(|| principal.into()),
                        host: (named & 2 > 0).then(|| host.into()),
                        ..filter((named & 4 > 0).then_some(name))
                    }));
                }
            }
        }
        let (mut image, mut ids) = (MetadataImage::default(), 1..);
        let made = create_acls(&image, &wanted, &mut || ids.next().unwrap());
        made.records.iter().for_each(|record| apply(&mut image, record).unwrap());
        for (filter, found) in filters.iter().zip(delete_acls(&image, &filters, usize::MAX).answers) {
            let scanned = image.acls.iter().map(|(_, acl)| Acl::clone(acl)).filter(|acl| filter.selects(acl));
            assert_eq!(found, Ok(scanned.collect()), "{filter:?}");
        }
    }
}
