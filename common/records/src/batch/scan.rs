//! Iterates over the batches in a fetch response or a part of a log.

use super::{BatchError, BatchView};

/// Iterates over the batches of `bytes`, without verifying checksums. An incomplete or invalid batch ends the iteration
/// with an error: [`BatchError::is_partial`] distinguishes the two.
#[must_use]
pub fn iter_batches(bytes: &[u8]) -> Batches<'_> {
    Batches { rest: bytes, position: 0 }
}

/// See [`iter_batches`].
#[derive(Clone, Debug)]
pub struct Batches<'a> {
    rest: &'a [u8],
    position: usize,
}

impl<'a> Batches<'a> {
    /// The total size of the complete batches returned so far, which is the position of the next batch.
    #[must_use]
    pub fn position(&self) -> usize {
        self.position
    }
}

impl<'a> Iterator for Batches<'a> {
    type Item = Result<BatchView<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        match BatchView::parse(self.rest) {
            Ok((batch, rest)) => {
                self.rest = rest;
                self.position += batch.size_bytes();
                Some(Ok(batch))
            }
            Err(error) => {
                self.rest = &[];
                Some(Err(error))
            }
        }
    }
}

impl std::iter::FusedIterator for Batches<'_> {}
