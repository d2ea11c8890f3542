//! Implements [`RepairStorage`]. The engine runs the verification and the repair passes.

use super::EngineStore;
use broker::internal::RepairStorage;
use engine::log::{KnownTransactions, LogId, RepairEvent, RepairPolicy};
use std::ops::Range;

impl<R> RepairStorage<R> for EngineStore<R> {
    fn start_verification(&mut self, log: LogId) {
        self.logs.read_back(log);
    }

    fn is_verification_done(&self, log: LogId) -> Option<bool> {
        self.logs.is_read_back(log)
    }

    fn logs_with_read_errors(&self) -> Vec<LogId> {
        self.logs.suspect_logs()
    }

    fn allow_rebuild(&mut self, log: LogId) -> bool {
        let lacks_dir = self.without_dir.extract_if(.., |id| *id == log).count() > 0;
        if lacks_dir {
            self.logs.allow_rebuild(log);
        }
        lacks_dir
    }

    fn needs_repair(&self, log: LogId) -> bool {
        self.logs.needs_repair(log)
    }

    fn damaged_offsets(&self, log: LogId) -> Option<Vec<Range<i64>>> {
        self.logs.damaged_offsets(log)
    }

    fn unreadable_offsets(&self, log: LogId) -> Option<i64> {
        self.logs.unreadable_offsets(log)
    }

    fn missing_start(&self, log: LogId) -> Option<i64> {
        self.logs.missing_start(log)
    }

    fn set_missing_start(&mut self, log: LogId, start: Option<i64>) {
        self.logs.set_missing_start(log, start);
    }

    fn start_repair(&mut self, log: LogId, policy: RepairPolicy) {
        self.logs.repair(log, policy);
    }

    fn start_salvage(&mut self, log: LogId, known: KnownTransactions) {
        self.logs.salvage(log, known);
    }

    fn skip_damage(&mut self, log: LogId, known: KnownTransactions, accepted: &[Range<i64>]) {
        self.logs.skip_damage(log, known, accepted);
    }

    fn has_repair_event(&self) -> bool {
        self.logs.has_repair_event()
    }

    fn poll_repair(&mut self) -> Option<(LogId, RepairEvent)> {
        self.logs.poll_repair()
    }

    fn supply_batches(&mut self, log: LogId, records: &[u8], peer_epoch: i32) -> Result<(), String> {
        self.logs.supply(log, records, peer_epoch)
    }

    fn report_batches_unavailable(&mut self, log: LogId) {
        self.logs.supply_nothing(log);
    }
}
