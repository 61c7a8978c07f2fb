//! Kafka's numbers for the parts of an ACL. Numbers that a newer Kafka stored are kept, and match nothing.

use std::fmt;

macro_rules! codes {
    ($(#[$about:meta])* $type:ident { $($(#[$doc:meta])* $name:ident = $code:literal;)* }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $type(pub i8);

        impl $type {
            $($(#[$doc])* pub const $name: Self = Self($code);)*
        }

        /// Kafka's name, as its log and its messages have it.
        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match *self {
                    $(Self::$name => stringify!($name),)*
                    _ => "UNKNOWN",
                })
            }
        }
    };
}

codes! {
    /// The kind of resource that an ACL applies to.
    ResourceType {
        /// In filters: every kind.
        ANY = 1;
        /// Topics, by name.
        TOPIC = 2;
        /// Groups, by id.
        GROUP = 3;
        /// The cluster as a whole.
        CLUSTER = 4;
        /// Transactional ids of producers.
        TRANSACTIONAL_ID = 5;
        /// Delegation tokens, by id.
        DELEGATION_TOKEN = 6;
        /// Users for whom others request tokens.
        USER = 7;
    }
}

codes! {
    /// How the name of an ACL is compared with that of a resource.
    PatternType {
        /// In filters: either of the two that are stored.
        ANY = 1;
        /// In filters: everything that would apply to a resource of this name.
        MATCH = 2;
        /// The same name, or `*` for all.
        LITERAL = 3;
        /// The beginning of the name.
        PREFIXED = 4;
    }
}

codes! {
    /// An operation that an ACL allows or denies.
    Operation {
        /// In filters: every operation.
        ANY = 1;
        /// In ACLs: every operation.
        ALL = 2;
        /// Read records or offsets, take part in a group.
        READ = 3;
        /// Write records.
        WRITE = 4;
        /// Create topics.
        CREATE = 5;
        /// Delete topics, records or groups.
        DELETE = 6;
        /// Change anything other than settings.
        ALTER = 7;
        /// See that the resource exists, and its metadata.
        DESCRIBE = 8;
        /// Act as a broker.
        CLUSTER_ACTION = 9;
        /// See its settings.
        DESCRIBE_CONFIGS = 10;
        /// Change its settings.
        ALTER_CONFIGS = 11;
        /// Write with an idempotent producer.
        IDEMPOTENT_WRITE = 12;
        /// Get delegation tokens for a user.
        CREATE_TOKENS = 13;
        /// See the delegation tokens of a user.
        DESCRIBE_TOKENS = 14;
        /// Keep transactions open until another system has decided on them.
        TWO_PHASE_COMMIT = 15;
    }
}

codes! {
    /// Whether an ACL allows or denies.
    Permission {
        /// In filters: either of the two.
        ANY = 1;
        DENY = 2;
        ALLOW = 3;
    }
}

impl ResourceType {
    /// The name as Kafka's log of decisions has it.
    #[must_use]
    pub fn title(self) -> &'static str {
        match self {
            Self::TOPIC => "Topic",
            Self::GROUP => "Group",
            Self::CLUSTER => "Cluster",
            Self::TRANSACTIONAL_ID => "TransactionalId",
            Self::DELEGATION_TOKEN => "DelegationToken",
            Self::USER => "User",
            _ => "Unknown",
        }
    }

    /// Whether requests can need this operation on such a resource.
    #[must_use]
    pub fn has_operation(self, operation: Operation) -> bool {
        operation == Operation::ALL || self.operations().contains(&operation)
    }

    /// Its operations besides ALL, separated by commas.
    #[must_use]
    pub fn operation_names(self) -> String {
        self.operations().iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
    }

    fn operations(self) -> &'static [Operation] {
        OPERATIONS.iter().find(|(known, _)| *known == self).map_or(&[], |(_, operations)| *operations)
    }
}

/// The valid operations of each resource type, as in kafka-acls.sh.
const OPERATIONS: &[(ResourceType, &[Operation])] = &[
    (
        ResourceType::TOPIC,
        &[
            Operation::READ,
            Operation::WRITE,
            Operation::CREATE,
            Operation::DELETE,
            Operation::ALTER,
            Operation::DESCRIBE,
            Operation::DESCRIBE_CONFIGS,
            Operation::ALTER_CONFIGS,
        ],
    ),
    (
        ResourceType::GROUP,
        &[
            Operation::READ,
            Operation::DELETE,
            Operation::DESCRIBE,
            Operation::DESCRIBE_CONFIGS,
            Operation::ALTER_CONFIGS,
        ],
    ),
    (
        ResourceType::CLUSTER,
        &[
            Operation::CREATE,
            Operation::ALTER,
            Operation::DESCRIBE,
            Operation::CLUSTER_ACTION,
            Operation::DESCRIBE_CONFIGS,
            Operation::ALTER_CONFIGS,
            Operation::IDEMPOTENT_WRITE,
        ],
    ),
    (ResourceType::TRANSACTIONAL_ID, &[Operation::WRITE, Operation::DESCRIBE, Operation::TWO_PHASE_COMMIT]),
    (ResourceType::DELEGATION_TOKEN, &[Operation::DESCRIBE]),
    (ResourceType::USER, &[Operation::CREATE_TOKENS, Operation::DESCRIBE_TOKENS]),
];
