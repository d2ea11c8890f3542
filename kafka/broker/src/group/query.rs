//! The queries that any shard can send to a group coordinator, and their results.

use super::consumer::describe::DescribedConsumerGroup;
use super::describe::{DescribedGroup, ListedGroup, Undescribed};
use super::ids::{GroupId, MemberId};
use super::offsets::{Committed, TopicPartition};
use super::share::admin::DescribedShareGroup;
use super::streams::describe::DescribedStreamsGroup;
use crate::io::Origin;
use protocol::ErrorCode;
use std::collections::BTreeSet;
use std::sync::Arc;

/// One question about one group, or about all groups of a shard.
#[derive(Clone, Debug)]
pub(crate) enum GroupQuery {
    /// Its committed offsets.
    Fetch(OffsetsQuery),
    /// What it looks like.
    Describe {
        /// Which group.
        group: GroupId,
        /// What the client may do with it, passed through.
        operations: i32,
    },
    /// The same for a share group.
    DescribeShare { group: GroupId, operations: i32 },
    /// The partitions of a DescribeShareGroupOffsets: `topics`, or else those that the group has initialized.
    SharePartitions { group: GroupId, topics: Option<Vec<OffsetsTopic>> },
    /// What it looks like as a group of the new protocol.
    DescribeConsumer {
        /// Which group.
        group: GroupId,
        /// What the client may do with it, passed through.
        operations: i32,
    },
    /// What it looks like as a streams group. The other fields are passed through.
    DescribeStreams { group: GroupId, operations: i32, wants_description: bool },
    /// Delete it.
    Delete(GroupId),
    /// All groups here.
    List {
        /// States wanted; empty is all.
        states: Vec<String>,
        /// Types wanted; empty is all.
        types: Vec<String>,
    },
}

/// The answer to a [`GroupQuery`].
#[derive(Clone, Debug)]
pub(crate) enum GroupResult {
    /// To [`GroupQuery::Fetch`].
    Fetched(OffsetsResult),
    /// To [`GroupQuery::Describe`].
    Described {
        /// Which group.
        group: GroupId,
        /// As in the question.
        operations: i32,
        /// The group, or why it is not described.
        described: Result<DescribedGroup, Undescribed>,
    },
    /// To [`GroupQuery::DescribeShare`].
    DescribedShare { group: GroupId, operations: i32, described: Result<DescribedShareGroup, Undescribed> },
    /// To [`GroupQuery::SharePartitions`].
    SharePartitions { group: GroupId, is_of_all: bool, topics: Result<Vec<OffsetsTopic>, ErrorCode> },
    /// To [`GroupQuery::DescribeConsumer`].
    DescribedConsumer {
        /// Which group.
        group: GroupId,
        /// As in the question.
        operations: i32,
        /// The group, or why it is not described.
        described: Result<DescribedConsumerGroup, Undescribed>,
    },
    /// To [`GroupQuery::DescribeStreams`].
    DescribedStreams {
        group: GroupId,
        operations: i32,
        wants_description: bool,
        described: Result<DescribedStreamsGroup, Undescribed>,
    },
    /// To [`GroupQuery::Delete`].
    Deleted(GroupId, ErrorCode),
    /// To [`GroupQuery::List`].
    Listed(Result<Vec<ListedGroup>, ErrorCode>),
}

/// Offsets of one group that are wanted.
#[derive(Clone, Debug)]
pub(crate) struct OffsetsQuery {
    /// The request, which must see the earlier commits of its connection.
    pub(crate) origin: Origin,
    /// Which group.
    pub(crate) group: GroupId,
    /// Who asks, where it says so (KIP-848).
    pub(crate) reader: Option<(MemberId, i32)>,
    /// Which offsets; all without it.
    pub(crate) topics: Option<Vec<OffsetsTopic>>,
    /// None is wanted that a transaction may be about to replace (KIP-447).
    pub(crate) require_stable: bool,
}

/// A topic of an offset fetch.
#[derive(Clone, Debug)]
pub(crate) struct OffsetsTopic {
    /// Its name; empty when the request named an id that no topic has.
    pub(crate) name: Arc<str>,
    /// Its id as the request had it, or zeros.
    pub(crate) id: [u8; 16],
    /// Its partitions.
    pub(crate) partitions: Vec<i32>,
}

/// Offsets of one group.
#[derive(Clone, Debug)]
pub(crate) struct OffsetsResult {
    /// Which group.
    pub(crate) group: GroupId,
    /// For the whole group.
    pub(crate) error: ErrorCode,
    /// Those that the reader has to ask for again.
    pub(crate) unstable: BTreeSet<TopicPartition>,
    /// The question has named no topic.
    pub(crate) is_of_all: bool,
    /// In the order of the question, with the question's partitions.
    pub(crate) topics: Vec<(OffsetsTopic, Vec<Option<Committed>>)>,
}

impl GroupQuery {
    /// The one that it is about.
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

    /// Its answer where no coordinator is asked.
    pub(crate) fn refused(self, code: ErrorCode) -> GroupResult {
        match self {
            GroupQuery::Fetch(query) => GroupResult::Fetched(query.refused(code)),
            GroupQuery::Describe { group, operations } => {
                GroupResult::Described { group, operations, described: Err(Undescribed::Failed(code)) }
            }
            GroupQuery::DescribeShare { group, operations } => {
                GroupResult::DescribedShare { group, operations, described: Err(Undescribed::Failed(code)) }
            }
            GroupQuery::SharePartitions { group, topics } => {
                GroupResult::SharePartitions { group, is_of_all: topics.is_none(), topics: Err(code) }
            }
            GroupQuery::DescribeConsumer { group, operations } => {
                GroupResult::DescribedConsumer { group, operations, described: Err(Undescribed::Failed(code)) }
            }
            GroupQuery::DescribeStreams { group, operations, wants_description } => {
                let described = Err(Undescribed::Failed(code));
                GroupResult::DescribedStreams { group, operations, wants_description, described }
            }
            GroupQuery::Delete(group) => GroupResult::Deleted(group, code),
            GroupQuery::List { .. } => GroupResult::Listed(Err(code)),
        }
    }
}

impl OffsetsQuery {
    /// Its answer without any offset.
    pub(crate) fn refused(self, error: ErrorCode) -> OffsetsResult {
        let nothing = |topic: OffsetsTopic| {
            let none = vec![None; topic.partitions.len()];
            (topic, none)
        };
        let (is_of_all, topics) =
            (self.topics.is_none(), self.topics.unwrap_or_default().into_iter().map(nothing).collect());
        OffsetsResult { group: self.group, error, unstable: BTreeSet::new(), is_of_all, topics }
    }
}
