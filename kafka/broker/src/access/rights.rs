//! The table of the ACL operations that each API requires. Authorization reads it, and docs/security-rights.md is
//! generated from it.

use protocol::ApiKey;
use security::acl::Operation::{self, *};

/// The ACL operations that one API requires. Access to a resource type without an operation here is denied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rights {
    /// Operations on the cluster, any one of which authorizes the request as a whole.
    pub cluster: &'static [Operation],
    /// Operations on the cluster, any one of which replaces the check on each topic.
    pub instead: &'static [Operation],
    /// The operation required on each topic.
    pub topic: Option<Operation>,
    /// The operation required on each group.
    pub group: Option<Operation>,
    /// The operation required on each transactional id.
    pub transactional_id: Option<Operation>,
    /// A description of the handler's additional checks, for the documentation.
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

/// The requirement for requests between brokers, such as a follower's Fetch, and AddPartitionsToTxn from version 4 on.
pub(crate) const INTER_BROKER: Rights = cluster(&[ClusterAction]);

impl Rights {
    /// The requirements of an API. An API that is not listed here requires CLUSTER_ACTION.
    pub const fn of(key: ApiKey) -> Rights {
        use ApiKey as Key;
        const WRITTEN: Rights = Rights { transactional_id: Some(Write), ..NONE };
        const CONFIGS: &str =
            "Checked on the cluster for brokers, loggers and client metrics. `region.*` also needs CLUSTER_ACTION";
        match key {
            Key::ApiVersions | Key::SaslHandshake | Key::SaslAuthenticate => NONE,
            Key::GetTelemetrySubscriptions | Key::PushTelemetry => NONE,
            Key::Produce => {
                Rights { topic: Some(Write), also: "The id is checked only for transactional batches", ..WRITTEN }
            }
            Key::Fetch => Rights { also: "A follower needs CLUSTER_ACTION on the cluster instead", ..topic(Read) },
            Key::ListOffsets | Key::DescribeTopicPartitions => topic(Describe),
            Key::Metadata => {
                Rights { also: "Topic auto-creation needs CREATE on the cluster or the topic", ..topic(Describe) }
            }
            Key::OffsetCommit => Rights { topic: Some(Read), ..group(Read) },
            Key::OffsetFetch | Key::ConsumerGroupDescribe => Rights { topic: Some(Describe), ..group(Describe) },
            Key::FindCoordinator => Rights {
                transactional_id: Some(Describe),
                also: "For a share coordinator: CLUSTER_ACTION on the cluster",
                ..group(Describe)
            },
            Key::JoinGroup | Key::Heartbeat | Key::LeaveGroup | Key::SyncGroup => group(Read),
            Key::DescribeGroups => group(Describe),
            Key::ListGroups => Rights { also: "DESCRIBE on the cluster lists all groups", ..group(Describe) },
            Key::CreateTopics => {
                Rights { instead: &[Create], also: "DESCRIBE_CONFIGS to return the configuration", ..topic(Create) }
            }
            Key::DeleteTopics => Rights { instead: &[Delete], also: "Also DESCRIBE on the topic", ..topic(Delete) },
            Key::DeleteRecords => topic(Delete),
            Key::InitProducerId => {
                Rights { also: "Without an id: IDEMPOTENT_WRITE on the cluster, or WRITE on any topic", ..WRITTEN }
            }
            Key::OffsetForLeaderEpoch => Rights { instead: &[ClusterAction], ..topic(Describe) },
            Key::AddPartitionsToTxn => Rights {
                topic: Some(Write),
                also: "Version 4 and later need CLUSTER_ACTION on the cluster instead",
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
            Key::CreateDelegationToken => Rights { also: "For another owner: CREATE_TOKENS on that user", ..NONE },
            Key::RenewDelegationToken | Key::ExpireDelegationToken => {
                Rights { also: "Only the token's owner and renewers", ..NONE }
            }
            Key::DescribeDelegationToken => {
                Rights { also: "Other users' tokens: DESCRIBE on the token, or DESCRIBE_TOKENS on its owner", ..NONE }
            }
            Key::DeleteGroups => group(Delete),
            Key::OffsetDelete => Rights { topic: Some(Read), ..group(Delete) },
            Key::DescribeCluster => {
                Rights { also: "On a controller listener: ALTER or CLUSTER_ACTION on the cluster", ..NONE }
            }
            Key::ShareGroupHeartbeat => Rights { topic: Some(Describe), ..group(Read) },
            Key::ShareGroupDescribe | Key::DescribeShareGroupOffsets => {
                Rights { topic: Some(Describe), ..group(Describe) }
            }
            Key::AlterShareGroupOffsets => Rights { topic: Some(Read), ..group(Read) },
            Key::DeleteShareGroupOffsets => Rights { topic: Some(Read), ..group(Delete) },
            Key::ShareFetch | Key::ShareAcknowledge => Rights { topic: Some(Read), ..group(Read) },
            Key::DescribeProducers => topic(Read),
            Key::DescribeTransactions => Rights { topic: Some(Describe), transactional_id: Some(Describe), ..NONE },
            Key::ListTransactions => Rights { transactional_id: Some(Describe), ..NONE },
            Key::ConsumerGroupHeartbeat => Rights { topic: Some(Describe), ..group(Read) },
            Key::StreamsGroupHeartbeat => Rights {
                topic: Some(Describe),
                also: "Creating internal topics needs CREATE on the cluster or the topics",
                ..group(Read)
            },
            Key::StreamsGroupDescribe => Rights { topic: Some(Describe), ..group(Describe) },
            Key::StreamsGroupTopologyDescriptionUpdate => group(Read),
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
            | Key::UnregisterController
            | Key::AddRaftVoter
            | Key::RemoveRaftVoter => cluster(&[Alter]),
            Key::DescribeClientQuotas | Key::ListConfigResources => cluster(&[DescribeConfigs]),
            Key::AlterClientQuotas => cluster(&[AlterConfigs]),
            _ => INTER_BROKER,
        }
    }
}
