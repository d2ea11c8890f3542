//! The methods of a recovered log that only the embedded engine needs.

use super::{RecoverError, RecoveredLog};
use crate::log::disk::{file_ops, names};
use crate::shard::Io;

impl RecoveredLog {
    /// Whether recovery removed data from the log's end. Unlike [`RecoveredLog::was_truncated`], it counts data that
    /// follows zeros.
    pub(crate) fn has_dropped_tail(&self) -> bool {
        self.has_dropped_tail
    }

    /// Durably removes the segments of a log whose checkpointed start lies at or above its end.
    pub(crate) async fn remove_segments(self, io: &Io) -> Result<(), RecoverError> {
        let dir = &self.name.dir;
        let failed = |error| RecoverError::Io { file: dir.clone(), error };
        for segment in &self.found {
            file_ops::unlink(io, &names::index(dir, segment.index.base_offset)).await.map_err(failed)?;
            file_ops::unlink(io, &segment.path).await.map_err(failed)?;
        }
        file_ops::sync_dir(io, dir).await.map_err(failed)
    }
}
