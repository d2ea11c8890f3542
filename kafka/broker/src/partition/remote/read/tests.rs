//! The block cache with its readers, against a bucket whose blocks are real batches.

use super::block::CachedBlock;
use super::cache::{BlockCache, CacheRead, Download, QUEUED_MAX, REPEATED_WAIT_MS, RUN_BLOCKS, WINDOW_MAX, into_runs};
use super::slot::{EXPIRY_MS, IDLE_MS, TURN_MS};
use crate::io::PartitionKey;
use crate::store::ReadRange;
use crate::testing::MemoryChunk;
use protocol::Uuid;
use protocol::batch::{AbortedTransaction, BatchBuilder, iter_batches};
use std::ops::Range;
use tiering::request::{BLOCK_BYTES, Block, BlockHint};

/// Each block covers four offsets, with one batch for each that is not in the gap.
const BLOCK_OFFSETS: i64 = 4;
const END: i64 = 1_600;
const VALUE_BYTES: usize = 8 << 10;
const UNLIMITED: usize = usize::MAX / 2;

struct Rig {
    cache: BlockCache<MemoryChunk>,
    capacity_bytes: usize,
    now_ms: u64,
    gap: Range<i64>,
    aborted: Vec<AbortedTransaction>,
    batch: Vec<u8>,
    download_count: usize,
}

fn key(index: i32) -> PartitionKey {
    PartitionKey { topic: Uuid::ZERO, index }
}

fn range(from: i64, max_bytes: usize) -> ReadRange {
    ReadRange { from, upto: END, max_bytes, at_least_one: true }
}

fn offsets_of(read: &CacheRead<MemoryChunk>) -> Option<Vec<i64>> {
    let CacheRead::Hit(chunks, _) = read else { return None };
    Some(chunks.iter().flat_map(|chunk| iter_batches(chunk).map(|batch| batch.unwrap().base_offset())).collect())
}

impl Rig {
    fn new(capacity_bytes: usize) -> Rig {
        let mut builder = BatchBuilder::new();
        builder.append(0, None, Some(&[0; VALUE_BYTES]), &[]);
        let (cache, batch) = (BlockCache::new(), builder.build());
        Rig { cache, capacity_bytes, now_ms: 0, gap: 0..0, aborted: Vec::new(), batch, download_count: 0 }
    }

    fn read(&mut self, index: i32, range: ReadRange) -> CacheRead<MemoryChunk> {
        self.cache.read(key(index), range, self.now_ms)
    }

    fn schedule(&mut self) -> Vec<Download> {
        let downloads = self.cache.schedule(self.capacity_bytes, self.now_ms, |_| true).downloads;
        assert!(self.cache.used_bytes() <= self.capacity_bytes.max(BLOCK_BYTES));
        self.download_count += downloads.len();
        downloads
    }

    fn hint(&self, start: i64) -> BlockHint {
        let offsets = start..start + BLOCK_OFFSETS;
        let batch_count = offsets.clone().filter(|offset| !self.gap.contains(offset)).count();
        BlockHint { offsets, size_bytes: batch_count * self.batch.len() }
    }

    fn complete(&mut self, download: &Download) {
        let offsets = self.hint(download.offset - download.offset % BLOCK_OFFSETS).offsets;
        let mut batches = Vec::new();
        for offset in offsets.clone().filter(|offset| !self.gap.contains(offset)) {
            batches.extend_from_slice(&offset.to_be_bytes());
            batches.extend_from_slice(&self.batch[size_of::<i64>()..]);
        }
        let aborted = self.aborted.iter().filter(|it| it.first < offsets.end && it.last >= offsets.start);
        let starts = (offsets.end..END).step_by(BLOCK_OFFSETS as usize).take(WINDOW_MAX);
        let (aborted, following) = (aborted.copied().collect(), starts.map(|start| self.hint(start)).collect());
        let block = CachedBlock::new(Block { offsets, batches, aborted, following }, END);
        self.cache.handle_download(download, Some(block), self.now_ms);
    }

    /// One round trip to the bucket. Returns the number of downloads.
    fn round_trip(&mut self) -> usize {
        let downloads = self.schedule();
        self.now_ms += 30;
        downloads.iter().for_each(|download| self.complete(download));
        downloads.len()
    }

