//! The errors of release 0.3's [`Store`], and their conversions from and to those of the storage interface.

use super::store::Store;
use log_types::{AppendError, FollowerAppendError, LogId, Shortage};
use protocol::batch::BatchView;

#[doc(hidden)]
#[deprecated(note = "use `engine::internal::AppendError`")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendRefused {
    #[error("the replica is offline; the broker's log has the cause")]
    Fenced,
    #[error("the disk is full")]
    Full,
    #[error("the broker has too many open files")]
    NoFiles,
    #[error("the broker's system is short of memory")]
    NoMemory,
    #[error("the memory budget is exhausted")]
    Busy,
}

impl From<AppendError> for AppendRefused {
    fn from(error: AppendError) -> AppendRefused {
        match error {
            AppendError::Unwritable | AppendError::Deleted => AppendRefused::Fenced,
            AppendError::Exhausted(Shortage::DiskSpace) => AppendRefused::Full,
            AppendError::Exhausted(Shortage::FileDescriptors) => AppendRefused::NoFiles,
            AppendError::Exhausted(Shortage::Memory) => AppendRefused::NoMemory,
            AppendError::Busy => AppendRefused::Busy,
        }
    }
}

impl From<AppendRefused> for AppendError {
    fn from(refused: AppendRefused) -> AppendError {
        match refused {
            AppendRefused::Fenced => AppendError::Unwritable,
            AppendRefused::Full => AppendError::Exhausted(Shortage::DiskSpace),
            AppendRefused::NoFiles => AppendError::Exhausted(Shortage::FileDescriptors),
            AppendRefused::NoMemory => AppendError::Exhausted(Shortage::Memory),
            AppendRefused::Busy => AppendError::Busy,
        }
    }
}

#[doc(hidden)]
#[deprecated(note = "use `engine::internal::FollowerAppendError`")]
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VerbatimRefused {
    #[error(transparent)]
    Log(#[from] AppendRefused),
    #[error("{0}")]
    Batch(String),
}

impl From<FollowerAppendError> for VerbatimRefused {
    fn from(error: FollowerAppendError) -> VerbatimRefused {
        match error {
            FollowerAppendError::Refused(error) => VerbatimRefused::Log(error.into()),
            invalid => VerbatimRefused::Batch(invalid.to_string()),
        }
    }
}

/// Finds out why `store` has rejected `batch` as invalid, which [`VerbatimRefused::Batch`] says only in words.
pub(super) fn invalid_batch_cause(store: &impl Store, log: LogId, batch: &BatchView<'_>) -> FollowerAppendError {
    if batch.check_crc().is_err() {
        return FollowerAppendError::Checksum;
    }

    let got = batch.leader_epoch();
    match store.end_of_epoch(log, i32::MAX) {
        Some((last, _)) if got < last => FollowerAppendError::OlderEpoch { got, last },
        _ => FollowerAppendError::BelowEnd { got: batch.base_offset(), end: store.offsets(log).end },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{DirChoice, LogConfig, LogStorage, NewLog, append_error_message};
    use crate::testing::Memory;
    use protocol::batch::{BatchBuilder, patch};

    #[test]
    fn a_released_error_converts_back_and_producers_get_its_message() {
        use AppendRefused::{Busy, Fenced, Full, NoFiles, NoMemory};

        for refused in [Fenced, Full, NoFiles, NoMemory, Busy] {
            let error = AppendError::from(refused);
            assert_eq!(AppendRefused::from(error), refused);
            assert_eq!(append_error_message(error), refused.to_string());
        }
        assert_eq!(append_error_message(AppendError::Deleted), Fenced.to_string());
    }

    #[test]
    fn the_test_double_rejects_a_batch_with_the_causes_that_the_adapter_finds() {
        let (mut store, config) = (Memory::default(), LogConfig::default());
        let new_log = NewLog { topic: "t".into(), topic_id: [1; 16], partition: 0, config, dir: DirChoice::Any };
        let log = <Memory as LogStorage>::create(&mut store, &new_log);

        for (epoch, flipped_bits, expected) in [
            (3, 0, Ok(())),
            (3, 1, Err(FollowerAppendError::Checksum)),
            (2, 0, Err(FollowerAppendError::OlderEpoch { got: 2, last: 3 })),
            (3, 0, Err(FollowerAppendError::BelowEnd { got: 0, end: 1 })),
        ] {
            let mut builder = BatchBuilder::new();
            builder.append(5, None, Some(b"a"), &[]);
            let mut bytes = builder.build();
            patch(&mut bytes, 0, epoch);
            *bytes.last_mut().unwrap() ^= flipped_bits;

            let (batch, _) = BatchView::parse(&bytes).unwrap();
            assert_eq!(<Memory as LogStorage>::append_as_follower(&mut store, log, &batch), expected);
        }
    }
}
