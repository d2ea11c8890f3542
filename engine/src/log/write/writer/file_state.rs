//! The states of a segment's file while it is created, opened and resized.

use crate::log::disk::open_file::OpenFile;
use std::rc::Rc;

/// The progress of creating a segment's file. `LogSet` takes the steps.
///
/// ```text
///   Absent ─▶ Allocated ─────────────────────────────────▶ Done
///                 └─▶ Journaled ─▶ AwaitsCancellation ─────┘
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CreationState {
    /// There is no file yet.
    Absent,
    /// The file is preallocated, but its directory entry is not durable. It is not written yet.
    Allocated,
    /// As `Allocated`, and a creation record with the first batches was sent to the journal.
    Journaled,
    /// The directory entry is durable, so the file may be written. The creation record is not cancelled yet, and until
    /// it is, only batches in the journal count as durable.
    AwaitsCancellation,
    /// The file exists durably.
    Done,
    /// The log failed or was deleted before the file was created.
    Abandoned,
}

/// The change of the file's length that is in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resizing {
    No,
    Growing,
    /// The disk is full, and the shards are releasing their preallocated space.
    AwaitsRelease,
    /// The file's preallocated space is released once its writes have completed.
    AwaitsShrink,
    Shrinking,
}

/// The file descriptor. An idle log closes it.
pub(crate) enum WriterFile {
    Closed,
    Opening,
    Open(Rc<OpenFile>),
}