    /// Fetches until a miss. Returns the new position.
    fn consume(&mut self, index: i32, mut position: i64, upto: i64) -> i64 {
        while position < upto
            && let Some(offsets) = offsets_of(&self.read(index, range(position, 0)))
        {
            assert_eq!(offsets, [position]);
            position += 1;
        }
        position
    }

    /// A consumer's fetch from a bucket with this latency. Returns whether it has got a record.
    fn fetch_waiting(&mut self, index: i32, offset: i64, latency_ms: u64) -> bool {
        let (mut in_flight, mut has_record) = (Vec::new(), None);
        while has_record.is_none() || !in_flight.is_empty() {
            has_record = has_record.or_else(|| match self.read(index, range(offset, 0)) {
                CacheRead::Miss if self.cache.wait_for(key(index), offset, 500, self.now_ms) => None,
                read => Some(offsets_of(&read).is_some()),
            });
            let arrival_ms = self.now_ms + latency_ms;
            in_flight.extend(self.schedule().into_iter().map(|download| (arrival_ms, download)));
            self.now_ms += 100;
            let now_ms = self.now_ms;
            in_flight.extract_if(.., |(ms, _)| *ms <= now_ms).for_each(|(_, download)| self.complete(&download));
        }
        has_record == Some(true)
    }

    /// Caches the blocks that begin at `starts`.
    fn load(&mut self, starts: &[i64]) {
        for &start in starts {
            self.read(0, range(start, 0));
            self.round_trip();
        }
    }
}

#[test]
fn a_hit_keeps_to_the_limits_of_its_fetch() {
    let mut rig = Rig::new(UNLIMITED);
    rig.load(&[4, 0]);
    let size = rig.batch.len();
    for (from, upto, max_bytes, at_least_one, expected) in [
        (1, END, 2 * size, false, 1..3),
        (1, END, 2 * size - 1, false, 1..2),
        (1, END, size - 1, true, 1..2),
        (1, END, size - 1, false, 1..1),
        (3, END, size, true, 3..4),
        (2, END, 4 * size, false, 2..6),
        (2, 5, UNLIMITED, true, 2..5),
        (0, END, UNLIMITED, true, 0..8),
    ] {
        let range = ReadRange { from, upto, max_bytes, at_least_one };
        assert_eq!(offsets_of(&rig.read(0, range)), Some(Vec::from_iter(expected)), "{range:?}");
    }
}

#[test]
fn a_hit_lists_the_aborted_transactions_of_its_batches_once() {
    let mut rig = Rig::new(UNLIMITED);
    rig.aborted = [(7, 0, 1), (9, 6, 7), (8, 2, 50)]
        .map(|(producer_id, first, last)| AbortedTransaction { producer_id, first, last })
        .to_vec();
    rig.load(&[4, 0]);
    for (offsets, expected) in [(0..8, vec![7, 8, 9]), (2..6, vec![8]), (1..2, vec![7]), (5..7, vec![8, 9])] {
        let range = ReadRange { upto: offsets.end, ..range(offsets.start, UNLIMITED) };
        let CacheRead::Hit(_, aborted) = rig.read(0, range) else { panic!("{offsets:?} is cached") };
        assert_eq!(Vec::from_iter(aborted.iter().map(|it| it.producer_id)), expected, "{offsets:?}");
    }
}

#[test]
fn a_fetch_crosses_a_gap_even_if_only_one_block_fits() {
    let mut rig = Rig::new(1);
    rig.gap = 4..13;
    for _ in 0..3 {
        assert!(matches!(rig.read(0, range(5, 0)), CacheRead::Miss));
        rig.round_trip();
    }
    assert_eq!(offsets_of(&rig.read(0, range(5, 0))), Some(vec![13]));
    assert!(matches!(rig.read(0, ReadRange { upto: 12, ..range(5, 0) }), CacheRead::Gap));
}

#[test]
fn offsets_above_the_local_start_are_not_cached() {
    let block = Block { offsets: 0..9, batches: Vec::new(), aborted: Vec::new(), following: Vec::new() };
    assert_eq!(CachedBlock::<MemoryChunk>::new(block, 6).offsets, 0..6);
}

