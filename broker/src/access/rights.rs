//! Which right each API needs, as data: the checks read it, and docs/security-rights.md is made of it.

use protocol::ApiKey;
use security::acl::Operation::{self, *};

/// What a request of one key needs. A resource for which it has nothing is refused to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rights {
    /// On the cluster, for the request as a whole. One of them is enough.
    pub cluster: &'static [Operation],
    /// On the cluster. One of them stands for the right to every topic.
    pub instead: &'static [Operation],
    /// On each topic.
    pub topic: Option<Operation>,
    /// On each group.
    pub group: Option<Operation>,
    /// On each transactional id.
    pub transactional_id: Option<Operation>,
    /// What its handler asks beside.
    pub also: &'static str,
}

const NONE: Rights = Rights { cluster: &[], instead: &[], topic: None, group: None, transactional_id: None, also: "" };

const fn cluster(operations: &'static [Operation]) -> Rights {
    Rights { cluster: operations, instead: operations, ..NONE }
}

const fn topic(operation: Operation) -> Rights {
    Rights { topic: Some(operation), ..NONE }
}

const fn group(operation: Operation) -> Rights {
    Rights { group: Some(operation), ..NONE }
}

/// Of a follower's Fetch, and of AddPartitionsToTxn from version 4 on.
pub(crate) const OF_NODES: Rights = cluster(&[ClusterAction]);

impl Rights {
    /// Those of a key. One that is not named here is for nodes alone.
    pub const fn of(key: ApiKey) -> Rights {
        use ApiKey as Key;
        const WRITTEN: Rights = Rights { transactional_id: Some(Write), ..NONE };
        const CONFIGS: &str = "the same on the cluster for brokers, loggers and client metrics";
        match key {
            Key::ApiVersions | Key::SaslHandshake | Key::SaslAuthenticate => NONE,
            Key::Produce => {
                Rights { topic: Some(Write), also: "the id counts only for batches of a transaction", ..WRITTEN }
            }
            Key::Fetch => Rights { also: "a follower needs CLUSTER_ACTION on the cluster in its place", ..topic(Read) },
            Key::ListOffsets | Key::DescribeTopicPartitions => topic(Describe),
            Key::Metadata => {
                Rights { also: "CREATE on the cluster or the topic, for one that is to be made", ..topic(Describe) }
            }
            Key::OffsetCommit => Rights { topic: Some(Read), ..group(Read) },
            Key::OffsetFetch | Key::ConsumerGroupDescribe => Rights { topic: Some(Describe), ..group(Describe) },
            Key::FindCoordinator => Rights { transactional_id: Some(Describe), ..group(Describe) },
            Key::JoinGroup | Key::Heartbeat | Key::LeaveGroup | Key::SyncGroup => group(Read),
            Key::DescribeGroups => group(Describe),
            Key::ListGroups => Rights { also: "DESCRIBE on the cluster shows all", ..group(Describe) },
            Key::CreateTopics => {
                Rights { instead: &[Create], also: "DESCRIBE_CONFIGS to be told what was made", ..topic(Create) }
            }
            Key::DeleteTopics => Rights { instead: &[Delete], also: "DESCRIBE on the topic", ..topic(Delete) },
            Key::DeleteRecords => topic(Delete),
            Key::InitProducerId => {
                Rights { also: "without an id: IDEMPOTENT_WRITE on the cluster, or WRITE on any topic", ..WRITTEN }
            }
            Key::OffsetForLeaderEpoch => Rights { instead: &[ClusterAction], ..topic(Describe) },
            Key::AddPartitionsToTxn => Rights {
                topic: Some(Write),
                also: "from version 4 on CLUSTER_ACTION on the cluster in their place",
                ..WRITTEN
            },
            Key::AddOffsetsToTxn => Rights { group: Some(Read), ..WRITTEN },
            Key::EndTxn => WRITTEN,
            Key::WriteTxnMarkers => cluster(&[Alter, ClusterAction]),
            Key::TxnOffsetCommit => Rights { topic: Some(Read), group: Some(Read), ..WRITTEN },
            Key::DescribeConfigs => Rights { topic: Some(DescribeConfigs), also: CONFIGS, ..group(DescribeConfigs) },
            Key::AlterConfigs | Key::IncrementalAlterConfigs => {
                Rights { topic: Some(AlterConfigs), also: CONFIGS, ..group(AlterConfigs) }
            }
            Key::CreatePartitions => topic(Alter),
            Key::CreateDelegationToken => Rights { also: "CREATE_TOKENS on the user, for another one", ..NONE },
            Key::RenewDelegationToken | Key::ExpireDelegationToken => {
                Rights { also: "only for its owner and renewers", ..NONE }
            }
            Key::DescribeDelegationToken => {
                Rights { also: "for those of others DESCRIBE on the token, or DESCRIBE_TOKENS on its owner", ..NONE }
            }
            Key::DeleteGroups => group(Delete),
            Key::OffsetDelete => Rights { topic: Some(Read), ..group(Delete) },
            Key::DescribeCluster => Rights { also: "ALTER on the cluster at a controller", ..NONE },
            Key::DescribeProducers => topic(Read),
            Key::DescribeTransactions => Rights { topic: Some(Describe), transactional_id: Some(Describe), ..NONE },
            Key::ListTransactions => Rights { transactional_id: Some(Describe), ..NONE },
            Key::ConsumerGroupHeartbeat => Rights { topic: Some(Describe), ..group(Read) },
            Key::DescribeAcls
            | Key::DescribeLogDirs
            | Key::ListPartitionReassignments
            | Key::DescribeUserScramCredentials
            | Key::DescribeQuorum => cluster(&[Describe]),
            Key::CreateAcls
            | Key::DeleteAcls
            | Key::AlterReplicaLogDirs
            | Key::ElectLeaders
            | Key::AlterPartitionReassignments
            | Key::AlterUserScramCredentials
            | Key::UpdateFeatures
            | Key::UnregisterBroker
            | Key::AddRaftVoter
            | Key::RemoveRaftVoter => cluster(&[Alter]),
            Key::DescribeClientQuotas | Key::ListConfigResources => cluster(&[DescribeConfigs]),
            Key::AlterClientQuotas => cluster(&[AlterConfigs]),
            _ => OF_NODES,
        }
    }
}
