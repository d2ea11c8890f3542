//! Reads of blocks, with hints for read-ahead, and the search by timestamp.

use super::Inner;
use super::load::{ReadError, corrupt};
use crate::format::FormatError;
use crate::format::extent::BlockEntry;
use crate::manifest::{Extent, Manifest};
use crate::request::{Block, BlockHint, Failure, RemotePartition};
use futures_util::future::{Either, join_all, select, try_join_all};
use records::batch::{BatchView, Limits, iter_batches};
use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;

/// How many following blocks a read names. With fewer in flight, latency would limit a single consumer.
const HINTS_MAX: usize = 128;

/// How many footers a read may fetch for its hints.
const PREFETCHED_FOOTERS_MAX: usize = 4;

/// How long a downloaded block waits for those footers.
const PREFETCH_WAIT_MS: u64 = 100;

const NO_BLOCK: FormatError = FormatError::Invalid("its footer does not cover the offsets that the manifest lists");

/// An object's key, and the positions of a block in it.
type Location = (String, Range<u64>);

impl Inner {
    pub(super) async fn read(
        self: &Rc<Self>,
        partition: &RemotePartition,
        offset: i64,
        min_sequence: u64,
    ) -> Result<Block, Failure> {
        self.with_manifest(partition, min_sequence, async |manifest| {
            self.read_from(partition, manifest, offset, None).await
        })
        .await
    }

    pub(super) async fn read_run(
        self: &Rc<Self>,
        partition: &RemotePartition,
        offsets: &[i64],
        min_sequence: u64,
    ) -> Result<Vec<Block>, Failure> {
        let read = async |manifest: &Manifest| {
            // The footers for the last block's hints are cached meanwhile, so that the blocks need not wait for them.
            let download = pin!(self.download_blocks(partition, manifest, offsets));
            let look_ahead = async {
                let last = self.extent_from(manifest, *offsets.last()?).await.ok()?;
                Some(self.hints_from(partition, manifest, last.offsets.end, HINTS_MAX).await)
            };
            let downloaded = match select(download, Box::pin(look_ahead)).await {
                Either::Left((downloaded, _)) => downloaded?,
                Either::Right((_, download)) => download.await?,
            };
            let blocks = offsets.iter().zip(downloaded);
            try_join_all(blocks.map(|(offset, bytes)| self.read_from(partition, manifest, *offset, Some(bytes)))).await
        };
        self.with_manifest(partition, min_sequence, read).await
    }

    pub(super) async fn find_timestamp(
        self: &Rc<Self>,
        partition: &RemotePartition,
        timestamp: i64,
        offsets: Range<i64>,
        min_sequence: u64,
    ) -> Result<Option<Vec<u8>>, Failure> {
        if offsets.is_empty() {
            return Ok(None);
        }
        let search = async |manifest: &Manifest| {
            let found = self.search(partition, manifest, timestamp, &offsets).await?;

            // The match may be in the part that this manifest lacks, and the local log would give too high an offset.
            if found.is_none() && manifest.offsets.end < offsets.end {
                return Err(Failure::NotCovered(manifest.offsets.clone()).into());
            }
            Ok(found)
        };
        self.with_manifest(partition, min_sequence, search).await
    }

    /// The verified batches of a block, without those that are set aside.
    pub(super) async fn batches(&self, extent: &Extent, block: &BlockEntry) -> Result<Vec<u8>, ReadError> {
        self.batches_from(None, extent, block).await
    }

    /// Unless `downloaded` has the block intact, it is downloaded by itself.
    async fn batches_from(
        &self,
        downloaded: Option<Vec<u8>>,
        extent: &Extent,
        block: &BlockEntry,
    ) -> Result<Vec<u8>, ReadError> {
        let mut batches = if let Some(batches) = downloaded.filter(|bytes| block.span.verify(bytes).is_ok()) {
            batches
        } else if marks::injected_bug!("tiering: serve a block unverified") && block.span.size_bytes > 0 {
            self.get_checked(&extent.key, Some(block.span.range()), Ok).await?.0
        } else {
            self.get_span(&extent.key, block.span).await?
        };
        if block.offsets.end > extent.offsets.end {
            batches.truncate(prefix_below(&batches, extent.offsets.end).0);
        }
        Ok(batches)
    }

