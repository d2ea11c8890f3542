//! Counts the response bytes that quinn keeps for retransmission. They share memory with the log, and quinn drops them
//! once they are acknowledged.

use crate::limits::CHUNK_BYTES;
use bytes::Bytes;
use engine::mem::Slice;
use engine::time::Mono;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use transport::limits::STALLED_MS;

/// Counts the bytes that one connection pins.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pins(Arc<Counts>);

#[derive(Debug, Default)]
struct Counts {
    pinned: AtomicUsize,
    /// The total of released bytes. It may wrap.
    released: AtomicUsize,
}

/// A chunk of a response that a connection owns.
struct Pinned {
    chunk: Slice,
    pins: Pins,
}

impl Pins {
    /// The bytes that are pinned now.
    pub(crate) fn pinned_bytes(&self) -> usize {
        self.0.pinned.load(Ordering::Relaxed)
    }

    /// A counter that changes whenever a chunk is released.
    fn released(&self) -> usize {
        self.0.released.load(Ordering::Relaxed)
    }

    /// The pinned bytes if none was released for [`STALLED_MS`], otherwise 0. Checks are irregular, so the time counts
    /// from the first check that saw the bytes pinned.
    pub(crate) fn stalled_bytes(&self, last_progress: &mut Option<(usize, Mono)>, now: Mono) -> usize {
        let since = last_progress.filter(|(released, _)| *released == self.released()).map_or(now, |(_, at)| at);
        *last_progress = (self.pinned_bytes() > 0).then_some((self.released(), since));
        if since.plus_millis(STALLED_MS) <= now { self.pinned_bytes() } else { 0 }
    }

    /// Splits `part` into chunks, each of which counts until it is dropped.
    pub(crate) fn pin(&self, part: &Slice) -> impl Iterator<Item = Bytes> {
        (0..part.len()).step_by(CHUNK_BYTES).map(|at| {
            let chunk = part.slice(at..part.len().min(at + CHUNK_BYTES));
            self.0.pinned.fetch_add(chunk.len(), Ordering::Relaxed);
            Bytes::from_owner(Pinned { chunk, pins: self.clone() })
        })
    }
}

impl AsRef<[u8]> for Pinned {
    fn as_ref(&self) -> &[u8] {
        &self.chunk
    }
}

impl Drop for Pinned {
    fn drop(&mut self) {
        self.pins.0.pinned.fetch_sub(self.chunk.len(), Ordering::Relaxed);
        self.pins.0.released.fetch_add(self.chunk.len(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_does_not_count_as_a_stall() {
        let (pins, mut progress) = (Pins::default(), None);
        let mut check = |periods| pins.stalled_bytes(&mut progress, Mono::default().plus_millis(periods * STALLED_MS));
        assert_eq!(check(0), 0);
        let _response = Vec::from_iter(pins.pin(&vec![0; 7].into()));
        assert_eq!((check(5), check(6)), (0, 7));
    }

    #[test]
    fn memory_counts_until_its_last_piece_is_dropped() {
        let pins = Pins::default();
        let part = Slice::from((0..2 * CHUNK_BYTES + 1).map(|at| at as u8).collect::<Vec<u8>>());
        let mut chunks: Vec<Bytes> = pins.pin(&part).collect();
        assert_eq!(chunks.concat(), *part);
        assert_eq!((chunks.len(), pins.pinned_bytes()), (3, part.len()));
        let half = chunks[0].split_to(10);
        chunks.remove(0);
        assert_eq!((pins.pinned_bytes(), pins.released()), (part.len(), 0), "a part of it is still there");
        drop(half);
        assert_eq!((pins.pinned_bytes(), pins.released()), (CHUNK_BYTES + 1, CHUNK_BYTES));
        drop(chunks);
        assert_eq!(pins.pinned_bytes(), 0);
    }
}
