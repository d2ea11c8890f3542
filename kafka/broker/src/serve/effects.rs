//! What goes into the machine and what comes out of it.
#![allow(deprecated, reason = "`Input` and `Effect` are released types that name `Message`")]

use crate::Message;
use crate::cluster::{ClusterEffect, ClusterInput};
use crate::connections::Client;
use crate::connections::MovedState;
use crate::io::{ConnId, ReadFault, ReplyPart, ShardId};
use crate::log_dirs::Volume;
use crate::loggers::Loggers;
use crate::store::{Chunk, LogId, ReadRange, StoreEvent};

/// One event for the machine.
#[derive(Debug)]
pub enum Input<C: Chunk> {
    /// A connection was accepted.
    Opened {
        /// Its id.
        conn: ConnId,
        /// Who it is.
        client: Client,
    },
    /// A connection came from another shard, where [`Broker::detach_connection`](crate::Broker::detach_connection) gave its state.
    Arrived {
        /// Its id here.
        conn: ConnId,
        /// What it brings.
        state: MovedState,
    },
    /// A connection is gone; no reply for it is needed any more.
    Closed {
        /// Its id.
        conn: ConnId,
    },
    /// One request frame, without its length prefix.
    Frame {
        /// The connection.
        conn: ConnId,
        /// Position on the connection, from 0, without gaps.
        seq: u64,
        /// The bytes.
        frame: C,
    },
    /// A Produce request whose one record set lies apart from the rest.
    SplitFrame {
        /// The connection.
        conn: ConnId,
        /// Position on the connection, from 0, without gaps.
        seq: u64,
        /// The request with an empty record set.
        frame: C,
        /// The record set. Storage may take its memory over ([`Store::append_chunk`](crate::Store::append_chunk)).
        records: C,
    },
    /// A message of another shard's broker.
    Peer {
        /// Who sent it.
        from: ShardId,
        /// The message.
        msg: Message<C>,
    },
    /// Storage found something out.
    Store(StoreEvent),
    /// The answer to [`Effect::ReadDisk`].
    ReadDone {
        /// As in the effect.
        ticket: u64,
        /// Whole batches, the first containing the wanted offset; empty at the end.
        result: Result<Vec<C>, ReadFault>,
    },
    /// The answer to [`Effect::FindTime`].
    TimeFound {
        /// As in the effect.
        ticket: u64,
        /// The first batch whose largest timestamp is at or past the wanted one, whole.
        result: Result<Option<C>, ReadFault>,
    },
    /// The answer to [`Effect::MeasureDirs`].
    DirsMeasured {
        /// As in the effect.
        ticket: u64,
        /// Of each directory of `log.dirs`, in order; none where the system does not say.
        volumes: Vec<Option<Volume>>,
    },
    /// The answer to [`Effect::TryStores`].
    StoresTried {
        /// As in the effect.
        ticket: u64,
        /// An error is for the operator who has asked.
        result: Result<(), String>,
    },
    /// About the metadata log, disk probes or other nodes.
    Cluster(ClusterInput<C>),
    /// The process stops: what may wait for long is answered.
    Stopping,
    /// Time has passed.
    Tick,
}

/// What a connection is told apart from any request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Control {
    /// While on, it is not read.
    Mute(bool),
    /// A longer frame ends it; `None` is `socket.request.max.bytes`.
    FrameBytesMax(Option<usize>),
    /// It ends for this reason, behind the answers whose turn has come. Its other requests get none.
    End(String),
}

/// One effect on the world.
#[derive(Debug)]
pub enum Effect<C: Chunk, M = Message<C>> {
    /// Answer a request. The parts start with the four-byte frame length.
    Reply {
        /// The connection.
        conn: ConnId,
        /// As in [`Input::Frame`].
        seq: u64,
        /// The frame.
        parts: Vec<ReplyPart<C>>,
    },
    /// The request gets no answer (acks=0); later answers need not wait for it.
    NoReply {
        /// The connection.
        conn: ConnId,
        /// As in [`Input::Frame`].
        seq: u64,
    },
    /// Close the connection, after the answers before `seq` were sent.
    Close {
        /// The connection.
        conn: ConnId,
        /// The request that caused it.
        seq: u64,
        /// For the log: what the peer did.
        reason: String,
    },
    /// Tell a connection something.
    Control {
        /// The connection.
        conn: ConnId,
        /// What.
        control: Control,
    },
    /// Another shard does nearly all the work of this connection: it may go there, once its requests are answered.
    Move {
        /// The connection.
        conn: ConnId,
        /// Where to.
        to: ShardId,
    },
    /// Broker configuration that others than the broker act on is another now; the image has it. On shard 0.
    Reconfigured,
    /// About the metadata log, disk probes or other nodes.
    Cluster(ClusterEffect),
    /// There is a newer image. On shard 0.
    Published,
    /// Our loggers have these levels from now on. On shard 0.
    Loggers(Loggers),
    /// A client has sent its metrics.
    Telemetry(Box<crate::api::telemetry::Pushed>),
    /// A message for another shard's broker.
    Send {
        /// To whom.
        to: ShardId,
        /// The message.
        msg: M,
    },
    /// Read batches that are not in memory.
    ReadDisk {
        /// Comes back in [`Input::ReadDone`].
        ticket: u64,
        /// Which log.
        log: LogId,
        /// What to read.
        range: ReadRange,
        /// Nothing is an answer too: who asked asks again. It must be given in bounded time, because the parts of one fetch
        /// hold what they have found until the last of them is there.
        may_be_empty: bool,
    },
    /// Ask how large the volumes of all log directories are, and what is free there.
    MeasureDirs {
        /// Comes back in [`Input::DirsMeasured`].
        ticket: u64,
    },
    /// Ask whether listeners could change to other key and trust stores. On shard 0.
    TryStores {
        /// Comes back in [`Input::StoresTried`].
        ticket: u64,
        /// What would be set for this broker at run time.
        values: crate::config::Values,
        /// The keys that are asked about.
        named: Vec<String>,
    },
    /// Find the first batch whose largest timestamp is at or past `timestamp`.
    FindTime {
        /// Comes back in [`Input::TimeFound`].
        ticket: u64,
        /// Which log.
        log: LogId,
        /// Milliseconds since the Unix epoch.
        timestamp: i64,
    },
}
