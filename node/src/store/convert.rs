//! Reduces the engine's events and errors to what the broker acts on, and reports to clients.

use broker::io::ReadFault;
use broker::store::{AppendRefused, StoreEvent};
use engine::log::{AppendError, LogEvent, ReadError, Shortage};

/// The event for the broker, or `None` if `event` concerns only files.
pub fn store_event(event: &LogEvent) -> Option<StoreEvent> {
    Some(match *event {
        LogEvent::Durable { id, upto } => StoreEvent::Durable { log: id, upto },
        LogEvent::Rejected { id, from, shortage } => {
            StoreEvent::Rejected { log: id, from, why: append_refused(AppendError::Short(shortage)) }
        }
        LogEvent::Fenced { id, .. } => StoreEvent::Fenced { log: id },
        LogEvent::StartMoved { id, start } => StoreEvent::StartMoved { log: id, start },
        LogEvent::Sealed { id, .. } => StoreEvent::Sealed { log: id },
        LogEvent::Left { id } => StoreEvent::Left { log: id },
        LogEvent::Truncated { id, .. } => StoreEvent::Truncated { log: id },
        LogEvent::Uncompacted { id } => StoreEvent::Uncompacted { log: id },
        // Damage without offsets is in a derived file, such as an index.
        LogEvent::Damaged { id, ref damage, .. } if damage.base_offset < damage.end_offset => {
            StoreEvent::Damaged { log: id }
        }
        LogEvent::Damaged { .. }
        | LogEvent::Healed { .. }
        | LogEvent::Relocated { .. }
        | LogEvent::NotRelocated { .. }
        | LogEvent::Deleted { .. } => return None,
    })
}

pub(super) fn append_refused(error: AppendError) -> AppendRefused {
    match error {
        AppendError::Fenced | AppendError::Deleted => AppendRefused::Fenced,
        AppendError::Short(Shortage::Room) => AppendRefused::Full,
        AppendError::Short(Shortage::Files) => AppendRefused::NoFiles,
        AppendError::Short(Shortage::Memory) => AppendRefused::NoMemory,
        AppendError::Busy => AppendRefused::Busy,
    }
}

pub(crate) fn read_fault(error: ReadError) -> ReadFault {
    match error {
        ReadError::Gone => ReadFault::Gone,
        corrupt @ ReadError::Corrupt { .. } => {
            marks::reached!("node: damaged records were refused");
            ReadFault::Corrupt(corrupt.to_string())
        }
        io @ ReadError::Io { .. } => ReadFault::Io(io.to_string()),
    }
}
