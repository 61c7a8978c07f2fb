//! Names what a request changes, for the [order of connections](crate::transport::order).
//!
//! Only the first fields are read, because a wide request must have its place before it is decoded. A subject belongs
//! to one principal, so it needs no authorization. Requests of group members have none, because their generations and
//! epochs fence them. Neither has Produce, which sequences order.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use corelane_core::protocol::wire::{DecodeError, Reader};
use corelane_core::protocol::{ApiKey, KafkaString};

use super::transactions::VERSION_OF_BROKERS;
use crate::request::Request;
use crate::shard::{Shard, ShardSys};

#[derive(Clone, Copy)]
pub(crate) struct Subject {
    pub(crate) hash: u64,
    /// False if its handler may wait for long after the change. Later changes then do not wait for it.
    pub(crate) is_awaited: bool,
}

/// One of the APIs that can undo each other, and up to two names.
type Named = (ApiKey, KafkaString, KafkaString);

/// `None` if the request needs no order, or is malformed.
pub(crate) fn subject_of<S: ShardSys>(shard: &Shard<S>, request: &Request) -> Option<Subject> {
    let (family, name, member) = named(request.key, request.version, || request.body()).ok()??;
    // A broker's request waits for its own Envelope, so the control thread must have other subjects.
    let scope = (shard.catalog().start.hash_key, shard.is_control(), family as i16);
    let principal = request.peer.principal();
    let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((scope, &*principal.name, &*name, &*member));
    let is_awaited = !matches!(family, ApiKey::WriteTxnMarkers | ApiKey::DeleteRecords | ApiKey::AddRaftVoter);
    Some(Subject { hash, is_awaited })
}

fn named(key: ApiKey, version: i16, body: impl FnOnce() -> Reader) -> Result<Option<Named>, DecodeError> {
    let flexible = key.is_flexible(version);
    let with_name = |family, name| (family, name, KafkaString::default());
    let without_name = |family| with_name(family, KafkaString::default());
    Ok(match key {
        ApiKey::OffsetCommit => {
            let mut body = body();
            let group = body.string(flexible)?;
            let _generation = body.i32()?;
            Some((key, group, body.string(flexible)?))
        }
        ApiKey::OffsetDelete | ApiKey::AlterShareGroupOffsets | ApiKey::DeleteShareGroupOffsets => {
            Some(with_name(ApiKey::OffsetCommit, body().string(flexible)?))
        }
        // The first group stands for all.
        ApiKey::DeleteGroups => {
            let mut body = body();
            skip_length(&mut body, flexible)?;
            Some(with_name(ApiKey::OffsetCommit, body.string(flexible)?))
        }
        // It waits for the coordinator of its transaction, whose requests must not wait for it in turn.
        ApiKey::TxnOffsetCommit => Some(with_name(key, body().string(flexible)?)),
        ApiKey::AddPartitionsToTxn if version >= VERSION_OF_BROKERS => None,
        ApiKey::InitProducerId | ApiKey::AddPartitionsToTxn | ApiKey::AddOffsetsToTxn | ApiKey::EndTxn => {
            body().nullable_string(flexible)?.map(|id| with_name(ApiKey::EndTxn, id))
        }
        ApiKey::Envelope => {
            let mut body = body();
            skip_length(&mut body, flexible)?;
            ApiKey::from_i16(body.i16()?).and_then(family_of).map(without_name)
        }
        _ => family_of(key).map(without_name),
    })
}

fn skip_length(body: &mut Reader, flexible: bool) -> Result<(), DecodeError> {
    if flexible { body.unsigned_varint().map(drop) } else { body.i32().map(drop) }
}

/// The APIs whose requests may name any number of things. Each family is one subject.
fn family_of(key: ApiKey) -> Option<ApiKey> {
    Some(match key {
        ApiKey::CreateTopics | ApiKey::DeleteTopics | ApiKey::CreatePartitions => ApiKey::CreateTopics,
        ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs => ApiKey::AlterConfigs,
        ApiKey::CreateAcls | ApiKey::DeleteAcls => ApiKey::CreateAcls,
        ApiKey::AlterPartitionReassignments | ApiKey::ElectLeaders => ApiKey::ElectLeaders,
        ApiKey::RenewDelegationToken | ApiKey::ExpireDelegationToken => ApiKey::RenewDelegationToken,
        ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter => ApiKey::AddRaftVoter,
        ApiKey::AlterClientQuotas
        | ApiKey::AlterUserScramCredentials
        | ApiKey::AlterReplicaLogDirs
        | ApiKey::UpdateFeatures
        | ApiKey::UnregisterBroker
        | ApiKey::DeleteRecords
        | ApiKey::WriteTxnMarkers => key,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use corelane_core::protocol::Request as RequestMessage;
    use corelane_core::protocol::messages::{
        AddOffsetsToTxnRequest, AlterShareGroupOffsetsRequest, DeleteGroupsRequest, DeleteShareGroupOffsetsRequest,
        EndTxnRequest, EnvelopeRequest, InitProducerIdRequest, OffsetCommitRequest, OffsetDeleteRequest,
        TxnOffsetCommitRequest,
    };
    use corelane_core::protocol::wire::Writer;

    use super::*;

    /// Checks every version but that of OffsetCommit which is not served.
    fn assert_named<R: RequestMessage>(request: &R, expected: Option<(ApiKey, &str, &str)>) {
        for version in R::API.versions().filter(|version| (R::API, *version) != (ApiKey::OffsetCommit, 0)) {
            let mut writer = Writer::frame();
            request.encode(&mut writer, version).unwrap();
            let body = Bytes::from(writer.into_frame().unwrap().concat()).slice(size_of::<i32>()..);
            let found = named(R::API, version, || Reader::new(body)).unwrap();
            let found = found.as_ref().map(|(family, name, member)| (*family, &**name, &**member));
            assert_eq!(found, expected, "{} {version}", R::NAME);
        }
    }

    #[test]
    fn the_first_fields_name_the_subject() {
        let id = || KafkaString::from_static("id");
        let commit = OffsetCommitRequest { group_id: id(), member_id: "member".into(), ..Default::default() };
        assert_named(&commit, Some((ApiKey::OffsetCommit, "id", "member")));
        let of_group = Some((ApiKey::OffsetCommit, "id", ""));
        assert_named(&OffsetDeleteRequest { group_id: id(), ..Default::default() }, of_group);
        assert_named(&AlterShareGroupOffsetsRequest { group_id: id(), ..Default::default() }, of_group);
        assert_named(&DeleteShareGroupOffsetsRequest { group_id: id(), ..Default::default() }, of_group);
        assert_named(&DeleteGroupsRequest { groups_names: vec![id()] }, of_group);
        let of_transaction = Some((ApiKey::EndTxn, "id", ""));
        assert_named(&EndTxnRequest { transactional_id: id(), ..Default::default() }, of_transaction);
        assert_named(&AddOffsetsToTxnRequest { transactional_id: id(), ..Default::default() }, of_transaction);
        assert_named(&InitProducerIdRequest { transactional_id: Some(id()), ..Default::default() }, of_transaction);
        assert_named(&InitProducerIdRequest { transactional_id: None, ..Default::default() }, None);
        let offsets = TxnOffsetCommitRequest { transactional_id: id(), ..Default::default() };
        assert_named(&offsets, Some((ApiKey::TxnOffsetCommit, "id", "")));
        let request_data = Bytes::copy_from_slice(&(ApiKey::DeleteAcls as i16).to_be_bytes());
        assert_named(&EnvelopeRequest { request_data, ..Default::default() }, Some((ApiKey::CreateAcls, "", "")));
    }
}
