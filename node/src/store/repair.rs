//! Converts between the broker's and the engine's repair types.

use broker::store::{KnownTransactions, RepairError, RepairEvent, RepairPolicy};
use engine::log;

pub(super) fn policy(policy: RepairPolicy) -> log::RepairPolicy {
    match policy {
        RepairPolicy::Identical => log::RepairPolicy::Identical,
        RepairPolicy::AnyCompaction => log::RepairPolicy::AnyCompaction,
    }
}

pub(super) fn transactions(known: KnownTransactions) -> log::KnownTransactions {
    let KnownTransactions { upto, aborted, open } = known;
    log::KnownTransactions { upto, aborted, open }
}

pub(super) fn event(event: log::RepairEvent) -> RepairEvent {
    match event {
        log::RepairEvent::Wanted { offsets, next_epoch } => RepairEvent::Wanted { offsets, next_epoch },
        log::RepairEvent::Reopened { snapshot, batches } => RepairEvent::Reopened { snapshot, batches },
        log::RepairEvent::GaveUp(count) => RepairEvent::GaveUp(count),
        log::RepairEvent::Ended(result) => RepairEvent::Ended(result.map_err(|error| match error {
            log::RepairError::Interrupted(reason) => RepairError::Interrupted(reason),
            log::RepairError::NoCopy(offset) => RepairError::NoCopy(offset),
            log::RepairError::Failed(reason) => RepairError::Failed(reason),
        })),
    }
}
