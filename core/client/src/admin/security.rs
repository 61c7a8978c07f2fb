//! ACLs and SCRAM credentials.

use std::num::NonZeroU32;

use corelane_core::base::NodeId;
use corelane_core::metadata::ConfigResourceKind;
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use corelane_core::protocol::messages::{alter_user_scram_credentials_request as scram, *};
use corelane_core::security::acl::{Operation, PatternType, Permission, ResourceType};
use corelane_core::security::sasl::{Hash, salt_password, salt_text};

use super::configs::DELETE;
use super::{AdminRequest, Destination};

/// A request can change only one credential of a user.
pub type CredentialChange = AdminRequest<AlterUserScramCredentialsResponse>;

/// The ACLs of one resource pattern, or of all resources of a type.
pub fn describe_acls(kind: ResourceType, pattern: Option<(PatternType, &str)>) -> AdminRequest<DescribeAclsResponse> {
    let request = DescribeAclsRequest {
        resource_type_filter: kind.0,
        resource_name_filter: pattern.map(|(_, name)| KafkaString::copied(name)),
        pattern_type_filter: pattern.map_or(PatternType::ANY, |(pattern, _)| pattern).0,
        principal_filter: None,
        host_filter: None,
        operation: Operation::ANY.0,
        permission_type: Permission::ANY.0,
    };
    AdminRequest::new(Destination::Any, request)
}

/// The salt is made of `random`.
pub fn set_password(user: &str, hash: Hash, password: &str, iterations: NonZeroU32, random: u128) -> CredentialChange {
    let salt = salt_text(random);
    let upsertions = vec![scram::ScramCredentialUpsertion {
        name: KafkaString::copied(user),
        mechanism: hash.number(),
        iterations: iterations.get().cast_signed(),
        salted_password: salt_password(hash, password, &salt, iterations).into(),
        salt,
    }];
    AdminRequest::new(Destination::Any, AlterUserScramCredentialsRequest { upsertions, deletions: Vec::new() })
}

/// Closes the connections at one broker that have logged in by these passwords, which are removed.
pub fn disconnect(broker: NodeId, user: &str, hashes: &[Hash]) -> AdminRequest<IncrementalAlterConfigsResponse> {
    let name = |hash: &Hash| AlterableConfig { name: hash.mechanism().into(), config_operation: DELETE, value: None };
    let resources = vec![AlterConfigsResource {
        resource_type: ConfigResourceKind::CONNECTIONS.0,
        resource_name: KafkaString::copied(user),
        configs: hashes.iter().map(name).collect(),
    }];
    AdminRequest::new(Destination::Node(broker), IncrementalAlterConfigsRequest { resources, validate_only: false })
}

pub fn delete_password(user: &str, hash: Hash) -> CredentialChange {
    let deletions = vec![scram::ScramCredentialDeletion { name: KafkaString::copied(user), mechanism: hash.number() }];
    AdminRequest::new(Destination::Any, AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() })
}
