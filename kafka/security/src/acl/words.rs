//! The enums that make up an ACL, with Kafka's codes and names.

use std::fmt;

macro_rules! words {
    ($(#[$about:meta])* $kind:ident: $($word:ident $name:literal,)*) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[expect(missing_docs, reason = "they are named as in Kafka")]
        pub enum $kind {
            Unknown,
            Any,
            $($word,)*
        }

        impl $kind {
            /// All variants, indexed by code.
            pub const ALL: &[$kind] = &[$kind::Unknown, $kind::Any, $($kind::$word,)*];

            /// Looks up a variant by code. An unrecognized code gives `Unknown`.
            pub fn of(code: i8) -> $kind {
                usize::try_from(code).ok().and_then(|at| $kind::ALL.get(at)).copied().unwrap_or($kind::Unknown)
            }

            /// Looks up a variant by name, ignoring case, underscores and hyphens.
            pub fn named(name: &str) -> Option<$kind> {
                let bare = |name: &str| name.trim().replace(['_', '-'], "").to_ascii_uppercase();
                $kind::ALL[1..].iter().copied().find(|it| bare(it.name()) == bare(name))
            }

            /// Its name.
            pub fn name(self) -> &'static str {
                ["UNKNOWN", "ANY", $($name,)*][self as usize]
            }
        }

        impl fmt::Display for $kind {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

words! {
    /// An ACL's resource type.
    Resource: Topic "TOPIC", Group "GROUP", Cluster "CLUSTER", TransactionalId "TRANSACTIONAL_ID",
    DelegationToken "DELEGATION_TOKEN", User "USER",
}

words! {
    /// An ACL's pattern type. A `Match` filter selects all ACLs that apply to its resource name.
    Pattern: Match "MATCH", Literal "LITERAL", Prefixed "PREFIXED",
}

words! {
    /// The operation that an ACL allows or denies.
    Operation: All "ALL", Read "READ", Write "WRITE", Create "CREATE", Delete "DELETE", Alter "ALTER", Describe "DESCRIBE",
    ClusterAction "CLUSTER_ACTION", DescribeConfigs "DESCRIBE_CONFIGS", AlterConfigs "ALTER_CONFIGS",
    IdempotentWrite "IDEMPOTENT_WRITE", CreateTokens "CREATE_TOKENS", DescribeTokens "DESCRIBE_TOKENS",
    TwoPhaseCommit "TWO_PHASE_COMMIT",
}

words! {
    /// An ACL's permission type.
    Permission: Deny "DENY", Allow "ALLOW",
}

impl Resource {
    /// The operations that apply to this resource type.
    pub fn operations(self) -> &'static [Operation] {
        use Operation::*;
        match self {
            Resource::Topic => &[Read, Write, Create, Describe, Delete, Alter, DescribeConfigs, AlterConfigs],
            Resource::Group => &[Read, Describe, Delete, DescribeConfigs, AlterConfigs],
            Resource::Cluster => {
                &[Create, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite, Alter, Describe]
            }
            Resource::TransactionalId => &[Describe, Write, TwoPhaseCommit],
            Resource::DelegationToken => &[Describe],
            Resource::User => &[CreateTokens, DescribeTokens],
            Resource::Unknown | Resource::Any => &[],
        }
    }

    /// As Kafka's audit log spells it.
    pub fn title(self) -> String {
        format!("{self:?}")
    }
}
