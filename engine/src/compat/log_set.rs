//! The released names of methods of [`LogSet`] and [`Shutdown`].

use crate::log::{AppendError, AppendInfo, FutureLog, LogId, LogSet, Shutdown, VerbatimError};
use records::batch::BatchView;

impl LogSet {
    #[doc(hidden)]
    #[deprecated(note = "use `append_as_follower`")]
    pub fn append_verbatim(&mut self, id: LogId, batch: &BatchView<'_>) -> Result<AppendInfo, VerbatimError> {
        self.append_as_follower(id, batch)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `truncate_fully_and_start_at`")]
    pub fn empty_at(&mut self, id: LogId, offset: i64) -> Result<(), AppendError> {
        self.truncate_fully_and_start_at(id, offset)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `rename_to_stray`")]
    pub fn put_aside(&mut self, id: LogId) {
        self.rename_to_stray(id)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `future_log`")]
    pub fn future(&self, id: LogId) -> Option<FutureLog> {
        self.future_log(id)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `tail_cache_bytes`")]
    pub fn held_bytes(&self) -> usize {
        self.tail_cache_bytes()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `partial_block_bytes`")]
    pub fn edge_bytes(&self) -> u64 {
        self.partial_block_bytes()
    }
}

impl Shutdown {
    #[doc(hidden)]
    #[deprecated(note = "use `remaining`")]
    pub fn left(&self) -> usize {
        self.remaining()
    }
}