    /// The unverified block at each of `offsets`. All that are adjacent in an object share a request.
    async fn download_blocks(
        self: &Rc<Self>,
        partition: &RemotePartition,
        manifest: &Manifest,
        offsets: &[i64],
    ) -> Result<Vec<Vec<u8>>, ReadError> {
        let locations = try_join_all(offsets.iter().map(|offset| self.locate(partition, manifest, *offset))).await?;
        let runs = locations.chunk_by(|(key, range), (next_key, next)| {
            key == next_key && range.end == next.start && !range.is_empty() && !next.is_empty()
        });
        Ok(try_join_all(runs.map(|run| self.download_run(run))).await?.into_iter().flatten().collect())
    }

    /// `run` is adjacent blocks, or a single empty one.
    async fn download_run(&self, run: &[Location]) -> Result<Vec<Vec<u8>>, ReadError> {
        let (key, first) = &run[0];
        if first.is_empty() {
            return Ok(vec![Vec::new()]);
        }
        let sizes_bytes = Vec::from_iter(run.iter().map(|(_, range)| range.end - range.start));
        self.calls.get_parts(key, first.start, &sizes_bytes).await.map_err(|error| ReadError::of_get(key, error))
    }

    async fn locate(
        self: &Rc<Self>,
        partition: &RemotePartition,
        manifest: &Manifest,
        offset: i64,
    ) -> Result<Location, ReadError> {
        let extent = self.extent_from(manifest, offset).await?;
        let section = self.section(partition, &extent).await?;
        let range = section.blocks_in(offset..extent.offsets.end).first().map_or(0..0, |block| block.span.range());
        Ok((extent.key, range))
    }

    pub(super) async fn read_from(
        self: &Rc<Self>,
        partition: &RemotePartition,
        manifest: &Manifest,
        offset: i64,
        downloaded: Option<Vec<u8>>,
    ) -> Result<Block, ReadError> {
        if !manifest.offsets.contains(&offset) {
            return Err(Failure::NotCovered(manifest.offsets.clone()).into());
        }
        let extent = self.extent_from(manifest, offset).await?;
        let section = self.section(partition, &extent).await?;
        let blocks = section.blocks_in(offset..extent.offsets.end).split_first();
        let (block, later) = blocks
            .filter(|(block, _)| block.offsets.contains(&offset))
            .ok_or_else(|| corrupt(&extent.key, NO_BLOCK))?;
        let mut following: Vec<BlockHint> = later.iter().take(HINTS_MAX).map(|block| hint(&extent, block)).collect();

        // The next footers are fetched beside the block. Hints are optional, so a slow footer is given up.
        let download = pin!(self.batches_from(downloaded, &extent, block));
        let look_ahead = pin!(self.hints_from(partition, manifest, extent.offsets.end, HINTS_MAX - following.len()));
        let mut batches = match select(download, look_ahead).await {
            Either::Left((batches, look_ahead)) => {
                let batches = batches?;
                if let Either::Left((hints, _)) = select(look_ahead, self.calls.sleep(PREFETCH_WAIT_MS)).await {
                    following.extend(hints);
                }
                batches
            }
            Either::Right((hints, download)) => {
                following.extend(hints);
                download.await?
            }
        };

        // A cut may leave a gap at the block's end. Like a gap at the end of an extent, it is an empty block.
        let mut offsets = hint(&extent, block).offsets;
        if block.offsets.end > offsets.end {
            let gap_start = prefix_below(&batches, offsets.end).1.clamp(offsets.start, offsets.end);
            if offset >= gap_start {
                (offsets.start, batches) = (gap_start, Vec::new());
            } else if gap_start < offsets.end {
                following.insert(0, BlockHint { offsets: gap_start..offsets.end, size_bytes: 0 });
                offsets.end = gap_start;
            }
        }

        following.truncate(HINTS_MAX);
        let aborted =
            section.aborted.iter().filter(|aborted| aborted.first < offsets.end && aborted.last >= offsets.start);
        Ok(Block { aborted: aborted.copied().collect(), offsets, batches, following })
    }

