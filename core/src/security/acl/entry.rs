//! One ACL, and filters that select some.

use std::fmt;

use super::WILDCARD;
use super::address_range::AddressRange;
use super::codes::{Operation, PatternType, Permission, ResourceType};
use crate::base::Uuid;
use crate::protocol::records::AccessControlEntryRecord;
use crate::protocol::{ApiError, ErrorCode, KafkaString};

/// The name of the only resource of type [`ResourceType::CLUSTER`].
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// One access control list entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Acl {
    /// Kind of the resources that it is about.
    pub resource_type: ResourceType,
    /// A resource name, or a prefix of one.
    pub resource_name: KafkaString,
    pub pattern_type: PatternType,
    /// The principal with its type, as in `User:alice`.
    pub principal: KafkaString,
    /// An address, a range of addresses, or `*`.
    pub host: KafkaString,
    pub operation: Operation,
    pub permission: Permission,
}

impl Acl {
    /// The ACL of a record. Its texts are copied: decoded ones would keep the whole batch that they came in.
    #[must_use]
    pub fn of_record(record: &AccessControlEntryRecord) -> Self {
        Self {
            resource_type: ResourceType(record.resource_type),
            resource_name: KafkaString::copied(&record.resource_name),
            pattern_type: PatternType(record.pattern_type),
            principal: KafkaString::copied(&record.principal),
            host: KafkaString::copied(&record.host),
            operation: Operation(record.operation),
            permission: Permission(record.permission_type),
        }
    }

    /// The record that stores it.
    #[must_use]
    pub fn to_record(&self, id: Uuid) -> AccessControlEntryRecord {
        AccessControlEntryRecord {
            id,
            resource_type: self.resource_type.0,
            resource_name: self.resource_name.clone(),
            pattern_type: self.pattern_type.0,
            principal: self.principal.clone(),
            host: self.host.clone(),
            operation: self.operation.0,
            permission_type: self.permission.0,
        }
    }

    /// Checks a new ACL. As in Kafka, an operation that makes no sense for the resource type is accepted.
    ///
    /// # Errors
    /// INVALID_REQUEST, with the first invalid field.
    pub fn check(&self) -> Result<(), ApiError> {
        let fault = if !(ResourceType::TOPIC..=ResourceType::USER).contains(&self.resource_type) {
            format!("Invalid resourceType {}", self.resource_type)
        } else if !matches!(self.pattern_type, PatternType::LITERAL | PatternType::PREFIXED) {
            format!("Invalid patternType {}", self.pattern_type)
        } else if !(Operation::ALL..=Operation::TWO_PHASE_COMMIT).contains(&self.operation) {
            format!("Invalid operation {}", self.operation)
        } else if !matches!(self.permission, Permission::DENY | Permission::ALLOW) {
            format!("Invalid permissionType {}", self.permission)
        } else if self.resource_type == ResourceType::CLUSTER && self.resource_name != CLUSTER_NAME {
            format!("The only valid name for the CLUSTER resource is {CLUSTER_NAME}")
        } else if self.resource_name.is_empty() {
            "Invalid empty resource name".to_owned()
        } else if !self.principal.contains(':') {
            format!(
                "Could not parse principal from `{}` (no colon is present separating the principal type from the \
                 principal name)",
                self.principal
            )
        } else {
            return Ok(());
        };
        Err(ApiError::new(ErrorCode::INVALID_REQUEST, fault))
    }

    /// Checks the host of a new ACL, in a cluster that supports address ranges.
    ///
    /// # Errors
    /// The host is empty, or a malformed range.
    pub fn check_host(&self) -> Result<(), ApiError> {
        let fault = if self.host.is_empty() {
            "Host pattern cannot be null or empty".to_owned()
        } else if self.host.contains('/') && AddressRange::parse(&self.host).is_none() {
            format!("Invalid CIDR notation '{}': write a range as 10.0.0.0/8 or 2001:db8::/32", self.host)
        } else {
            return Ok(());
        };
        Err(ApiError::new(ErrorCode::INVALID_REQUEST, fault))
    }

    /// Whether the ACL applies to an operation. An Allow can also imply Describe or DescribeConfigs.
    pub(super) fn covers(&self, operation: Operation) -> bool {
        let implied = self.permission == Permission::ALLOW
            && match operation {
                Operation::DESCRIBE => {
                    matches!(self.operation, Operation::READ | Operation::WRITE | Operation::DELETE | Operation::ALTER)
                }
                Operation::DESCRIBE_CONFIGS => self.operation == Operation::ALTER_CONFIGS,
                _ => false,
            };
        self.operation == operation || self.operation == Operation::ALL || implied
    }
}

/// As Kafka writes it into its log.
impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { resource_type, resource_name, pattern_type, principal, host, operation, permission } = self;
        write!(
            f,
            "StandardAcl(resourceType={resource_type}, resourceName={resource_name}, patternType={pattern_type}, \
             principal={principal}, host={host}, operation={operation}, permissionType={permission})"
        )
    }
}

/// Selects ACLs. A text that is absent selects all; `*` selects only the ACLs that say `*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclFilter {
    /// Kind of the resource, or any.
    pub resource_type: ResourceType,
    pub resource_name: Option<KafkaString>,
    /// How names are compared.
    pub pattern_type: PatternType,
    pub principal: Option<KafkaString>,
    pub host: Option<KafkaString>,
    /// An operation, or any.
    pub operation: Operation,
    /// Allow, deny or any.
    pub permission: Permission,
}

impl AclFilter {
    /// Checks the filter's numeric codes.
    ///
    /// # Errors
    /// A code is unknown.
    pub fn check(&self) -> Result<(), ApiError> {
        let is_known = (ResourceType::ANY..=ResourceType::USER).contains(&self.resource_type)
            && (PatternType::ANY..=PatternType::PREFIXED).contains(&self.pattern_type);
        let is_known_entry = (Operation::ANY..=Operation::TWO_PHASE_COMMIT).contains(&self.operation)
            && (Permission::ANY..=Permission::ALLOW).contains(&self.permission);
        match (is_known, is_known_entry) {
            (true, true) => Ok(()),
            (false, _) => Err(ApiError::new(ErrorCode::INVALID_REQUEST, "Unknown patternFilter.")),
            (true, false) => Err(ApiError::new(ErrorCode::INVALID_REQUEST, "Unknown entryFilter.")),
        }
    }

    /// Whether it selects an ACL.
    #[must_use]
    pub fn selects(&self, acl: &Acl) -> bool {
        let is_text = |wanted: &Option<KafkaString>, text: &KafkaString| wanted.as_ref().is_none_or(|it| it == text);
        (self.resource_type == ResourceType::ANY || self.resource_type == acl.resource_type)
            && self.selects_name(acl)
            && is_text(&self.principal, &acl.principal)
            && is_text(&self.host, &acl.host)
            && (self.operation == Operation::ANY || self.operation == acl.operation)
            && (self.permission == Permission::ANY || self.permission == acl.permission)
    }

    fn selects_name(&self, acl: &Acl) -> bool {
        let is_of_type = self.pattern_type == acl.pattern_type;
        let Some(name) = &self.resource_name else {
            return is_of_type || matches!(self.pattern_type, PatternType::ANY | PatternType::MATCH);
        };
        match self.pattern_type {
            PatternType::MATCH if acl.pattern_type == PatternType::PREFIXED => name.starts_with(&*acl.resource_name),
            PatternType::MATCH => *name == acl.resource_name || acl.resource_name == WILDCARD,
            PatternType::ANY => *name == acl.resource_name,
            _ => is_of_type && *name == acl.resource_name,
        }
    }
}