#[test]
fn a_hit_shares_the_memory_of_its_block() {
    let mut rig = Rig::new(UNLIMITED);
    rig.load(&[0]);
    let mut address = |offset| match rig.read(0, range(offset, 0)) {
        CacheRead::Hit(chunks, _) => chunks[0].as_ptr().addr(),
        read => panic!("{read:?}"),
    };
    let distance = address(1) - address(0);
    assert_eq!(distance, rig.batch.len());
}

#[test]
fn misses_in_one_block_share_its_download() {
    let mut rig = Rig::new(UNLIMITED);
    for offset in [1, 1, 3, 0] {
        assert!(matches!(rig.read(0, range(offset, 0)), CacheRead::Miss));
    }
    rig.round_trip();
    rig.now_ms += 1_000;
    rig.round_trip();
    assert_eq!((rig.download_count, offsets_of(&rig.read(0, range(3, 0)))), (1, Some(vec![3])));
}

#[test]
fn the_window_of_a_fast_reader_doubles_up_to_its_limit() {
    let mut rig = Rig::new(UNLIMITED);
    let (mut position, mut in_flight) = (0, Vec::new());
    while position < END {
        position = rig.consume(0, position, END);
        in_flight.push(rig.round_trip());
    }
    assert_eq!(in_flight[..9], [1, 2, 4, 8, 16, 32, 64, 128, 128]);
    assert_eq!(rig.download_count as i64, END / BLOCK_OFFSETS);
}

#[test]
fn a_hundred_readers_in_a_small_cache_download_each_block_once() {
    let mut rig = Rig::new(4 * BLOCK_BYTES);
    let mut positions = [0; 100];
    for _ in 0..200 {
        for (index, position) in (0..).zip(&mut positions) {
            *position = rig.consume(index, *position, 3 * BLOCK_OFFSETS);
        }
        rig.round_trip();
    }
    assert_eq!(positions, [3 * BLOCK_OFFSETS; 100]);
    assert_eq!(rig.download_count, 300);
}

#[test]
fn a_block_is_evicted_only_when_its_reader_has_had_its_turn() {
    // What the first reader fetches from the only block, and how long the second reader then waits.
    for (consumed_count, wait_ms) in [(0, IDLE_MS), (1, TURN_MS), (BLOCK_OFFSETS, 0)] {
        let mut rig = Rig::new(1);
        rig.load(&[0]);
        rig.consume(0, 0, consumed_count);

        let began_ms = rig.now_ms;
        while matches!(rig.read(1, range(0, 0)), CacheRead::Miss) && rig.schedule().is_empty() {
            rig.now_ms += 100;
        }
        assert_eq!(rig.now_ms - began_ms, wait_ms);
    }
}

#[test]
fn unused_blocks_and_misses_expire() {
    let mut rig = Rig::new(UNLIMITED);
    rig.load(&[0]);
    rig.read(1, range(0, 0));
    assert!(rig.cache.schedule(UNLIMITED, rig.now_ms, |_| false).downloads.is_empty());

    assert_eq!(rig.cache.schedule(UNLIMITED, rig.now_ms + IDLE_MS, |_| false).forgotten, [key(1)]);
    assert!(rig.cache.used_bytes() > 0);
    rig.now_ms += EXPIRY_MS;
    rig.schedule();
    assert_eq!((rig.cache.used_bytes(), rig.cache.next_deadline()), (0, u64::MAX));
}

#[test]
fn a_failure_is_reported_once_and_retried_after_a_backoff() {
    let mut rig = Rig::new(UNLIMITED);
    rig.read(0, range(0, 0));
    let mut downloads = rig.schedule();
    for backoff_ms in [100, 200, 400] {
        rig.cache.handle_download(&downloads[0], None, rig.now_ms);
        assert!(matches!(rig.read(0, range(0, 0)), CacheRead::Failed));
        assert!(matches!(rig.read(0, range(0, 0)), CacheRead::Miss));

        rig.now_ms += backoff_ms - 1;
        assert!(rig.schedule().is_empty());
        rig.now_ms += 1;
        downloads = rig.schedule();
    }
    rig.complete(&downloads[0]);
    assert_eq!(offsets_of(&rig.read(0, range(0, 0))), Some(vec![0]));
}

