//! Recovers a partition directory with arbitrary file contents. Recovery must reach a decision, and the same one when
//! repeated.

use engine::io::sim::SimWorld;
use engine::log::{Action, LogName, RecoverHints, RecoveredLog, recover};
use engine::shard::Io;
use protocol::batch::{iter_batches, patch};
use protocol::compress::Codec;
use std::path::Path;

use crate::targets::sample_batch;

/// The memory limit of one recovery: a 1 MiB read with its buffers, the simulated disk's pages, and per-batch state.
pub const MEMORY_BYTES_MAX: usize = 24 << 20;

const DIR: &str = "/data/t-0";
const FILES: [&str; 4] =
    ["00000000000000000000.log", "00000000000000000000.ridx", "00000000000000000003.rsnap", "leader-epoch-checkpoint"];

/// The first byte selects which file the remaining bytes are, and the recovery hints. Files other than the segment
/// get a valid segment next to them.
pub fn partition_dir(data: &[u8]) {
    let Some((&choice, content)) = data.split_first() else { return };
    let world = SimWorld::new(1);
    let file = FILES[usize::from(choice % 4)];
    write_file(&world, FILES[0], &segment());
    write_file(&world, file, content);
    let recovery_point = (choice & 4 != 0).then_some(3);
    let hints = RecoverHints { clean: choice & 8 != 0, recovery_point, ..RecoverHints::default() };
    let Some(first) = open(&world, hints) else { return };
    let Some(second) = open(&world, hints) else { panic!("opened once, not twice") };
    assert_eq!((first.start, first.end, first.read_only), (second.start, second.end, second.read_only));
    assert!(first.start <= first.end, "{} to {}", first.start, first.end);
    if !first.read_only && !hints.clean {
        // A snapshot that cannot be used stays until its owner writes the next one, and is reported at each start.
        let left: Vec<_> = second.report.iter().filter(|repair| repair.action != Action::Rebuild).collect();
        assert!(left.is_empty(), "repaired once, so there is nothing left to repair: {left:?}");
        check_batches(&world, first.end);
    }
}

fn write_file(world: &SimWorld, name: &str, content: &[u8]) {
    world.write_file(Path::new(DIR).join(name), content).expect("a write to a new disk succeeds");
}

fn open(world: &SimWorld, hints: RecoverHints) -> Option<RecoveredLog> {
    let io = Io::new(Box::new(world.restart()));
    let (task_io, name) = (io.clone(), LogName { dir: DIR.into() });
    io.block_on(async move { recover(&task_io, name, hints).await.ok() }, |_| {})
}

/// The recovered log must be readable from start to end.
fn check_batches(world: &SimWorld, end: i64) {
    let Ok(bytes) = world.read_file(Path::new(DIR).join(FILES[0])) else { return };
    let mut next = None;
    for batch in iter_batches(&bytes).map_while(Result::ok) {
        if batch.base_offset() >= end || batch.check_crc().is_err() {
            break;
        }
        next = Some(batch.next_offset());
    }
    assert!(next.is_none_or(|next| next == end), "readable up to {next:?}, recovered up to {end}");
}

/// Three batches, nine records, as a log would hold them.
pub fn segment() -> Vec<u8> {
    let mut segment = Vec::new();
    for (base, codec) in [(0, Codec::None), (3, Codec::Lz4), (6, Codec::None)] {
        let mut batch = sample_batch(codec);
        patch(&mut batch, base, 5);
        segment.extend(batch);
    }
    segment
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The target reaches the records: intact segments open in full, and truncated ones up to their last complete
    /// batch.
    #[test]
    fn segments_are_opened() {
        let whole = segment();
        for (len, end) in [(whole.len(), 9), (whole.len() - 1, 6), (1, 0)] {
            let world = SimWorld::new(1);
            write_file(&world, FILES[0], &whole[..len]);
            let found = open(&world, RecoverHints::default()).map(|log| (log.start, log.end, log.read_only));
            assert_eq!(found, Some((0, end, false)), "{len} bytes");
            check_batches(&world, end);
        }
    }
}
