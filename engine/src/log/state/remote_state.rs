//! The contents of a tiered log's remote state file, and the progress of replacing them.

use crate::time::Mono;

/// What the log's owner knows of its records in remote storage. The engine does not interpret the bytes.
#[derive(Default)]
pub(crate) struct RemoteState {
    /// Empty if there is no valid file.
    durable: Vec<u8>,
    /// The newest contents, unless they are durable or being written.
    queued: Option<Vec<u8>>,
    is_writing: bool,
    retry_at: Mono,
}

impl RemoteState {
    pub(crate) fn recovered(bytes: Vec<u8>) -> RemoteState {
        RemoteState { durable: bytes, ..RemoteState::default() }
    }

    pub(crate) fn durable(&self) -> Option<&[u8]> {
        (!self.durable.is_empty()).then_some(&self.durable)
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.is_writing
    }

    /// Replaces any contents that still wait to be written.
    pub(crate) fn queue(&mut self, bytes: Vec<u8>) {
        self.queued = Some(bytes);
    }

    /// The contents to write now, if there are any.
    pub(crate) fn begin_write(&mut self, now: Mono) -> Option<Vec<u8>> {
        if self.is_writing || now < self.retry_at {
            return None;
        }
        self.queued.take().inspect(|_| self.is_writing = true)
    }

    /// Returns whether the newest contents are durable now.
    pub(crate) fn complete_write(&mut self, bytes: Vec<u8>) -> bool {
        (self.durable, self.is_writing) = (bytes, false);
        self.queued.is_none()
    }

    /// Queues `bytes` again, unless newer contents are queued.
    pub(crate) fn fail_write(&mut self, bytes: Vec<u8>, retry_at: Mono) {
        self.queued.get_or_insert(bytes);
        (self.is_writing, self.retry_at) = (false, retry_at);
    }
}
