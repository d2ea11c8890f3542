//! The storage operations that find damage in a log and repair it with batches from other replicas.
//!
//! Kafka has no equivalent: it truncates a corrupt log. Here storage runs a *repair pass* over the damaged ranges and
//! requests each with [`RepairEvent::Wanted`]; the broker fetches the batches and supplies them. A *salvage* is a pass
//! that discards the ranges which no replica has, and keeps the records after them.

use super::interface::Direct;
use log_types::{KnownTransactions, LogId, RepairEvent, RepairPolicy};
use std::ops::Range;

/// Verification and repair of one shard's logs.
pub trait RepairStorage<Route = Direct> {
    // Finding damage

    /// Reads and verifies all of the log's files in the background. Damage makes [`needs_repair`](Self::needs_repair)
    /// true.
    fn start_verification(&mut self, log: LogId);

    /// Whether the verification has finished. `None` if it has to be started again.
    fn is_verification_done(&self, log: LogId) -> Option<bool>;

    /// The logs in which a read has failed since their last repair.
    fn logs_with_read_errors(&self) -> Vec<LogId>;

    /// Whether the log has damage that a pass can try to repair.
    fn needs_repair(&self, log: LogId) -> bool;

    /// Lets a repair create the log's directory, if that was missing at startup. Otherwise such a log can only be replaced.
    /// Returns true the first time, for such a log.
    fn allow_rebuild(&mut self, log: LogId) -> bool;

    /// The offsets that cannot be read. `None` until a pass has found the bounds of all known damage.
    fn damaged_offsets(&self, log: LogId) -> Option<Vec<Range<i64>>>;

    /// How many offsets a salvage would discard. `None` if the log cannot be salvaged at present.
    fn unreadable_offsets(&self, log: LogId) -> Option<i64>;

    /// The offset at which the log should start, if its oldest segment files are missing. It is kept across restarts
    /// until the log start offset moves.
    fn missing_start(&self, log: LogId) -> Option<i64>;

    /// Replaces [`missing_start`](Self::missing_start) with an offset below the log start offset, or clears it.
    fn set_missing_start(&mut self, log: LogId, start: Option<i64>);

    // Starting a pass

    /// Starts a repair pass in the background. It ends with [`RepairEvent::Ended`].
    fn start_repair(&mut self, log: LogId, policy: RepairPolicy);

    /// Like [`start_repair`](Self::start_repair), but a log that has been unwritable since startup discards the batches
    /// that are not supplied.
    fn start_salvage(&mut self, log: LogId, known: KnownTransactions);

    /// Like [`start_salvage`](Self::start_salvage), also for a log that is in service. It discards only offsets within
    /// `accepted`.
    fn skip_damage(&mut self, log: LogId, known: KnownTransactions, accepted: &[Range<i64>]);

    // During a pass

    /// Whether [`poll_repair`](Self::poll_repair) would return an event.
    fn has_repair_event(&self) -> bool;

    /// The next event of any log's pass.
    fn poll_repair(&mut self) -> Option<(LogId, RepairEvent)>;

    /// Responds to [`RepairEvent::Wanted`] with another replica's batches. The error says why they are unusable.
    ///
    /// `peer_epoch` is that replica's largest leader epoch up to the event's `next_epoch`, or [`log_types::SAME_HISTORY`].
    fn supply_batches(&mut self, log: LogId, records: &[u8], peer_epoch: i32) -> Result<(), String>;

    /// Responds to [`RepairEvent::Wanted`] when no replica has the batches.
    fn report_batches_unavailable(&mut self, log: LogId);
}
