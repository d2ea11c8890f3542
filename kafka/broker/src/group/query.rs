//! The queries that any shard can send to a group coordinator, and their results.

use super::consumer::describe::DescribedConsumerGroup;
use super::describe::{DescribeError, DescribedGroup, ListedGroup};
use super::ids::{GroupId, MemberId};
use super::offsets::{Committed, TopicPartition};
use super::share::admin::DescribedShareGroup;
use super::streams::describe::DescribedStreamsGroup;
use crate::io::Origin;
use protocol::ErrorCode;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A query about one group, or about all groups of a shard.
#[derive(Clone, Debug)]
pub(crate) enum GroupQuery {
    /// Fetch the group's committed offsets.
    Fetch(OffsetsQuery),
    /// Describe a classic group.
    Describe {
        /// The group id.
        group: GroupId,
        /// The client's authorized operations, which are passed through to the result.
        operations: i32,
    },
    /// Describe a share group.
    DescribeShare { group: GroupId, operations: i32 },
    /// The partitions of a DescribeShareGroupOffsets: `topics`, or else those that the group has initialized.
    SharePartitions { group: GroupId, topics: Option<Vec<OffsetsTopic>> },
    /// Describe a consumer group.
    DescribeConsumer {
        /// The group id.
        group: GroupId,
        /// The client's authorized operations, which are passed through to the result.
        operations: i32,
    },
    /// Describe a streams group. The other fields are passed through.
    DescribeStreams { group: GroupId, operations: i32, wants_description: bool },
    /// Delete the group.
    Delete(GroupId),
    /// List the groups on this shard.
    List {
        /// The states to list, or empty for all.
        states: Vec<String>,
        /// The types to list, or empty for all.
        types: Vec<String>,
    },
}

/// The result of a [`GroupQuery`].
#[derive(Clone, Debug)]
pub(crate) enum GroupResult {
    /// To [`GroupQuery::Fetch`].
    Fetched(OffsetsResult),
    /// To [`GroupQuery::Describe`].
    Described {
        /// The group id.
        group: GroupId,
        /// Copied from the query.
        operations: i32,
        /// The group, or why it is not described.
        described: Result<DescribedGroup, DescribeError>,
    },
    /// To [`GroupQuery::DescribeShare`].
    DescribedShare { group: GroupId, operations: i32, described: Result<DescribedShareGroup, DescribeError> },
    /// To [`GroupQuery::SharePartitions`].
    SharePartitions { group: GroupId, is_for_all_topics: bool, topics: Result<Vec<OffsetsTopic>, ErrorCode> },
    /// To [`GroupQuery::DescribeConsumer`].
    DescribedConsumer {
        /// The group id.
        group: GroupId,
        /// Copied from the query.
        operations: i32,
        /// The group, or why it is not described.
        described: Result<DescribedConsumerGroup, DescribeError>,
    },
    /// To [`GroupQuery::DescribeStreams`].
    DescribedStreams {
        group: GroupId,
        operations: i32,
        wants_description: bool,
        described: Result<DescribedStreamsGroup, DescribeError>,
    },
    /// To [`GroupQuery::Delete`].
    Deleted(GroupId, ErrorCode),
    /// To [`GroupQuery::List`].
    Listed(Result<Vec<ListedGroup>, ErrorCode>),
}

/// One group's part of an OffsetFetch.
#[derive(Clone, Debug)]
pub(crate) struct OffsetsQuery {
    /// The request's connection and sequence number. The fetch must see the earlier commits of that connection.
    pub(crate) origin: Origin,
    /// The group id.
    pub(crate) group: GroupId,
    /// The member id and epoch, if the request has them (KIP-848).
    pub(crate) reader: Option<(MemberId, i32)>,
    /// The partitions to fetch, or `None` for all.
    pub(crate) topics: Option<Vec<OffsetsTopic>>,
    /// Withhold offsets that an open transaction may replace (KIP-447).
    pub(crate) require_stable: bool,
}

/// A topic of an offset fetch.
#[derive(Clone, Debug)]
pub(crate) struct OffsetsTopic {
    /// The topic name. It is empty if the request has an unknown topic id.
    pub(crate) name: Arc<str>,
    /// The topic id from the request, or zeros.
    pub(crate) id: [u8; 16],
    /// Its partitions.
    pub(crate) partitions: Vec<i32>,
}

/// Offsets of one group.
#[derive(Clone, Debug)]
pub(crate) struct OffsetsResult {
    /// The group id.
    pub(crate) group: GroupId,
    /// The error for the whole group.
    pub(crate) error: ErrorCode,
    /// The partitions with a pending transactional offset, which the client must fetch again.
    pub(crate) unstable: BTreeSet<TopicPartition>,
    /// The query was for all topics.
    pub(crate) is_for_all_topics: bool,
    /// In the order of the query, each with the query's partitions.
    pub(crate) topics: Vec<(OffsetsTopic, Vec<Option<Committed>>)>,
}

impl GroupQuery {
    /// The group that the query is about, if it is about a single one.
    pub(crate) fn group(&self) -> Option<&GroupId> {
        match self {
            GroupQuery::Fetch(OffsetsQuery { group, .. })
            | GroupQuery::Describe { group, .. }
            | GroupQuery::DescribeShare { group, .. }
            | GroupQuery::SharePartitions { group, .. }
            | GroupQuery::DescribeConsumer { group, .. }
            | GroupQuery::DescribeStreams { group, .. }
            | GroupQuery::Delete(group) => Some(group),
            GroupQuery::List { .. } => None,
        }
    }

    /// The result of a query that fails with `code` before it reaches a coordinator.
    pub(crate) fn refused(self, code: ErrorCode) -> GroupResult {
        match self {
            GroupQuery::Fetch(query) => GroupResult::Fetched(query.refused(code)),
            GroupQuery::Describe { group, operations } => {
                GroupResult::Described { group, operations, described: Err(DescribeError::Failed(code)) }
            }
            GroupQuery::DescribeShare { group, operations } => {
                GroupResult::DescribedShare { group, operations, described: Err(DescribeError::Failed(code)) }
            }
            GroupQuery::SharePartitions { group, topics } => {
                GroupResult::SharePartitions { group, is_for_all_topics: topics.is_none(), topics: Err(code) }
            }
            GroupQuery::DescribeConsumer { group, operations } => {
                GroupResult::DescribedConsumer { group, operations, described: Err(DescribeError::Failed(code)) }
            }
            GroupQuery::DescribeStreams { group, operations, wants_description } => {
                let described = Err(DescribeError::Failed(code));
                GroupResult::DescribedStreams { group, operations, wants_description, described }
            }
            GroupQuery::Delete(group) => GroupResult::Deleted(group, code),
            GroupQuery::List { .. } => GroupResult::Listed(Err(code)),
        }
    }
}

impl OffsetsQuery {
    /// The result of a query that fails, without any offsets.
    pub(crate) fn refused(self, error: ErrorCode) -> OffsetsResult {
        let nothing = |topic: OffsetsTopic| {
            let none = vec![None; topic.partitions.len()];
            (topic, none)
        };
        let (is_for_all_topics, topics) =
            (self.topics.is_none(), self.topics.unwrap_or_default().into_iter().map(nothing).collect());
        OffsetsResult { group: self.group, error, unstable: BTreeSet::new(), is_for_all_topics, topics }
    }
}
