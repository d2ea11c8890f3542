//! Background work on open logs: retention, compaction, scrubbing, repair from other replicas, moves between log
//! directories, and the conversion of legacy message formats.

pub(crate) mod compact;
pub(crate) mod legacy_messages;
pub(crate) mod relocate;
pub(crate) mod repair;
pub(crate) mod retention;
pub(crate) mod scrub;
