//! Reports the engine's failed disk reads to the broker.

use broker::internal::ReadFault;
use engine::log::ReadError;

pub(crate) fn read_fault(error: ReadError) -> ReadFault {
    match error {
        ReadError::STALE_PLAN => ReadFault::OffsetOutOfRange,
        corrupt @ ReadError::Corrupt { .. } => {
            marks::reached!("node: damaged records were refused");
            ReadFault::Corrupt(corrupt.to_string())
        }
        io @ ReadError::Io { .. } => ReadFault::Io(io.to_string()),
    }
}