#[test]
fn a_reader_gets_the_rest_of_a_block_whose_first_records_were_deleted() {
    let mut rig = Rig::new(UNLIMITED);
    rig.load(&[0]);
    rig.read(0, range(BLOCK_OFFSETS, 0));

    let log_start = BLOCK_OFFSETS + 2;
    for _ in 0..10 {
        for download in rig.schedule() {
            if download.offset < log_start {
                rig.cache.handle_download(&download, None, rig.now_ms);
            } else {
                rig.complete(&download);
            }
        }
        rig.now_ms += 1_000;
        rig.read(0, range(log_start, 0));
    }
    assert_eq!(offsets_of(&rig.read(0, range(log_start, 0))), Some(vec![log_start]));
}

#[test]
fn a_download_from_before_a_truncation_is_discarded() {
    let mut rig = Rig::new(UNLIMITED);
    rig.read(0, range(0, 0));
    let stale = rig.schedule();
    rig.cache.remove_partition(key(0));
    rig.read(0, range(0, 0));
    assert_eq!(rig.cache.used_bytes(), BLOCK_BYTES);

    rig.complete(&stale[0]);
    assert!(matches!(rig.read(0, range(0, 0)), CacheRead::Miss));
    assert_eq!(rig.cache.used_bytes(), 0);
}

#[test]
fn the_queue_of_misses_is_bounded() {
    let mut rig = Rig::new(UNLIMITED);
    for index in 0..2 * QUEUED_MAX as i32 {
        assert!(matches!(rig.read(index, range(0, 0)), CacheRead::Miss));
    }
    assert_eq!(rig.cache.schedule(UNLIMITED, IDLE_MS, |_| true).forgotten.len(), QUEUED_MAX);
}

#[test]
fn a_steady_reader_downloads_whole_runs_and_a_failed_run_is_split() {
    let (mut rig, mut position) = (Rig::new(UNLIMITED), 0);
    for _ in 0..WINDOW_MAX.ilog2() {
        position = rig.consume(0, position, END);
        rig.round_trip();
    }

    let mut runs = Vec::new();
    for _ in 0..2 * RUN_BLOCKS {
        position = rig.consume(0, position, position + BLOCK_OFFSETS);
        runs.extend(into_runs(rig.schedule()));
    }
    assert_eq!(Vec::from_iter(runs.iter().map(Vec::len)), [RUN_BLOCKS; 2]);

    for download in &runs[0] {
        rig.cache.handle_download(download, None, rig.now_ms);
    }
    rig.now_ms += 100;
    assert_eq!(into_runs(rig.schedule()).len(), RUN_BLOCKS);
}

#[test]
fn slow_readers_advance_with_every_second_fetch_whatever_the_cache_and_the_latency() {
    for (capacity_bytes, latency_ms, pause_ms) in [(1, 100, 0), (1, 3_000, 0), (UNLIMITED, 9_000, 1_000 * EXPIRY_MS)] {
        let mut rig = Rig::new(capacity_bytes);
        let mut positions = [0; 20];
        for _ in 0..6 {
            for (index, position) in (0..).zip(&mut positions) {
                *position += i64::from(rig.fetch_waiting(index, *position, latency_ms));
            }
            rig.now_ms += pause_ms;
            rig.schedule();
        }
        assert!(positions.iter().all(|position| *position >= 3), "{capacity_bytes} {latency_ms}: {positions:?}");
    }
}

#[test]
fn a_repeated_miss_goes_ahead_of_later_ones_even_in_a_full_queue() {
    let mut rig = Rig::new(1);
    rig.read(0, range(0, 0));
    rig.now_ms += IDLE_MS;
    assert!(rig.schedule().is_empty());

    for index in (0..=QUEUED_MAX as i32).rev() {
        rig.read(index, range(0, 0));
    }
    assert!(rig.cache.wait_for(key(0), 0, 0, rig.now_ms));
    assert_eq!(rig.schedule()[0].key, key(0));

    // The download hangs, which delays fetches only once.
    rig.now_ms += REPEATED_WAIT_MS;
    assert!(rig.cache.schedule(1, rig.now_ms, |_| false).forgotten.contains(&key(0)));
    assert!(!rig.cache.wait_for(key(0), 0, 500, rig.now_ms));
}
