//! The released forms of the broker's inputs and effects, and the methods that convert them.

use super::message::Message;
use super::store_event::StoreEvent;
use crate::Broker;
use crate::cluster::{ClusterEffect, ClusterInput};
use crate::connections::{Client, MovedState};
use crate::io::{ConnId, Now, ReplyPart, ShardId};
use crate::log_dirs::Volume;
use crate::loggers::Loggers;
use crate::serve::host::{self, Control};
use crate::store::{self, Chunk, LogId, ReadRange, Storage};

#[doc(hidden)]
#[deprecated(note = "use `internal::Input`")]
#[derive(Debug)]
pub enum Input<C: Chunk> {
    Opened { conn: ConnId, client: Client },
    Arrived { conn: ConnId, state: MovedState },
    Closed { conn: ConnId },
    Frame { conn: ConnId, seq: u64, frame: C },
    SplitFrame { conn: ConnId, seq: u64, frame: C, records: C },
    Peer { from: ShardId, msg: Message<C> },
    Store(StoreEvent),
    ReadDone { ticket: u64, result: Result<Vec<C>, ReadFault> },
    TimeFound { ticket: u64, result: Result<Option<C>, ReadFault> },
    DirsMeasured { ticket: u64, volumes: Vec<Option<Volume>> },
    StoresTried { ticket: u64, result: Result<(), String> },
    Cluster(ClusterInput<C>),
    Stopping,
    Tick,
}

#[doc(hidden)]
#[deprecated(note = "use `internal::Effect`")]
#[derive(Debug)]
pub enum Effect<C: Chunk> {
    Reply { conn: ConnId, seq: u64, parts: Vec<ReplyPart<C>> },
    NoReply { conn: ConnId, seq: u64 },
    Close { conn: ConnId, seq: u64, reason: String },
    Control { conn: ConnId, control: Control },
    Move { conn: ConnId, to: ShardId },
    Reconfigured,
    Cluster(ClusterEffect),
    Published,
    Loggers(Loggers),
    Telemetry(Box<crate::api::telemetry::Pushed>),
    Send { to: ShardId, msg: Message<C> },
    ReadDisk { ticket: u64, log: LogId, range: ReadRange, may_be_empty: bool },
    MeasureDirs { ticket: u64 },
    TryStores { ticket: u64, values: crate::config::Values, named: Vec<String> },
    FindTime { ticket: u64, log: LogId, timestamp: i64 },
}

#[doc(hidden)]
#[deprecated(note = "use `internal::ReadFault`")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadFault {
    Corrupt(String),
    Io(String),
    Gone,
}

impl From<ReadFault> for store::ReadFault {
    fn from(fault: ReadFault) -> store::ReadFault {
        match fault {
            ReadFault::Corrupt(message) => store::ReadFault::Corrupt(message),
            ReadFault::Io(message) => store::ReadFault::Io(message),
            ReadFault::Gone => store::ReadFault::OffsetOutOfRange,
        }
    }
}

impl From<store::ReadFault> for ReadFault {
    fn from(fault: store::ReadFault) -> ReadFault {
        match fault {
            store::ReadFault::Corrupt(message) => ReadFault::Corrupt(message),
            store::ReadFault::Io(message) => ReadFault::Io(message),
            store::ReadFault::OffsetOutOfRange => ReadFault::Gone,
        }
    }
}

impl<S: Storage> Broker<S> {
    #[doc(hidden)]
    #[deprecated(note = "use `Broker::handle_input`")]
    pub fn handle(&mut self, input: Input<S::Chunk>, now: Now) {
        let input = match input {
            Input::Peer { from, msg } => return self.handle_deprecated_message(from, msg, now),
            Input::Store(event) => return self.handle_deprecated_store_event(event, now),
            Input::Opened { conn, client } => host::Input::Opened { conn, client },
            Input::Arrived { conn, state } => host::Input::Migrated { conn, state },
            Input::Closed { conn } => host::Input::Closed { conn },
            Input::Frame { conn, seq, frame } => host::Input::Frame { conn, seq, frame },
            Input::SplitFrame { conn, seq, frame, records } => host::Input::SplitFrame { conn, seq, frame, records },
            Input::ReadDone { ticket, result } => host::Input::ReadDone { ticket, result: result.map_err(Into::into) },
            Input::TimeFound { ticket, result } => {
                host::Input::TimestampFound { ticket, result: result.map_err(Into::into) }
            }
            Input::DirsMeasured { ticket, volumes } => host::Input::DirsMeasured { ticket, volumes },
            Input::StoresTried { ticket, result } => host::Input::KeystoresValidated { ticket, result },
            Input::Cluster(input) => host::Input::Cluster(input),
            Input::Stopping => host::Input::Stopping,
            Input::Tick => host::Input::Tick,
        };
        self.handle_input(input, now);
    }

    fn handle_deprecated_message(&mut self, from: ShardId, message: Message<S::Chunk>, now: Now) {
        self.begin_input(now);
        if let Some(message) = message.into_shard_message() {
            self.dispatch_message(from, message);
        }
        self.finish_input();
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Broker::poll_shard_effect`")]
    pub fn poll_effect(&mut self) -> Option<Effect<S::Chunk>> {
        Some(match self.poll_shard_effect()? {
            host::Effect::Reply { conn, seq, parts } => Effect::Reply { conn, seq, parts },
            host::Effect::NoReply { conn, seq } => Effect::NoReply { conn, seq },
            host::Effect::Close { conn, seq, reason } => Effect::Close { conn, seq, reason },
            host::Effect::Control { conn, control } => Effect::Control { conn, control },
            host::Effect::Move { conn, to } => Effect::Move { conn, to },
            host::Effect::Reconfigured => Effect::Reconfigured,
            host::Effect::Cluster(effect) => Effect::Cluster(effect),
            host::Effect::MetadataPublished => Effect::Published,
            host::Effect::Loggers(loggers) => Effect::Loggers(loggers),
            host::Effect::Telemetry(pushed) => Effect::Telemetry(pushed),
            host::Effect::Send { to, msg } => Effect::Send { to, msg: msg.into() },
            host::Effect::ReadDisk { ticket, log, range, may_be_empty } => {
                Effect::ReadDisk { ticket, log, range, may_be_empty }
            }
            host::Effect::MeasureDirs { ticket } => Effect::MeasureDirs { ticket },
            host::Effect::ValidateKeystores { ticket, values, changed_keys } => {
                Effect::TryStores { ticket, values, named: changed_keys }
            }
            host::Effect::FindTimestamp { ticket, log, timestamp } => Effect::FindTime { ticket, log, timestamp },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_read_fault_converts_back() {
        for fault in [ReadFault::Corrupt("checksum".into()), ReadFault::Io("EIO".into()), ReadFault::Gone] {
            assert_eq!(ReadFault::from(store::ReadFault::from(fault.clone())), fault);
        }
        assert_eq!(store::ReadFault::from(ReadFault::Gone), store::ReadFault::OffsetOutOfRange);
    }
}
