//! What the brokers of two shards say to each other. Mailboxes keep the order of a pair, which is what keeps pipelined
//! appends to one partition in order.

use super::cluster::streams_topics::StreamsTopics;
use crate::connections::Client;
use crate::connections::heartbeat_wait::Ending;
use crate::group::ask::{GroupAsk, GroupTell};
use crate::io::{ConnId, Origin, ReplyPart};
use crate::log_dirs::{DirWish, Replica, Wanted};
use crate::metadata::MetadataImage;
use crate::partition::ask::{AskPart, PartTicket, TellPart};
use crate::store::Chunk;
use crate::txn::ask::{TxnAsk, TxnTell};
use std::sync::Arc;

/// A message between the brokers of two shards.
#[derive(Debug)]
pub enum Message<C: Chunk> {
    /// A whole request for the shard that owns its group, or for the controller's shard.
    Forward {
        /// Where the answer belongs.
        origin: Origin,
        /// The request frame.
        frame: C,
        /// Who asks.
        client: Client,
    },
    /// The heartbeat that a connection of the sender waits with is to be answered.
    EndHold {
        /// The connection.
        conn: ConnId,
        /// Why.
        ending: Ending,
    },
    /// The framed answer to a forwarded request.
    Answer {
        /// Whose it is.
        origin: Origin,
        /// The frame, with its length.
        parts: Vec<ReplyPart<C>>,
    },
    /// A forwarded request ends its connection.
    Close {
        /// Whose it is.
        origin: Origin,
        /// For the log.
        reason: String,
    },
    /// Parts of a request, for the shard that owns their partitions.
    Ask {
        /// The gather that wants the answers.
        gather: u64,
        /// What to do where, in the request's order.
        parts: Vec<AskPart<C>>,
    },
    /// Answers to parts.
    Tell {
        /// The answers.
        parts: Vec<TellPart<C>>,
    },
    /// A question for the coordinator of a group.
    GroupAsk {
        /// Where the answer belongs.
        ticket: PartTicket,
        /// The question.
        ask: GroupAsk,
    },
    /// A coordinator's answer.
    GroupTell {
        /// Where it belongs.
        ticket: PartTicket,
        /// The answer.
        tell: GroupTell,
    },
    /// A question for the coordinator of a transactional id.
    TxnAsk {
        /// Where the answer belongs.
        ticket: PartTicket,
        /// The question.
        ask: TxnAsk,
    },
    /// Its answer.
    TxnTell {
        /// Where it belongs.
        ticket: PartTicket,
        /// The answer.
        tell: TxnTell,
    },
    /// Between a persister and a share coordinator.
    ShareState(super::share_state::StateMessage),
    /// Which replicas the shard has in the log directories.
    DirsAsk {
        /// A number of the asking shard's.
        gather: u64,
        /// Which partitions are meant.
        wanted: Wanted,
    },
    /// The answer to `DirsAsk`.
    DirsTell {
        /// As in the question.
        gather: u64,
        /// What the shard has.
        replicas: Vec<Replica>,
    },
    /// Where a partition is to be made that does not exist yet.
    DirWish(DirWish),
    /// The fetch that this gather waited with is answered: watch its partitions no longer.
    Unwatch {
        /// The gather.
        gather: u64,
    },
    /// Shard 0 has a newer image of the metadata.
    Image(Arc<MetadataImage>),
    /// A shard has applied an image.
    ImageApplied {
        /// The image's version.
        version: i64,
    },
    /// A topic is needed: shard 0 makes it, if it is not there.
    EnsureTopic {
        /// Its name.
        name: Arc<str>,
    },
    /// Internal topics of a streams group are to be created, or were not.
    StreamsTopics(StreamsTopics),
    /// The node has handed over to the cluster what it could, and may stop.
    Left,
    /// Never sent, and ignored.
    #[deprecated(note = "deleted topics are forgotten with old snapshots")]
    AllLeft {
        /// The image's version.
        version: i64,
    },
    /// Never sent, and ignored.
    #[deprecated(note = "shards send AllocateProducerIds to the controller")]
    WantProducerIds,
    /// Never sent, and ignored.
    #[deprecated(note = "shards send AllocateProducerIds to the controller")]
    ProducerIds {
        /// The first id.
        first: Option<i64>,
    },
    /// The sender's partitions probably have other leaders by now: disconnect clients, so that they find out.
    Stranded,
    /// Whether the sender has a replica that awaits repair; sent when that changes.
    Damaged(bool),
    /// Whether a recovery has left this controller an observer; sent when that changes.
    LostVote(bool),
    /// About a ShareFetch or ShareAcknowledge request.
    Share(super::shares::SharePayload<C>),
    /// About the idle partitions of fetch sessions.
    Idle(super::idle_fetches::IdleMessage),
}
