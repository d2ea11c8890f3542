//! How a restore downloads the journal with few requests. `journal::window` decides what it downloads when.

use super::journal::{ListedObject, Loaded};
use super::load::ReadError;
use super::{Inner, Service};
use crate::bucket::BucketError;
use crate::format::journal::{TRAILER_BYTES, decode_trailer};
use crate::journal::{Downloaded, Footer, Index, Window};
use crate::request::Failure;
use futures_util::future::try_join_all;
use std::ops::Range;

pub(super) const CONCURRENT_GETS: usize = 32;

/// The first guess at the size of a footer. It fits some 250 partitions.
pub(super) const TAIL_BYTES_MIN: u64 = 64 << 10;
/// One odd footer must not make all later reads large. This fits some 16,000 partitions on a shard.
const TAIL_BYTES_MAX: u64 = 4 << 20;

impl Service {
    /// Reads all footers of a cluster's journal, usually with one request each. A journal of up to `size_bytes_max` is
    /// downloaded whole, and returned too. Read the manifests afterwards, for [`Index::plan`].
    pub async fn read_journal(&self, cluster_id: &str, size_bytes_max: u64) -> Result<(Index, Downloaded), Failure> {
        let objects = Vec::from_iter(self.0.list_journal(cluster_id).await?.into_values().flatten());
        let is_kept = objects.iter().map(|object| object.size_bytes).fold(0, u64::saturating_add) <= size_bytes_max;
        let mut tail_bytes = if is_kept { u64::MAX } else { TAIL_BYTES_MIN };

        let (mut index, mut downloaded) = (Index::default(), Downloaded::default());
        for objects in objects.chunks(CONCURRENT_GETS) {
            let tails = try_join_all(objects.iter().map(|object| self.0.load_tail(object, tail_bytes))).await?;
            for (object, (loaded, tail)) in objects.iter().zip(tails) {
                match loaded {
                    Loaded::Footer(footer) => {
                        tail_bytes = next_tail_bytes(tail_bytes, object, &footer);
                        index.add(&object.key, footer);
                    }
                    Loaded::Gone => {}
                    Loaded::Damaged(problem) => index.add_damaged(problem),
                }
                if is_kept {
                    downloaded.insert(object.key.as_str().into(), 0, tail);
                }
            }
        }
        Ok((index, downloaded))
    }

    /// Downloads the parts of a window, except those of objects that a running cluster has deleted.
    pub async fn download_window(&self, window: &Window) -> Result<Downloaded, Failure> {
        let mut downloaded = Downloaded::default();
        for parts in window.parts.chunks(CONCURRENT_GETS) {
            let gets = parts.iter().map(|(key, range)| self.0.get_unless_gone(key, range.clone()));
            for ((key, range), bytes) in parts.iter().zip(try_join_all(gets).await?) {
                downloaded.insert(key.clone(), range.start, bytes.unwrap_or_default());
            }
        }
        Ok(downloaded)
    }
}

impl Inner {
    /// An object's footer, and its last `size_bytes`.
    pub(super) async fn load_tail(&self, object: &ListedObject, size_bytes: u64) -> Result<(Loaded, Vec<u8>), Failure> {
        let range = object.size_bytes.saturating_sub(size_bytes)..object.size_bytes.max(1);
        let Some(tail) = self.get_unless_gone(&object.key, range.clone()).await? else {
            return Ok((Loaded::Gone, Vec::new()));
        };

        // The slower way tells damage in the bucket from damage on the way, and says what is wrong.
        match self.footer_from_tail(object, range.start, &tail).await? {
            Some(footer) => Ok((Loaded::Footer(footer), tail)),
            None => Ok((self.load_footer(object).await?, tail)),
        }
    }

    /// `tail` begins at `position`. A larger footer takes one more request. `None` if anything is wrong.
    async fn footer_from_tail(
        &self,
        object: &ListedObject,
        position: u64,
        tail: &[u8],
    ) -> Result<Option<Footer>, Failure> {
        let Some((rest, trailer)) = tail.split_last_chunk::<{ TRAILER_BYTES as usize }>() else { return Ok(None) };
        let Ok(span) = decode_trailer(trailer, object.size_bytes) else { return Ok(None) };
        let decode = |bytes: &[u8]| span.verify(bytes).and_then(|()| Footer::decode(bytes, span.position, object.name));

        if let Some(start) = span.position.checked_sub(position) {
            return Ok(rest.get(start as usize..).and_then(|bytes| decode(bytes).ok()));
        }
        match self.get_span(&object.key, span).await {
            Ok(bytes) => Ok(decode(&bytes).ok()),
            Err(ReadError::Missing(_) | ReadError::Failed(Failure::Corrupt(_))) => Ok(None),
            Err(ReadError::Failed(failure)) => Err(failure),
        }
    }

    async fn get_unless_gone(&self, key: &str, range: Range<u64>) -> Result<Option<Vec<u8>>, Failure> {
        match self.calls.get(key, Some(range)).await {
            Ok(object) => Ok(Some(object.bytes)),
            Err(BucketError::Missing) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

/// The next footers are probably about as large as this one.
pub(super) fn next_tail_bytes(tail_bytes: u64, object: &ListedObject, footer: &Footer) -> u64 {
    let position = footer.sections.last().map_or(0, |last| last.span.range().end);
    let footer_bytes = (object.size_bytes - position).min(TAIL_BYTES_MAX);
    tail_bytes.max(footer_bytes + footer_bytes / 4)
}
