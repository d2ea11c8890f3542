//! The broker's interface to its host: the events that it handles, and the actions that it requests.
//!
//! An effect that has a result carries a `ticket`: an id that the host passes back in the input with that result.

use super::shard_message::ShardMessage;
use crate::cluster::{ClusterEffect, ClusterInput};
use crate::connections::Client;
use crate::connections::MovedState;
use crate::io::{ConnId, ReplyPart, ShardId};
use crate::log_dirs::Volume;
use crate::loggers::Loggers;
use crate::store::{Chunk, LogId, ReadFault, ReadRange};

/// An event for [`Broker::handle_input`](crate::Broker::handle_input). Messages from other shards and storage events
/// have their own methods.
#[derive(Debug)]
pub enum Input<C: Chunk> {
    /// A connection was accepted.
    Opened {
        /// Its id.
        conn: ConnId,
        /// The peer's address and, with mTLS, its certificate's identity.
        client: Client,
    },
    /// A connection has moved here from another shard.
    Migrated {
        /// Its id on this shard.
        conn: ConnId,
        /// What [`Broker::detach_connection`](crate::Broker::detach_connection) returned on the other shard.
        state: MovedState,
    },
    /// A connection was closed. Its outstanding requests need no responses.
    Closed {
        /// Its id.
        conn: ConnId,
    },
    /// One request frame, without its length prefix.
    Frame {
        /// The connection.
        conn: ConnId,
        /// The request's sequence number on the connection, from 0, without gaps.
        seq: u64,
        /// The request header and body.
        frame: C,
    },
    /// A large Produce request whose only record set was received into a separate buffer.
    SplitFrame {
        /// The connection.
        conn: ConnId,
        /// The request's sequence number on the connection, from 0, without gaps.
        seq: u64,
        /// The request with an empty record set.
        frame: C,
        /// The record set. Storage may take over its memory instead of copying it.
        records: C,
    },
    /// The result of [`Effect::ReadDisk`].
    ReadDone {
        /// The effect's ticket.
        ticket: u64,
        /// Whole batches, of which the first contains the requested offset. Empty if the range has no batch, if the
        /// first one exceeds its limit, or if a read that `may_be_empty` got no memory in time.
        result: Result<Vec<C>, ReadFault>,
    },
    /// The result of [`Effect::FindTimestamp`].
    TimestampFound {
        /// The effect's ticket.
        ticket: u64,
        /// The first batch whose largest timestamp is at least the requested one.
        result: Result<Option<C>, ReadFault>,
    },
    /// The result of [`Effect::MeasureDirs`].
    DirsMeasured {
        /// The effect's ticket.
        ticket: u64,
        /// The size and free space of each directory of `log.dirs`, in order; `None` where they are unavailable.
        volumes: Vec<Option<Volume>>,
    },
    /// The result of [`Effect::ValidateKeystores`].
    KeystoresValidated {
        /// The effect's ticket.
        ticket: u64,
        /// An error is returned to the client that requested the change.
        result: Result<(), String>,
    },
    /// An event of the metadata log, a disk probe or a connection to another node.
    Cluster(ClusterInput<C>),
    /// The process is shutting down: held heartbeats get their responses, and muted connections are unmuted.
    Stopping,
    /// The time of [`Broker::next_deadline`](crate::Broker::next_deadline) may have come.
    Tick,
}

/// A command for a connection as a whole, independent of any request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Control {
    /// Stops or resumes reading from the connection.
    Mute(bool),
    /// Sets the frame size above which the connection is closed. `None` restores `socket.request.max.bytes`.
    FrameBytesMax(Option<usize>),
    /// Closes the connection for this reason, after the responses that can be sent now. Its other requests get none.
    End(String),
}

/// An action for the host to perform.
#[derive(Debug)]
pub enum Effect<C: Chunk> {
    /// Send the response to a request.
    Reply {
        /// The connection.
        conn: ConnId,
        /// The request's sequence number, as in [`Input::Frame`].
        seq: u64,
        /// The response frame, starting with its four-byte length.
        parts: Vec<ReplyPart<C>>,
    },
    /// The request gets no response (acks=0), so later responses need not wait for it.
    NoReply {
        /// The connection.
        conn: ConnId,
        /// The request's sequence number, as in [`Input::Frame`].
        seq: u64,
    },
    /// Close the connection, once the responses before `seq` have been sent.
    Close {
        /// The connection.
        conn: ConnId,
        /// The request that caused it.
        seq: u64,
        /// The reason, which is logged.
        reason: String,
    },
    /// Mute, limit or close a connection.
    Control {
        /// The connection.
        conn: ConnId,
        /// The command.
        control: Control,
    },
    /// Move a connection to the shard that owns nearly all of its traffic, once it has no request in flight.
    Move {
        /// The connection.
        conn: ConnId,
        /// The destination.
        to: ShardId,
    },
    /// The dynamic broker configuration in the metadata image has changed. On shard 0.
    Reconfigured,
    /// Access the metadata log, probe a disk, or communicate with another node.
    Cluster(ClusterEffect),
    /// A newer metadata image has been applied. On shard 0.
    MetadataPublished,
    /// Set the loggers to these levels. On shard 0.
    Loggers(Loggers),
    /// Export the metrics that a client has pushed (KIP-714).
    Telemetry(Box<crate::api::telemetry::Pushed>),
    /// Send a message to another shard's broker.
    Send {
        /// The receiving shard.
        to: ShardId,
        /// The message.
        msg: ShardMessage<C>,
    },
    /// Read batches that are not in memory.
    ReadDisk {
        /// Passed back in [`Input::ReadDone`].
        ticket: u64,
        /// The log to read.
        log: LogId,
        /// The offsets to read, and the size limit.
        range: ReadRange,
        /// The read may return no batches, because the client will fetch again. Such a read must complete in bounded
        /// time: the other partitions of the fetch hold their memory until it does.
        may_be_empty: bool,
    },
    /// Get the size and free space of every log directory's volume.
    MeasureDirs {
        /// Passed back in [`Input::DirsMeasured`].
        ticket: u64,
    },
    /// Validate new TLS key stores and trust stores for the listeners, without applying them. On shard 0.
    ValidateKeystores {
        /// Passed back in [`Input::KeystoresValidated`].
        ticket: u64,
        /// This broker's dynamic configuration as it would be after the change.
        values: crate::config::Values,
        /// The configuration keys that the request changes.
        changed_keys: Vec<String>,
    },
    /// Find the first batch whose largest timestamp is at or past `timestamp`.
    FindTimestamp {
        /// Passed back in [`Input::TimestampFound`].
        ticket: u64,
        /// The log to read.
        log: LogId,
        /// Milliseconds since the Unix epoch.
        timestamp: i64,
    },
}
