//! Narrows the engine's errors to what the broker acts on, and reports to clients. Each of the broker's types says what
//! it leaves out.

use broker::io::ReadFault;
use broker::store::AppendRefused;
use engine::log::{AppendError, ReadError};

pub(super) fn append_refused(error: AppendError) -> AppendRefused {
    match error {
        AppendError::Fenced | AppendError::Deleted => AppendRefused::Fenced,
        AppendError::Short(shortage) => shortage.into(),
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
