//! The released errors of appends and truncations, and their conversions from those in [`internal`].
#![allow(deprecated, reason = "the released forms use each other")]

use crate::internal;
use std::io;

#[doc(hidden)]
#[deprecated(note = "use `internal::Shortage`")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Shortage {
    #[error("the disk is full")]
    Room,
    #[error("too many files are open")]
    Files,
    #[error("the system is short of memory")]
    Memory,
}

#[doc(hidden)]
impl Shortage {
    pub fn of(error: &io::Error) -> Option<Shortage> {
        internal::Shortage::of(error).map(Shortage::from)
    }
}

impl From<internal::Shortage> for Shortage {
    fn from(shortage: internal::Shortage) -> Shortage {
        match shortage {
            internal::Shortage::DiskSpace => Shortage::Room,
            internal::Shortage::FileDescriptors => Shortage::Files,
            internal::Shortage::Memory => Shortage::Memory,
        }
    }
}

#[doc(hidden)]
#[deprecated(note = "use `internal::AppendError`")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    #[error("the log was fenced after an I/O error")]
    Fenced,
    #[error("{0}")]
    Short(Shortage),
    #[error("the log is busy")]
    Busy,
    #[error("the log is deleted")]
    Deleted,
}

#[doc(hidden)]
impl AppendError {
    /// A variant of release 0.1. As a constant, it still works in patterns.
    #[expect(non_upper_case_globals, reason = "it stands in for a variant")]
    pub const Full: AppendError = AppendError::Short(Shortage::Room);
}

impl From<internal::AppendError> for AppendError {
    fn from(error: internal::AppendError) -> AppendError {
        match error {
            internal::AppendError::Unwritable => AppendError::Fenced,
            internal::AppendError::Exhausted(shortage) => AppendError::Short(shortage.into()),
            internal::AppendError::Busy => AppendError::Busy,
            internal::AppendError::Deleted => AppendError::Deleted,
        }
    }
}

#[doc(hidden)]
#[deprecated(note = "use `internal::FollowerAppendError`")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VerbatimError {
    #[error(transparent)]
    Refused(#[from] AppendError),
    #[error("the checksum does not match")]
    Checksum,
    #[error("base offset {got}, the log ends at {end}")]
    BelowEnd { got: i64, end: i64 },
    #[error("leader epoch {got}, the log has reached {last}")]
    OlderEpoch { got: i32, last: i32 },
}

impl From<internal::FollowerAppendError> for VerbatimError {
    fn from(error: internal::FollowerAppendError) -> VerbatimError {
        match error {
            internal::FollowerAppendError::Refused(error) => VerbatimError::Refused(error.into()),
            internal::FollowerAppendError::Checksum => VerbatimError::Checksum,
            internal::FollowerAppendError::BelowEnd { got, end } => VerbatimError::BelowEnd { got, end },
            internal::FollowerAppendError::OlderEpoch { got, last } => VerbatimError::OlderEpoch { got, last },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use internal::AppendError::{Busy, Deleted, Exhausted, Unwritable};
    use internal::FollowerAppendError::{BelowEnd, Checksum, OlderEpoch, Refused};
    use internal::Shortage::{DiskSpace, FileDescriptors, Memory};

    #[test]
    fn each_error_converts_to_the_released_one_with_the_same_message() {
        let refused =
            [Unwritable, Busy, Deleted].into_iter().chain([DiskSpace, FileDescriptors, Memory].map(Exhausted));
        let invalid = [Checksum, BelowEnd { got: 1, end: 2 }, OlderEpoch { got: 3, last: 4 }];

        for error in refused.map(Refused).chain(invalid) {
            assert_eq!(VerbatimError::from(error).to_string(), error.to_string());
        }
        assert_eq!(AppendError::from(Exhausted(DiskSpace)), AppendError::Full);
    }
}