    /// About `count` consecutive blocks from `offset`, where an extent begins. They end at the first failure.
    async fn hints_from(
        self: &Rc<Self>,
        partition: &RemotePartition,
        manifest: &Manifest,
        offset: i64,
        count: usize,
    ) -> Vec<BlockHint> {
        let extents = self.upcoming_extents(manifest, offset, count).await;
        let hints = join_all(extents.iter().map(|extent| self.hints_of(partition, extent))).await;
        hints.into_iter().map_while(Result::ok).flatten().collect()
    }

    async fn upcoming_extents(self: &Rc<Self>, manifest: &Manifest, offset: i64, block_count: usize) -> Vec<Extent> {
        let (mut upcoming, mut blocks_left, mut footers_left) = (Vec::new(), block_count, PREFETCHED_FOOTERS_MAX);
        for entry in manifest.entries_from(offset) {
            if blocks_left == 0 || footers_left == 0 {
                break;
            }
            let Ok(extents) = self.extents(entry).await else { break };
            for extent in extents {
                if extent.offsets.end > offset && blocks_left > 0 && footers_left > 0 {
                    blocks_left = blocks_left.saturating_sub(extent.block_count as usize);
                    footers_left -= usize::from(extent.block_count != 1);
                    upcoming.push(extent);
                }
            }
        }
        upcoming
    }

    async fn hints_of(
        self: &Rc<Self>,
        partition: &RemotePartition,
        extent: &Extent,
    ) -> Result<Vec<BlockHint>, ReadError> {
        // The manifest has all that there is to know of a single block.
        if extent.block_count == 1 {
            return Ok(vec![BlockHint { offsets: extent.offsets.clone(), size_bytes: extent.size_bytes as usize }]);
        }
        let section = self.section(partition, extent).await?;
        Ok(section.blocks_in(extent.offsets.clone()).iter().map(|block| hint(extent, block)).collect())
    }

    /// Descends only into the pages, extents and blocks whose largest timestamp is high enough.
    async fn search(
        self: &Rc<Self>,
        partition: &RemotePartition,
        manifest: &Manifest,
        timestamp: i64,
        offsets: &Range<i64>,
    ) -> Result<Option<Vec<u8>>, ReadError> {
        let offsets = offsets.start.max(manifest.offsets.start)..offsets.end;
        let may_match = |covered: &Range<i64>, max_timestamp| {
            max_timestamp >= timestamp && covered.start.max(offsets.start) < covered.end.min(offsets.end)
        };

        for entry in manifest.entries.iter().filter(|entry| may_match(entry.offsets(), entry.max_timestamp())) {
            let extents = self.extents(entry).await?;
            for extent in extents.iter().filter(|extent| may_match(&extent.offsets, extent.max_timestamp)) {
                let section = self.section(partition, extent).await?;
                let blocks = section.blocks_in(extent.offsets.clone());
                for block in blocks.iter().filter(|block| may_match(&block.offsets, block.max_timestamp)) {
                    let batches = self.batches(extent, block).await?;
                    let found = iter_batches(&batches).flatten().find(|batch| has_match(batch, timestamp, &offsets));
                    if let Some(batch) = found {
                        return Ok(Some(batch.bytes().to_vec()));
                    }
                }
            }
        }
        Ok(None)
    }
}

fn hint(extent: &Extent, block: &BlockEntry) -> BlockHint {
    let offsets = block.offsets.start..block.offsets.end.min(extent.offsets.end);
    BlockHint { offsets, size_bytes: block.span.size_bytes as usize }
}

/// The size and the end offset of the batches that begin below `offset`.
fn prefix_below(batches: &[u8], offset: i64) -> (usize, i64) {
    let below = iter_batches(batches).flatten().take_while(|batch| batch.base_offset() < offset);
    below.fold((0, 0), |(size_bytes, _), batch| (size_bytes + batch.size_bytes(), batch.next_offset()))
}

/// Whether the batch has a record in `offsets` at or after `timestamp`.
fn has_match(batch: &BatchView<'_>, timestamp: i64, offsets: &Range<i64>) -> bool {
    if batch.next_offset() <= offsets.start || batch.base_offset() >= offsets.end {
        return false;
    }
    if batch.largest_timestamp() < timestamp {
        return false;
    }

    // If the records cannot be decoded, the header decides.
    let mut has_match = false;
    let visit = |offset, found| has_match |= offsets.contains(&offset) && found >= timestamp;
    batch.each_timestamp(&Limits::default(), visit).is_err() || has_match
}
