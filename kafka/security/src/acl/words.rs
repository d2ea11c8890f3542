//! What rules are made of, by Kafka's numbers and names.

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
            /// All of them, by number.
            pub const ALL: &[$kind] = &[$kind::Unknown, $kind::Any, $($kind::$word,)*];

            /// By its number.
            pub fn of(code: i8) -> $kind {
                usize::try_from(code).ok().and_then(|at| $kind::ALL.get(at)).copied().unwrap_or($kind::Unknown)
            }

            /// By its name, in any case, with or without what stands between its words.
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
    /// What a rule is about.
    Resource: Topic "TOPIC", Group "GROUP", Cluster "CLUSTER", TransactionalId "TRANSACTIONAL_ID",
    DelegationToken "DELEGATION_TOKEN", User "USER",
}

words! {
    /// How a rule's name is meant. A filter of `Match` finds the rules that would count for its name.
    Pattern: Match "MATCH", Literal "LITERAL", Prefixed "PREFIXED",
}

words! {
    /// What is done.
    Operation: All "ALL", Read "READ", Write "WRITE", Create "CREATE", Delete "DELETE", Alter "ALTER", Describe "DESCRIBE",
    ClusterAction "CLUSTER_ACTION", DescribeConfigs "DESCRIBE_CONFIGS", AlterConfigs "ALTER_CONFIGS",
    IdempotentWrite "IDEMPOTENT_WRITE", CreateTokens "CREATE_TOKENS", DescribeTokens "DESCRIBE_TOKENS",
    TwoPhaseCommit "TWO_PHASE_COMMIT",
}

words! {
    /// What a rule says.
    Permission: Deny "DENY", Allow "ALLOW",
}

impl Resource {
    /// What can be done with one.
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
