//! The topic `_schemas`, as the registry uses it. `kafka` implements it on a cluster, and the tests in memory.

use crate::record::Record;
use client::conditional::Leader;

/// The committed end of the topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct End {
    pub(crate) topic_id: [u8; 16],
    pub(crate) leader: Leader,
    pub(crate) offset: i64,
}

/// What decides whether the topic can be written.
#[derive(Clone, Debug, Default)]
pub(crate) struct Access {
    /// Whether it has `ringlog.schema.registry=true`.
    pub(crate) is_marked: bool,
    /// Whether another registry's election group has members.
    pub(crate) has_other_registry: bool,
    /// `ringlog.schema.id.floor`.
    pub(crate) floor: Option<String>,
}

/// The outcome of a conditional append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Committed,
    Conflict,
    /// The records may be in the log, or may arrive later.
    Unknown(String),
    /// The broker refused them, and would again.
    Refused(String),
}

/// Takes a record's offset, key and value.
pub(crate) type Take<'a> = &'a mut dyn FnMut(i64, &[u8], Option<&[u8]>);

/// The operations on the topic. Each is bounded in time, and its error is a message.
pub(crate) trait Log: Send {
    /// An end that covers every append that was acknowledged before the call. `None` if the topic does not exist.
    fn end(&mut self) -> Result<Option<End>, String>;

    /// Reads some records from an offset below the end, and returns the offset to continue at.
    fn read(&mut self, from: i64, take: Take<'_>) -> Result<i64, String>;

    /// Creates the topic, unless it exists.
    fn create(&mut self) -> Result<(), String>;

    fn access(&mut self) -> Result<Access, String>;

    fn store_floor(&mut self, floor: &str) -> Result<(), String>;

    /// Appends one batch if `leader` still leads in its epoch, and the log ends at `expected_end`.
    fn append(&mut self, leader: Leader, expected_end: i64, records: &[Record]) -> Outcome;
}
